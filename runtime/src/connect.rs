//! Outbound connections: name resolution, TCP with keepalive, and TLS.
//!
//! [`Connector`] runs all steps. A caller with a step of its own, such as a proxy's tunnel, calls
//! [`to_name`] or [`to_addresses`], and then [`start_tls`]. Callers set the timeouts.

use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::{InvalidDnsNameError, ServerName};
use tokio_rustls::rustls::{self, ClientConfig};
use tollgate_trust::HandshakeError;

use crate::dns::{self, Name, OnNotFound};

/// Detects a vanished peer within two minutes. The kernel sends these probes, so no peer counts
/// them as gRPC servers count HTTP/2 pings.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(30)).with_interval(Duration::from_secs(10));

/// Connects to servers. The default connects to any address, without TLS.
#[derive(Clone, Debug, Default)]
pub struct Connector {
    /// The addresses that may be connected to.
    pub policy: AddressPolicy,
    /// The TLS settings; `None` for cleartext.
    pub tls: Option<Arc<ClientConfig>>,
    /// The name that the server's certificate must have, if it is not the host.
    pub server_name: Option<String>,
}

/// Restricts the addresses that a host name may lead to.
#[derive(Clone, Copy, Debug, Default)]
pub enum AddressPolicy {
    /// Every address is permitted.
    #[default]
    Any,
    /// Addresses that fail this test are skipped.
    Only(fn(IpAddr) -> bool),
}

/// The step at which connecting failed.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The policy permits none of the host's addresses, of which this is the first.
    #[error("connections to {0} are not permitted")]
    Forbidden(SocketAddr),
    /// The host has no address, or no address accepted a connection.
    #[error(transparent)]
    Tcp(#[from] io::Error),
    /// No certificate can have the server's name.
    #[error(transparent)]
    ServerName(#[from] InvalidDnsNameError),
    /// The TLS handshake failed.
    #[error(transparent)]
    Tls(io::Error),
}

/// A bidirectional byte stream.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}

/// A connection of any kind, so that the protocol above it is compiled once.
pub type BoxIo = Box<dyn Io>;

impl Connector {
    /// Connects to a host name, or to an IP address without brackets.
    pub async fn connect(&self, host: &str, port: u16) -> Result<BoxIo, ConnectError> {
        let name = Name::shared(host);
        let tcp = match self.policy {
            AddressPolicy::Any => to_name(&name, port, OnNotFound::Forget).await?,
            policy => {
                let found = name.resolve(port).await.map_err(io::Error::from)?;
                to_addresses(&policy.filter(found)?).await?
            }
        };
        let Some(tls) = &self.tls else { return Ok(Box::new(tcp)) };
        Ok(Box::new(start_tls(tls, self.server_name.as_deref().unwrap_or(host), tcp).await?))
    }
}

impl AddressPolicy {
    /// Keeps the permitted addresses. Connect to exactly these: a second lookup could return others.
    pub fn filter(self, mut addresses: Vec<SocketAddr>) -> Result<Vec<SocketAddr>, ConnectError> {
        if let (Self::Only(permits), Some(&first)) = (self, addresses.first()) {
            addresses.retain(|address| permits(address.ip()));
            if addresses.is_empty() {
                return Err(ConnectError::Forbidden(first));
            }
        }
        Ok(addresses)
    }
}

impl From<ConnectError> for io::Error {
    fn from(error: ConnectError) -> Self {
        match error {
            ConnectError::Tcp(error) | ConnectError::Tls(error) => error,
            other => Self::other(other),
        }
    }
}

/// Looks the name up and connects to one of its addresses. Fails with `NotFound` if it has none.
pub async fn to_name(
    name: &Arc<Name>,
    port: u16,
    on_not_found: OnNotFound,
) -> io::Result<TcpStream> {
    name.connect(port, on_not_found).await.and_then(configure)
}

/// Returns the first connection that one of `addresses` accepts.
pub async fn to_addresses(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    dns::race(addresses, TcpStream::connect).await.and_then(configure)
}

/// Whether connecting has failed for want of this machine's descriptors, memory or ports, which says
/// nothing about the server.
pub fn is_own_shortage(error: &io::Error, is_ipv4: bool) -> bool {
    match Errno::from_io_error(error) {
        Some(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM) => true,
        // A machine without an IPv6 address reports the same.
        Some(Errno::ADDRNOTAVAIL) => is_ipv4,
        _ => false,
    }
}

/// Performs the TLS handshake with a server whose certificate must have `server_name`.
pub async fn start_tls<S: Io>(
    config: &Arc<ClientConfig>,
    server_name: &str,
    stream: S,
) -> Result<TlsStream<S>, ConnectError> {
    let name = ServerName::try_from(server_name.to_owned())?;
    let handshake = TlsConnector::from(Arc::clone(config)).connect(name, stream).await;
    handshake.map_err(|error| match HandshakeError::from_io(&error) {
        Some(described) => ConnectError::Tls(io::Error::new(error.kind(), described)),
        None => ConnectError::Tls(error),
    })
}

/// Whether [`start_tls`] has failed because the server denies this client access.
pub fn is_access_denied(error: &io::Error) -> bool {
    let Some(cause) = error.get_ref() else { return false };
    let denied = rustls::Error::AlertReceived(rustls::AlertDescription::AccessDenied);
    cause.downcast_ref().is_some_and(|HandshakeError(found)| *found == denied)
}

/// Formats an error and its causes on one line, each once. The errors of hyper and tonic do not
/// display why a connection failed.
pub fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |&error| error.source()) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text.extend([": ", &cause]);
        }
    }
    text
}

fn configure(tcp: TcpStream) -> io::Result<TcpStream> {
    SockRef::from(&tcp).set_tcp_keepalive(&KEEPALIVE)?;
    // Nagle's algorithm and delayed acknowledgements together delay a small message by 40 ms.
    tcp.set_nodelay(true)?;
    Ok(tcp)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn keepalive_and_nodelay_are_enabled() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let plain = TcpStream::connect(address).await.unwrap();
        assert!(!SockRef::from(&plain).keepalive().unwrap());
        let named = to_name(&Name::shared("127.0.0.1"), address.port(), OnNotFound::Forget).await;
        for tcp in [named.unwrap(), to_addresses(&[address]).await.unwrap()] {
            assert!(SockRef::from(&tcp).keepalive().unwrap() && tcp.nodelay().unwrap());
        }
    }

    #[tokio::test]
    async fn forbidden_address_is_never_dialed() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let only = |test| Connector { policy: AddressPolicy::Only(test), ..Connector::default() };
        let refused = only(|ip| ip.is_ipv6()).connect("127.0.0.1", address.port()).await;
        assert!(matches!(refused, Err(ConnectError::Forbidden(first)) if first == address));
        assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        only(|ip| ip.is_ipv4()).connect("127.0.0.1", address.port()).await.unwrap();
    }

    #[test]
    fn error_chain_omits_repeated_causes() {
        #[derive(Debug, thiserror::Error)]
        #[error("{0}")]
        struct Outer(&'static str, #[source] io::Error);

        for text in ["transport", "transport: reset"] {
            assert_eq!(error_chain(&Outer(text, io::Error::other("reset"))), "transport: reset");
        }
    }
}
