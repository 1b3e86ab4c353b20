//! The HTTP responses to callers that are refused.

use http::HeaderValue;
use http::header::WWW_AUTHENTICATE;
use tollgate_registry::access::{AccessError, AuthnError};
use tollgate_service::respond::{self, FullResponse};

use crate::codes;

/// The only supported authentication scheme (RFC 6750 §3).
const BEARER: HeaderValue = HeaderValue::from_static("Bearer");

/// Without credentials it is the same for every path and method, so that nothing can be learned.
pub(super) fn refuse(refusal: &AccessError) -> FullResponse {
    let message = refusal.to_string();
    match refusal {
        // Other credentials would not help.
        AccessError::Unauthenticated(AuthnError::Stale) => {
            respond::error(codes::STALE_TOKENS, &message)
        }
        AccessError::Unauthenticated(_) => {
            let mut response = respond::error(codes::UNAUTHENTICATED, &message);
            response.headers_mut().insert(WWW_AUTHENTICATE, BEARER);
            response
        }
        AccessError::Forbidden(_) => respond::error(codes::PERMISSION_DENIED, &message),
    }
}
