//! A running node: listeners bound, cores started, served until a signal, drained.

mod access;
mod banner;
mod cold_start;
mod early_end;
mod ending;
mod files;
mod handover;
mod listeners;
mod open;
mod porch;
mod rollouts;
mod sockets;
mod startup_warnings;
mod telemetry;
mod tick;

use std::io::Write as _;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_cluster::{Joined, ReplicatedLedger};
use tollgate_config::{Config, Domains, HealthRule};
use tollgate_core::key::KeySecret;
use tollgate_core::store::Bounds;
use tollgate_core::time::Clock;
use tollgate_listen::budget::Budget;
use tollgate_listen::state::State;
use tollgate_listen::tls;
use tollgate_proxy::DecidedBy;
use tollgate_registry::access::Access;
use tollgate_registry::{Alone, Registry};
use tollgate_reload::{ConfigStatus, Loaded, Reload, Role};
use tollgate_runtime::clock::SystemClock;
use tollgate_runtime::drain::Draining;
use tollgate_service::authorize::{Sources, authorization};
use tollgate_service::decide::{Active, Decider};
use tollgate_service::edges::Attached;
use tollgate_service::grpc::Health;
use tollgate_telemetry::metrics;

use self::access::open_access;
use self::early_end::EarlyEnd;
use self::ending::Ending;
use self::files::{Has, Shares};
use self::handover::Taken;
use self::listeners::{Listeners, Parts};
use self::open::Open;
use self::porch::{Early, join, keep_alone};
use self::rollouts::InRollouts;
use self::sockets::Addresses;
use self::sockets::Sockets;
use self::telemetry::Telemetry;
use self::tick::Ticking;
use crate::demo::Demo;

/// How long the end waits for a file that is being read.
const SHUTDOWN_MAX: Duration = Duration::from_secs(1);

/// How a node introduces itself.
pub(crate) enum Greeting {
    /// For a person at a terminal, on standard output: what listens where, what to try with this demo.
    Banner(Demo),
    /// Log events only.
    Quiet,
}

/// Serves until SIGINT or SIGTERM, then drains: see `ending.rs`. A second signal ends the
/// process at once, and so does the first one as long as nobody is served.
///
/// # Errors
/// If an address cannot be bound or the operating system refuses a thread or a handler.
pub(crate) fn run(loaded: Loaded, greeting: Greeting) -> anyhow::Result<()> {
    start(loaded, greeting, EarlyEnd::begin()?)
}

fn start(loaded: Loaded, greeting: Greeting, early_end: EarlyEnd) -> anyhow::Result<()> {
    let Loaded { config: file, domains, origin, health, member, recover_from, role } = loaded;
    let config = own(&file, member.as_deref(), role);
    startup_warnings::log(&config, &origin, role, &greeting);
    let metrics = metrics::install();
    let clock = Arc::new(SystemClock::start());
    let budget = Budget::new(config.bounds.in_flight_bytes_max);
    let mut taken = match role {
        Role::Edge { takes_over: true } => Taken::ask().context("taking over")?,
        _ => None,
    };
    let admin = sockets::bind_admin(&config, taken.as_mut())?;
    let any_clock = Arc::clone(&clock) as Arc<dyn Clock>;
    let registry = Arc::new(Registry::new(Arc::clone(&any_clock), keeps_records(&config)));
    let admin_socket = if role == Role::Node { sockets::bind_admin_socket() } else { None };
    let early = Early {
        admin: &admin,
        socket: admin_socket.as_ref(),
        source: origin.to_string(),
        metrics: metrics.clone(),
    };
    let joined = join(
        &config,
        member.as_deref(),
        recover_from,
        early.clone(),
        budget,
        &any_clock,
        &registry,
    )?;
    let alone = joined.is_none() && origin.may_authorize() && role == Role::Node;
    let alone =
        alone.then(|| keep_alone(&config, early, budget, &any_clock, &registry)).transpose()?;
    let secret = joined.as_ref().map_or_else(fresh_secret, |joined| Ok(joined.key_secret()))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let sources = Sources::new(Arc::clone(&registry), runtime.handle().clone());
    let sources = if role == Role::Node { sources } else { sources.fetching_nothing() };
    let sources = Arc::new(sources);
    let domains = origin.is_loaded().then_some(domains);
    let active = first_active(domains, &config, &sources, &secret);
    let decider = Arc::new(decider(&config, active, secret, joined.as_ref(), &clock));
    let access = open_access(&config, &decider, joined.as_ref(), &registry, &runtime)?;
    let shares = shares(&config, role);
    let sockets = match role {
        Role::Node => Sockets::of_node(&config, admin, admin_socket)?,
        Role::Edge { .. } => runtime.block_on(Sockets::of_edge(&config, admin, taken.as_mut()))?,
    };
    let page = telemetry::bind(&config)?;
    let reload = {
        let _entered = runtime.enter();
        Reload::prepare(origin, &file, &decider, &access, Arc::clone(&sources), clock)?
    };
    let start = Start {
        greeting,
        health,
        shares,
        budget,
        page,
        access,
        sources,
        registry,
        cluster: joined.as_ref().map(Joined::ledger),
        role,
        rollouts: InRollouts::of(&file, member.as_deref(), role),
        taken,
        early_end,
    };
    let ended = runtime.block_on(live(&config, start, sockets, decider, metrics, reload));
    // A read of a file that hangs must not keep the process.
    runtime.shutdown_timeout(SHUTDOWN_MAX);
    // Its callers were answered.
    joined.into_iter().for_each(Joined::leave);
    alone.into_iter().for_each(Alone::end);
    ended
}

/// What is decided by first; without domains, nothing is loaded yet.
fn first_active(
    domains: Option<Domains>,
    config: &Config,
    sources: &Arc<Sources>,
    secret: &KeySecret,
) -> Active {
    let Some(domains) = domains else { return Active::unloaded(config.answers.clone(), secret) };
    let authorization = authorization(&config.authorization, sources);
    Active::new(domains, config.answers.clone(), secret).authorizing(Arc::new(authorization))
}

/// How the listeners of this process divide its open files.
fn shares(config: &Config, role: Role) -> Shares {
    let has = match (role, config.listeners.edge) {
        (Role::Edge { .. }, _) => Has::Edge,
        (Role::Node, Some(_)) => Has::Both,
        (Role::Node, None) => Has::Callers,
    };
    Shares::take(listeners::runtimes(config), has)
}

/// Whether API keys and revocations outlast the end of the node, and of all nodes.
fn keeps_records(config: &Config) -> bool {
    match &config.cluster {
        Some(cluster) => cluster.data.is_some(),
        None => config.node.data.is_some(),
    }
}

/// The file's configuration as it is for this process: with the listeners that it gives this member, or without
/// what an edge alone has no part in.
fn own(file: &Config, member: Option<&str>, role: Role) -> Config {
    if role != Role::Node {
        return Config { cluster: None, ..file.clone() };
    }
    let own = file.cluster.as_ref().and_then(|cluster| cluster.own(member).ok());
    match own {
        Some((_, member)) => {
            Config { listeners: member.listeners(&file.listeners), ..file.clone() }
        }
        None => file.clone(),
    }
}

/// Random bytes for the keys of a node that counts alone.
fn fresh_secret() -> anyhow::Result<KeySecret> {
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).context("no random bytes for the hash key")?;
    Ok(KeySecret::new(secret))
}

/// Decides by the cluster's counters, or by the node's own. Warns of limits with which a client can fill them.
fn decider(
    config: &Config,
    active: Active,
    secret: KeySecret,
    joined: Option<&Joined>,
    clock: &Arc<SystemClock>,
) -> Decider {
    for chosen in config.chosen_by_clients() {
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
    decider.bounding_origins(reservations_max, anonymous)
}

/// How a node comes up.
struct Start {
    greeting: Greeting,
    health: HealthRule,
    shares: Shares,
    budget: Budget,
    /// For the reference's Prometheus names.
    page: Option<TcpListener>,
    access: Arc<Access>,
    /// Keys that are fetched.
    sources: Arc<Sources>,
    /// API keys and revocations.
    registry: Arc<Registry>,
    /// The cluster's counters, where there is one.
    cluster: Option<Arc<ReplicatedLedger>>,
    role: Role,
    /// How this process takes part in rollouts.
    rollouts: InRollouts,
    /// The edge that this one takes over from.
    taken: Option<Taken>,
    /// Who hears of signals until now.
    early_end: EarlyEnd,
}

async fn live(
    config: &Config,
    start: Start,
    sockets: Sockets,
    decider: Arc<Decider>,
    metrics: PrometheusHandle,
    reload: Reload,
) -> anyhow::Result<()> {
    // Before anything is said to be ready: a signal that comes early is not lost.
    let mut signals = start.early_end.listen()?;
    let ending = Ending::default();
    let state = State::starting(ending.told.watch());
    let health = first_health(start.health, &decider, &state).await;
    let Sockets { decide, http, admin, edge, admin_socket, addresses, handover } = sockets;
    let budget = start.budget;
    let attached = Arc::<Attached>::default();
    let telemetry = telemetry(
        config,
        start.page,
        budget,
        Arc::clone(&decider),
        metrics.clone(),
        reload.status(),
        ending.operators.watch(),
    )?;
    let parts = Parts {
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
        callers: ending.callers.watch(),
        operators: ending.operators.watch(),
        leaving: ending.leaving.watch(),
        decided_by: if start.role == Role::Node { DecidedBy::Here } else { DecidedBy::Nodes },
    };
    let listeners = Listeners::start(config, parts, &addresses, admin_socket)?;
    let Listeners { callers, operators, open, renewals } = listeners;
    start.sources.tried().await;
    announce(&state, &addresses);
    let demo = welcome(start.greeting, &addresses, &start.registry, &decider).await?;
    // The sockets listen already: whoever connects now waits for a moment.
    start.taken.map(Taken::ready).transpose().context("taking over")?;
    let accepting = open.accept(decide, http, edge, ending.callers.watch());
    let ticking = Ticking::new(
        &decider,
        start.cluster.as_deref(),
        &*start.registry,
        &open,
        &health,
        &state,
        start.role,
    );
    let ended = async {
        let notice = config.node.drain_notice;
        tokio::try_join!(accepting, ending.lead(&mut signals, &health, notice, &open, handover))?;
        ending::join(&mut signals, || callers.join()).await
    };
    tokio::select! {
        ended = ended => ended?,
        ended = accept_operators(&open, admin, ending.given.watch()) => ended?,
        () = ticking.run() => {}
        () = reload.run() => {}
        served = demonstrate(demo) => served?,
        () = start.rollouts.run(&decider, &start.registry, &attached) => {}
        () = tend_upstreams(&decider) => {}
        ended = tls::renew(renewals) => ended?,
        ended = telemetry.run() => ended?,
    }
    // The others have ended, and everybody could ask until now.
    ending.leave();
    ending::join(&mut signals, || operators.join()).await?;
    ending::wait(&mut signals, telemetry.finish()).await?;
    tracing::info!(event = "drained");
    Ok(())
}

fn telemetry(
    config: &Config,
    page: Option<TcpListener>,
    budget: Budget,
    decider: Arc<Decider>,
    metrics: PrometheusHandle,
    status: ConfigStatus,
    draining: Draining,
) -> std::io::Result<Telemetry> {
    let parts = telemetry::Parts { decider, metrics, status, budget, draining };
    Telemetry::start(config, page, parts)
}

/// Looks after the servers of the configuration that there is. Never ends.
async fn tend_upstreams(decider: &Decider) {
    let table = || Arc::clone(&decider.active().authorization.table);
    tollgate_edge::tend(table, Arc::clone(decider.clock())).await;
}

/// Accepts connections of operators as long as this process is the one that they ask. Ends only if it fails.
async fn accept_operators(
    open: &Open,
    admin: tollgate_runtime::stream::Listener,
    given: Draining,
) -> anyhow::Result<()> {
    open.accept_operators(admin, given).await?;
    std::future::pending().await
}

/// What health checks are told first.
async fn first_health(rule: HealthRule, decider: &Decider, state: &State) -> Health {
    if rule == HealthRule::OnceLoaded && !decider.active().is_loaded() {
        state.hold_back(true);
        return Health::held_back().await;
    }
    Health::serving().await
}

fn announce(state: &State, addresses: &Addresses) {
    state.set_ready();
    let Addresses { decide, http, admin, edge, .. } = addresses;
    let all = [
        ("decide", decide.clone()),
        ("http", http.map(|http| http.to_string())),
        ("admin", Some(admin.to_string())),
    ];
    let edges =
        tollgate_proxy::NAMES.into_iter().zip(edge.iter().map(|edge| Some(edge.to_string())));
    for (listener, address) in all.into_iter().chain(edges) {
        address.into_iter().for_each(|address| {
            tracing::info!(event = "listening", listener, %address);
        });
    }
    tracing::info!(event = "ready", version = env!("CARGO_PKG_VERSION"));
}

/// Tells a person what there is to try.
async fn welcome(
    greeting: Greeting,
    addresses: &Addresses,
    registry: &Registry,
    decider: &Decider,
) -> anyhow::Result<Option<Demo>> {
    let Greeting::Banner(demo) = greeting else { return Ok(None) };
    let active = decider.active();
    let keys = Demo::keys(registry, &active.authorization.issuing, decider.clock().wall()).await?;
    // Whoever closed standard output does not want the banner.
    let _ = std::io::stdout().write_all(banner::text(addresses, &keys).as_bytes());
    Ok(Some(demo))
}

async fn demonstrate(demo: Option<Demo>) -> anyhow::Result<()> {
    match demo {
        Some(demo) => demo.serve().await,
        None => std::future::pending().await,
    }
}
