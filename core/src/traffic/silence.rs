//! Evidence that an endpoint hangs: requests that their clients gave up on, with no response to any
//! request in between. One client proves nothing, since it chooses both its request and its wait.

use std::time::Duration;

use arrayvec::ArrayVec;

use crate::time::Monotonic;

/// Distinct clients that count as many.
const CLIENTS_MIN: usize = 3;

/// The least time from the first abandoned request to the last. A failing load balancer in front
/// drops many clients in one instant.
const SPAN_MIN: Duration = Duration::from_secs(1);

/// The distinct clients behind a run of bad results, as hashes.
#[derive(Clone, Debug, Default)]
pub struct Witnesses(ArrayVec<u64, CLIENTS_MIN>);

impl Witnesses {
    /// Adds a client.
    pub fn add(&mut self, client: u64) {
        if !self.are_many() && !self.0.contains(&client) {
            self.0.push(client);
        }
    }

    /// Whether enough clients agree.
    pub const fn are_many(&self) -> bool {
        self.0.is_full()
    }
}

/// The abandoned requests since the last response.
#[derive(Clone, Debug, Default)]
pub(super) struct Silence {
    requests: u32,
    since: Monotonic,
    clients: Witnesses,
}

impl Silence {
    pub(super) const fn is_empty(&self) -> bool {
        self.requests == 0
    }

    /// Adds an abandoned request. Returns the number of requests, once many clients agree.
    pub(super) fn add(&mut self, client: u64, now: Monotonic) -> Option<u32> {
        if self.is_empty() {
            self.since = now;
        }
        self.requests = self.requests.saturating_add(1);
        self.clients.add(client);
        (self.clients.are_many() && now.since(self.since) >= SPAN_MIN).then_some(self.requests)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Breaker, BreakerConfig, Cause, HalfOpen, Outcome, State};
    use super::*;

    const OPEN: Duration = Duration::from_secs(30);

    const fn at(millis: u64) -> Monotonic {
        Monotonic::from_nanos(millis * 1_000_000)
    }

    /// A breaker after these outcomes, `step` milliseconds apart.
    fn after(outcomes: impl IntoIterator<Item = Outcome>, step: u64) -> Breaker {
        let half_open = HalfOpen::OneProbe { lease: OPEN };
        let config = BreakerConfig {
            failures: 5,
            rate: None,
            open: OPEN,
            open_max: OPEN,
            half_open,
            statuses: None,
        };
        let mut breaker = Breaker::new(config);
        let permit = breaker.admit(at(0), 0.0).unwrap();
        for (number, outcome) in (0..).zip(outcomes) {
            breaker.record(permit, outcome, at(number * step), 0.0);
        }
        breaker
    }

    fn abandoned(clients: u64) -> impl Iterator<Item = Outcome> {
        (0..clients).cycle().map(|client| Outcome::Abandoned { client })
    }

    #[test]
    fn many_clients_open_the_breaker() {
        assert_eq!(after(abandoned(3).take(4), 500).cause(), None);
        assert_eq!(after(abandoned(3).take(5), 500).cause(), Some(Cause::Abandoned));
    }

    #[test]
    fn few_clients_never_open_it() {
        assert_eq!(after(abandoned(2).take(100), 500).cause(), None);
    }

    #[test]
    fn simultaneous_disconnects_never_open_it() {
        assert_eq!(after(abandoned(100).take(100), 1).cause(), None);
    }

    #[test]
    fn any_response_ends_the_silence() {
        for response in [Outcome::Success, Outcome::Started, Outcome::Error] {
            let outcomes = abandoned(3).take(4).chain([response]).chain(abandoned(3).take(4));
            assert_eq!(after(outcomes, 500).cause(), None, "{response:?}");
        }
    }

    #[test]
    fn abandoned_probe_repeats_the_open_time() {
        let mut breaker = after(abandoned(3).take(5), 500);
        let probe = breaker.admit(at(40_000), 0.0).unwrap();
        breaker.record(probe, Outcome::Abandoned { client: 0 }, at(42_000), 0.0);
        assert_eq!(breaker.state(at(71_999)), State::Open);
        assert_eq!(breaker.state(at(72_000)), State::HalfOpen);
    }
}
