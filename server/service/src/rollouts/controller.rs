//! The rollout controller: reports this node's stats and evaluates those of all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use tokio::time::sleep;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{Change, IntervalStats, Phase, Rollout, Verdict};
use tollgate_edge::RouteTable;
use tollgate_registry::access::Actor;
use tollgate_registry::audit::{self, Action, AuditEvent};
use tollgate_registry::{EdgeReport, Registry, RolloutRecord};
use tollgate_telemetry::metrics::{self, RolloutGauges};

use super::command::describe;
use super::follow::{RolloutFollower, collect_reports};
use crate::attached_edges::AttachedEdges;
use crate::decide::Decider;

/// How often records are polled: an abort reaches all nodes within this plus the cluster's
/// heartbeat.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Bounds of the report period, which is a quarter of the shortest interval.
const REPORT_PERIOD: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(1));

/// Reports per write: a tenth of a group 0 entry's capacity, leaving space for other writes.
const REPORTS_MAX: usize = 256;

/// Per-node evaluation jitter, in percent of an interval, so that usually only one node evaluates.
const JITTER_PERCENT: u32 = 10;

/// Verdict name for a rollback, by evaluation or by an edge's brake.
const ROLL_BACK: &str = "roll_back";

/// Evaluates rollouts while it is polled.
pub struct RolloutController {
    registry: Arc<Registry>,
    decider: Arc<Decider>,
    /// Attached standalone edges.
    attached: Arc<AttachedEdges>,
    /// This node's name.
    node: Arc<str>,
    /// Each rollout's epoch and when this node first saw it.
    since: BTreeMap<Arc<str>, (u64, Monotonic)>,
    /// The reports last written.
    reported: Vec<EdgeReport>,
    /// Round-robin offset, so no report starves.
    cursor: usize,
    gauges: RolloutGauges,
}

impl RolloutController {
    /// Creates the controller; it does nothing until it is run.
    pub fn new(
        registry: Arc<Registry>,
        decider: Arc<Decider>,
        attached: Arc<AttachedEdges>,
        node: &str,
    ) -> Self {
        let (since, reported, cursor, gauges) = Default::default();
        Self { registry, decider, attached, node: node.into(), since, reported, cursor, gauges }
    }

    /// Never ends.
    pub async fn run(mut self) {
        let (registry, decider) = (Arc::clone(&self.registry), Arc::clone(&self.decider));
        // A separate loop, so a write waiting for a majority does not delay following.
        let following = async {
            let mut follower = RolloutFollower::default();
            loop {
                follower.follow(&table(&decider), &registry.rollouts());
                sleep(POLL_INTERVAL).await;
            }
        };
        let evaluating = async {
            loop {
                let wait = self.step().await;
                sleep(wait).await;
            }
        };
        join(following, evaluating).await;
    }

    /// One round; gives the time to the next.
    pub(super) async fn step(&mut self) -> Duration {
        let mut running = self.registry.rollouts();
        let active = self.decider.active();
        // A rollout that this node's file lacks gets no requests here.
        let weights = running.iter().map(|rollout| {
            let is_configured = rollout.is_in(&active.authorization.rollouts);
            (
                &*rollout.name,
                if is_configured { rollout.state.weight.basis_points().into() } else { 0 },
            )
        });
        self.gauges.set(&weights.collect::<Vec<_>>());
        running.retain(|rollout| !rollout.is_finished());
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
        let since = self.since.entry(Arc::clone(name)).or_insert((state.epoch, now));
        if since.0 != state.epoch {
            *since = (state.epoch, now);
        }
        let waited = now.since(since.1);
        let is_current = |one: &&EdgeReport| one.rollout == *name && one.epoch == state.epoch;
        let braked = observed.iter().filter(is_current).find(|one| one.is_braked);
        if let Some(EdgeReport { stats, .. }) = braked {
            let (requests, errors) = (stats.canary.requests, stats.canary.errors);
            let reason = format!(
                "an edge rolled it back, because half of its latest answers there were errors: \
                 {errors} of {requests} since the step began"
            );
            if let Ok(next) = state.change(plan, Change::Abort)
                && self.write(rollout, next, reason).await
            {
                metrics::count_verdict(name, ROLL_BACK);
            }
            return;
        }
        // A rollout no longer configured here is evaluated by nodes that still have it.
        if !rollout.is_in(&self.decider.active().authorization.rollouts) {
            return;
        }
        if state.phase != Phase::Progressing || waited < plan.interval + self.jitter(plan.interval)
        {
            return;
        }
        let stats = self.registry.reported_stats(name, state.epoch);
        let verdict = state.evaluate(plan, &stats);
        let Some(next) = state.apply_verdict(plan, &verdict, stats.clone()) else { return };
        let reason = reason(&verdict, &stats);
        if self.write(rollout, next, reason.clone()).await {
            if !plan.is_dry_run {
                metrics::count_verdict(name, verdict_name(&verdict));
            }
            // Event: The controller evaluated a rollout's step. With `dry_run`, the weight does not
            // change.
            tracing::info!(
                event = "rollout_verdict",
                rollout = &**name,
                verdict = verdict_name(&verdict),
                dry_run = plan.is_dry_run,
                "{reason}"
            );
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

/// Writes the audit event for a change, with its reason.
pub fn audit_change(
    write: fn(&AuditEvent<'_>),
    actor: &Actor,
    before: Option<&RolloutRecord>,
    after: &RolloutRecord,
) {
    let label = format!("{} to {}", after.from, after.to);
    let before = before.map_or_else(|| audit::NOTHING.to_owned(), |before| describe(&before.state));
    let after_text = format!("{}: {}", describe(&after.state), after.reason);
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

const fn verdict_name(verdict: &Verdict) -> &'static str {
    match verdict {
        Verdict::Wait => "wait",
        Verdict::Hold(_) => "hold",
        Verdict::Promote => "promote",
        Verdict::RollBack(_) => ROLL_BACK,
    }
}

fn reason(verdict: &Verdict, stats: &IntervalStats) -> String {
    let IntervalStats { stable, canary } = stats;
    match verdict {
        Verdict::Hold(concern) | Verdict::RollBack(concern) => concern.to_string(),
        Verdict::Wait | Verdict::Promote => format!(
            "{} requests of the new version with {} errors, {} of the stable one with {}",
            canary.requests,
            canary.error_share(),
            stable.requests,
            stable.error_share(),
        ),
    }
}
