//! A node's part in rollouts: it says what it saw, and judges what all saw.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use tokio::time::sleep;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{Change, IntervalStats, Phase, Rollout, Verdict};
use tollgate_edge::Table;
use tollgate_registry::access::Who;
use tollgate_registry::audit::{self, Action, Audit};
use tollgate_registry::{Recorded, Registry, Seen};
use tollgate_telemetry::metrics::{self, RolloutGauges};

use super::change::in_words;
use super::follow::{Follower, seen};
use crate::decide::Decider;
use crate::edges::Attached;

/// How often records are looked at: an abort counts on all nodes after this time and that of the cluster's heartbeat.
const LOOK: Duration = Duration::from_millis(100);

/// How often a node says what it saw; at most this, and a quarter of the shortest interval.
const REPORT: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(1));

/// Figures that are written at once: a tenth of what an entry of group 0 may have, so that others find room.
const REPORTS_MAX: usize = 256;

/// How much later than others a node judges, so that mostly one does: parts of an interval, each a hundredth.
const LATER_PARTS: u32 = 10;

/// What ended a rollout: an interval, or the brake of an edge.
const ROLL_BACK: &str = "roll_back";

/// Judges rollouts as long as it is polled.
pub struct Judge {
    registry: Arc<Registry>,
    decider: Arc<Decider>,
    /// Edges that stand apart.
    attached: Arc<Attached>,
    /// This node's name.
    node: Arc<str>,
    /// Since when each rollout has its epoch, as far as this node knows.
    since: BTreeMap<Arc<str>, (u64, Monotonic)>,
    /// What was written down last.
    reported: Vec<Seen>,
    /// How many have been, so that none waits for the same others again and again.
    turn: usize,
    gauges: RolloutGauges,
}

impl Judge {
    /// Creates the controller; it does nothing until it is run.
    pub fn new(
        registry: Arc<Registry>,
        decider: Arc<Decider>,
        attached: Arc<Attached>,
        node: &str,
    ) -> Self {
        let (since, reported, turn, gauges) = Default::default();
        Self { registry, decider, attached, node: node.into(), since, reported, turn, gauges }
    }

    /// Never ends.
    pub async fn run(mut self) {
        let (registry, decider) = (Arc::clone(&self.registry), Arc::clone(&self.decider));
        // A write that waits for a majority holds up nobody who follows what there is.
        let following = async {
            let mut follower = Follower::default();
            loop {
                follower.follow(&table(&decider), &registry.rollouts());
                sleep(LOOK).await;
            }
        };
        let judging = async {
            loop {
                let wait = self.step().await;
                sleep(wait).await;
            }
        };
        join(following, judging).await;
    }

    /// One round; gives the time to the next.
    pub(super) async fn step(&mut self) -> Duration {
        let mut under_way = self.registry.rollouts();
        let active = self.decider.active();
        // A rollout that this node's file lacks gets no requests here.
        let weights = under_way.iter().map(|rollout| {
            let is_configured = rollout.is_in(&active.authorization.rollouts);
            (
                &*rollout.name,
                if is_configured { rollout.state.weight.basis_points().into() } else { 0 },
            )
        });
        self.gauges.set(&weights.collect::<Vec<_>>());
        under_way.retain(|rollout| !rollout.is_over());
        let Some(shortest) = under_way.iter().map(|rollout| rollout.plan.interval).min() else {
            self.reported.clear();
            return REPORT.1;
        };
        let now = self.decider.clock().monotonic();
        let mut seen = seen(&self.node, &table(&self.decider), &under_way, now);
        seen.extend(self.attached.seen());
        self.report(&under_way, &seen).await;
        for rollout in &under_way {
            self.judge(rollout, &seen, now).await;
        }
        (shortest / 4).clamp(REPORT.0, REPORT.1)
    }

    /// Writes down what this node's edges saw, if that is new: each by itself, because one that comes from another node
    /// tells all of it again.
    async fn report(&mut self, under_way: &[Recorded], seen: &[Seen]) {
        let is_current = |one: &&Seen| {
            let is_it =
                |known: &Recorded| known.name == one.rollout && known.state.epoch == one.epoch;
            one.stats != IntervalStats::default() && under_way.iter().any(is_it)
        };
        let reports: Vec<_> = seen.iter().filter(is_current).cloned().collect();
        let new = reports.iter().filter(|report| !self.reported.contains(report));
        let mut new: Vec<_> = new.cloned().collect();
        let first = self.turn % new.len().max(1);
        new.rotate_left(first);
        new.truncate(REPORTS_MAX);
        self.turn = self.turn.wrapping_add(new.len());
        // The next one has all of it, too.
        if !new.is_empty() && self.registry.report(&new).await.is_ok() {
            self.reported.retain(|known| reports.contains(known));
            self.reported.extend(new);
        }
    }

    async fn judge(&mut self, rollout: &Recorded, seen: &[Seen], now: Monotonic) {
        let Recorded { name, state, plan, .. } = rollout;
        let since = self.since.entry(Arc::clone(name)).or_insert((state.epoch, now));
        if since.0 != state.epoch {
            *since = (state.epoch, now);
        }
        let waited = now.since(since.1);
        let is_of_it = |one: &&Seen| one.rollout == *name && one.epoch == state.epoch;
        let braked = seen.iter().filter(is_of_it).find(|one| one.is_braked);
        if let Some(Seen { stats, .. }) = braked {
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
        // What no edge here divides any more is judged by nodes that still have it so.
        if !rollout.is_in(&self.decider.active().authorization.rollouts) {
            return;
        }
        if state.phase != Phase::Progressing || waited < plan.interval + self.later(plan.interval) {
            return;
        }
        let stats = self.registry.reported(name, state.epoch);
        let verdict = state.judge(plan, &stats);
        let Some(next) = state.after(plan, &verdict, stats.clone()) else { return };
        let reason = reason(&verdict, &stats);
        if self.write(rollout, next, reason.clone()).await {
            if !plan.is_dry_run {
                metrics::count_verdict(name, word(&verdict));
            }
            tracing::info!(
                event = "rollout_verdict",
                rollout = &**name,
                verdict = word(&verdict),
                dry_run = plan.is_dry_run,
                "{reason}"
            );
        }
    }

    /// How much later than the first this node judges.
    fn later(&self, interval: Duration) -> Duration {
        let sum = self.node.bytes().fold(0_u32, |sum, byte| sum.wrapping_add(u32::from(byte)));
        (interval / 100 * (sum % LATER_PARTS)).min(REPORT.1)
    }

    /// Makes it the next state; false if another node was faster, or nobody knows. Then the next round sees.
    async fn write(&self, rollout: &Recorded, next: Rollout, reason: String) -> bool {
        let next = rollout.with(next, reason, self.decider.clock().wall());
        let who = Who::Node { name: Arc::clone(&self.node) };
        let is_written = self.registry.write_rollout(&next).await == Ok(true);
        let state = |one: &Recorded| (one.state.phase, one.state.weight);
        if is_written && state(&next) != state(rollout) {
            tell(audit::write, &who, Some(rollout), &next);
        }
        is_written
    }
}

/// Logs a change that was made, with why.
pub fn tell(write: fn(&Audit<'_>), who: &Who, before: Option<&Recorded>, after: &Recorded) {
    let label = format!("{} to {}", after.from, after.to);
    let before = before.map_or_else(|| audit::NOTHING.to_owned(), |before| in_words(&before.state));
    let after_words = format!("{}: {}", in_words(&after.state), after.reason);
    write(&Audit {
        who,
        action: Action::RolloutChanged,
        target: &after.name,
        label: &label,
        before: &before,
        after: &after_words,
    });
}

fn table(decider: &Decider) -> Arc<Table> {
    Arc::clone(&decider.active().authorization.table)
}

const fn word(verdict: &Verdict) -> &'static str {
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
