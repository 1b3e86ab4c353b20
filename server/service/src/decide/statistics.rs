//! Attributes a decision to per-limit stats.

use std::sync::Arc;

use tollgate_core::bucket::Outcome;
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{self, Entry};
use tollgate_core::hit_stats::HitStats;
use tollgate_core::limit::{Limit, level};
use tollgate_core::plan::{Label, Operation, Plan};
use tollgate_core::store::Part;
use tollgate_telemetry::activity::Charge;
use tollgate_telemetry::statistics::{LimitRegistry, LimitStats, Origin, Statistics};

use super::{ChargeResult, CheckResult, Decider};
use crate::snapshot::ActiveConfig;

/// Counts what a decision did. Where a denied request was charged nothing, only the limits that
/// denied it count.
pub(super) fn count(
    decider: &Decider,
    plan: &Plan<'_>,
    charged: &ChargeResult<'_>,
    active: &ActiveConfig,
) {
    let is_atomic = plan.domain.is_some_and(|domain| domain.options.atomic);
    let only_over = is_atomic && charged.decision.overall == Code::OverLimit;
    count_matching(decider, plan, charged, active, |outcome| !only_over || outcome.over);
}

impl Decider {
    /// Counts a peek that denied its request as one hit over each exhausted limit, and marks those
    /// outcomes as over.
    #[cold]
    pub(crate) fn count_denied_peek(&self, checked: &mut CheckResult<'_>, active: &ActiveConfig) {
        let CheckResult { plan, decision, outcomes, now } = checked;
        let all = plan.operations.iter_mut().zip(outcomes.iter_mut()).zip(&decision.statuses);
        for ((operation, outcome), status) in all {
            operation.charge = descriptor::Charge::Hits(1);
            outcome.over = status.code == Code::OverLimit;
            outcome.retry_after = status.current.filter(|_| outcome.over).map(|it| it.reset_after);
        }
        let (outcomes, decision) = (outcomes.clone(), decision.clone());
        let charged = ChargeResult { outcomes, decision, now: *now, is_replay: false };
        count_matching(self, plan, &charged, active, |outcome| outcome.over);
    }
}

/// Counts what a reservation found: the limits that were over. What it holds is counted when it is
/// spent.
pub(super) fn count_reserved(
    decider: &Decider,
    plan: &Plan<'_>,
    charged: &ChargeResult<'_>,
    active: &ActiveConfig,
) {
    count_matching(decider, plan, charged, active, |outcome| outcome.over);
}

/// An operation's stats, for a caller that updates them after the configuration may be gone.
pub(super) fn operation_stats(
    statistics: &Statistics,
    plan: &Plan<'_>,
    operation: &Operation<'_>,
) -> Arc<LimitStats> {
    let names = &statistics.limits;
    match operation.limit {
        None => override_stats(names, operation),
        Some(limit) if limit.has_dynamic_stats => detailed_stats(names, plan, operation, limit),
        Some(limit) => configured_stats(names, plan, operation, limit),
    }
}

/// The stats of a reservation part, found by label, because another node may have made it. `None`
/// if the label is incomplete.
pub(super) fn part_stats(
    statistics: &Statistics,
    active: &ActiveConfig,
    part: &Part,
) -> Option<Arc<LimitStats>> {
    let matched =
        active.with_plan(part.key, &part.text, |plan, one| operation_stats(statistics, plan, one));
    matched.or_else(|| {
        // Its rule is gone, or the caller supplied the limit.
        let (domain, entries) = Label::parse(&part.text)?;
        Some(named_by_entries(&statistics.limits, domain, &entries))
    })
}

fn count_matching(
    decider: &Decider,
    plan: &Plan<'_>,
    charged: &ChargeResult<'_>,
    active: &ActiveConfig,
    counts: impl Fn(&Outcome) -> bool,
) {
    let (names, near_limit_ratio) = (&decider.statistics.limits, active.responses.near_limit_ratio);
    for (operation, outcome) in plan.operations.iter().zip(&charged.outcomes) {
        if !counts(outcome) {
            continue;
        }
        let is_shadow = operation.limit.is_some_and(|limit| limit.shadow);
        let (hits, number) = (operation.charge, operation.quota.burst());
        let tally = &HitStats::from_outcome(outcome, hits, number, is_shadow, near_limit_ratio);
        let looked_up;
        let stats = match operation.limit.map(|limit| (limit, active.stats.get(limit.id as usize)))
        {
            Some((limit, Some(cached))) if !limit.has_dynamic_stats => {
                cached.get_or_init(|| configured_stats(names, plan, operation, limit))
            }
            _ => {
                looked_up = operation_stats(&decider.statistics, plan, operation);
                &looked_up
            }
        };
        let now = charged.now.epoch;
        let charge = Charge { operation, outcome, tally, near_limit_ratio, now };
        decider.activity.count_charge(stats, &charge);
    }
    if charged.decision.shadowed {
        decider.statistics.count_shadowed();
    }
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
fn detailed_stats(
    names: &LimitRegistry,
    plan: &Plan<'_>,
    operation: &Operation<'_>,
    limit: &Limit,
) -> Arc<LimitStats> {
    let domain = operation.label.domain;
    let levels = levels(plan, operation, limit);
    names.get_or_insert(Origin::Request, domain, &stat_name(domain, &levels), || levels.clone())
}

/// The stats of a caller-supplied limit, named after the descriptor.
fn override_stats(names: &LimitRegistry, operation: &Operation<'_>) -> Arc<LimitStats> {
    named_by_entries(names, operation.label.domain, operation.label.entries)
}

fn named_by_entries(names: &LimitRegistry, domain: &str, entries: &[Entry<'_>]) -> Arc<LimitStats> {
    let levels: Vec<_> = entries.iter().map(|entry| level(entry.key, entry.value)).collect();
    names.get_or_insert(Origin::Request, domain, &stat_name(domain, &levels), || levels.clone())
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
