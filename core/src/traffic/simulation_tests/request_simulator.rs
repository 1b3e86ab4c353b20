//! A seeded simulation of single requests, with their clients, the edges' tallies and brakes.
//!
//! It is slower than [`super::simulator`], but shows what depends on who sent a request and on when
//! it ends.

use std::time::Duration;

use super::simulator::Rng;
use crate::time::Monotonic;
use crate::traffic::{
    CanaryVerdict, ClientId, EmergencyBrake, IntervalStats, Observation, Phase, Plan,
    RequestResult, Rollout, Tally, Weight,
};

/// Requests in a second, over all edges.
const RATE: u32 = 200;

/// The simulated time, in which a good version gets all requests despite some holds.
const SECONDS_MAX: u64 = 24;

/// The client that a scenario singles out. It belongs to the canary at any weight, and the next
/// one only at 100 %.
pub(super) const ON_CANARY: u32 = 0;
pub(super) const ON_STABLE: u32 = 99;

/// A request, as a version sees it.
pub(super) struct Request {
    pub(super) client: u32,
    pub(super) is_canary: bool,
    pub(super) weight: Weight,
    /// Uniform between zero and one.
    pub(super) chance: f64,
}

/// A version's response, with its times in milliseconds.
#[derive(Clone, Copy)]
pub(super) struct Response {
    pub(super) result: RequestResult,
    pub(super) head: u64,
    pub(super) end: u64,
}

/// The senders of the requests.
#[derive(Clone, Copy)]
pub(super) enum Clients {
    /// Many sticky users.
    Many,
    /// The same, but this one sends this share of the requests.
    WithHeavy(u32, f64),
    /// One address, on a route without sticky users.
    LoadTest,
}

#[derive(Default)]
struct Edge {
    tally: Tally,
    brake: EmergencyBrake,
    /// The requests in flight, with their start and their epoch.
    in_flight: Vec<(Duration, u64, Observation)>,
}

impl Edge {
    /// Counts the requests that have ended, and returns the edge's report and whether it brakes.
    fn report(&mut self, now: Duration, epoch: u64) -> (IntervalStats, bool) {
        let has_ended =
            |one: &mut (Duration, u64, Observation)| one.2.duration <= Some(now - one.0);
        for (_, begun, observation) in self.in_flight.extract_if(.., has_ended) {
            let duration = observation.duration.filter(|_| begun == epoch);
            self.tally.record(&Observation { duration, ..observation });
        }
        let at = Monotonic::from_nanos(0).plus(now);
        let is_braked = self.brake.observe(at, &self.tally.stats());
        let mut tally = self.tally.clone();
        for (started, _, observation) in self.in_flight.iter().filter(|one| one.1 == epoch) {
            let (result, duration) = (RequestResult::Success, Some(now - *started));
            tally.record(&Observation { result, latency: None, duration, ..*observation });
        }
        let mut stats = tally.stats();
        stats.retain_influential_clients();
        (stats, is_braked)
    }
}

/// Runs a rollout on two edges, and returns its last record.
pub(super) fn run(seed: u64, clients: Clients, respond: &dyn Fn(&Request) -> Response) -> Rollout {
    let steps = [25.0, 50.0, 100.0].map(|percent| Weight::from_percent(percent).unwrap());
    let interval = Duration::from_secs(2);
    let plan = Plan { steps: steps.into(), interval, requests_min: 50, is_dry_run: false };
    let (mut rng, mut edges) = (Rng(seed), <[Edge; 2]>::default());
    let (mut rollout, mut since) = (Rollout::start(&plan, 1), Duration::ZERO);
    for second in (0..SECONDS_MAX).map(Duration::from_secs) {
        for number in 0..RATE {
            let observation = observe(&mut rng, clients, rollout.weight, respond);
            let started = second + Duration::from_secs(1) * number / RATE;
            edges[number as usize % 2].in_flight.push((started, rollout.epoch, observation));
        }
        let (now, mut stats) = (second + Duration::from_secs(1), IntervalStats::default());
        for edge in &mut edges {
            let (report, is_braked) = edge.report(now, rollout.epoch);
            if is_braked {
                return rollout.rolled_back();
            }
            stats.add(&report);
        }
        stats.retain_influential_clients();
        let verdict = if now - since < interval {
            CanaryVerdict::Wait
        } else {
            rollout.evaluate(&plan, &stats)
        };
        if let Some(next) = rollout.apply_verdict(&plan, &verdict, stats) {
            (rollout, since) = (next, now);
            edges.iter_mut().for_each(|edge| edge.tally = Tally::default());
        }
        if rollout.phase != Phase::Progressing {
            break;
        }
    }
    rollout
}

/// Draws one request and its response.
fn observe(
    rng: &mut Rng,
    clients: Clients,
    weight: Weight,
    respond: &dyn Fn(&Request) -> Response,
) -> Observation {
    let anyone = 100 + (rng.next() % 100_000) as u32;
    let (client, place) = match clients {
        Clients::WithHeavy(client, share) if rng.unit() < share => (client, client),
        Clients::Many | Clients::WithHeavy(..) => (anyone, anyone % 100),
        Clients::LoadTest => (ON_CANARY, anyone % 100),
    };
    let is_canary = place * 100 < u32::from(weight.basis_points());
    let response = respond(&Request { client, is_canary, weight, chance: rng.unit() });
    let jitter = 0.7 + 0.6 * rng.unit();
    let time = |millis| Some(Duration::from_millis(millis).mul_f64(jitter));
    Observation {
        client: ClientId::new(&client.to_be_bytes(), !matches!(clients, Clients::LoadTest)),
        is_canary,
        result: response.result,
        latency: time(response.head),
        duration: time(response.end),
    }
}
