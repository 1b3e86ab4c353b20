//! In an agent, calls of the decision API that need the ledger go to a node as they are.
//!
//! The node checks permissions by their caller's credentials. The agent's token only admits them to
//! a closed listener.

use futures_util::future::BoxFuture;
use tollgate_proto::v1::decisions_client::DecisionsClient;
use tollgate_proto::v1::subject::Kind;
use tollgate_proto::v1::{
    CancelRequest, CancelResponse, CheckError, CheckRequest, CheckResponse, CommitRequest,
    CommitResponse, ExtendRequest, ExtendResponse, PeekRequest, RefundRequest, ReserveRequest,
    ReserveResponse, ResetRequest, ResetResponse, to_duration,
};
use tollgate_registry::access::TOKEN_HEADER;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tonic_types::StatusExt as _;

use super::{CallContext, DecisionApi, DecisionApiError};
use crate::call_info::Deadline;
use crate::ledger::transport_error;

type Sent<R> = BoxFuture<'static, Result<Response<R>, Status>>;

/// A request that a node can be sent.
pub(super) trait Relayed: Clone + Send + Sync + 'static {
    type Response: Send;

    fn send(channel: Channel, request: Request<Self>) -> Sent<Self::Response>;
}

macro_rules! relayed {
    ($($method:ident: $request:ty => $response:ty,)+) => {$(
        impl Relayed for $request {
            type Response = $response;

            fn send(channel: Channel, request: Request<Self>) -> Sent<$response> {
                Box::pin(async move { DecisionsClient::new(channel).$method(request).await })
            }
        }
    )+};
}

relayed! {
    check: CheckRequest => CheckResponse,
    peek: PeekRequest => CheckResponse,
    reserve: ReserveRequest => ReserveResponse,
    extend: ExtendRequest => ExtendResponse,
    commit: CommitRequest => CommitResponse,
    cancel: CancelRequest => CancelResponse,
    refund: RefundRequest => CheckResponse,
    reset: ResetRequest => ResetResponse,
}

impl DecisionApi {
    /// Runs `execute` in a node, or relays the message from an agent. Counts a failure.
    pub(super) async fn at_node<
        M: Relayed,
        F: Future<Output = Result<M::Response, DecisionApiError>>,
    >(
        &self,
        message: &M,
        call: CallContext<'_>,
        execute: impl FnOnce() -> F,
    ) -> F::Output {
        let result = match self.relay(message, call) {
            Some(relayed) => relayed.await,
            None => execute().await,
        };
        result.map_err(|failure| self.count_error(failure))
    }

    /// The relayed call, in an agent.
    pub(super) fn relay<'a, M: Relayed>(
        &'a self,
        message: &'a M,
        call: CallContext<'a>,
    ) -> Option<BoxFuture<'a, Result<M::Response, DecisionApiError>>> {
        let nodes = self.shared.decider.nodes()?;
        let timeout = nodes.timeout(call.deadline.map(|Deadline(end)| end));
        let send = move |channel, mut request: Request<M>| {
            request.set_timeout(timeout);
            if let Some(token) = &nodes.token {
                request.metadata_mut().as_mut().insert(TOKEN_HEADER, token.clone());
            }
            M::send(channel, request)
        };
        Some(Box::pin(async move {
            let response = nodes.call(message, call.authorization, timeout, send);
            let response = nodes.measure(response, |_| true).await;
            response.map_err(|status| relayed_error(&status))
        }))
    }

    /// Whether only a node can take this check: it has an idempotency key, brings its own limit or
    /// tier, has more hits than fit 32 bits, or names a limit that the agent's file lacks.
    pub(super) fn needs_node(&self, message: &CheckRequest) -> bool {
        !message.idempotency_key.is_empty()
            || message.hits > Some(u32::MAX.into())
            || match message.subject.as_ref().and_then(|subject| subject.kind.as_ref()) {
                Some(Kind::Inline(_)) => true,
                Some(Kind::Limit(limit)) => {
                    !limit.tier.is_empty()
                        || self
                            .shared
                            .decider
                            .active()
                            .limits
                            .named_limit_keys(&limit.name)
                            .is_none()
                }
                Some(Kind::Descriptors(_)) | None => false,
            }
    }
}

/// A node's own error, or why there is none.
fn relayed_error(status: &Status) -> DecisionApiError {
    let Some(info) = status.get_details_error_info() else { return transport_error(status).into() };
    let violation = status.get_details_bad_request().and_then(|mut it| it.field_violations.pop());
    let error = Box::new(CheckError {
        code: status.code() as i32,
        reason: info.reason,
        message: status.message().to_owned(),
        executed: info.metadata.get("executed").is_none_or(|executed| executed != "no"),
        retry_after: status.get_details_retry_info().and_then(|it| it.retry_delay).map(to_duration),
    });
    DecisionApiError::Relayed { error, field: violation.map(|it| it.field.into()) }
}
