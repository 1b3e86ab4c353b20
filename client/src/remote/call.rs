//! Describes a call to the retry loop.

use std::sync::Arc;
use std::time::Duration;

use tollgate_proto::v1::Subject;
use tonic::Response;

use super::Decisions;
use super::endpoint::Endpoint;
use super::failure::Failure;
use crate::{Check, Ticket};

/// The properties of a call that affect how it is sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call<'a> {
    pub(super) operation: &'static str,
    /// The call's subject, if any.
    pub(super) subject: Option<&'a Subject>,
    /// Whether nodes can deduplicate it.
    pub(super) has_key: bool,
    pub(super) timeout: Option<Duration>,
    /// The endpoint that holds the reservation, in case the endpoints are not a cluster.
    pub(super) preferred: Option<usize>,
}

impl<'a> Call<'a> {
    pub(super) fn for_check(operation: &'static str, check: &'a Check) -> Self {
        let (subject, timeout) = (check.request.subject.as_ref(), check.timeout);
        Self { operation, subject, has_key: check.has_key(), timeout, preferred: None }
    }

    /// The reservation id serves as the idempotency key.
    pub(super) fn for_ticket(operation: &'static str, ticket: &'a Ticket) -> Self {
        let (subject, timeout) = (ticket.subject.as_deref(), ticket.timeout);
        Self { operation, subject, has_key: true, timeout, preferred: ticket.endpoint }
    }

    /// Whether its attempts may overlap. A hedging client gives each of these calls a key.
    pub(super) fn can_hedge(&self) -> bool {
        matches!(self.operation, "check" | "peek" | "reserve" | "extend" | "commit" | "cancel")
    }
}

/// Wraps a unary gRPC call as an attempt.
pub(super) fn unary<M, R, F, A>(
    message: M,
    send: F,
) -> impl Fn(Arc<Endpoint>, Duration) -> UnaryFuture<R> + Send
where
    M: Clone + Send + Sync + 'static,
    R: Send + 'static,
    F: Fn(Decisions, tonic::Request<M>) -> A + Send + Sync + Clone + 'static,
    A: Future<Output = Result<Response<R>, tonic::Status>> + Send + 'static,
{
    move |endpoint, left| {
        let request = endpoint.request(message.clone(), left);
        let response = send(endpoint.client(), request);
        Box::pin(async move {
            let failed = |status| Failure::from_status(&status, endpoint.address(), left);
            response.await.map(Response::into_inner).map_err(failed)
        })
    }
}

type UnaryFuture<R> = std::pin::Pin<Box<dyn Future<Output = Result<R, Failure>> + Send>>;
