//! Decides which of the client's headers and body reach a leg.

use http::header::{
    CONTENT_LENGTH, CONTENT_TYPE, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_UNMODIFIED_SINCE,
};
use http::{HeaderMap, HeaderName, Method};

use crate::route_table::Leg;
use crate::transform::{accept_json, request_readable, strip_body_headers};

/// The conditions that a write can have (RFC 9110 §13.1).
const PRECONDITIONS: [HeaderName; 3] = [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE];

/// Adapts the client's headers for all legs, which must return whole JSON documents.
pub(super) fn prepare_headers(headers: &mut HeaderMap) {
    headers.remove(CONTENT_LENGTH);
    headers.remove(IF_MODIFIED_SINCE);
    request_readable(headers);
    accept_json(headers);
}

impl Leg {
    /// Whether the leg's method is one that normally has a body.
    pub(super) fn expects_body(&self) -> bool {
        [Method::POST, Method::PUT, Method::PATCH].contains(&self.method)
    }

    /// Whether the leg forwards the body of a request with the method `requested`. A `DELETE` leg
    /// gets the body that was sent with its own method.
    pub(super) fn sends_body(&self, requested: &Method) -> bool {
        self.expects_body()
            || self.method == *requested && ![Method::GET, Method::HEAD].contains(requested)
    }

    /// Removes the client's headers that do not apply to this leg.
    pub(super) fn adapt_headers(
        &self,
        headers: &mut HeaderMap,
        requested: &Method,
        has_body: bool,
    ) {
        // A write keeps its conditions, or it would overwrite somebody else's change.
        if self.method.is_safe() || requested.is_safe() {
            PRECONDITIONS.iter().for_each(|name| drop(headers.remove(name)));
        }
        if !has_body || !self.sends_body(requested) {
            headers.remove(CONTENT_TYPE);
            strip_body_headers(headers);
        }
    }
}
