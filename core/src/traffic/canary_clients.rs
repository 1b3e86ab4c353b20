//! The part of single clients in a rollout's stats.
//!
//! Sticky assignment puts all requests of a client on one version, so they are not independent
//! samples: a client with a retry loop makes its version look broken. The analysis therefore also
//! looks at the stats without each influential client (a jackknife).

use std::hash::Hasher as _;

use siphasher::sip::SipHasher13;

use super::canary_analysis::{MEDIAN, SLOW_QUANTILE, SlowBuckets};
use super::stats::{Histogram, IntervalStats, VersionStats};
use super::verdict::Share;

/// The fewest requests of other clients that can confirm an error rate.
pub(super) const OTHER_REQUESTS_MIN: u64 = 10;

/// A client with this percentage of a version's requests dilutes the results of the others.
const DOMINANT_PERCENT: u64 = 10;

/// A client is influential only with more bad requests than this: one is an independent sample.
const EXCESS_MIN: f64 = 1.0;

/// The least excess as a share of its version's requests: a quarter of what the analysis tolerates.
const EXCESS_SHARE_MIN: f64 = 0.001_25;

/// A hash that stands for a client, equal on all edges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientId(pub u32);

impl ClientId {
    /// Hashes a client's key. `is_sticky` says that the route keeps this client on one version.
    ///
    /// Edges of several versions compare the result, so the hash is fixed.
    pub fn new(key: &[u8], is_sticky: bool) -> Self {
        let mut hasher = SipHasher13::new();
        hasher.write(key);
        Self(((hasher.finish() >> 33) as u32) << 1 | u32::from(is_sticky))
    }

    const fn is_sticky(self) -> bool {
        self.0 & 1 == 1
    }
}

/// One client's part of an interval. It may lack some of the client's first requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientStats {
    /// The client.
    pub id: ClientId,
    /// The client's requests to the stable version.
    pub stable: VersionStats,
    /// The client's requests to the canary.
    pub canary: VersionStats,
}

impl IntervalStats {
    /// The source of all requests, unless it is a sticky client: a load test, or a proxy that
    /// hides its clients. Its results count in full, since there is nobody else to go by.
    pub fn only_source(&self) -> Option<ClientId> {
        let has_all = |client: &&ClientStats| {
            client.canary.requests >= self.canary.requests
                && client.stable.requests >= self.stable.requests
        };
        self.clients.iter().filter(has_all).map(|client| client.id).find(|id| !id.is_sticky())
    }

    /// Whether one client sent all of the canary's requests.
    pub fn has_one_canary_client(&self) -> bool {
        self.clients.iter().any(|client| client.canary.requests >= self.canary.requests)
    }

    /// Keeps the client that stands out most in each measure of each version, the canary's first.
    pub fn retain_influential_clients(&mut self) {
        let mut ids = self.influential(|client| &client.canary, &self.canary, &self.stable);
        ids.extend(self.influential(|client| &client.stable, &self.stable, &self.canary));
        let rank = |client: &ClientStats| ids.iter().position(|id| *id == client.id);
        self.clients.retain(|client| rank(client).is_some());
        self.clients.sort_by_key(rank);
    }

    /// The clients that stand out in `version`, compared with the `other` version.
    fn influential(
        &self,
        part: fn(&ClientStats) -> &VersionStats,
        version: &VersionStats,
        other: &VersionStats,
    ) -> Vec<ClientId> {
        let slow = |all: &Histogram, quantile| SlowBuckets::new(all, quantile).tolerated;
        let late = slow(&self.stable.latency, SLOW_QUANTILE);
        let long = slow(&self.stable.duration, SLOW_QUANTILE);
        let above_median = slow(&self.stable.duration, MEDIAN);
        let measures: [&dyn Fn(&VersionStats) -> Share; 7] = [
            &VersionStats::error_share,
            &|stats| stats.latency.slow_share(late),
            &|stats| stats.duration.slow_share(long),
            &|stats| stats.duration.slow_share(above_median),
            &VersionStats::abandoned_share,
            &VersionStats::refusal_share,
            &VersionStats::retry_share,
        ];
        let worst = |measure: &dyn Fn(&VersionStats) -> Share| {
            let usual = measure(other).ratio();
            let excess = |client: &ClientStats| {
                let Share { part, requests } = measure(part(client));
                (part as f64 - requests as f64 * usual, client.id)
            };
            let (excess, id) =
                self.clients.iter().map(excess).max_by(|a, b| a.0.total_cmp(&b.0))?;
            let least = EXCESS_MIN.max(measure(version).requests as f64 * EXCESS_SHARE_MIN);
            (excess > least).then_some(id)
        };
        let is_dominant = |client: &&ClientStats| {
            let requests = part(client).requests;
            requests > 0 && Share::new(requests, version.requests).is_at_least(DOMINANT_PERCENT)
        };
        let busiest = self.clients.iter().max_by_key(|client| part(client).requests);
        let dominant = busiest.filter(is_dominant).map(|client| client.id);
        measures.into_iter().filter_map(worst).chain(dominant).collect()
    }

    /// The stats of all other clients.
    pub(super) fn without(&self, id: ClientId) -> Self {
        let mut rest = Self::new(self.stable.clone(), self.canary.clone());
        if let Some(client) = self.clients.iter().find(|client| client.id == id) {
            rest.stable.subtract(&client.stable);
            rest.canary.subtract(&client.canary);
        }
        rest
    }

    pub(super) fn add_client(&mut self, more: &ClientStats) {
        match self.clients.iter_mut().find(|client| client.id == more.id) {
            Some(client) => {
                client.stable.add(&more.stable);
                client.canary.add(&more.canary);
            }
            None => self.clients.push(more.clone()),
        }
    }
}
