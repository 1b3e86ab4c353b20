//! Takes the unused hits of a window into the next one, up to a cap.
//!
//! They are earned under the quota of the window's latest hit, so no later change of the plan
//! alters them. Windows without any hit earn that quota too.

use super::Account;
use crate::limit::{Quota, Unit};
use crate::time::{NANOS_PER_SECOND, Wall, saturating_nanos};

/// The mean length of a month, by which idle ones are counted.
const MONTH_NANOS: u64 = 2_629_746 * NANOS_PER_SECOND;

/// What a counter has brought into its running window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rollover {
    /// The hits that were left, before the cap; negative after an overrun.
    pub unused: i64,
    /// The cap at that time.
    pub cap: u64,
    /// The start of the window that has left them.
    pub from: Wall,
}

impl Account {
    /// The hits that the running window has beyond its limit.
    pub fn rolled_over(&self) -> u64 {
        self.rollover.as_ref().map_or(0, |it| it.unused.max(0).unsigned_abs().min(it.cap))
    }

    /// Ends the latest window, before the one that starts at `next`.
    pub(super) fn roll_over(&mut self, quota: &Quota, next: Wall) {
        let Some(cap) = quota.rollover else { return self.rollover = None };
        // An unlimited window leaves nothing, but takes nothing of the earlier ones.
        let (limit, hits) = self.limit.map_or((0, 0), |limit| (limit, self.hits));
        let length =
            if quota.window.unit() == Unit::Month { MONTH_NANOS } else { quota.window.nanos() };
        let idle =
            saturating_nanos(next.since(self.window.ends)).saturating_add(length / 2) / length;
        let left = i128::from(limit) + i128::from(self.rolled_over()) - i128::from(hits);
        let unused =
            if idle == 0 { left } else { left.max(0) + i128::from(limit) * i128::from(idle) };
        let unused = unused.clamp(i64::MIN.into(), i64::MAX.into()) as i64;
        let cap = if self.limit.is_some() { cap.of(limit) } else { self.rolled_over() };
        self.rollover = Some(Box::new(Rollover { unused, cap, from: self.window.starts }));
    }

    /// Rolls over the hits that a closed window gets back.
    pub(super) fn refund_closed(&mut self, hits: u64, charged_at: Wall) {
        if let Some(rollover) = self.rollover.as_mut().filter(|it| it.from <= charged_at) {
            rollover.unused = rollover.unused.saturating_add_unsigned(hits);
        }
    }
}
