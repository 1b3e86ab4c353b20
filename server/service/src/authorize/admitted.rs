//! A request that was allowed and is checked again, and its forms in memory and on the wire.

use std::net::IpAddr;
use std::time::Duration;

use tollgate_auth::{AuthRequest, Headers, Identity, KEPT_HEADERS_KEY, ROUTE_KEY};
use tollgate_core::time::{Wall, saturating_nanos};
use tollgate_edge::{KeptHeaders, RequestCopy};
use tollgate_proto::authorization::{CheckRequestView, EncodedCheck};
use tollgate_proto::edge as wire;

/// A request that was allowed, and has not ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct Admitted<'a> {
    /// The caller, if anything has proved it.
    pub identity: Option<&'a Identity>,
    /// The client's address.
    pub address: Option<IpAddr>,
    /// The parts that routes and policies read. Without them, only the caller is checked.
    pub request: Option<&'a AuthRequest<'a>>,
    /// The time since the request arrived.
    pub age: Duration,
    /// When the certificate of the client's connection expires.
    pub certificate_expiry: Option<Wall>,
    /// Whether the request ends when its token or certificate expires.
    pub closes_on_expiry: bool,
    /// Whether the request ends when this process may have missed a withdrawal.
    pub closes_in_outage: bool,
}

impl Admitted<'_> {
    /// The message for a node. `proof` is that of the identity.
    pub fn to_message(&self, proof: String) -> wire::OpenRequest {
        wire::OpenRequest {
            proof,
            address: self.address.map(|address| address.to_string()).unwrap_or_default(),
            closes_on_expiry: self.closes_on_expiry,
            request: self.request.map(encode).unwrap_or_default(),
            age: saturating_nanos(self.age),
            certificate_expiry: self.certificate_expiry.map(Wall::as_nanos),
        }
    }
}

/// Copies the parts of a request that a recheck needs.
pub(crate) fn copy_request(request: &AuthRequest<'_>, kept: &KeptHeaders) -> RequestCopy {
    let context = request.context.iter().filter(|(key, _)| *key != ROUTE_KEY);
    RequestCopy {
        method: request.method.to_owned(),
        host: request.host.to_owned(),
        target: request.target.to_owned(),
        route: request.context_value(ROUTE_KEY).unwrap_or_default().to_owned(),
        headers: kept.copy(request.headers.iter()),
        header_names: kept.list.clone(),
        context: context.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
    }
}

/// The request of a copy, as the authorizer reads it.
pub fn copied_request(copy: &RequestCopy, source: Option<IpAddr>) -> AuthRequest<'_> {
    let mut context = Vec::from_iter(copy.context.iter().map(|(key, value)| (&**key, &**value)));
    if !copy.route.is_empty() {
        context.push((ROUTE_KEY, &copy.route));
    }
    if let Some(names) = &copy.header_names {
        context.push((KEPT_HEADERS_KEY, names));
    }
    let lines = copy.headers.iter().map(|(name, value)| (&**name, &**value));
    AuthRequest {
        method: &copy.method,
        host: &copy.host,
        target: &copy.target,
        headers: Headers::by_line(lines.collect()),
        source,
        context,
        ..AuthRequest::default()
    }
}

fn encode(request: &AuthRequest<'_>) -> Vec<u8> {
    let view = CheckRequestView {
        method: request.method,
        host: request.host,
        path: request.target,
        headers: request.headers.iter().collect(),
        source_address: &request.source.map(|source| source.to_string()).unwrap_or_default(),
        context: request.context.clone(),
        ..CheckRequestView::default()
    };
    EncodedCheck::new(&view).to_message(std::iter::empty())
}
