//! Sends concurrent calls to one node over a stream, so that they share frames and system calls.
//!
//! A stream only saves work. Whatever it does not take, or ends without having executed, is sent as
//! a single call. So single calls alone deal with connection errors.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use http::HeaderMap;
use http::uri::PathAndQuery;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tollgate_proto::agent::{DecideRequest, DecideResponse};
use tollgate_proto::edge::Check;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};
use tonic_prost::ProstCodec;
use tonic_types::StatusExt as _;

use crate::transport;

/// The error of a stream whose unanswered requests the node has not executed.
const STREAM_ENDED: &str = "STREAM_ENDED";

/// How long a stream takes calls. It ends soon, because a node cuts the streams of a connection that
/// has outlived its `max_connection_age`.
const LIFETIME: Duration = Duration::from_secs(1);

/// How long a stream that takes no more calls waits for responses: longer than any caller.
const LINGER: Duration = Duration::from_secs(30);

/// A request that a stream can carry.
pub trait StreamCall: prost::Message + Clone + 'static {
    /// The response to this request.
    type Response: prost::Message + Default + 'static;

    /// The stream's method.
    const PATH: &str;

    /// Calls in flight on one stream. A node reads as many, so none waits unread past its deadline.
    const IN_FLIGHT_MAX: usize;

    /// The size that every node accepts. A message beyond a node's bound ends the stream for all.
    const BYTES_MAX: usize;

    /// The request with the number that its response repeats.
    #[must_use]
    fn with_id(self, id: u64) -> Self;

    /// The number of the request that this responds to.
    fn id_of(response: &Self::Response) -> u64;
}

impl StreamCall for Check {
    type Response = Self;

    const PATH: &str = "/tollgate.edge.v1.Checks/Exchange";

    const IN_FLIGHT_MAX: usize = 256;

    const BYTES_MAX: usize = 8 * 1_024;

    fn with_id(self, id: u64) -> Self {
        Self { id, ..self }
    }

    fn id_of(response: &Self) -> u64 {
        response.id
    }
}

impl StreamCall for DecideRequest {
    type Response = DecideResponse;

    const PATH: &str = "/tollgate.agent.v1.Agents/DecideStream";

    const IN_FLIGHT_MAX: usize = 1_024;

    // The least `max_message_size`, less the number.
    const BYTES_MAX: usize = 1_024 - 16;

    fn with_id(self, id: u64) -> Self {
        Self { id, ..self }
    }

    fn id_of(response: &DecideResponse) -> u64 {
        response.id
    }
}

/// Opens a stream for these requests.
pub(crate) fn open<M: StreamCall>(
    channel: &Channel,
    credentials: &HeaderMap,
    requests: Requests<M>,
) -> impl Future<Output = Result<Response<Streaming<M::Response>>, Status>> + use<M> {
    let client = transport::ready(channel.clone());
    let request = transport::request(requests, credentials);
    let path = PathAndQuery::from_static(M::PATH);
    async move { client.await?.streaming(request, path, ProstCodec::default()).await }
}

/// Dropped, it means that the request was not executed.
type Reply<M> = oneshot::Sender<Result<<M as StreamCall>::Response, Status>>;

/// One core's streams to one node, of which one at a time takes calls. Their tasks run on that core,
/// so that all calls of one turn leave in one write, and no call wakes another thread.
pub(crate) struct CallStreams<M: StreamCall> {
    state: Arc<Mutex<State<M>>>,
    /// Calls in flight, over a stream or not.
    calls: AtomicUsize,
}

enum State<M: StreamCall> {
    Closed,
    /// A stream is being opened, or could not be.
    Opening,
    Open(mpsc::UnboundedSender<(M, Reply<M>)>, Arc<Sent<M>>),
}

/// The calls of one stream that have no response yet.
struct Sent<M: StreamCall> {
    /// Those that the transport has taken; `None` once the stream has ended.
    replies: Mutex<Option<HashMap<u64, Reply<M>>>>,
    /// Also counts those that are queued.
    count: AtomicUsize,
}

/// Counts a call as in flight.
#[derive(Debug)]
pub(crate) struct InFlight<'a>(&'a AtomicUsize);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<M: StreamCall> CallStreams<M> {
    pub(crate) fn new() -> Self {
        Self { state: Arc::new(Mutex::new(State::Closed)), calls: AtomicUsize::new(0) }
    }

    /// Starts a call. If it overlaps with another one, `open` starts a stream for later calls.
    pub(crate) fn enter<F, S>(&self, open: impl FnOnce(Requests<M>) -> F) -> InFlight<'_>
    where
        F: Future<Output = Result<Response<S>, Status>> + Send + 'static,
        S: Stream<Item = Result<M::Response, Status>> + Send + Unpin + 'static,
    {
        let is_alone = self.calls.fetch_add(1, Ordering::Relaxed) == 0;
        let mut state = self.state.lock();
        if !is_alone && matches!(*state, State::Closed) {
            *state = State::Opening;
            let (sender, queue) = mpsc::unbounded_channel();
            let replies = Mutex::new(Some(HashMap::new()));
            let sent = Arc::new(Sent { replies, count: AtomicUsize::new(0) });
            let opened = open(Requests { queue, sent: Arc::clone(&sent), last_id: 0 });
            // The task ends by itself, within its timeouts.
            Handle::current().spawn(run(Arc::clone(&self.state), opened, sender, sent));
        }
        InFlight(&self.calls)
    }

    /// Makes a call over the open stream; `None` if it was not executed.
    pub(crate) async fn call(&self, message: &M) -> Option<Result<M::Response, Status>> {
        let (reply, response) = oneshot::channel();
        match &*self.state.lock() {
            State::Open(queue, sent)
                if sent.count.load(Ordering::Relaxed) < M::IN_FLIGHT_MAX
                    && message.encoded_len() <= M::BYTES_MAX =>
            {
                sent.count.fetch_add(1, Ordering::Relaxed);
                queue.send((message.clone(), reply)).ok()?;
            }
            _ => return None,
        }
        response.await.ok()
    }
}

/// The requests of a stream, numbered as the transport takes them.
pub(crate) struct Requests<M: StreamCall> {
    queue: mpsc::UnboundedReceiver<(M, Reply<M>)>,
    sent: Arc<Sent<M>>,
    last_id: u64,
}

impl<M: StreamCall> Stream for Requests<M> {
    type Item = M;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<M>> {
        let Self { queue, sent, last_id } = self.get_mut();
        while let Some((message, reply)) = ready!(queue.poll_recv(cx)) {
            if reply.is_closed() {
                sent.count.fetch_sub(1, Ordering::Relaxed);
            } else if let Some(replies) = &mut *sent.replies.lock() {
                *last_id += 1;
                replies.insert(*last_id, reply);
                return Poll::Ready(Some(message.with_id(*last_id)));
            }
        }
        Poll::Ready(None)
    }
}

async fn run<M: StreamCall, S: Stream<Item = Result<M::Response, Status>> + Unpin>(
    state: Arc<Mutex<State<M>>>,
    opened: impl Future<Output = Result<Response<S>, Status>>,
    queue: mpsc::UnboundedSender<(M, Reply<M>)>,
    sent: Arc<Sent<M>>,
) {
    let Ok(Ok(responses)) = timeout(LINGER, opened).await else {
        drop(queue);
        tokio::time::sleep(LIFETIME).await;
        return *state.lock() = State::Closed;
    };
    *state.lock() = State::Open(queue, Arc::clone(&sent));
    let mut end = std::pin::pin!(deliver(responses.into_inner(), &sent));
    let early = timeout(LIFETIME, &mut end).await;
    // This drops the queue's sender, which ends the requests.
    *state.lock() = State::Closed;
    let status = match early {
        Ok(status) => Ok(status),
        Err(_) => timeout(LINGER, end).await,
    };
    let is_unexecuted = |status: &Status| {
        status
            .get_details_error_info()
            .is_some_and(|it| it.reason.eq_ignore_ascii_case(STREAM_ENDED))
    };
    let replies = sent.replies.lock().take().unwrap_or_default();
    if !status.is_ok_and(|status| status.is_some_and(|status| is_unexecuted(&status))) {
        // Not the stream's own status: that may call the stream unprocessed, or blame one request.
        let lost = || Err(Status::unavailable("the stream to the node ended without a response"));
        replies.into_values().for_each(|reply| drop(reply.send(lost())));
    }
}

/// Passes each response to its caller, and returns the error that ended the stream, if any.
async fn deliver<M: StreamCall>(
    mut responses: impl Stream<Item = Result<M::Response, Status>> + Unpin,
    sent: &Sent<M>,
) -> Option<Status> {
    loop {
        let response = match responses.next().await? {
            Ok(response) => response,
            Err(status) => return Some(status),
        };
        let reply = sent.replies.lock().as_mut().and_then(|all| all.remove(&M::id_of(&response)));
        if let Some(reply) = reply {
            sent.count.fetch_sub(1, Ordering::Relaxed);
            drop(reply.send(Ok(response)));
        }
    }
}

#[cfg(test)]
#[path = "stream_tests.rs"]
mod tests;
