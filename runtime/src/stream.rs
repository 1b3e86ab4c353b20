//! TCP and Unix listeners and streams behind common types.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener};
use std::task::{Context, Poll};

use tokio_util::either::Either;

use crate::unix::UnixSocket;

/// A bound socket that is not accepted from yet.
#[derive(Debug)]
pub enum Listener {
    /// TCP.
    Tcp(TcpListener),
    /// A Unix socket, whose file is removed on drop.
    Unix(UnixSocket),
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self::Tcp(listener)
    }
}

impl Listener {
    /// The bound address, with the port that the system chose.
    ///
    /// # Errors
    /// If the local address is unavailable.
    pub fn local_address(&self) -> io::Result<String> {
        match self {
            Self::Tcp(listener) => Ok(listener.local_addr()?.to_string()),
            Self::Unix(socket) => Ok(socket.path().display().to_string()),
        }
    }
}

/// A connection's remote end, for logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// An address.
    Address(SocketAddr),
    /// A process of this machine: the ends of Unix sockets have no names.
    Local,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // A listener on `[::]` sees callers over IPv4 as `::ffff:192.0.2.7`.
            Self::Address(address) => match address.ip().to_canonical() {
                IpAddr::V4(ip) => SocketAddr::from((ip, address.port())).fmt(f),
                IpAddr::V6(_) => address.fmt(f),
            },
            Self::Local => f.write_str("unix"),
        }
    }
}

/// A connection, on the core that serves it.
pub type Stream = Either<tokio::net::TcpStream, tokio::net::UnixStream>;

/// A connection in transit between threads, not registered with a runtime.
#[derive(Debug)]
pub(crate) enum StdStream {
    Tcp(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream),
}

impl StdStream {
    /// Registers the connection with this thread's runtime.
    pub(crate) fn into_tokio(self) -> io::Result<Stream> {
        match self {
            Self::Tcp(stream) => {
                // Small responses must not be delayed; a failure here only adds latency.
                let _ = stream.set_nodelay(true);
                tokio::net::TcpStream::from_std(stream).map(Stream::Left)
            }
            Self::Unix(stream) => tokio::net::UnixStream::from_std(stream).map(Stream::Right),
        }
    }
}

/// A listener in the runtime of the thread that accepts.
pub(crate) enum AsyncListener {
    Tcp(tokio::net::TcpListener),
    Unix(tokio::net::UnixListener),
}

impl AsyncListener {
    /// Polls for the next connection and its peer.
    pub(crate) fn poll(&self, cx: &mut Context<'_>) -> Poll<io::Result<(StdStream, Peer)>> {
        match self {
            Self::Tcp(listener) => listener.poll_accept(cx).map(|accepted| {
                let (stream, peer) = accepted?;
                Ok((StdStream::Tcp(stream.into_std()?), Peer::Address(peer)))
            }),
            Self::Unix(listener) => listener.poll_accept(cx).map(|accepted| {
                let (stream, _) = accepted?;
                Ok((StdStream::Unix(stream.into_std()?), Peer::Local))
            }),
        }
    }

    /// Takes the listener out of its runtime.
    pub(crate) fn into_std(self) -> io::Result<StdListener> {
        Ok(match self {
            Self::Tcp(listener) => StdListener::Tcp(listener.into_std()?),
            Self::Unix(listener) => StdListener::Unix(listener.into_std()?),
        })
    }
}

/// A listener that belongs to no runtime any more. It does not block.
pub(crate) enum StdListener {
    Tcp(TcpListener),
    Unix(std::os::unix::net::UnixListener),
}

impl StdListener {
    /// A connection that waits already; an error if there is none.
    pub(crate) fn accept(&self) -> io::Result<(StdStream, Peer)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, peer) = listener.accept()?;
                stream.set_nonblocking(true)?;
                Ok((StdStream::Tcp(stream), Peer::Address(peer)))
            }
            Self::Unix(listener) => {
                let (stream, _) = listener.accept()?;
                stream.set_nonblocking(true)?;
                Ok((StdStream::Unix(stream), Peer::Local))
            }
        }
    }
}

/// The address that identifies a subscriber: an IPv4 address, or an IPv6 /64.
pub fn subscriber_prefix(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mapped_ipv4_peer_displays_as_ipv4() {
        for (address, expected) in [
            ("192.0.2.7:5", "192.0.2.7:5"),
            ("[::ffff:192.0.2.7]:5", "192.0.2.7:5"),
            ("[2001:db8::7]:5", "[2001:db8::7]:5"),
        ] {
            assert_eq!(Peer::Address(address.parse().unwrap()).to_string(), expected);
        }
    }
}
