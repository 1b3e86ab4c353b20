//! Per-API call stats: latency and missed deadlines.
//!
//! Each core counts separately; readers sum.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crossbeam_utils::CachePadded;
use parking_lot::Mutex;
use tollgate_core::time::{Clock, Monotonic};

use super::histogram::{Histogram, HistogramSnapshot};

/// The calls of one API, over all cores.
#[derive(Debug, Default)]
pub struct CallStats {
    cores: Mutex<Vec<Arc<CachePadded<CoreStats>>>>,
}

#[derive(Debug, Default)]
struct CoreStats {
    latency: Histogram,
    late: AtomicU64,
    abandoned: AtomicU64,
}

/// A snapshot summed over all cores.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CallTotals {
    /// Response latency.
    pub(crate) latency: HistogramSnapshot,
    /// Responses after the caller's deadline.
    pub(crate) late: u64,
    /// Calls cancelled before their response.
    pub(crate) abandoned: u64,
}

impl CallStats {
    /// Registers a core's stopwatch. Call once per core, not per call.
    pub fn stopwatch(&self, clock: Arc<dyn Clock>) -> Stopwatch {
        let core = Arc::new(CachePadded::new(CoreStats::default()));
        self.cores.lock().push(Arc::clone(&core));
        Stopwatch(Arc::new(Inner { core, clock }))
    }

    /// Registers a core's recorder for latencies measured elsewhere.
    pub fn recorder(&self) -> LatencyRecorder {
        let core = Arc::new(CachePadded::new(CoreStats::default()));
        self.cores.lock().push(Arc::clone(&core));
        LatencyRecorder(core)
    }

    pub(crate) fn totals(&self) -> CallTotals {
        let mut totals = CallTotals::default();
        for core in self.cores.lock().iter() {
            core.latency.add_to(&mut totals.latency);
            totals.late += core.late.load(Ordering::Relaxed);
            totals.abandoned += core.abandoned.load(Ordering::Relaxed);
        }
        totals
    }
}

/// Records one core's latencies.
pub struct LatencyRecorder(Arc<CachePadded<CoreStats>>);

impl LatencyRecorder {
    /// Records one latency.
    pub fn record(&self, elapsed: Duration) {
        self.0.latency.record(elapsed);
    }
}

/// Measures the calls of one core; clones measure for the same.
#[derive(Clone)]
pub struct Stopwatch(Arc<Inner>);

struct Inner {
    core: Arc<CachePadded<CoreStats>>,
    clock: Arc<dyn Clock>,
}

impl Stopwatch {
    /// Starts timing a call whose headers have arrived, with the caller's `deadline`, if any.
    pub fn start(&self, deadline: Option<Duration>) -> CallTimer {
        CallTimer { started_at: self.0.clock.monotonic(), deadline, open: Some(self.clone()) }
    }
}

/// Times a call in flight. If dropped before [`CallTimer::finish`], it counts as abandoned.
pub struct CallTimer {
    started_at: Monotonic,
    deadline: Option<Duration>,
    /// `None` once the call is answered.
    open: Option<Stopwatch>,
}

impl CallTimer {
    /// The caller's deadline, if any.
    pub fn deadline(&self) -> Option<Monotonic> {
        self.deadline.map(|deadline| self.started_at.plus(deadline))
    }

    /// Ends it without recording anything.
    pub fn discard(mut self) {
        self.open = None;
    }

    /// Records that the response is ready.
    pub fn finish(&mut self) {
        let Some(Stopwatch(inner)) = self.open.take() else { return };
        let elapsed = inner.clock.monotonic().since(self.started_at);
        inner.core.latency.record(elapsed);
        if self.deadline.is_some_and(|deadline| elapsed > deadline) {
            inner.core.late.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Drop for CallTimer {
    fn drop(&mut self) {
        if let Some(Stopwatch(inner)) = self.open.take() {
            inner.core.abandoned.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::time::{ManualClock, Wall};

    use super::*;

    #[test]
    fn counts_latency_late_and_abandoned_calls() {
        let clock = Arc::new(ManualClock::starting_at(Wall::default()));
        let calls = CallStats::default();
        let watches = [0, 1].map(|_| calls.stopwatch(Arc::clone(&clock) as _));
        let second = Duration::from_secs(1);
        for (watch, deadline) in [(0, Some(second)), (1, Some(second * 2)), (1, None)] {
            let mut call = watches[watch].start(deadline);
            clock.advance(second * 2);
            call.finish();
            call.finish();
        }
        drop(watches[0].start(None));
        let totals = calls.totals();
        assert_eq!((totals.latency.count(), totals.late, totals.abandoned), (3, 1, 1));
        assert_eq!(totals.latency.sum_seconds(), 6.0);
    }
}
