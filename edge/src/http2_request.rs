//! Validates the headers of an HTTP/2 request.

use http::header::COOKIE;
use http::{HeaderMap, HeaderValue, Uri};
use tollgate_core::error_code::ErrorCode;

use crate::codes;
use crate::framing::HEADERS_MAX;

/// The overhead of a header, beside its name and value (RFC 9113 §6.5.2).
const HEADER_BYTES: usize = 32;

/// Validates HTTP/2 request headers as the framing layer does for HTTP/1, and converts them to
/// HTTP/1 form.
pub(crate) fn validate_headers(
    uri: &Uri,
    headers: &mut HeaderMap,
    head_bytes_max: usize,
) -> Option<ErrorCode> {
    let target = uri.path_and_query().map_or(0, |target| target.as_str().len());
    let mut bytes = target;
    for (name, value) in &*headers {
        bytes += name.as_str().len() + value.len() + HEADER_BYTES;
    }
    if target > head_bytes_max {
        return Some(codes::TARGET_TOO_LONG);
    }
    // RFC 9113 §8.2.3: split cookie fields must be joined for HTTP/1.
    let cookies: Vec<_> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(all) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        headers.insert(COOKIE, all);
    }
    (headers.len() > HEADERS_MAX || bytes > head_bytes_max).then_some(codes::HEADERS_TOO_LARGE)
}
