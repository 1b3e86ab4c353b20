//! Connections that speak HTTP/2: many requests at once, and more ways to keep a server busy.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use http::Request;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::sleep;
use tokio_util::task::TaskTracker;
use tollgate_runtime::connections::InUse;
use tollgate_runtime::drain::Draining;
use tollgate_runtime::turns::Owner;

use crate::answer::Answer;
use crate::connection_context::Line;
use crate::decide::Decide;
use crate::exchange::Edge;
use crate::framing::{Opened, Watched};

/// Requests of one HTTP/2 connection at once.
const STREAMS_MAX: u32 = 100;

/// Bytes of a body that a client may send before they are passed on, and the same for all bodies on its connection.
struct Windows {
    stream: u32,
    connection: u32,
}

/// An upload is as fast as over HTTP/1.1 where a round trip takes 50 ms. The connection's window is what one client
/// can have a node keep while its upstreams take nothing.
const OF_CLIENTS: Windows = Windows { stream: 4 << 20, connection: 16 << 20 };

/// A proxy is near, and the uploads of one of its clients hold up no others: there is room for each.
const OF_PROXIES: Windows = Windows { stream: 1 << 20, connection: STREAMS_MAX << 20 };

/// Streams that a client opens and resets before anybody has looked at them (CVE-2023-44487).
const PENDING_RESETS_MAX: usize = 20;

/// Streams that a client makes us reset (CVE-2025-8671).
const LOCAL_RESETS_MAX: usize = 1_024;

/// Bytes of its answers that a client of HTTP/2 has to take in the time that it has for it, if there are so many.
/// One that opens its windows byte by byte takes none.
const TAKEN_MIN: usize = 4 * 1024;

/// Serves a connection; a client that takes next to nothing of its answers for `stalled_max` is cut off.
pub(crate) async fn serve<D: Decide>(
    edge: Rc<Edge<D>>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    line: &Rc<Line>,
    stalled_max: Duration,
    draining: &Draining,
) -> hyper::Result<()> {
    let streams = Streams(TaskTracker::new());
    let (line, taking) = (Rc::clone(line), Rc::new(Taking::default()));
    let (own, opened) = (Rc::clone(&taking), Rc::new(Opened::default()));
    let refuse = {
        let (edge, line) = (Rc::clone(&edge), Rc::clone(&line));
        move |refused| edge.refuse(refused, &line)
    };
    let stream = Watched::new(stream, Rc::clone(&opened), refuse);
    let is_trusted_proxy = edge.is_trusted_proxy(&line.client);
    let windows = if is_trusted_proxy { OF_PROXIES } else { OF_CLIENTS };
    let builder = builder(&streams, line.head_bytes_max, &windows);
    let service = service_fn(move |request: Request<Incoming>| {
        let (edge, line, taking) = (Rc::clone(&edge), Rc::clone(&line), Rc::clone(&own));
        opened.begin();
        let owner = Owner::current();
        let in_use = line.client.own.begin();
        async move {
            let answer = work_for(owner, pin!(edge.answer(request, &line, None))).await;
            Ok::<_, Infallible>(answer.map(|answer| Taken { answer, taking, _in_use: in_use }))
        }
    });
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let served = async {
        tokio::select! {
            ended = connection.as_mut() => ended,
            () = draining.started() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        }
    };
    tokio::select! {
        ended = served => ended,
        // One slow client of a proxy is not to end the requests of the others.
        () = taking.stalls(stalled_max), if !is_trusted_proxy => Ok(()),
    }
}

/// Does a connection's work in another task. Between its polls the core works for others.
async fn work_for<F: Future>(owner: Owner, mut work: Pin<&mut F>) -> F::Output {
    poll_fn(|cx| {
        owner.begin();
        work.as_mut().poll(cx)
    })
    .await
}

fn builder(streams: &Streams, head_bytes_max: usize, windows: &Windows) -> Builder<Streams> {
    // What hyper refuses itself has no body and no line in a log: up to here, [`judge`] does.
    let read_max = u32::try_from(head_bytes_max * 2).unwrap_or(u32::MAX);
    let mut builder = Builder::new(streams.clone());
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(read_max)
        .initial_stream_window_size(windows.stream)
        .initial_connection_window_size(windows.connection)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_local_error_reset_streams(LOCAL_RESETS_MAX);
    builder
}

/// The requests of one HTTP/2 connection, each a task of this core.
#[derive(Clone)]
struct Streams(TaskTracker);

impl<F: Future<Output: 'static> + 'static> Executor<F> for Streams {
    fn execute(&self, future: F) {
        self.0.spawn_local(future);
    }
}

/// What a client of HTTP/2 takes of its answers. It may shut its windows and go on to answer pings: of that, the
/// socket knows nothing.
#[derive(Debug, Default)]
struct Taking {
    /// Pieces of answers that wait for it.
    waiting: Cell<usize>,
    /// Bytes that it has taken lately; any number, once nothing waits.
    bytes: Cell<usize>,
}

/// An answer that tells what is taken of it.
struct Taken {
    answer: Answer,
    taking: Rc<Taking>,
    _in_use: InUse,
}

#[derive(Debug)]
struct Piece {
    bytes: Bytes,
    taking: Rc<Taking>,
}

impl Taking {
    /// Ends when something has waited for so long, and too little was taken.
    async fn stalls(&self, most: Duration) {
        loop {
            self.bytes.set(if self.waiting.get() == 0 { usize::MAX } else { 0 });
            sleep(most).await;
            if self.bytes.get() < TAKEN_MIN {
                tracing::debug!(event = "client_stalled", listener = "edge");
                return;
            }
        }
    }

    fn left(&self) {
        self.waiting.set(self.waiting.get() - 1);
        if self.waiting.get() == 0 {
            self.bytes.set(usize::MAX);
        }
    }
}

impl Body for Taken {
    type Data = Piece;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Piece>, hyper::Error>>> {
        let Self { answer, taking, .. } = self.get_mut();
        let frame = ready!(Pin::new(answer).poll_frame(cx));
        let piece = |bytes: Bytes| {
            taking.waiting.set(taking.waiting.get() + usize::from(!bytes.is_empty()));
            Piece { bytes, taking: Rc::clone(taking) }
        };
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.answer.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.answer.size_hint()
    }
}

impl Buf for Piece {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        let had_some = !self.bytes.is_empty();
        self.bytes.advance(count);
        self.taking.bytes.set(self.taking.bytes.get().saturating_add(count));
        if had_some && self.bytes.is_empty() {
            self.taking.left();
        }
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        if !self.bytes.is_empty() {
            self.taking.left();
        }
    }
}

/// When a client of HTTP/2 is asked whether it is still there, and how long it may take to say so.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(30);
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(20);

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn each_poll_works_for_its_connection() {
        let (owner, other) = (Owner::of_connection(), Owner::of_connection());
        let mut polls = 0;
        let second_poll = pin!(poll_fn(|_| {
            polls += 1;
            if polls < 2 { Poll::Pending } else { Poll::Ready(Owner::current()) }
        }));
        let mut work = pin!(work_for(owner, second_poll));
        let mut cx = Context::from_waker(Waker::noop());
        assert_eq!(work.as_mut().poll(&mut cx), Poll::Pending);
        other.begin();
        assert_eq!(work.as_mut().poll(&mut cx), Poll::Ready(owner));
    }
}
