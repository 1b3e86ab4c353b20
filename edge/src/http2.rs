//! Serves HTTP/2 connections, with bounds against resource exhaustion.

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
use tollgate_runtime::boxed::{out_of_line, pin_in_place};
use tollgate_runtime::connections::RequestGuard;
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::time_slice::Owner;

use crate::connection_context::ConnectionContext;
use crate::decide::Decide;
use crate::events::{self, log};
use crate::exchange::Edge;
use crate::framing::{Recipient, RefusalStream, StreamIds};
use crate::response::ResponseBody;
use crate::upstream::BodyError;

/// Requests of one HTTP/2 connection at once.
const STREAMS_MAX: u32 = 100;

/// Flow control windows per stream and per connection.
struct Windows {
    stream: u32,
    connection: u32,
}

/// Matches HTTP/1.1 upload speed at a 50 ms round trip. The connection window bounds what one
/// client can make a node buffer while its upstreams stall.
const CLIENT_WINDOWS: Windows = Windows { stream: 4 << 20, connection: 16 << 20 };

/// Proxies are nearby, and every stream gets a full window so that one upload blocks no other.
const PROXY_WINDOWS: Windows = Windows { stream: 1 << 20, connection: STREAMS_MAX << 20 };

/// Streams that a client resets before they are accepted (CVE-2023-44487).
const PENDING_RESETS_MAX: usize = 20;

/// Streams that a client makes us reset (CVE-2025-8671).
const LOCAL_RESETS_MAX: usize = 1_024;

/// Minimum bytes of pending responses that a client must read per stall interval. Opening windows
/// byte by byte does not count as progress.
const PROGRESS_MIN: usize = 4 * 1024;

/// Serves a connection; closes it if the client reads almost nothing for `stalled_max`.
pub(crate) async fn serve<D: Decide>(
    edge: Rc<Edge<D>>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    conn: &Rc<ConnectionContext>,
    stalled_max: Duration,
    draining: &DrainSignal,
) -> hyper::Result<()> {
    let executor = StreamExecutor { tasks: TaskTracker::new(), conn: Rc::clone(conn) };
    let (conn, progress) = (Rc::clone(conn), Rc::new(WriteProgress::default()));
    let (own, opened) = (Rc::clone(&progress), Rc::new(StreamIds::default()));
    let refuse = {
        let (edge, conn) = (Rc::clone(&edge), Rc::clone(&conn));
        move |refused| edge.refuse(refused, &conn)
    };
    let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    conn.interim.use_http2(Rc::clone(&opened), waker);
    let stream = RefusalStream::new(stream, Rc::clone(&opened), refuse);
    let is_trusted_proxy = edge.is_trusted_proxy(&conn.client);
    let windows = if is_trusted_proxy { PROXY_WINDOWS } else { CLIENT_WINDOWS };
    let builder = builder(&executor, conn.head_bytes_max, &windows);
    let service = service_fn(move |request: Request<Incoming>| {
        let (edge, conn, progress) = (Rc::clone(&edge), Rc::clone(&conn), Rc::clone(&own));
        let recipient = Recipient::Http2(opened.begin());
        let owner = Owner::current();
        let in_use = conn.client.handle.start_request();
        let watch = conn.watches.acquire(&edge.watches, &conn.client.handle);
        // Boxed, because hyper and tokio would copy the whole future several times.
        pin_in_place(|| async move {
            let enter = || conn.interim.set_recipient(recipient);
            let mut response =
                run_as(owner, enter, pin!(edge.handle(request, &conn, None, watch))).await;
            if conn.interim.is_pending() {
                response = out_of_line(|| conn.interim.after_flush(response)).await;
            }
            Ok::<_, Infallible>(response.map(|inner| TrackedBody {
                inner,
                progress,
                _in_use: in_use,
            }))
        })
    });
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let served = async {
        tokio::select! {
            result = connection.as_mut() => result,
            () = draining.started() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        }
    };
    tokio::select! {
        result = served => result,
        // One slow client of a proxy is not to end the requests of the others.
        () = progress.stalled(stalled_max), if !is_trusted_proxy => Ok(()),
    }
}

/// Attributes each poll of another task to its connection, and calls `enter` before it.
async fn run_as<F: Future>(owner: Owner, enter: impl Fn(), mut work: Pin<&mut F>) -> F::Output {
    poll_fn(|cx| {
        owner.set_current();
        enter();
        work.as_mut().poll(cx)
    })
    .await
}

fn builder(
    executor: &StreamExecutor,
    head_bytes_max: usize,
    windows: &Windows,
) -> Builder<StreamExecutor> {
    // Hyper's own refusals have no body or log line, so [`validate`] refuses up to this size.
    let read_max = u32::try_from(head_bytes_max * 2).unwrap_or(u32::MAX);
    let mut builder = Builder::new(executor.clone());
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
struct StreamExecutor {
    tasks: TaskTracker,
    conn: Rc<ConnectionContext>,
}

impl<F: Future<Output: 'static> + 'static> Executor<F> for StreamExecutor {
    fn execute(&self, future: F) {
        // Hyper calls this directly after the service has taken the request.
        self.conn.watches.move_latest_to(self.tasks.spawn_local(future).abort_handle());
    }
}

/// Tracks how much of its responses a client reads. It can close its windows yet ack pings, which
/// socket timeouts miss.
#[derive(Debug, Default)]
struct WriteProgress {
    /// Response chunks not yet written.
    pending: Cell<usize>,
    /// Bytes written in this interval; saturated once nothing is pending.
    bytes: Cell<usize>,
}

/// A response body that reports write progress.
struct TrackedBody {
    inner: ResponseBody,
    progress: Rc<WriteProgress>,
    _in_use: RequestGuard,
}

#[derive(Debug)]
struct TrackedChunk {
    bytes: Bytes,
    progress: Rc<WriteProgress>,
}

impl WriteProgress {
    /// Completes when data was pending for a whole interval with too little progress.
    async fn stalled(&self, max: Duration) {
        loop {
            self.bytes.set(if self.pending.get() == 0 { usize::MAX } else { 0 });
            sleep(max).await;
            if self.bytes.get() < PROGRESS_MIN {
                log!(
                    events::CLIENT_STALLED,
                    listener = "edge",
                    "closing an HTTP/2 connection because the client reads too slowly"
                );
                return;
            }
        }
    }

    fn chunk_done(&self) {
        self.pending.set(self.pending.get() - 1);
        if self.pending.get() == 0 {
            self.bytes.set(usize::MAX);
        }
    }
}

impl Body for TrackedBody {
    type Data = TrackedChunk;
    type Error = BodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<TrackedChunk>, BodyError>>> {
        let Self { inner, progress, .. } = self.get_mut();
        let frame = ready!(Pin::new(inner).poll_frame(cx));
        let chunk = |bytes: Bytes| {
            progress.pending.set(progress.pending.get() + usize::from(!bytes.is_empty()));
            TrackedChunk { bytes, progress: Rc::clone(progress) }
        };
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Buf for TrackedChunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        let had_some = !self.bytes.is_empty();
        self.bytes.advance(count);
        self.progress.bytes.set(self.progress.bytes.get().saturating_add(count));
        if had_some && self.bytes.is_empty() {
            self.progress.chunk_done();
        }
    }
}

impl Drop for TrackedChunk {
    fn drop(&mut self) {
        if !self.bytes.is_empty() {
            self.progress.chunk_done();
        }
    }
}

/// The HTTP/2 keepalive ping interval and timeout.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(30);
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(20);

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn each_poll_works_for_its_connection() {
        let (owner, other) = (Owner::unique(), Owner::unique());
        let mut polls = 0;
        let second_poll = pin!(poll_fn(|_| {
            polls += 1;
            if polls < 2 { Poll::Pending } else { Poll::Ready(Owner::current()) }
        }));
        let mut work = pin!(run_as(owner, || (), second_poll));
        let mut cx = Context::from_waker(Waker::noop());
        assert_eq!(work.as_mut().poll(&mut cx), Poll::Pending);
        other.set_current();
        assert_eq!(work.as_mut().poll(&mut cx), Poll::Ready(owner));
    }
}
