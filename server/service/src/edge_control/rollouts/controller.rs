//! The rollout controller: reports this node's stats and evaluates those of all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join3;
use tokio::time::{self, MissedTickBehavior, interval, sleep, timeout};
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{CanaryVerdict, Concern, IntervalStats, Phase, Rollout};
use tollgate_edge::RouteTable;
use tollgate_registry::access::Actor;
use tollgate_registry::audit::{self, Action, AuditEvent};
use tollgate_registry::{EdgeReport, Ownership, Registry, RolloutRecord};
use tollgate_telemetry::metrics::{self, RolloutGauges};

use super::command::describe;
use super::follow::{RolloutFollower, collect_reports};
use super::outage::{self, Cause, OutageCheck};
use super::reconcile::reconcile;
use super::verdicts::{ROLL_BACK, log_verdict, reason};
use crate::decide::Decider;
use crate::edge_control::attached_edges::AttachedEdges;

/// How often records are polled: an abort reaches all nodes within this plus the cluster's
/// heartbeat.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Bounds of the report period, which is a quarter of the shortest interval.
const REPORT_PERIOD: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(1));

/// Reports per write: at most about half of a group 0 entry's capacity, leaving space for other writes.
const REPORTS_MAX: usize = 256;

/// Per-node evaluation jitter, in percent of an interval, so that usually only one node evaluates.
const JITTER_PERCENT: u32 = 10;

/// A node whose records are older has lost its cluster. That time does not count toward a deadline,
/// and neither does a longer gap between two rounds.
const STALENESS_MAX: Duration = Duration::from_secs(2);

/// The time after which every edge with traffic has reported on an epoch.
const REPORTS_DELAY: Duration = Duration::from_secs(2);

/// How long startup waits for its changes to the records, and the delay after a failed change.
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(1);

/// Evaluates rollouts while it is polled.
pub struct RolloutController {
    registry: Arc<Registry>,
    decider: Arc<Decider>,
    /// Attached standalone edges.
    attached: Arc<AttachedEdges>,
    /// This node's name.
    node: Arc<str>,
    /// The current interval of each running rollout.
    intervals: BTreeMap<Arc<str>, Interval>,
    /// The reports last written.
    reported: Vec<EdgeReport>,
    /// Round-robin offset, so no report starves.
    cursor: usize,
    gauges: RolloutGauges,
    follower: RolloutFollower,
}

/// This node's timing of one epoch.
struct Interval {
    epoch: u64,
    /// When this node first saw the epoch, and when it last looked.
    since: Monotonic,
    seen: Monotonic,
    /// The part of that time in which the cluster worked.
    observed: Duration,
    /// Present once an edge has braked.
    outage: Option<OutageCheck>,
}

impl RolloutController {
    /// Creates the controller; it does nothing until it is run.
    pub fn new(
        registry: Arc<Registry>,
        decider: Arc<Decider>,
        attached: Arc<AttachedEdges>,
        node: &str,
    ) -> Self {
        let (intervals, reported, cursor, gauges, follower) = Default::default();
        Self {
            registry,
            decider,
            attached,
            node: node.into(),
            intervals,
            reported,
            cursor,
            gauges,
            follower,
        }
    }

    /// Applies the stored rollouts, before the node takes requests.
    pub async fn load(&mut self) {
        // `run` tries again.
        let _ =
            timeout(RECONCILE_TIMEOUT, reconcile(&self.registry, &self.decider, &self.node)).await;
        self.follower.follow_registry(&self.registry, &self.decider);
    }

    /// Never ends.
    pub async fn run(mut self) {
        let (registry, decider) = (Arc::clone(&self.registry), Arc::clone(&self.decider));
        let (node, mut follower) = (Arc::clone(&self.node), std::mem::take(&mut self.follower));
        // Separate loops, so a write waiting for a majority does not delay following. Their ticks
        // coincide, so an idle node wakes up once for both.
        let [mut follow_at, mut reconcile_at] = [(); 2].map(|()| {
            let mut ticks = interval(POLL_INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            ticks
        });
        let following = async {
            loop {
                next_poll(&mut follow_at, &registry, &decider).await;
                follower.follow_registry(&registry, &decider);
            }
        };
        let reconciling = async {
            loop {
                next_poll(&mut reconcile_at, &registry, &decider).await;
                if reconcile(&registry, &decider, &node).await.is_err() {
                    sleep(RECONCILE_TIMEOUT).await;
                }
            }
        };
        let evaluating = async {
            loop {
                let wait = self.step().await;
                sleep(wait).await;
            }
        };
        join3(following, reconciling, evaluating).await;
    }

    /// One round; gives the time to the next.
    pub(super) async fn step(&mut self) -> Duration {
        let mut running = self.registry.rollouts();
        let active = self.decider.snapshot();
        let configured = &active.authorization.rollouts;
        // A rollout that this node's file lacks gets no requests here.
        let weights = running.iter().map(|rollout| {
            let is_configured = self.registry.ownership(rollout, configured) == Ownership::Current;
            (
                &*rollout.name,
                if is_configured { rollout.state.weight.basis_points().into() } else { 0 },
            )
        });
        self.gauges.set(&weights.collect::<Vec<_>>());
        running.retain(|rollout| !rollout.is_finished());
        self.intervals.retain(|name, _| running.iter().any(|rollout| rollout.name == *name));
        let Some(shortest) = running.iter().map(|rollout| rollout.plan.interval).min() else {
            self.reported.clear();
            return REPORT_PERIOD.1;
        };
        let now = self.decider.clock().monotonic();
        let mut observed = collect_reports(&self.node, &table(&self.decider), &running, now);
        observed.extend(self.attached.reports());
        self.report(&running, &observed).await;
        for rollout in &running {
            self.evaluate(rollout, &observed, now).await;
        }
        (shortest / 4).clamp(REPORT_PERIOD.0, REPORT_PERIOD.1)
    }

    /// Writes the changed reports of this node's edges, one per edge: an edge that moves here from
    /// another node reports everything again.
    async fn report(&mut self, running: &[RolloutRecord], observed: &[EdgeReport]) {
        let is_current = |one: &&EdgeReport| {
            let is_match = |existing: &RolloutRecord| {
                existing.name == one.rollout && existing.state.epoch == one.epoch
            };
            one.stats != IntervalStats::default() && running.iter().any(is_match)
        };
        let reports: Vec<_> = observed.iter().filter(is_current).cloned().collect();
        let new = reports.iter().filter(|report| !self.reported.contains(report));
        let mut new: Vec<_> = new.cloned().collect();
        let first = self.cursor % new.len().max(1);
        new.rotate_left(first);
        new.truncate(REPORTS_MAX);
        self.cursor = self.cursor.wrapping_add(new.len());
        // Reports are cumulative, so a failed write loses nothing.
        if !new.is_empty() && self.registry.report(&new).await.is_ok() {
            self.reported.retain(|existing| reports.contains(existing));
            self.reported.extend(new);
        }
    }

    async fn evaluate(&mut self, rollout: &RolloutRecord, observed: &[EdgeReport], now: Monotonic) {
        let RolloutRecord { name, state, plan, .. } = rollout;
        let Interval { since, observed: elapsed, .. } = *self.time_interval(rollout, now);
        let waited = now.since(since);
        let is_braked =
            |one: &&EdgeReport| one.rollout == *name && one.epoch == state.epoch && one.is_braked;
        // An edge that sees only one client cannot know that other edges have more.
        let is_confirmed = |one: &&EdgeReport| {
            !one.stats.has_one_canary_client()
                || waited >= REPORTS_DELAY
                    && self.registry.reported_stats(name, state.epoch).only_source().is_some()
        };
        let mut braked = observed.iter().filter(is_braked).peekable();
        let is_any_braked = braked.peek().is_some();
        if let Some(report) = braked.find(is_confirmed) {
            let check = &mut self.time_interval(rollout, now).outage;
            let check = check.get_or_insert_with(|| OutageCheck::new(report, now));
            let latest = observed.iter().filter(is_braked).find(|one| one.edge == check.edge);
            return match check.cause(state, latest, now) {
                Cause::Unknown => {}
                Cause::Canary => self.confirm_brake(rollout, report).await,
                Cause::Outage(concern) => self.release_brake(rollout, concern, elapsed).await,
            };
        }
        // A rollout no longer configured here is evaluated by nodes that still have it.
        let configured = Arc::clone(&self.decider.active().authorization.rollouts);
        if self.registry.ownership(rollout, &configured) != Ownership::Current {
            return;
        }
        let least = if is_any_braked { REPORTS_DELAY.max(plan.interval) } else { plan.interval };
        if state.phase != Phase::Progressing || waited < least + self.jitter(plan.interval) {
            return;
        }
        let (state, stats) = (state.aged(elapsed), self.registry.reported_stats(name, state.epoch));
        let analysis = match state.evaluate(plan, &stats) {
            // Only a new epoch releases the brake, and lets that edge's requests count again.
            CanaryVerdict::Wait | CanaryVerdict::Promote if is_any_braked => {
                CanaryVerdict::Hold(Concern::OneClient { problem: "errors" })
            }
            verdict => verdict,
        };
        let deadline = rollout.find_in(&configured).and_then(|rollout| rollout.deadline);
        let verdict = state.enforce_deadline(analysis, deadline);
        let Some(next) = state.apply_verdict(plan, &verdict, stats.clone()) else { return };
        let mut reason = reason(&analysis, &stats, plan.requests_min);
        if verdict != analysis {
            reason = format!("{}: {reason}", Concern::Deadline);
        }
        if self.write(rollout, next, reason.clone()).await {
            log_verdict(rollout, &verdict, &reason, state.held_for);
        }
    }

    /// Updates the timing of a rollout's epoch, and returns it.
    fn time_interval(&mut self, rollout: &RolloutRecord, now: Monotonic) -> &mut Interval {
        let epoch = rollout.state.epoch;
        let new =
            || Interval { epoch, since: now, seen: now, observed: Duration::ZERO, outage: None };
        let interval = self.intervals.entry(Arc::clone(&rollout.name)).or_insert_with(new);
        if interval.epoch != epoch {
            *interval = new();
        }
        let gap = now.since(std::mem::replace(&mut interval.seen, now));
        if self.registry.records_age().is_some_and(|age| age.max(gap) <= STALENESS_MAX) {
            interval.observed += gap;
        }
        interval
    }

    /// Rolls back after an edge's emergency brake.
    async fn confirm_brake(&self, rollout: &RolloutRecord, report: &EdgeReport) {
        let canary = &report.stats.canary;
        let reason = format!(
            "emergency rollback: at least half of the canary's recent requests failed on one edge \
             (in this step: {} failed, {} cancelled, {} total)",
            canary.errors, canary.abandoned, canary.requests
        );
        if self.write(rollout, rollout.state.rolled_back(), reason).await {
            metrics::count_verdict(&rollout.name, ROLL_BACK);
        }
    }

    /// Holds a rollout whose emergency brake was caused by an outage of both versions.
    async fn release_brake(&self, rollout: &RolloutRecord, concern: Concern, elapsed: Duration) {
        let configured = Arc::clone(&self.decider.active().authorization.rollouts);
        let deadline = rollout.find_in(&configured).and_then(|rollout| rollout.deadline);
        let (next, verdict) = outage::hold(rollout, concern, elapsed, deadline);
        let mut reason = format!("both versions are failing: {concern}");
        if let CanaryVerdict::RollBack(deadline) = verdict {
            reason = format!("{deadline}: {reason}");
        }
        if self.write(rollout, next, reason.clone()).await {
            log_verdict(rollout, &verdict, &reason, rollout.state.held_for.saturating_add(elapsed));
        }
    }

    /// This node's evaluation delay.
    fn jitter(&self, interval: Duration) -> Duration {
        let sum = self.node.bytes().fold(0_u32, |sum, byte| sum.wrapping_add(u32::from(byte)));
        (interval / 100 * (sum % JITTER_PERCENT)).min(REPORT_PERIOD.1)
    }

    /// Writes the next state. False if another node won or the outcome is unknown; the next round
    /// finds out.
    async fn write(&self, rollout: &RolloutRecord, next: Rollout, reason: String) -> bool {
        let next = rollout.with_state(next, reason, self.decider.clock().wall());
        let actor = Actor::Node { name: Arc::clone(&self.node) };
        let is_written = self.registry.write_rollout(&next).await == Ok(true);
        let state = |one: &RolloutRecord| (one.state.phase, one.state.weight);
        if is_written && state(&next) != state(rollout) {
            audit_change(audit::write, &actor, Some(rollout), &next);
        }
        is_written
    }
}

/// Waits for the next tick. A node without any rollout waits longer, or until its first record.
async fn next_poll(ticks: &mut time::Interval, registry: &Registry, decider: &Decider) {
    let mut records = registry.watch_rollouts();
    if registry.rollouts_count() == 0 && decider.snapshot().authorization.rollouts.is_empty() {
        drop(timeout(REPORT_PERIOD.1, records.changed()).await);
    } else {
        ticks.tick().await;
    }
}

/// Writes the audit event for a change, with its reason.
pub fn audit_change(
    write: fn(&AuditEvent<'_>),
    actor: &Actor,
    before: Option<&RolloutRecord>,
    after: &RolloutRecord,
) {
    let label = format!("{} to {}", after.from, after.to);
    let before = before.map_or_else(|| audit::NOTHING.to_owned(), describe);
    let after_text = format!("{}: {}", describe(after), after.reason);
    write(&AuditEvent {
        who: actor,
        action: Action::RolloutChanged,
        target: &after.name,
        label: &label,
        before: &before,
        after: &after_text,
    });
}

fn table(decider: &Decider) -> Arc<RouteTable> {
    Arc::clone(&decider.active().authorization.table)
}
