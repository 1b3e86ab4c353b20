//! Nodes in one thread with a simulated network and time.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture};
use futures_util::stream::{self, StreamExt as _};
use tollgate_core::command::GroupBounds;
use tollgate_core::time::{Clock, Monotonic, Wall, saturating_nanos};
use turmoil::net::{TcpListener, TcpStream};

use super::{Cluster, NodeOptions, NodeParts, Phase, Random, Settings, Timers};
use crate::durable::kill::kill;
use crate::group::Group;
use crate::machine::NoopWatcher;
use crate::network::{Accepted, BoxIo, Dial, Incoming, OldHandshake, SecretProof, Target};
use crate::snapshot::BlockingExecutor;

pub(super) const NAMES: [&str; 3] = ["a", "b", "c"];
/// Hosts that run a node only after [`Nodes::bounce`].
pub(super) const SPARE_NAMES: [&str; 3] = ["d", "e", "f"];
/// Every host's peer port.
pub(crate) const PORT: u16 = 7_600;

/// Virtual time in which anything that is waited for must happen.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Reads the simulation's time.
pub(super) struct SimClock;

impl Clock for SimClock {
    fn monotonic(&self) -> Monotonic {
        let elapsed = turmoil::sim_elapsed().unwrap_or_default();
        Monotonic::from_nanos(saturating_nanos(elapsed))
    }

    fn wall(&self) -> Wall {
        Wall::from_nanos(saturating_nanos(turmoil::since_epoch().unwrap_or_default()))
    }
}

/// Connects over the simulated network.
pub(crate) struct SimDial;

impl Dial for SimDial {
    fn dial(&self, target: Target) -> BoxFuture<'static, io::Result<BoxIo>> {
        Box::pin(async move {
            let (host, port) = tollgate_runtime::dns::split_host_port(&target.address)?;
            let ip = match target.ip {
                Some(ip) => ip,
                None if host.ends_with(".invalid") => return Err(io::ErrorKind::NotFound.into()),
                None => turmoil::lookup(host),
            };
            Ok(Box::new(TcpStream::connect((ip, port)).await?) as BoxIo)
        })
    }
}

/// The connections that come to this host.
pub(crate) async fn listen() -> Incoming {
    let listener = TcpListener::bind(("0.0.0.0", PORT)).await.unwrap();
    stream::unfold(listener, |listener| async {
        let accepted = listener.accept().await.map(|(stream, from)| Accepted {
            io: Box::new(stream),
            source: Some(from.ip()),
            proof: SecretProof::given(),
        });
        Some((accepted, listener))
    })
    .boxed()
}

/// Different bytes each time, the same for a seed.
fn seeded_random(seed: u64) -> Random {
    let drawn = AtomicU64::new(seed);
    Arc::new(move |bytes| {
        for byte in bytes {
            let drawn = drawn.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
            *byte = (drawn.wrapping_mul(0xff51_afd7_ed55_8ccd) >> 56) as u8;
        }
        Ok(())
    })
}

pub(super) fn options(name: &str) -> NodeOptions {
    NodeOptions {
        name: name.into(),
        peers: NAMES.map(|name| (name.to_owned(), format!("{name}:{PORT}"))).into(),
        auto_join: None,
        old_handshake: OldHandshake::default(),
        groups: 2,
        settings: Settings {
            zone: String::new(),
            replicas: None,
            replace_after: Duration::from_secs(5),
            bounds: GroupBounds { keys_max: 2_000, bytes_max: 2 << 20, reservations_max: 20 },
        },
        timers: Timers::default(),
        preferred_leaders: Vec::new(),
        data: None,
        recover_from: None,
        requires_data: None,
        level_max: None,
    }
}

/// An action on a host, executed by the simulation loop.
enum HostCommand {
    Crash(&'static str),
    Bounce(&'static str),
    SetRoundTrip(Duration),
}

/// The nodes, as a test sees them.
#[derive(Clone, Default)]
pub(super) struct Nodes {
    up: Rc<RefCell<BTreeMap<&'static str, Cluster>>>,
    commands: Rc<RefCell<Vec<HostCommand>>>,
}

impl Nodes {
    pub(super) fn node(&self, name: &str) -> Cluster {
        self.up.borrow()[name].clone()
    }

    pub(super) fn group(&self, name: &str, group: u32) -> Arc<Group> {
        self.node(name).group(group).unwrap()
    }

    pub(super) fn phase(&self, name: &str) -> Option<Phase> {
        Some(self.up.borrow().get(name)?.phase().borrow().clone())
    }

    pub(super) fn crash(&self, name: &'static str) {
        self.up.borrow_mut().remove(name);
        self.commands.borrow_mut().push(HostCommand::Crash(name));
    }

    pub(super) fn bounce(&self, name: &'static str) {
        self.commands.borrow_mut().push(HostCommand::Bounce(name));
    }

    pub(super) fn set_round_trip(&self, round_trip: Duration) {
        self.commands.borrow_mut().push(HostCommand::SetRoundTrip(round_trip));
    }

    pub(super) fn name_of(&self, id: u64) -> Option<&'static str> {
        self.up.borrow().iter().find(|(_, node)| node.id() == id).map(|(name, _)| *name)
    }

    /// The leader that all of `names` know of in `group`, and its term.
    pub(super) fn leader(&self, names: &[&str], group: u32) -> Option<(&'static str, u64)> {
        let leader = |name: &&str| self.up.borrow().get(name)?.group(group)?.last_leader();
        let mut leaders = names.iter().map(leader);
        let first = leaders.next()??;
        let (id, term) = leaders.all(|other| other == Some(first)).then_some(first)?;
        Some((self.name_of(id)?, term))
    }

    /// Waits until each of `names` is a member and every group has a leader that all know of.
    pub(super) async fn wait_members(&self, names: &[&str]) {
        wait_until("a cluster with leaders", || {
            let are_members = names.iter().all(|name| self.phase(name) == Some(Phase::Member));
            // A leader's first heartbeat may overtake its first entries.
            let has_begun = |group| {
                names.iter().all(|name| self.group(name, group).machine().applied().is_some())
            };
            are_members
                && (0..=2).all(|group| self.leader(names, group).is_some() && has_begun(group))
        })
        .await;
    }
}

/// Runs a future on a node's own runtime and clock.
pub(super) async fn run_on<T: Send + 'static>(
    node: &Cluster,
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    node.inner.tasks.spawn_on(work, &node.inner.runtime).await.unwrap()
}

/// Waits in virtual time.
pub(super) async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let started = turmoil::sim_elapsed().unwrap();
    while !condition() {
        assert!(turmoil::sim_elapsed().unwrap() - started < TIMEOUT, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await; // tidy: virtual time
    }
}

/// Lets this much virtual time go by.
pub(super) async fn advance(time: Duration) {
    tokio::time::sleep(time).await; // tidy: virtual time
}

/// Runs `test` beside three nodes with the given options.
pub(super) fn simulate<F>(
    seed: u64,
    options_for: impl Fn(&str) -> NodeOptions + 'static,
    test: impl FnOnce(Nodes) -> F,
) where
    F: Future<Output = ()> + 'static,
{
    // Boxed, so that the simulation is compiled once and not for each test.
    let nodes = Nodes::default();
    run(seed, &(Rc::new(options_for) as _), &nodes, Box::pin(test(nodes.clone())));
}

fn run(
    seed: u64,
    options_for: &Rc<dyn Fn(&str) -> NodeOptions>,
    nodes: &Nodes,
    test: LocalBoxFuture<'static, ()>,
) {
    let mut sim = turmoil::Builder::new()
        .simulation_duration(Duration::from_secs(600))
        .tick_duration(Duration::from_millis(1))
        .min_message_latency(Duration::from_micros(200))
        .max_message_latency(Duration::from_millis(2))
        .rng_seed(seed)
        .build();
    let starts = Rc::new(RefCell::new(0_u64));
    for name in NAMES.into_iter().chain(SPARE_NAMES) {
        let (nodes, options_for, starts) = (nodes.clone(), options_for.clone(), Rc::clone(&starts));
        let is_idle = Cell::new(SPARE_NAMES.contains(&name));
        sim.host(name, move || {
            let options = (!is_idle.take()).then(|| options_for(name));
            let nodes = nodes.clone();
            *starts.borrow_mut() += u64::from(options.is_some());
            let seed = seed.wrapping_mul(1_000).wrapping_add(*starts.borrow());
            async move {
                let Some(options) = options else { return Ok(()) };
                let parts = NodeParts {
                    clock: Arc::new(SimClock),
                    dial: Arc::new(SimDial),
                    incoming: listen().await,
                    random: seeded_random(seed),
                    seed: Some(seed),
                    executor: BlockingExecutor::Inline,
                    boot: Some("this one".into()),
                    watcher: Arc::new(|_| Arc::new(NoopWatcher)),
                };
                let cluster = Cluster::start(options, parts)?;
                nodes.up.borrow_mut().insert(name, cluster);
                std::future::pending().await
            }
        });
    }
    sim.client("test", async move {
        test.await;
        Ok(())
    });
    while !sim.step().unwrap() {
        for command in nodes.commands.take() {
            match command {
                HostCommand::Crash(name) => kill(|| sim.crash(name)),
                HostCommand::Bounce(name) => kill(|| sim.bounce(name)),
                HostCommand::SetRoundTrip(time) => {
                    for (a, b) in [("a", "b"), ("a", "c"), ("b", "c")] {
                        sim.set_link_latency(a, b, time / 2);
                    }
                }
            }
        }
    }
}
