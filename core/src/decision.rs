//! The decision: a status for each descriptor and one code for the request.

mod held;
mod quota_groups;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::quota_groups::is_over;
pub use self::quota_groups::{BACKEND_KEY, MODEL_KEY, QuotaGroup};
use crate::bucket::Outcome;
use crate::charge::{Charge, HITS_MAX};
use crate::descriptor::CallMode;
use crate::limit::{Limit, Mode, Overflow, Quota, SMALL_MAX};
use crate::plan::{Item, Operation, Plan};

/// Whether a request may pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// Allowed.
    Ok,
    /// Denied by a limit.
    OverLimit,
}

/// The result for one descriptor.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Status<'a> {
    /// The descriptor's own code. A shadowed limit says [`Code::Ok`] even when it is over.
    pub code: Code,
    /// The limit that was counted; absent where none was.
    pub current: Option<CurrentLimit<'a>>,
    /// Hits left in the window as Envoy's protocol reports them: `u32::MAX` for an unlimited rule,
    /// and zero where it is over, unless the call [spends nothing](CallMode::Check).
    pub remaining: u64,
    /// Like `remaining`, but the true count even when over the limit.
    pub available: u64,
    /// Does not reject by itself.
    pub quota_mode: bool,
    /// Whether the limit is in shadow mode, and so never denies.
    pub shadow: bool,
    /// Whether the limit is over, and passes only because it is in shadow mode.
    pub is_over_in_shadow: bool,
    /// Whether only the holds of other requests deny the hits. Set only for a route's limits.
    pub is_held: bool,
}

/// The limit behind a status.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CurrentLimit<'a> {
    /// The limit's quota.
    pub quota: Quota,
    /// The limit's name, if any.
    pub name: Option<&'a Arc<str>>,
    /// Time until the bucket has fully reset; for a denied request, until it would pass.
    pub reset_after: Duration,
    /// Whether response headers omit the limit.
    pub is_hidden: bool,
}

/// Modes that change how every descriptor is combined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Modes {
    /// The whole request passes whatever its descriptors say.
    pub shadow: bool,
    /// Every limit is in quota mode.
    pub quota: bool,
}

impl Modes {
    /// The modes that apply to `plan`.
    #[inline]
    pub(crate) const fn for_plan(self, plan: &Plan<'_>) -> Self {
        Self { quota: self.quota && !plan.ignores_quota_mode, ..self }
    }
}

/// The result for a whole request.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<'a> {
    /// One code for the request.
    pub overall: Code,
    /// The request was over and passes only because [`Modes::shadow`] is on.
    pub shadowed: bool,
    /// One status per descriptor, in request order.
    pub statuses: Vec<Status<'a>>,
    /// Time until the request would pass without further hits: the longest wait among the enforced
    /// limits that are over, or that the denied request itself has exhausted.
    pub retry_after: Option<Duration>,
    /// The request can never pass: it needs more hits than a limit allows at once.
    pub exceeds_limit: bool,
}

impl<'a> Decision<'a> {
    /// Combines the ledger's outcomes. `outcomes` belong to the plan's operations, in order; an
    /// operation without an outcome counts as over, so that a fault never reads as allowed.
    pub fn new(plan: &Plan<'a>, outcomes: &[Outcome], modes: Modes) -> Self {
        let modes = modes.for_plan(plan);
        let limits = |range: Range<usize>| {
            plan.operations.get(range).unwrap_or_default().iter().map(LimitInfo::from)
        };
        let status = |item: &Item<'a>| status(&item.into(), limits, outcomes, modes);
        let mut statuses: Vec<_> = plan.items.iter().map(status).collect();
        if plan.mode == CallMode::Check {
            for status in &mut statuses {
                status.remaining = status.available;
            }
        }
        let has_over = statuses.iter().any(|status| status.code == Code::OverLimit);
        let groups = if has_over { plan.quota_groups(modes) } else { Vec::new() };
        let over = has_over && is_over(statuses.iter().copied(), &groups);
        let overall = if over && !modes.shadow { Code::OverLimit } else { Code::Ok };
        let has_quotas = over && statuses.iter().any(|status| status.quota_mode);
        let is_binding = |operation: &Operation<'_>| {
            let LimitInfo { shadow, quota_mode, .. } = operation.into();
            // The first outcome of a pair has the wait of both.
            let is_second = operation.quota.overflow == Overflow::Second;
            !(shadow || is_second || has_quotas && (quota_mode || modes.quota))
        };
        let binding = plan.operations.iter().zip(outcomes).filter(|(op, _)| is_binding(op));
        let wait = |(operation, outcome): (_, &Outcome)| match outcome.retry_after {
            None if over && !modes.quota => wait_after_spending(operation, outcome),
            wait => wait,
        };
        let mut retry_after = binding.filter_map(wait).max();
        if has_quotas {
            retry_after = retry_after.max(quota_groups::wait_for_any(&statuses, &groups));
        }
        if over && plan.ignores_quota_mode {
            held::mark(plan, outcomes, &mut statuses);
        }
        let exceeds_limit = over && exceeds(plan, &statuses, &groups);
        Self { overall, shadowed: over && modes.shadow, statuses, retry_after, exceeds_limit }
    }

    /// Whether [`Self::new`] would allow the request. Most requests need no statuses for that.
    #[inline]
    pub fn allows(plan: &Plan<'a>, outcomes: &[Outcome], modes: Modes) -> bool {
        let has_room = |item: &Item<'_>| match item {
            Item::Counted(range) => outcomes
                .get(range.clone())
                .is_some_and(|all| !all.is_empty() && all.iter().all(|outcome| !outcome.over)),
            Item::Unmatched | Item::Unlimited(_) | Item::Replaced => true,
        };
        plan.items.iter().all(has_room) || Self::new(plan, outcomes, modes).overall == Code::Ok
    }

    /// How long an allowed request must wait: the longest delay of the limits that queued it.
    pub fn delay(&self) -> Duration {
        let enforced = self.statuses.iter().filter(|status| !status.shadow);
        let delays = enforced.filter_map(|it| it.current).map(|it| it.quota.delay(it.reset_after));
        delays.max().filter(|_| self.overall == Code::Ok).unwrap_or_default()
    }

    /// Turns the result of a peek at named limits into the decision that one more hit would get.
    /// A peek alone passes a fixed window that is exactly full, as in envoyproxy/ratelimit.
    pub fn deny_if_exhausted(&mut self, modes: Modes) {
        for status in &mut self.statuses {
            if let Some(current) = status.current.filter(|_| status.is_exhausted()) {
                status.code = Code::OverLimit;
                self.retry_after = self.retry_after.max(Some(current.reset_after));
                self.exceeds_limit |= current.quota.limit == 0;
                self.shadowed = modes.shadow;
                self.overall = if modes.shadow { Code::Ok } else { Code::OverLimit };
            }
        }
    }
}

/// The wait for a limit that allowed a denied request, but has too little left for its retry.
/// Outside an atomic domain, the hits of such a request stay spent.
#[cold]
fn wait_after_spending(operation: &Operation<'_>, outcome: &Outcome) -> Option<Duration> {
    let Charge::Hits(hits) = operation.charge else { return None };
    // With leases, `remaining` is only the holder's slice.
    let is_binding =
        !operation.quota_mode && operation.limit.is_none_or(|it| it.mode == Mode::Exact);
    (is_binding && outcome.remaining < hits && !operation.quota.overflow.is_paired())
        .then(|| operation.quota.wait_for(hits, outcome.reset_after))
}

/// Whether the request would be over if nothing was spent of any limit.
fn exceeds(plan: &Plan<'_>, statuses: &[Status<'_>], groups: &[usize]) -> bool {
    let never_passes = |operation: &Operation<'_>, status: &Status<'_>| {
        let is_enforced = operation.limit.is_none_or(|limit| !limit.shadow);
        if operation.quota.overflow == Overflow::Second {
            return false;
        }
        if operation.quota.window.is_endless() || operation.quota.overflow == Overflow::First {
            // Credits have a wait only while others hold them, and a pair only if it helps.
            return is_enforced && status.wait().is_zero();
        }
        is_enforced && operation.quota.is_exceeded_by(operation.charge)
    };
    let operations = |item: &Item<'_>| match item {
        Item::Counted(range) => plan.operations.get(range.clone()),
        Item::Unmatched | Item::Unlimited(_) | Item::Replaced => None,
    };
    let on_empty_counters = plan.items.iter().zip(statuses).map(|(item, status)| {
        let is_exceeded =
            operations(item).is_some_and(|all| all.iter().any(|it| never_passes(it, status)));
        let over = status.code == Code::OverLimit && is_exceeded;
        Status { code: if over { Code::OverLimit } else { Code::Ok }, ..*status }
    });
    is_over(on_empty_counters, groups)
}

impl Status<'_> {
    /// Whether the descriptor has an enforced limit with no hits left.
    pub const fn is_exhausted(&self) -> bool {
        self.current.is_some() && !self.shadow && self.available == 0
    }

    /// Whether the descriptor has a limit in quota mode, and so belongs to a [`QuotaGroup`].
    pub const fn is_in_quota_group(&self) -> bool {
        self.quota_mode && self.current.is_some()
    }

    fn wait(&self) -> Duration {
        self.current.as_ref().map_or(Duration::ZERO, |current| current.reset_after)
    }

    fn unlimited() -> Self {
        Self { remaining: SMALL_MAX, available: SMALL_MAX, ..Self::without_limit(false) }
    }

    fn without_limit(quota_mode: bool) -> Self {
        Self {
            code: Code::Ok,
            current: None,
            remaining: 0,
            available: 0,
            quota_mode,
            shadow: false,
            is_over_in_shadow: false,
            is_held: false,
        }
    }
}

/// The properties of a limit that a status reports.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LimitInfo<'a> {
    pub(crate) quota: Quota,
    pub(crate) name: Option<&'a Arc<str>>,
    pub(crate) shadow: bool,
    pub(crate) quota_mode: bool,
    pub(crate) is_hidden: bool,
}

impl<'a> From<&Operation<'a>> for LimitInfo<'a> {
    fn from(operation: &Operation<'a>) -> Self {
        let limit: Option<&'a Limit> = operation.limit;
        Self {
            quota: operation.quota,
            name: limit.and_then(|limit| limit.name.as_ref()),
            shadow: limit.is_some_and(|limit| limit.shadow),
            quota_mode: operation.quota_mode,
            is_hidden: limit.is_some_and(|limit| limit.is_hidden),
        }
    }
}

/// Computes one descriptor's status. The closure returns the limits for a range of operations.
pub(crate) fn status<'a, I: Iterator<Item = LimitInfo<'a>>>(
    matched: &DescriptorMatch,
    limits: impl FnOnce(Range<usize>) -> I,
    outcomes: &[Outcome],
    modes: Modes,
) -> Status<'a> {
    match matched {
        DescriptorMatch::Unmatched => Status::without_limit(modes.quota),
        DescriptorMatch::Unlimited => Status::unlimited(),
        DescriptorMatch::Counted(range) => {
            let outcomes = outcomes.get(range.clone()).unwrap_or_default();
            tightest(limits(range.clone()), outcomes, modes)
        }
    }
}

/// Picks the status of a descriptor with several limits: the exceeded limit with the longest wait,
/// else the one with the least remaining, and of those the last to reset.
fn tightest<'a>(
    limits: impl Iterator<Item = LimitInfo<'a>>,
    outcomes: &[Outcome],
    modes: Modes,
) -> Status<'a> {
    let mut tightest: Option<Status<'a>> = None;
    for (index, limit) in limits.enumerate() {
        let status = limit_status(limit, outcomes.get(index), modes);
        let is_tighter = tightest.as_ref().is_none_or(|so_far| match (so_far.code, status.code) {
            (Code::Ok, Code::OverLimit) => true,
            (Code::OverLimit, Code::Ok) => false,
            (Code::OverLimit, Code::OverLimit) => status.wait() > so_far.wait(),
            (Code::Ok, Code::Ok) => {
                (status.remaining, so_far.wait()) < (so_far.remaining, status.wait())
            }
        });
        if is_tighter {
            tightest = Some(status);
        }
    }
    tightest.unwrap_or(Status { code: Code::OverLimit, ..Status::without_limit(false) })
}

fn limit_status<'a>(limit: LimitInfo<'a>, outcome: Option<&Outcome>, modes: Modes) -> Status<'a> {
    let LimitInfo { mut quota, name, shadow, quota_mode, is_hidden } = limit;
    let over = outcome.is_none_or(|outcome| outcome.over);
    if quota.is_unlimited() && !over {
        return Status::unlimited();
    }
    if let Some(outcome) = outcome.filter(|_| quota.has_balance()) {
        // Callers see the balance after the latest top-up or rollover as the limit.
        quota.limit = outcome.after.saturating_add(outcome.remaining).min(HITS_MAX);
    }
    let reset_after = outcome
        .map_or(Duration::ZERO, |outcome| outcome.retry_after.unwrap_or(outcome.reset_after));
    // A bucket of a limit of zero holds hits that nobody gets.
    let available =
        outcome.map_or(0, |outcome| if quota.limit == 0 { 0 } else { outcome.remaining });
    Status {
        code: if over && !shadow { Code::OverLimit } else { Code::Ok },
        current: Some(CurrentLimit { quota, name, reset_after, is_hidden }),
        remaining: if over { 0 } else { outcome.map_or(0, |outcome| outcome.remaining) },
        available,
        quota_mode: modes.quota || quota_mode,
        shadow,
        is_over_in_shadow: over && shadow,
        is_held: false,
    }
}

/// What one descriptor of a request matched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DescriptorMatch {
    /// No rule, or only limits that others replace.
    Unmatched,
    /// A rule without bound.
    Unlimited,
    /// The indices of the descriptor's charges in the command.
    Counted(Range<usize>),
}

impl From<&Item<'_>> for DescriptorMatch {
    fn from(item: &Item<'_>) -> Self {
        match item {
            Item::Unmatched | Item::Replaced => Self::Unmatched,
            Item::Unlimited(_) => Self::Unlimited,
            Item::Counted(range) => Self::Counted(range.clone()),
        }
    }
}

#[cfg(test)]
#[path = "decision_tests.rs"]
mod tests;
