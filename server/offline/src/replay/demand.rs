//! Measures one counter's demand: its peak, and the smallest quota that would have denied nothing.
//!
//! Denied requests count too, because they would have passed under that quota. The memory of a
//! counter does not grow with its requests.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use tollgate_core::bucket::{EXACT_LIMIT_MAX, SUB_WINDOWS};
use tollgate_core::descriptor::HITS_MAX;
use tollgate_core::limit::{Algorithm, Excess, Quota};
use tollgate_core::time::{Wall, saturating_nanos};

/// Times in one window that are kept apart. Further hits count to the end of their sub-window.
const RUNS_MAX: usize = 512;

/// One request at a counter.
#[derive(Clone, Copy)]
pub(super) struct Hit {
    pub(super) time: Wall,
    /// The hits that must be left for it.
    pub(super) needed: u64,
    /// The hits that it takes in the end.
    pub(super) cost: u64,
    /// How long it holds slots.
    pub(super) duration: Duration,
}

/// The demand on one counter.
pub(super) struct Demand {
    /// The most hits in one window, or in flight.
    pub(super) peak: u64,
    /// The smallest quota that denies no request; `u64::MAX` if a bucket's burst is too small.
    pub(super) needed: u64,
    state: State,
    /// The end, the estimate and the final cost of each running request with an open cost.
    running: BinaryHeap<Reverse<(Wall, u64, u64)>>,
    /// The sum of those estimates.
    held: u64,
}

enum State {
    Fixed {
        ends_at: Wall,
        hits: u64,
    },
    /// The second window counts as those of large quotas do.
    Sliding {
        exact: Runs,
        coarse: Runs,
        coarse_needed: u64,
    },
    Bucket {
        window: Runs,
        hull: Hull,
    },
    Slots {
        ends: BinaryHeap<Reverse<(Wall, u64)>>,
        held: u64,
    },
}

/// The hits of a sliding window, oldest first, with the times at which they expire.
#[derive(Default)]
struct Runs {
    runs: VecDeque<(u64, u64)>,
    hits: u64,
}

/// The times from which a token bucket can run empty, each with the hits before it. The interval
/// that needs the highest rate starts at a point of their lower convex hull.
#[derive(Default)]
struct Hull {
    points: VecDeque<(u64, u64)>,
    hits: u64,
}

impl Demand {
    pub(super) fn new(quota: &Quota) -> Self {
        let state = match quota.algorithm {
            Algorithm::FixedWindow => State::Fixed { ends_at: Wall::default(), hits: 0 },
            Algorithm::SlidingWindow => {
                State::Sliding { exact: Runs::default(), coarse: Runs::default(), coarse_needed: 0 }
            }
            Algorithm::TokenBucket { .. } => {
                State::Bucket { window: Runs::default(), hull: Hull::default() }
            }
            Algorithm::Concurrent => State::Slots { ends: BinaryHeap::new(), held: 0 },
        };
        Self { peak: 0, needed: 0, state, running: BinaryHeap::new(), held: 0 }
    }

    /// Adds a request with a fixed cost.
    pub(super) fn add(&mut self, quota: &Quota, hit: Hit) {
        self.settle(quota, hit.time);
        let beside = if hit.needed > 0 { self.held } else { 0 };
        self.count(quota, Hit { needed: hit.needed.saturating_add(beside), ..hit });
    }

    /// Adds a request that holds its estimate until it ends, and pays its cost only then.
    pub(super) fn hold(&mut self, quota: &Quota, hit: Hit) {
        self.add(quota, Hit { cost: 0, ..hit });
        self.running.push(Reverse((hit.time.plus(hit.duration), hit.needed, hit.cost)));
        self.held = self.held.saturating_add(hit.needed);
    }

    /// Counts the costs of the requests that have ended by `now`.
    pub(super) fn settle(&mut self, quota: &Quota, now: Wall) {
        while let Some(&Reverse((time, estimate, cost))) = self.running.peek()
            && time <= now
        {
            self.running.pop();
            self.held = self.held.saturating_sub(estimate);
            // A cost above the quota is charged all the same, but it starts a penalty.
            let needed = if quota.penalty.is_some() { cost } else { 0 };
            self.count(quota, Hit { time, needed, cost, duration: Duration::ZERO });
        }
    }

    fn count(&mut self, quota: &Quota, hit: Hit) {
        let (now, length) = (hit.time.as_nanos(), quota.window.nanos());
        let (before, needed) = match &mut self.state {
            State::Fixed { ends_at, hits } => {
                if hit.time >= *ends_at && !quota.window.is_endless() {
                    (*ends_at, *hits) = (quota.window_at(hit.time).end, 0);
                }
                let before = std::mem::replace(hits, hits.saturating_add(hit.cost));
                (before, before.saturating_add(hit.needed))
            }
            State::Sliding { exact, coarse, coarse_needed } => {
                let before = exact.add(now, length, hit.cost, false);
                let coarse_before = coarse.add(now, length, hit.cost, true);
                if hit.needed > 0 {
                    *coarse_needed = (*coarse_needed).max(coarse_before.saturating_add(hit.needed));
                }
                match self.needed.max(before.saturating_add(hit.needed)) {
                    needed @ ..=EXACT_LIMIT_MAX => (before, needed),
                    _ => (before, *coarse_needed),
                }
            }
            State::Bucket { window, hull } => {
                (window.add(now, length, hit.cost, false), hull.add(quota, hit, self.needed))
            }
            State::Slots { ends, held } => {
                while let Some(&Reverse((end, slots))) = ends.peek()
                    && end <= hit.time
                {
                    ends.pop();
                    *held = held.saturating_sub(slots);
                }
                ends.push(Reverse((hit.time.plus(hit.duration), hit.cost)));
                let before = std::mem::replace(held, held.saturating_add(hit.cost));
                (before, *held)
            }
        };
        self.peak = self.peak.max(before.saturating_add(hit.cost));
        if hit.needed > 0 {
            self.needed = self.needed.max(needed);
        }
    }
}

impl Runs {
    /// Adds hits, and returns those that were in the window before.
    fn add(&mut self, now: u64, length: u64, hits: u64, is_coarse: bool) -> u64 {
        while let Some((_, expired)) = self.runs.pop_front_if(|(until, _)| *until <= now) {
            self.hits = self.hits.saturating_sub(expired);
        }
        let part = length.div_ceil(SUB_WINDOWS).max(1);
        let at =
            if is_coarse || self.runs.len() >= RUNS_MAX { (now / part + 1) * part } else { now };
        let until = at.saturating_add(length);
        match self.runs.back_mut() {
            _ if hits == 0 => {}
            Some((last, sum)) if *last >= until => *sum = sum.saturating_add(hits),
            _ => self.runs.push_back((until, hits)),
        }
        let before = self.hits;
        self.hits = before.saturating_add(hits);
        before
    }
}

impl Hull {
    /// Adds a hit, and returns the smallest rate from `rate` on that admits it too.
    fn add(&mut self, quota: &Quota, hit: Hit, rate: u64) -> u64 {
        let now = hit.time.as_nanos();
        self.push(now);
        let hits = self.hits.saturating_add(hit.needed);
        self.hits = self.hits.saturating_add(hit.cost);
        if hit.needed == 0 {
            return rate;
        }
        let wait = match quota.excess {
            Excess::Queue { millis } => saturating_nanos(Duration::from_millis(millis.into())),
            _ => 0,
        };
        let refills = |rate: u64, hits: u64, nanos: u64| {
            u128::from(hits) * u128::from(quota.window.nanos())
                <= u128::from(nanos) * u128::from(rate)
        };
        // Unless the file sets it, the burst grows with the rate.
        let burst = |rate| if quota.burst() == quota.limit { rate } else { quota.burst() };
        let fits = |rate: u64, &(start, before): &(u64, u64)| {
            let excess = (hits - before).saturating_sub(burst(rate));
            hit.needed <= burst(rate) && refills(rate, excess, now - start + wait)
        };
        let mut rate = rate.max(1);
        loop {
            // A start from which the bucket is full again by the next one stays so at any higher rate.
            while let (Some(first), Some(next)) = (self.points.front(), self.points.get(1))
                && refills(rate, next.1 - first.1, next.0 - first.0)
            {
                self.points.pop_front();
            }
            let Some(first) = self.points.front().filter(|it| rate < u64::MAX && !fits(rate, it))
            else {
                return rate;
            };
            rate = smallest(rate, |rate| fits(rate, first));
        }
    }

    fn push(&mut self, now: u64) {
        if self.points.back().is_some_and(|(time, _)| *time == now) {
            return;
        }
        let area = |width: u64, height: u64| u128::from(width) * u128::from(height);
        while let (Some(first), Some(last)) = (self.points.iter().nth_back(1), self.points.back())
            && area(now - first.0, last.1 - first.1) >= area(last.0 - first.0, self.hits - first.1)
        {
            self.points.pop_back();
        }
        self.points.push_back((now, self.hits));
    }
}

/// The smallest number above `low` that fits, or `u64::MAX` if no quota does.
fn smallest(mut low: u64, fits: impl Fn(u64) -> bool) -> u64 {
    let mut high = if fits(low + 1) { low + 1 } else { HITS_MAX };
    if !fits(high) {
        return u64::MAX;
    }
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if fits(middle) { high = middle } else { low = middle }
    }
    high
}

#[cfg(test)]
#[path = "demand_tests.rs"]
mod tests;
