//! What a failed call says about its execution.

use std::error::Error;
use std::io;

use tonic::{Code, Status};

/// Why a call has no response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NodeError {
    /// No node has processed the call.
    #[error("cannot reach a node: {}", .0.message())]
    Unprocessed(Status),
    /// A node may have executed the call.
    #[error("the node did not respond: {}", .0.message())]
    Lost(Status),
    /// A node responded with this status.
    #[error("the node responded with gRPC status {}", i32::from(.0.code()))]
    Rejected(Status),
}

/// The cause of a connection's error, if the node has refused the handshake.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "the node has refused the TLS handshake; give this process the same `cluster.secret` as the \
     nodes, or check its `tls`"
)]
pub(crate) struct HandshakeRefused;

impl NodeError {
    /// The status of the node or of the transport.
    pub const fn status(&self) -> &Status {
        let (Self::Unprocessed(status) | Self::Lost(status) | Self::Rejected(status)) = self;
        status
    }

    /// Whether the node takes no connection. One that only closes a connection may take a new one.
    pub fn is_connect_failure(&self) -> bool {
        cause::<tonic::ConnectError>(self.status()).is_some()
    }

    /// Whether a node runs, but accepts neither this process's token nor its handshake. That is no
    /// outage, so nothing may fail open.
    pub fn is_refusal(&self) -> bool {
        if let Self::Rejected(status) = self {
            return matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied);
        }
        let Some(error) = cause::<io::Error>(self.status()) else { return false };
        error.get_ref().is_some_and(|inner| inner.is::<HandshakeRefused>())
    }

    /// Whether a call reports this error of an earlier attempt rather than the `later` one.
    pub(crate) fn outranks(&self, later: &Self) -> bool {
        match self {
            Self::Lost(_) => true,
            _ => self.is_refusal() && !matches!(later, Self::Lost(_)),
        }
    }

    pub(crate) fn timed_out() -> Self {
        Self::Lost(Status::deadline_exceeded("the request to the node timed out"))
    }
}

impl From<Status> for NodeError {
    fn from(status: Status) -> Self {
        // A node's own errors have details, unlike those of a proxy in front of it.
        let is_outage = matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded)
            && status.details().is_empty();
        if is_unprocessed(&status) {
            Self::Unprocessed(status)
        } else if is_outage || status.source().is_some() {
            Self::Lost(status)
        } else {
            Self::Rejected(status)
        }
    }
}

fn cause<E: Error + 'static>(status: &Status) -> Option<&E> {
    let mut causes = std::iter::successors(status.source(), |it| (*it).source());
    causes.find_map(|cause| cause.downcast_ref())
}

/// Whether a call never left, or HTTP/2 reports it as unprocessed (RFC 9113 §8.7).
fn is_unprocessed(status: &Status) -> bool {
    // GOAWAY is the error only of the streams above its last one.
    let is_refused = |error: &h2::Error| {
        error.is_remote()
            && (error.is_go_away() || error.reason() == Some(h2::Reason::REFUSED_STREAM))
    };
    cause::<tonic::ConnectError>(status).is_some()
        || cause(status).is_some_and(hyper::Error::is_canceled)
        || cause(status).is_some_and(is_refused)
}
