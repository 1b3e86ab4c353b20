//! In an agent, calls of the decision API that need the ledger go to a node as they are.
//!
//! The node checks permissions by their caller's credentials. The agent's token only admits them to
//! a closed listener.

use futures_util::future::BoxFuture;
use http::header::AUTHORIZATION;
use prost::Message;
use tollgate_nodes::{CallRules, NodeError};
use tollgate_proto::v1::subject::Kind;
use tollgate_proto::v1::{
    CancelRequest, CancelResponse, CheckError, CheckRequest, CheckResponse, CommitRequest,
    CommitResponse, ExtendRequest, ExtendResponse, PeekRequest, RefundRequest, ReserveRequest,
    ReserveResponse, ResetRequest, ResetResponse, to_duration,
};
use tollgate_registry::access::TOKEN_HEADER;
use tonic::Request;
use tonic_types::StatusExt as _;

use super::{CallContext, DecisionApi, DecisionApiError};
use crate::call_info::Deadline;
use crate::ledger::transport_error;

/// A request that a node can be sent.
pub(super) trait Relayed: Message + 'static {
    type Response: Message + Default;

    const PATH: &str;
}

macro_rules! relayed {
    ($($method:ident: $request:ty => $response:ty,)+) => {$(
        impl Relayed for $request {
            type Response = $response;

            const PATH: &str = concat!("/tollgate.v1.Decisions/", stringify!($method));
        }
    )+};
}

relayed! {
    Check: CheckRequest => CheckResponse,
    Peek: PeekRequest => CheckResponse,
    Reserve: ReserveRequest => ReserveResponse,
    Extend: ExtendRequest => ExtendResponse,
    Commit: CommitRequest => CommitResponse,
    Cancel: CancelRequest => CancelResponse,
    Refund: RefundRequest => CheckResponse,
    Reset: ResetRequest => ResetResponse,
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
        let mut head = Request::new(());
        head.set_timeout(timeout);
        let mut metadata = head.into_parts().0.into_headers();
        metadata.extend(nodes.token.clone().map(|token| (TOKEN_HEADER, token)));
        metadata.extend(call.authorization.map(|value| (AUTHORIZATION, value.clone())));
        let rules = CallRules { is_decision: true, ..nodes.rules(timeout) };
        Some(Box::pin(async move {
            let response = nodes.nodes().unary(rules, M::PATH, &metadata, message).await;
            response.map_err(|error| relayed_error(&error))
        }))
    }

    /// Whether only a node can take this check: it has an idempotency key, brings its own limit or
    /// tier, has more hits than fit 32 bits, or names several limits or one that the agent's file
    /// lacks.
    pub(super) fn needs_node(&self, message: &CheckRequest) -> bool {
        !message.idempotency_key.is_empty()
            || message.hits > Some(u32::MAX.into())
            || match message.subject.as_ref().and_then(|subject| subject.kind.as_ref()) {
                Some(Kind::Inline(_) | Kind::Limits(_)) => true,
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
fn relayed_error(error: &NodeError) -> DecisionApiError {
    let status = error.status();
    let Some(info) = status.get_details_error_info() else { return transport_error(error).into() };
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
