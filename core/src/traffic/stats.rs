//! Per-interval counters for two versions of a service, summed and exchanged by edges.
//!
//! They only grow and never overflow. Who counts, and what counts as an error, is the edge's
//! business.

use std::time::Duration;

use super::canary_clients::ClientStats;
use super::verdict::Share;
use crate::time::saturating_nanos;

/// Response latency, in buckets that grow by a fifth, from a millisecond to a minute.
///
/// The bounds are fixed for ever: nodes of several versions exchange the counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; Self::BUCKETS],
}

impl Histogram {
    /// One bucket for each bound, and one for longer durations.
    pub const BUCKETS: usize = 4 * 16 + 2;

    /// The bounds between one power of two and the next, in microseconds: four steps of 2^(1/4).
    const STEPS: [u64; 4] = [1_000, 1_189, 1_414, 1_682];

    /// The longest time that a bucket holds; none for the last bucket.
    pub fn bound(bucket: usize) -> Option<Duration> {
        (bucket < Self::BUCKETS - 1)
            .then(|| Duration::from_micros(Self::STEPS[bucket % 4] << (bucket / 4)))
    }

    /// The bucket index for a latency, for callers with their own counters.
    pub fn bucket(latency: Duration) -> usize {
        let millis = saturating_nanos(latency).div_ceil(1_000_000);
        let doublings = u64::BITS - millis.saturating_sub(1).leading_zeros();
        let bucket = (4 * doublings as usize).min(Self::BUCKETS - 1);
        // The buckets before it end between two powers of two.
        let holds = |bucket: &usize| Self::bound(*bucket).is_some_and(|bound| latency <= bound);
        (bucket.saturating_sub(3)..bucket).find(holds).unwrap_or(bucket)
    }

    /// Records a response.
    pub fn record(&mut self, latency: Duration) {
        if let Some(count) = self.counts.get_mut(Self::bucket(latency)) {
            *count = count.saturating_add(1);
        }
    }

    /// Merges another histogram.
    pub fn add(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(&other.counts) {
            *count = count.saturating_add(*more);
        }
    }

    /// A quantile, as a bucket bound; 0.5 is the median. `None` if empty; capped at about a minute.
    pub fn quantile(&self, part: f64) -> Option<Duration> {
        let total = self.total();
        let rank = ((total as f64 * part).ceil() as u64).clamp(1, total.max(1));
        let mut within = 0_u64;
        let bucket = self.counts.iter().position(|count| {
            within = within.saturating_add(*count);
            within >= rank
        })?;
        Self::bound(bucket.min(Self::BUCKETS - 2))
    }

    /// The count of each bucket, fastest first.
    pub fn counts(&self) -> &[u64; Self::BUCKETS] {
        &self.counts
    }

    /// Builds a histogram from counts. Missing buckets are empty; extra ones are added to the last.
    pub fn from_counts(counts: &[u64]) -> Self {
        let mut histogram = Self::default();
        for (bucket, more) in counts.iter().enumerate() {
            if let Some(count) = histogram.counts.get_mut(bucket.min(Self::BUCKETS - 1)) {
                *count = count.saturating_add(*more);
            }
        }
        histogram
    }

    /// The total count.
    pub(super) fn total(&self) -> u64 {
        self.counts.iter().fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// The count beyond this bucket.
    pub(super) fn slower_than(&self, bucket: usize) -> u64 {
        self.counts.iter().skip(bucket + 1).fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// The share of responses beyond this bucket.
    pub(super) fn slow_share(&self, bucket: usize) -> Share {
        Share::new(self.slower_than(bucket), self.total())
    }

    fn subtract(&mut self, other: &Self) {
        for (count, less) in self.counts.iter_mut().zip(&other.counts) {
            *count = count.saturating_sub(*less);
        }
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Self { counts: [0; Self::BUCKETS] }
    }
}

/// One version's stats.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionStats {
    /// Requests that have ended.
    pub requests: u64,
    /// Requests that failed through the version's fault.
    pub errors: u64,
    /// Requests that the version refused, as with a 4xx: mostly, but not always, through the
    /// client's fault.
    pub refusals: u64,
    /// Requests that succeeded only after a failed attempt.
    pub retries: u64,
    /// The requests in `duration` whose client gave up before the end of the response.
    pub abandoned: u64,
    /// The time to the response head.
    pub latency: Histogram,
    /// The time to the end of the response, or so far for a request in flight.
    ///
    /// It has only requests that began in this interval. Older streams were divided by another
    /// weight, and would count against the version that had more of them.
    pub duration: Histogram,
}

impl VersionStats {
    /// The share of requests that failed.
    pub fn error_share(&self) -> Share {
        Share::new(self.errors, self.requests)
    }

    /// The share of requests that were refused.
    pub(super) fn refusal_share(&self) -> Share {
        Share::new(self.refusals, self.requests)
    }

    /// The share of requests that needed a retry.
    pub(super) fn retry_share(&self) -> Share {
        Share::new(self.retries, self.requests)
    }

    /// The share of requests whose client gave up.
    pub(super) fn abandoned_share(&self) -> Share {
        Share::new(self.abandoned, self.duration.total())
    }

    /// Adds what another edge or interval counted.
    pub fn add(&mut self, other: &Self) {
        self.combine_counters(other, u64::saturating_add);
        self.latency.add(&other.latency);
        self.duration.add(&other.duration);
    }

    /// Takes out a part of the requests.
    pub(super) fn subtract(&mut self, part: &Self) {
        self.combine_counters(part, u64::saturating_sub);
        self.latency.subtract(&part.latency);
        self.duration.subtract(&part.duration);
    }

    fn combine_counters(&mut self, other: &Self, combine: fn(u64, u64) -> u64) {
        self.requests = combine(self.requests, other.requests);
        self.errors = combine(self.errors, other.errors);
        self.refusals = combine(self.refusals, other.refusals);
        self.retries = combine(self.retries, other.retries);
        self.abandoned = combine(self.abandoned, other.abandoned);
    }
}

/// Both versions' stats for the same interval.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IntervalStats {
    /// The version that served everybody before.
    pub stable: VersionStats,
    /// The new version.
    pub canary: VersionStats,
    /// The part of the few clients that could decide a verdict alone.
    pub clients: Vec<ClientStats>,
}

impl IntervalStats {
    /// Creates stats that single out no client.
    pub const fn new(stable: VersionStats, canary: VersionStats) -> Self {
        Self { stable, canary, clients: Vec::new() }
    }

    /// Adds what another edge or interval counted.
    pub fn add(&mut self, other: &Self) {
        self.stable.add(&other.stable);
        self.canary.add(&other.canary);
        for client in &other.clients {
            self.add_client(client);
        }
    }
}

#[cfg(test)]
#[path = "stats_tests.rs"]
mod tests;
