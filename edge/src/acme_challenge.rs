//! Answers the HTTP-01 challenges of an ACME CA (RFC 8555 §8.3), before routes, redirects and
//! limits.

use std::fmt::Debug;
use std::pin::Pin;

use bytes::Bytes;
use http::Response;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};

/// The path of the challenges, which a token follows.
pub(crate) const ACME_PREFIX: &str = "/.well-known/acme-challenge/";

/// Knows the open challenges.
pub trait AcmeChallenges: Debug + Send + Sync {
    /// The response's body for a token; `None` leaves the request to the routes.
    fn key_authorization<'a>(
        &'a self,
        host: &'a str,
        token: &'a str,
    ) -> Pin<Box<dyn Future<Output = Option<String>> + 'a>>;
}

/// The response with a key authorization.
pub(crate) fn response(key_authorization: String) -> Response<Bytes> {
    let mut response = Response::new(key_authorization.into());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
