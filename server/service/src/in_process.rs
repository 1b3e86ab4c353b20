//! An in-process implementation of the client's trait: the same messages and adapter as gRPC,
//! without a connection.

use std::fmt;
use std::future::Future;
use std::time::Duration;

use tollgate_admin_api::role::{ListenerPermissions, PermissionSet};
use tollgate_client::{
    Check, Decide, Decision, Error, Executed, Reason, Reservation, Settled, Ticket, wire,
};
use tollgate_proto::v1::CheckBatchRequest;
use tollgate_telemetry::catch_panic::catch_panic_async;

use crate::decision_api::{CallContext, DecisionApi, DecisionApiError};

/// The listener label for `Authorization` failures; no credentials are presented here.
const LISTENER: &str = "in_process";

/// A client of this process's decider. Clones share it.
///
/// It responds as a node does, errors included, but without retries or fallback decisions.
#[derive(Clone)]
pub struct InProcess {
    api: DecisionApi,
}

impl InProcess {
    /// Creates a client that decides with `api` and has the extra `permissions`.
    ///
    /// The owner of `api` and its decider calls their `tick`s.
    #[must_use]
    pub fn new(api: &DecisionApi, permissions: PermissionSet) -> Self {
        let listener = ListenerPermissions { listener: LISTENER, public: permissions };
        Self { api: api.for_listener(listener) }
    }
}

/// Awaits `call`; a panic fails this call only.
async fn run<T>(call: impl Future<Output = Result<T, DecisionApiError>>) -> Result<T, Error> {
    Ok(catch_panic_async(call, || Err(DecisionApiError::Internal)).await?)
}

/// No credentials and no deadline: only the caller's own timeout applies.
const CALL: CallContext<'_> =
    CallContext { authorization: None, deadline: None, origin: None, parent: None };

impl Decide for InProcess {
    async fn check(&self, check: &Check) -> Result<Decision, Error> {
        let message = wire::check_request(check, None);
        wire::decision(run(self.api.check(&message, CALL)).await?)
    }

    async fn check_batch(&self, checks: &[Check]) -> Result<Vec<Result<Decision, Error>>, Error> {
        if checks.is_empty() {
            return Ok(Vec::new());
        }
        let requests = checks.iter().map(|check| wire::check_request(check, None));
        let message = CheckBatchRequest { checks: requests.collect() };
        let response = run(self.api.check_batch(&message, CALL)).await?;
        wire::results(response, checks.len())
    }

    async fn peek(&self, check: &Check) -> Result<Decision, Error> {
        let message = wire::peek_request(check);
        wire::decision(run(self.api.peek(&message, CALL)).await?)
    }

    async fn reserve(&self, check: &Check) -> Result<Reservation<Self>, Error> {
        let message = wire::reserve_request(check);
        let response = run(self.api.reserve(&message, CALL)).await?;
        let (decision, ticket) = wire::reserved(response)?;
        Ok(Reservation::new(self.clone(), decision, ticket))
    }

    async fn extend(&self, ticket: &Ticket, hold_for: Duration) -> Result<Duration, Error> {
        let message = wire::extend_request(ticket, hold_for);
        wire::extended(run(self.api.extend(&message, CALL)).await?)
    }

    async fn commit(&self, ticket: &Ticket, hits: u64) -> Result<Settled, Error> {
        let message = wire::commit_request(ticket, hits);
        wire::committed(run(self.api.commit(&message, CALL)).await?)
    }

    async fn cancel(&self, ticket: &Ticket) -> Result<Settled, Error> {
        let message = wire::cancel_request(ticket);
        wire::cancelled(run(self.api.cancel(&message, CALL)).await?)
    }

    async fn refund(&self, check: &Check) -> Result<Decision, Error> {
        let message = wire::refund_request(check);
        wire::decision(run(self.api.refund(&message, CALL)).await?)
    }
}

impl From<DecisionApiError> for Error {
    fn from(failure: DecisionApiError) -> Self {
        Self::Refused {
            reason: Reason::of_word(failure.reason()),
            message: failure.to_string(),
            executed: if failure.may_be_executed() { Executed::Maybe } else { Executed::No },
            retry_after: failure.retry_after(),
        }
    }
}

/// Omits the counters.
impl fmt::Debug for InProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InProcess").finish_non_exhaustive()
    }
}
