//! Tests of requests that wait for slots, on the runtime's paused clock.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tollgate_auth::{AuthRequest, REPORTS_END_KEY};
use tollgate_core::command::{DecisionTag, HoldAction, HoldUpdate};
use tollgate_core::key::ReservationId;
use tollgate_core::limit::headers::X_REMAINING;
use tollgate_core::time::{Clock, Monotonic, Wall};
use tollgate_nodes::tag_codec;
use tollgate_runtime::drain::Drain;
use tollgate_telemetry::activity::Api;

use super::{
    AuthzService, DECISION_KEY, EDGE_KEY, SLOT_WAIT_KEY, SharedAuthState, TIMEOUT_KEY, testing,
};
use crate::CallInfo;
use crate::decide::Decider;

const MS: Duration = Duration::from_millis(1);

const FILE: &str = "
limits:
  slots: {concurrent: 1, wait: 2s}
  fleet: {concurrent: 1, wait: 2s, status: 503}
  own: {by: [method], concurrent: 1, wait: 2s}
  calls: {limit: 9, window: 365d}
  closed: {limit: 0, window: 365d}
routes:
  - {id: one, match: {path: /one}, auth: none, limits: [calls, slots]}
  - {id: fleet, match: {path: /fleet}, auth: none, limits: [fleet]}
  - {id: both, match: {path: /both}, auth: none, limits: [slots, fleet]}
  - {id: own, match: {path: /own}, auth: none, limits: [own]}
  - {id: shared-first, match: {path: /shared-first}, auth: none, limits: [fleet, own]}
  - {id: large, match: {path: /large}, auth: none, limits: [{name: slots, cost: '1 + 1'}]}
  - {id: closed, match: {path: /closed}, auth: none, limits: [slots, closed]}";

#[derive(Debug)]
struct RuntimeClock(Instant);

impl Clock for RuntimeClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic::default().plus(runtime_now() - self.0)
    }

    fn wall(&self) -> Wall {
        Wall::from_nanos(1_700_000_000_000_000_000 + self.monotonic().as_nanos())
    }
}

fn runtime_now() -> Instant {
    sleep(Duration::ZERO).deadline() // tidy: virtual time
}

fn load(decider: &Decider, file: &str) {
    // It drops a runtime of its own, which no task may do.
    let sources = std::thread::spawn(SharedAuthState::none).join().unwrap();
    testing::load(decider, &sources, file);
}

struct Node(AuthzService);

#[derive(Debug)]
struct Response {
    status: u16,
    hold: Option<ReservationId>,
    /// The remaining hits of the limit `calls`.
    left: Option<u64>,
    took: Duration,
}

type Running = JoinHandle<Response>;

impl Node {
    fn new() -> Self {
        let decider = testing::decider(Arc::new(RuntimeClock(runtime_now())));
        load(&decider, FILE);
        Self(AuthzService::new(decider, Api::ExtAuthz))
    }

    fn send(&self, target: &'static str, more: &[(&'static str, &str)], call: CallInfo) -> Running {
        let (service, start) = (self.0.clone(), runtime_now());
        let more: Vec<_> = more.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
        tokio::spawn(async move {
            let more = more.iter().map(|(key, value)| (*key, &**value));
            let context = more.chain([(REPORTS_END_KEY, "true")]).collect();
            let request =
                AuthRequest { method: "GET", host: "a", target, context, ..AuthRequest::default() };
            let checked = service.check(&request, call, |result| {
                let left = result.headers.iter().find(|it| it.0 == X_REMAINING);
                Response {
                    status: result.verdict.outcome.err().map_or(200, |denied| denied.status()),
                    hold: result.ticket.map(|ticket| ticket.id),
                    left: left.and_then(|it| it.1.parse().ok()),
                    took: runtime_now() - start,
                }
            });
            checked.await
        })
    }

    async fn get(&self, target: &'static str) -> Response {
        self.send(target, &[], CallInfo::default()).await.unwrap()
    }

    /// Sends a request that is still waiting a moment later.
    async fn queue(&self, target: &'static str, more: &[(&'static str, &str)]) -> Running {
        let mut running = self.send(target, more, CallInfo::default());
        assert!(timeout(MS * 50, &mut running).await.is_err());
        running
    }

    fn end(&self, response: &Response) {
        let update = HoldUpdate { id: response.hold.unwrap(), action: HoldAction::Cancel };
        assert!(self.0.decider.update_local_hold(&update));
    }

    fn denials(&self) -> u64 {
        self.0.decider.statistics().limits.all().iter().map(|it| it.counters.read().over).sum()
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_are_admitted_in_order() {
    let node = Node::new();
    let mut running = node.get("/one").await;
    let mut waiters = vec![node.queue("/one", &[]).await, node.queue("/one", &[]).await];
    node.end(&running);
    // The slot is free when this one arrives.
    waiters.push(node.send("/one", &[], CallInfo::default()));
    for (waiter, left) in waiters.into_iter().zip([7, 6, 5]) {
        running = waiter.await.unwrap();
        assert_eq!((running.status, running.left), (200, Some(left)));
        node.end(&running);
    }
    assert_eq!((node.denials(), node.0.decider.slot_queue().waiters()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn unserved_waiters_spend_nothing() {
    let node = Node::new();
    let running = node.get("/one").await;
    let (left, late) = (node.queue("/one", &[]).await, node.queue("/one", &[]).await);
    left.abort();
    let late = late.await.unwrap();
    assert_eq!((late.status, late.hold, late.took), (429, None, MS * 2_000));
    assert_eq!((node.denials(), node.0.decider.slot_queue().waiters()), (1, 0));
    node.end(&running);
    assert_eq!(node.get("/one").await.left, Some(7));
}

#[tokio::test(start_paused = true)]
async fn hopeless_requests_do_not_wait() {
    let node = Node::new();
    node.get("/one").await;
    for target in ["/large", "/closed"] {
        let response = node.get(target).await;
        assert_eq!((response.status, response.took), (429, Duration::ZERO), "{target}");
    }
}

#[tokio::test(start_paused = true)]
async fn full_line_denies_at_once() {
    let node = Node::new();
    node.get("/fleet").await;
    let _waiters = Vec::from_iter((0..111).map(|_| node.send("/fleet", &[], CallInfo::default())));
    let _last = node.queue("/fleet", &[]).await;
    let refused = node.get("/fleet").await;
    assert_eq!((refused.status, refused.took, node.denials()), (503, Duration::ZERO, 1));
}

#[tokio::test(start_paused = true)]
async fn callers_patience_bounds_the_wait() {
    let node = Node::new();
    node.get("/one").await;
    let deadline = Some(node.0.decider.clock().monotonic().plus(MS * 1_000));
    for (more, deadline, millis) in [
        (&[][..], deadline, 900),
        (&[(TIMEOUT_KEY, "200")], None, 150),
        (&[(TIMEOUT_KEY, "20")], None, 0),
        (&[(EDGE_KEY, "a")], None, 0),
        (&[(EDGE_KEY, "a"), (SLOT_WAIT_KEY, "300")], None, 300),
    ] {
        let call = CallInfo { deadline, ..CallInfo::default() };
        let response = node.send("/one", more, call).await.unwrap();
        assert_eq!((response.status, response.took), (429, MS * millis), "{more:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn waiter_for_two_limits_keeps_its_turn() {
    let node = Node::new();
    let (one, fleet) = (node.get("/one").await, node.get("/fleet").await);
    let mut both = node.queue("/both", &[]).await;
    node.end(&one);
    assert!(timeout(MS * 50, &mut both).await.is_err());
    let later = node.queue("/one", &[]).await;
    node.end(&fleet);
    node.end(&both.await.unwrap());
    assert_eq!((later.await.unwrap().status, node.0.decider.slot_queue().waiters()), (200, 0));
}

#[tokio::test(start_paused = true)]
async fn own_limit_blocks_no_shared_line() {
    let node = Node::new();
    let fleet = node.get("/fleet").await;
    let mut both = node.queue("/shared-first", &[]).await;
    node.get("/own").await;
    node.end(&fleet);
    assert!(timeout(MS * 50, &mut both).await.is_err());
    assert_eq!(node.get("/fleet").await.took, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn retry_finds_the_admitted_try() {
    let node = Node::new();
    let running = node.get("/one").await;
    let [first, retry] = [false, true].map(|is_retry| {
        tag_codec::to_text(DecisionTag { session: 1, sequence: 1, is_retry, ..Default::default() })
    });
    let first = node.queue("/one", &[(DECISION_KEY, &first)]).await;
    node.end(&running);
    let first = first.await.unwrap();
    let _behind = node.queue("/one", &[]).await;
    let retry = node.send("/one", &[(DECISION_KEY, &retry)], CallInfo::default()).await.unwrap();
    assert_eq!((first.status, first.left), (200, Some(7)));
    assert_eq!((retry.hold, retry.left, retry.took), (first.hold, Some(7), Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn shutdown_ends_the_wait_early() {
    let (node, drain) = (Node::new(), Drain::new());
    node.0.decider.slot_queue().end_with(drain.watch(), MS * 200);
    node.get("/one").await;
    let waiters = [node.queue("/one", &[]).await, node.queue("/one", &[]).await];
    drain.start();
    for (waiter, millis) in waiters.into_iter().zip([200, 150]) {
        let response = waiter.await.unwrap();
        assert_eq!((response.status, response.took), (429, MS * millis));
    }
}

#[tokio::test(start_paused = true)]
async fn waiter_outlives_a_reload() {
    let node = Node::new();
    let running = node.get("/one").await;
    let waiter = node.queue("/one", &[]).await;
    load(&node.0.decider, &FILE.replace(", wait: 2s", ""));
    assert_eq!(node.get("/one").await.took, Duration::ZERO);
    node.end(&running);
    assert_eq!(waiter.await.unwrap().status, 200);
}
