//! Sliding windows: in *any* window of the length, wherever it starts, at most `limit` hits.
//!
//! The window stores runs of admitted hits with the time at which each run is counted. Up to
//! [`EXACT_LIMIT_MAX`] that is the time of the hit itself: the window is exact. Above it, hits are
//! counted at the latest edge of one of [`SUB_WINDOWS`] equal parts of the window, so memory stays
//! bounded and the guarantee still holds: a hit expires late, by at most one part, never early.
//! What that costs: under steady load the window behaves as if it were longer by up to 1/64, so up
//! to 1.6 % less than the limit is admitted.
//!
//! Hits are admitted whole or not at all, and refused hits spend nothing. A refund removes the
//! latest hits first. Times are log times, and do not run backwards: the shard sees to that.
//!
//! On a rule change, a new limit applies to the same runs from the next hit, even between exact and
//! sub-window counting; a new length uses another bucket.

use std::collections::VecDeque;
use std::ops::RangeBounds;
use std::time::Duration;

use super::compact::NUMBER_MAX;
use super::{InvalidBucketError, Outcome, PlainSnapshot};
use crate::descriptor::Charge;
use crate::limit::{Quota, Window};
use crate::time::{LogTime, Now};

/// The largest limit whose hits are stored individually.
pub const EXACT_LIMIT_MAX: u64 = 128;

/// Number of sub-windows for larger limits.
pub const SUB_WINDOWS: u64 = 64;

/// Maximum runs in a window: [`EXACT_LIMIT_MAX`] individual hits, plus the sub-windows of a limit
/// raised since, including the current one.
pub const RUNS_MAX: usize = EXACT_LIMIT_MAX as usize + SUB_WINDOWS as usize + 2;

/// Minimum accounted run capacity of a non-empty window.
const CAPACITY_MIN: usize = 4;

/// The buffer shrinks when it exceeds the accounted capacity by this factor.
const SLACK_MAX: usize = 4;

/// A sliding window.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlidingWindow {
    length: u64,
    /// Oldest first.
    runs: VecDeque<Run>,
    hits: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    at: LogTime,
    hits: u64,
}

impl SlidingWindow {
    /// A window of this length, in which nothing was admitted.
    pub fn new(window: Window) -> Self {
        Self { length: window.nanos(), runs: VecDeque::new(), hits: 0 }
    }

    /// The same window without any hit.
    pub(super) fn to_empty(&self) -> Self {
        Self { length: self.length, runs: VecDeque::new(), hits: 0 }
    }

    /// Applies `charge`.
    pub fn charge(&mut self, quota: &Quota, charge: Charge, now: Now) -> Outcome {
        let length = self.length;
        self.expire(now);
        let before = self.hits;
        let limit = quota.limit;
        let over = match charge {
            // A peek asks whether a hit would pass.
            Charge::Hits(0) => before >= limit,
            Charge::Hits(hits) => before.saturating_add(hits) > limit,
            Charge::Refund(_) => false,
        };
        match charge {
            Charge::Hits(hits) if !over => self.add(hits, counted_at(quota, now)),
            Charge::Refund(hits) => self.refund(hits),
            Charge::Hits(_) => {}
        }
        let left = limit.saturating_sub(self.hits);
        Outcome {
            over,
            before,
            after: self.hits,
            remaining: left,
            reset_after: self.runs.back().map_or(Duration::ZERO, |run| run.expires_in(length, now)),
            retry_after: over.then(|| self.retry_after(charge, limit, now)),
        }
    }

    /// Whether all stored hits have expired.
    pub fn is_empty(&self, now: Now) -> bool {
        self.runs.back().is_none_or(|run| run.is_expired(self.length, now))
    }

    /// Accounted heap bytes, derived from the contents and not from the allocation. Equal windows
    /// must account equally whatever their history, or replicas would fill up at different times.
    pub fn heap_bytes(&self) -> usize {
        self.accounted_capacity() * size_of::<Run>()
    }

    fn accounted_capacity(&self) -> usize {
        let runs = self.runs.len();
        if runs == 0 { 0 } else { runs.next_power_of_two().max(CAPACITY_MIN) }
    }

    /// Shrinks a buffer far larger than its accounted capacity.
    fn shrink(&mut self) {
        let capacity = self.accounted_capacity().max(CAPACITY_MIN);
        if self.runs.capacity() > SLACK_MAX * capacity {
            self.runs.shrink_to(capacity);
        }
    }

    pub(super) fn snapshot(&self) -> PlainSnapshot {
        let runs = self.runs.iter().map(|run| (run.at, run.hits)).collect();
        PlainSnapshot::SlidingWindow { length_nanos: self.length, runs }
    }

    pub(super) fn from_snapshot(
        length: u64,
        runs: &[(LogTime, u64)],
    ) -> Result<Self, InvalidBucketError> {
        if runs.len() > RUNS_MAX {
            return Err(InvalidBucketError::Runs(runs.len()));
        }
        let is_sorted = runs.is_sorted_by(|(earlier, _), (later, _)| earlier < later);
        if !is_sorted || runs.iter().any(|(_, hits)| !(1..=NUMBER_MAX).contains(hits)) {
            return Err(InvalidBucketError::Order);
        }
        let hits = runs.iter().map(|(_, hits)| hits).sum();
        let runs = runs.iter().map(|&(at, hits)| Run { at, hits }).collect();
        Ok(Self { length, runs, hits })
    }

    fn expire(&mut self, now: Now) {
        while let Some(run) = self.runs.front() {
            if !run.is_expired(self.length, now) {
                break;
            }
            self.hits -= run.hits;
            self.runs.pop_front();
        }
        self.shrink();
    }

    /// Adds hits beyond the limit, which expire like any others. The limit no longer bounds the
    /// number of runs, so after [`EXACT_LIMIT_MAX`] runs they count by sub-window.
    pub(super) fn overdraw(&mut self, quota: &Quota, hits: u64, now: Now) {
        let hits = hits.min(NUMBER_MAX.saturating_sub(self.hits));
        let is_exact =
            !quota.legacy.rounds_debt_times && (self.runs.len() as u64) < EXACT_LIMIT_MAX;
        let at = if is_exact { counted_at(quota, now) } else { sub_window_end(self.length, now) };
        self.add(hits, at);
    }

    fn add(&mut self, hits: u64, at: LogTime) {
        if hits == 0 {
            return;
        }
        let newest = self.runs.back().map_or(LogTime::default(), |run| run.at);
        let at = at.max(newest);
        self.hits += hits;
        match self.runs.back_mut() {
            Some(run) if run.at == at => run.hits = run.hits.saturating_add(hits),
            _ => self.runs.push_back(Run { at, hits }),
        }
    }

    fn refund(&mut self, mut hits: u64) {
        while let Some(run) = self.runs.back_mut() {
            let taken = hits.min(run.hits);
            run.hits -= taken;
            self.hits -= taken;
            hits -= taken;
            if run.hits > 0 {
                break;
            }
            self.runs.pop_back();
        }
        self.shrink();
    }

    /// Rolls back hits admitted at `charged_at`, only from their own run, because later runs expire
    /// later.
    pub fn roll_back(&mut self, quota: &Quota, hits: u64, charged_at: Now, now: Now) {
        self.take_own(quota, hits, charged_at, now);
    }

    /// Like [`Self::roll_back`], but goes on with earlier runs: a refund that has taken these hits
    /// would otherwise have taken those.
    pub(super) fn undo(&mut self, quota: &Quota, hits: u64, charged_at: Now, now: Now) {
        let missing = self.take_own(quota, hits, charged_at, now);
        self.take(missing, ..counted_at(quota, charged_at));
    }

    /// Removes `hits` from the run that has counted them, and returns the number that it lacks.
    fn take_own(&mut self, quota: &Quota, hits: u64, charged_at: Now, now: Now) -> u64 {
        self.expire(now);
        let own = Run { at: counted_at(quota, charged_at), hits };
        let missing = self.take(hits, own.at..=own.at);
        // After its own run has expired, the missing hits do not prove that the charge was debt.
        if quota.legacy.keeps_undone_debt || own.is_expired(self.length, now) {
            return missing;
        }
        // Debt may count at the end of its sub-window, and then so do the hits that follow it.
        let end = sub_window_end(self.length, charged_at);
        self.take(missing, end..=end)
    }

    /// Removes the latest `hits` of the runs in `times`, and returns the number that they lack.
    fn take(&mut self, mut hits: u64, times: impl RangeBounds<LogTime>) -> u64 {
        if hits == 0 {
            return 0;
        }
        for run in self.runs.iter_mut().rev().filter(|run| times.contains(&run.at)) {
            let taken = run.hits.min(hits);
            run.hits -= taken;
            self.hits -= taken;
            hits -= taken;
        }
        self.runs.retain(|run| run.hits > 0);
        self.shrink();
        hits
    }

    /// Time until the same charge would pass without further hits. For a charge above the limit,
    /// time until the window is empty.
    fn retry_after(&self, charge: Charge, limit: u64, now: Now) -> Duration {
        let requested = match charge {
            Charge::Hits(hits) => hits.max(1),
            Charge::Refund(_) => 0,
        };
        let mut left = self.hits;
        let mut wait = Duration::ZERO;
        for run in &self.runs {
            if left.saturating_add(requested) <= limit {
                break;
            }
            left -= run.hits;
            wait = run.expires_in(self.length, now);
        }
        wait
    }
}

impl Run {
    fn is_expired(&self, length: u64, now: Now) -> bool {
        self.expires_in(length, now).is_zero()
    }

    fn expires_in(&self, length: u64, now: Now) -> Duration {
        self.at.plus(Duration::from_nanos(length)).since(now.log)
    }
}

/// The timestamp for a new hit: now, or the end of the current sub-window.
fn counted_at(quota: &Quota, now: Now) -> LogTime {
    if quota.limit <= EXACT_LIMIT_MAX {
        return now.log;
    }
    sub_window_end(quota.window.nanos(), now)
}

fn sub_window_end(length: u64, now: Now) -> LogTime {
    let part = length.div_ceil(SUB_WINDOWS);
    LogTime::from_nanos((now.log.as_nanos() / part).saturating_add(1).saturating_mul(part))
}

#[cfg(test)]
#[path = "sliding_window_tests.rs"]
mod tests;
