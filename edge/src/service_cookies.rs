//! Gives a client the cookies that an `http` provider's service has set, such as a renewed session.

use http::header::SET_COOKIE;
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::caching::make_private;
use crate::decide::EdgeVerdict;
use crate::headers::edits::HeaderEdits;
use crate::headers::rate_limit;

/// Whether a decision's headers set a cookie.
#[inline]
pub(crate) fn are_among(headers: &[(HeaderName, HeaderValue)]) -> bool {
    headers.iter().any(|(name, _)| name == SET_COOKIE)
}

/// [`rate_limit::add`] for a decision that sets cookies.
#[cold]
pub(crate) fn add(
    headers: &mut HeaderMap,
    own: Vec<(HeaderName, HeaderValue)>,
    edits: &HeaderEdits,
) {
    // A browser keeps the last cookie of a name, and a renewal must not undo an upstream's logout.
    let of_upstream = lines(headers);
    headers.remove(SET_COOKIE);
    rate_limit::add(headers, own, edits);
    for line in of_upstream {
        headers.append(SET_COOKIE, line);
    }
    make_private(headers);
}

impl EdgeVerdict {
    /// The cookies of a screening, whose verdict is a denial even if the request passes.
    pub(crate) fn screening_cookies(&self) -> Vec<HeaderValue> {
        match self {
            Self::Denied { response, .. } => lines(response.headers()),
            Self::Allowed(_) => Vec::new(),
        }
    }

    /// Adds the cookies of the request's screening, unless this decision has newer ones.
    pub(crate) fn add_cookies(&mut self, cookies: Vec<HeaderValue>) {
        if cookies.is_empty() {
            return;
        }
        let cookies = cookies.into_iter().map(|line| (SET_COOKIE, line));
        match self {
            Self::Allowed(allowed) if !are_among(&allowed.limit_headers) => {
                allowed.limit_headers.extend(cookies);
            }
            Self::Denied { response, .. } if !response.headers().contains_key(SET_COOKIE) => {
                response.headers_mut().extend(cookies);
            }
            _ => {}
        }
    }
}

fn lines(headers: &HeaderMap) -> Vec<HeaderValue> {
    headers.get_all(SET_COOKIE).iter().cloned().collect()
}
