//! Tests of how nodes act on edge reports and operator commands.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::time::{Clock as _, ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_core::traffic::{Change, ClientId, ClientStats, IntervalStats, Phase, Weight};
use tollgate_registry::{EdgeReport, Registry, RolloutRecord};
use tollgate_testing::block_on::BlockOn as _;
use tollgate_testing::logs::capture_logs;

use super::*;
use crate::authorize::{SharedAuthState, testing};
use crate::decide::Decider;
use crate::edge_control::attached_edges::{AttachedEdges, EdgeInfo, EdgeSlot};

pub(super) const FILE: &str = "\
upstreams: {shop: {endpoints: ['10.0.0.1:80']}, next: {endpoints: ['10.0.0.2:80']}}
routes: [{id: orders, match: {path: /orders}, auth: none, upstream: {service: shop}}]
rollouts: {orders-2: {routes: [orders], from: shop, to: next, steps: [5, 50, 100]}}";

pub(super) const NAME: &str = "orders-2";

/// A node with one standalone edge.
struct Fixture {
    clock: Arc<ManualClock>,
    registry: Arc<Registry>,
    decider: Arc<Decider>,
    controller: RolloutController,
    edge: EdgeSlot,
}

impl Fixture {
    fn new() -> Self {
        Self::with_file(FILE)
    }

    fn with_file(file: &str) -> Self {
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_000 * NANOS_PER_SECOND)));
        let registry = Registry::in_memory(Arc::clone(&clock) as _);
        let decider = testing::decider(Arc::clone(&clock) as _);
        testing::load(&decider, &SharedAuthState::none(), file);
        let attached = Arc::<AttachedEdges>::default();
        let info =
            EdgeInfo { instance: 7, name: "e".into(), version: "1".into(), since: clock.wall() };
        let edge = attached.add(info, Arc::clone(&clock) as _).unwrap();
        let controller =
            RolloutController::new(Arc::clone(&registry), Arc::clone(&decider), attached, "a");
        Self { clock, registry, decider, controller, edge }
    }

    fn apply(&self, command: RolloutCommand) -> Result<RolloutRecord, ChangeError> {
        let configured = Arc::clone(&self.decider.active().authorization.rollouts);
        let result = command.apply(&self.registry, &configured, NAME, "test", self.clock.wall());
        result.block_on().map(|(_, after)| after)
    }

    fn record(&self) -> RolloutRecord {
        self.registry.rollout(NAME).unwrap()
    }

    /// Runs a round each second.
    fn run_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.controller.step().block_on();
            self.clock.advance(Duration::from_secs(1));
        }
    }

    /// Runs an interval with the given errors per 1,000 requests of each version.
    fn run_interval(&mut self, [stable, canary]: [u64; 2], is_braked: bool) {
        let mut stats = IntervalStats::default();
        (stats.stable.requests, stats.stable.errors) = (1_000, stable);
        (stats.canary.requests, stats.canary.errors) = (1_000, canary);
        for version in [&mut stats.stable, &mut stats.canary] {
            (0..1_000).for_each(|_| version.latency.record(Duration::from_millis(5)));
        }
        let epoch = self.record().state.epoch;
        self.controller.step().block_on();
        self.edge.report(vec![EdgeReport {
            edge: "7".into(),
            rollout: NAME.into(),
            epoch,
            stats,
            is_braked,
        }]);
        self.clock.advance(Duration::from_secs(65));
        self.controller.step().block_on();
    }
}

#[test]
fn healthy_canary_is_promoted_stepwise() {
    let mut fixture = Fixture::new();
    assert_eq!(
        fixture.apply(RolloutCommand::Change(Change::Pause)),
        Err(ChangeError::NotStarted(NAME.into()))
    );
    let mut weights = vec![fixture.apply(RolloutCommand::Start).unwrap().state.weight.to_string()];
    assert_eq!(fixture.apply(RolloutCommand::Start), Err(ChangeError::InProgress(NAME.into())));
    for _ in 0..3 {
        fixture.run_interval([10, 10], false);
        weights.push(fixture.record().state.weight.to_string());
    }
    assert_eq!(weights, ["5%", "50%", "100%", "100%"]);
    assert_eq!(fixture.record().state.phase, Phase::Promoted);
    let again = fixture.apply(RolloutCommand::Start).unwrap_err();
    assert!(matches!(&again, ChangeError::Promoted { to, .. } if to == "next"), "{again}");
}

#[test]
fn failing_canary_rolls_back_with_audit() {
    let mut fixture = Fixture::new();
    fixture.apply(RolloutCommand::Start).unwrap();
    let ((), lines) = capture_logs(|| fixture.run_interval([10, 300], false));
    assert_eq!(fixture.record().state.phase, Phase::RolledBack);
    let audit = lines.iter().find(|line| line["event"] == "audit").unwrap();
    assert_eq!((&audit["action"], &audit["who"]), (&"rollout_changed".into(), &"node:a".into()));
    assert_eq!(audit["before"], "5%, progressing");
    let after = audit["after"].as_str().unwrap();
    assert!(after.starts_with("0%, rolled_back: ") && after.contains("30.0%"), "{after}");
    // A restart gets a newer epoch, for reconnecting edges.
    let epoch = fixture.record().state.epoch;
    assert!(fixture.apply(RolloutCommand::Start).unwrap().state.epoch > epoch);
}

#[test]
fn edge_brake_aborts_the_rollout() {
    let mut fixture = Fixture::new();
    fixture.apply(RolloutCommand::Start).unwrap();
    fixture.run_interval([0, 0], true);
    let rollout = fixture.record();
    assert_eq!((rollout.state.phase, rollout.state.weight), (Phase::RolledBack, Weight::NONE));
    assert!(rollout.reason.contains("edge"), "{}", rollout.reason);
}

#[test]
fn full_weight_brake_checks_stable_version() {
    for (last, stable, phase, weight) in [
        (Change::Promote, (50, 50), Phase::Progressing, "50%"),
        (Change::SetWeight(Weight::ALL), (50, 50), Phase::Paused, "100%"),
        (Change::Promote, (50, 1), Phase::RolledBack, "0%"),
        (Change::Promote, (0, 0), Phase::RolledBack, "0%"),
    ] {
        let mut fixture = Fixture::new();
        fixture.apply(RolloutCommand::Start).unwrap();
        fixture.apply(RolloutCommand::Change(Change::Promote)).unwrap();
        let epoch = fixture.apply(RolloutCommand::Change(last)).unwrap().state.epoch;
        for (requests, errors) in [(0, 0), stable] {
            assert_eq!(fixture.record().state.epoch, epoch);
            let mut stats = IntervalStats::default();
            (stats.canary.requests, stats.canary.errors) = (100, 100);
            // Successes from before the outage must not count.
            (stats.stable.requests, stats.stable.errors) = (500 + requests, errors);
            let (edge, rollout) = ("7".into(), NAME.into());
            fixture.edge.report(vec![EdgeReport { edge, rollout, epoch, stats, is_braked: true }]);
            fixture.run_for(6);
        }
        let state = fixture.record().state;
        assert_eq!(
            (state.phase, &*state.weight.to_string(), state.epoch),
            (phase, weight, epoch + 1)
        );
    }
}

#[test]
fn nodes_evaluate_each_interval_once() {
    let mut fixture = Fixture::new();
    let before = fixture.apply(RolloutCommand::Start).unwrap().state.epoch;
    let attached = Arc::default();
    let (registry, decider) = (Arc::clone(&fixture.registry), Arc::clone(&fixture.decider));
    let mut other = RolloutController::new(registry, decider, attached, "b");
    other.step().block_on();
    fixture.run_interval([10, 10], false);
    other.step().block_on();
    assert_eq!(fixture.record().state.epoch, before + 1);
    assert_eq!(fixture.record().state.weight.to_string(), "50%");
}

#[test]
fn few_requests_prolong_an_interval() {
    let mut fixture = Fixture::new();
    let started = fixture.apply(RolloutCommand::Start).unwrap();
    for _ in 0..5 {
        fixture.clock.advance(Duration::from_secs(600));
        fixture.controller.step().block_on();
    }
    assert_eq!(fixture.record().state, started.state);
}

#[test]
fn deadline_rolls_back_held_step() {
    let mut fixture = Fixture::with_file(&FILE.replace("steps:", "deadline: 3m, steps:"));
    fixture.apply(RolloutCommand::Start).unwrap();
    let mut stats = IntervalStats::default();
    (stats.stable.requests, stats.canary.requests, stats.canary.refusals) = (1_000, 100, 100);
    let (phases, lines) = capture_logs(|| {
        [(); 3].map(|()| {
            let (epoch, stats) = (fixture.record().state.epoch, stats.clone());
            let (edge, rollout) = ("7".into(), NAME.into());
            fixture.edge.report(vec![EdgeReport { edge, rollout, epoch, stats, is_braked: false }]);
            fixture.run_for(63);
            fixture.record().state.phase
        })
    });
    assert_eq!(phases, [Phase::Progressing, Phase::Progressing, Phase::RolledBack]);
    let reason = fixture.record().reason;
    assert!(["deadline", "100.0%", "4xx"].iter().all(|part| reason.contains(part)), "{reason}");
    assert!(lines.iter().any(|line| line["event"] == "rollout_deadline_exceeded"), "{lines:?}");
}

#[test]
fn deadline_skips_time_without_cluster() {
    let mut fixture = Fixture::with_file(&FILE.replace("steps:", "deadline: 3m, steps:"));
    fixture.apply(RolloutCommand::Start).unwrap();
    fixture.run_for(100);
    fixture.clock.advance(Duration::from_secs(3_600));
    fixture.run_for(70);
    assert_eq!(fixture.record().state.phase, Phase::Progressing);
    fixture.run_for(20);
    let reason = fixture.record().reason;
    assert!(
        ["deadline", " 0 ", "min_requests"].iter().all(|part| reason.contains(part)),
        "{reason}"
    );
}

#[test]
fn brake_for_one_source_needs_confirmation() {
    for (others, phase) in [(0, Phase::RolledBack), (500, Phase::Progressing)] {
        let mut fixture = Fixture::new();
        let epoch = fixture.apply(RolloutCommand::Start).unwrap().state.epoch;
        let (mut alone, mut rest) = (IntervalStats::default(), IntervalStats::default());
        (alone.canary.requests, alone.canary.errors, rest.stable.requests) = (30, 30, others);
        let (stable, canary) = (alone.stable.clone(), alone.canary.clone());
        alone.clients.push(ClientStats { id: ClientId::new(b"address", false), stable, canary });
        let report = |edge: &str, stats, is_braked| EdgeReport {
            edge: edge.into(),
            rollout: NAME.into(),
            epoch,
            stats,
            is_braked,
        };
        fixture.edge.report(vec![report("7", alone, true), report("8", rest, false)]);
        fixture.run_for(65);
        let state = fixture.record().state;
        assert_eq!((state.phase, state.epoch), (phase, epoch + 1), "{others}");
    }
}

#[test]
fn unconfigured_rollout_allows_only_abort() {
    let fixture = Fixture::new();
    fixture.apply(RolloutCommand::Start).unwrap();
    testing::load(
        &fixture.decider,
        &SharedAuthState::none(),
        &FILE.replace("to: next", "to: shop-3").replace("next:", "shop-3:"),
    );
    let gone = fixture.apply(RolloutCommand::Change(Change::Pause)).unwrap_err();
    assert!(matches!(gone, ChangeError::NotConfigured { .. }), "{gone}");
    assert_eq!(
        fixture.apply(RolloutCommand::Change(Change::Abort)).unwrap().state.phase,
        Phase::RolledBack
    );
    assert_eq!(&*fixture.apply(RolloutCommand::Start).unwrap().to, "shop-3");
}

#[test]
fn edge_follows_only_matching_records() {
    let fixture = Fixture::new();
    let record = fixture.apply(RolloutCommand::Start).unwrap();
    let table = Arc::clone(&fixture.decider.active().authorization.table);
    let other = RolloutRecord { to: "another".into(), ..record.clone() };
    let weight = || table.rollouts[0].directive().weight.to_string();
    let mut follower = RolloutFollower::default();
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
    assert!(table.rollouts[0].directive().admits_first);
    follower.follow(&table, &[fixture.apply(RolloutCommand::Change(Change::Abort)).unwrap()]);
    assert_eq!(weight(), "0%");
    assert!(!table.rollouts[0].directive().admits_first);
}
