//! Attributes a decision to per-limit stats.

use std::sync::Arc;

use tollgate_core::bucket::Outcome;
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{self, Entry};
use tollgate_core::hit_stats::HitStats;
use tollgate_core::key::HoldKey;
use tollgate_core::limit::{Algorithm, Limit, Mode, Overdraft, Quota, level};
use tollgate_core::plan::{Label, Operation, Plan};
use tollgate_core::reservation::Reservation;
use tollgate_core::store::{Cost, Part};
use tollgate_core::time::Now;
use tollgate_telemetry::activity::Charge;
use tollgate_telemetry::metrics;
use tollgate_telemetry::statistics::{LimitRegistry, LimitStats, Origin, Statistics};

use super::{ChargeResult, CheckResult, Reporter};
use crate::events::{self, log};
use crate::snapshot::ActiveConfig;

impl Reporter {
    /// Counts a decision. If a denied request was charged nothing, only the limits that denied it
    /// count.
    pub(super) fn count(&self, plan: &Plan<'_>, charged: &ChargeResult<'_>, active: &ActiveConfig) {
        let only_over = plan.is_atomic() && charged.decision.overall == Code::OverLimit;
        self.count_matching(plan, charged, active, |operation, outcome| {
            !only_over || outcome.over || operation.quota.overdraws()
        });
    }

    /// Reports the costs of a rate-limit call that only `overdraft` would have recorded.
    #[inline(never)]
    pub(super) fn count_dropped(
        &self,
        plan: &Plan<'_>,
        charged: &ChargeResult<'_>,
        active: &ActiveConfig,
    ) {
        let is_undone = plan.is_atomic() && charged.decision.overall == Code::OverLimit;
        for (operation, outcome) in plan.operations.iter().zip(&charged.outcomes) {
            let Operation {
                quota,
                charge: descriptor::Charge::Hits(hits @ 1..),
                limit: Some(limit),
                ..
            } = operation
            else {
                continue;
            };
            let counts_refused = quota.counts_refused
                && quota.algorithm == Algorithm::FixedWindow
                && !quota.is_durable()
                // Refused hits would close the window to the holders of slices.
                && (limit.mode == Mode::Exact || outcome.after > outcome.before);
            let is_dropped = if outcome.over { !counts_refused } else { is_undone };
            if quota.is_closed() {
                continue;
            }
            if !is_dropped || limit.overdraft == Overdraft::Off || quota.overdraws() || limit.shadow
            {
                continue;
            }
            // A barred operation keeps half of the key of the one that it replaces.
            let is_own =
                |it: &Operation<'_>| it.key.high() == operation.key.high() && it.quota.overdraws();
            if plan.operations.iter().any(is_own) {
                continue;
            }
            let stats = (active.stats.get(limit.id as usize))
                .and_then(|cached| cached.get().cloned())
                .unwrap_or_else(|| operation_stats(&self.statistics, active, plan, operation));
            metrics::count_dropped_hits(&limit.path, *hits);
            if let Some(number) = stats.dropped_charges.count() {
                log!(
                    events::CHARGE_DROPPED,
                    limit = &*limit.path,
                    hits,
                    number,
                    "a denied rate-limit call's cost was not recorded, which is right if it was \
                     sent up front; if Envoy sends it after the response, let the request's own call \
                     send `hits_addend: 0`, and set `overdraft: true` on the limit"
                );
            }
        }
    }

    #[inline]
    pub(super) fn count_unknown_domain(&self, plan: &Plan<'_>, request: &descriptor::Request<'_>) {
        if plan.domain.is_none() {
            let descriptors = request.descriptors.len() as u64;
            self.statistics.unknown_domains.count(request.domain, descriptors);
        }
    }

    /// Counts a peek that denied its request as one hit over each exhausted limit, and marks those
    /// outcomes as over.
    #[cold]
    pub(crate) fn count_denied_peek(&self, checked: &mut CheckResult<'_>, active: &ActiveConfig) {
        let CheckResult { plan, decision, outcomes, now, .. } = checked;
        let all = plan.operations.iter_mut().zip(outcomes.iter_mut()).zip(&decision.statuses);
        for ((operation, outcome), status) in all {
            operation.charge = descriptor::Charge::Hits(1);
            outcome.over = status.code == Code::OverLimit;
            outcome.retry_after = status.current.filter(|_| outcome.over).map(|it| it.reset_after);
        }
        let (outcomes, decision) = (outcomes.clone(), decision.clone());
        let charged = ChargeResult {
            shortage: None,
            outcomes,
            decision,
            now: *now,
            is_replay: false,
            receipt: None,
        };
        self.count_matching(plan, &charged, active, |_, outcome| outcome.over);
    }

    /// Counts the limits that a reservation found to be over. Held hits count when they are spent.
    pub(super) fn count_reserved(
        &self,
        hold: Option<HoldKey>,
        plan: &Plan<'_>,
        charged: &ChargeResult<'_>,
        active: &ActiveConfig,
    ) {
        // In a cluster another node may settle it, so nothing would bound these entries.
        if let Some(hold) = hold.filter(|_| !self.ledger.is_replicated()) {
            let stats_for = |operation| operation_stats(&self.statistics, active, plan, operation);
            let stats = plan.operations.iter().map(stats_for).collect();
            self.held.lock().insert(hold, stats);
        }
        self.count_matching(plan, charged, active, |_, outcome| outcome.over);
    }

    /// Removes and returns the stats that were kept for a reservation's parts, if any.
    pub(super) fn forget_held(&self, reservation: &Reservation) -> Vec<Arc<LimitStats>> {
        self.held.lock().remove(&reservation.hold_key()).unwrap_or_default()
    }

    /// Counts the hits that a commit spent; hits that did not fit count as refused.
    pub(super) fn count_settled(
        &self,
        reservation: &Reservation,
        outcomes: &[Outcome],
        hits: u64,
        active: &ActiveConfig,
    ) {
        let mut kept = self.forget_held(reservation).into_iter();
        for (part, outcome) in reservation.parts.iter().zip(outcomes) {
            self.count_spent(kept.next(), part, outcome, hits, active);
        }
    }

    /// Counts what one part spent, in `stats` or else in those that its label leads to.
    pub(super) fn count_spent(
        &self,
        stats: Option<Arc<LimitStats>>,
        part: &Part,
        outcome: &Outcome,
        hits: u64,
        active: &ActiveConfig,
    ) {
        let Some(stats) = stats.or_else(|| part_stats(&self.statistics, active, part)) else {
            return;
        };
        let ratio = active.responses.near_limit_ratio;
        if part.quota.overdraws() {
            count_debt(&stats, &part.quota, outcome);
        }
        let spent = outcome.after.saturating_sub(outcome.before);
        let needed = match part.cost {
            Cost::Variable => hits,
            Cost::Fixed(fixed) => fixed,
        };
        let admitted = Outcome { over: false, ..*outcome };
        let number = part.quota.ceiling();
        let mut tally = HitStats::from_outcome(
            &admitted,
            descriptor::Charge::Hits(spent),
            number,
            part.shadow,
            ratio,
        );
        if outcome.over {
            let over = needed.saturating_sub(spent);
            let shadow = if part.shadow { over } else { 0 };
            tally = HitStats { total: tally.total + over, over, shadow, ..tally };
        }
        stats.counters.add(&tally);
    }

    pub(super) fn count_matching(
        &self,
        plan: &Plan<'_>,
        charged: &ChargeResult<'_>,
        active: &ActiveConfig,
        counts: impl Fn(&Operation<'_>, &Outcome) -> bool,
    ) {
        self.count_outcomes(plan, &charged.outcomes, charged.now, active, counts);
        if charged.decision.shadowed {
            self.statistics.count_shadowed();
        }
    }

    /// Counts the hits of each operation that `counts` selects.
    #[inline]
    pub(super) fn count_outcomes(
        &self,
        plan: &Plan<'_>,
        outcomes: &[Outcome],
        now: Now,
        active: &ActiveConfig,
        counts: impl Fn(&Operation<'_>, &Outcome) -> bool,
    ) {
        let names = &self.statistics.limits;
        let near_limit_ratio = active.responses.near_limit_ratio;
        for (operation, outcome) in plan.operations.iter().zip(outcomes) {
            if !counts(operation, outcome) {
                continue;
            }
            let is_shadow = operation.limit.is_some_and(|limit| limit.shadow);
            let (hits, number) = (operation.charge, operation.quota.ceiling());
            let tally = &HitStats::from_outcome(outcome, hits, number, is_shadow, near_limit_ratio);
            let looked_up;
            let stats =
                match operation.limit.map(|limit| (limit, active.stats.get(limit.id as usize))) {
                    Some((limit, Some(cached))) if !limit.has_dynamic_stats => {
                        cached.get_or_init(|| configured_stats(names, plan, operation, limit))
                    }
                    _ => {
                        looked_up = operation_stats(&self.statistics, active, plan, operation);
                        &looked_up
                    }
                };
            if outcome.over && operation.quota.overdraws() {
                count_debt(stats, &operation.quota, outcome);
            }
            let charge = Charge { operation, outcome, tally, near_limit_ratio, now: now.epoch };
            self.activity.count_charge(stats, &charge);
        }
    }
}

#[cold]
fn count_debt(stats: &LimitStats, quota: &Quota, outcome: &Outcome) {
    let debt = outcome.after.saturating_sub(outcome.before.max(quota.burst()));
    if debt > 0 {
        metrics::count_debt(&stats.name, debt);
    }
}

fn operation_stats(
    statistics: &Statistics,
    active: &ActiveConfig,
    plan: &Plan<'_>,
    operation: &Operation<'_>,
) -> Arc<LimitStats> {
    let names = &statistics.limits;
    let domain = operation.label.domain;
    match operation.limit {
        // A limit that the caller has supplied is named after the descriptor.
        None => named_by_request(names, active, domain, entry_levels(operation.label.entries)),
        Some(limit) if limit.has_dynamic_stats => {
            named_by_request(names, active, domain, levels(plan, operation, limit))
        }
        Some(limit) => configured_stats(names, plan, operation, limit),
    }
}

/// The stats of a reservation part, found by label, because another node may have made it. `None`
/// if the label is incomplete.
fn part_stats(
    statistics: &Statistics,
    active: &ActiveConfig,
    part: &Part,
) -> Option<Arc<LimitStats>> {
    let matched = active.with_plan(part.key, &part.text, |plan, one| {
        operation_stats(statistics, active, plan, one)
    });
    matched.or_else(|| {
        // Its rule is gone, or the caller supplied the limit.
        let (domain, entries) = Label::parse(&part.text)?;
        Some(named_by_request(&statistics.limits, active, domain, entry_levels(&entries)))
    })
}

/// The stats of a limit that is named by its path.
fn configured_stats(
    names: &LimitRegistry,
    plan: &Plan<'_>,
    operation: &Operation<'_>,
    limit: &Limit,
) -> Arc<LimitStats> {
    let levels = || levels(plan, operation, limit);
    names.get_or_insert(Origin::Configuration, operation.label.domain, &limit.path, levels)
}

/// The stats of a limit whose name includes request values.
fn named_by_request(
    names: &LimitRegistry,
    active: &ActiveConfig,
    domain: &str,
    mut levels: Vec<String>,
) -> Arc<LimitStats> {
    if active.responses.sanitizes_metric_dots {
        for level in &mut levels {
            *level = level.replace('.', "_");
        }
    }
    names.get_or_insert(Origin::Request, domain, &stat_name(domain, &levels), || levels.clone())
}

fn entry_levels(entries: &[Entry<'_>]) -> Vec<String> {
    entries.iter().map(|entry| level(entry.key, entry.value)).collect()
}

/// The levels of a limit's name; several limits of one rule are distinguished by their number.
fn levels(plan: &Plan<'_>, operation: &Operation<'_>, limit: &Limit) -> Vec<String> {
    let entries = operation.label.entries;
    let rules = plan.domain.map(|domain| &domain.rules);
    let detailed = rules.and_then(|rules| rules.statistics_levels(entries));
    let mut levels = detailed.unwrap_or_else(|| vec![limit.path.to_string()]);
    let found = rules.and_then(|rules| rules.find(entries, |_| ()));
    let siblings = found.map_or(&[][..], |found| &found.node.limits);
    let index = siblings.iter().position(|sibling| sibling.id == limit.id);
    if let (true, Some(index), Some(last)) = (siblings.len() > 1, index, levels.last_mut()) {
        last.push_str(&format!("[{index}]"));
    }
    levels
}

fn stat_name(domain: &str, levels: &[String]) -> String {
    levels.iter().fold(domain.to_owned(), |name, level| name + "." + level)
}

#[cfg(test)]
#[path = "statistics_tests.rs"]
mod tests;
