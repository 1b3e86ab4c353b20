//! Infallible construction of header values from text that the edge generates.

use http::HeaderValue;

/// A header value from locally generated ASCII.
pub(crate) fn value(text: impl AsRef<[u8]>) -> HeaderValue {
    // Control characters alone are refused, and nothing that is made here has one.
    HeaderValue::from_bytes(text.as_ref()).unwrap_or_else(|_| HeaderValue::from_static(""))
}
