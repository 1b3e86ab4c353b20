//! The leader's heartbeats to one follower, over a stream that stays open.
//!
//! A call for each would cost a quiet cluster its headers, tasks and buffers many times a second.
//! openraft sends one heartbeat at a time, and its response can take long: the follower may be far
//! away, or wait for its disk. The heartbeat is repeated meanwhile, so that no election starts.

use std::pin::pin;
use std::time::Duration;

use futures_util::stream;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tollgate_proto::peer as message;
use tonic::Streaming;

use super::append_stream::{IN_FLIGHT_MAX, RESPONSE_TIMEOUT};
use super::client::unreachable;
use super::convert;
use super::peer::Peer;
use crate::timing::Timing;
use crate::types::TypeConfig;

const ENDED: &str = "the member closed the heartbeat stream";

type HeartbeatResult = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Sends one heartbeat at a time.
#[derive(Default)]
pub(super) struct HeartbeatStream {
    /// Set only between heartbeats. One that fails or is given up drops the stream, so that a late
    /// response never acknowledges the next heartbeat.
    idle: Option<OpenStream>,
}

struct OpenStream {
    requests: mpsc::Sender<message::AppendRequest>,
    responses: Streaming<message::AppendResponse>,
    /// Repetitions without a response yet.
    repeats: usize,
}

impl HeartbeatStream {
    /// Sends a heartbeat and awaits its response.
    pub(super) async fn send(
        &mut self,
        peer: &Peer,
        timing: &Timing,
        route: &message::Route,
        heartbeat: &AppendEntriesRequest<TypeConfig>,
    ) -> HeartbeatResult {
        let request = convert::append(heartbeat);
        let exchange = async {
            let mut stream = if let Some(stream) = self.idle.take() {
                stream.requests.try_send(request.clone()).map_err(|_| unreachable(&ENDED))?;
                stream
            } else {
                let first =
                    message::AppendRequest { route: Some(route.clone()), ..request.clone() };
                OpenStream::open(peer, first).await?
            };
            let result = stream.response(peer, &request, timing.heartbeat()).await?;
            // No responses follow a mismatch.
            self.idle = result.is_ok().then_some(stream);
            Ok(result)
        };
        // A follower whose responses are lost must time out before the next stream reaches it.
        let result = timeout(RESPONSE_TIMEOUT.max(timing.ack_timeout() * 3), exchange).await;
        result.map_err(|_| unreachable(&"timed out waiting for the member's heartbeat response"))?
    }
}

impl OpenStream {
    async fn open(
        peer: &Peer,
        first: message::AppendRequest,
    ) -> Result<Self, RPCError<TypeConfig>> {
        let (requests, mut to_send) = mpsc::channel(IN_FLIGHT_MAX);
        let _ = requests.try_send(first);
        let body = stream::poll_fn(move |cx| to_send.poll_recv(cx));
        let accepted = peer.control().append(body).await.map_err(|status| unreachable(&status))?;
        Ok(Self { requests, responses: accepted.into_inner(), repeats: 0 })
    }

    /// Awaits the response to `request`, which was just sent, and repeats it at each `interval`.
    async fn response(
        &mut self,
        peer: &Peer,
        request: &message::AppendRequest,
        interval: Duration,
    ) -> HeartbeatResult {
        // These were sent before `request`, so their responses do not acknowledge it.
        let mut earlier = std::mem::take(&mut self.repeats);
        let mut repeat = pin!(sleep(interval));
        loop {
            let response = tokio::select! {
                biased;
                response = self.responses.message() => response,
                () = &mut repeat => {
                    repeat.set(sleep(interval));
                    // A leader that receives nothing must let its followers elect another.
                    if !peer.is_silent() && earlier + self.repeats < IN_FLIGHT_MAX {
                        self.repeats += usize::from(self.requests.try_send(request.clone()).is_ok());
                    }
                    continue;
                }
            };
            let response = response.map_err(|status| unreachable(&status))?;
            let response = response.ok_or_else(|| unreachable(&ENDED))?;
            match convert::read_append_response(response).map_err(|it| unreachable(&it))? {
                Ok(_) | Err(AppendError::Conflict { .. }) if earlier > 0 => earlier -= 1,
                result => return Ok(result),
            }
        }
    }
}
