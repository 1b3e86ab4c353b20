//! Least-request load balancing across the nearest healthy endpoints.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::Instant;
use tollgate_core::traffic::BestNodes;

use super::endpoint::Endpoint;

/// How many more calls than other nodes the leader gets at once. Beyond that, batches make
/// forwarding cheap, and a leader that hangs would hold too many calls.
const LEADER_CALLS: usize = 8;

/// Endpoints that a call has been sent to.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EndpointSet(u64);

impl EndpointSet {
    pub(super) fn insert(&mut self, index: usize) {
        self.0 |= 1 << index;
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn contains(self, index: usize) -> bool {
        self.0 & 1 << index != 0
    }
}

/// All endpoints of a client; at least one, at most 64.
#[derive(Debug, Default)]
pub(super) struct Balancer {
    endpoints: Vec<Arc<Endpoint>>,
    cursor: AtomicUsize,
}

impl Balancer {
    pub(super) fn new(endpoints: Vec<Arc<Endpoint>>) -> Self {
        Self { endpoints, cursor: AtomicUsize::new(0) }
    }

    /// Whether both call the same nodes with the same token.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let (own, others) = (&self.endpoints, &other.endpoints);
        own.len() == others.len() && own.iter().all(|it| others.iter().any(|one| one.is_same(it)))
    }

    pub(super) fn get(&self, index: usize) -> Option<&Arc<Endpoint>> {
        self.endpoints.get(index)
    }

    /// Starts the health checks that are due.
    pub(super) fn check_health(&self, now: Instant) {
        self.endpoints.iter().for_each(|endpoint| endpoint.check_health(now));
    }

    /// Extends a call's timeout for a fast network to the endpoints that get calls now.
    pub(super) fn call_timeout(&self, base: Duration) -> Duration {
        let best = self.best(EndpointSet::default());
        let nodes = self.endpoints.iter().map(|it| it.node()).filter(|node| best.contains(node));
        nodes.map(|node| node.call_timeout(base)).max().unwrap_or(base)
    }

    /// Whether an endpoint is among the nearest that serve.
    pub(super) fn is_best(&self, index: usize) -> bool {
        self.get(index).is_some_and(|it| self.best(EndpointSet::default()).contains(it.node()))
    }

    fn best(&self, tried: EndpointSet) -> BestNodes {
        let untried = self.endpoints.iter().filter(|it| !tried.contains(it.index()));
        BestNodes::among(untried.filter(|it| it.ejection().is_none()).map(|it| it.node()))
    }

    /// Picks the next endpoint: healthy before ejected, unresponsive last; then untried, preferred,
    /// serving and nearest, and fewest in flight, with a bonus for the leader. Ties go round robin.
    /// Probes ejected endpoints that are due.
    pub(super) fn pick(
        &self,
        preferred: Option<usize>,
        tried: EndpointSet,
        now: Instant,
    ) -> Option<&Arc<Endpoint>> {
        self.pick_except(EndpointSet::default(), preferred, tried, now)
    }

    /// Like [`Balancer::pick`], but never one of `tried`.
    pub(super) fn pick_other(&self, tried: EndpointSet, now: Instant) -> Option<&Arc<Endpoint>> {
        self.pick_except(tried, None, tried, now)
    }

    fn pick_except(
        &self,
        excluded: EndpointSet,
        preferred: Option<usize>,
        tried: EndpointSet,
        now: Instant,
    ) -> Option<&Arc<Endpoint>> {
        let best = self.best(tried);
        let cursor = self.cursor.load(Ordering::Relaxed) % self.endpoints.len().max(1);
        let (after, before) = (self.endpoints.get(cursor..)?, self.endpoints.get(..cursor)?);
        let candidates = after.iter().chain(before).filter(|it| !excluded.contains(it.index()));
        let picked = candidates.min_by_key(|endpoint| {
            let ejected = endpoint.ejection();
            if ejected.is_some_and(|ejected| ejected.until <= now) {
                endpoint.probe(now);
            }
            let is_silent = ejected.is_some_and(|ejected| ejected.is_silent);
            let index = endpoint.index();
            let is_other = preferred != Some(index);
            let detour = if endpoint.node().is_leader() { 0 } else { LEADER_CALLS };
            let load = (!best.contains(endpoint.node()), endpoint.in_flight() + detour);
            (ejected.is_some(), is_silent, tried.contains(index), is_other, load)
        })?;
        // A skipped endpoint loses its turn, or its neighbour would get twice the calls.
        self.cursor.store(picked.index() + 1, Ordering::Relaxed);
        Some(picked)
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::traffic::{NodeCheck, NodeState};
    use tonic::transport::Channel;

    use super::super::connection::{Connector, Timers};
    use super::super::failure::Failure;
    use super::*;
    use crate::clock;

    const DEAD_ADDRESS: &str = "http://127.0.0.1:1";

    fn balancer(count: usize) -> Balancer {
        let endpoint = |index| {
            let connector = Connector::new(
                DEAD_ADDRESS,
                Channel::from_static(DEAD_ADDRESS),
                None,
                Timers::default(),
            );
            Arc::new(Endpoint::new(index, connector))
        };
        Balancer::new((0..count).map(endpoint).collect())
    }

    fn chosen(balancer: &Balancer, preferred: Option<usize>, tried: EndpointSet) -> usize {
        balancer.pick(preferred, tried, clock::now()).unwrap().index()
    }

    fn any(balancer: &Balancer) -> usize {
        chosen(balancer, None, EndpointSet::default())
    }

    fn eject(balancer: &Balancer, index: usize) {
        let failure = Failure::unreachable(DEAD_ADDRESS);
        balancer.endpoints[index]
            .start_attempt(None, clock::now(), clock::now())
            .finish(Some(&failure));
    }

    #[tokio::test(start_paused = true)]
    async fn least_requests_then_round_robin() {
        let balancer = balancer(3);
        let all: Vec<_> = (0..3).map(|_| any(&balancer)).collect();
        assert_eq!(all, [0, 1, 2]);
        let _busy = [0, 2].map(|index: usize| {
            balancer.endpoints[index].start_attempt(None, clock::now(), clock::now())
        });
        assert!((0..5).all(|_| any(&balancer) == 1));
        assert_eq!(chosen(&balancer, Some(2), EndpointSet::default()), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn near_leader_gets_the_first_calls() {
        let balancer = balancer(3);
        for (endpoint, millis) in balancer.endpoints.iter().zip([80, 1, 2]) {
            let (node, elapsed) = (endpoint.node(), Duration::from_millis(millis));
            node.record_check(NodeCheck::Responded { state: NodeState::Serving, elapsed });
            node.set_leader(millis > 1);
        }
        assert!((0..5).all(|_| any(&balancer) == 2));
        let start = |_| balancer.endpoints[2].start_attempt(None, clock::now(), clock::now());
        let _busy: Vec<_> = (0..=LEADER_CALLS).map(start).collect();
        assert_eq!(any(&balancer), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn nearest_endpoints_share_calls_evenly() {
        let balancer = balancer(4);
        for (endpoint, millis) in balancer.endpoints.iter().zip([300, 80, 1, 2]) {
            let elapsed = Duration::from_millis(millis);
            endpoint
                .node()
                .record_check(NodeCheck::Responded { state: NodeState::Serving, elapsed });
        }
        let timeout = || balancer.call_timeout(Duration::from_secs(1)).as_millis();
        assert_eq!(([(); 4].map(|()| any(&balancer)), timeout()), ([2, 3, 2, 3], 1_008));
        assert_eq!(chosen(&balancer, Some(0), EndpointSet::default()), 0);
        (2..4).for_each(|index| eject(&balancer, index));
        assert_eq!(([(); 4].map(|()| any(&balancer)), timeout()), ([1; 4], 1_320));
    }

    #[tokio::test(start_paused = true)]
    async fn an_ejected_endpoint_comes_last() {
        let balancer = balancer(2);
        eject(&balancer, 0);
        assert!((0..5).all(|_| any(&balancer) == 1));
        let mut tried = EndpointSet::default();
        tried.insert(1);
        assert_eq!(chosen(&balancer, Some(0), tried), 1, "tried, but it works");
        balancer.endpoints[0].start_attempt(None, clock::now(), clock::now()).finish(None);
        assert_eq!(chosen(&balancer, None, tried), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn all_ejected_prefers_untried_endpoint() {
        let balancer = balancer(2);
        (0..2).for_each(|index| eject(&balancer, index));
        let mut tried = EndpointSet::default();
        tried.insert(0);
        assert_eq!(chosen(&balancer, None, tried), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn silent_endpoints_are_the_last_resort() {
        let balancer = balancer(3);
        let waiting = [0, 2].map(|index: usize| {
            balancer.endpoints[index].start_attempt(None, clock::now(), clock::now())
        });
        tokio::time::advance(Duration::from_millis(50)).await;
        drop(waiting);
        eject(&balancer, 1);
        let mut tried = EndpointSet::default();
        tried.insert(1);
        assert!((0..5).all(|_| chosen(&balancer, Some(0), tried) == 1));
    }

    #[tokio::test(start_paused = true)]
    async fn short_final_attempt_never_ejects() {
        let balancer = balancer(2);
        let since = clock::now();
        tokio::time::advance(Duration::from_secs(1)).await;
        let waiting = balancer.endpoints[0].start_attempt(None, since, clock::now());
        tokio::time::advance(Duration::from_millis(50)).await;
        drop(waiting);
        assert!(balancer.endpoints[0].ejection().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_slow_call_ejects_endpoint() {
        let balancer = balancer(2);
        drop(balancer.endpoints[0].start_attempt(None, clock::now(), clock::now()));
        assert!(balancer.endpoints[0].ejection().is_none(), "it had no time to answer");
        let waiting = balancer.endpoints[0].start_attempt(None, clock::now(), clock::now());
        tokio::time::advance(Duration::from_millis(50)).await;
        drop(waiting);
        assert!((0..5).all(|_| any(&balancer) == 1));
    }
}
