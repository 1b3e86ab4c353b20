//! Opens a link, and moves its bytes.

use std::convert::Infallible;
use std::fmt::Display;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use tokio::io::{AsyncReadExt as _, AsyncWrite as _, AsyncWriteExt as _};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tollgate_proto::peer::link_frame::Kind;
use tollgate_proto::peer::{self as message, LinkFrame, LinkHello};
use tonic::transport::server::Connected as _;

use super::frame;
use super::inbound::{Inbound, reversed};
use crate::events::{self, log};
use crate::network::connections::KEEPALIVE_INTERVAL;
use crate::network::transport::PeerConnection;
use crate::network::{
    AUTH_TIMEOUT, BoxIo, MESSAGE_BYTES_MAX, Peer, PeerHandler, PeerPool, SECRET_BYTES_MAX,
};
use crate::timing::Timing;

/// The longest frame before authentication: a secret and a route.
const HELLO_BYTES_MAX: usize = SECRET_BYTES_MAX + 256;

/// The pause after a failed attempt. A proxy between the members may pass only HTTP/2.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Keep-alive intervals without input after which a link closes.
const SILENT_INTERVALS_MAX: u32 = 3;

/// The least room for one read.
const READ_BYTES: usize = 32 << 10;

/// A buffer that a backlog has grown beyond this is freed.
const BUFFER_BYTES_MAX: usize = 256 << 10;

/// Opens a link along `route`, and runs it until it closes. Boxed and never inlined, so that this
/// crate compiles it.
#[inline(never)]
pub(crate) fn connect(
    handler: Arc<dyn PeerHandler>,
    peers: Arc<PeerPool>,
    peer: Arc<Peer>,
    route: message::Route,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let open = async {
            let io = peers.dial(peer.connections().target.clone()).await.ok()?;
            let (mut connection, mut output) = (Connection::new(io), Vec::new());
            let secret = peers.old_handshake().secret_to_send().unwrap_or_default();
            let hello = LinkHello { secret, route: Some(route.clone()) };
            frame::encode(&frame::of(Kind::Hello(hello)), &mut output);
            connection.io.write_all(&output).await.ok()?;
            connection.io.flush().await.ok()?;
            connection.first_frame().await?.kind.is_none().then_some(connection)
        };
        let Ok(Some(connection)) = timeout(AUTH_TIMEOUT, open).await else {
            return sleep(RETRY_DELAY).await;
        };
        let inbound = Inbound::new(handler, Arc::clone(&peers.refusals), reversed(&route));
        connection.run(inbound, &peer, peers.timing()).await;
    })
}

/// Runs the links among `incoming` until the result is dropped, and passes on all other connections.
pub(in crate::network) fn serve(
    handler: Arc<dyn PeerHandler>,
    peers: Arc<PeerPool>,
    mut incoming: BoxStream<'static, io::Result<PeerConnection>>,
) -> impl Stream<Item = io::Result<PeerConnection>> {
    let mut tasks = JoinSet::new();
    stream::poll_fn(move |cx| {
        while let Poll::Ready(next) = incoming.poll_next_unpin(cx) {
            let Some(Ok(mut io)) = next else { return Poll::Ready(next) };
            let (handler, peers) = (Arc::clone(&handler), Arc::clone(&peers));
            tasks.spawn(async move {
                if io.peek().await? != frame::FIRST_BYTE {
                    return Some(io);
                }
                accept(handler, peers, io).await;
                None
            });
        }
        while let Some(ended) = ready!(tasks.poll_join_next(cx)) {
            if let Ok(Some(other)) = ended {
                return Poll::Ready(Some(Ok(other)));
            }
        }
        Poll::Pending
    })
}

/// Runs the link that `io` begins, if it comes from a member that has the secret.
async fn accept(handler: Arc<dyn PeerHandler>, peers: Arc<PeerPool>, io: PeerConnection) {
    let (info, mut connection) = (io.connect_info(), Connection::new(Box::new(io)));
    let first = connection.first_frame().await.and_then(|frame| frame.kind);
    let Some(Kind::Hello(LinkHello { secret, route: Some(route) })) = first else { return };
    if !info.proof.is_given() && !peers.old_handshake().accepts(&secret) {
        peers.refusals.count_wrong_secret(info.source);
        return;
    }
    info.set_authenticated();
    let Some(member) = handler.sender(&route) else { return };
    let inbound = Inbound::new(handler, Arc::clone(&peers.refusals), route);
    inbound.link.send(&LinkFrame::default());
    connection.run(inbound, &peers.member(&member), peers.timing()).await;
}

struct Connection {
    io: BoxIo,
    input: BytesMut,
    /// Whether `input` has grown beyond [`BUFFER_BYTES_MAX`].
    is_input_large: bool,
    output: Vec<u8>,
    /// The part of `output` that `io` has taken.
    written: usize,
    silent_intervals: u32,
}

impl Connection {
    fn new(io: BoxIo) -> Self {
        let (input, output) = Default::default();
        Self { io, input, is_input_large: false, output, written: 0, silent_intervals: 0 }
    }

    async fn first_frame(&mut self) -> Option<LinkFrame> {
        loop {
            if let Some(frame) = frame::decode(&mut self.input, HELLO_BYTES_MAX).ok()? {
                return Some(frame);
            }
            self.io.read_buf(&mut self.input).await.ok().filter(|read| *read > 0)?;
        }
    }

    async fn run(mut self, mut inbound: Inbound, peer: &Peer, timing: &Timing) {
        peer.set_link(Some(Arc::clone(&inbound.link)));
        while self.silent_intervals < SILENT_INTERVALS_MAX && inbound.is_current() {
            self.silent_intervals += 1;
            tokio::select! {
                biased;
                () = timing.sleep(KEEPALIVE_INTERVAL) => inbound.link.send(&LinkFrame::default()),
                _ = poll_fn(|cx| self.poll(&mut inbound, cx)) => return,
            }
        }
    }

    /// Ready when the link ends.
    fn poll(
        &mut self,
        inbound: &mut Inbound,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<Infallible>> {
        // The task's own frames need not wake it.
        inbound.link.state.lock().as_mut().ok_or(ErrorKind::ConnectionAborted)?.task = None;
        self.read(inbound, cx)?;
        inbound.respond(cx);
        loop {
            let is_written = self.poll_write(cx)?.is_ready();
            let mut state = inbound.link.state.lock();
            let state = state.as_mut().ok_or(ErrorKind::ConnectionAborted)?;
            if !is_written || state.output.is_empty() {
                state.task = Some(cx.waker().clone());
                return Poll::Pending;
            }
            std::mem::swap(&mut self.output, &mut state.output);
        }
    }

    /// Handles all frames that have arrived. It never waits for a response to be written, because
    /// both members would then wait for each other.
    fn read(&mut self, inbound: &mut Inbound, cx: &mut Context<'_>) -> io::Result<()> {
        loop {
            self.is_input_large |= self.input.len() > BUFFER_BYTES_MAX;
            while let Some(frame) =
                frame::decode(&mut self.input, MESSAGE_BYTES_MAX).map_err(|it| refuse(&it, None))?
            {
                let group = Some(frame.group);
                inbound.receive(frame, cx).map_err(|it| refuse(&it, group))?;
            }
            if self.input.is_empty() && std::mem::take(&mut self.is_input_large) {
                self.input = BytesMut::new();
            }
            self.input.reserve(READ_BYTES);
            match pin!(self.io.read_buf(&mut self.input)).poll(cx)? {
                Poll::Ready(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Poll::Ready(_) => self.silent_intervals = 0,
                Poll::Pending => return Ok(()),
            }
        }
    }

    /// Writes and empties `output`.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.output.len() {
            match ready!(Pin::new(&mut self.io).poll_write(cx, &self.output[self.written..]))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        if self.written > 0 {
            ready!(Pin::new(&mut self.io).poll_flush(cx))?;
            self.written = 0;
            self.output.clear();
            self.output.shrink_to(BUFFER_BYTES_MAX);
        }
        Poll::Ready(Ok(()))
    }
}

fn refuse(malformed: &dyn Display, group: Option<u32>) -> io::Error {
    log!(
        events::PEER_MESSAGE_REFUSED,
        %malformed,
        group,
        "rejected a malformed replication message from a member"
    );
    ErrorKind::InvalidData.into()
}
