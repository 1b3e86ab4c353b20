//! Framing errors.

/// The status and reason for a request refused by the framing layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FramingError {
    /// An HTTP status.
    pub(crate) status: u16,
    /// The reason code for logs and responses.
    pub(crate) reason: &'static str,
}

impl FramingError {
    /// Ambiguous or unparsable.
    pub(crate) const fn malformed(reason: &'static str) -> Self {
        Self { status: 400, reason }
    }

    // Error: The client closed the connection in the middle of the request head.
    pub(crate) const UNFINISHED: Self = Self::malformed("unfinished_head");

    // Error: The request did not arrive in time, or arrived so slowly that the upstream stopped
    // waiting.
    pub(crate) const TIMEOUT: Self = Self { status: 408, reason: "request_timeout" };

    // Error: The request target exceeds `listeners.edge.head_bytes_max`.
    pub(crate) const TARGET: Self = Self { status: 414, reason: "target_too_long" };

    // Error: `Expect` has a value other than `100-continue`.
    pub(crate) const EXPECTATION: Self = Self { status: 417, reason: "expectation" };

    // Error: The request head exceeds `listeners.edge.head_bytes_max` or has more than 100 headers.
    pub(crate) const HEADERS: Self = Self { status: 431, reason: "headers_too_large" };

    // Error: The request uses a transfer coding other than `chunked`.
    pub(crate) const CODING: Self = Self { status: 501, reason: "transfer_encoding" };

    // Error: The HTTP version is not supported.
    pub(crate) const VERSION: Self = Self { status: 505, reason: "version" };
}
