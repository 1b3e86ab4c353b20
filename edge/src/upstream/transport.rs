//! Opens upstream connections, in cleartext or with TLS.

use std::io;
use std::net::{SocketAddr, SocketAddrV4};

use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_util::either::Either;
use tollgate_runtime::connect;
use tollgate_runtime::dns::{self, Name, OnNotFound};
use tollgate_runtime::share::Permit;

use super::endpoint::EndpointAddr;
use super::service::UpstreamTls;

/// A connection to a server.
pub(crate) type Transport = Either<TcpStream, Box<Layered>>;

#[cfg(not(test))]
type Layered = TlsStream<TcpStream>;

/// Tests also have simulated connections.
#[cfg(test)]
type Layered = Either<TlsStream<TcpStream>, tokio::io::DuplexStream>;

/// A connection for requests, with its part of the edge's descriptors.
pub(super) struct Socket {
    pub(super) transport: Transport,
    pub(super) descriptor: Permit,
}

/// Whether [`open`] has failed for a reason that says nothing about the endpoint.
pub(super) fn is_own_shortage(addr: &EndpointAddr, error: &io::Error) -> bool {
    connect::is_own_shortage(error, addr.address.parse::<SocketAddrV4>().is_ok())
}

/// Connects to a server.
pub(super) async fn open(addr: &EndpointAddr, tls: Option<&UpstreamTls>) -> io::Result<Transport> {
    #[cfg(test)]
    if let Some(server) = super::simulation_tests::servers::find(&addr.address) {
        return server.accept().await;
    }
    let stream = match addr.address.parse::<SocketAddr>() {
        Ok(address) => connect::to_addresses(&[address]).await?,
        // Discovery has no address for the name yet. Boxed, because that is rare.
        Err(_) => {
            let (host, port) = dns::split_host_port(&addr.address)?;
            Box::pin(connect::to_name(&Name::shared(host), port, OnNotFound::Forget)).await?
        }
    };
    let Some(tls) = tls else { return Ok(Either::Left(stream)) };
    let name = tls.name.as_ref().map_or_else(|| addr.host().into(), ServerName::to_str);
    let secured = connect::start_tls(&tls.config, &name, stream).await?;
    #[cfg(test)]
    let secured = Either::Left(secured);
    Ok(Either::Right(Box::new(secured)))
}
