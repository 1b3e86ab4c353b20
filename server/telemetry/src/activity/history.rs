//! The last two minutes of each API, second by second.

use std::collections::VecDeque;
use std::time::Duration;

use tollgate_core::time::Monotonic;

use super::sample::{Api, SampleVerdict};
use crate::statistics::{BOUNDS, CallTotals};

/// Seconds that are kept.
const SECONDS: usize = 120;

/// Seconds over which latencies and late answers are summed.
const MINUTE: usize = 60;

/// The upper bounds of the buckets of [`ApiHistory::latency`]; its last bucket has none.
pub const LATENCY_BOUNDS: [Duration; BOUNDS.len()] = BOUNDS;

/// Totals since the start, once a second.
#[derive(Debug, Default)]
pub struct History(VecDeque<Reading>);

#[derive(Debug)]
pub(super) struct Reading {
    pub(super) at: Monotonic,
    /// By API and verdict.
    pub(super) decisions: [[u64; SampleVerdict::ALL.len()]; Api::ALL.len()],
    /// By API. Boxed, because few readers need them.
    pub(super) calls: Box<[CallTotals; Api::ALL.len()]>,
}

/// The recent traffic of one API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiHistory {
    /// Allowed requests in each second, the oldest first.
    pub allowed: Vec<u64>,
    /// Denied ones.
    pub denied: Vec<u64>,
    /// Requests without a decision in the last minute.
    pub errors: u64,
    /// Answers after the caller's deadline in the last minute.
    pub late: u64,
    /// The last minute's answers by latency.
    pub latency: Vec<u64>,
}

impl History {
    /// The traffic of `api`; `None` if it had none.
    pub fn of(&self, api: Api) -> Option<ApiHistory> {
        let (first, last, at) = (self.0.front()?, self.0.back()?, api as usize);
        if first.decisions[at] == last.decisions[at] {
            return None;
        }
        let per_second = |verdicts: &[SampleVerdict]| -> Vec<u64> {
            let total = |reading: &Reading| -> u64 {
                verdicts.iter().map(|verdict| reading.decisions[at][*verdict as usize]).sum()
            };
            // A stalled process skips ticks.
            let rate = |(before, after): (&Reading, &Reading)| {
                let seconds = (after.at.since(before.at) + Duration::from_millis(500)).as_secs();
                (total(after) - total(before)) / seconds.max(1)
            };
            self.0.iter().zip(self.0.iter().skip(1)).map(rate).collect()
        };
        let minute_ago = self.0.get(self.0.len().saturating_sub(MINUTE + 1))?;
        let (before, after) = (&minute_ago.calls[at], &last.calls[at]);
        let buckets = after.latency.buckets.iter().zip(before.latency.buckets);
        let errors = |reading: &Reading| reading.decisions[at][SampleVerdict::Error as usize];
        Some(ApiHistory {
            allowed: per_second(&[SampleVerdict::Allow, SampleVerdict::Shadow]),
            denied: per_second(&[SampleVerdict::Deny]),
            errors: errors(last) - errors(minute_ago),
            late: after.late - before.late,
            latency: buckets.map(|(after, before)| after - before).collect(),
        })
    }

    pub(super) fn push(&mut self, reading: Reading) {
        if self.0.len() > SECONDS {
            self.0.pop_front();
        }
        self.0.push_back(reading);
    }
}
