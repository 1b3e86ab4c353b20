//! The leader's side of a pipelined append stream.
//!
//! The task that polls responses also pulls openraft's requests, not the connection's task:
//! dropping the responses then drops the requests, which hold an openraft lock while they wait. The
//! first request is pulled before dialing, because openraft backs off inside that pull; otherwise a
//! peer that refuses connections causes a busy loop.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{self, Stream, StreamExt as _};
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use tokio::sync::mpsc;
use tokio::time::Sleep;
use tollgate_proto::peer as message;
use tonic::Streaming;

use super::client::unreachable;
use super::commit_delay::CommitDelay;
use super::convert;
use super::peer::Client;
use crate::types::TypeConfig;

/// Maximum requests in flight. At 1 MiB each, this bounds the memory per follower.
pub(super) const IN_FLIGHT_MAX: usize = 16;

/// Timeout for the peer to accept the stream.
pub(super) const SETUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout for a response while requests are in flight.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

type AppendResult = Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Streams `input` to the peer and returns the responses; `None` if there is nothing to send.
pub(super) async fn open_append_stream<S>(
    mut client: Client,
    route: message::Route,
    mut input: S,
) -> Result<Option<AppendStream<S>>, RPCError<TypeConfig>>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let Some(first) = input.next().await else { return Ok(None) };
    let input = CommitDelay::new(input, route.group);
    let mut first = convert::append(&first);
    first.route = Some(route);
    let (requests, mut to_send) = mpsc::channel(IN_FLIGHT_MAX);
    let _ = requests.try_send(first);
    let body = stream::poll_fn(move |cx| to_send.poll_recv(cx));
    let accepted = tokio::time::timeout(SETUP_TIMEOUT, client.append(body)).await;
    let responses = accepted.map_err(|_| unreachable(&"the stream was not taken in time"))?;
    let responses = responses.map_err(|status| unreachable(&status))?.into_inner();
    Ok(Some(AppendStream {
        input: Some(input),
        requests: Some(requests),
        responses,
        in_flight: 1,
        timeout: Box::pin(tokio::time::sleep(RESPONSE_TIMEOUT)),
        is_done: false,
    }))
}

pub(super) struct AppendStream<S> {
    input: Option<CommitDelay<S>>,
    requests: Option<mpsc::Sender<message::AppendRequest>>,
    responses: Streaming<message::AppendResponse>,
    in_flight: usize,
    timeout: Pin<Box<Sleep>>,
    is_done: bool,
}

impl<S> AppendStream<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    /// Sends what may be sent.
    fn send(&mut self, cx: &mut Context<'_>) {
        while self.in_flight < IN_FLIGHT_MAX {
            let Some(input) = &mut self.input else { return };
            match input.poll_next_unpin(cx) {
                Poll::Pending => return,
                Poll::Ready(None) => {
                    self.input = None;
                    self.requests = None;
                    return;
                }
                Poll::Ready(Some(request)) => {
                    // The channel cannot be full: it holds only in-flight requests. If its receiver
                    // is gone, the responses end too.
                    if let Some(requests) = &self.requests {
                        let _ = requests.try_send(convert::append(&request));
                    }
                    if self.in_flight == 0 {
                        self.reset_timeout();
                    }
                    self.in_flight += 1;
                }
            }
        }
    }

    /// Restarts the response timeout.
    fn reset_timeout(&mut self) {
        self.timeout.as_mut().reset(tokio::time::sleep(RESPONSE_TIMEOUT).deadline());
    }

    fn on_response(&mut self, response: message::AppendResponse) -> AppendResult {
        self.in_flight = self.in_flight.saturating_sub(1);
        self.reset_timeout();
        let result =
            convert::read_append_response(response).map_err(|malformed| unreachable(&malformed));
        // No responses follow a mismatch.
        self.is_done = !matches!(result, Ok(Ok(_)));
        result
    }

    fn fail(&mut self, reason: &dyn std::fmt::Display) -> Poll<Option<AppendResult>> {
        self.is_done = true;
        Poll::Ready(Some(Err(unreachable(reason))))
    }
}

impl<S> Stream for AppendStream<S>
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
            Poll::Ready(None) if this.in_flight > 0 || this.input.is_some() => {
                return this.fail(&"the peer ended the stream");
            }
            Poll::Ready(None) => return Poll::Ready(None),
            Poll::Pending => {}
        }
        this.send(cx);
        if this.in_flight > 0 && this.timeout.as_mut().poll(cx).is_ready() {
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
    use tollgate_core::time::{ManualClock, Wall};

    use super::*;
    use crate::network::{BoxIo, ClusterSecret, Dial, PeerPool, SecretInterceptor};

    struct RefusingDial;

    impl Dial for RefusingDial {
        fn dial(&self, _address: String) -> BoxFuture<'static, io::Result<BoxIo>> {
            Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
        }
    }

    /// openraft backs off in the pull of the first request.
    #[tokio::test(start_paused = true)]
    async fn dial_waits_for_the_first_request() {
        let clock = Arc::new(ManualClock::starting_at(Wall::default()));
        let interceptor = SecretInterceptor::new(ClusterSecret::new(vec![1; 16]).unwrap(), "a");
        let peers = PeerPool::new(Arc::new(RefusingDial), clock, interceptor);
        let client = || peers.at("b:1").bulk.clone();
        let requested = || peers.dial_stats.requested.load(Ordering::Relaxed);

        let mut waiting = Box::pin(open_append_stream(
            client(),
            message::Route::default(),
            stream::pending::<AppendEntriesRequest<TypeConfig>>(),
        ));
        for _ in 0..100 {
            assert!(waiting.as_mut().now_or_never().is_none());
            tokio::task::yield_now().await;
        }
        assert_eq!(requested(), 0);

        let request = AppendEntriesRequest {
            vote: VoteOf::<TypeConfig>::new_committed(1, 1),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let ready = stream::iter([request]);
        let refused = open_append_stream(client(), message::Route::default(), ready).await;
        assert!(matches!(refused, Err(RPCError::Unreachable(_))));
        assert_eq!(requested(), 1);
    }
}
