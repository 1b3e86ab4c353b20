//! Takes the unused hits of a window into the next one, up to a cap.
//!
//! They are earned under the quota of the window's latest hit, so no later change of the plan
//! alters them. The ledger does not know the plan of a window without hits. That window earns the
//! lower of the quotas before and after it.

use std::time::Duration;

use super::Account;
use crate::limit::{Quota, Unit};
use crate::time::{NANOS_PER_SECOND, Wall, saturating_nanos};

/// The mean length of a month, by which idle ones are counted.
const MONTH_NANOS: u64 = 2_629_746 * NANOS_PER_SECOND;

/// The hits that a counter carries into its running window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rollover {
    /// The hits that were left, before the cap; negative after an overrun.
    pub unused: i64,
    /// The windows without hits since then.
    pub idle_windows: u64,
    /// The idle windows' quotas, as of the latest hit before them.
    pub idle_hits: u64,
    /// The cap at that time.
    pub cap: u64,
    /// The start of the window that has left them.
    pub from: Wall,
    /// Whether the running window has had a hit.
    pub has_hits: bool,
}

impl Account {
    /// The hits that the running window has beyond `limit`.
    pub fn rolled_over(&self, limit: u64) -> u64 {
        self.rollover.as_ref().map_or(0, |it| {
            let idle = it.idle_hits.min(it.idle_windows.saturating_mul(limit));
            it.unused.max(0).unsigned_abs().saturating_add(idle).min(it.cap)
        })
    }

    /// The hits that fit in the running window. A quota without `rollover` gets none.
    #[inline]
    pub(super) fn capacity_under(&self, quota: &Quota) -> u64 {
        let capacity = self.capacity(quota.limit);
        match self.rollover.is_some() && quota.rollover.is_none() {
            true => capacity.saturating_sub(self.rolled_over(quota.limit)),
            false => capacity,
        }
    }

    /// Ends the latest window, before the one that starts at `next`.
    pub(super) fn roll_over(&mut self, quota: &Quota, next: Wall) {
        let Some(cap) = quota.rollover else { return self.rollover = None };
        // An unlimited window leaves nothing, but takes nothing of the earlier ones.
        let (limit, hits) = self.limit.map_or((0, 0), |limit| (limit, self.hits));
        let had = self.rolled_over(self.limit.unwrap_or(u64::MAX));
        let length = mean_length(quota);
        let mut idle =
            saturating_nanos(next.since(self.window.ends)).saturating_add(length / 2) / length;
        let mut left = self.rollover.as_deref().copied().unwrap_or_default();
        // A new counter has been idle since the epoch.
        let is_first = left.from == Wall::default() && left.idle_windows > 0;
        let is_undoable = self.has_exact_refunds && is_first && self.lowered_at().is_none();
        self.first_hits = if is_undoable { self.hits } else { 0 };
        if left.has_hits || self.hits > 0 {
            let unused = i128::from(limit) + i128::from(had) - i128::from(hits);
            let unused = unused.clamp(i64::MIN.into(), i64::MAX.into()) as i64;
            left = Rollover { unused, ..Rollover::default() };
        } else {
            left.unused = left.unused.clamp(0, left.cap.try_into().unwrap_or(i64::MAX));
            idle += 1;
        }
        left.idle_windows = left.idle_windows.saturating_add(idle);
        left.idle_hits = left.idle_hits.saturating_add(idle.saturating_mul(limit));
        let cap = if self.limit.is_some() { cap.of(limit) } else { had };
        self.rollover = Some(Box::new(Rollover { cap, from: self.window.starts, ..left }));
    }

    /// Rolls over the hits that a closed window gets back, unless the client has then had none yet.
    pub(super) fn refund_closed(&mut self, hits: u64, charged_at: Wall) {
        if let Some(rollover) = self.rollover.as_mut().filter(|it| it.from <= charged_at) {
            rollover.unused = rollover.unused.saturating_add_unsigned(hits);
            if (1..=hits).contains(&self.first_hits) {
                **rollover = Rollover { has_hits: rollover.has_hits, ..Rollover::default() };
            }
            self.first_hits = self.first_hits.saturating_sub(hits);
        }
    }
}

/// The time after the running window until enough has rolled over for `hits`, if `left` remain now.
#[cold]
pub(super) fn further_wait(quota: &Quota, hits: u64, left: u64) -> Duration {
    let lacking = hits.saturating_sub(left).saturating_sub(quota.limit);
    let windows = lacking.div_ceil(quota.limit.max(1));
    let is_month = quota.window.unit() == Unit::Month;
    let longest = if is_month { 31 * 86_400 * NANOS_PER_SECOND } else { quota.window.nanos() };
    Duration::from_nanos(windows.saturating_mul(longest))
}

fn mean_length(quota: &Quota) -> u64 {
    if quota.window.unit() == Unit::Month { MONTH_NANOS } else { quota.window.nanos() }
}
