//! Tells a request in the wrong protocol from a failing endpoint. A server may reset, or close the
//! connection on, a request in a protocol that it does not speak.

use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use http::Method;
use http::header::{CONTENT_TYPE, UPGRADE};

use super::RequestHead;
use crate::grpc::GRPC;
use crate::protocol::Protocol;

/// The protocol of a request, on top of HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestKind {
    /// Plain HTTP.
    Plain,
    /// A call as gRPC's specification has it: `POST`, its content type and `te: trailers`.
    Grpc,
    /// gRPC-Web, or a call that lacks a part of the above.
    GrpcLike,
    /// A request to switch protocols.
    Upgrade,
}

/// The kinds of requests that an endpoint has served, as bits.
#[derive(Debug, Default)]
pub(super) struct ServedKinds(AtomicU8);

impl RequestKind {
    pub(super) fn of(head: &RequestHead, trailers: bool) -> Self {
        let content_type = head.headers.get(CONTENT_TYPE).map(|value| value.as_bytes());
        match content_type.and_then(|value| value.strip_prefix(GRPC.as_bytes())) {
            Some([] | [b'+' | b';', ..]) if trailers && head.method == Method::POST => Self::Grpc,
            Some(_) => Self::GrpcLike,
            None if head.headers.contains_key(UPGRADE) => Self::Upgrade,
            None => Self::Plain,
        }
    }
}

impl ServedKinds {
    /// Records that the endpoint served a request of this kind.
    pub(super) fn add(&self, kind: RequestKind) {
        if self.0.load(Relaxed) & 1 << kind as u8 == 0 {
            self.0.fetch_or(1 << kind as u8, Relaxed);
        }
    }

    /// Whether the endpoint can be expected to serve this kind.
    pub(super) fn expects(&self, kind: RequestKind, protocol: Protocol) -> bool {
        matches!(
            (kind, protocol),
            (RequestKind::Plain, Protocol::Http1) | (RequestKind::Grpc, Protocol::Http2)
        ) || self.0.load(Relaxed) & 1 << kind as u8 != 0
    }
}
