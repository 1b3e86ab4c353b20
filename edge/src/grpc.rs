//! The gRPC content type and status headers.

use http::HeaderMap;
use http::header::{CONTENT_TYPE, HeaderName};

pub(crate) const GRPC: &str = "application/grpc";
pub(crate) const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
pub(crate) const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// Whether this is a gRPC request.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(GRPC.as_bytes()))
}

/// Whether the response to this request must have a `grpc-status`. gRPC-Web sends it in the body.
pub(crate) fn has_status_trailer(headers: &HeaderMap) -> bool {
    let suffix =
        headers.get(CONTENT_TYPE).and_then(|it| it.as_bytes().strip_prefix(GRPC.as_bytes()));
    suffix.is_some_and(|suffix| !suffix.starts_with(b"-"))
}

/// The `grpc-status` in headers or trailers.
pub(crate) fn grpc_status(headers: &HeaderMap) -> Option<u16> {
    headers.get(GRPC_STATUS)?.to_str().ok()?.parse().ok()
}
