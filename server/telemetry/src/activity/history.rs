//! The last two minutes of each API, second by second, and the last hour in steps.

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

/// The length of a step, and the steps of an hour.
const STEP: Duration = Duration::from_secs(30);
const STEPS: usize = 120;

/// Decisions by API and verdict.
type Decisions = [[u64; SampleVerdict::ALL.len()]; Api::ALL.len()];

/// Totals since the start.
#[derive(Debug, Default)]
pub struct History {
    seconds: VecDeque<Reading>,
    steps: VecDeque<(Monotonic, Decisions)>,
}

#[derive(Debug)]
pub(super) struct Reading {
    pub(super) at: Monotonic,
    pub(super) decisions: Decisions,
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
    /// Allowed requests in each completed step of the last hour.
    pub allowed_per_30s: Vec<u64>,
    /// Denied requests in the same steps.
    pub denied_per_30s: Vec<u64>,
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
        let (first, last, at) = (self.steps.front()?.1, self.seconds.back()?, api as usize);
        if first[at] == last.decisions[at] {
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
            self.seconds.iter().zip(self.seconds.iter().skip(1)).map(rate).collect()
        };
        let per_step = |verdicts: &[SampleVerdict]| -> Vec<u64> {
            let total = |(_, all): &(_, Decisions)| {
                verdicts.iter().map(|it| all[at][*it as usize]).sum::<u64>()
            };
            self.steps
                .iter()
                .zip(self.steps.iter().skip(1))
                .map(|(a, b)| total(b) - total(a))
                .collect()
        };
        let minute_ago = self.seconds.get(self.seconds.len().saturating_sub(MINUTE + 1))?;
        let (before, after) = (&minute_ago.calls[at], &last.calls[at]);
        let buckets = after.latency.buckets.iter().zip(before.latency.buckets);
        let errors = |reading: &Reading| reading.decisions[at][SampleVerdict::Error as usize];
        Some(ApiHistory {
            allowed: per_second(&[SampleVerdict::Allow, SampleVerdict::Shadow]),
            denied: per_second(&[SampleVerdict::Deny]),
            allowed_per_30s: per_step(&[SampleVerdict::Allow, SampleVerdict::Shadow]),
            denied_per_30s: per_step(&[SampleVerdict::Deny]),
            errors: errors(last) - errors(minute_ago),
            late: after.late - before.late,
            latency: buckets.map(|(after, before)| after - before).collect(),
        })
    }

    pub(super) fn push(&mut self, reading: Reading) {
        let mut due = self.steps.back().map_or(reading.at, |(at, _)| at.plus(STEP));
        // A stalled process skips ticks.
        while due <= reading.at {
            self.steps.drain(..self.steps.len().saturating_sub(STEPS));
            self.steps.push_back((due, reading.decisions));
            due = due.plus(STEP);
        }
        if self.seconds.len() > SECONDS {
            self.seconds.pop_front();
        }
        self.seconds.push_back(reading);
    }
}
