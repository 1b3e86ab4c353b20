//! TCP, UDP or Unix transport to a statsd peer, with a timeout on every step.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpStream, UdpSocket, UnixDatagram, UnixStream};
use tokio::time::timeout;
use tollgate_runtime::connect;
use tollgate_runtime::dns::{Name, OnNotFound};

use super::{Protocol, Statsd};

/// The timeout for resolving a name and connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The timeout for writing one chunk. A peer that reads at all accepts it at once.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Bytes of a chunk on a connection.
const CHUNK_BYTES_MAX: usize = 8 * 1_024;

/// Bytes of a datagram: an Ethernet frame's, less the headers of IPv6 and UDP and some tunnelling.
const DATAGRAM_BYTES_MAX: usize = 1_432;

/// An open transport. Sending consumes it and returns it only after a complete write, so any
/// partial write closes the connection.
#[derive(Debug)]
pub(super) enum Transport {
    Tcp(TcpStream),
    Udp(UdpPeer),
    UnixDatagram(UnixDatagram),
    /// Each chunk follows its length, as dogstatsd expects on a stream.
    UnixStream(UnixStream),
}

/// Sends datagrams to one address of a name, and moves to the next if that one refuses them.
#[derive(Debug)]
pub(super) struct UdpPeer {
    /// The first is in use.
    addresses: Vec<SocketAddr>,
    /// Connected, and kept between flushes, because only then does it learn of refusals.
    socket: Option<UdpSocket>,
}

/// A chunk was not sent.
#[derive(Debug)]
pub(super) struct SendError {
    pub(super) error: io::Error,
    /// Whether a part of the chunk may have been sent.
    pub(super) maybe_partial: bool,
}

/// Bytes of a chunk with this protocol.
pub(super) fn chunk_bytes_max(protocol: Protocol) -> usize {
    match protocol {
        Protocol::StatsdTcp => CHUNK_BYTES_MAX,
        Protocol::StatsdUdp | Protocol::Dogstatsd => DATAGRAM_BYTES_MAX,
    }
}

impl Transport {
    /// Connects to the peer.
    pub(super) async fn open(settings: &Statsd, name: &Arc<Name>) -> io::Result<Self> {
        let opening = async {
            if settings.protocol == Protocol::Dogstatsd
                && let Some((scheme, path)) = settings.host.split_once("://")
            {
                return Self::open_unix(scheme, path).await;
            }
            Ok(match settings.protocol {
                Protocol::StatsdTcp => {
                    Self::Tcp(connect::to_name(name, settings.port, OnNotFound::Forget).await?)
                }
                Protocol::StatsdUdp | Protocol::Dogstatsd => {
                    let addresses = name.resolve(settings.port).await?;
                    Self::Udp(UdpPeer { addresses, socket: None })
                }
            })
        };
        with_timeout(CONNECT_TIMEOUT, opening).await
    }

    /// As in Datadog's clients, the scheme `unix` stands for a socket of either type.
    async fn open_unix(scheme: &str, path: &str) -> io::Result<Self> {
        let datagram = || {
            let socket = UnixDatagram::unbound()?;
            socket.connect(path)?;
            Ok(Self::UnixDatagram(socket))
        };
        let stream = async || UnixStream::connect(path).await.map(Self::UnixStream);
        match scheme {
            "unixgram" => datagram(),
            "unixstream" => stream().await,
            "unix" => match datagram() {
                Ok(transport) => Ok(transport),
                Err(_) => stream().await,
            },
            _ => Err(io::Error::other(format!(
                "unknown scheme `{scheme}`; write a host name, or `unix://PATH`"
            ))),
        }
    }

    /// Looks the name up again, and keeps the transport unless the peer has moved, of which it
    /// gives no notice. An open connection outlives the deletion of its name.
    pub(super) async fn follow(mut self, name: &Arc<Name>, port: u16) -> Option<Self> {
        let resolve = || with_timeout(CONNECT_TIMEOUT, async { Ok(name.resolve(port).await?) });
        match &mut self {
            Self::Tcp(stream) => match resolve().await {
                Ok(found) if !found.contains(&stream.peer_addr().ok()?) => None,
                Ok(_) | Err(_) => Some(self),
            },
            Self::Udp(peer) => {
                let mut found = resolve().await.ok()?;
                let current = found.iter().position(|one| Some(one) == peer.addresses.first())?;
                found.rotate_left(current);
                peer.addresses = found;
                Some(self)
            }
            Self::UnixDatagram(_) | Self::UnixStream(_) => Some(self),
        }
    }

    /// Whether chunks can still be sent: a connection that the peer has closed is known by reading
    /// from it.
    pub(super) fn is_open(&self) -> bool {
        let Self::Tcp(stream) = self else { return true };
        let mut ignored = [0; 1_024];
        match stream.try_read(&mut ignored) {
            Ok(bytes) => bytes > 0,
            Err(error) => error.kind() == ErrorKind::WouldBlock,
        }
    }

    /// Sends a chunk and returns the transport.
    pub(super) async fn send(mut self, chunk: &[u8]) -> Result<Self, SendError> {
        let mut written = 0;
        let sending = async {
            match &mut self {
                Self::Tcp(stream) => {
                    while written < chunk.len() {
                        match stream.write(&chunk[written..]).await? {
                            0 => return Err(ErrorKind::WriteZero.into()),
                            bytes => written += bytes,
                        }
                    }
                    Ok(())
                }
                Self::Udp(peer) => peer.send(chunk).await,
                Self::UnixDatagram(socket) => socket.send(chunk).await.map(drop),
                // The peer discards a chunk that is cut short, so a failure has sent nothing.
                Self::UnixStream(stream) => {
                    let length = u32::try_from(chunk.len()).map_err(io::Error::other)?;
                    stream.write_all(&[&length.to_le_bytes()[..], chunk].concat()).await
                }
            }
        };
        match with_timeout(WRITE_TIMEOUT, sending).await {
            Ok(()) => Ok(self),
            Err(error) => Err(SendError { error, maybe_partial: written > 0 }),
        }
    }
}

impl UdpPeer {
    /// Sends a datagram to the first address that does not refuse it (RFC 1123 §2.3).
    async fn send(&mut self, chunk: &[u8]) -> io::Result<()> {
        let mut result = Err(ErrorKind::NotFound.into());
        // The error of a used socket may be about an earlier datagram, so its address gets a
        // second turn.
        for _ in 0..self.addresses.len() + usize::from(self.socket.is_some()) {
            result = self.send_to_first(chunk).await;
            if result.is_ok() {
                break;
            }
            self.addresses.rotate_left(1);
        }
        result
    }

    async fn send_to_first(&mut self, chunk: &[u8]) -> io::Result<()> {
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => open_udp(*self.addresses.first().ok_or(ErrorKind::NotFound)?).await?,
        };
        socket.send(chunk).await?;
        // This host refuses at once. The refusal of another host fails a later datagram.
        socket.take_error()?.map_or(Ok(()), Err)?;
        self.socket = Some(socket);
        Ok(())
    }
}

async fn open_udp(peer: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr = match peer {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(peer).await?;
    Ok(socket)
}

async fn with_timeout<T>(
    bound: Duration,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    timeout(bound, step).await.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
}
