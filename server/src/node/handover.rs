//! One edge takes over from another: the listening sockets go from process to process, so that there is no moment
//! at which nobody can connect.
//!
//! ```text
//! new ── connects ──▶ old     the configuration is right, and all else is prepared
//! new ◀── sockets ─── old     its admin socket is free from here on; two of them, then those of further addresses
//! new ── READY ─────▶ old     the new one accepts; the old one drains and ends
//! ```
//!
//! Whatever fails before that word leaves the old one as it was, but for its admin socket. Nodes are not replaced
//! like this: what they count is in them, or in the cluster that they leave.

use std::io::{self, IoSlice, IoSliceMut, Write as _};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use tokio::io::AsyncReadExt as _;
use tollgate_api::socket::{self, AdminSocket, SocketError};
use tollgate_runtime::drain::Drain;

/// What stands before the sockets: another version may have others.
const HELLO: &[u8] = b"tollgate edge 1\n";

/// What the new process says once it accepts.
const READY: u8 = b'!';

/// Sockets that go over first: that of the edge's first address, and the operators'. A version that knows no others
/// takes these, and leaves what follows: its file has no other address.
const SOCKETS: usize = 2;

/// Sockets that may follow, those of the edge's further addresses. Behind [`HELLO`] stands how many.
const OTHERS_MAX: usize = tollgate_proxy::NAMES.len() - 1;

/// How long the other one may take for its part.
const BOUND: Duration = Duration::from_secs(60);

/// How often it is tried to have a path that another process still has.
const AGAIN: Duration = Duration::from_millis(20);

/// How long the other one may take to leave the admin socket.
pub(super) const ADMIN_BOUND: Duration = Duration::from_secs(5);

/// Where an edge waits for the one that takes over: beside its admin socket.
fn path() -> PathBuf {
    socket::default_path().with_extension("handover")
}

/// What was taken over, until the other one is told to end.
#[derive(Debug)]
pub(super) struct Taken {
    from: UnixStream,
    /// What clients connect to.
    edge: Vec<TcpListener>,
    /// What operators connect to.
    pub(super) admin: Socket,
}

/// A listening socket, until it is needed.
#[derive(Debug)]
pub(super) struct Socket(Option<TcpListener>);

impl Socket {
    /// It, if it listens where it should: port 0 is any.
    pub(super) fn take(&mut self, wanted: SocketAddr) -> Option<TcpListener> {
        self.0.take().filter(|socket| listens_at(socket, wanted))
    }
}

fn listens_at(socket: &TcpListener, wanted: SocketAddr) -> bool {
    let Ok(own) = socket.local_addr() else { return false };
    let is_there = own.ip() == wanted.ip()
        // Where the machine has no IPv6, its wildcard has become the one of IPv4.
        || own.ip().is_unspecified() && wanted.ip().is_unspecified();
    is_there && [0, own.port()].contains(&wanted.port())
}

impl Taken {
    /// Asks the edge that runs here for its sockets; nothing if there is none.
    pub(super) fn ask() -> anyhow::Result<Option<Self>> {
        let path = socket::usable_path(path())?;
        let stream = match UnixStream::connect(&path) {
            Ok(stream) => stream,
            Err(error) => {
                let path = path.display();
                tracing::warn!(event = "hot_restart_no_predecessor", %path, %error);
                return Ok(None);
            }
        };
        stream.set_read_timeout(Some(BOUND))?;
        let sockets = receive(&stream).with_context(|| format!("{}", path.display()))?;
        tracing::info!(event = "hot_restart_started");
        let ([first, admin], others) = sockets;
        let edge = std::iter::once(first).chain(others).collect();
        Ok(Some(Self { from: stream, edge, admin: Socket(Some(admin)) }))
    }

    /// The sockets that listen at `wanted`, each in the place of its address.
    pub(super) fn edges(&mut self, wanted: &[SocketAddr]) -> Vec<Option<TcpListener>> {
        let mut found: Vec<_> = wanted.iter().map(|_| None).collect();
        // Whoever names a port comes before those who take any.
        for takes_any in [false, true] {
            for (wanted, found) in wanted.iter().zip(&mut found) {
                let is_turn = (wanted.port() == 0) == takes_any;
                let at = self.edge.iter().position(|socket| is_turn && listens_at(socket, *wanted));
                *found = at.map(|at| self.edge.remove(at)).or(found.take());
            }
        }
        found
    }

    /// Tells the other one that it may end.
    pub(super) fn ready(mut self) -> io::Result<()> {
        self.from.write_all(&[READY])
    }
}

/// Waits for somebody who takes over.
#[derive(Debug)]
pub(super) struct HandOver {
    sockets: Vec<TcpListener>,
}

impl HandOver {
    /// Keeps handles to these sockets, which go over: those of the edge, of which there is one at least, and the
    /// operators'.
    pub(super) fn new(edge: &[TcpListener], admin: &TcpListener) -> io::Result<Self> {
        let (first, others) = edge.split_at(edge.len().min(1));
        let all = first.iter().chain([admin]).chain(others);
        Ok(Self { sockets: all.map(TcpListener::try_clone).collect::<io::Result<_>>()? })
    }

    /// Ends when another process accepts in place of this one. `giving` starts when it has the sockets.
    pub(super) async fn given(self, giving: &Drain) {
        match self.give(giving).await {
            Ok(()) => {}
            Err(error) => {
                let advice = "no other edge can take over from this one";
                tracing::warn!(event = "hot_restart_unavailable", %error, "{advice}");
                std::future::pending::<()>().await;
            }
        }
    }

    async fn give(&self, giving: &Drain) -> anyhow::Result<()> {
        // The one that this process took over from may still have it.
        let socket = left(&path(), BOUND).await?;
        let owner = socket.user();
        let (listener, _file) = socket.into_parts();
        let listener = tokio::net::UnixListener::from_std(listener)?;
        loop {
            let (mut stream, _) = listener.accept().await?;
            if socket::admitted(&stream, owner).is_none() {
                tracing::warn!(event = "hot_restart_refused", reason = "another user");
                continue;
            }
            if let Err(error) = send(&stream, &self.sockets) {
                tracing::warn!(event = "hot_restart_failed", %error);
                continue;
            }
            giving.start();
            let word = tokio::time::timeout(BOUND, stream.read_u8()).await;
            if let Ok(Ok(READY)) = word {
                return Ok(());
            }
            tracing::warn!(event = "hot_restart_failed", "the other process has not come up");
        }
    }
}

/// The socket at `path`, which the process before this one may take so long to leave.
pub(super) async fn left(path: &Path, bound: Duration) -> Result<AdminSocket, SocketError> {
    let mut tries = bound.as_millis() / AGAIN.as_millis();
    loop {
        match AdminSocket::bind(path) {
            Err(_) if tries > 0 => tokio::time::sleep(AGAIN).await,
            socket => return socket,
        }
        tries -= 1;
    }
}

fn send(stream: &tokio::net::UnixStream, sockets: &[TcpListener]) -> io::Result<()> {
    let (first, others) = sockets.split_at(sockets.len().min(SOCKETS));
    let count = u8::try_from(others.len()).map_err(io::Error::other)?;
    send_part(stream, &[HELLO, &[count]].concat(), first)?;
    if others.is_empty() { Ok(()) } else { send_part(stream, &[count], others) }
}

fn send_part(
    stream: &tokio::net::UnixStream,
    bytes: &[u8],
    sockets: &[TcpListener],
) -> io::Result<()> {
    let sockets: Vec<_> = sockets.iter().map(|socket| socket.as_fd()).collect();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(OTHERS_MAX))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !control.push(SendAncillaryMessage::ScmRights(&sockets)) {
        return Err(io::Error::other("no buffer space for the sockets"));
    }
    let sent = sendmsg(stream, &[IoSlice::new(bytes)], &mut control, SendFlags::NOSIGNAL)?;
    // So few bytes go as a whole into an empty queue.
    if sent == bytes.len() { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
}

/// The first sockets, and those that follow.
fn receive(stream: &UnixStream) -> io::Result<([TcpListener; SOCKETS], Vec<TcpListener>)> {
    let mut hello = [0; HELLO.len() + 1];
    let (length, first) = receive_part(stream, &mut hello)?;
    let (begun, count) = hello.split_at(HELLO.len());
    let first = first.try_into().ok().filter(|_| length >= HELLO.len() && begun == HELLO);
    // A version that knows of no others says no more.
    let count = if length > HELLO.len() { usize::from(count[0]) } else { 0 };
    let others = if count > 0 { receive_part(stream, &mut [0])?.1 } else { Vec::new() };
    let all = first.map(|first| (first, others)).filter(|(_, others)| others.len() == count);
    all.ok_or_else(|| io::Error::other("the running edge uses another hot restart protocol"))
}

/// Bytes of one message, and the sockets that came with them. A message this short comes as a whole.
fn receive_part(stream: &UnixStream, bytes: &mut [u8]) -> io::Result<(usize, Vec<TcpListener>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(OTHERS_MAX))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut parts = [IoSliceMut::new(bytes)];
    let received = recvmsg(stream, &mut parts, &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let mut sockets = Vec::<OwnedFd>::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(rights) = message {
            sockets.extend(rights);
        }
    }
    Ok((received.bytes, sockets.into_iter().map(TcpListener::from).collect()))
}

#[cfg(test)]
#[path = "handover_tests.rs"]
mod tests;
