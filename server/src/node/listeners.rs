//! The cores behind each listener, and what they serve.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_admin::listener::{Admin, AdminConnections};
use tollgate_admin::{Api, ClusterAdmin, SocketServer};
use tollgate_admin_api::socket::AdminSocket;
use tollgate_config::Config;
use tollgate_edge_host::EdgeSize;
use tollgate_edge_host::{DecidedBy, HolderThread};
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::state::HealthState;
use tollgate_listen::tls::{CertReloader, ManagedCert};
use tollgate_registry::Registry;
use tollgate_registry::access::AccessControl;
use tollgate_reload::ConfigStatus;
use tollgate_runtime::connections::EvictionPolicy;
use tollgate_runtime::cores::{Acceptor, Cores, Options};
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::host::Host;
use tollgate_service::decide::Decider;
use tollgate_service::edge_control::{self, AttachedEdges};
use tollgate_service::grpc::{ExtProc, Health};
use tollgate_service::http::{Http1Bounds, HttpServer};
use tollgate_telemetry::metrics;

use super::acceptors::Acceptors;
use super::fd_limits::FdShares;
use super::listener_access::ListenerAccess;
use super::services::{DecideServices, decide, decide_http, decision_api};
use super::sockets::Addresses;
use super::telemetry;

/// How long a drain waits for decisions and admin calls. Far above any caller's deadline.
const DRAIN_MAX: Duration = Duration::from_secs(10);

/// Runtimes besides those that decide: http, admin, the admin socket, the page of the reference's
/// metrics, and the one that accepts.
const EXTRA_RUNTIMES: usize = 5;

/// The listeners' dependencies.
pub(super) struct ListenerDeps {
    /// The member name, or else the host name.
    pub(super) name: String,
    pub(super) decider: Arc<Decider>,
    pub(super) health: Health,
    pub(super) metrics: PrometheusHandle,
    pub(super) state: HealthState,
    pub(super) status: ConfigStatus,
    /// Access control, shared by all listeners.
    pub(super) access: Arc<AccessControl>,
    pub(super) shares: FdShares,
    pub(super) budget: MemoryBudget,
    /// API keys and revocations.
    pub(super) registry: Arc<Registry>,
    /// The cluster, where there is one.
    pub(super) cluster: Option<Arc<dyn ClusterAdmin>>,
    /// The thread for the first worker of the gRPC listener.
    pub(super) host: Option<Host>,
    /// The listener of the reference's metrics, which telemetry runs.
    pub(super) page: Option<(SocketAddr, Arc<Acceptor>)>,
    /// Ends decide and http.
    pub(super) callers: DrainSignal,
    /// Drains admin, which stays up to report the others' shutdown.
    pub(super) operators: DrainSignal,
    /// Whether the admin socket is released for a successor.
    pub(super) admin_socket: tokio::sync::watch::Receiver<bool>,
    /// The attached standalone edges.
    pub(super) attached: Arc<AttachedEdges>,
    /// The edge's decider. With a remote one, the process serves only the edge.
    pub(super) decided_by: DecidedBy,
    /// The certificate of the addresses with `tls.acme`.
    pub(super) managed: ManagedCert,
}

/// The running cores of each listener.
pub(super) struct Listeners {
    pub(super) callers: CallerCores,
    pub(super) operators: AdminCores,
    pub(super) acceptors: Acceptors,
    pub(super) api: Arc<Api>,
    /// The tasks that reload certificates.
    pub(super) renewals: Vec<CertReloader>,
}

/// The cores of the decide, http and edge listeners.
pub(super) struct CallerCores {
    pub(super) decide: Option<Cores>,
    pub(super) http: Option<Cores>,
    pub(super) edge: Option<tollgate_edge_host::EdgeServer>,
    holds: HolderThread,
}

/// The cores of the admin listener and socket.
pub(super) struct AdminCores {
    pub(super) admin: Cores,
    pub(super) socket: Option<SocketServer>,
}

impl Listeners {
    /// Starts the cores of every listener; nothing is accepted yet, but on the admin socket.
    pub(super) fn start(
        config: &Config,
        parts: ListenerDeps,
        addresses: &Addresses,
        socket: Option<AdminSocket>,
    ) -> anyhow::Result<Self> {
        let (shares, budget, at) = (parts.shares, parts.budget, &config.listeners);
        let body_bytes_max = config.bounds.message_bytes_max;
        let (rules, renewals) =
            ListenerAccess::new(config, &parts.managed, budget, parts.decider.clock())?;
        let edges = edges(config, &addresses.edge, &rules);
        let holds = HolderThread::start(&parts.decider, parts.decided_by.clone())?;
        parts.decider.slot_queue().end_with(parts.callers.clone(), config.node.drain_timeout);
        let edge = start_edge(config, &edges, &parts, &holds)?;
        let decision_api = decision_api(config, &parts.decider, &parts.access);
        let edges = edge_control_service(config, &parts);
        let api = admin_api(config, &parts);
        let ListenerDeps { decider, health, metrics, state, access, registry, .. } = parts;
        let ListenerDeps { page, callers, operators, admin_socket, host, .. } = parts;
        let http_api = decision_api.for_listener(at.http_access());
        let handler = decide_http(config, &decider, http_api, state, Arc::clone(&registry), &rules);
        let (api_copy, holder) = (decision_api.clone(), Arc::clone(&holds.holder));
        let secret = super::services::secret_tls(config)?;
        let services = DecideServices {
            health,
            decision_api: api_copy,
            edges,
            budget,
            registry,
            holder,
            secret,
        };
        let decide = decide(config, &decider, services, &rules, callers.clone());
        let bounds = Http1Bounds { body_bytes_max, ..Http1Bounds::default() };
        let http = HttpServer {
            handler,
            bounds: bounds.for_forward_auth(),
            budget,
            acceptor: rules.http.tls.clone(),
            draining: callers,
        };
        let handler =
            Admin { api: Arc::clone(&api), metrics, access, hosts: at.admin_hosts.clone().into() };
        let acceptor = rules.admin.tls.clone();
        let admin =
            AdminConnections { handler, http1: bounds, budget, acceptor, draining: operators };
        let page_address = page.as_ref().map(|(address, _)| *address);
        register(&api, addresses, socket.as_ref(), page_address, shares, &renewals);
        let ends = admin.draining.clone();
        let socket = socket.map(|it| SocketServer::start(it, admin.clone(), ends, admin_socket));
        let limits = decide_options(config, shares);
        let decide = addresses.decide.is_some().then(|| Cores::start_on(host, limits, decide));
        let http = addresses
            .http
            .is_some()
            .then(|| Cores::start(options("http", 1, shares.http), move |_| http.clone().boxed()));
        let (decide, http) = (decide.transpose()?, http.transpose()?);
        let callers = CallerCores { decide, http, edge, holds };
        let admin = Cores::start(admin_options(shares), move |_| admin.clone().boxed())?;
        let operators = AdminCores { admin, socket: socket.transpose()? };
        let page = page.map(|(_, acceptor)| acceptor);
        let acceptors =
            Acceptors::new(&callers, &operators, page, Arc::clone(&api), decision_api, rules);
        Ok(Self { callers, operators, acceptors, api, renewals })
    }
}

impl CallerCores {
    /// Waits for every core to end; call after their drain has started and the accepting has ended.
    pub(super) fn join(self) {
        self.decide.into_iter().chain(self.http).for_each(Cores::join);
        self.edge.into_iter().for_each(tollgate_edge_host::EdgeServer::join);
        self.holds.shutdown();
    }
}

impl AdminCores {
    /// Like [`CallerCores::join`].
    pub(super) fn join(self) {
        self.admin.join();
        if let Some(served) = self.socket {
            served.join();
        }
    }
}

/// The admin API, which also answers the other members' dashboards.
fn admin_api(config: &Config, parts: &ListenerDeps) -> Arc<Api> {
    let api = Arc::new(Api::new(tollgate_admin::ApiParts {
        name: parts.name.clone(),
        cluster: parts.cluster.clone(),
        registry: Arc::clone(&parts.registry),
        bounds: config.bounds.request_bounds(),
        ledger: config.ledger,
        decider: Arc::clone(&parts.decider),
        state: parts.state.clone(),
        config: parts.status.clone(),
        access: Arc::clone(&parts.access),
        attached: Arc::clone(&parts.attached),
    }));
    api.serve_peers();
    api
}

/// Registers the listeners with the admin API and the metrics.
fn register(
    api: &Api,
    addresses: &Addresses,
    socket: Option<&AdminSocket>,
    page: Option<SocketAddr>,
    shares: FdShares,
    renewals: &[CertReloader],
) {
    let add = |name, address, connections_max| {
        metrics::set_connections_max(name, connections_max);
        let renewal = renewals.iter().find(|renewal| renewal.listener() == name);
        let tls = renewal.map(CertReloader::status);
        api.listeners().add(tollgate_admin::ListenerInfo {
            name,
            address,
            connections_max,
            tls,
            connections: 0,
        });
    };
    addresses.decide.iter().for_each(|decide| add("decide", decide.clone(), shares.decide));
    addresses.http.iter().for_each(|http| add("http", http.to_string(), shares.http));
    add("admin", addresses.admin.to_string(), shares.admin);
    for (name, edge) in tollgate_edge_host::LISTENER_NAMES.into_iter().zip(&addresses.edge) {
        add(name, edge.to_string(), shares.edge);
    }
    if let Some(socket) = socket {
        add(
            "admin_socket",
            socket.path().display().to_string(),
            tollgate_admin::SOCKET_CONNECTIONS_MAX,
        );
    }
    if let Some(page) = page {
        add(telemetry::LISTENER, page.to_string(), telemetry::CONNECTIONS_MAX);
    }
}

/// The edge's addresses, each with its own access rules.
fn edges(
    config: &Config,
    addresses: &[SocketAddr],
    access: &ListenerAccess,
) -> Vec<tollgate_edge_host::EdgeListener> {
    let mut edges = Vec::new();
    let all = addresses.iter().zip(&access.edge).zip(config.listeners.edges());
    for ((address, own), (_, entrance)) in all {
        edges.push(tollgate_edge_host::EdgeListener {
            address: *address,
            tls: own.tls.clone(),
            allow_from: own.allow_from.clone(),
            config: entrance.clone(),
        });
    }
    edges
}

/// Starts the edge's cores, if it has an address.
fn start_edge(
    config: &Config,
    edges: &[tollgate_edge_host::EdgeListener],
    parts: &ListenerDeps,
    holds: &HolderThread,
) -> anyhow::Result<Option<tollgate_edge_host::EdgeServer>> {
    if edges.is_empty() {
        return Ok(None);
    }
    let options = options("edge", config.node.worker_count(), parts.shares.edge);
    let cores = Options { drain_max: config.node.drain_timeout, ..options };
    let server = tollgate_edge_host::EdgeServer::start(
        edges,
        &config.listeners.edge_connection,
        EdgeSize { cores, upstream_connections: parts.shares.upstream },
        &parts.decider,
        parts.decided_by.clone(),
        Arc::clone(&holds.holder),
        &parts.callers,
    )?;
    Ok(Some(server))
}

/// The control service for standalone edges.
fn edge_control_service(config: &Config, parts: &ListenerDeps) -> edge_control::ControlService {
    edge_control::ControlService::new(edge_control::ControlState {
        registry: Arc::clone(&parts.registry),
        attached: Arc::clone(&parts.attached),
        access: Arc::clone(&parts.access),
        listener: config.listeners.decide_access(),
        secrets: config.cluster.iter().flat_map(tollgate_config::Cluster::secrets).collect(),
        clock: Arc::clone(parts.decider.clock()),
        draining: parts.callers.clone(),
    })
}

const fn options(name: &'static str, count: usize, connections_max: usize) -> Options {
    Options { name, count, connections_max, eviction: EvictionPolicy::Idle, drain_max: DRAIN_MAX }
}

/// The streams of ext_proc last as long as their requests.
fn decide_options(config: &Config, shares: FdShares) -> Options {
    let drain_max = DRAIN_MAX.max(config.node.drain_timeout + ExtProc::CUT_TIME);
    Options { drain_max, ..options("core", config.node.worker_count(), shares.decide) }
}

/// Any connection may be evicted, so probes always get in.
const fn admin_options(shares: FdShares) -> Options {
    Options { eviction: EvictionPolicy::Any, ..options("admin", 1, shares.admin) }
}

/// How many runtimes a node with this configuration has.
pub(super) fn runtimes(config: &Config) -> usize {
    let edge = config.listeners.edge.map_or(0, |_| config.node.worker_count());
    config.node.worker_count() + edge + EXTRA_RUNTIMES
}
