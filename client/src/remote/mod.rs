//! A client of one or several nodes, over gRPC.

mod authorize;
mod backoff;
mod balancer;
mod batch;
mod builder;
mod call;
mod connection;
mod endpoint;
mod failure;
mod health;
mod health_check;
mod hedge;
mod leases;
mod protocol_mismatch;
mod random;
mod retry;
mod retry_budget;
mod stream;
mod telemetry;
#[cfg(feature = "tls")]
mod tls;
mod token;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use authorize::{Backlog, OpenCall};
use balancer::Balancer;
use batch::Batch;
pub use builder::{Builder, OnUnavailable, Transport};
use call::{Call, unary};
use endpoint::Endpoint;
use failure::Failure;
use leases::Renewer;
pub use leases::TryCheck;
use retry_budget::SharedRetryBudget;
#[cfg(feature = "tls")]
pub use tls::Tls;
use tollgate_proto::v1::CheckBatchRequest;
use tollgate_proto::v1::check_result::Outcome;
use tollgate_proto::v1::decisions_client::DecisionsClient;
use tonic::transport::Channel;

use crate::error_hook::ErrorHook;
use crate::{Check, Decide, Decision, Error, Executed, Reservation, Settled, Ticket, clock, wire};

/// A gRPC client for Tollgate nodes. Clones share the same connections.
///
/// [`Builder`] describes deadlines, retries, fallback decisions and leases.
///
/// # Connections
///
/// While there are calls, the client sends each endpoint a gRPC health check every 500 ms, which
/// also measures its round trip. It avoids nodes that are draining, unready or cut off from their
/// cluster. It uses the nearest of the others, and those within a quarter plus 2 ms of that one.
///
/// Each call uses the one of these with the fewest in flight, except that a lightly loaded leader
/// of the cluster gets up to eight more than the others. Each endpoint has one connection,
/// which the first call opens in its own Tokio runtime. The client reconnects when the connection
/// breaks or that runtime shuts down. If that runtime exists but is not running, calls from other
/// runtimes fail until a probe has opened a new connection.
///
/// # Ejection
///
/// The client ejects an endpoint, and sends calls to the others, in these cases:
///
/// - The endpoint is unreachable, or its connection breaks.
/// - It returns `no_leader`, `timed_out`, `not_loaded`, `removed`, `stale_tokens`, `no_room` or
///   `overloaded`.
/// - A call times out or is dropped, and the endpoint sent no response to any call in the second
///   half of that wait.
///
/// The client probes an ejected endpoint as long as there are calls. The first probe starts at once
/// after a timeout, and otherwise after 50 ms. The delay between probes doubles up to 500 ms. A
/// probe peeks at the subject of the failed call and spends nothing. Any response except the errors
/// above restores the endpoint. If a probe times out, the client resolves the name again and tries
/// a new connection, so a node may change its address.
///
/// If all endpoints are ejected, a call waits for one to recover, for half its timeout and at most
/// 150 ms. The client then sends the call anyway, and tries unresponsive endpoints last.
///
/// # Example
///
/// ```no_run
/// use tollgate_client::{Check, Client, Decide as _, OnUnavailable};
///
/// # async fn example() -> Result<(), tollgate_client::Error> {
/// let client = Client::builder()
///     .endpoint("http://tollgate-0:8081")
///     .endpoint("http://tollgate-1:8081")
///     .on_unavailable(OnUnavailable::Allow)
///     .build()?;
/// let decision = client.check(&Check::limit("login").value("client", "alice")).await?;
/// if !decision.allowed() {
///     println!("retry after {:?}", decision.retry_after());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Client(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    balancer: Balancer,
    budget: SharedRetryBudget,
    timeout: Option<Duration>,
    in_flight: AtomicUsize,
    in_flight_max: usize,
    attempts_max: u32,
    on_unavailable: OnUnavailable,
    local_answers: AtomicU64,
    transport: Transport,
    renewer: Option<Renewer>,
    is_hedging: bool,
    on_error: ErrorHook,
    backlog: Backlog,
}

impl Client {
    /// Returns a builder with default settings.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Creates a client for one endpoint with the [`Builder`] defaults.
    ///
    /// # Errors
    /// The same as for [`Builder::build`].
    pub fn of(endpoint: impl Into<String>) -> Result<Self, Error> {
        Self::builder().endpoint(endpoint).build()
    }

    /// Creates a client from `TOLLGATE_URL` and `TOLLGATE_TOKEN`; see [`Builder::from_env`].
    ///
    /// # Errors
    /// The same as for [`Builder::build`].
    pub fn from_env() -> Result<Self, Error> {
        Builder::from_env().build()
    }

    /// The number of fallback decisions so far; see [`Builder::on_unavailable`].
    pub fn local_answers(&self) -> u64 {
        self.0.local_answers.load(Ordering::Relaxed)
    }

    /// Decides a check from a lease; see [`Builder::leases`]. It needs no runtime, and does not
    /// allocate once the subject is leased.
    ///
    /// ```no_run
    /// use tollgate_client::{Check, Client, Decide as _, TryCheck};
    ///
    /// # async fn example() -> Result<(), tollgate_client::Error> {
    /// let client = Client::builder().endpoint("http://tollgate:8081").leases("ingest").build()?;
    /// let check = Check::limit("events").value("tenant", "acme");
    /// let is_allowed = match client.try_check(&check) {
    ///     TryCheck::Allowed { .. } => true,
    ///     TryCheck::Denied { .. } => false,
    ///     TryCheck::Undecided => client.check(&check).await?.allowed(),
    /// };
    /// client.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    #[inline]
    pub fn try_check(&self, check: &Check) -> TryCheck {
        self.0.renewer.as_ref().map_or(TryCheck::Undecided, |it| it.leases.try_check(check))
    }

    /// The error of the latest lease renewal, if it failed. The client sends checks to a node when
    /// no lease covers them.
    pub fn lease_error(&self) -> Option<Error> {
        self.0.renewer.as_ref()?.leases.error()
    }

    /// Returns the unspent hits of all leases to the nodes, within a second. Later checks are sent
    /// to a node. Dropping the last clone also returns the hits, but does not wait.
    ///
    /// It then waits for at most 5 s until the nodes know the end of every finished request.
    pub async fn shutdown(&self) {
        if let Some(renewer) = &self.0.renewer {
            renewer.shutdown().await;
        }
        self.0.backlog.flush().await;
    }

    /// The number of calls in flight.
    pub fn in_flight(&self) -> usize {
        self.0.in_flight.load(Ordering::Relaxed)
    }
}

impl Decide for Client {
    async fn check(&self, check: &Check) -> Result<Decision, Error> {
        if let Some(decision) = self.0.renewer.as_ref().and_then(|it| it.leases.decide(check)) {
            return Ok(decision);
        }
        let call = Call::for_check("check", check);
        // A stream gets the full timeout, not the remainder: a retry with a key must be identical.
        let is_stream = self.0.transport == Transport::Stream;
        let mut message = wire::check_request(check, is_stream.then(|| self.timeout_of(check)));
        let open = (self.0.is_hedging && !check.has_key()).then(|| OpenCall::start(self));
        if let Some(open) = &open {
            message.idempotency_key = open.check_key();
        }
        let response = match self.0.transport {
            Transport::Calls => {
                let send = unary(message, |mut client: Decisions, request| async move {
                    client.check(request).await
                });
                self.0.call(call, send).await.and_then(|(response, _)| wire::decision(response))
            }
            Transport::Stream => {
                let send = move |endpoint: Arc<Endpoint>, _| {
                    let message = message.clone();
                    async move {
                        let result = endpoint.connection().stream.check(message).await?;
                        match &result.outcome {
                            Some(Outcome::Error(error)) => Err(Failure::from_check_error(error)),
                            _ => Ok(result),
                        }
                    }
                };
                self.0.call(call, send).await.and_then(|(response, _)| wire::result(response))
            }
        };
        let is_in_doubt = response.as_ref().is_err_and(|error| {
            error.executed() == Executed::Maybe && self.fallback_verdict(error) != Some(true)
        });
        if let Some(open) = open.filter(|_| !is_in_doubt) {
            open.keep();
        }
        response.or_else(|error| self.fallback(error))
    }

    async fn check_batch(&self, checks: &[Check]) -> Result<Vec<Result<Decision, Error>>, Error> {
        let timeout = checks.iter().map(|check| self.timeout_of(check)).max().unwrap_or_default();
        let deadline = clock::now() + timeout;
        // Each check has its own timeout at the node; the batch uses the longest.
        let requests =
            checks.iter().map(|check| wire::check_request(check, Some(self.timeout_of(check))));
        let calls = batch::split(requests);
        let is_single_call = calls.len() == 1;
        let mut results = Vec::with_capacity(checks.len());
        let mut left = timeout;
        for message in calls {
            let count = message.checks.len();
            match self.batch(message, left).await {
                Ok(decided) => results.extend(decided),
                Err(error) if is_single_call && self.fallback_verdict(&error).is_none() => {
                    return Err(error);
                }
                // With several calls, keep the results of the others.
                Err(error) => results.extend((0..count).map(|_| self.fallback(error.clone()))),
            }
            left = clock::left_until(deadline);
        }
        Ok(results)
    }

    async fn peek(&self, check: &Check) -> Result<Decision, Error> {
        let call = Call { has_key: true, ..Call::for_check("peek", check) };
        let send = unary(wire::peek_request(check), |mut client: Decisions, request| async move {
            client.peek(request).await
        });
        let response = self.0.call(call, send).await;
        response
            .and_then(|(response, _)| wire::decision(response))
            .or_else(|error| self.fallback(error))
    }

    async fn reserve(&self, check: &Check) -> Result<Reservation<Self>, Error> {
        let call = Call::for_check("reserve", check);
        let mut message = wire::reserve_request(check);
        self.0.ensure_key(&mut message.idempotency_key);
        let send = unary(message, |mut client: Decisions, request| async move {
            client.reserve(request).await
        });
        let response = self.0.call(call, send).await.and_then(|(response, endpoint)| {
            let (decision, ticket) = wire::reserved(response)?;
            Ok((decision, ticket.map(|ticket| ticket.with_origin(endpoint, call.subject))))
        });
        let (decision, ticket) =
            response.or_else(|error| self.fallback(error).map(|decision| (decision, None)))?;
        Ok(Reservation::new(self.clone(), decision, ticket))
    }

    async fn extend(&self, ticket: &Ticket, hold_for: Duration) -> Result<Duration, Error> {
        let send = |mut client: Decisions, request| async move { client.extend(request).await };
        let send = unary(wire::extend_request(ticket, hold_for), send);
        let (response, _) = self.0.call(Call::for_ticket("extend", ticket), send).await?;
        wire::extended(response)
    }

    async fn commit(&self, ticket: &Ticket, hits: u64) -> Result<Settled, Error> {
        let message = wire::commit_request(ticket, hits);
        let send =
            unary(
                message,
                |mut client: Decisions, request| async move { client.commit(request).await },
            );
        let (response, _) = self.0.call(Call::for_ticket("commit", ticket), send).await?;
        wire::committed(response)
    }

    async fn cancel(&self, ticket: &Ticket) -> Result<Settled, Error> {
        let message = wire::cancel_request(ticket);
        let send =
            unary(
                message,
                |mut client: Decisions, request| async move { client.cancel(request).await },
            );
        let (response, _) = self.0.call(Call::for_ticket("cancel", ticket), send).await?;
        wire::cancelled(response)
    }

    async fn refund(&self, check: &Check) -> Result<Decision, Error> {
        let call = Call::for_check("refund", check);
        let send =
            unary(wire::refund_request(check), |mut client: Decisions, request| async move {
                client.refund(request).await
            });
        let (response, _) = self.0.call(call, send).await?;
        wire::decision(response)
    }
}

type Decisions = DecisionsClient<Channel>;

impl Client {
    fn timeout_of(&self, check: &Check) -> Duration {
        self.0.timeout(check.timeout)
    }

    /// Sends one batch call.
    async fn batch(
        &self,
        message: CheckBatchRequest,
        timeout: Duration,
    ) -> Result<Vec<Result<Decision, Error>>, Error> {
        let batch = Batch::new(message);
        let call = Call {
            operation: "check_batch",
            subject: batch.subject(),
            has_key: batch.has_keys(),
            timeout: Some(timeout),
            preferred: None,
        };
        let attempt = |endpoint: Arc<Endpoint>, left| {
            let batch = &batch;
            async move {
                let request = endpoint.request(batch.undecided(), left);
                let response = endpoint.client().check_batch(request).await;
                let failed = |status| {
                    batch.on_failure(Failure::from_status(&status, endpoint.address(), left))
                };
                batch.on_response(response.map_err(failed)?.into_inner())
            }
        };
        let error = self.0.call(call, attempt).await.err();
        let results = batch.results(error)?.into_iter();
        Ok(results.map(|result| result.or_else(|error| self.fallback(error))).collect())
    }

    /// Whether to allow a check that no node decided; `None` to return the error.
    fn fallback_verdict(&self, error: &Error) -> Option<bool> {
        match self.0.on_unavailable {
            // Client-side overload never fails open.
            OnUnavailable::Allow => error.is_outage().then_some(true),
            OnUnavailable::Deny => error.is_unavailable().then_some(false),
            OnUnavailable::Error => None,
        }
    }

    /// The local fallback decision when no node could decide.
    fn fallback(&self, error: Error) -> Result<Decision, Error> {
        let Some(allowed) = self.fallback_verdict(&error) else { return Err(error) };
        self.0.local_answers.fetch_add(1, Ordering::Relaxed);
        telemetry::local_answer(allowed);
        Ok(Decision::local(allowed, error))
    }
}
