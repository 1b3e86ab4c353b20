//! Tests that a rollout's state belongs to its configuration, on nodes that reload and restart at
//! different moments.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use tollgate_core::time::{ManualClock, Wall};
use tollgate_core::traffic::{Change, Weight};
use tollgate_registry::{Owners, Registry, RolloutRecord};
use tollgate_testing::block_on::BlockOn as _;

use super::reconcile::reconcile;
use super::tests::{FILE, NAME};
use super::{ChangeError, RolloutCommand, RolloutFollower};
use crate::authorize::{SharedAuthState, testing};
use crate::decide::Decider;

const PROMOTE: RolloutCommand = RolloutCommand::Change(Change::PromoteFully);

/// The cluster's one record.
type Shared = Rc<RefCell<Option<RolloutRecord>>>;

/// A node, or a standalone edge.
struct Process {
    shared: Shared,
    registry: Registry,
    decider: Arc<Decider>,
    sources: Arc<SharedAuthState>,
    follower: RolloutFollower,
}

impl Process {
    fn start(shared: &Shared, name: &str, file: &str) -> Self {
        let clock = Arc::new(ManualClock::default());
        let registry = Arc::into_inner(Registry::in_memory(Arc::clone(&clock) as _)).unwrap();
        let process = Self {
            shared: Rc::clone(shared),
            registry: registry.of_member(name),
            decider: testing::decider(clock),
            sources: SharedAuthState::none(),
            follower: RolloutFollower::default(),
        };
        process.reload(file);
        process
    }

    fn reload(&self, file: &str) {
        testing::load(&self.decider, &self.sources, file);
    }

    /// Runs `work` on a current copy of the record, and replicates the result.
    fn replicated<T>(&self, work: impl FnOnce() -> T) -> T {
        if let Some(record) = self.shared.take() {
            let revision = self.registry.rollout(NAME).map_or(0, |own| own.revision);
            self.registry.write_rollout(&RolloutRecord { revision, ..record }).block_on().unwrap();
        }
        let result = work();
        self.shared.replace(self.registry.rollout(NAME));
        result
    }

    fn apply(&self, command: RolloutCommand) -> Result<(), ChangeError> {
        let configured = Arc::clone(&self.decider.active().authorization.rollouts);
        let apply = || command.apply(&self.registry, &configured, NAME, "test", Wall::default());
        self.replicated(|| apply().block_on().map(drop))
    }

    /// Runs a node's round, and returns its canary's weight.
    fn round(&mut self) -> Option<Weight> {
        self.replicated(|| {
            reconcile(&self.registry, &self.decider, &"a".into()).block_on().unwrap();
        });
        self.follower.follow_registry(&self.registry, &self.decider);
        self.weight()
    }

    /// Runs one round of a standalone edge.
    fn edge_round(&mut self) -> Option<Weight> {
        let table = Arc::clone(&self.decider.active().authorization.table);
        self.follower.follow(&table, self.shared.borrow().as_slice());
        self.weight()
    }

    fn weight(&self) -> Option<Weight> {
        Some(self.decider.active().authorization.rollouts.first()?.edge.directive().weight)
    }
}

/// Nodes that all follow a promoted rollout.
fn promoted<const N: usize>(names: [&str; N]) -> (Shared, [Process; N]) {
    let shared = Shared::default();
    let mut nodes = names.map(|name| Process::start(&shared, name, FILE));
    nodes[0].apply(RolloutCommand::Start).unwrap();
    nodes[0].apply(PROMOTE).unwrap();
    nodes.iter_mut().for_each(|node| assert_eq!(node.round(), Some(Weight::ALL)));
    (shared, nodes)
}

fn removed() -> &'static str {
    FILE.split_once("\nrollouts").unwrap().0
}

fn with_endpoints(endpoints: &str) -> String {
    FILE.replace("'10.0.0.2:80'", endpoints)
}

#[track_caller]
fn assert_not_begun(node: &mut Process) {
    assert_eq!(node.apply(PROMOTE), Err(ChangeError::NotStarted(NAME.into())));
    assert_eq!(node.round(), Some(Weight::NONE));
    assert_eq!(node.apply(RolloutCommand::Start), Ok(()));
    assert_eq!(node.round(), Weight::from_percent(5.0));
}

#[test]
fn readded_rollout_has_not_begun() {
    let other_names = FILE.replace("to: next", "to: shop-3").replace("next:", "shop-3:");
    for between in [removed(), &other_names] {
        for has_round_between in [true, false] {
            let (_, [mut node]) = promoted(["a"]);
            node.reload(between);
            if has_round_between {
                node.round();
            }
            node.reload(FILE);
            assert_not_begun(&mut node);
        }
    }
}

#[test]
fn restart_keeps_only_unchanged_rollouts() {
    let (shared, _) = promoted(["a"]);
    assert_eq!(Process::start(&shared, "a", FILE).round(), Some(Weight::ALL));
    Process::start(&shared, "a", removed()).round();
    assert_not_begun(&mut Process::start(&shared, "a", FILE));
    assert_not_begun(&mut Process::start(&shared, "a", &with_endpoints("'10.0.0.3:80'")));
}

#[test]
fn scaling_keeps_state_and_replacing_resets() {
    let (_, [mut node]) = promoted(["a"]);
    for endpoints in ["'10.0.0.2:80', '10.0.0.3:80'", "'10.0.0.3:80'"] {
        node.reload(&with_endpoints(endpoints));
        assert_eq!(node.round(), Some(Weight::ALL), "{endpoints}");
    }
    node.reload(&with_endpoints("'10.0.0.4:80'"));
    assert_not_begun(&mut node);
}

#[test]
fn late_reloads_disturb_no_run() {
    let (shared, [mut a, mut b]) = promoted(["a", "b"]);
    let mut edge = Process::start(&shared, "", FILE);
    assert_eq!(edge.edge_round(), Some(Weight::ALL));
    a.reload(removed());
    a.round();
    assert_eq!((b.round(), edge.edge_round()), (Some(Weight::ALL), Some(Weight::ALL)));

    let next = with_endpoints("'10.0.0.3:80'");
    a.reload(&next);
    assert_not_begun(&mut a);
    let none = Some(Weight::NONE);
    assert_eq!((b.round(), edge.edge_round()), (none, none), "they have the previous version");
    Process::start(&shared, "c", removed()).round();
    let mut c = Process::start(&shared, "c", &with_endpoints("'placeholder:80'"));
    c.round();
    [&b, &c, &edge].into_iter().for_each(|process| process.reload(&next));
    assert_eq!(
        [b.round(), c.round(), edge.edge_round(), a.round()],
        [Weight::from_percent(5.0); 4]
    );
}

#[test]
fn node_that_was_down_follows_reset() {
    let (shared, [mut a, mut b, _]) = promoted(["a", "b", "c"]);
    for node in [&mut a, &mut b] {
        node.reload(removed());
        node.round();
    }
    assert_not_begun(&mut Process::start(&shared, "c", FILE));
}

#[test]
fn edge_ahead_of_nodes_has_not_begun() {
    let (shared, [mut node]) = promoted(["a"]);
    let [mut replacing, mut readding] = [(); 2].map(|()| Process::start(&shared, "", FILE));
    assert_eq!([replacing.edge_round(), readding.edge_round()], [Some(Weight::ALL); 2]);
    replacing.reload(&with_endpoints("'10.0.0.3:80'"));
    assert_eq!(replacing.edge_round(), Some(Weight::NONE));
    node.reload(removed());
    node.round();
    [removed(), FILE].into_iter().for_each(|file| readding.reload(file));
    assert_eq!(readding.edge_round(), Some(Weight::NONE));
}

#[test]
fn record_of_older_version_keeps_state() {
    for first_file in [FILE, removed()] {
        let (shared, _) = promoted(["a"]);
        shared.borrow_mut().iter_mut().for_each(|record| record.owners = Owners::default());
        let mut node = Process::start(&shared, "a", first_file);
        assert_eq!(node.round(), (first_file == FILE).then_some(Weight::ALL));
        [removed(), FILE].into_iter().for_each(|file| node.reload(file));
        assert_not_begun(&mut node);
    }
}

#[test]
fn rejoining_node_keeps_its_weights() {
    let (_, [mut node]) = promoted(["a"]);
    node.follower.follow_registry(&Registry::none(), &node.decider);
    assert_eq!(node.weight(), Some(Weight::ALL));
}
