//! The nodes of one process, and the choice among them.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use thread_local::ThreadLocal;
use tollgate_core::time::{Clock, Monotonic, NANOS_PER_SECOND};
use tollgate_core::traffic::{BestNodes, NodeState, RetryBudget};
use tollgate_edge::Balance;

use crate::node::Node;
use crate::session::{OpenDecision, Session};
use crate::settings::Settings;
use crate::transport::Connector;

/// How long a core sends to one node. Cores and edges then spread over the nodes in time, and each
/// stream has all the calls that it can batch.
const TURN_NANOS: u64 = 10 * NANOS_PER_SECOND;

/// Further attempts that could add to an overload.
const BUDGET: RetryBudget = RetryBudget::new(10, 100);

/// The nodes that a process calls. Their state survives reloads and changes in DNS.
pub struct Nodes {
    source: Box<dyn Fn() -> Option<Settings> + Send + Sync>,
    current: ArcSwap<NodeSet>,
    updating: Mutex<()>,
    sessions: ThreadLocal<Arc<Session>>,
    rotation: AtomicUsize,
    balance: AtomicU64,
    seed: u64,
    pub(crate) clock: Arc<dyn Clock>,
}

/// The nodes at one time.
#[derive(Default)]
pub(crate) struct NodeSet {
    settings: Option<Arc<Settings>>,
    nodes: Vec<Node>,
}

impl Nodes {
    /// The nodes that `source` names at the time of each call. [`Self::check_health`] ranks them.
    pub fn new(
        source: impl Fn() -> Option<Settings> + Send + Sync + 'static,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            source: Box::new(source),
            current: ArcSwap::default(),
            updating: Mutex::default(),
            sessions: ThreadLocal::new(),
            rotation: AtomicUsize::new(0),
            balance: AtomicU64::new(BUDGET.capacity()),
            seed: RandomState::new().hash_one(()),
            clock,
        }
    }

    /// All nodes, in the order of the configuration.
    pub fn all(&self) -> Vec<Node> {
        self.current().nodes.clone()
    }

    /// The nodes that should get calls.
    pub fn preferred(&self) -> Vec<Node> {
        self.current().preferred().cloned().collect()
    }

    /// The nodes, best first. A caller's random `seed` orders equal nodes (rendezvous hashing), so
    /// callers spread out and return to a node that has restarted.
    pub fn ranked(&self, seed: u64) -> Vec<Node> {
        let set = self.current();
        let best = set.best();
        let mut nodes = set.nodes.clone();
        nodes.sort_by_cached_key(|node| (rank(node, best), shuffle(node, seed)));
        nodes
    }

    /// Numbers a decision of this core; `None` if too many are open.
    pub fn open_decision(&self) -> Option<OpenDecision> {
        self.sessions.get_or_default().open()
    }

    /// A warning for each configured timeout that is too short for the farthest node.
    pub fn timeout_warnings(&self) -> Vec<String> {
        let set = self.current();
        let measured =
            set.nodes.iter().filter_map(|it| Some((it.health().round_trip()?, it.address())));
        match (&set.settings, measured.max()) {
            (Some(settings), Some((round_trip, address))) => settings.warnings(address, round_trip),
            _ => Vec::new(),
        }
    }

    /// The node for a first attempt: the `wanted` one, unless it has a problem that another lacks.
    pub(crate) fn first(&self, wanted: Option<Node>, now: Monotonic) -> Option<Node> {
        let set = self.current();
        if let Some(wanted) = wanted.filter(|it| set.nodes.contains(it) && !it.is_too_old()) {
            let is_serving = |node: &Node| node.health().state() == NodeState::Serving;
            if is_serving(&wanted) || !set.nodes.iter().any(is_serving) {
                return Some(wanted);
            }
        }
        if set.rotates()
            && let Some(at) =
                self.rotation.fetch_add(1, Relaxed).checked_rem(set.preferred().count())
            && let Some(node) = set.preferred().nth(at)
        {
            return Some(node.clone());
        }
        self.choose(&set, now, |_| true)
    }

    /// The node for all calls of this process that may wait for slots, so that they keep their order.
    #[cold]
    pub(crate) fn for_waiting(&self) -> Option<Node> {
        self.ranked(self.seed).into_iter().next()
    }

    /// The best of the eligible nodes, for this core. Among equals, the leader saves a hop.
    pub(crate) fn choose(
        &self,
        set: &NodeSet,
        now: Monotonic,
        is_eligible: impl Fn(&Node) -> bool,
    ) -> Option<Node> {
        let seed = self.sessions.get_or_default().id.wrapping_add(now.as_nanos()) / TURN_NANOS;
        let best = set.best();
        let eligible = set.nodes.iter().filter(|node| !node.is_too_old() && is_eligible(node));
        eligible
            .min_by_key(|it| (rank(it, best), !it.health().is_leader(), shuffle(it, seed)))
            .cloned()
    }

    pub(crate) fn earn_retry(&self) {
        // A full budget needs no write.
        let deposit = |old| Some(BUDGET.deposit(old)).filter(|new| *new != old);
        let _ = self.balance.try_update(Relaxed, Relaxed, deposit);
    }

    pub(crate) fn spend_retry(&self) -> bool {
        self.balance.try_update(Relaxed, Relaxed, RetryBudget::withdraw).is_ok()
    }

    pub(crate) fn current(&self) -> Arc<NodeSet> {
        let Some(settings) = (self.source)() else { return Arc::default() };
        let set = self.current.load_full();
        let endpoints = set.nodes.iter().map(|node| &node.connector().endpoint);
        if set.settings.as_ref().is_some_and(|it| Arc::ptr_eq(&it.service, &settings.service))
            && settings.service.has_endpoints(endpoints)
        {
            return set;
        }
        self.update()
    }

    #[cold]
    fn update(&self) -> Arc<NodeSet> {
        let _updating = self.updating.lock();
        let Some(settings) = (self.source)().map(Arc::new) else { return Arc::default() };
        let previous = self.current.load();
        let mut nodes = Vec::new();
        for endpoint in settings.service.endpoint_handles() {
            let settings = Arc::clone(&settings);
            if let Some(node) = previous.nodes.iter().find(|it| it.connector().endpoint == endpoint)
            {
                node.connector().settings.store(settings);
                nodes.push(node.clone());
            } else {
                nodes.push(Node::new(Connector::new(endpoint, settings, Arc::clone(&self.clock))));
            }
        }
        let set = Arc::new(NodeSet { settings: Some(settings), nodes });
        self.current.store(Arc::clone(&set));
        set
    }
}

impl NodeSet {
    /// A balancing policy other than the default takes the nodes in turn, at any distance.
    fn rotates(&self) -> bool {
        self.settings.as_ref().is_some_and(|it| it.service.balance != Balance::Fastest)
    }

    /// The nodes that are not too old, and that the upstream's own `health_check` has not marked down.
    fn up(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| !node.is_too_old() && !node.connector().endpoint.is_down())
    }

    fn best(&self) -> BestNodes {
        let best = BestNodes::among(self.up().map(Node::health));
        if self.rotates() { best.at_any_distance() } else { best }
    }

    fn preferred(&self) -> impl Iterator<Item = &Node> {
        let best = self.best();
        self.up().filter(move |node| best.contains(node.health()))
    }
}

/// Lower is better.
fn rank(node: &Node, best: BestNodes) -> impl Ord + use<> {
    let health = node.health();
    let distance = health.round_trip().filter(|_| !best.contains(health));
    (node.connector().endpoint.is_down(), health.state(), health.penalty(), distance)
}

fn shuffle(node: &Node, seed: u64) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one((seed, node.address()))
}
