//! Serves one downstream connection.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tollgate_runtime::boxed::out_of_line;
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::io_timeout;
use tollgate_runtime::io_timeout::TimeoutStream;
use tollgate_runtime::share::CallerId;

use crate::client::Downstream;
use crate::connection_context::ConnectionContext;
use crate::decide::Decide;
use crate::detect::DetectStream;
use crate::events::{self, log};
use crate::exchange::Edge;
use crate::framing::{InterimWriter, ReadTimeouts, ReadTimer};
use crate::headers::forwarded::ForwardedInfo;
use crate::http2::{PING_INTERVAL, PING_TIMEOUT};
use crate::protocol::Protocol;
use crate::upstream::Logins;
use crate::watch::WatchPool;
use crate::{http1, http2};

/// How connections are served.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Client read timeouts.
    pub timeouts: ReadTimeouts,
    /// Bytes of a request's head, at most: its first line and its headers. One header may have
    /// nearly all of them.
    pub head_bytes_max: usize,
    /// HTTP/2 timeouts for a client that sends nothing, not even a ping ack, or reads nothing.
    pub http2: io_timeout::IoTimeouts,
    /// The HTTP/2 request body idle timeout, except for gRPC.
    pub body_timeout: Duration,
    /// How long requests may finish after a shutdown has begun.
    pub drain_timeout: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        let (read, write) = (PING_INTERVAL + PING_TIMEOUT * 2, STALL_TIMEOUTS.write);
        let http2 = io_timeout::IoTimeouts { read, write };
        let timeouts = ReadTimeouts::default();
        Self {
            timeouts,
            head_bytes_max: 32 * 1024,
            http2,
            body_timeout: BODY_TIMEOUT,
            drain_timeout: Duration::from_secs(10),
        }
    }
}

/// The HTTP/2 request body idle timeout; the same as for HTTP/1.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// The write stall timeout. Read timeouts are left to the framing layer, since an event stream
/// client may send nothing for days.
const STALL_TIMEOUTS: io_timeout::IoTimeouts = io_timeout::IoTimeouts {
    read: Duration::from_secs(365 * 24 * 60 * 60),
    write: Duration::from_secs(30),
};

/// Serves a connection until it closes or, during a drain, until its requests finish. Without a
/// negotiated protocol, detects it from the first bytes.
pub async fn serve<D: Decide>(
    edge: Rc<Edge<D>>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    client: Downstream,
    negotiated: Option<Protocol>,
    settings: &Settings,
    draining: DrainSignal,
) {
    let (mut stream, mut timer) = (DetectStream::new(stream), ReadTimer::new(settings.timeouts));
    let protocol = match negotiated {
        Some(protocol) => protocol,
        None => match detect_protocol(&mut stream, &mut timer, &draining).await {
            Some(protocol) => protocol,
            None => return,
        },
    };
    let forwarded = ForwardedInfo::new(&client);
    let body_timeout = (protocol == Protocol::Http2).then_some(settings.body_timeout);
    let (head_bytes_max, tunnel) = (settings.head_bytes_max, RefCell::default());
    let interim = InterimWriter::default();
    let conn = Rc::new(ConnectionContext {
        peer: CallerId::from_address(client.peer),
        client,
        forwarded,
        body_timeout,
        head_bytes_max,
        draining,
        drain_timeout: settings.drain_timeout,
        interim,
        logins: Logins::default(),
        watches: WatchPool::default(),
        tunnel,
    });
    let stalled = if protocol == Protocol::Http2 { settings.http2 } else { STALL_TIMEOUTS };
    let stream = TimeoutStream::new(stream, stalled);
    let result = match protocol {
        Protocol::Http1 => {
            let stream = conn.interim.stream(stream);
            http1::serve(edge, stream, &conn, timer, &conn.draining).await.map_err(io::Error::other)
        }
        // Boxed like the tunnel, so that an idle HTTP/1 connection has no room for it.
        Protocol::Http2 => out_of_line(|| http2::serve(edge, stream, &conn, stalled.write)).await,
    };
    let tunnel = conn.tunnel.take();
    let result = match (result, tunnel) {
        (Ok(()), Some(tunnel)) => {
            let _in_use = conn.client.handle.start_request();
            out_of_line(|| tunnel.run()).await
        }
        (result, _) => result,
    };
    if let Err(error) = result {
        log!(events::CONNECTION_FAILED, listener = "edge", %error, "client connection failed");
    }
}

/// Detects the protocol; `None` if the client disconnects or is still silent during a drain.
async fn detect_protocol(
    stream: &mut DetectStream<impl AsyncRead + Unpin>,
    timer: &mut ReadTimer,
    draining: &DrainSignal,
) -> Option<Protocol> {
    let drained = async {
        draining.started().await;
        draining.grace_period(http1::DRAIN_GRACE).await;
    };
    tokio::select! {
        biased;
        protocol = poll_fn(|cx| stream.poll_protocol(cx, timer)) => protocol.ok(),
        () = drained => None,
    }
}
