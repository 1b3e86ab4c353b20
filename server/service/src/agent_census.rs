//! Counts a node's agents, which share a limit with `on_unavailable: local` during an outage.

use std::collections::HashMap;
use std::net::IpAddr;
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
    seen_at: HashMap<(u64, Option<IpAddr>), Monotonic>,
    swept_at: Option<Monotonic>,
}

impl AgentCensus {
    /// The number at the latest call. If no agent calls, all may be cut off and use their shares.
    pub(crate) fn latest(&self, now: Monotonic) -> u32 {
        let state = self.0.lock();
        let is_recent = state.swept_at.is_some_and(|at| now.since(at) < SILENCE_MAX);
        if is_recent { state.seen_at.len() as u32 } else { 0 }
    }

    /// Notes a call, and returns the number of agents. Older ones all have the ID 0.
    pub(crate) fn count(&self, id: u64, address: Option<IpAddr>, now: Monotonic) -> u32 {
        let State { seen_at, swept_at } = &mut *self.0.lock();
        if swept_at.is_none_or(|at| now.since(at) >= SWEEP_INTERVAL) {
            *swept_at = Some(now);
            seen_at.retain(|_, at| now.since(*at) < RETENTION);
        }
        let key = (id, address.filter(|_| id == 0));
        if seen_at.len() < AGENTS_MAX || seen_at.contains_key(&key) {
            seen_at.insert(key, now);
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
        for (id, host, expected) in [(7, 1, 1), (7, 2, 1), (0, 1, 2), (0, 1, 2), (0, 2, 3)] {
            assert_eq!(census.count(id, Some([10, 0, 0, host].into()), start), expected);
        }
        assert_eq!(census.count(8, None, start.plus(RETENTION)), 1);
    }
}
