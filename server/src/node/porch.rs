//! What the operators' listener and socket answer before the node is a member of its cluster, or has read
//! what it keeps alone: that the process lives, that it is not ready, why, and its figures. An orchestrator
//! must neither send it callers nor restart it.
//!
//! Nobody is asked for credentials: the status has nothing but what `/readyz` and `/stats` tell everybody.

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use http::request::Parts;
use http::{Method, StatusCode};
use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_api::socket::AdminSocket;
use tollgate_api::view::{ConfigView, LedgerView, ListenerView, Status};
use tollgate_cluster::{Joined, Progress};
use tollgate_config::Config;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_listen::allow_from::AllowFrom;
use tollgate_listen::budget::Budget;
use tollgate_listen::tls::{Door, Protocol};
use tollgate_registry::{Alone, Registry};
use tollgate_runtime::connections::Evicts;
use tollgate_runtime::cores::{BoxServe, Cores, Options};
use tollgate_runtime::drain::Drain;
use tollgate_runtime::stream::Listener;
use tollgate_service::http::{Answer, Body, Handle, Http1Bounds, ServeHttp, answer};
use tollgate_telemetry::instant;

/// Probes, and a person who wants to know.
const OPTIONS: Options = Options {
    name: "admin",
    count: 1,
    connections_max: 64,
    evicts: Evicts::Any,
    drain_max: Duration::from_secs(1),
};

/// What answers before the node does, which takes it over then.
#[derive(Clone)]
pub(super) struct Early<'a> {
    pub(super) admin: &'a TcpListener,
    pub(super) socket: Option<&'a AdminSocket>,
    /// Where the configuration comes from.
    pub(super) source: String,
    pub(super) metrics: PrometheusHandle,
}

/// Serves until it is closed.
pub(super) struct Porch {
    closing: Drain,
    accepting: JoinHandle<std::io::Result<()>>,
    /// Those of the listener and of the socket.
    cores: [Cores; 2],
}

impl Porch {
    /// Answers on what is there early.
    pub(super) fn open(
        early: Early<'_>,
        config: &Config,
        budget: Budget,
        clock: &Arc<dyn Clock>,
        progress: &Progress,
    ) -> anyhow::Result<Self> {
        let door = match &config.listeners.admin_tls {
            None => Door::clear(),
            // The files are read again when the node is a member.
            Some(tls) => {
                let door = Door::tls("admin", tls, Protocol::Http1, budget, Arc::clone(clock));
                door.context("listeners.admin.tls")?.0
            }
        };
        let closing = Drain::new();
        let listener = early.admin.try_clone()?;
        let socket = early.socket.map(AdminSocket::share).transpose()?;
        let address = listener.local_addr()?;
        let allowed = AllowFrom::new("admin", &config.listeners.admin_allow_from);
        let handler = Waiting {
            progress: progress.clone(),
            metrics: early.metrics.clone(),
            status: Arc::new(status(early, config, address)),
            clock: Arc::clone(clock),
            since: clock.monotonic(),
        };
        let start = |door| {
            let (handler, bounds) = (handler.clone(), Http1Bounds::default());
            let serve = ServeHttp { handler, bounds, budget, door, draining: closing.watch() };
            Cores::start(OPTIONS, move |_| BoxServe::new(serve.clone()))
        };
        let cores = [start(door)?, start(Door::clear())?];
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
            let is_allowed = |peer| allowed.has(peer);
            let tcp = tcp.accept_from(listener.into(), until.clone(), is_allowed);
            let both = async { tokio::try_join!(tcp, socket) };
            runtime.block_on(both).map(|((), ())| ())
        };
        let accepting = std::thread::Builder::new().name("porch".to_owned()).spawn(accept)?;
        tracing::info!(event = "alive", %address, "/readyz tells what the node waits for");
        Ok(Self { closing, accepting, cores })
    }

    /// Answers what was asked, and leaves the listener to the node.
    pub(super) fn close(self) {
        self.closing.start();
        if !matches!(self.accepting.join(), Ok(Ok(()))) {
            tracing::warn!(event = "startup_listener_not_closed");
        }
        self.cores.into_iter().for_each(Cores::join);
    }
}

/// Becomes a member of the node's cluster, if it has one; probes and operators are answered meanwhile.
pub(super) fn join(
    config: &Config,
    member: Option<&str>,
    recover_from: Option<PathBuf>,
    early: Early<'_>,
    budget: Budget,
    clock: &Arc<dyn Clock>,
    registry: &Arc<Registry>,
) -> anyhow::Result<Option<Joined>> {
    if config.cluster.is_none() {
        return Ok(None);
    }
    let progress = Progress::default();
    let porch = Porch::open(early, config, budget, clock, &progress)?;
    let joined = Joined::join(config, member, recover_from, clock, registry, progress);
    porch.close();
    joined
}

/// Reads what a node that counts alone has kept. That may take long, so probes are answered meanwhile.
pub(super) fn keep_alone(
    config: &Config,
    early: Early<'_>,
    budget: Budget,
    clock: &Arc<dyn Clock>,
    registry: &Arc<Registry>,
) -> anyhow::Result<Alone> {
    let folder = config.node.data.clone();
    let has_some = folder.as_ref().is_some_and(|folder| folder.exists());
    let porch = || Porch::open(early, config, budget, clock, &Progress::default());
    let porch = has_some.then(porch).transpose()?;
    let alone = Alone::start(folder, config.feature_level_max, registry, clock);
    let alone = alone.context("node.data_dir");
    porch.into_iter().for_each(Porch::close);
    alone
}

/// A node that decides and counts nothing yet.
fn status(early: Early<'_>, config: &Config, address: SocketAddr) -> Status {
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

/// Answers probes and `tollgate status`.
#[derive(Clone)]
struct Waiting {
    progress: Progress,
    metrics: PrometheusHandle,
    /// But for what changes.
    status: Arc<Status>,
    clock: Arc<dyn Clock>,
    since: Monotonic,
}

impl Waiting {
    fn status(&self) -> Answer {
        let status = Status {
            uptime_seconds: instant::seconds(self.clock.monotonic().since(self.since)),
            troubles: self.progress.troubles(),
            ..Status::clone(&self.status)
        };
        match serde_json::to_vec(&status) {
            Ok(body) => answer::json(StatusCode::OK, body),
            Err(error) => {
                let status = StatusCode::INTERNAL_SERVER_ERROR;
                answer::error(status, "internal", &error.to_string())
            }
        }
    }
}

impl Handle for Waiting {
    async fn handle(&self, head: Parts, _: Body) -> Answer {
        let is_read = matches!(head.method, Method::GET | Method::HEAD);
        match head.uri.path() {
            "/livez" | "/readyz" | "/metrics" | "/v1/status" if !is_read => {
                answer::method_not_allowed("GET, HEAD")
            }
            "/livez" => answer::text(StatusCode::OK, "OK\n"),
            "/v1/status" => self.status(),
            // Whoever never becomes a member is to be seen by alerts, too.
            "/metrics" => {
                self.progress.measure();
                answer::text(StatusCode::OK, self.metrics.render())
            }
            "/readyz" => {
                let why = self.progress.troubles().join("\n");
                answer::text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"))
            }
            _ => {
                let why = self.progress.troubles().join("; ");
                answer::error(StatusCode::SERVICE_UNAVAILABLE, "not_ready", &why)
            }
        }
    }
}
