//! A router for tests, and a client of its connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use http::{HeaderMap, Request};
use tokio::net::UnixStream;
use tokio::runtime::LocalOptions;
use tokio::task::JoinSet;
use tollgate_admin_api::role::{ListenerPermissions, PermissionSet};
use tollgate_core::key::KeySecret;
use tollgate_core::time::Clock;
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::tls::TlsAcceptor;
use tollgate_proto::rls::{RateLimitResponse, rate_limit_response};
use tollgate_proto::{RequestBounds, message};
use tollgate_registry::Registry;
use tollgate_registry::access::AccessControl;
use tollgate_runtime::connections::Connection;
use tollgate_runtime::cores::Serve as _;
use tollgate_runtime::drain::Drain;
use tollgate_runtime::stream::{Peer, Stream};
use tollgate_telemetry::activity::Api;

use super::*;
use crate::authorize::AuthzService;
use crate::authorize_api::AuthorizeApi;
use crate::decide::Decider;
use crate::decision_api::{DecisionApi, LeaseService, Shared};
use crate::edge_control;
use crate::holds::Holder;

const MESSAGE_BYTES_MAX: usize = 1_000;

pub(super) const BOUNDS: RequestBounds = RequestBounds {
    descriptors_max: 10,
    entries_max: 10,
    domain_bytes_max: 100,
    key_bytes_max: 100,
    value_bytes_max: 100,
};

/// Runs a test on a runtime like a core's.
pub(super) fn run<T>(test: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build_local(LocalOptions::default()).unwrap().block_on(test)
}

pub(super) async fn router(decider: Arc<Decider>, clock: Arc<dyn Clock>) -> Router {
    let stopwatches = Stopwatches {
        rls: decider.statistics().rls.stopwatch(Arc::clone(&clock)),
        authorization: decider.statistics().authorization.stopwatch(Arc::clone(&clock)),
        decision_api: decider.statistics().decision_api.stopwatch(Arc::clone(&clock)),
    };
    let authorization = ExtAuthz::new(AuthzService::new(Arc::clone(&decider), Api::ExtAuthz));
    let rate_limit = RateLimit::new(Arc::clone(&decider), BOUNDS, Api::Rls);
    let access = Arc::new(AccessControl::open(None, Vec::new(), Arc::clone(&clock)).unwrap());
    let listener = ListenerPermissions { listener: "tested", public: PermissionSet::NONE };
    let (health, draining) = (Health::serving().await.service(), Drain::new().watch());
    let edges = edge_control::ControlService::new(edge_control::ControlState {
        registry: Registry::none(),
        attached: Arc::default(),
        access: Arc::clone(&access),
        listener,
        secrets: Vec::new(),
        clock,
        draining: draining.clone(),
    });
    let holder = Arc::new(Holder::new(&decider, true, KeySecret::new([1; 16])));
    let processor = ExtProc::new(&decider, Registry::none(), holder, Duration::ZERO);
    let shared = Shared { decider, access, bounds: BOUNDS };
    let registry = Registry::none();
    let decision_api = DecisionApi::new(shared, listener);
    let leases = LeaseService::new(decision_api.clone(), Arc::default());
    let authorize_api = AuthorizeApi::beside(&decision_api, Arc::clone(&registry));
    let services = Services {
        processor,
        rate_limit,
        authorize_api,
        authorization,
        decision_api,
        leases,
        registry,
        edges,
        health,
    };
    Router::new(services, MESSAGE_BYTES_MAX, draining, stopwatches)
}

/// A plaintext server without a drain or a maximum age.
pub(super) fn server(router: Router, bounds: Http2Bounds, budget: MemoryBudget) -> GrpcServer {
    let (acceptor, age) = (TlsAcceptor::plaintext(), ConnectionAge::UNBOUNDED);
    GrpcServer {
        router,
        gate: None,
        bounds,
        budget,
        acceptor,
        secret: None,
        age,
        draining: Drain::new().watch(),
    }
}

/// A message with gRPC's prefix.
pub(super) fn frame(message: &[u8]) -> Bytes {
    [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat().into()
}

/// The head of a call.
pub(super) fn head(path: &str) -> Request<()> {
    let head = Request::post(format!("http://node{path}"));
    head.header("content-type", "application/grpc").body(()).unwrap()
}

/// A call's whole response.
#[derive(Debug, Default)]
pub(super) struct Reply {
    /// Headers and trailers.
    pub(super) metadata: HeaderMap,
    pub(super) body: Vec<u8>,
}

impl Reply {
    pub(super) async fn read(response: ResponseFuture) -> Result<Self, h2::Error> {
        let (head, mut stream) = response.await?.into_parts();
        let mut reply = Self { metadata: head.headers, body: Vec::new() };
        while let Some(data) = stream.data().await.transpose()? {
            stream.flow_control().release_capacity(data.len())?;
            reply.body.extend(data);
        }
        reply.metadata.extend(stream.trailers().await?.unwrap_or_default());
        Ok(reply)
    }

    /// Whether this is the denial of a rate-limit call that was not decided.
    pub(super) fn is_undecided_denial(&self) -> bool {
        let overall_code = rate_limit_response::Code::OverLimit.into();
        self.body == frame::encode(&message!(RateLimitResponse { overall_code }))
    }

    pub(super) fn code(&self) -> tonic::Code {
        tonic::Code::from_bytes(self.metadata["grpc-status"].as_bytes())
    }
}

/// Both ends of one connection.
pub(super) struct Client {
    sender: SendRequest<Bytes>,
    _tasks: JoinSet<()>,
}

impl Client {
    /// Connects with this flow-control window for each response.
    pub(super) async fn connect(server: &GrpcServer, window: u32) -> Self {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn_local(server.connection(
            Stream::Right(ours),
            Peer::Local,
            Connection::default(),
        ));
        let handshake = h2::client::Builder::new().initial_window_size(window).handshake(theirs);
        let (sender, connection) = handshake.await.unwrap();
        tasks.spawn_local(async { drop(connection.await) });
        Self { sender, _tasks: tasks }
    }

    /// Starts a call, with a DATA frame for each piece. The last ends the request if `is_complete`.
    pub(super) async fn start(
        &self,
        head: Request<()>,
        pieces: &[Bytes],
        is_complete: bool,
    ) -> (ResponseFuture, SendStream<Bytes>) {
        let mut sender = self.sender.clone().ready().await.unwrap();
        let (response, mut stream) = sender.send_request(head, false).unwrap();
        for (at, piece) in pieces.iter().enumerate() {
            stream.send_data(piece.clone(), is_complete && at + 1 == pieces.len()).unwrap();
        }
        (response, stream)
    }

    pub(super) async fn call(&self, head: Request<()>, pieces: &[Bytes]) -> Reply {
        Reply::read(self.start(head, pieces, true).await.0).await.unwrap()
    }
}
