//! The receiving side of a stream of forwarded batches.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, FuturesUnordered, Stream, StreamExt as _};
use tollgate_proto::peer as message;
use tollgate_proto::peer::forward_response::Outcome;
use tonic::Streaming;

use super::handler::PeerHandler;
use super::refusals::RefusalStats;
use crate::group::{Committed, ProposeError};
use crate::meta::NO_INCARNATION;
use crate::types::NodeId;

/// Maximum in-flight batches per node, several per group. Beyond it the stream is not read.
pub(super) const IN_FLIGHT_MAX: usize = 256;

/// Timeout for a batch: a leader that lost its majority never responds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Responds to the batches of `from` as they complete. They are proposed in arrival order.
pub(super) fn response_stream(
    host: Arc<dyn PeerHandler>,
    refusals: Arc<RefusalStats>,
    from: NodeId,
    requests: Streaming<message::ForwardRequest>,
) -> impl Stream<Item = message::ForwardResponse> + Send + 'static {
    let (requests, in_flight) = (Some(requests), FuturesUnordered::new());
    let state = ForwardSession { host, refusals, from, requests, in_flight };
    stream::unfold(state, |mut state| async move { Some((state.next().await?, state)) })
}

struct ForwardSession {
    host: Arc<dyn PeerHandler>,
    refusals: Arc<RefusalStats>,
    from: NodeId,
    requests: Option<Streaming<message::ForwardRequest>>,
    /// First polled in the order of their arrival.
    in_flight: FuturesUnordered<BoxFuture<'static, message::ForwardResponse>>,
}

impl ForwardSession {
    async fn next(&mut self) -> Option<message::ForwardResponse> {
        loop {
            let may_read = self.in_flight.len() < IN_FLIGHT_MAX;
            let Some(requests) = self.requests.as_mut().filter(|_| may_read) else {
                return self.in_flight.next().await;
            };
            tokio::select! {
                biased;
                Some(response) = self.in_flight.next() => return Some(response),
                request = requests.message() => match request {
                    Ok(Some(request)) => {
                        self.in_flight.push(respond(&*self.host, &self.refusals, self.from, request));
                    }
                    // In-flight batches still get responses if the caller is listening.
                    Ok(None) | Err(_) => self.requests = None,
                },
            }
        }
    }
}

/// Proposes or relays a batch of `from`, by the first poll at the latest.
pub(super) fn respond(
    host: &dyn PeerHandler,
    refusals: &RefusalStats,
    from: NodeId,
    request: message::ForwardRequest,
) -> BoxFuture<'static, message::ForwardResponse> {
    let message::ForwardRequest { id, group, batch, relay_to, .. } = request;
    // Checked per batch, because a stream may outlive its node's membership.
    let proposal: BoxFuture<'static, Result<Committed, ProposeError>> =
        if !host.is_member(Some(group), from) {
            refusals.count_non_member(from);
            Box::pin(async { Err(ProposeError::NotLeader(None)) })
        } else if relay_to != NO_INCARNATION
            && let Some(forwarder) = host.forwarder()
        {
            forwarder.relay(relay_to, group, batch)
        } else {
            host.forwarded(from, group, batch)
        };
    Box::pin(async move {
        let result = tokio::time::timeout(RESPONSE_TIMEOUT, proposal).await;
        let outcome = match result.unwrap_or(Err(ProposeError::Unknown)) {
            Ok(Committed { index, reply }) => {
                Outcome::Committed(message::Committed { index, reply })
            }
            Err(ProposeError::NotLeader(leader)) => {
                Outcome::NotLeader(message::NotLeader { leader: leader.unwrap_or_default() })
            }
            Err(ProposeError::Unknown) => Outcome::Unknown(message::Unknown {}),
        };
        message::ForwardResponse { id, outcome: Some(outcome) }
    })
}
