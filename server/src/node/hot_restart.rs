//! Hot restart of an edge: the listening sockets pass from the old process to the new, so clients
//! can always connect.
//!
//! ```text
//! new ── connects ──▶ old     the configuration is valid, and all else is prepared
//! new ◀── sockets ─── old     its admin socket is free from here on; two of them, then those of further addresses
//! new ── READY ─────▶ old     the new one accepts; the old one drains and exits
//! ```
//!
//! The new process first inspects the old one's sockets through a second path, which changes
//! nothing. If it would take none of their addresses, the old process is an unrelated edge.
//!
//! A failure before READY leaves the old process as it was, with its admin socket again. Nodes
//! cannot restart this way: their counters live in the process, or in the cluster that they leave.

use std::io::{self, IoSlice, IoSliceMut, Write as _};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use tokio::io::AsyncReadExt as _;
use tokio::sync::watch;
use tollgate_admin_api::socket::{self, AdminSocket, SocketError};

use super::successor::Successor;
use crate::events::{self, log};

/// The preamble sent with the sockets; another version may send others.
const HELLO: &[u8] = b"tollgate edge 1\n";

/// The byte that the new process sends once it accepts connections.
const READY: u8 = b'!';

/// Sockets in the first message: the edge's primary address and admin. A version that supports no
/// others ignores the rest, as its file has no other address.
const SOCKETS: usize = 2;

/// Maximum sockets of extra edge addresses that may follow. Their count comes after [`HELLO`].
const OTHERS_MAX: usize = tollgate_edge_host::LISTENER_NAMES.len() - 1;

/// Timeout for each step of the other process.
const PEER_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval between attempts to bind a path that another process still holds.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// How long the old process may take to release the admin socket.
pub(super) const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The hot restart socket, next to the admin socket.
fn path() -> PathBuf {
    socket::default_path().with_extension("handover")
}

/// The socket on which an edge shows its listening sockets without giving up anything.
fn inspection_path() -> PathBuf {
    socket::default_path().with_extension("inspect")
}

/// Sockets received from the old process, which serves until notified.
#[derive(Debug)]
pub(super) struct InheritedSockets {
    predecessor: UnixStream,
    edge: Vec<TcpListener>,
    pub(super) admin: InheritedSocket,
}

/// A listening socket, until it is needed.
#[derive(Debug)]
pub(super) struct InheritedSocket(Option<TcpListener>);

impl InheritedSocket {
    /// Takes the socket if it listens on this address; port 0 matches any.
    pub(super) fn take(&mut self, requested: SocketAddr) -> Option<TcpListener> {
        self.0.take().filter(|socket| listens_at(socket, requested))
    }
}

fn join(addresses: impl Iterator<Item = SocketAddr>) -> String {
    addresses.map(|address| address.to_string()).collect::<Vec<_>>().join(", ")
}

fn listens_at(socket: &TcpListener, requested: SocketAddr) -> bool {
    let Ok(own) = socket.local_addr() else { return false };
    let is_there = own.ip() == requested.ip()
        // Where the machine has no IPv6, its wildcard has become the one of IPv4.
        || own.ip().is_unspecified() && requested.ip().is_unspecified();
    is_there && [0, own.port()].contains(&requested.port())
}

impl InheritedSockets {
    /// Asks the edge that runs here for its sockets; nothing if there is none.
    ///
    /// # Errors
    /// If that edge listens on none of the `requested` addresses, or the exchange fails.
    pub(super) fn request(requested: &[SocketAddr]) -> anyhow::Result<Option<Self>> {
        // If no edge runs here, the next step says so.
        if let Ok(stream) = UnixStream::connect(socket::usable_path(inspection_path())?) {
            Self::receive(stream, requested)?;
        }
        let path = socket::usable_path(path())?;
        let stream = match UnixStream::connect(&path) {
            Ok(stream) => stream,
            Err(error) => {
                let path = path.display();
                log!(
                    events::HOT_RESTART_NO_PREDECESSOR,
                    %path,
                    %error,
                    "`--take-over` found no running edge; starting normally"
                );
                return Ok(None);
            }
        };
        let sockets = Self::receive(stream, requested)?;
        log!(events::HOT_RESTART_STARTED, "received the listening sockets of the running edge");
        Ok(Some(sockets))
    }

    fn receive(stream: UnixStream, requested: &[SocketAddr]) -> anyhow::Result<Self> {
        match stream.set_read_timeout(Some(PEER_TIMEOUT)) {
            // macOS refuses options once the peer has closed, and then no read waits.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
            result => result?,
        }
        let ([first, admin], others) =
            receive(&stream).with_context(|| path().display().to_string())?;
        let edge: Vec<_> = std::iter::once(first).chain(others).collect();
        // The admin address does not count: unrelated edges share its default.
        if !edge.iter().any(|socket| requested.iter().any(|address| listens_at(socket, *address))) {
            let running = edge.iter().filter_map(|socket| socket.local_addr().ok());
            anyhow::bail!(
                "the running edge listens on {}, but this configuration listens on {}; to start a \
                 second edge, give it its own `TOLLGATE_ADMIN_SOCKET`; to move an edge, keep one \
                 of its addresses in `listeners.edge.additional_addresses`",
                join(running),
                join(requested.iter().copied())
            );
        }
        Ok(Self { predecessor: stream, edge, admin: InheritedSocket(Some(admin)) })
    }

    /// Takes the socket for each address, in the same order.
    pub(super) fn take_edges(&mut self, requested: &[SocketAddr]) -> Vec<Option<TcpListener>> {
        let mut found: Vec<_> = requested.iter().map(|_| None).collect();
        // Match explicit ports before port 0.
        for takes_any in [false, true] {
            for (requested, found) in requested.iter().zip(&mut found) {
                let is_turn = (requested.port() == 0) == takes_any;
                let at =
                    self.edge.iter().position(|socket| is_turn && listens_at(socket, *requested));
                *found = at.map(|at| self.edge.remove(at)).or(found.take());
            }
        }
        if !self.edge.is_empty() {
            let addresses = join(self.edge.iter().filter_map(|socket| socket.local_addr().ok()));
            log!(
                events::HOT_RESTART_ADDRESSES_DROPPED,
                addresses,
                "the new configuration omits addresses of the running edge; they close when that \
                 edge exits"
            );
        }
        found
    }

    /// Notifies the old process that it may drain.
    pub(super) fn notify_ready(mut self) -> io::Result<()> {
        self.predecessor.write_all(&[READY])
    }
}

/// Offers the listening sockets to a successor.
#[derive(Debug)]
pub(super) struct HotRestart {
    sockets: Vec<TcpListener>,
    successor: Successor,
    /// The inspection and hot restart sockets, if [`Self::bind_early`] found them free.
    bound: Option<[AdminSocket; 2]>,
}

impl HotRestart {
    /// Clones the sockets to pass on: the edge's, at least one, and the admin listener's.
    pub(super) fn new(edge: &[TcpListener], admin: &TcpListener) -> io::Result<Self> {
        let (first, others) = edge.split_at(edge.len().min(1));
        let all = first.iter().chain([admin]).chain(others);
        let sockets = all.map(TcpListener::try_clone).collect::<io::Result<_>>()?;
        Ok(Self { sockets, successor: Successor::listen()?, bound: None })
    }

    /// Binds its own sockets before the edge reports ready, because `--take-over` may follow at once.
    pub(super) fn bind_early(self) -> Self {
        let bind = |path: PathBuf| AdminSocket::bind(&path).ok();
        Self {
            bound: bind(inspection_path()).and_then(|first| Some([first, bind(path())?])),
            ..self
        }
    }

    /// Returns once another process accepts in place of this one. `sockets_sent` is true from when
    /// a successor has the sockets, unless it fails.
    pub(super) async fn wait_for_successor(mut self, sockets_sent: &watch::Sender<bool>) {
        match self.serve(sockets_sent).await {
            Ok(()) => {}
            Err(error) => {
                let advice =
                    "the hot restart socket failed, so `--take-over` cannot replace this edge";
                log!(events::HOT_RESTART_UNAVAILABLE, %error, "{advice}");
                std::future::pending::<()>().await;
            }
        }
    }

    async fn serve(&mut self, sockets_sent: &watch::Sender<bool>) -> anyhow::Result<()> {
        let [inspection, socket] = match self.bound.take() {
            Some(bound) => bound,
            // The one that this process took over from may still have them.
            None => [
                bind_when_free(&inspection_path(), PEER_TIMEOUT).await?,
                bind_when_free(&path(), PEER_TIMEOUT).await?,
            ],
        };
        let (inspection, _inspection_file) = inspection.into_parts();
        let inspection = tokio::net::UnixListener::from_std(inspection)?;
        let owner = socket.user();
        let (listener, _file) = socket.into_parts();
        let listener = tokio::net::UnixListener::from_std(listener)?;
        loop {
            let (mut stream, is_inspection) = tokio::select! {
                accepted = listener.accept() => (accepted?.0, false),
                accepted = inspection.accept() => (accepted?.0, true),
                () = self.successor.supervise() => continue,
            };
            if socket::admitted_uid(&stream, owner).is_none() {
                log!(
                    events::HOT_RESTART_REFUSED,
                    reason = "another user",
                    "rejected a hot restart by another user; run both edges as the same user"
                );
                continue;
            }
            if let Err(error) = send(&stream, &self.sockets) {
                log!(
                    events::HOT_RESTART_FAILED,
                    %error,
                    "hot restart failed: cannot pass the sockets to the new edge; this edge keeps \
                     serving"
                );
                continue;
            }
            if is_inspection {
                continue;
            }
            sockets_sent.send_replace(true);
            let ack = tokio::time::timeout(PEER_TIMEOUT, stream.read_u8()).await;
            if let Ok(Ok(READY)) = ack {
                if let Some(pid) = stream.peer_cred().ok().and_then(|peer| peer.pid()) {
                    self.successor.promote(pid.unsigned_abs());
                }
                return Ok(());
            }
            sockets_sent.send_replace(false);
            log!(
                events::HOT_RESTART_FAILED,
                "hot restart failed: the new edge did not become ready; this edge keeps serving"
            );
        }
    }
}

/// Binds `path`, retrying while the previous process still holds it.
pub(super) async fn bind_when_free(
    path: &Path,
    timeout: Duration,
) -> Result<AdminSocket, SocketError> {
    let mut attempts = timeout.as_millis() / RETRY_INTERVAL.as_millis();
    loop {
        match AdminSocket::bind(path) {
            Err(_) if attempts > 0 => tokio::time::sleep(RETRY_INTERVAL).await,
            socket => return socket,
        }
        attempts -= 1;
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
        return Err(io::Error::other("too many listening sockets to pass to the new edge"));
    }
    let sent = sendmsg(stream, &[IoSlice::new(bytes)], &mut control, SendFlags::empty())?;
    // So few bytes go as a whole into an empty queue.
    if sent == bytes.len() { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
}

/// The first sockets, and those that follow.
fn receive(stream: &UnixStream) -> io::Result<([TcpListener; SOCKETS], Vec<TcpListener>)> {
    let mut hello = [0; HELLO.len() + 1];
    let (length, first) = receive_part(stream, &mut hello)?;
    let (prefix, count) = hello.split_at(HELLO.len());
    let first = first.try_into().ok().filter(|_| length >= HELLO.len() && prefix == HELLO);
    // A version without extra addresses sends no count.
    let count = if length > HELLO.len() { usize::from(count[0]) } else { 0 };
    let others = if count > 0 { receive_part(stream, &mut [0])?.1 } else { Vec::new() };
    let all = first.map(|first| (first, others)).filter(|(_, others)| others.len() == count);
    all.ok_or_else(|| {
        io::Error::other(
            "the running edge uses an incompatible hot restart protocol; stop it and start this \
             edge without `--take-over`",
        )
    })
}

/// Bytes of one message, and the sockets that came with them. A message this short comes as a
/// whole.
fn receive_part(stream: &UnixStream, bytes: &mut [u8]) -> io::Result<(usize, Vec<TcpListener>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(OTHERS_MAX))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut parts = [IoSliceMut::new(bytes)];
    let received = recvmsg(stream, &mut parts, &mut control, RecvFlags::empty())?;
    let mut sockets = Vec::<OwnedFd>::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(rights) = message {
            sockets.extend(rights);
        }
    }
    for socket in &sockets {
        fcntl_setfd(socket, FdFlags::CLOEXEC)?;
    }
    Ok((received.bytes, sockets.into_iter().map(TcpListener::from).collect()))
}

#[cfg(test)]
#[path = "hot_restart_tests.rs"]
mod tests;
