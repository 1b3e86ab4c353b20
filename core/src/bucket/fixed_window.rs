//! Fixed windows: hits since the last multiple of the window's length since the UNIX epoch, or
//! since a boundary of the calendar.
//!
//! The reference service's rules: a hit is over if the count *with it* exceeds the limit; refused
//! hits stay counted, so an oversized charge closes the window for everyone behind it; zero hits
//! are a peek. A refund never goes below zero and is never over. Where a domain charges all limits
//! or none, refused hits are not counted.
//!
//! On a rule change, a new limit applies from the next hit and keeps the count; a new length uses
//! another bucket.

use std::time::Duration;

use super::Outcome;
use super::compact::{Compact, NUMBER_MAX};
use crate::descriptor::Charge;
use crate::limit::{Alignment, Quota, SMALL_MAX, Window};
use crate::time::{Now, Wall};

/// The count of one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FixedWindow {
    ends: Wall,
    /// Saturates at the maximum, which is never below a limit, so a full count stays over.
    hits: u64,
}

impl FixedWindow {
    /// The empty window that contains `now`.
    pub fn new(window: Window, now: Now) -> Self {
        let number = now.epoch.as_nanos() / window.nanos();
        let ends = number.saturating_add(1).saturating_mul(window.nanos());
        Self { ends: Wall::from_nanos(ends), hits: 0 }
    }

    /// An empty window for `now`, which may follow the calendar or never end.
    #[inline]
    pub(super) fn for_quota(quota: &Quota, now: Now) -> Self {
        match quota.window.alignment() {
            Alignment::Epoch => Self::new(quota.window, now),
            Alignment::Calendar => Self { ends: quota.window_at(now.epoch).end, hits: 0 },
            Alignment::Endless => Self { ends: Wall::from_nanos(u64::MAX), hits: 0 },
        }
    }

    /// Applies `charge`. A `now` before the window is clamped to its start, so setting the clock
    /// back frees nothing.
    pub fn charge(&mut self, quota: &Quota, charge: Charge, now: Now) -> Outcome {
        if self.is_expired(now) {
            *self = Self::for_quota(quota, now);
        }
        let (before, limit) = (self.hits, quota.limit);
        let (after, over) = match charge {
            Charge::Hits(hits) => {
                let total = before.saturating_add(hits);
                let over = total > limit;
                (if over && !quota.counts_refused { before } else { total }, over)
            }
            Charge::Refund(hits) => (before.saturating_sub(hits), false),
        };
        // Replicas of earlier versions saturate at 32 bits.
        self.hits = after.min(if before.max(limit) > SMALL_MAX { NUMBER_MAX } else { SMALL_MAX });
        let left = limit.saturating_sub(after);
        let reset_after =
            if quota.window.is_endless() { Duration::ZERO } else { self.ends.since(now.epoch) };
        Outcome {
            over,
            before,
            after,
            remaining: left,
            reset_after,
            retry_after: over.then_some(reset_after),
        }
    }

    /// Adds hits beyond the limit. The debt ends with the window.
    pub(super) fn overdrawn(self, hits: u64) -> Self {
        Self { hits: self.hits.saturating_add(hits).min(NUMBER_MAX), ..self }
    }

    /// Rolls back hits admitted at `charged_at` if that lies in the current window; otherwise they
    /// have already expired.
    pub fn roll_back(&mut self, quota: &Quota, hits: u64, charged_at: Now, now: Now) {
        let in_window = Self::for_quota(quota, charged_at).ends == self.ends;
        // A saturated count has lost the true total.
        if in_window && !self.is_expired(now) && ![SMALL_MAX, NUMBER_MAX].contains(&self.hits) {
            self.hits = self.hits.saturating_sub(hits);
        }
    }

    /// Whether this window ended.
    pub fn is_expired(&self, now: Now) -> bool {
        now.epoch >= self.ends
    }
}

impl From<FixedWindow> for Compact {
    fn from(window: FixedWindow) -> Self {
        Self::fixed_window(window.ends.as_nanos(), window.hits)
    }
}

impl From<Compact> for FixedWindow {
    fn from(compact: Compact) -> Self {
        Self { ends: Wall::from_nanos(compact.at), hits: compact.number() }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::limit::Unit;
    use crate::time::{LogTime, NANOS_PER_SECOND};

    fn at(nanos: u64) -> Now {
        Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
    }

    fn at_second(second: u64) -> Now {
        at(second * NANOS_PER_SECOND)
    }

    fn remaining(window: &mut FixedWindow, quota: &Quota, hits: u64, now: Now) -> Option<u64> {
        let outcome = window.charge(quota, Charge::Hits(hits), now);
        (!outcome.over).then_some(outcome.remaining)
    }

    #[test]
    fn hit_beyond_limit_is_over() {
        let quota = Quota::per_unit(2, Unit::Minute);
        let mut window = FixedWindow::new(quota.window, at_second(0));
        assert_eq!(remaining(&mut window, &quota, 1, at_second(1)), Some(1));
        assert_eq!(remaining(&mut window, &quota, 1, at_second(2)), Some(0));
        assert_eq!(remaining(&mut window, &quota, 1, at_second(3)), None);
        assert_eq!(remaining(&mut window, &quota, 1, at_second(60)), Some(1));
    }

    #[test]
    fn an_oversized_charge_closes_the_window() {
        let quota = Quota::per_unit(10, Unit::Minute);
        let mut window = FixedWindow::new(quota.window, at_second(0));
        let outcome = window.charge(&quota, Charge::Hits(15), at_second(0));
        assert_eq!((outcome.over, outcome.before, outcome.after), (true, 0, 15));
        assert_eq!(remaining(&mut window, &quota, 1, at_second(1)), None);
    }

    #[test]
    fn refused_hits_can_go_uncounted() {
        let quota = Quota { counts_refused: false, ..Quota::per_unit(10, Unit::Minute) };
        let mut window = FixedWindow::new(quota.window, at_second(0));
        assert_eq!(remaining(&mut window, &quota, 15, at_second(0)), None);
        assert_eq!(remaining(&mut window, &quota, 10, at_second(0)), Some(0));
        assert_eq!(remaining(&mut window, &quota, 1, at_second(0)), None);
        assert_eq!(remaining(&mut window, &quota, 0, at_second(0)), Some(0));
    }

    #[test]
    fn peek_is_over_only_beyond_limit() {
        let quota = Quota::per_unit(10, Unit::Minute);
        let mut window = FixedWindow::new(quota.window, at_second(0));
        let steps = [(9, Some(1)), (0, Some(1)), (1, Some(0)), (0, Some(0)), (1, None), (0, None)];
        for (hits, expected) in steps {
            assert_eq!(remaining(&mut window, &quota, hits, at_second(1)), expected);
        }
    }

    #[test]
    fn zero_limit_allows_only_peeks() {
        let quota = Quota::per_unit(0, Unit::Minute);
        let mut window = FixedWindow::new(quota.window, at_second(0));
        assert_eq!(remaining(&mut window, &quota, 0, at_second(0)), Some(0));
        assert_eq!(remaining(&mut window, &quota, 1, at_second(0)), None);
    }

    #[test]
    fn windows_are_aligned_with_the_epoch() {
        let quota = Quota::per_unit(1, Unit::Minute);
        let now = at_second(1_700_000_003);
        let mut window = FixedWindow::new(quota.window, now);
        let outcome = window.charge(&quota, Charge::Hits(1), now);
        assert_eq!(outcome.reset_after, Duration::from_secs(37));
    }

    #[test]
    fn a_clock_set_back_reopens_nothing() {
        let quota = Quota::per_unit(1, Unit::Minute);
        let mut window = FixedWindow::new(quota.window, at_second(600));
        assert_eq!(remaining(&mut window, &quota, 1, at_second(600)), Some(0));
        assert_eq!(remaining(&mut window, &quota, 1, at_second(599)), None);
        assert_eq!(remaining(&mut window, &quota, 1, at_second(0)), None);
    }

    #[test]
    fn refund_saturates_at_zero() {
        let quota = Quota::per_unit(5, Unit::Minute);
        let mut window = FixedWindow::new(quota.window, at_second(0));
        window.charge(&quota, Charge::Hits(9), at_second(0));
        let outcome = window.charge(&quota, Charge::Refund(6), at_second(0));
        assert_eq!((outcome.over, outcome.after, outcome.remaining), (false, 3, 2));
        let outcome = window.charge(&quota, Charge::Refund(100), at_second(0));
        assert_eq!((outcome.after, outcome.remaining), (0, 5));
    }

    #[test]
    fn limit_change_keeps_the_count() {
        let mut window = FixedWindow::new(Window::from_unit(Unit::Hour), at_second(0));
        let (five, two, nine) = (
            Quota::per_unit(5, Unit::Hour),
            Quota::per_unit(2, Unit::Hour),
            Quota::per_unit(9, Unit::Hour),
        );
        assert_eq!(remaining(&mut window, &five, 3, at_second(0)), Some(2));
        assert_eq!(remaining(&mut window, &two, 1, at_second(0)), None);
        assert_eq!(remaining(&mut window, &nine, 1, at_second(0)), Some(4));
    }

    #[test]
    fn the_greatest_limit_is_enforced_too() {
        let quota = Quota::per_unit(u64::from(u32::MAX), Unit::Year);
        let mut window = FixedWindow::new(quota.window, at_second(0));
        for _ in 0..4 {
            assert!(remaining(&mut window, &quota, 1_000_000_000, at_second(0)).is_some());
        }
        assert_eq!(remaining(&mut window, &quota, 294_967_295, at_second(0)), Some(0));
        assert_eq!(remaining(&mut window, &quota, 1, at_second(0)), None);
        assert_eq!(remaining(&mut window, &quota, 1, at_second(0)), None);
    }

    proptest! {
        /// Compares with a model under arbitrary times and limit changes.
        #[test]
        fn fixed_window_agrees_with_model(
            steps in proptest::collection::vec((0..200_u64, 0..6_u64, 0..8_u64, any::<bool>()), 1..60)
        ) {
            let window_nanos = 10;
            let mut quota = Quota::per_unit(0, Unit::Second);
            quota.window = Window::from_duration(Duration::from_millis(1)).unwrap();
            let scale = quota.window.nanos() / window_nanos;
            let mut window = FixedWindow::new(quota.window, at(0));
            let (mut latest, mut count) = (0, 0_u64);
            for (time, hits, limit, refund) in steps {
                quota.limit = limit;
                // The model: the latest window ever seen is the current one.
                let number = (time / window_nanos).max(latest);
                if number > latest {
                    (latest, count) = (number, 0);
                }
                let before = count;
                count = if refund { count.saturating_sub(hits) } else { count + hits };
                let charge = if refund { Charge::Refund(hits) } else { Charge::Hits(hits) };
                let outcome = window.charge(&quota, charge, at(time * scale));
                prop_assert_eq!((outcome.before, outcome.after), (before, count));
                prop_assert_eq!(outcome.over, !refund && count > limit);
                prop_assert_eq!(outcome.remaining, limit.saturating_sub(count));
            }
        }
    }
}
