//! A call's deadline and trace context, from its headers.

use std::net::IpAddr;

use http::{HeaderMap, HeaderName};
use tollgate_core::address::parse_address;
use tollgate_core::bill::BillId;
use tollgate_core::time::Monotonic;
use tollgate_nodes::tag_codec;
use tollgate_telemetry::trace::{ContextSource, ParentSpan, Tracer};

/// The metadata in which Envoy names a request's bill. Its client cannot set a call's metadata.
static BILL: HeaderName = HeaderName::from_static("tollgate-bill");

/// The metadata in which Envoy names the address that it takes for the client's.
static CLIENT: HeaderName = HeaderName::from_static("tollgate-client-address");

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
    /// The ID that Envoy has chosen for the bill of an ext_authz call.
    pub bill: Option<BillId>,
    /// The client's address according to the hops that Envoy trusts, for an ext_authz call.
    pub client: Option<IpAddr>,
}

impl CallInfo {
    /// Reads a gRPC call's metadata, and the deadline that the router has added.
    #[inline]
    pub(crate) fn from_grpc<M>(request: &tonic::Request<M>, tracer: &Tracer) -> Self {
        let deadline = request.extensions().get().map(|Deadline(end)| *end);
        Self {
            deadline,
            parent: tracer.parent(request.metadata().as_ref(), ContextSource::Caller),
            ..Self::default()
        }
    }

    /// Adds what only the metadata of an ext_authz call has.
    #[inline]
    pub(crate) fn with_envoy_metadata(self, metadata: &HeaderMap) -> Self {
        let bill = metadata.get(&BILL).and_then(|id| tag_codec::parse_uuid(id.to_str().ok()?));
        let client = metadata.get(&CLIENT).and_then(|text| parse_address(text.to_str().ok()?));
        Self { bill, client, ..self }
    }
}
