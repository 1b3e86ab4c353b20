//! A running node: listeners bound, cores started, served until a signal, drained.

mod acceptors;
mod access;
mod banner;
mod cold_start;
mod early_exit;
mod fd_limits;
mod hot_restart;
mod listeners;
mod rollouts;
mod shutdown;
mod sockets;
mod startup_listener;
mod startup_warnings;
mod telemetry;
mod tick;

use std::io::Write as _;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_cluster::{ClusterHandle, ReplicatedLedger};
use tollgate_config::{Config, Domains, HealthPolicy};
use tollgate_core::key::KeySecret;
use tollgate_core::store::Bounds;
use tollgate_core::time::Clock;
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::state::HealthState;
use tollgate_listen::tls;
use tollgate_proxy::DecidedBy;
use tollgate_registry::access::AccessControl;
use tollgate_registry::{Registry, SingleNode};
use tollgate_reload::{ConfigStatus, LoadedConfig, Reload, Role};
use tollgate_runtime::clock::SystemClock;
use tollgate_runtime::drain::DrainSignal;
use tollgate_service::authorize::{SharedAuthState, authorization};
use tollgate_service::decide::{ActiveConfig, Decider};
use tollgate_service::edge_control::AttachedEdges;
use tollgate_service::grpc::Health;
use tollgate_telemetry::metrics;

use self::acceptors::Acceptors;
use self::access::open_access;
use self::early_exit::EarlyExit;
use self::fd_limits::{FdShares, ListenerSet};
use self::hot_restart::InheritedSockets;
use self::listeners::{ListenerDeps, Listeners};
use self::rollouts::RolloutRole;
use self::shutdown::Shutdown;
use self::sockets::Addresses;
use self::sockets::Sockets;
use self::startup_listener::{StartupAdmin, join_cluster, start_single_node};
use self::telemetry::Telemetry;
use self::tick::Ticker;
use crate::demo::Demo;

/// How long shutdown waits for a file read.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// What a node prints at startup.
pub(crate) enum Greeting {
    /// For a person at a terminal, on standard output: what listens where, what to try with this
    /// demo.
    Banner(Demo),
    /// Log events only.
    Quiet,
}

/// Serves until SIGINT or SIGTERM, then drains: see `shutdown.rs`. A second signal ends the process
/// at once, and so does the first one as long as nobody is served.
///
/// # Errors
/// If an address cannot be bound or the operating system refuses a thread or a handler.
pub(crate) fn run(loaded: LoadedConfig, greeting: Greeting) -> anyhow::Result<()> {
    start(loaded, greeting, EarlyExit::start()?)
}

fn start(loaded: LoadedConfig, greeting: Greeting, early_exit: EarlyExit) -> anyhow::Result<()> {
    let LoadedConfig { config: file, domains, origin, health, member, recover_from, role } = loaded;
    let config = local_config(&file, member.as_deref(), role);
    startup_warnings::log(&config, &origin, role, &greeting);
    let metrics = metrics::install();
    let clock = Arc::new(SystemClock::start());
    let budget = MemoryBudget::new(config.bounds.in_flight_bytes_max);
    let mut inherited = match role {
        Role::Edge { takes_over: true } => InheritedSockets::request().context("taking over")?,
        _ => None,
    };
    let admin = sockets::bind_admin(&config, inherited.as_mut())?;
    let any_clock = Arc::clone(&clock) as Arc<dyn Clock>;
    let registry = Arc::new(Registry::new(Arc::clone(&any_clock), persists_records(&config)));
    let admin_socket = if role == Role::Node { sockets::bind_admin_socket() } else { None };
    let early = StartupAdmin {
        admin: &admin,
        socket: admin_socket.as_ref(),
        source: origin.to_string(),
        metrics: metrics.clone(),
    };
    let joined = join_cluster(
        &config,
        member.as_deref(),
        recover_from,
        early.clone(),
        budget,
        &any_clock,
        &registry,
    )?;
    let single_node = joined.is_none() && origin.may_authorize() && role == Role::Node;
    let single_node = single_node
        .then(|| start_single_node(&config, early, budget, &any_clock, &registry))
        .transpose()?;
    let secret = joined.as_ref().map_or_else(fresh_secret, |joined| Ok(joined.key_secret()))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let sources = SharedAuthState::new(Arc::clone(&registry), runtime.handle().clone());
    let sources = if role == Role::Node { sources } else { sources.without_fetching() };
    let sources = Arc::new(sources);
    let domains = origin.is_loaded().then_some(domains);
    let active = initial_config(domains, &config, &sources, &secret);
    let decider = Arc::new(decider(&config, active, secret, joined.as_ref(), &clock));
    let access = open_access(&config, &decider, joined.as_ref(), &registry, &runtime)?;
    let shares = shares(&config, role);
    let sockets = match role {
        Role::Node => Sockets::for_node(&config, admin, admin_socket)?,
        Role::Edge { .. } => {
            runtime.block_on(Sockets::for_edge(&config, admin, inherited.as_mut()))?
        }
    };
    let page = telemetry::bind(&config)?;
    let reload = {
        let _entered = runtime.enter();
        Reload::prepare(origin, &file, &decider, &access, Arc::clone(&sources), clock)?
    };
    let start = Startup {
        greeting,
        health,
        shares,
        budget,
        page,
        access,
        sources,
        registry,
        cluster: joined.as_ref().map(ClusterHandle::ledger),
        role,
        rollouts: RolloutRole::new(&file, member.as_deref(), role),
        inherited,
        early_exit,
    };
    let result = runtime.block_on(serve(&config, start, sockets, decider, metrics, reload));
    // A read of a file that hangs must not keep the process.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    // All calls have been answered.
    joined.into_iter().for_each(ClusterHandle::shutdown);
    single_node.into_iter().for_each(SingleNode::shutdown);
    result
}

/// The initial configuration; unloaded if there are no domains.
fn initial_config(
    domains: Option<Domains>,
    config: &Config,
    sources: &Arc<SharedAuthState>,
    secret: &KeySecret,
) -> ActiveConfig {
    let Some(domains) = domains else {
        return ActiveConfig::unloaded(config.responses.clone(), secret);
    };
    let authorization = authorization(&config.authorization, sources);
    ActiveConfig::new(domains, config.responses.clone(), secret)
        .with_authorization(Arc::new(authorization))
}

/// How the listeners of this process divide its open files.
fn shares(config: &Config, role: Role) -> FdShares {
    let listeners = match (role, config.listeners.edge) {
        (Role::Edge { .. }, _) => ListenerSet::Edge,
        (Role::Node, Some(_)) => ListenerSet::Both,
        (Role::Node, None) => ListenerSet::Callers,
    };
    FdShares::allocate(listeners::runtimes(config), listeners)
}

/// Whether API keys and revocations survive a restart of this node, and of all nodes.
fn persists_records(config: &Config) -> bool {
    match &config.cluster {
        Some(cluster) => cluster.data.is_some(),
        None => config.node.data.is_some(),
    }
}

/// The configuration for this process: with this member's listeners, or without the cluster for a
/// standalone edge.
fn local_config(file: &Config, member: Option<&str>, role: Role) -> Config {
    if role != Role::Node {
        return Config { cluster: None, ..file.clone() };
    }
    let own = file.cluster.as_ref().and_then(|cluster| cluster.local_member(member).ok());
    match own {
        Some((_, member)) => {
            Config { listeners: member.listeners(&file.listeners), ..file.clone() }
        }
        None => file.clone(),
    }
}

/// A random key secret for a single node.
fn fresh_secret() -> anyhow::Result<KeySecret> {
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).context("no random bytes for the hash key")?;
    Ok(KeySecret::new(secret))
}

/// Decides by the cluster's counters, or by the node's own. Warns of limits with which a client can
/// fill them.
fn decider(
    config: &Config,
    active: ActiveConfig,
    secret: KeySecret,
    joined: Option<&ClusterHandle>,
    clock: &Arc<SystemClock>,
) -> Decider {
    for chosen in config.unbounded_limits() {
        tracing::warn!(event = "limit_key_chosen_by_clients", limit = %chosen.limit, "{chosen}");
    }
    let tollgate_config::Ledger { keys_max, bytes_max, reservations_max, anonymous } =
        config.ledger;
    let (bounds, clock) = (Bounds { keys_max, bytes_max }, Arc::clone(clock) as _);
    let decider = match joined {
        Some(joined) => Decider::replicated(active, secret, joined.ledger(), bounds, clock),
        None => {
            let decider = Decider::new(active, secret, bounds, clock);
            decider.with_reservations_max(reservations_max)
        }
    };
    decider.with_origin_bounds(reservations_max, anonymous)
}

/// Everything prepared at startup.
struct Startup {
    greeting: Greeting,
    health: HealthPolicy,
    shares: FdShares,
    budget: MemoryBudget,
    /// For the reference's Prometheus names.
    page: Option<TcpListener>,
    access: Arc<AccessControl>,
    /// Keys that are fetched.
    sources: Arc<SharedAuthState>,
    /// API keys and revocations.
    registry: Arc<Registry>,
    /// The cluster's counters, where there is one.
    cluster: Option<Arc<ReplicatedLedger>>,
    role: Role,
    /// How this process takes part in rollouts.
    rollouts: RolloutRole,
    /// The hot restart from the previous edge process.
    inherited: Option<InheritedSockets>,
    /// Handles signals until serving starts.
    early_exit: EarlyExit,
}

async fn serve(
    config: &Config,
    start: Startup,
    sockets: Sockets,
    decider: Arc<Decider>,
    metrics: PrometheusHandle,
    reload: Reload,
) -> anyhow::Result<()> {
    // Before reporting ready, so that an early signal is not lost.
    let mut signals = start.early_exit.listen()?;
    let shutdown = Shutdown::default();
    let state = HealthState::starting(shutdown.announced.watch());
    let health = initial_health(start.health, &decider, &state).await;
    let Sockets { decide, http, admin, edge, admin_socket, addresses, hot_restart: handover } =
        sockets;
    let budget = start.budget;
    let attached = Arc::<AttachedEdges>::default();
    let telemetry = telemetry(
        config,
        start.page,
        budget,
        Arc::clone(&decider),
        metrics.clone(),
        reload.status(),
        shutdown.operators.watch(),
    )?;
    let parts = ListenerDeps {
        decider: Arc::clone(&decider),
        health: health.clone(),
        metrics,
        state: state.clone(),
        status: reload.status(),
        access: start.access,
        shares: start.shares,
        budget,
        page: telemetry.page(),
        registry: Arc::clone(&start.registry),
        cluster: start.cluster.clone().map(|cluster| cluster as _),
        attached: Arc::clone(&attached),
        callers: shutdown.callers.watch(),
        operators: shutdown.operators.watch(),
        admin_socket: shutdown.admin_socket.watch(),
        decided_by: if start.role == Role::Node { DecidedBy::Local } else { DecidedBy::Nodes },
    };
    let listeners = Listeners::start(config, parts, &addresses, admin_socket)?;
    let Listeners { callers, operators, acceptors, renewals } = listeners;
    start.sources.first_fetch().await;
    announce(&state, &addresses);
    let demo = print_banner(start.greeting, &addresses, &start.registry, &decider).await?;
    // The sockets already listen, so new connections just wait briefly.
    start.inherited.map(InheritedSockets::notify_ready).transpose().context("taking over")?;
    let accepting = acceptors.accept(decide, http, edge, shutdown.callers.watch());
    let ticker = Ticker::new(
        &decider,
        start.cluster.as_deref(),
        &*start.registry,
        &acceptors,
        &health,
        &state,
        start.role,
    );
    let result = async {
        let notice = config.node.drain_notice;
        tokio::try_join!(
            accepting,
            shutdown.run(&mut signals, &health, notice, &acceptors, handover)
        )?;
        shutdown::join(&mut signals, || callers.join()).await
    };
    tokio::select! {
        result = result => result?,
        result = accept_operators(&acceptors, admin, shutdown.handed_over.watch()) => result?,
        () = ticker.run() => {}
        () = reload.run() => {}
        served = serve_demo(demo) => served?,
        () = start.rollouts.run(&decider, &start.registry, &attached) => {}
        () = maintain_upstreams(&decider) => {}
        result = tls::renew(renewals) => result?,
        result = telemetry.run() => result?,
    }
    // The admin listener closes last, after the others have drained.
    shutdown.stop_admin();
    shutdown::join(&mut signals, || operators.join()).await?;
    shutdown::wait(&mut signals, telemetry.finish()).await?;
    tracing::info!(event = "drained");
    Ok(())
}

fn telemetry(
    config: &Config,
    page: Option<TcpListener>,
    budget: MemoryBudget,
    decider: Arc<Decider>,
    metrics: PrometheusHandle,
    status: ConfigStatus,
    draining: DrainSignal,
) -> std::io::Result<Telemetry> {
    let parts = telemetry::TelemetryDeps { decider, metrics, status, budget, draining };
    Telemetry::start(config, page, parts)
}

/// Maintains the active configuration's upstream endpoints. Never returns.
async fn maintain_upstreams(decider: &Decider) {
    let table = || Arc::clone(&decider.active().authorization.table);
    tollgate_edge::maintain(table, Arc::clone(decider.clock())).await;
}

/// Accepts admin connections until a hot restart. Returns only on error.
async fn accept_operators(
    acceptors: &Acceptors,
    admin: tollgate_runtime::stream::Listener,
    handed_over: DrainSignal,
) -> anyhow::Result<()> {
    acceptors.accept_operators(admin, handed_over).await?;
    std::future::pending().await
}

/// The initial health status.
async fn initial_health(rule: HealthPolicy, decider: &Decider, state: &HealthState) -> Health {
    if rule == HealthPolicy::OnceLoaded && !decider.active().is_loaded() {
        state.force_unhealthy(true);
        return Health::not_ready().await;
    }
    Health::serving().await
}

fn announce(state: &HealthState, addresses: &Addresses) {
    state.set_ready();
    let Addresses { decide, http, admin, edge, .. } = addresses;
    let all = [
        ("decide", decide.clone()),
        ("http", http.map(|http| http.to_string())),
        ("admin", Some(admin.to_string())),
    ];
    let edges = tollgate_proxy::LISTENER_NAMES
        .into_iter()
        .zip(edge.iter().map(|edge| Some(edge.to_string())));
    for (listener, address) in all.into_iter().chain(edges) {
        address.into_iter().for_each(|address| {
            tracing::info!(event = "listening", listener, %address);
        });
    }
    tracing::info!(event = "ready", version = env!("CARGO_PKG_VERSION"));
}

/// Prints the demo banner, if requested.
async fn print_banner(
    greeting: Greeting,
    addresses: &Addresses,
    registry: &Registry,
    decider: &Decider,
) -> anyhow::Result<Option<Demo>> {
    let Greeting::Banner(demo) = greeting else { return Ok(None) };
    let active = decider.active();
    let keys =
        Demo::create_keys(registry, &active.authorization.issuing, decider.clock().wall()).await?;
    // Whoever closed standard output does not want the banner.
    let _ = std::io::stdout().write_all(banner::text(addresses, &keys).as_bytes());
    Ok(Some(demo))
}

async fn serve_demo(demo: Option<Demo>) -> anyhow::Result<()> {
    match demo {
        Some(demo) => demo.serve().await,
        None => std::future::pending().await,
    }
}
