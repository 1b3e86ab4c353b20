//! Computes deltas between the current counters and the values last sent.

use std::collections::HashMap;

use super::lines::LineFormatter;
use crate::statistics::histogram::{BOUNDS, HistogramSnapshot};
use crate::statistics::reference_names::{
    self, LoadCounts, limit_counters, limit_prefix, response_time,
};
use crate::statistics::{LimitStats, Statistics};

/// Counters of one limit.
const COUNTERS: usize = 6;

/// The values last sent. Its size depends only on the number of names.
#[derive(Debug, Default)]
pub(super) struct DeltaTracker {
    limits: Vec<[u64; COUNTERS]>,
    globals: HashMap<String, u64>,
    times: HistogramSnapshot,
}

/// A line to send, and the value to record once it is sent.
#[derive(Debug)]
pub(super) struct Delta {
    pub(super) line: String,
    checkpoint: Checkpoint,
}

#[derive(Debug)]
enum Checkpoint {
    Limit { index: usize, counter: usize, count: u64 },
    Other { name: String, count: u64 },
    Bucket { at: usize, count: u64 },
}

impl DeltaTracker {
    /// Deltas of the limit at this index.
    pub(super) fn limit(
        &mut self,
        lines: &LineFormatter,
        index: usize,
        limit: &LimitStats,
    ) -> Vec<Delta> {
        if self.limits.len() <= index {
            self.limits.resize(index + 1, [0; COUNTERS]);
        }
        let counters = limit_counters(limit);
        let sent = self.limits[index];
        if counters.iter().zip(sent).all(|((_, count), sent)| *count == sent) {
            return Vec::new();
        }
        let prefix = limit_prefix(limit);
        let changed = counters.iter().zip(sent).enumerate();
        let change = |(counter, ((last, count), sent)): (usize, (&(&str, u64), u64))| {
            let delta = count.checked_sub(sent).filter(|delta| *delta > 0)?;
            let line = lines.counter(&format!("{prefix}.{last}"), delta)?;
            Some(Delta { line, checkpoint: Checkpoint::Limit { index, counter, count: *count } })
        };
        changed.filter_map(change).collect()
    }

    /// Deltas of everything that belongs to no limit.
    pub(super) fn globals(
        &self,
        lines: &LineFormatter,
        statistics: &Statistics,
        loads: LoadCounts,
    ) -> Vec<Delta> {
        let counters = reference_names::global_counters(statistics, loads).into_iter();
        let counter = |(name, count): (String, u64)| {
            let sent = self.globals.get(&name).copied().unwrap_or_default();
            let delta = count.checked_sub(sent).filter(|delta| *delta > 0)?;
            let line = lines.counter(&name, delta)?;
            Some(Delta { line, checkpoint: Checkpoint::Other { name, count } })
        };
        let mut changes: Vec<_> = counters.filter_map(counter).collect();
        changes.extend(self.times(lines, &statistics.rls.totals().latency));
        changes
    }

    /// One sample per bucket, at its upper bound, so latency is never understated.
    fn times(&self, lines: &LineFormatter, times: &HistogramSnapshot) -> Vec<Delta> {
        let name = response_time();
        let longest = BOUNDS[BOUNDS.len() - 1];
        let buckets = times.buckets.iter().zip(&self.times.buckets).enumerate();
        let change = |(at, (count, sent)): (usize, (&u64, &u64))| {
            let delta = count.checked_sub(*sent).filter(|delta| *delta > 0)?;
            let bound = BOUNDS.get(at).copied().unwrap_or(longest);
            let line = lines.timer(&name, bound, delta)?;
            Some(Delta { line, checkpoint: Checkpoint::Bucket { at, count: *count } })
        };
        buckets.filter_map(change).collect()
    }

    /// Records a delta as sent.
    pub(super) fn mark_sent(&mut self, change: Delta) {
        match change.checkpoint {
            Checkpoint::Limit { index, counter, count } => self.limits[index][counter] = count,
            Checkpoint::Bucket { at, count } => self.times.buckets[at] = count,
            Checkpoint::Other { name, count } => {
                self.globals.insert(name, count);
            }
        }
    }
}
