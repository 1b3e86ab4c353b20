//! Counts a node's agents, which share a limit with `on_unavailable: local` during an outage.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;

/// How long an agent counts after its last call. Behind a load balancer, only some reach this node.
const RETENTION: Duration = Duration::from_secs(60);

/// Without any call for this long, the agents count as removed.
const SILENCE_MAX: Duration = Duration::from_secs(3_600);

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Agents that are counted, in a few MiB.
const AGENTS_MAX: usize = 65_536;

/// The agents that have called lately.
#[derive(Default)]
pub(crate) struct AgentCensus(Mutex<State>);

#[derive(Default)]
struct State {
    seen_at: HashMap<u64, Monotonic>,
    swept_at: Option<Monotonic>,
}

impl AgentCensus {
    /// The number at the latest call. If no agent calls, all may be cut off and use their shares.
    pub(crate) fn latest(&self, now: Monotonic) -> u32 {
        let state = self.0.lock();
        let is_recent = state.swept_at.is_some_and(|at| now.since(at) < SILENCE_MAX);
        if is_recent { state.seen_at.len() as u32 } else { 0 }
    }

    /// Notes a call, and returns the number of agents.
    pub(crate) fn count(&self, id: u64, now: Monotonic) -> u32 {
        let State { seen_at, swept_at } = &mut *self.0.lock();
        if swept_at.is_none_or(|at| now.since(at) >= SWEEP_INTERVAL) {
            *swept_at = Some(now);
            seen_at.retain(|_, at| now.since(*at) < RETENTION);
        }
        if seen_at.len() < AGENTS_MAX || seen_at.contains_key(&id) {
            seen_at.insert(id, now);
        }
        seen_at.len() as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_count_once_until_they_expire() {
        let census = AgentCensus::default();
        let start = Monotonic::from_nanos(0);
        for (id, expected) in [(7, 1), (7, 1), (3, 2)] {
            assert_eq!(census.count(id, start), expected);
        }
        assert_eq!(census.count(8, start.plus(RETENTION)), 1);
    }
}
