//! An edge's local emergency brake: it cuts off a broken canary within seconds, while the cluster's
//! verdict takes an interval.
//!
//! The comparison is minimal; [`super::rollout`] decides on the actual rollback.

use std::collections::VecDeque;
use std::time::Duration;

use super::canary_clients::{ClientId, OTHER_REQUESTS_MIN};
use super::stats::{IntervalStats, VersionStats};
use super::verdict::Share;
use crate::time::Monotonic;

/// How far back an edge looks.
const WINDOW: Duration = Duration::from_secs(10);

/// Minimum requests of a version in the window for a meaningful rate.
const REQUESTS_MIN: u64 = 20;

/// Multiplies the stable version's rate when abandoned requests count. A high rate of these can be
/// normal, and chance would then halve or double it now and then.
const ABANDONED_MARGIN: f64 = 5.0;

/// Samples retained: twice what one per second needs.
const SAMPLES_MAX: usize = 20;

/// Watches the requests completed at this edge.
///
/// It does not latch. After braking, the canary gets no traffic to observe, so the edge must keep
/// braking until it has a newer rollout record.
#[derive(Debug, Default)]
pub struct EmergencyBrake {
    /// Cumulative counts at the latest samples.
    samples: VecDeque<(Monotonic, Counts)>,
    /// The stable version's error rate when it last had enough requests.
    baseline: f64,
}

impl EmergencyBrake {
    /// True when of the last ten seconds' requests half of the canary's or more were errors, and
    /// the stable version's share of errors is below half of that.
    ///
    /// A stable version that has next to no requests any more counts as it did when it had them.
    /// This cannot tell a broken version from a broken dependency; but where the old one did well,
    /// it gets the benefit of that doubt.
    ///
    /// Abandoned requests count as errors only beside a stable version that has requests, because
    /// clients end most streams that way. Leaving out any one client must not change the result.
    ///
    /// `total` is cumulative and may restart from zero. Meant to be called once a second.
    pub fn observe(&mut self, now: Monotonic, total: &IntervalStats) -> bool {
        let source = total.only_source();
        let total = Counts::from_stats(total);
        if self.samples.back().is_some_and(|(_, last)| total.is_before(last)) {
            self.samples.clear();
            self.samples.push_back((now, Counts::default()));
        }
        while self.samples.len() >= SAMPLES_MAX
            || self.samples.front().is_some_and(|(at, _)| now.since(*at) > WINDOW)
        {
            self.samples.pop_front();
        }
        let mut recent = total.since(self.samples.front().map_or(&total, |(_, first)| first));
        self.samples.push_back((now, total));
        recent.clients.retain(|(id, _)| Some(*id) != source);
        self.baseline = rate(recent.stable.errors).unwrap_or(self.baseline);
        let stable_failures = rate(recent.stable.combined()).map(|rate| rate * ABANDONED_MARGIN);
        recent.is_broken(|counts| counts.errors, self.baseline)
            || stable_failures.is_some_and(|stable| recent.is_broken(Failures::combined, stable))
    }
}

/// The counts of both versions.
#[derive(Clone, Debug, Default)]
struct Counts {
    canary: Failures,
    stable: Failures,
    /// The part of single clients in the canary's counts.
    clients: Vec<(ClientId, Failures)>,
}

impl Counts {
    fn from_stats(stats: &IntervalStats) -> Self {
        let clients = stats.clients.iter().filter(|client| client.canary.requests > 0);
        Self {
            canary: Failures::from_stats(&stats.canary),
            stable: Failures::from_stats(&stats.stable),
            clients: clients.map(|one| (one.id, Failures::from_stats(&one.canary))).collect(),
        }
    }

    /// Whether a counter has restarted since the earlier sample.
    fn is_before(&self, earlier: &Self) -> bool {
        self.canary.is_before(earlier.canary) || self.stable.is_before(earlier.stable)
    }

    fn since(&self, earlier: &Self) -> Self {
        let client = |&(id, now): &(ClientId, Failures)| {
            // A client's counts restart when the tally drops it and finds it again.
            let then = earlier.clients.iter().find(|then| then.0 == id && !now.is_before(then.1));
            (id, then.map_or(now, |then| now.minus(then.1)))
        };
        Self {
            canary: self.canary.minus(earlier.canary),
            stable: self.stable.minus(earlier.stable),
            clients: self.clients.iter().map(client).collect(),
        }
    }

    /// Whether the canary's `share` is far above the stable rate, also without any one client.
    fn is_broken(&self, share: fn(Failures) -> Share, stable: f64) -> bool {
        let is_high = |share: Share| share.is_at_least(50) && stable < share.ratio() / 2.0;
        let others_fail = |(_, client): &(ClientId, Failures)| {
            let others = share(self.canary.minus(*client));
            others.requests >= OTHER_REQUESTS_MIN && is_high(others)
        };
        let all = share(self.canary);
        all.requests >= REQUESTS_MIN && is_high(all) && self.clients.iter().all(others_fail)
    }
}

/// The unsuccessful requests of a version or a client.
#[derive(Clone, Copy, Debug, Default)]
struct Failures {
    errors: Share,
    abandoned: Share,
}

impl Failures {
    fn from_stats(stats: &VersionStats) -> Self {
        Self { errors: stats.error_share(), abandoned: stats.abandoned_share() }
    }

    /// The errors and the abandoned requests together.
    fn combined(self) -> Share {
        Share::new(self.errors.part.saturating_add(self.abandoned.part), self.abandoned.requests)
    }

    const fn is_before(self, earlier: Self) -> bool {
        self.errors.requests < earlier.errors.requests
    }

    fn minus(self, part: Self) -> Self {
        let minus = |all: Share, part: Share| {
            let requests = all.requests.saturating_sub(part.requests);
            Share::new(all.part.saturating_sub(part.part), requests)
        };
        Self {
            errors: minus(self.errors, part.errors),
            abandoned: minus(self.abandoned, part.abandoned),
        }
    }
}

/// The rate of errors, if there are enough requests.
fn rate(errors: Share) -> Option<f64> {
    (errors.requests >= REQUESTS_MIN).then(|| errors.ratio())
}

#[cfg(test)]
#[path = "emergency_brake_tests.rs"]
mod tests;
