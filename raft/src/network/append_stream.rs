//! The leader's side of a pipelined append stream.
//!
//! The task that polls responses also pulls openraft's requests, not the connection's task:
//! dropping the responses then drops the requests, which hold an openraft lock while they wait. The
//! first request is pulled before dialing, because openraft backs off inside that pull; otherwise a
//! peer that refuses connections causes a busy loop.
//!
//! A new leader finds a follower's position by sending it half of its log again, which takes
//! seconds over a slow link. So the first request leaves out what earlier leaders have committed,
//! until the follower turns out to lack it.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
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

/// The same until the first response, so that attempts to reach a dead peer cost little.
const INITIAL_BYTES_MAX: usize = 64 << 10;

/// Timeout for a response while requests are in flight, on a fast network.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

type AppendResult = Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Streams `input` to the peer and returns the responses; `None` if there is nothing to send.
/// `is_behind` records that the peer lacked entries which a request left out.
pub(super) async fn open_append_stream<'a, S>(
    peer: &Peer,
    timing: &Timing,
    route: message::Route,
    is_behind: &'a mut bool,
    mut input: S,
) -> Option<AppendStream<'a, S>>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let mut first = input.next().await?;
    let is_behind = (!*is_behind && skip_inherited(&mut first)).then_some(is_behind);
    let input = CommitDelay::new(input, route.group);
    let mut first = convert::append(&first);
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
    Some(AppendStream {
        is_behind,
        bytes_max: INITIAL_BYTES_MAX,
        input: Some(input),
        requests: Some(requests),
        responses,
        in_flight,
        response_timeout,
        timeout: Box::pin(tokio::time::sleep(response_timeout)),
        is_done: false,
    })
}

/// Removes the entries that earlier leaders have committed; false if there are none. The follower
/// checks the new previous entry as usual, so its response is as valid as one to the whole request.
fn skip_inherited(request: &mut AppendEntriesRequest<TypeConfig>) -> bool {
    let count = request.entries.partition_point(|entry| {
        entry.log_id.leader_id.term < request.vote.leader_id.term
            && Some(entry.log_id) <= request.leader_commit
    });
    let Some(last) = request.entries.drain(..count).next_back() else { return false };
    request.prev_log_id = Some(last.log_id);
    true
}

pub(super) struct AppendStream<'a, S> {
    input: Option<CommitDelay<S>>,
    requests: Option<mpsc::Sender<message::AppendRequest>>,
    responses: BoxStream<'static, Result<message::AppendResponse, Status>>,
    /// Set while the response to a shortened first request is pending.
    is_behind: Option<&'a mut bool>,
    bytes_max: usize,
    /// The size of each request in flight.
    in_flight: VecDeque<usize>,
    response_timeout: Duration,
    timeout: Pin<Box<Sleep>>,
    is_done: bool,
}

impl<S> AppendStream<'_, S>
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

    fn on_response(&mut self, response: message::AppendResponse) -> AppendResult {
        self.in_flight.pop_front();
        self.reset_timeout();
        let result =
            convert::read_append_response(response).map_err(|malformed| unreachable(&malformed));
        // No responses follow a mismatch.
        self.is_done = !matches!(result, Ok(Ok(_)));
        self.bytes_max = IN_FLIGHT_BYTES_MAX;
        if let (Some(is_behind), Ok(Err(StreamAppendError::Conflict(_)))) =
            (self.is_behind.take(), &result)
        {
            *is_behind = true;
            // The conflict is not with openraft's request. After this error it repeats that at once.
            return Err(NetworkError::from_string("the peer lacks committed entries").into());
        }
        result
    }

    fn fail(&mut self, reason: &dyn std::fmt::Display) -> Poll<Option<AppendResult>> {
        self.is_done = true;
        Poll::Ready(Some(Err(unreachable(reason))))
    }
}

impl<S> Stream for AppendStream<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    type Item = AppendResult;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<AppendResult>> {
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
                return this.fail(&"the peer ended the stream");
            }
            Poll::Ready(None) => return Poll::Ready(None),
            Poll::Pending => {}
        }
        this.send(cx);
        if !this.in_flight.is_empty() && this.timeout.as_mut().poll(cx).is_ready() {
            return this.fail(&"the peer does not answer");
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
    use openraft::entry::RaftEntry as _;
    use tollgate_core::time::{ManualClock, Wall};

    use super::*;
    use crate::network::{BoxIo, ClusterSecret, Dial, PeerPool, SecretInterceptor, Target};
    use crate::types::{Entry, log_id};

    struct RefusingDial;

    impl Dial for RefusingDial {
        fn dial(&self, _target: Target) -> BoxFuture<'static, io::Result<BoxIo>> {
            Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
        }
    }

    #[test]
    fn only_inherited_commits_are_skipped() {
        let ids = [log_id(1, 1), log_id(1, 2), log_id(2, 3)];
        for (committed, skipped) in [(None, 0), (Some(ids[0]), 1), (Some(ids[2]), 2)] {
            let mut request = AppendEntriesRequest {
                vote: VoteOf::<TypeConfig>::new_committed(2, 1),
                prev_log_id: Some(log_id(1, 0)),
                entries: ids.map(Entry::new_blank).into(),
                leader_commit: committed,
            };
            assert_eq!(skip_inherited(&mut request), skipped > 0);
            assert_eq!(request.prev_log_id, Some(log_id(1, skipped)));
            assert_eq!(request.entries[0].log_id.index, skipped + 1);
        }
    }

    /// openraft backs off in the pull of the first request.
    #[tokio::test(start_paused = true)]
    async fn dial_waits_for_the_first_request() {
        let clock = Arc::new(ManualClock::starting_at(Wall::default()));
        let interceptor = SecretInterceptor::new(ClusterSecret::new(vec![1; 16]).unwrap(), "a");
        let peers = PeerPool::new(Arc::new(RefusingDial), clock, interceptor, Arc::default());
        let peer = peers.named("b", "b:1");
        let requested = || peers.dial_stats().requested.load(Ordering::Relaxed);

        let mut is_behind = false;
        let mut waiting = Box::pin(open_append_stream(
            &peer,
            peers.timing(),
            message::Route::default(),
            &mut is_behind,
            stream::pending::<AppendEntriesRequest<TypeConfig>>(),
        ));
        for _ in 0..100 {
            assert!(waiting.as_mut().now_or_never().is_none());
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
        let ready = stream::iter([request]);
        let refused = open_append_stream(
            &peer,
            peers.timing(),
            message::Route::default(),
            &mut is_behind,
            ready,
        )
        .await;
        assert!(matches!(refused.unwrap().next().await, Some(Err(RPCError::Unreachable(_)))));
        assert_eq!(requested(), 1);
    }
}
