//! A client's connection, from its first byte to its last.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tollgate_runtime::drain::Draining;
use tollgate_runtime::patience;
use tollgate_runtime::patience::Patient;

use crate::begun::Begun;
use crate::client::Client;
use crate::connection_context::Line;
use crate::decide::Decide;
use crate::exchange::Edge;
use crate::framing::{Patience, Waiting};
use crate::headers::forwarded::Came;
use crate::http2::{PING_INTERVAL, PING_TIMEOUT};
use crate::protocol::Protocol;
use crate::{http1, http2};

/// How connections are served.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// How long clients are waited for.
    pub patience: Patience,
    /// Bytes of a request's head, at most: its first line and its headers. One header may have nearly all of them.
    pub head_bytes_max: usize,
    /// How long a client of HTTP/2 may send nothing, not even the answer to a ping, and take nothing of its
    /// answers.
    pub http2: patience::Patience,
    /// How long a client of HTTP/2 may send nothing of a body, but for calls of gRPC.
    pub silence: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        let (read, write) = (PING_INTERVAL + PING_TIMEOUT * 2, STALLED.write);
        let http2 = patience::Patience { read, write };
        let patience = Patience::default();
        Self { patience, head_bytes_max: 32 * 1024, http2, silence: SILENCE_MAX }
    }
}

/// How long a client of HTTP/2 may send nothing of a body: as long as one of HTTP/1.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// How long a client may take nothing of its answer. When it owes something itself, the framing knows: whoever
/// listens to events for days sends nothing meanwhile.
const STALLED: patience::Patience = patience::Patience {
    read: Duration::from_secs(365 * 24 * 60 * 60),
    write: Duration::from_secs(30),
};

/// Serves a connection to its end; once the drain starts, until its requests are answered. Where no protocol was
/// agreed upon before, its first bytes tell which one is spoken.
pub async fn serve<D: Decide>(
    edge: Rc<Edge<D>>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    client: Client,
    agreed: Option<Protocol>,
    settings: Settings,
    draining: Draining,
) {
    let (mut stream, mut waiting) = (Begun::new(stream), Waiting::new(settings.patience));
    let protocol = match agreed {
        Some(protocol) => protocol,
        None => match begun(&mut stream, &mut waiting, &draining).await {
            Some(protocol) => protocol,
            None => return,
        },
    };
    let came = Came::of(&client);
    let silence = (protocol == Protocol::Http2).then_some(settings.silence);
    let (head_bytes_max, tunnel) = (settings.head_bytes_max, RefCell::default());
    let line = Rc::new(Line { client, came, silence, head_bytes_max, tunnel });
    let stalled = if protocol == Protocol::Http2 { settings.http2 } else { STALLED };
    let stream = Patient::new(stream, stalled);
    let ended = match protocol {
        Protocol::Http1 => http1::serve(edge, stream, &line, waiting, &draining).await,
        Protocol::Http2 => http2::serve(edge, stream, &line, stalled.write, &draining).await,
    };
    let tunnel = line.tunnel.take();
    let ended = match (ended, tunnel) {
        (Ok(()), Some(tunnel)) => {
            let _in_use = line.client.own.begin();
            tunnel.run().await.map_err(|error| error.to_string())
        }
        (ended, _) => ended.map_err(|error| error.to_string()),
    };
    if let Err(error) = ended {
        tracing::debug!(event = "connection_failed", listener = "edge", error);
    }
}

/// What the client has begun with; nothing, if it has left, or has not said enough once the drain has started.
async fn begun(
    stream: &mut Begun<impl AsyncRead + Unpin>,
    waiting: &mut Waiting,
    draining: &Draining,
) -> Option<Protocol> {
    let late = async {
        draining.started().await;
        draining.courtesy(http1::LAST_WORD).await;
    };
    tokio::select! {
        biased;
        protocol = poll_fn(|cx| stream.poll_protocol(cx, waiting)) => protocol.ok(),
        () = late => None,
    }
}
