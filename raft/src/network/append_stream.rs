//! The leader's side of a pipelined append stream.
//!
//! The task that polls responses also pulls openraft's requests, not the connection's task:
//! dropping the responses then drops the requests, which hold an openraft lock while they wait. The
//! first request is pulled before dialing, because openraft backs off inside that pull; otherwise a
//! peer that refuses connections causes a busy loop.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::time::Sleep;
use tollgate_proto::peer as message;
use tonic::{Response, Status};

use super::client::unreachable;
use super::commit_delay::CommitDelay;
use super::convert;
use super::peer::Peer;
use crate::timing::Timing;
use crate::types::TypeConfig;

/// Maximum requests in flight: as many as openraft queues for a stream on the follower.
pub(super) const IN_FLIGHT_MAX: usize = 64;

/// Bytes in flight beyond which no request is sent. This bounds the memory per follower.
const IN_FLIGHT_BYTES_MAX: usize = 16 << 20;

/// The bound on bytes in flight until the first response, so that attempts to reach a dead peer
/// cost little.
const INITIAL_BYTES_MAX: usize = 64 << 10;

/// Timeout for a response while requests are in flight, on a fast network.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

type StreamItem = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Streams `first` and `input` to the peer, and returns the responses.
pub(super) fn open_append_stream<S>(
    peer: &Peer,
    timing: &Timing,
    route: message::Route,
    first: &AppendEntriesRequest<TypeConfig>,
    input: S,
) -> AppendStream<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let input = CommitDelay::new(input, route.group);
    let mut first = convert::append(first);
    first.route = Some(route);
    let (requests, mut to_send) = mpsc::channel(IN_FLIGHT_MAX);
    let in_flight = VecDeque::from([first.encoded_len()]);
    let _ = requests.try_send(first);
    let body = stream::poll_fn(move |cx| to_send.poll_recv(cx));
    // Later requests do not wait a round trip for the peer to accept the stream.
    let mut client = peer.bulk();
    let accepted = async move { client.append(body).await.map(Response::into_inner) };
    let responses = accepted.try_flatten_stream().boxed();
    let response_timeout = timing.timeout(RESPONSE_TIMEOUT);
    AppendStream {
        bytes_max: INITIAL_BYTES_MAX,
        input: Some(input),
        requests: Some(requests),
        responses,
        in_flight,
        response_timeout,
        timeout: Box::pin(tokio::time::sleep(response_timeout)),
        is_done: false,
    }
}

pub(super) struct AppendStream<S> {
    input: Option<CommitDelay<S>>,
    requests: Option<mpsc::Sender<message::AppendRequest>>,
    responses: BoxStream<'static, Result<message::AppendResponse, Status>>,
    bytes_max: usize,
    /// The size of each request in flight.
    in_flight: VecDeque<usize>,
    response_timeout: Duration,
    timeout: Pin<Box<Sleep>>,
    is_done: bool,
}

impl<S> AppendStream<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    /// Sends what may be sent.
    fn send(&mut self, cx: &mut Context<'_>) {
        while self.in_flight.len() < IN_FLIGHT_MAX
            && self.in_flight.iter().sum::<usize>() < self.bytes_max
        {
            let Some(input) = &mut self.input else { return };
            match input.poll_next_unpin(cx) {
                Poll::Pending => return,
                Poll::Ready(None) => {
                    self.input = None;
                    self.requests = None;
                    return;
                }
                Poll::Ready(Some(request)) => {
                    let request = convert::append(&request);
                    if self.in_flight.is_empty() {
                        self.reset_timeout();
                    }
                    self.in_flight.push_back(request.encoded_len());
                    // The channel cannot be full: it holds only in-flight requests. If its receiver
                    // is gone, the responses end too.
                    if let Some(requests) = &self.requests {
                        let _ = requests.try_send(request);
                    }
                }
            }
        }
    }

    /// Restarts the response timeout.
    fn reset_timeout(&mut self) {
        self.timeout.as_mut().reset(tokio::time::sleep(self.response_timeout).deadline());
    }

    fn on_response(&mut self, response: message::AppendResponse) -> StreamItem {
        self.in_flight.pop_front();
        self.reset_timeout();
        let result =
            convert::read_append_response(response).map_err(|malformed| unreachable(&malformed));
        // No responses follow a mismatch.
        self.is_done = !matches!(result, Ok(Ok(_)));
        self.bytes_max = IN_FLIGHT_BYTES_MAX;
        result
    }

    fn fail(&mut self, reason: &dyn std::fmt::Display) -> Poll<Option<StreamItem>> {
        self.is_done = true;
        Poll::Ready(Some(Err(unreachable(reason))))
    }
}

impl<S> Stream for AppendStream<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    type Item = StreamItem;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<StreamItem>> {
        let this = self.get_mut();
        if this.is_done {
            return Poll::Ready(None);
        }
        match this.responses.poll_next_unpin(cx) {
            Poll::Ready(Some(Ok(response))) => {
                return Poll::Ready(Some(this.on_response(response)));
            }
            Poll::Ready(Some(Err(status))) => return this.fail(&status),
            Poll::Ready(None) if !this.in_flight.is_empty() || this.input.is_some() => {
                return this.fail(&"the member closed the replication stream");
            }
            Poll::Ready(None) => return Poll::Ready(None),
            Poll::Pending => {}
        }
        this.send(cx);
        if !this.in_flight.is_empty() && this.timeout.as_mut().poll(cx).is_ready() {
            return this.fail(&"timed out waiting for the member to acknowledge Raft log entries");
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    use futures_util::FutureExt as _;
    use futures_util::future::BoxFuture;
    use openraft::alias::VoteOf;
    use openraft::network::{RPCOption, RaftNetworkV2 as _};
    use tollgate_core::time::{ManualClock, Wall};

    use super::*;
    use crate::meta::ClusterId;
    use crate::meta::tests::incarnation;
    use crate::network::{
        BoxIo, ClusterSecret, Dial, NetworkFactory, PeerPool, SecretInterceptor, Target,
    };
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
        let interceptor = SecretInterceptor::new(ClusterSecret::new(vec![1; 16]).unwrap(), "a");
        let peers = PeerPool::new(Arc::new(RefusingDial), clock, interceptor, Arc::default());
        let (peers, executor) = (Arc::new(peers), BlockingExecutor::Inline);
        let factory = NetworkFactory { peers, cluster: ClusterId(1), group: 1, from: 1, executor };
        let mut client = factory.network(2, &incarnation(2, "b").member);
        let requested = || factory.peers.dial_stats().requested.load(Ordering::Relaxed);

        let option = RPCOption::new(RESPONSE_TIMEOUT);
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
