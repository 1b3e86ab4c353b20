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

    /// The client closed in the middle of the head.
    pub(crate) const UNFINISHED: Self = Self::malformed("unfinished_head");

    /// It did not come in time.
    pub(crate) const TIMEOUT: Self = Self { status: 408, reason: "request_timeout" };

    /// Its target is too long.
    pub(crate) const TARGET: Self = Self { status: 414, reason: "target_too_long" };

    /// It expects something other than `100-continue`.
    pub(crate) const EXPECTATION: Self = Self { status: 417, reason: "expectation" };

    /// Its headers are too many or too long.
    pub(crate) const HEADERS: Self = Self { status: 431, reason: "headers_too_large" };

    /// Unsupported transfer coding.
    pub(crate) const CODING: Self = Self { status: 501, reason: "transfer_encoding" };

    /// Unsupported HTTP version.
    pub(crate) const VERSION: Self = Self { status: 505, reason: "version" };
}
