//! A call's deadline and trace context, from its headers.

use tollgate_core::time::Monotonic;
use tollgate_telemetry::trace::{ContextSource, ParentSpan, Tracer};

/// When a caller stops waiting for its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Deadline(pub(crate) Monotonic);

/// A call's deadline and trace context.
#[derive(Clone, Debug, Default)]
pub struct CallInfo {
    /// When the caller stops waiting.
    pub deadline: Option<Monotonic>,
    /// The caller's span; read only while tracing is on.
    pub parent: Option<ParentSpan>,
}

impl CallInfo {
    /// Reads a gRPC call's metadata, and the deadline that the router has added.
    #[inline]
    pub(crate) fn from_grpc<M>(request: &tonic::Request<M>, tracer: &Tracer) -> Self {
        let deadline = request.extensions().get().map(|Deadline(end)| *end);
        Self { deadline, parent: tracer.parent(request.metadata().as_ref(), ContextSource::Caller) }
    }
}
