//! Serves the admin listener and socket while the node joins its cluster or reads its stored state:
//! liveness, why it is not ready, and metrics. An orchestrator must neither send it traffic nor
//! restart it.
//!
//! No credentials are needed: the status holds only what `/readyz` and `/stats` show to everyone.
//! The admin socket's user may also save a snapshot.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use http::request::Parts;
use http::{Method, StatusCode};
use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_admin::{codes, snapshot_at_startup};
use tollgate_admin_api::socket::{AdminSocket, admitted_uid};
use tollgate_admin_api::view::{ConfigView, LedgerView, ListenerView, Status};
use tollgate_cluster::{ClusterHandle, JoinProgress};
use tollgate_config::Config;
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_listen::allow_from::AllowFrom;
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::tls::{Protocol, TlsAcceptor};
use tollgate_raft::node::Recovery;
use tollgate_registry::{Registry, SingleNode};
use tollgate_reload::Origin;
use tollgate_runtime::connections::{Connection, EvictionPolicy};
use tollgate_runtime::cores::{BoxServe, Cores, Options, Serve};
use tollgate_runtime::drain::Drain;
use tollgate_runtime::stream::{Listener, Peer, Stream};
use tollgate_runtime::systemd;
use tollgate_service::http::{Body, FullResponse, Handler, Http1Bounds, HttpServer};
use tollgate_service::ledger::StoredCounters;
use tollgate_service::respond;
use tollgate_telemetry::time_format;

use super::early_exit::EarlyExit;
use super::sockets;
use crate::events::{self, log};

/// Enough for probes and an operator.
const OPTIONS: Options = Options {
    name: "admin",
    count: 1,
    connections_max: 64,
    eviction: EvictionPolicy::Any,
    drain_max: Duration::from_secs(1),
};

/// The admin sockets served during startup, which the node then takes over.
#[derive(Clone)]
pub(super) struct StartupAdmin<'a> {
    admin: &'a TcpListener,
    socket: Option<&'a AdminSocket>,
    /// Where the configuration comes from.
    source: String,
    metrics: PrometheusHandle,
    progress: JoinProgress,
}

impl<'a> StartupAdmin<'a> {
    pub(super) fn new(
        admin: &'a TcpListener,
        socket: Option<&'a AdminSocket>,
        origin: &Origin,
        metrics: &PrometheusHandle,
        early_exit: &EarlyExit,
    ) -> Self {
        Self {
            admin,
            socket,
            source: origin.to_string(),
            metrics: metrics.clone(),
            progress: early_exit.progress.clone(),
        }
    }
}

/// Serves until it is closed.
pub(super) struct StartupListener {
    closing: Drain,
    accepting: JoinHandle<std::io::Result<()>>,
    /// The cores of the admin listener and of the admin socket.
    cores: [Cores; 2],
}

impl StartupListener {
    /// Starts serving on the admin sockets.
    pub(super) fn open(
        early: StartupAdmin<'_>,
        config: &Config,
        budget: MemoryBudget,
        clock: &Arc<dyn Clock>,
        progress: &JoinProgress,
    ) -> anyhow::Result<Self> {
        let acceptor = match &config.listeners.admin_tls {
            None => TlsAcceptor::plaintext(),
            // The files are read again when the node is a member.
            Some(tls) => {
                let acceptor =
                    TlsAcceptor::tls("admin", tls, Protocol::Http1, budget, Arc::clone(clock));
                acceptor.context("listeners.admin.tls")?.0
            }
        };
        let closing = Drain::new();
        let listener = early.admin.try_clone()?;
        let socket = early.socket.map(AdminSocket::try_clone).transpose()?;
        let address = listener.local_addr()?;
        let allowed = AllowFrom::new("admin", &config.listeners.admin_allow_from);
        let owner = early.socket.map(AdminSocket::user);
        let handler = StartupHandler {
            uid: None,
            progress: progress.clone(),
            metrics: early.metrics.clone(),
            status: Arc::new(status(early, config, address)),
            clock: Arc::clone(clock),
            since: clock.monotonic(),
        };
        let start = |acceptor| {
            let (handler, bounds) = (handler.clone(), Http1Bounds::default());
            let serve = HttpServer { handler, bounds, budget, acceptor, draining: closing.watch() };
            Cores::start(OPTIONS, move |_| {
                BoxServe::new(StartupServer { http: serve.clone(), owner })
            })
        };
        let cores = [start(acceptor)?, start(TlsAcceptor::plaintext())?];
        let [tcp, unix] = cores.each_ref().map(Cores::acceptor);
        let until = closing.watch();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let accept = move || {
            let socket = async {
                match socket {
                    Some(socket) => unix.accept(Listener::Unix(socket), until.clone()).await,
                    None => Ok(()),
                }
            };
            let is_allowed = |peer| allowed.allows(peer);
            let tcp = tcp.accept_from(listener.into(), until.clone(), is_allowed);
            let both = async { tokio::try_join!(tcp, socket) };
            runtime.block_on(both).map(|((), ())| ())
        };
        let accepting = std::thread::Builder::new().name("startup".to_owned()).spawn(accept)?;
        log!(events::ALIVE, %address, "starting; see /readyz for progress");
        Ok(Self { closing, accepting, cores })
    }

    /// Finishes requests in flight and leaves the listener to the node.
    pub(super) fn close(self) {
        self.closing.start();
        if !matches!(self.accepting.join(), Ok(Ok(()))) {
            log!(
                events::STARTUP_LISTENER_NOT_CLOSED,
                "the listener that serves health checks during startup failed; restart this node \
                 if `tollgate status` fails"
            );
        }
        self.cores.into_iter().for_each(Cores::join);
    }
}

/// Becomes a member of the node's cluster, if it has one; probes and operators are answered
/// meanwhile.
pub(super) fn join_cluster(
    config: &Config,
    member: Option<&str>,
    restore: &Option<Recovery>,
    early: StartupAdmin<'_>,
    budget: MemoryBudget,
    clock: &Arc<dyn Clock>,
    registry: &Arc<Registry>,
) -> anyhow::Result<Option<ClusterHandle>> {
    if config.cluster.is_none() {
        return Ok(None);
    }
    if systemd::is_supervised() {
        // systemd considers a member started before it has joined, and would miss a later error.
        // The sockets close again: callers must be refused meanwhile, not queued.
        drop(sockets::CallerSockets::bind(config)?);
    }
    let progress = early.progress.clone();
    let listener = StartupListener::open(early, config, budget, clock, &progress)?;
    let joined = ClusterHandle::join(config, member, restore.clone(), clock, registry, progress);
    listener.close();
    joined
}

/// Reads a single node's stored records and counters. That may be slow, so probes are served
/// meanwhile.
pub(super) fn start_single_node(
    config: &Config,
    restore: Option<Recovery>,
    early: StartupAdmin<'_>,
    budget: MemoryBudget,
    clock: &Arc<dyn Clock>,
    registry: &Arc<Registry>,
) -> anyhow::Result<(SingleNode, Option<StoredCounters>)> {
    let dir = config.node.data.clone();
    let has_data = dir.as_ref().is_some_and(|dir| dir.exists());
    if let (Some(dir), None) = (&dir, &restore) {
        StoredCounters::verify(dir, Arc::clone(clock)).context("node.data_dir")?;
    }
    let listener = || StartupListener::open(early, config, budget, clock, &JoinProgress::default());
    let listener = has_data.then(listener).transpose()?;
    let node =
        SingleNode::start_from(restore, dir.clone(), config.feature_level_max, registry, clock)
            .and_then(|node| {
                let bounds = ShardBounds {
                    keys_max: config.ledger.keys_max,
                    bytes_max: config.ledger.bytes_max,
                };
                Ok((
                    node,
                    dir.map(|dir| StoredCounters::open(&dir, bounds, Arc::clone(clock)))
                        .transpose()?,
                ))
            });
    let node = node.context("node.data_dir");
    if let Ok((_, Some(stored))) = &node
        && let Some(level) = config.feature_level_max
    {
        stored.hold_at_level(level);
    }
    listener.into_iter().for_each(StartupListener::close);
    node
}

/// The status of a node that is still starting.
fn status(early: StartupAdmin<'_>, config: &Config, address: SocketAddr) -> Status {
    let listener = |name: &str, address: String| ListenerView {
        name: name.to_owned(),
        address,
        connections: 0,
        connections_max: Some(OPTIONS.connections_max),
        tls: None,
    };
    let socket = early.socket.map(|socket| socket.path().display().to_string());
    let socket = socket.map(|path| listener("admin_socket", path));
    let tollgate_config::Ledger { keys_max, bytes_max, .. } = config.ledger;
    Status {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        pid: std::process::id(),
        listeners: [listener("admin", address.to_string())].into_iter().chain(socket).collect(),
        config: ConfigView { source: early.source, ..ConfigView::default() },
        ledger: LedgerView { keys_max, bytes_max, ..LedgerView::default() },
        ..Status::default()
    }
}

/// Tells the handler who calls. Any user can connect to an abstract socket.
struct StartupServer {
    http: HttpServer<StartupHandler>,
    /// The user of the admin socket.
    owner: Option<u32>,
}

impl Serve for StartupServer {
    fn connection(
        &self,
        stream: Stream,
        peer: Peer,
        handle: Connection,
    ) -> impl Future<Output = ()> + 'static {
        let mut http = self.http.clone();
        if let (Stream::Right(socket), Some(owner)) = (&stream, self.owner) {
            http.handler.uid = admitted_uid(socket, owner);
        }
        async move { http.connection(stream, peer, handle).await }
    }
}

/// Answers probes and `tollgate status`.
#[derive(Clone)]
struct StartupHandler {
    /// The caller, if it may use the admin socket.
    uid: Option<u32>,
    progress: JoinProgress,
    metrics: PrometheusHandle,
    /// The constant part of the status.
    status: Arc<Status>,
    clock: Arc<dyn Clock>,
    since: Monotonic,
}

impl StartupHandler {
    async fn snapshot(&self, head: &Parts, body: Body) -> Option<FullResponse> {
        let uid =
            self.uid.filter(|_| head.method == Method::POST && head.uri.path() == "/v1/cluster")?;
        let query = head.uri.query().unwrap_or_default();
        snapshot_at_startup(self.progress.cluster()?, uid, query, &body.read().await.ok()?).await
    }

    fn status(&self) -> FullResponse {
        let status = Status {
            uptime_seconds: time_format::seconds(self.clock.monotonic().since(self.since)),
            troubles: self.progress.problems(),
            ..Status::clone(&self.status)
        };
        match serde_json::to_vec(&status) {
            Ok(body) => respond::json(StatusCode::OK, body),
            Err(error) => respond::error(codes::INTERNAL, &error.to_string()),
        }
    }
}

impl Handler for StartupHandler {
    async fn handle(&self, head: Parts, body: Body) -> FullResponse {
        if let Some(response) = self.snapshot(&head, body).await {
            return response;
        }
        let is_read = matches!(head.method, Method::GET | Method::HEAD);
        match head.uri.path() {
            "/livez" | "/readyz" | "/metrics" | "/v1/status" if !is_read => {
                respond::method_not_allowed("GET, HEAD")
            }
            "/livez" => respond::text(StatusCode::OK, "OK\n"),
            "/v1/status" => self.status(),
            // Alerts must also see a node that never becomes a member.
            "/metrics" => {
                self.progress.refresh_metrics();
                respond::text(StatusCode::OK, self.metrics.render())
            }
            "/readyz" => {
                let reason = self.progress.problems().join("\n");
                respond::text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"))
            }
            _ => {
                let reason = self.progress.problems().join("; ");
                respond::error(codes::NOT_READY, &reason)
            }
        }
    }
}
