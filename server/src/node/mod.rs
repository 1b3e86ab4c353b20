//! A running node: listeners bound, cores started, served until a signal, drained.

mod acceptors;
mod access;
mod banner;
mod cold_start;
mod data_dir;
mod decider;
mod disk_space;
mod early_exit;
mod fd_limits;
mod hot_restart;
mod listener_access;
mod listeners;
mod marks;
mod own_files;
mod restore;
mod rollouts;
mod route_sync;
mod serve;
mod services;
mod shutdown;
mod sockets;
mod startup_listener;
mod startup_warnings;
mod successor;
mod telemetry;
mod tick;

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tollgate_acme::Certificates;
use tollgate_admin_api::socket::AdminSocket;
use tollgate_cluster::ClusterHandle;
use tollgate_config::Config;
use tollgate_core::key::KeySecret;
use tollgate_core::time::Clock;
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::tls::ManagedCert;
use tollgate_otlp::Exporter;
use tollgate_registry::{RecordCache, Registry, SingleNode};
use tollgate_reload::{ChangeRules, LoadedConfig, Origin, Process, Reload, Role};
use tollgate_runtime::clock::SystemClock;
use tollgate_service::authorize::SharedAuthState;
use tollgate_service::decide::Decider;
use tollgate_service::ledger::StoredCounters;
use tollgate_telemetry::activity::EventQueue;
use tollgate_telemetry::metrics;

use self::access::open_access;
use self::decider::Counters;
use self::early_exit::EarlyExit;
use self::fd_limits::{FdShares, FdUsers};
use self::hot_restart::InheritedSockets;
use self::rollouts::RolloutRole;
use self::route_sync::RouteSync;
use self::serve::{Startup, serve};
use self::sockets::Sockets;
use self::startup_listener::{StartupAdmin, join_cluster, start_single_node};
use crate::demo::Demo;
use crate::events::{self, log};
use crate::preflight::inspect_paths_and_addresses;

/// How long shutdown waits for a file read.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// What a node prints at startup.
pub(crate) enum Greeting {
    /// For a person at a terminal, on standard output: what to try with this demo.
    Banner(Demo),
    /// Log events only.
    Quiet,
}

/// Serves until SIGINT or SIGTERM, then drains: see `shutdown.rs`. A second signal ends the process
/// at once. `early_exit.rs` handles a signal that comes before anybody is served.
///
/// # Errors
/// If an address cannot be bound or the operating system refuses a thread or a handler.
pub(crate) fn run(
    loaded: LoadedConfig,
    greeting: Greeting,
    events: EventQueue,
) -> anyhow::Result<()> {
    let settled = data_dir::settle(&loaded.config, loaded.member.as_deref(), loaded.role)?;
    let early_exit = EarlyExit::start(loaded.role == Role::Node && settled.data_root().is_some())?;
    let progress = early_exit.progress.clone();
    let result = start_and_serve(loaded, &settled, greeting, events, early_exit);
    if progress.is_cancelled() { Ok(()) } else { result }
}

/// `settled` is the loaded configuration with its data directory. Reloads compare with the former.
fn start_and_serve(
    loaded: LoadedConfig,
    settled: &Config,
    greeting: Greeting,
    events: EventQueue,
    early_exit: EarlyExit,
) -> anyhow::Result<()> {
    let LoadedConfig { config: file, domains, origin, health, member, recover_from, role } = loaded;
    let member = member.as_deref();
    let config = local_config(settled, member, role);
    let mut warnings = startup_warnings::log(&config, &origin, role, &greeting);
    let restore = restore::plan(&config, member, role, &recover_from, &mut warnings)?;
    let process = Process::new(&file, role, member, warnings, inspect_paths_and_addresses);
    let (metrics, clock) = (metrics::install(), Arc::new(SystemClock::start()) as Arc<dyn Clock>);
    let budget = MemoryBudget::new(config.bounds.in_flight_bytes_max);
    let mut inherited = inherit_sockets(&config, role)?;
    let admin = sockets::bind_admin(&config, inherited.as_mut())?;
    let registry = Arc::new(registry(&config, member, role, Arc::clone(&clock)));
    let admin_socket = (!role.is_edge()).then(sockets::bind_admin_socket).flatten();
    let early = StartupAdmin::new(&admin, admin_socket.as_ref(), &origin, &metrics, &early_exit);
    let mut joined =
        join_cluster(&config, member, &restore, early.clone(), budget, &clock, &registry)?;
    let single_node = joined.is_none() && has_state(&config, &origin) && role == Role::Node;
    let start = || start_single_node(&config, restore, early, budget, &clock, &registry);
    let (single_node, stored) = single_node.then(start).transpose()?.unzip();
    let stored = stored.flatten();
    // Dropped at a failed start too, which then saves the counters again.
    let files = stored.as_ref().map(StoredCounters::maintain).transpose()?;
    // A standalone edge has no counters that could be missing.
    let may_start_cold = role == Role::Node && !stored.as_ref().is_some_and(|it| it.is_restored);
    let secret = key_secret(joined.as_ref(), stored.as_ref())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let sources = auth_sources(&registry, &runtime, role);
    let name = node_name(&config, member);
    marks::leave(&config, role, &name, &recover_from);
    let counters = Counters::new(&config, role, joined.as_ref(), stored, &clock)?;
    let decider = Arc::new(decider::build(&config, &name, secret, counters, clock)?);
    let routes = RouteSync::new(settled, &origin, role, &name, &decider, &sources);
    let publisher = origin.start_publisher(&decider, &config, domains, &sources);
    let dir = data_dir::of_process(&config, role, &name);
    let rules = ChangeRules::start(&file, &origin, dir, &decider)?;
    let otlp = telemetry::start_recording(&config, role, &name, &decider, &metrics, events)?;
    let access = open_access(&config, &decider, role, &registry, &runtime)?;
    let sockets = bind_sockets(&config, role, admin, admin_socket, inherited.as_mut(), &runtime)?;
    let mut reload = {
        let (_entered, sources) = (runtime.enter(), Arc::clone(&sources));
        Reload::prepare(origin, &file, process, &publisher, &access, sources, &decider)?
            .judged_by(rules)
    };
    joined.iter().for_each(|joined| reload.on_applied(joined.follow_reloads()));
    let start = Startup {
        certificate: acme_certificate(settled, role, &decider, &registry)?,
        name,
        greeting,
        health,
        shares: shares(&config, role),
        budget,
        page: telemetry::bind(&config)?,
        access,
        sources,
        registry,
        cluster: joined.as_ref().map(ClusterHandle::ledger),
        peer_certificate: joined.as_ref().and_then(ClusterHandle::certificate),
        host: joined.as_mut().and_then(ClusterHandle::take_host),
        role,
        rollouts: RolloutRole::new(&file, member, role),
        routes,
        inherited,
        early_exit,
        may_start_cold,
    };
    let result = runtime.block_on(serve(&config, start, sockets, decider, metrics, reload));
    // A read of a file that hangs must not keep the process.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    // All calls have been answered.
    drop(files);
    finish(result, joined, single_node, otlp)
}

/// Whether a node has records, or counters to keep.
fn has_state(config: &Config, origin: &Origin) -> bool {
    origin.may_authorize() || config.node.data.is_some()
}

/// Stops the stores, and reports the end of the process.
fn finish(
    is_removed: anyhow::Result<bool>,
    joined: Option<ClusterHandle>,
    single_node: Option<SingleNode>,
    otlp: Option<Exporter>,
) -> anyhow::Result<()> {
    joined.into_iter().for_each(ClusterHandle::shutdown);
    single_node.into_iter().for_each(SingleNode::shutdown);
    if is_removed.is_ok() {
        log!(events::DRAINED, "shutdown complete");
    }
    otlp.into_iter().for_each(Exporter::shutdown);
    // The exit status makes a supervisor start the process again.
    anyhow::ensure!(!is_removed?, "the cluster has removed this member; start it again to rejoin");
    Ok(())
}

/// The certificate of `tls.acme`, and its task. An agent serves no edge.
fn acme_certificate(
    file: &Config,
    role: Role,
    decider: &Arc<Decider>,
    registry: &Arc<Registry>,
) -> anyhow::Result<(ManagedCert, Option<Certificates>)> {
    let managed = ManagedCert::default();
    let certificates = match role {
        Role::Agent => None,
        _ => Certificates::new(file, role == Role::Node, decider, registry, &managed)?,
    };
    Ok((managed, certificates))
}

/// The sockets of the edge that this process replaces, if it does.
fn inherit_sockets(config: &Config, role: Role) -> anyhow::Result<Option<InheritedSockets>> {
    match role {
        Role::Edge { takes_over: true } => {
            let addresses: Vec<_> = config.listeners.edges().map(|(address, _)| address).collect();
            InheritedSockets::request(&addresses).context("cannot take over from the running edge")
        }
        _ => Ok(None),
    }
}

/// Binds the listeners of this role, beside the admin ones that are bound already.
fn bind_sockets(
    config: &Config,
    role: Role,
    admin: TcpListener,
    admin_socket: Option<AdminSocket>,
    inherited: Option<&mut InheritedSockets>,
    runtime: &tokio::runtime::Runtime,
) -> anyhow::Result<Sockets> {
    match role {
        Role::Node | Role::Agent => Sockets::for_node(config, admin, admin_socket),
        Role::Edge { .. } => runtime.block_on(Sockets::for_edge(config, admin, inherited)),
    }
}

/// The authorization state that outlives reloads. A standalone edge fetches no keys.
fn auth_sources(
    registry: &Arc<Registry>,
    runtime: &tokio::runtime::Runtime,
    role: Role,
) -> Arc<SharedAuthState> {
    let sources = SharedAuthState::new(Arc::clone(registry), runtime.handle().clone());
    Arc::new(if role.is_edge() { sources.without_fetching() } else { sources })
}

/// How the listeners of this process divide its open files.
fn shares(config: &Config, role: Role) -> FdShares {
    let is_edge = matches!(role, Role::Edge { .. });
    let at = &config.listeners;
    FdShares::allocate(FdUsers {
        runtimes: listeners::runtimes(config),
        has_decide: !is_edge && (at.decide.is_some() || at.decide_socket.is_some()),
        has_http: !is_edge && at.http.is_some(),
        has_edge: is_edge || at.edge.is_some(),
        has_peers: matches!(role, Role::Node) && config.cluster.is_some(),
        memory_bytes: tollgate_runtime::memory::limit(),
    })
}

/// The API keys and revocations: an agent caches those of its nodes.
fn registry(config: &Config, member: Option<&str>, role: Role, clock: Arc<dyn Clock>) -> Registry {
    match role {
        Role::Agent => Registry::cached(
            clock,
            RecordCache::new(config.agent.staleness_max, config.agent.outage_max),
        ),
        Role::Node | Role::Edge { .. } => {
            Registry::new(clock, config.data_root().is_some()).of_member(member.unwrap_or_default())
        }
    }
}

/// The configuration for this process: with this member's or the agent's listeners, or without the
/// cluster for a standalone edge.
fn local_config(file: &Config, member: Option<&str>, role: Role) -> Config {
    match role {
        Role::Agent => return file.for_agent(),
        Role::Edge { .. } => return Config { cluster: None, ..file.clone() },
        Role::Node => {}
    }
    let own = file.cluster.as_ref().and_then(|cluster| cluster.local_member(member).ok());
    match own {
        Some((_, member)) => {
            Config { listeners: member.listeners(&file.listeners), ..file.clone() }
        }
        None => file.clone(),
    }
}

/// The process's member name, or else the host name.
fn node_name(config: &Config, member: Option<&str>) -> String {
    let own = config.cluster.as_ref().and_then(|cluster| cluster.local_member(member).ok());
    own.map_or_else(tollgate_runtime::os::host_name, |(name, _)| name.to_owned())
}

/// The secret of the cluster or of the stored counters, or else a random one.
fn key_secret(
    joined: Option<&ClusterHandle>,
    stored: Option<&StoredCounters>,
) -> anyhow::Result<KeySecret> {
    if let Some(secret) =
        joined.map(ClusterHandle::key_secret).or(stored.map(StoredCounters::secret))
    {
        return Ok(secret);
    }
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).context("cannot get random bytes from the operating system")?;
    Ok(KeySecret::new(secret))
}
