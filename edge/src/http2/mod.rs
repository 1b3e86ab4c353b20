//! Serves HTTP/2 connections, with bounds against resource exhaustion.
//!
//! They use `h2` directly: hyper's server cannot send interim responses, and cannot take frames
//! from a stream without opening its window.

mod arrivals;
mod progress;
mod sliced_reads;
mod stream;

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use h2::server::Builder;
use h2::{Ping, PingPong, Reason};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;
use tollgate_runtime::time_slice::Owner;

use self::arrivals::Arrivals;
use self::sliced_reads::SlicedReads;
use self::stream::Streams;
use crate::connection_context::ConnectionContext;
use crate::decide::Decide;
use crate::exchange::Edge;
use crate::failure::EdgeError;
use crate::framing::{DATA_FRAME_BUDGET, Inbound, MergingStream, Recipient, RefusalStream};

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

/// Streams that a client resets before they are accepted (CVE-2023-44487). An honest one may give
/// up all of its requests at once.
const PENDING_RESETS_MAX: usize = STREAMS_MAX as usize;

/// Streams that a client makes us reset (CVE-2025-8671).
const LOCAL_RESETS_MAX: usize = 1_024;

/// Bytes of one response that wait for the socket, beside its latest piece. They count against its
/// caller's share, and the kernel's buffer keeps a fast connection busy.
const SEND_BUFFER_BYTES: usize = 64 << 10;

/// The HTTP/2 keepalive ping interval and timeout.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(30);
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// Serves a connection; closes it if the client reads almost nothing for `stalled_max`.
pub(crate) async fn serve<D: Decide>(
    edge: Rc<Edge<D>>,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    conn: &Rc<ConnectionContext>,
    stalled_max: Duration,
) -> io::Result<()> {
    let is_trusted_proxy = edge.is_trusted_proxy(&conn.client);
    let streams = Rc::new(Streams {
        edge,
        conn: Rc::clone(conn),
        owner: Owner::current(),
        tasks: TaskTracker::new(),
        bodies: Rc::default(),
        progress: Rc::default(),
        unwatched: Rc::default(),
        date: RefCell::default(),
    });
    let inbound = Rc::new(Inbound::default());
    let refuse = |refused| streams.edge.refuse(&EdgeError::framing(refused), conn);
    let stream = SlicedReads::new(stream, conn.peer);
    let stream = MergingStream::from_client(stream, Rc::clone(&streams.bodies));
    let stream = RefusalStream::new(stream, Rc::clone(&inbound), refuse);
    let windows = if is_trusted_proxy { PROXY_WINDOWS } else { CLIENT_WINDOWS };
    let handshake = builder(conn.head_bytes_max, &windows).handshake(stream);
    let mut connection = handshake.await.map_err(io::Error::other)?;
    let pings = connection.ping_pong().ok_or(io::ErrorKind::Unsupported)?;
    conn.interim.set_recipient(Recipient::Http2);
    let mut draining = pin!(conn.draining.started());
    let mut is_closing = false;
    let mut arrivals = Arrivals::new(conn.peer);
    // A few bytes can expand to the most fields that the library decodes, so the worst case counts.
    let partial_head_bytes = 6 * conn.head_bytes_max;
    let mut partial_head = streams.edge.pools.buffers.permit(conn.peer);
    let served = poll_fn(|cx| {
        if !is_closing && draining.as_mut().poll(cx).is_ready() {
            is_closing = true;
            connection.graceful_shutdown();
        }
        while let Poll::Ready(accepted) = connection.poll_accept(cx)? {
            let Some((request, respond)) = accepted else { return Poll::Ready(Ok(())) };
            inbound.begin();
            if let Some(stream) = streams.accept(request, respond) {
                arrivals.add(stream);
            }
        }
        arrivals.poll(cx, &streams);
        streams.bodies.count_unread();
        let head_bytes = if inbound.has_partial_head() { partial_head_bytes } else { 0 };
        partial_head.resize(head_bytes).map_err(|_| Reason::ENHANCE_YOUR_CALM)?;
        Poll::<Result<(), h2::Error>>::Pending
    });
    tokio::select! {
        biased;
        result = served => result.map_err(io::Error::other),
        () = keep_alive(pings, &inbound.has_read) => {
            Err(io::Error::other("the client did not acknowledge an HTTP/2 ping"))
        }
        // One slow client of a proxy is not to end the requests of the others.
        () = streams.progress.stalled(stalled_max), if !is_trusted_proxy => Ok(()),
    }
}

/// Completes when the client is gone. It is still there while an upload delays its acknowledgement.
async fn keep_alive(mut pings: PingPong, has_read: &Cell<bool>) {
    loop {
        sleep(PING_INTERVAL).await;
        has_read.set(false);
        let mut pong = pin!(pings.ping(Ping::opaque()));
        while timeout(PING_TIMEOUT, &mut pong).await.is_err() {
            if !has_read.take() {
                return;
            }
        }
    }
}

fn builder(head_bytes_max: usize, windows: &Windows) -> Builder {
    // The library's own refusals have no body or log line, so the exchange refuses up to this size.
    let read_max = u32::try_from(head_bytes_max * 2).unwrap_or(u32::MAX);
    let mut builder = Builder::new();
    builder
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(read_max)
        .max_send_buffer_size(SEND_BUFFER_BYTES)
        .initial_window_size(windows.stream)
        .initial_connection_window_size(windows.connection)
        .data_frame_budget(DATA_FRAME_BUDGET)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_local_error_reset_streams(Some(LOCAL_RESETS_MAX));
    builder
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_silent_client_times_out() {
        let (near, far) = tokio::io::duplex(4_096);
        let (server, _client) =
            tokio::join!(h2::server::handshake(near), h2::client::handshake(far));
        let (mut server, has_read) = (server.unwrap(), Cell::new(false));
        let mut gone = pin!(keep_alive(server.ping_pong().unwrap(), &has_read));
        for _ in 0..20 {
            assert!(timeout(PING_TIMEOUT / 2, &mut gone).await.is_err());
            has_read.set(true);
        }
        assert!(timeout(PING_TIMEOUT * 3, &mut gone).await.is_ok());
    }
}
