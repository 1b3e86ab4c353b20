//! The HTTP version of a downstream or upstream connection.

/// The HTTP version of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1 and 1.0.
    #[default]
    Http1,
    /// HTTP/2.
    Http2,
}
