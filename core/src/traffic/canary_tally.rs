//! Counts an edge's requests to the two versions of a rollout, in total and by client.
//!
//! Memory is bounded: the Space-Saving algorithm (Metwally, Agrawal and El Abbadi 2005) keeps the
//! clients with the most requests, and a bad request weighs more than a good one.

use std::time::Duration;

use super::canary_analysis::{SLOW_QUANTILE, SlowBuckets};
use super::canary_clients::{ClientId, ClientStats};
use super::stats::{Histogram, IntervalStats, VersionStats};

/// Clients tracked for each version. With [`BAD_WEIGHT`], this finds a client whose bad requests
/// are 0.5 % of the version's, even if a tenth of all requests are slow.
const CLIENTS_MAX: usize = 32;

/// The weight of a request that is slow or unsuccessful.
const BAD_WEIGHT: u64 = 16;

/// The threshold for slow requests is updated once in this many requests.
const THRESHOLD_PERIOD: u64 = 256;

/// How a request ended, as its client would judge it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestResult {
    /// The request succeeded, or is still in flight.
    Success,
    /// The request succeeded after a failed attempt.
    Retried,
    /// The version refused it, as with a 4xx.
    Refused,
    /// The client gave up before the end of the response.
    Abandoned,
    /// The version failed.
    Error,
}

/// One request to a version.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    /// The sender.
    pub client: ClientId,
    /// Whether the canary got the request.
    pub is_canary: bool,
    /// The result.
    pub result: RequestResult,
    /// The time to the response head; `None` for a request in flight.
    pub latency: Option<Duration>,
    /// The time to the end of the response; `None` if the request began before this tally.
    pub duration: Option<Duration>,
}

/// The requests that one edge has seen in one interval.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    stable: VersionTally,
    canary: VersionTally,
    observations: u64,
    /// The latency and the duration beyond which a request is slow.
    slow: [Duration; 2],
}

#[derive(Clone, Debug, Default)]
struct VersionTally {
    total: VersionStats,
    /// The tracked clients with their weights; apart from `parts`, so that a search reads little.
    weights: Vec<(ClientId, u64)>,
    /// The stats of each of `weights`.
    parts: Vec<VersionStats>,
}

impl Tally {
    /// Counts a request.
    pub fn record(&mut self, observation: &Observation) {
        self.observations += 1;
        if self.observations.is_power_of_two() || self.observations.is_multiple_of(THRESHOLD_PERIOD)
        {
            let VersionStats { latency, duration, .. } = &self.stable.total;
            self.slow = [latency, duration].map(|stable| {
                let bucket = SlowBuckets::new(stable, SLOW_QUANTILE).tolerated;
                Histogram::bound(bucket).unwrap_or(Duration::MAX)
            });
        }
        let is_bad = observation.result != RequestResult::Success
            || observation.latency > Some(self.slow[0])
            || observation.duration > Some(self.slow[1]);
        let version = if observation.is_canary { &mut self.canary } else { &mut self.stable };
        count(&mut version.total, observation);
        if let Some(part) = version.track(observation.client, if is_bad { BAD_WEIGHT } else { 1 }) {
            count(part, observation);
        }
    }

    /// The stats so far, with every tracked client.
    pub fn stats(&self) -> IntervalStats {
        let mut stats = IntervalStats::new(self.stable.total.clone(), self.canary.total.clone());
        let none = VersionStats::default;
        for (id, stable) in self.stable.clients() {
            stats.add_client(&ClientStats { id, stable, canary: none() });
        }
        for (id, canary) in self.canary.clients() {
            stats.add_client(&ClientStats { id, stable: none(), canary });
        }
        stats
    }
}

impl VersionTally {
    /// Adds weight to a client and returns its stats. A new client replaces the lightest one and
    /// inherits its weight, which bounds what the client may have had before.
    fn track(&mut self, client: ClientId, weight: u64) -> Option<&mut VersionStats> {
        let known = self.weights.iter().position(|(id, _)| *id == client);
        let at = match known {
            Some(at) => at,
            None if self.weights.len() < CLIENTS_MAX => {
                self.weights.push((client, 0));
                self.parts.push(VersionStats::default());
                self.parts.len() - 1
            }
            None => {
                let (at, _) = self.weights.iter().enumerate().min_by_key(|(_, one)| one.1)?;
                *self.parts.get_mut(at)? = VersionStats::default();
                at
            }
        };
        let entry = self.weights.get_mut(at)?;
        *entry = (client, entry.1.saturating_add(weight));
        self.parts.get_mut(at)
    }

    fn clients(&self) -> impl Iterator<Item = (ClientId, VersionStats)> {
        self.weights.iter().map(|(id, _)| *id).zip(self.parts.iter().cloned())
    }
}

fn count(stats: &mut VersionStats, observation: &Observation) {
    let is = |result| u64::from(observation.result == result);
    if let Some(latency) = observation.latency {
        stats.requests += 1;
        stats.errors += is(RequestResult::Error);
        stats.refusals += is(RequestResult::Refused);
        stats.retries += is(RequestResult::Retried);
        stats.latency.record(latency);
    }
    if let Some(duration) = observation.duration {
        stats.abandoned += is(RequestResult::Abandoned);
        stats.duration.record(duration);
    }
}
