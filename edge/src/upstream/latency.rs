//! An endpoint's peak-EWMA latency, shared by all cores. A lost update only delays the estimate.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tollgate_core::time::Monotonic;

/// The decay time in nanoseconds: after it, a third of a sample remains.
const DECAY_NANOS: f64 = 10e9;

/// An average that jumps to each higher sample.
#[derive(Debug, Default)]
pub(super) struct Latency {
    /// Nanoseconds, as `f64` bits; zero before the first sample.
    nanos: AtomicU64,
    /// The time of the last sample.
    updated_at: AtomicU64,
    /// Whether the estimate comes from a bad result. The next success then replaces it.
    is_penalty: AtomicBool,
}

impl Latency {
    fn nanos(&self) -> f64 {
        f64::from_bits(self.nanos.load(Relaxed))
    }

    /// Whether there is a sample.
    pub(super) fn is_known(&self) -> bool {
        self.nanos.load(Relaxed) != 0
    }

    /// Whether the estimate comes from a bad result that is older than `length`.
    pub(super) fn has_served_penalty(&self, length: Duration, now: Monotonic) -> bool {
        self.is_penalty.load(Relaxed)
            && now.since(Monotonic::from_nanos(self.updated_at.load(Relaxed))) > length
    }

    /// The estimate in nanoseconds, beside that of another endpoint. An old estimate fades into the
    /// other one and not into zero, or an endpoint that stopped responding would look fastest.
    pub(super) fn beside(&self, other: &Self, is_idle: bool) -> f64 {
        let (own, others) = (self.nanos(), other.nanos());
        if is_idle && own < others {
            return own;
        }
        let weight = self.weight(other.updated_at.load(Relaxed));
        own * weight + others * (1.0 - weight)
    }

    /// The remaining weight of the last sample, from 0 to 1.
    fn weight(&self, now_nanos: u64) -> f64 {
        let since = now_nanos.saturating_sub(self.updated_at.load(Relaxed));
        (-(since as f64) / DECAY_NANOS).exp()
    }

    /// Adds the latency of a successful response.
    pub(super) fn observe(&self, elapsed: Duration, now: Monotonic) {
        let (elapsed, before) = (elapsed.as_nanos() as f64, self.nanos());
        if elapsed > before || self.is_penalty.load(Relaxed) {
            self.is_penalty.store(false, Relaxed);
            return self.set(elapsed, now);
        }
        let weight = self.weight(now.as_nanos());
        self.set(before * weight + elapsed * (1.0 - weight), now);
    }

    /// Adds a time that can only raise the estimate: a quick error is not a quick response.
    pub(super) fn raise(&self, elapsed: Duration, now: Monotonic) {
        let elapsed = elapsed.as_nanos() as f64;
        if elapsed > self.nanos() * self.weight(now.as_nanos()) {
            self.is_penalty.store(true, Relaxed);
            self.set(elapsed, now);
        }
    }

    pub(super) fn reset(&self) {
        self.nanos.store(0, Relaxed);
    }

    fn set(&self, nanos: f64, now: Monotonic) {
        self.nanos.store(nanos.to_bits(), Relaxed);
        self.updated_at.store(now.as_nanos(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Monotonic {
        Monotonic::from_nanos(seconds * 1_000_000_000)
    }

    fn measured(millis: u64, seconds: u64) -> Latency {
        let latency = Latency::default();
        latency.observe(Duration::from_millis(millis), at(seconds));
        latency
    }

    #[test]
    fn latency_peaks_instantly_and_decays() {
        let latency = measured(1, 1);
        latency.observe(Duration::from_millis(100), at(1));
        assert!(latency.nanos() >= 100e6);
        latency.observe(Duration::from_millis(1), at(11));
        assert!((30e6..45e6).contains(&latency.nanos()), "{}", latency.nanos());
    }

    #[test]
    fn quick_errors_lower_nothing() {
        let latency = measured(100, 1);
        latency.raise(Duration::from_millis(1), at(11));
        assert!(latency.nanos() >= 100e6);
    }

    #[test]
    fn old_estimate_fades_into_the_other() {
        let fresh = measured(20, 200);
        for old in [measured(1, 1), measured(5_000, 1)] {
            assert!((19e6..21e6).contains(&old.beside(&fresh, false)), "{old:?}");
        }
        assert!(measured(1, 1).beside(&fresh, true) <= 1e6, "nothing speaks against an idle one");
    }
}
