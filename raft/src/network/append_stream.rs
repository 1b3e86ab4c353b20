//! The leader's side of a pipelined append stream.
//!
//! The task that polls responses also pulls openraft's requests, not the connection's task:
//! dropping the responses then drops the requests, which hold an openraft lock while they wait. The
//! first request is pulled before dialing, because openraft backs off inside that pull; otherwise a
//! peer that refuses connections causes a busy loop.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{Stream, StreamExt as _};
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use prost::Message as _;
use tokio::time::{Instant, Sleep};
use tollgate_proto::peer as message;

use super::append_wire::Wire;
use super::client::unreachable;
use super::convert;
use super::followers::PERIOD;
use super::link::Appended;
use super::pacing::Paced;
use super::peer::Peer;
use crate::timing::{self, Timing};
use crate::types::TypeConfig;

/// Maximum requests in flight: as many as openraft queues for a stream on the follower.
pub(super) const IN_FLIGHT_MAX: usize = 64;

/// Bytes in flight beyond which no request is sent. This bounds the memory per follower, and
/// how long other groups wait behind a backlog.
const IN_FLIGHT_BYTES_MAX: usize = 2 << 20;

/// The bound on bytes in flight until the first response, so that attempts to reach a dead peer
/// cost little.
const INITIAL_BYTES_MAX: usize = 64 << 10;

/// Timeout for a response while requests are in flight, on a fast network.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

type StreamItem = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// The responses to a stream of requests.
pub(super) struct AppendStream<S> {
    peer: Arc<Peer>,
    route: message::Route,
    input: Paced<S>,
    wire: Option<Wire>,
    bytes_max: usize,
    in_flight: VecDeque<Sent>,
    response_timeout: Duration,
    timeout: Pin<Box<Sleep>>,
    is_done: bool,
}

/// A request in flight.
struct Sent {
    bytes: usize,
    at: Instant,
    has_entries: bool,
}

impl<S> AppendStream<S> {
    /// Streams `first` and `input` to the peer.
    pub(super) fn open(
        peer: Arc<Peer>,
        timing: &Timing,
        route: message::Route,
        first: &AppendEntriesRequest<TypeConfig>,
        input: Paced<S>,
    ) -> Self {
        let response_timeout = timing.timeout(RESPONSE_TIMEOUT);
        let mut stream = Self {
            peer,
            route,
            input,
            wire: None,
            bytes_max: INITIAL_BYTES_MAX,
            in_flight: VecDeque::new(),
            response_timeout,
            timeout: Box::pin(tokio::time::sleep(response_timeout)),
            is_done: false,
        };
        stream.send(first);
        stream
    }

    fn has_room(&self) -> bool {
        self.in_flight.len() < IN_FLIGHT_MAX
            && self.in_flight.iter().map(|sent| sent.bytes).sum::<usize>() < self.bytes_max
    }

    fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) {
        let (request, at) = (convert::append(request), timing::now());
        if self.in_flight.is_empty() {
            self.timeout.as_mut().reset(at + self.response_timeout);
            self.input.follower.iter().for_each(|follower| follower.on_sent(at));
            // Only now can no request overtake another.
            if !matches!(self.wire, Some(Wire::Link(_))) {
                self.wire = Wire::link(&self.peer, &self.route).or(self.wire.take());
            }
        }
        let (bytes, has_entries) = (request.encoded_len(), !request.entries.is_empty());
        self.in_flight.push_back(Sent { bytes, at, has_entries });
        self.wire.get_or_insert_with(|| Wire::grpc(&self.peer, &self.route)).send(request);
    }

    fn on_response(&mut self, response: Appended) -> StreamItem {
        // No responses follow a failure or a mismatch.
        self.is_done = true;
        let response = response.map_err(|reason| unreachable(&reason))?;
        let result = convert::read_append_response(response).map_err(|it| unreachable(&it))?;
        (self.is_done, self.bytes_max) = (result.is_err(), IN_FLIGHT_BYTES_MAX);
        let (sent, now) = (self.in_flight.pop_front(), timing::now());
        if !self.in_flight.is_empty() {
            self.timeout.as_mut().reset(now + self.response_timeout);
        }
        if let Some(follower) = &self.input.follower {
            // Only entries wait for the follower's disk. One long stall must be forgotten soon.
            if let Some(sent) = sent.filter(|sent| sent.has_entries) {
                self.peer.record_ack_time((now - sent.at).min(PERIOD * 4));
            }
            follower.on_acked(&self.peer, self.in_flight.front().map(|sent| sent.at));
        }
        Ok(result)
    }
}

impl<S> Stream for AppendStream<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    type Item = StreamItem;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<StreamItem>> {
        let this = self.get_mut();
        while !this.is_done {
            match this.wire.as_mut().map_or(Poll::Pending, |wire| wire.poll_response(cx)) {
                Poll::Ready(Some(response)) => {
                    return Poll::Ready(Some(this.on_response(response)));
                }
                // openraft continues after the last acknowledged entry, in a new stream.
                Poll::Ready(None) => break,
                Poll::Pending => {}
            }
            match if this.has_room() { this.input.poll_next_unpin(cx) } else { Poll::Pending } {
                Poll::Ready(Some(request)) => this.send(&request),
                Poll::Ready(None) if this.in_flight.is_empty() => break,
                _ if !this.in_flight.is_empty() && this.timeout.as_mut().poll(cx).is_ready() => {
                    let reason = "timed out waiting for the member to acknowledge Raft log entries";
                    return Poll::Ready(Some(this.on_response(Err(reason.to_owned()))));
                }
                _ => return Poll::Pending,
            }
        }
        this.is_done = true;
        Poll::Ready(None)
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::atomic::Ordering;

    use futures_util::future::BoxFuture;
    use futures_util::{FutureExt as _, stream};
    use openraft::alias::VoteOf;
    use openraft::network::{RPCOption, RaftNetworkV2 as _};
    use tollgate_core::time::{ManualClock, Wall};

    use super::*;
    use crate::meta::ClusterId;
    use crate::meta::tests::incarnation;
    use crate::network::{BoxIo, Dial, NetworkFactory, OldHandshake, PeerPool, Target};
    use crate::snapshot::BlockingExecutor;

    struct RefusingDial;

    impl Dial for RefusingDial {
        fn dial(&self, _target: Target) -> BoxFuture<'static, io::Result<BoxIo>> {
            Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
        }
    }

    /// openraft backs off in the pull of the first request.
    #[tokio::test(start_paused = true)]
    async fn dial_waits_for_the_first_request() {
        let clock = Arc::new(ManualClock::starting_at(Wall::default()));
        let handshake = OldHandshake::default();
        let peers = PeerPool::new(Arc::new(RefusingDial), clock, handshake, Arc::default());
        let (peers, executor) = (Arc::new(peers), BlockingExecutor::Inline);
        let factory = NetworkFactory { peers, cluster: ClusterId(1), group: 1, from: 1, executor };
        let mut client = factory.network(2, &incarnation(2, "b").member);
        let requested = || factory.peers.dial_stats().requested.load(Ordering::Relaxed);

        let option = RPCOption::new(RESPONSE_TIMEOUT);
        // A peer that may be too old gets no entries.
        assert!(client.stream_append(stream::pending(), option.clone()).await.is_err());
        factory.peers.member(&incarnation(2, "b").member).record_level(crate::meta::LEVEL_FLOOR);
        let mut waiting = client.stream_append(stream::pending(), option.clone()).await.unwrap();
        for _ in 0..100 {
            assert!(waiting.next().now_or_never().is_none());
            tokio::task::yield_now().await;
        }
        assert_eq!(requested(), 0);
        drop(waiting);

        let request = AppendEntriesRequest {
            vote: VoteOf::<TypeConfig>::new_committed(1, 1),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let refused = client.stream_append(stream::iter([request]), option).await;
        assert!(matches!(refused.unwrap().next().await, Some(Err(RPCError::Unreachable(_)))));
        assert_eq!(requested(), 1);
    }
}
