//! Runs the attempts of a call.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use http::HeaderMap;
use prost::Message;
use tokio::time::timeout;
use tonic::Status;

use crate::attempts::{Attempt, Attempts, CallRules, Outcome};
use crate::error::NodeError;
use crate::node::{Node, decode};
use crate::nodes::Nodes;

/// The final response to a call, or else the last one.
#[derive(Debug)]
pub struct Reply<R> {
    /// A node's response.
    pub response: R,
    /// Whether the outcome of any attempt is unknown. A response that is not [`Outcome::Final`]
    /// then does not show that nothing was executed.
    pub is_in_doubt: bool,
}

impl Nodes {
    /// Makes a call. `send` makes each attempt, and `judge` reads each response.
    ///
    /// # Errors
    /// If no node has sent a response; [`NodeError::Lost`] if any may have executed the call.
    pub async fn call<R, F: Future<Output = Result<R, NodeError>>>(
        &self,
        mut rules: CallRules,
        mut send: impl FnMut(Attempt) -> F,
        judge: impl Fn(&R) -> Outcome,
    ) -> Result<Reply<R>, NodeError> {
        let mut now = self.clock.monotonic();
        if !rules.wait.is_zero() && rules.first.is_none() {
            rules.first = self.for_waiting();
        }
        let Some(first) = self.first(rules.first.take(), now) else {
            let has_nodes = !self.all().is_empty();
            let reason =
                if has_nodes { Node::TOO_OLD } else { "cannot resolve the address of any node" };
            return Err(NodeError::Unprocessed(Status::unavailable(reason)));
        };
        let mut attempts = Attempts::new(self, &rules, &first, now);
        let mut in_flight = FuturesUnordered::new();
        let mut next = Some(first);
        let mut last_response = None;
        let mut last_error: Option<NodeError> = None;
        loop {
            if let Some(node) = next.take() {
                let (index, attempt) = attempts.start(node, now);
                in_flight.push(timeout(attempt.timeout, send(attempt)).map(move |result| {
                    (index, result.unwrap_or_else(|_| Err(NodeError::timed_out())))
                }));
            } else if last_response.is_some() && !attempts.expects_response() {
                break;
            }
            let event = timeout(attempts.hedge_delay, in_flight.next()).await;
            now = self.clock.monotonic();
            match event {
                Ok(Some((index, Ok(response)))) => {
                    let outcome = judge(&response);
                    if outcome == Outcome::Denied && attempts.is_overtaken(index) {
                        next = attempts
                            .on_response(index, Outcome::Declined, now)
                            .filter(|_| in_flight.is_empty());
                        continue;
                    }
                    next = attempts.on_response(index, outcome, now);
                    last_response = Some(response);
                    if matches!(outcome, Outcome::Final | Outcome::Denied) {
                        break;
                    }
                }
                Ok(Some((index, Err(error)))) => {
                    next = attempts.on_error(index, &error, now);
                    if last_error.as_ref().is_none_or(|last| !last.outranks(&error)) {
                        last_error = Some(error);
                    }
                }
                Ok(None) => break,
                Err(_) => next = attempts.hedge(now),
            }
        }
        match last_response {
            Some(response) => Ok(Reply { response, is_in_doubt: attempts.is_in_doubt() }),
            None => Err(last_error.unwrap_or_else(NodeError::timed_out)),
        }
    }

    /// Makes a unary call whose first response is its result.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn unary<R: Message + Default>(
        &self,
        rules: CallRules,
        path: &'static str,
        metadata: &HeaderMap,
        message: &impl Message,
    ) -> Result<R, NodeError> {
        decode(self.unary_bytes(rules, path, metadata, message.encode_to_vec().into()).await?)
    }

    /// Boxed, so that the attempts are compiled once for all types of messages.
    fn unary_bytes<'a>(
        &'a self,
        rules: CallRules,
        path: &'static str,
        metadata: &'a HeaderMap,
        message: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, NodeError>> {
        let send = move |attempt: Attempt| {
            let message = message.clone();
            async move { attempt.node.send_bytes(path, metadata, message).await }
        };
        Box::pin(async move { Ok(self.call(rules, send, |_| Outcome::Final).await?.response) })
    }
}

#[cfg(test)]
#[path = "call_tests.rs"]
mod tests;
