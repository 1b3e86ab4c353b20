//! Runs a prepared node: starts its listeners, reports ready, serves until a signal and drains.

use std::io::Write as _;
use std::net::TcpListener;
use std::sync::Arc;

use anyhow::Context as _;
use futures_util::future::LocalBoxFuture;
use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_acme::Certificates;
use tollgate_admin::Api;
use tollgate_cluster::ReplicatedLedger;
use tollgate_config::{Config, HealthPolicy};
use tollgate_edge::RouteTable;
use tollgate_edge_host::LedgerSender;
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::state::HealthState;
use tollgate_listen::tls::{self, ManagedCert};
use tollgate_registry::Registry;
use tollgate_registry::access::AccessControl;
use tollgate_reload::{Reload, Role};
use tollgate_runtime::drain::{DrainSignal, Signals};
use tollgate_runtime::host::Host;
use tollgate_runtime::systemd;
use tollgate_service::agent::{RecordFollower, save_last_key_uses};
use tollgate_service::authorize::SharedAuthState;
use tollgate_service::decide::Decider;
use tollgate_service::edge_control::AttachedEdges;
use tollgate_service::grpc::Health;
use tollgate_service::webhooks;

use super::acceptors::Acceptors;
use super::early_exit::EarlyExit;
use super::fd_limits::FdShares;
use super::hot_restart::InheritedSockets;
use super::listeners::{AdminCores, ListenerDeps, Listeners};
use super::rollouts::RolloutRole;
use super::route_sync::RouteSync;
use super::shutdown::{self, Shutdown};
use super::sockets::{Addresses, Sockets};
use super::telemetry::{Telemetry, TelemetryDeps};
use super::tick::Ticker;
use super::{Greeting, banner, data_dir, disk_space, own_files};
use crate::demo::{Demo, DemoKeys, customers};
use crate::events::{self, log};

/// Everything prepared at startup.
pub(super) struct Startup {
    /// The member name, or else the host name.
    pub(super) name: String,
    pub(super) greeting: Greeting,
    pub(super) health: HealthPolicy,
    pub(super) shares: FdShares,
    pub(super) budget: MemoryBudget,
    /// For the reference's Prometheus names.
    pub(super) page: Option<TcpListener>,
    pub(super) access: Arc<AccessControl>,
    /// Keys that are fetched.
    pub(super) sources: Arc<SharedAuthState>,
    /// API keys and revocations.
    pub(super) registry: Arc<Registry>,
    /// The cluster's counters, where there is one.
    pub(super) cluster: Option<Arc<ReplicatedLedger>>,
    pub(super) peer_certificate: Option<tls::CertStatus>,
    /// The thread for the first worker of the gRPC listener.
    pub(super) host: Option<Host>,
    pub(super) role: Role,
    /// How this process takes part in rollouts.
    pub(super) rollouts: RolloutRole,
    pub(super) routes: RouteSync,
    /// The ACME certificate, and the task that keeps it current.
    pub(super) certificate: (ManagedCert, Option<Certificates>),
    /// The hot restart from the previous edge process.
    pub(super) inherited: Option<InheritedSockets>,
    /// Handles signals until serving starts.
    pub(super) early_exit: EarlyExit,
    /// False for a single node that has the counters of its last run.
    pub(super) may_start_cold: bool,
}

/// Serves until the drain ends. True if the cluster has removed this member.
pub(super) async fn serve(
    config: &Config,
    start: Startup,
    sockets: Sockets,
    decider: Arc<Decider>,
    metrics: PrometheusHandle,
    mut reload: Reload,
) -> anyhow::Result<bool> {
    let sender = open_backlog(config, &start, &sockets, &decider);
    // Before reporting ready, so that an early signal is not lost.
    let mut signals = start.early_exit.listen()?;
    let shutdown @ Shutdown { state, .. } = &Shutdown::default();
    let health = initial_health(start.health, &decider, start.cluster.as_deref(), state).await;
    let mut records = follow_records(&decider, &start.registry, &sockets);
    let Sockets { decide, http, admin, edge, admin_socket, addresses, hot_restart } = sockets;
    let (budget, attached) = (start.budget, Arc::<AttachedEdges>::default());
    let telemetry =
        start_telemetry(config, start.page, budget, &decider, &metrics, &reload, shutdown)?;
    let parts = ListenerDeps {
        name: start.name.clone(),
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
        host: start.host,
        attached: Arc::clone(&attached),
        callers: shutdown.callers.watch(),
        operators: shutdown.operators.watch(),
        admin_socket: shutdown.admin_socket.subscribe(),
        managed: start.certificate.0,
        decided_by: start.rollouts.decided_by(),
    };
    let listeners = Listeners::start(config, parts, &addresses, admin_socket)?;
    let Listeners { callers, operators, acceptors, api, renewals } = listeners;
    follow_listeners(&mut reload, acceptors.clone(), &api, start.peer_certificate);
    let rollouts = load_rollouts(start.rollouts, &decider, &start.registry, &attached);
    let (rollouts, ..) = tokio::join!(rollouts, start.sources.first_fetch(), records.first_poll());
    let certificates = keep_certificate(start.certificate.1, start.inherited.is_some())?;
    let reloads = announce(start.routes, reload, &start.inherited, state, &addresses).await?;
    let demo = print_banner(start.greeting, &addresses, &start.registry, &decider, &api).await?;
    // The sockets already listen, so new connections just wait briefly.
    let notified = start.inherited.map(InheritedSockets::notify_ready).transpose();
    notified.context("cannot take over from the running edge")?;
    let accepting = acceptors.accept(decide, http, edge, shutdown.callers.watch());
    let (cluster, registry, node) = (start.cluster.as_deref(), &*start.registry, &config.node);
    let ticker = Ticker::new(&decider, cluster, registry, &acceptors, &health, state);
    let result = async {
        let drain = shutdown.run(&mut signals, &health, cluster, node, &acceptors, hot_restart);
        tokio::try_join!(accepting, drain)?;
        shutdown::join(&mut signals, || callers.join()).await
    };
    tokio::select! {
        result = result => result?,
        result = accept_operators(&acceptors, admin, shutdown.handed_over.watch()) => result?,
        () = ticker.run(start.may_start_cold, &shutdown.removed) => {}
        // In the ticker's task, so that a hung ledger stops it too.
        () = systemd::feed_watchdog() => {}
        () = disk_space::watch(data_dir::of_process(config, start.role, &start.name)) => {}
        () = reloads => {}
        served = serve_demo(demo, &addresses, &api) => served?,
        () = rollouts => {}
        () = certificates => {}
        () = maintain_upstreams(&decider, start.role != Role::Node) => {}
        () = decider.leases().keep_renewed() => {}
        () = records.run() => {}
        () = decider.backlog().run(&sender) => {}
        () = webhooks::deliver(&decider, registry), if start.role == Role::Node => {}
        result = tls::renew(renewals) => result?,
        result = telemetry.run() => result?,
    }
    finish(shutdown, &mut signals, &sender, registry, operators, telemetry).await?;
    Ok(shutdown.removed.watch().has_started())
}

/// Lets reloads change who may call, and shows the certificate of `cluster.tls` in the status.
fn follow_listeners(
    reload: &mut Reload,
    acceptors: Acceptors,
    api: &Api,
    peer_certificate: Option<tls::CertStatus>,
) {
    reload.on_listeners(move |listeners| acceptors.apply_access(listeners));
    if let Some(certificate) = peer_certificate {
        api.listeners().set_peer_certificate(certificate);
    }
}

/// Returns the leases, closes the admin listener, which outlasts the others' drain, and then telemetry.
async fn finish(
    shutdown: &Shutdown,
    signals: &mut Signals,
    sender @ LedgerSender { decider, .. }: &LedgerSender<'_>,
    registry: &Registry,
    operators: AdminCores,
    telemetry: Telemetry,
) -> anyhow::Result<()> {
    tokio::join!(
        decider.leases().return_all(),
        decider.backlog().stop(sender),
        save_last_key_uses(decider, registry)
    );
    shutdown.operators.start();
    shutdown::join(signals, || operators.join()).await?;
    shutdown::wait(signals, telemetry.finish()).await
}

fn start_telemetry(
    config: &Config,
    page: Option<TcpListener>,
    budget: MemoryBudget,
    decider: &Arc<Decider>,
    metrics: &PrometheusHandle,
    reload: &Reload,
    shutdown: &Shutdown,
) -> std::io::Result<Telemetry> {
    let parts = TelemetryDeps {
        decider: Arc::clone(decider),
        metrics: metrics.clone(),
        status: reload.status(),
        budget,
        draining: shutdown.operators.watch(),
    };
    Telemetry::start(config, page, parts)
}

fn follow_records(
    decider: &Arc<Decider>,
    registry: &Arc<Registry>,
    sockets: &Sockets,
) -> RecordFollower {
    RecordFollower::new(Arc::clone(decider), Arc::clone(registry), own_files::blocks(sockets))
}

/// Gives the backlog its place on the disk, and returns its way to the ledger.
fn open_backlog<'a>(
    config: &Config,
    start: &Startup,
    sockets: &Sockets,
    decider: &'a Decider,
) -> LedgerSender<'a> {
    let data = data_dir::of_process(config, start.role, &start.name);
    decider.backlog().save_at(own_files::backlog(data, start.role, sockets));
    LedgerSender { decider, decided_by: start.rollouts.decided_by() }
}

/// Maintains the active configuration's upstream endpoints, or an agent's nodes. Never returns.
async fn maintain_upstreams(decider: &Decider, calls_nodes: bool) {
    let decided_by = decider.nodes().map(|nodes| Arc::clone(nodes.service()));
    let nodes =
        decided_by.is_some().then(|| Arc::new(RouteTable { decided_by, ..RouteTable::default() }));
    let table =
        || nodes.clone().unwrap_or_else(|| Arc::clone(&decider.active().authorization.table));
    let checks = async {
        if calls_nodes {
            decider.called_nodes().check_health().await;
        }
    };
    tokio::join!(tollgate_edge::maintain(&table, Arc::clone(decider.clock())), checks);
}

/// Loads the state of the rollouts, while the names of an edge's nodes are resolved.
async fn load_rollouts(
    role: RolloutRole,
    decider: &Arc<Decider>,
    registry: &Arc<Registry>,
    attached: &Arc<AttachedEdges>,
) -> LocalBoxFuture<'static, ()> {
    let calls_nodes = !matches!(role, RolloutRole::Node(_));
    let mut loading = std::pin::pin!(role.load(decider, registry, attached));
    tokio::select! {
        biased;
        task = &mut loading => task,
        () = maintain_upstreams(decider, calls_nodes) => loading.await,
    }
}

/// Installs the ACME certificate now, and returns the task that renews it, which never ends.
fn keep_certificate(
    certificates: Option<Certificates>,
    takes_over: bool,
) -> anyhow::Result<LocalBoxFuture<'static, ()>> {
    let Some(mut certificates) = certificates else { return Ok(Box::pin(std::future::pending())) };
    // The running edge may have one.
    if let Some(obstacle) = certificates.install().filter(|_| takes_over) {
        anyhow::bail!("cannot take over without the TLS certificate: {obstacle}");
    }
    Ok(Box::pin(certificates.run()))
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
async fn initial_health(
    rule: HealthPolicy,
    decider: &Decider,
    cluster: Option<&ReplicatedLedger>,
    state: &HealthState,
) -> Health {
    state.set_out_of_sync(cluster.is_some_and(|cluster| !cluster.is_ready()));
    if rule == HealthPolicy::OnceLoaded && !decider.active().is_loaded() {
        state.force_unhealthy(true);
        return Health::not_ready().await;
    }
    if state.is_out_of_sync() { Health::not_ready().await } else { Health::serving().await }
}

/// Reports the listeners and, when it is due, readiness. Returns the task that reloads the files.
async fn announce<'a>(
    routes: RouteSync,
    reload: Reload,
    inherited: &Option<InheritedSockets>,
    state: &'a HealthState,
    addresses: &Addresses,
) -> anyhow::Result<LocalBoxFuture<'a, ()>> {
    if inherited.is_some() {
        routes.confirm_take_over().await?;
        // It answers the probes of a process that was ready.
        state.set_ready();
    }
    log_addresses(addresses);
    Ok(Box::pin(routes.start(reload, move || report_ready(state))))
}

fn log_addresses(addresses: &Addresses) {
    let Addresses { decide, http, admin, edge, .. } = addresses;
    let all = [
        ("decide", decide.clone()),
        ("http", http.map(|http| http.to_string())),
        ("admin", Some(admin.to_string())),
    ];
    let edges = tollgate_edge_host::LISTENER_NAMES
        .into_iter()
        .zip(edge.iter().map(|edge| Some(edge.to_string())));
    for (listener, address) in all.into_iter().chain(edges) {
        address.into_iter().for_each(|address| {
            log!(events::LISTENING, listener, %address, "listening for connections");
        });
    }
}

fn report_ready(state: &HealthState) {
    state.set_ready();
    log!(events::READY, version = env!("CARGO_PKG_VERSION"), "ready to serve requests");
    systemd::ready(systemd::SERVING);
}

/// Prints the demo banner, if requested.
async fn print_banner(
    greeting: Greeting,
    addresses: &Addresses,
    registry: &Registry,
    decider: &Decider,
    api: &Api,
) -> anyhow::Result<Option<(Demo, DemoKeys)>> {
    let Greeting::Banner(demo) = greeting else { return Ok(None) };
    let active = decider.active();
    let keys =
        Demo::create_keys(registry, &active.authorization.issuing, decider.clock().wall()).await?;
    customers::create(registry, decider).await?;
    // Whoever started the demo owns its admin socket, and is to try every button.
    let owner = rustix::process::getuid().as_raw();
    let link = api.dashboard_url(owner, tollgate_admin_api::role::Role::Operator)?;
    // Whoever closed standard output does not want the banner.
    let _ = std::io::stdout().write_all(banner::text(addresses, &keys, &link).as_bytes());
    Ok(Some((demo, keys)))
}

/// Serves the demo's upstreams. Its clients start once somebody watches, so that until then the node
/// counts only what its user sends.
async fn serve_demo(
    demo: Option<(Demo, DemoKeys)>,
    addresses: &Addresses,
    api: &Api,
) -> anyhow::Result<()> {
    let Some((demo, keys)) = demo else { return std::future::pending().await };
    let clients = async {
        api.first_reader().await;
        match addresses.edge.first().zip(addresses.http) {
            Some((edge, http)) => keys.send_traffic(*edge, http).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        served = demo.serve(banner::tour(addresses)) => served,
        () = clients => Ok(()),
    }
}
