//! Calls the `Authorization` service.

mod holds;
mod session;
mod settlements;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tollgate_proto::v1;
use tollgate_proto::v1::authorization_client::AuthorizationClient;
use tonic::transport::Channel;

use self::holds::{Holds, RemoteHold};
pub(super) use self::session::OpenCall;
use self::session::Session;
use self::settlements::Settlements;
use super::builder::clamp_timeout;
use super::endpoint::Endpoint;
use super::failure::{Failure, Retry, Signal};
use super::{Client, Inner, backoff};
use crate::auth::{self, Authorize, Outage, Request, Verdict};
use crate::{Error, clock, wire};

/// The most holds or sequences that a node accepts in one call.
const BATCH_MAX: usize = 64;

/// The most settlements, and the most abandoned calls, that wait for an outage to end.
const BACKLOG_MAX: usize = 10_000;

/// Far beyond any verdict.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The longest wait of [`Client::shutdown`] for the backlog.
const FLUSH_MAX: Duration = Duration::from_secs(5);

/// The longest pause after a failed background call: about one election.
const RETRY_DELAY: Duration = Duration::from_secs(1);

type Service = AuthorizationClient<Channel>;

/// What a client still has to tell the nodes about its requests.
#[derive(Default)]
pub(super) struct Backlog {
    session: Session,
    holds: Holds,
    settlements: Settlements,
}

impl Backlog {
    pub(super) async fn flush(&self) {
        let mut flushed = std::pin::pin!(async {
            self.settlements.flushed().await;
            self.session.flushed().await;
        });
        // A client that has only checked limits can shut down without a runtime.
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        if flushed.as_mut().poll(&mut context).is_pending() {
            let _elapsed = tokio::time::timeout(FLUSH_MAX, flushed).await;
        }
    }
}

/// The session and the holds are secrets.
impl fmt::Debug for Backlog {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Backlog").finish_non_exhaustive()
    }
}

/// A node's valid response.
struct Reply {
    verdict: Verdict,
    hold: Option<v1::RequestHold>,
    refund_ticket: String,
    delay: Duration,
}

impl Authorize for Client {
    fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.balancer.is_same(&other.0.balancer)
    }

    async fn authorize(&self, request: Request) -> Result<Verdict, Error> {
        let Reply { mut verdict, hold, refund_ticket, delay } =
            match self.request_verdict(&request).await {
                Ok(reply) => reply,
                Err(error) => return Verdict::from_error(error, auth::is_grpc(&request.message)),
            };
        if let Verdict::Allowed(permit) = &mut verdict {
            if let Some(v1::RequestHold { id, ticket, reads }) = hold {
                permit.add_hold(RemoteHold::start(self, ticket, Some(id)), reads);
                permit.set_error_hook(&self.0.on_error);
            } else if !refund_ticket.is_empty() {
                permit.add_refund(RemoteHold::start(self, refund_ticket, None));
            }
            if !delay.is_zero() {
                permit.wait_for_turn(delay).await;
            }
        }
        Ok(verdict)
    }

    fn report_error(&self, error: &Error) {
        self.0.on_error.report(error);
    }
}

impl Client {
    async fn request_verdict(&self, request: &Request) -> Result<Reply, Error> {
        let _permit = self.0.acquire()?;
        let timeout = request.timeout.or(self.0.timeout);
        let mut timeout = timeout.map_or_else(|| self.0.hedged_timeout(), clamp_timeout);
        if let Some(settled) = self.0.backlog.settlements.unawaited() {
            let deadline = clock::now() + timeout;
            let _elapsed = tokio::time::timeout(timeout / 8, settled).await;
            timeout = clock::left_until(deadline);
        }
        let call = OpenCall::start(self);
        let outage = Mutex::new(None);
        let send = |endpoint, left| attempt(Arc::as_ref(endpoint), left, request, &call, &outage);
        match self.0.hedged_call("authorize", None, timeout, send).await {
            Ok(reply) => {
                if matches!(reply.verdict, Verdict::Allowed(_)) {
                    call.keep();
                }
                Ok(reply)
            }
            Err(error) => {
                // A node's own response has the route's format.
                let outage = lock(&outage).take().filter(|_| !error.is_callers_mistake());
                let Some(mut outage) = outage else { return Err(error) };
                if error.executed() == crate::Executed::Maybe {
                    outage.cause = outage.cause.in_doubt();
                }
                let verdict = Verdict::Unavailable(outage);
                Ok(Reply {
                    verdict,
                    hold: None,
                    refund_ticket: String::new(),
                    delay: Duration::ZERO,
                })
            }
        }
    }
}

async fn attempt(
    endpoint: &Endpoint,
    left: Duration,
    request: &Request,
    call: &OpenCall<'_>,
    last_outage: &Mutex<Option<Box<Outage>>>,
) -> Result<Reply, Failure> {
    let message = v1::AuthorizeRequest { attempt: Some(call.send()), ..request.message.clone() };
    let mut response = match service(endpoint).authorize(endpoint.request(message, left)).await {
        Ok(response) => response.into_inner(),
        Err(status) => {
            let failure = Failure::from_status(&status, endpoint.address(), left);
            call.on_failure(&failure);
            return Err(failure);
        }
    };
    let v1::AuthorizeResponse { retryable, in_doubt, .. } = response;
    let hold = response.hold.take();
    let refund_ticket = std::mem::take(&mut response.refund_ticket);
    let delay = wire::duration(response.delay).unwrap_or_default();
    let retry =
        |error, is_free| Failure { error, retry: Retry::WithKey, signal: Signal::Healthy, is_free };
    let verdict = Verdict::from_wire(response).map_err(|error| retry(error, false))?;
    if !in_doubt {
        call.on_verdict();
    }
    match verdict {
        Verdict::Unavailable(outage) if retryable => {
            let failure = retry(outage.cause.clone(), true);
            *lock(last_outage) = Some(outage);
            Err(failure)
        }
        verdict => Ok(Reply { verdict, hold, refund_ticket, delay }),
    }
}

impl Inner {
    /// Renews, settles or abandons. A flood of requests or a short timeout must not prevent that,
    /// so `in_flight_max` and the builder's timeout do not apply.
    async fn background_call<M: Clone, R, A>(
        &self,
        operation: &'static str,
        message: &M,
        send: impl Fn(Service, tonic::Request<M>) -> A,
    ) -> Result<R, Error>
    where
        A: Future<Output = Result<tonic::Response<R>, tonic::Status>>,
    {
        let attempt = |endpoint, left| {
            let endpoint: &Endpoint = Arc::as_ref(endpoint);
            let response = send(service(endpoint), endpoint.request(message.clone(), left));
            async move {
                let failed = |status| Failure::from_status(&status, endpoint.address(), left);
                response.await.map(tonic::Response::into_inner).map_err(failed)
            }
        };
        let result = self.hedged_call(operation, None, self.hedged_timeout(), attempt).await;
        result.inspect_err(|error| self.on_error.report(error))
    }
}

fn service(endpoint: &Endpoint) -> Service {
    Service::new(endpoint.connection().channel.clone())
        .max_decoding_message_size(RESPONSE_BYTES_MAX)
}

async fn pause_after_failure() {
    tokio::time::sleep(backoff::delay(RETRY_DELAY, RETRY_DELAY, 1)).await;
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
