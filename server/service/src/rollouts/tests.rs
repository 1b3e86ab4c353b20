//! What nodes make of what edges saw, and of what operators want.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::time::{Clock as _, ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_core::traffic::{Change, IntervalStats, Phase, Weight};
use tollgate_registry::{Recorded, Registry, Seen};
use tollgate_testing::done::Done as _;
use tollgate_testing::logs::logged;

use super::*;
use crate::authorize::{Sources, testing};
use crate::decide::Decider;
use crate::edges::{Attached, EdgeInfo, Place};

const FILE: &str = "\
upstreams: {shop: {endpoints: ['10.0.0.1:80']}, next: {endpoints: ['10.0.0.2:80']}}
routes: [{id: orders, match: {path: /orders}, require: none, upstream: {service: shop}}]
rollouts: {orders-2: {routes: [orders], from: shop, to: next, steps: [5, 50, 100]}}";

const NAME: &str = "orders-2";

/// A node with one edge apart.
struct World {
    clock: Arc<ManualClock>,
    registry: Arc<Registry>,
    decider: Arc<Decider>,
    judge: Judge,
    edge: Place,
}

impl World {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_000 * NANOS_PER_SECOND)));
        let registry = Registry::in_memory(Arc::clone(&clock) as _);
        let decider = testing::decider(Arc::clone(&clock) as _);
        testing::load(&decider, &Sources::none(), FILE);
        let attached = Arc::<Attached>::default();
        let info =
            EdgeInfo { instance: 7, name: "e".into(), version: "1".into(), since: clock.wall() };
        let edge = attached.add(info).unwrap();
        let judge = Judge::new(Arc::clone(&registry), Arc::clone(&decider), attached, "a");
        Self { clock, registry, decider, judge, edge }
    }

    fn make(&self, wanted: Wanted) -> Result<Recorded, ChangeError> {
        let configured = Arc::clone(&self.decider.active().authorization.rollouts);
        let made = wanted.make(&self.registry, &configured, NAME, "test", self.clock.wall());
        made.done().map(|(_, after)| after)
    }

    fn now(&self) -> Recorded {
        self.registry.rollout(NAME).unwrap()
    }

    /// An interval in which so many of a thousand requests of each version fail.
    fn interval(&mut self, [stable, canary]: [u64; 2], is_braked: bool) {
        let mut stats = IntervalStats::default();
        (stats.stable.requests, stats.stable.errors) = (1_000, stable);
        (stats.canary.requests, stats.canary.errors) = (1_000, canary);
        for version in [&mut stats.stable, &mut stats.canary] {
            (0..1_000).for_each(|_| version.latency.record(Duration::from_millis(5)));
        }
        let epoch = self.now().state.epoch;
        self.judge.step().done();
        self.edge.report(vec![Seen {
            edge: "7".into(),
            rollout: NAME.into(),
            epoch,
            stats,
            is_braked,
        }]);
        self.clock.advance(Duration::from_secs(65));
        self.judge.step().done();
    }
}

#[test]
fn a_good_version_gets_all_requests_step_by_step() {
    let mut world = World::new();
    assert_eq!(
        world.make(Wanted::Change(Change::Pause)),
        Err(ChangeError::NotStarted(NAME.into()))
    );
    let mut weights = vec![world.make(Wanted::Start).unwrap().state.weight.to_string()];
    assert_eq!(world.make(Wanted::Start), Err(ChangeError::UnderWay(NAME.into())));
    for _ in 0..3 {
        world.interval([10, 10], false);
        weights.push(world.now().state.weight.to_string());
    }
    assert_eq!(weights, ["5%", "50%", "100%", "100%"]);
    assert_eq!(world.now().state.phase, Phase::Promoted);
    let again = world.make(Wanted::Start).unwrap_err().to_string();
    assert!(again.starts_with("`next` has all requests already"), "{again}");
}

#[test]
fn a_bad_version_goes_with_the_evidence() {
    let mut world = World::new();
    world.make(Wanted::Start).unwrap();
    let ((), lines) = logged(|| world.interval([10, 300], false));
    assert_eq!(world.now().state.phase, Phase::RolledBack);
    let audit = lines.iter().find(|line| line["event"] == "audit").unwrap();
    assert_eq!((&audit["action"], &audit["who"]), (&"rollout_changed".into(), &"node:a".into()));
    assert_eq!(audit["before"], "5%, progressing");
    let after = audit["after"].as_str().unwrap();
    assert!(after.starts_with("0%, rolled_back: 30.0% of"), "{after}");
    // Edges that were away take it for newer.
    let epoch = world.now().state.epoch;
    assert!(world.make(Wanted::Start).unwrap().state.epoch > epoch);
}

#[test]
fn an_edge_that_brakes_ends_the_rollout() {
    let mut world = World::new();
    world.make(Wanted::Start).unwrap();
    world.interval([0, 0], true);
    let rollout = world.now();
    assert_eq!((rollout.state.phase, rollout.state.weight), (Phase::RolledBack, Weight::NONE));
    assert!(rollout.reason.starts_with("an edge rolled it back"), "{}", rollout.reason);
}

#[test]
fn several_nodes_judge_an_interval_once() {
    let mut world = World::new();
    let before = world.make(Wanted::Start).unwrap().state.epoch;
    let attached = Arc::default();
    let (registry, decider) = (Arc::clone(&world.registry), Arc::clone(&world.decider));
    let mut other = Judge::new(registry, decider, attached, "b");
    other.step().done();
    world.interval([10, 10], false);
    other.step().done();
    assert_eq!(world.now().state.epoch, before + 1);
    assert_eq!(world.now().state.weight.to_string(), "50%");
}

#[test]
fn few_requests_prolong_an_interval() {
    let mut world = World::new();
    let started = world.make(Wanted::Start).unwrap();
    for _ in 0..5 {
        world.clock.advance(Duration::from_secs(600));
        world.judge.step().done();
    }
    assert_eq!(world.now().state, started.state);
}

#[test]
fn what_no_file_has_can_be_aborted_alone() {
    let world = World::new();
    world.make(Wanted::Start).unwrap();
    testing::load(
        &world.decider,
        &Sources::none(),
        &FILE.replace("to: next", "to: shop-3").replace("next:", "shop-3:"),
    );
    let gone = world.make(Wanted::Change(Change::Pause)).unwrap_err();
    assert!(matches!(gone, ChangeError::Gone { .. }), "{gone}");
    assert_eq!(world.make(Wanted::Change(Change::Abort)).unwrap().state.phase, Phase::RolledBack);
    assert_eq!(&*world.make(Wanted::Start).unwrap().to, "shop-3");
}

#[test]
fn an_edge_goes_by_records_of_its_services() {
    let world = World::new();
    let record = world.make(Wanted::Start).unwrap();
    let table = Arc::clone(&world.decider.active().authorization.table);
    let other = Recorded { to: "another".into(), ..record.clone() };
    let weight = || table.rollouts[0].order().weight.to_string();
    let mut follower = Follower::default();
    follower.follow(&table, &[other]);
    assert_eq!(weight(), "0%", "the file means another version");
    assert_eq!(follower.missing, ["orders-2".into()]);
    follower.follow(&table, std::slice::from_ref(&record));
    assert!(follower.missing.is_empty());
    assert_eq!(weight(), "5%");
    follower.follow(&table, &[]);
    assert_eq!(weight(), "0%", "the cluster has lost it");
    follower.follow(&table, &[record]);
    assert_eq!(weight(), "5%");
    assert!(table.rollouts[0].order().admits_first);
    follower.follow(&table, &[world.make(Wanted::Change(Change::Abort)).unwrap()]);
    assert_eq!(weight(), "0%");
    assert!(!table.rollouts[0].order().admits_first);
}
