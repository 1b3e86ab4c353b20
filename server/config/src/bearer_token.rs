//! A token that this process presents to nodes.

use http::HeaderValue;

/// An `authorization` value, redacted in debug output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BearerToken(HeaderValue);

impl BearerToken {
    pub(crate) fn new(bearer: &[u8]) -> Option<Self> {
        let mut value = HeaderValue::from_bytes(bearer).ok()?;
        value.set_sensitive(true);
        Some(Self(value))
    }

    /// The value of the `Authorization` header.
    pub fn header(&self) -> HeaderValue {
        self.0.clone()
    }
}
