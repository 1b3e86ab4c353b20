//! One node as the client sees it: connection, load and health.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use tollgate_core::traffic::NodeHealth;
use tollgate_proto::v1::decisions_client::DecisionsClient;
use tollgate_proto::v1::{PeekRequest, Subject};
use tonic::transport::Channel;

use super::connection::{Connection, Connector, with_authorization};
use super::failure::{Failure, Signal};
use super::health::{Ejection, Health};
use super::health_check::HealthChecker;
use crate::clock;

/// An attempt abandoned sooner than this plus a round trip does not affect endpoint health.
const SILENCE_MIN: Duration = Duration::from_millis(2);

/// One node.
#[derive(Debug)]
pub(super) struct Endpoint {
    index: usize,
    connector: Arc<Connector>,
    in_flight: AtomicUsize,
    health: Health,
    checker: HealthChecker,
    /// The subject of the call that last ejected it, if known; probes peek at it.
    subject: Mutex<Option<Subject>>,
}

impl Endpoint {
    pub(super) fn new(index: usize, connector: Connector) -> Self {
        let (connector, in_flight) = (Arc::new(connector), AtomicUsize::new(0));
        let (health, subject) = (Health::new(clock::now()), Mutex::default());
        Self {
            index,
            connector,
            in_flight,
            health,
            checker: HealthChecker::new(clock::now()),
            subject,
        }
    }

    pub(super) fn index(&self) -> usize {
        self.index
    }

    pub(super) fn address(&self) -> &str {
        self.connector.address()
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.address() == other.address()
            && self.connector.authorization() == other.connector.authorization()
    }

    pub(super) fn client(&self) -> DecisionsClient<Channel> {
        self.connector.current().client.clone()
    }

    /// The connection, which calls keep for as long as they wait on its stream.
    pub(super) fn connection(&self) -> Arc<Connection> {
        self.connector.current()
    }

    /// Builds a request with authorization and timeout.
    pub(super) fn request<M>(&self, message: M, left: Duration) -> tonic::Request<M> {
        let mut request = with_authorization(message, self.connector.authorization());
        request.set_timeout(left);
        request
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Counts an attempt as in flight until it ends. Its call began at `call_start`.
    pub(super) fn start_attempt<'a>(
        &'a self,
        subject: Option<&'a Subject>,
        call_start: Instant,
        now: Instant,
    ) -> Attempt<'a> {
        let (guard, _) = InFlightGuard::enter(&self.in_flight);
        Attempt { endpoint: self, subject, call_start, started_at: now, guard: Some(guard) }
    }

    /// The results of the node's health checks.
    pub(super) fn node(&self) -> &NodeHealth {
        &self.connector.node
    }

    /// Checks the node's health in the background, if a check is due.
    pub(super) fn check_health(&self, now: Instant) {
        self.checker.start_if_due(&self.connector, now);
    }

    /// Whether and how it is ejected.
    pub(super) fn ejection(&self) -> Option<Ejection> {
        self.health.ejection()
    }

    /// Probes it in the background if it is ejected and its backoff has elapsed.
    pub(super) fn probe(self: &Arc<Self>, now: Instant) {
        self.health.probe(now, self.connector.probe_timeout() * 4, || {
            let subject = self.subject().clone();
            let peek = PeekRequest { subject, hits: Some(0) };
            // Dropping the client stops its probes.
            let endpoint = Arc::downgrade(self);
            let connector = Arc::clone(&self.connector);
            tokio::spawn(async move {
                let signal = connector.probe(peek).await;
                if let Some(endpoint) = endpoint.upgrade() {
                    endpoint.health.on_probe(signal, clock::now());
                }
            })
        });
    }

    fn subject(&self) -> MutexGuard<'_, Option<Subject>> {
        self.subject.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An attempt in flight. Dropping it unfinished means the caller gave up, which may count as a
/// timeout.
#[derive(Debug)]
pub(super) struct Attempt<'a> {
    endpoint: &'a Endpoint,
    subject: Option<&'a Subject>,
    /// The start of the call, which may have had earlier attempts.
    call_start: Instant,
    started_at: Instant,
    guard: Option<InFlightGuard<'a>>,
}

impl Attempt<'_> {
    /// Records the outcome in the endpoint's health.
    pub(super) fn finish(mut self, failure: Option<&Failure>) {
        self.guard = None;
        let now = clock::now();
        if failure.is_none() {
            self.endpoint.node().record_call(now.saturating_duration_since(self.started_at));
        }
        match failure.map_or(Signal::Healthy, |failure| failure.signal) {
            Signal::Healthy => self.endpoint.health.on_success(now),
            Signal::Unhealthy => self.note_ejection(self.endpoint.health.on_failure(now)),
            Signal::Timeout => self.on_timeout(),
        }
    }

    fn on_timeout(&self) {
        let now = clock::now();
        let waited = now.saturating_duration_since(self.started_at);
        // An attempt that got only the tail of the call's time is inconclusive.
        let had_time = waited >= now.saturating_duration_since(self.call_start) / 2;
        if had_time && waited >= self.endpoint.node().timeout(SILENCE_MIN, 1) {
            self.note_ejection(self.endpoint.health.on_timeout(self.started_at, now));
        }
    }

    fn note_ejection(&self, is_ejected: bool) {
        // A call without a subject keeps the earlier one.
        if is_ejected && self.subject.is_some() {
            *self.endpoint.subject() = self.subject.cloned();
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if self.guard.is_some() {
            self.on_timeout();
        }
    }
}

/// Counts as in flight until dropped.
#[derive(Debug)]
pub(super) struct InFlightGuard<'a>(&'a AtomicUsize);

impl<'a> InFlightGuard<'a> {
    /// Also returns the previous count.
    pub(super) fn enter(count: &'a AtomicUsize) -> (Self, usize) {
        let before = count.fetch_add(1, Ordering::Relaxed);
        (Self(count), before)
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
