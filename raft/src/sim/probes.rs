//! Scripted calls with known results: a refund ends a denial, and every node decides again after
//! faults.

use std::time::Duration;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Atomicity, Call, Command, Reply};
use tollgate_core::descriptor::Charge;
use tollgate_core::limit::Algorithm;

use super::clock::advance;
use super::history::host_name;
use super::keys::{SimLimit, Usage, quota, sim_limit};
use super::rng::SimRng;
use super::workload::Caller;
use crate::gateway::CallResponse;

/// Keys of probes begin here: no caller knows them.
const FIRST_KEY: u64 = 1_000_000;

/// Longer than any run.
const WINDOW_MILLIS: u64 = 600_000;

/// Hits of a probe's limit.
const HITS: u64 = 3;

/// Retry interval for undecided keys.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

impl Caller {
    /// Exhausts a private key's limit, is denied, refunds or resets it, and must then be admitted
    /// on the same node. Stops if any outcome is in doubt.
    pub(super) async fn exhaust_and_refund(self, mut rng: SimRng) {
        let number = FIRST_KEY + self.history.lock().ops.len() as u64;
        let algorithm =
            if rng.percent(50) { Algorithm::FixedWindow } else { Algorithm::SlidingWindow };
        let slot = self.limits[rng.index(self.limits.len())].slot.0;
        let quota = quota(HITS, WINDOW_MILLIS, algorithm);
        let probe = sim_limit(number, slot, quota, Usage::Refunds, HITS);
        // A bucket that is full is refused for as long as its window, on every node.
        for expected in [Some(false), Some(true), Some(true)] {
            let hits = if expected == Some(false) { HITS } else { 1 };
            if self.is_over(&probe, Charge::Hits(hits), &mut rng).await != expected {
                return;
            }
        }
        let is_refunded = if rng.percent(50) {
            self.is_over(&probe, Charge::Refund(1), &mut rng).await == Some(false)
        } else {
            let command = Command::Reset { keys: vec![probe.key], keeps_refunds: true };
            let result = self.execute(Call::new(command), &mut rng).await;
            matches!(result, Ok(CallResponse { response: Reply::Reset(_), .. }))
        };
        if is_refunded && self.is_over(&probe, Charge::Hits(1), &mut rng).await == Some(true) {
            let detail = format!(
                "{} was told that hits of {} were given back, and goes on refusing it",
                host_name(self.host),
                probe.key.low()
            );
            self.history.lock().record_violation("denials end", detail);
        }
    }

    /// Whether one charge is over; `None` if unknown.
    pub(super) async fn is_over(
        &self,
        bucket: &SimLimit,
        charge: Charge,
        rng: &mut SimRng,
    ) -> Option<bool> {
        Some(self.charge(bucket, charge, rng).await?.over)
    }

    /// The outcome of one charge; `None` if unknown.
    pub(super) async fn charge(
        &self,
        bucket: &SimLimit,
        charge: Charge,
        rng: &mut SimRng,
    ) -> Option<Outcome> {
        let charges = vec![bucket.charging(charge, "".into())];
        let command = Command::Charge { charges, atomicity: Atomicity::Independent };
        match self.execute(Call::new(command), rng).await {
            Ok(CallResponse { response: Reply::Outcomes(outcomes), .. }) => {
                outcomes.first().copied()
            }
            _ => None,
        }
    }

    /// Retries each key until it gets a response, within `timeout` of true time.
    pub(super) async fn check_progress(&self, timeout: Duration, rng: &mut SimRng) {
        // A relayed call waits for its batch and then takes three round trips. A shorter deadline
        // would count a working member as unavailable.
        let deadline_min = Duration::from_millis(100) + self.round_trip * 4;
        let prober = &Self { deadline_min, ..self.clone() };
        let started = self.true_time.now();
        let mut pending: Vec<_> = self.limits.iter().copied().collect();
        while !pending.is_empty() {
            let calls = pending.iter().map(|bucket| {
                let mut rng = rng.fork();
                async move { (*bucket, prober.is_over(bucket, Charge::Hits(0), &mut rng).await) }
            });
            let result: Vec<_> = calls.collect();
            let result = futures_util::future::join_all(result).await;
            if self.true_time.now() - started > timeout {
                let keys: Vec<_> = pending.iter().map(|bucket| bucket.key.low()).collect();
                let detail =
                    format!("{} needs over {timeout:?} for {keys:?}", host_name(self.host));
                return self.history.lock().record_violation("progress", detail);
            }
            let undecided = result.into_iter().filter(|(_, over)| over.is_none());
            pending = undecided.map(|(bucket, _)| bucket).collect();
            // Calls to a leaderless group fail fast, so pause here.
            advance(RETRY_INTERVAL).await;
        }
    }
}
