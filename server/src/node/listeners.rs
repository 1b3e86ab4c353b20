//! The cores behind each listener, and what they serve.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_admin::listener::{Admin, ServeAdmin};
use tollgate_admin::{Api, Operated, Served};
use tollgate_api::socket::AdminSocket;
use tollgate_config::Config;
use tollgate_listen::budget::Budget;
use tollgate_listen::state::State;
use tollgate_listen::tls::{Door, Protocol, Renewal, Tls};
use tollgate_proxy::DecidedBy;
use tollgate_registry::Registry;
use tollgate_registry::access::Access;
use tollgate_reload::ConfigStatus;
use tollgate_runtime::connections::Evicts;
use tollgate_runtime::cores::{Acceptor, BoxServe, Cores, Options};
use tollgate_runtime::drain::Draining;
use tollgate_service::authorize::{Authorize, OverHttp};
use tollgate_service::decide::Decider;
use tollgate_service::edges::{self, Attached};
use tollgate_service::grpc::{ExtAuthz, Health, Http2Bounds, RateLimit, Router, ServeGrpc, Services, Stopwatches};
use tollgate_service::http::{DecideHttp, Http1Bounds, NativeHttp, ServeHttp};
use tollgate_service::native::{self, Native};
use tollgate_telemetry::metrics;

use super::files::Shares;
use super::open::{Allowed, Open};
use super::sockets::Addresses;
use super::telemetry;

/// How long a drain waits for calls in flight. Far above any caller's deadline; with the notice
/// before it below the 30 s after which orchestrators kill.
const DRAIN_MAX: Duration = Duration::from_secs(10);

/// Runtimes beside those that decide: http, admin, the admin socket, the page of the reference's
/// figures, and the one that accepts.
const RUNTIMES_BESIDE: usize = 5;

/// What the listeners serve with.
pub(super) struct Parts {
    pub(super) decider: Arc<Decider>,
    pub(super) health: Health,
    pub(super) metrics: PrometheusHandle,
    pub(super) state: State,
    pub(super) status: ConfigStatus,
    /// Who may do more than ask for decisions; for every listener.
    pub(super) access: Arc<Access>,
    pub(super) shares: Shares,
    pub(super) budget: Budget,
    /// API keys and revocations.
    pub(super) registry: Arc<Registry>,
    /// The cluster, where there is one.
    pub(super) cluster: Option<Arc<dyn Operated>>,
    /// The listener of the reference's figures, which telemetry runs.
    pub(super) page: Option<(SocketAddr, Arc<Acceptor>)>,
    /// Ends decide and http.
    pub(super) callers: Draining,
    /// Ends admin, which tells of the end of the others.
    pub(super) operators: Draining,
    /// Ends the admin socket.
    pub(super) leaving: Draining,
    /// Edges that stand apart.
    pub(super) attached: Arc<Attached>,
    /// Who decides for the edge. If others do, there is nothing but the edge.
    pub(super) decided_by: DecidedBy,
}

/// The running cores of each listener.
pub(super) struct Listeners {
    pub(super) callers: Callers,
    pub(super) operators: Operators,
    pub(super) open: Open,
    /// What keeps certificates in step with their files.
    pub(super) renewals: Vec<Renewal>,
}

/// The cores of those who ask for decisions.
pub(super) struct Callers {
    pub(super) decide: Option<Cores>,
    pub(super) http: Option<Cores>,
    pub(super) edge: Option<tollgate_proxy::Running>,
}

/// The cores of those who look after the node.
pub(super) struct Operators {
    pub(super) admin: Cores,
    pub(super) socket: Option<Served>,
}

impl Listeners {
    /// Starts the cores of every listener; nothing is accepted yet, but on the admin socket.
    pub(super) fn start(
        config: &Config,
        parts: Parts,
        addresses: &Addresses,
        socket: Option<AdminSocket>,
    ) -> anyhow::Result<Self> {
        let Parts { decider, health, metrics, state, status, access, .. } = parts;
        let (shares, budget, page) = (parts.shares, parts.budget, parts.page);
        let (callers, operators, leaving) = (parts.callers, parts.operators, parts.leaving);
        let decided_by = parts.decided_by;
        let body_bytes_max = config.bounds.message_bytes_max;
        let (clock, mut renewals) = (Arc::clone(decider.clock()), Vec::new());
        let mut door = |name, tls: &Option<Tls>, protocol| -> anyhow::Result<Door> {
            let Some(tls) = tls else { return Ok(Door::clear()) };
            let made = Door::tls(name, tls, protocol, budget, Arc::clone(&clock));
            let (door, renewal) = made.with_context(|| format!("listeners.{name}.tls"))?;
            renewals.push(renewal);
            Ok(door)
        };
        let at = &config.listeners;
        let door_of_decide = door("decide", &at.decide_tls, Protocol::H2)?;
        let edges = edges(config, &addresses.edge, |name, tls| door(name, tls, Protocol::Either))?;
        let edge = (!edges.is_empty()).then(|| {
            let most = options("edge", workers(config), shares.edge);
            tollgate_proxy::Running::start(
                &edges,
                &at.edge_manners,
                most,
                &decider,
                decided_by,
                &callers,
            )
        });
        let edge = edge.transpose()?;
        let native = native(config, &decider, &access);
        let edges = edges_apart(
            config,
            Arc::clone(&parts.registry),
            Arc::clone(&parts.attached),
            &decider,
            &access,
            callers.clone(),
        );
        let answering = Answering { health, native: native.clone(), edges, budget };
        let decide = decide(config, &decider, answering, door_of_decide, callers.clone());
        let bounds = Http1Bounds { body_bytes_max, ..Http1Bounds::default() };
        let http = ServeHttp {
            handler: decide_http(config, &decider, native.at(at.http_access()), state.clone()),
            bounds: bounds.of_forward_auth(),
            budget,
            door: door("http", &at.http_tls, Protocol::Http1)?,
            draining: callers,
        };
        let api = Arc::new(Api::new(tollgate_admin::Parts {
            cluster: parts.cluster,
            registry: parts.registry,
            bounds: config.bounds.of_request(),
            ledger: config.ledger,
            decider,
            state,
            config: status,
            access: Arc::clone(&access),
            attached: parts.attached,
        }));
        let handler = Admin { api: Arc::clone(&api), metrics, access };
        let door = door("admin", &at.admin_tls, Protocol::Either)?;
        let admin = ServeAdmin { handler, http1: bounds, budget, door, draining: operators };
        let page_address = page.as_ref().map(|(address, _)| *address);
        tell(&api, addresses, socket.as_ref(), page_address, shares, &renewals);
        let socket = socket.map(|socket| Served::start(socket, admin.clone(), leaving));
        let most = options("core", workers(config), shares.decide);
        let decide = addresses.decide.is_some().then(|| Cores::start(most, decide));
        let http = addresses
            .http
            .is_some()
            .then(|| Cores::start(options("http", 1, shares.http), move |_| http.clone().boxed()));
        let callers = Callers { decide: decide.transpose()?, http: http.transpose()?, edge };
        let admin = Cores::start(of_operators(shares), move |_| admin.clone().boxed())?;
        let operators = Operators { admin, socket: socket.transpose()? };
        let page = page.map(|(_, acceptor)| acceptor);
        let open = Open::of(&callers, &operators, page, api, native, Allowed::of(config));
        Ok(Self { callers, operators, open, renewals })
    }
}

impl Callers {
    /// Waits for every core to end; call after their drain has started and the accepting has ended.
    pub(super) fn join(self) {
        self.decide.into_iter().chain(self.http).for_each(Cores::join);
        self.edge.into_iter().for_each(tollgate_proxy::Running::join);
    }
}

impl Operators {
    /// As of [`Callers`].
    pub(super) fn join(self) {
        self.admin.join();
        if let Some(served) = self.socket {
            served.join();
        }
    }
}

/// Tells operators of the listeners: the admin API and the metrics.
fn tell(
    api: &Api,
    addresses: &Addresses,
    socket: Option<&AdminSocket>,
    page: Option<SocketAddr>,
    shares: Shares,
    renewals: &[Renewal],
) {
    let add = |name, address, connections_max| {
        metrics::set_connections_max(name, connections_max);
        let renewal = renewals.iter().find(|renewal| renewal.listener() == name);
        let tls = renewal.map(Renewal::shown);
        api.listening().add(tollgate_admin::Listener {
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
    for (name, edge) in tollgate_proxy::NAMES.into_iter().zip(&addresses.edge) {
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

/// The addresses of the edge, each with a door of its own.
fn edges(
    config: &Config,
    addresses: &[SocketAddr],
    mut door: impl FnMut(&'static str, &Option<Tls>) -> anyhow::Result<Door>,
) -> anyhow::Result<Vec<tollgate_proxy::At>> {
    let mut edges = Vec::new();
    let all = addresses.iter().zip(tollgate_proxy::NAMES).zip(config.listeners.edges());
    for ((address, name), (_, entrance)) in all {
        let door = door(name, &entrance.tls)?;
        edges.push(tollgate_proxy::At { address: *address, door, entrance: entrance.clone() });
    }
    Ok(edges)
}

fn rate_limit(config: &Config, decider: &Arc<Decider>, api: &'static str) -> RateLimit {
    RateLimit::new(Arc::clone(decider), config.bounds.of_request(), api)
}

/// The adapter of the decide listener.
fn native(config: &Config, decider: &Arc<Decider>, access: &Arc<Access>) -> Native {
    let (decider, access) = (Arc::clone(decider), Arc::clone(access));
    let parts = native::Parts { decider, access, bounds: config.bounds.of_request() };
    Native::new(parts, config.listeners.decide_access())
}

/// What the http listener answers with.
fn decide_http(
    config: &Config,
    decider: &Arc<Decider>,
    native: Native,
    state: State,
) -> DecideHttp {
    let (statistics, clock) = (decider.statistics(), decider.clock());
    let authorize = Authorize::new(Arc::clone(decider), "forward_auth");
    DecideHttp {
        rate_limit: rate_limit(config, decider, "json"),
        stopwatch: statistics.json.stopwatch(Arc::clone(clock)),
        native: NativeHttp::new(native, statistics.native.stopwatch(Arc::clone(clock))),
        state,
        authorize: OverHttp::new(&authorize, config.listeners.passes_reserved_headers),
        proxies: config.listeners.authorizing_proxies.clone().into(),
    }
}

/// What the cores that decide answer with.
struct Answering {
    health: Health,
    native: Native,
    edges: edges::Service,
    budget: Budget,
}

/// What edges apart are told by.
fn edges_apart(
    config: &Config,
    registry: Arc<Registry>,
    attached: Arc<Attached>,
    decider: &Arc<Decider>,
    access: &Arc<Access>,
    draining: Draining,
) -> edges::Service {
    edges::Service::new(edges::Parts {
        registry,
        attached,
        access: Arc::clone(access),
        listener: config.listeners.decide_access(),
        secret: config.cluster.as_ref().map(|cluster| cluster.secret.clone()),
        clock: Arc::clone(decider.clock()),
        draining,
    })
}

/// Makes what each core that decides serves its connections with.
fn decide(
    config: &Config,
    decider: &Arc<Decider>,
    Answering { health, native, edges, budget }: Answering,
    door: Door,
    draining: Draining,
) -> impl Fn(usize) -> BoxServe + Send + Sync + 'static {
    let (age, body_bytes_max) = (config.listeners.decide_age, config.bounds.message_bytes_max);
    let (rate_limit, health) = (rate_limit(config, decider, "rls"), health.service());
    let authorization = ExtAuthz::new(Authorize::new(Arc::clone(decider), "ext_authz"));
    let services = Services { rate_limit, authorization, native, edges, health };
    let (statistics, clock) = (Arc::clone(decider.statistics()), Arc::clone(decider.clock()));
    move |_| {
        let stopwatches = Stopwatches {
            rls: statistics.rls.stopwatch(Arc::clone(&clock)),
            authorization: statistics.authorization.stopwatch(Arc::clone(&clock)),
            native: statistics.native.stopwatch(Arc::clone(&clock)),
        };
        let (draining, door) = (draining.clone(), door.clone());
        let service = Router::new(services.clone(), body_bytes_max, draining.clone(), stopwatches);
        ServeGrpc { service, bounds: Http2Bounds::default(), budget, door, age, draining }.boxed()
    }
}

const fn options(name: &'static str, count: usize, connections_max: usize) -> Options {
    Options { name, count, connections_max, evicts: Evicts::Idle, drain_max: DRAIN_MAX }
}

/// Probes get in whatever others do there.
const fn of_operators(shares: Shares) -> Options {
    Options { evicts: Evicts::Any, ..options("admin", 1, shares.admin) }
}

/// How many runtimes a node with this configuration has.
pub(super) fn runtimes(config: &Config) -> usize {
    let edge = config.listeners.edge.map_or(0, |_| workers(config));
    workers(config) + edge + RUNTIMES_BESIDE
}

/// Threads that decide: as configured, else one a core of the machine.
fn workers(config: &Config) -> usize {
    let machine = || std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    config.node.workers.map_or_else(machine, NonZeroUsize::get)
}
