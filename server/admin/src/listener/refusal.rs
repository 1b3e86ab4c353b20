//! The HTTP responses to callers that are refused.

use http::header::WWW_AUTHENTICATE;
use http::{HeaderValue, StatusCode};
use tollgate_registry::access::{AccessError, AuthnError};
use tollgate_service::respond::{self, FullResponse};

/// The only supported authentication scheme (RFC 6750 §3).
const BEARER: HeaderValue = HeaderValue::from_static("Bearer");

/// Without credentials it is the same for every path and method, so that nothing can be learned.
pub(super) fn refuse(refusal: &AccessError) -> FullResponse {
    let message = refusal.to_string();
    match refusal {
        // Other credentials would not help.
        AccessError::Unauthenticated(AuthnError::Stale) => {
            // Error: The node cannot check whether the admin token was revoked. Call another
            // member, or use the admin socket.
            respond::error(StatusCode::SERVICE_UNAVAILABLE, "stale_tokens", &message)
        }
        AccessError::Unauthenticated(_) => {
            let mut response =
                // Error: The credential is missing, invalid or expired.
                respond::error(StatusCode::UNAUTHORIZED, "unauthenticated", &message);
            response.headers_mut().insert(WWW_AUTHENTICATE, BEARER);
            response
        }
        AccessError::Forbidden(_) => {
            // Error: The caller lacks the required role or permission, or the listener rejects the
            // request's host or origin.
            respond::error(StatusCode::FORBIDDEN, "permission_denied", &message)
        }
    }
}
