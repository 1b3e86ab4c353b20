//! A node's health and round-trip time, as one caller sees them.
//!
//! Agents, standalone edges and the client choose their nodes and derive their timeouts from this.
//! Each sends its own health checks. One task at a time records the checks of a node, while calls
//! read the results without a lock.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32};
use std::time::Duration;

use super::round_trip;

/// The pause between health checks: a tenth of a node's default drain notice.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The timeout of a health check on a fast network.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// How often that timeout doubles, so that a node beyond it is still measured (RFC 6298 §5.5).
const DOUBLINGS_MAX: u8 = 2;

/// The checks that the round trip is estimated from.
const SAMPLES: usize = 32;

/// Slow checks in a row that show a longer route. With fewer, a burst of load would move callers.
const OUTLIERS_MIN: usize = 4;

/// The round trip that a call allows for until one is measured: half way around the world.
const ROUND_TRIP_ASSUMED: Duration = Duration::from_millis(300);

/// Round trips of a call at worst: TCP, TLS, the call itself and one retransmission.
const CALL_ROUND_TRIPS: u32 = 4;

/// Distance explains no slower decision, and overload must not extend timeouts without a bound.
const CALL_TIME_MAX: Duration = Duration::from_millis(500);

/// The number of health checks for which a node is avoided after it failed a call.
const FAILING_CHECKS: u8 = 10;

/// Nodes are equally near within this time plus a quarter, so that noise moves no load.
const NEAR_MARGIN: Duration = Duration::from_millis(2);

crate::named_enum! {
    /// A node's state, best first. The names appear in statuses and logs.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub enum NodeState {
        /// The node passes its health checks.
        Serving = "serving",
        /// No health check has ended yet.
        Unknown = "unknown",
        /// The node is cut off from its cluster, or has just failed a call.
        Failing = "failing",
        /// The node is draining or unready.
        NotServing = "not_serving",
        /// The node does not respond.
        Unreachable = "unreachable",
    }
}

/// The result of a health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeCheck {
    /// The node responded.
    Responded {
        /// The state that the node reported.
        state: NodeState,
        /// The time that the check took.
        elapsed: Duration,
    },
    /// The connection was refused, or broke.
    Failed,
    /// No response came in time.
    TimedOut,
}

/// The health and distance of one node.
#[derive(Debug)]
pub struct NodeHealth {
    /// The [`NodeState`] according to the last check.
    checked: AtomicU8,
    /// The times of the last checks in microseconds, newest first; zero for none.
    samples: [AtomicU32; SAMPLES],
    /// The estimate from the samples.
    round_trip_micros: AtomicU32,
    /// Checks that timed out since the last response.
    timeouts: AtomicU8,
    /// Checks until the node stops being [`NodeState::Failing`].
    penalty: AtomicU8,
    /// The smoothed time of calls. The unit is coarse, so that fast calls never write to it.
    call_millis: AtomicU32,
    is_leader: AtomicBool,
}

impl Default for NodeHealth {
    fn default() -> Self {
        let (samples, round_trip_micros, timeouts, penalty, call_millis, is_leader) =
            Default::default();
        let checked = AtomicU8::new(NodeState::Unknown as u8);
        Self { checked, samples, round_trip_micros, timeouts, penalty, call_millis, is_leader }
    }
}

impl NodeHealth {
    /// The node's state.
    pub fn state(&self) -> NodeState {
        use NodeState::{Failing, NotServing, Serving, Unknown, Unreachable};
        let checked = self.checked.load(Relaxed);
        let state =
            [Serving, Failing, NotServing, Unreachable].into_iter().find(|it| *it as u8 == checked);
        state.unwrap_or(Unknown).max(if self.penalty() > 0 { Failing } else { Serving })
    }

    /// Whether the node serves, and its last check had [`NodeCheck::LEADER_HEADER`].
    pub fn is_leader(&self) -> bool {
        self.is_leader.load(Relaxed) && self.state() == NodeState::Serving
    }

    /// Records whether a check had [`NodeCheck::LEADER_HEADER`].
    pub fn set_leader(&self, is_leader: bool) {
        self.is_leader.store(is_leader, Relaxed);
    }

    /// A number that is higher the more recently the node failed a call.
    pub fn penalty(&self) -> u8 {
        self.penalty.load(Relaxed)
    }

    /// The round trip to the node, once it has responded to a check.
    pub fn round_trip(&self) -> Option<Duration> {
        let micros = self.round_trip_micros.load(Relaxed);
        (micros > 0).then(|| Duration::from_micros(micros.into()))
    }

    /// Extends the timeout for a fast network by the round trips that an exchange takes.
    pub fn timeout(&self, base: Duration, round_trips: u32) -> Duration {
        base + self.round_trip().unwrap_or_default() * round_trips
    }

    /// Extends a call's timeout for a fast network. The time of calls counts too, because a near
    /// node may be far from its peers.
    pub fn call_timeout(&self, base: Duration) -> Duration {
        let call_time = Duration::from_millis(self.call_millis.load(Relaxed).into());
        base + self.round_trip().unwrap_or(ROUND_TRIP_ASSUMED).max(call_time) * CALL_ROUND_TRIPS
    }

    /// The timeout of the next health check, which may have to connect first.
    pub fn check_timeout(&self) -> Duration {
        let round_trip = self.round_trip().unwrap_or(ROUND_TRIP_ASSUMED);
        CHECK_TIMEOUT * (1 << self.timeouts.load(Relaxed)) + round_trip * CALL_ROUND_TRIPS
    }

    /// Records a health check, and returns the pause before the next one.
    pub fn record_check(&self, check: NodeCheck) -> Duration {
        let NodeCheck::Responded { state, elapsed } = check else {
            let timeouts = self.timeouts.load(Relaxed) + u8::from(check == NodeCheck::TimedOut);
            self.timeouts.store(timeouts.min(DOUBLINGS_MAX), Relaxed);
            self.checked.store(NodeState::Unreachable as u8, Relaxed);
            return CHECK_INTERVAL;
        };
        // After a timeout, the path may be another one.
        let starts_over = self.timeouts.swap(0, Relaxed) > 0 || self.round_trip().is_none();
        let mut sample = u32::try_from(elapsed.as_micros()).unwrap_or(u32::MAX).max(1);
        for slot in &self.samples {
            let older = slot.swap(sample, Relaxed);
            sample = if starts_over { 0 } else { older };
        }
        let micros = self.samples.iter().map(|slot| slot.load(Relaxed)).take_while(|it| *it > 0);
        let samples = micros.map(|micros| Duration::from_micros(micros.into()));
        let estimate = round_trip::estimate(samples, OUTLIERS_MIN).unwrap_or_default();
        self.round_trip_micros.store(estimate.as_micros() as u32, Relaxed);
        // An outage that has ended explains the failed calls.
        let was_out = self.checked.swap(state as u8, Relaxed) >= NodeState::Failing as u8;
        self.penalty.store(if was_out { 0 } else { self.penalty().saturating_sub(1) }, Relaxed);
        // The first sample includes the time to connect.
        if starts_over { Duration::ZERO } else { CHECK_INTERVAL }
    }

    /// Records the time of a call that the node decided. The estimate rises fast and falls slowly,
    /// because only some calls cross the cluster.
    pub fn record_call(&self, elapsed: Duration) {
        let sample = elapsed.min(CALL_TIME_MAX).subsec_millis();
        let old = self.call_millis.load(Relaxed);
        let new =
            if sample > old { old.midpoint(sample) } else { old - (old - sample).div_ceil(16) };
        if new != old {
            self.call_millis.store(new, Relaxed);
        }
    }

    /// Records whether the node fails calls. A failure expires after some health checks.
    pub fn set_failing(&self, is_failing: bool) {
        self.penalty.store(if is_failing { FAILING_CHECKS } else { 0 }, Relaxed);
    }
}

impl NodeCheck {
    /// A header in the health response of a member that has no contact with its cluster. Such a
    /// member reports `SERVING`, because it still answers by `on_unavailable`.
    pub const CUT_OFF_HEADER: &str = "tollgate-cut-off";

    /// A header in the health response of a member that leads all groups and has room for all
    /// calls. Any other member would forward them to it.
    pub const LEADER_HEADER: &str = "tollgate-leader";
}

impl NodeState {
    /// The state according to a health response.
    pub const fn reported(is_serving: bool, is_cut_off: bool) -> Self {
        match (is_serving, is_cut_off) {
            (true, false) => Self::Serving,
            (true, true) => Self::Failing,
            (false, _) => Self::NotServing,
        }
    }
}

/// The nodes that should get calls: the nearest of those in the best state.
#[derive(Clone, Copy, Debug)]
pub struct BestNodes {
    state: NodeState,
    round_trip_max: Duration,
}

impl BestNodes {
    /// Finds the best of `nodes`.
    pub fn among<'a>(nodes: impl IntoIterator<Item = &'a NodeHealth>) -> Self {
        let rank = |node: &NodeHealth| (node.state(), node.round_trip().unwrap_or(Duration::MAX));
        let best = nodes.into_iter().map(rank).min();
        let (state, nearest) = best.unwrap_or((NodeState::Unreachable, Duration::MAX));
        let best =
            Self { state, round_trip_max: nearest.saturating_add(nearest / 4 + NEAR_MARGIN) };
        // If all nodes have a problem, the nearest may be the only one that cannot decide.
        if state == NodeState::Serving { best } else { best.at_any_distance() }
    }

    /// The same choice by state alone.
    #[must_use]
    pub const fn at_any_distance(self) -> Self {
        Self { round_trip_max: Duration::MAX, ..self }
    }

    /// Whether `node` is one of the best.
    pub fn contains(self, node: &NodeHealth) -> bool {
        node.state() <= self.state && node.round_trip().unwrap_or_default() <= self.round_trip_max
    }
}

#[cfg(test)]
#[path = "node_health_tests.rs"]
mod tests;
