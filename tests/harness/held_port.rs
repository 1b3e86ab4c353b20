//! A port kept for one server, from before its first start until the end of its test.
//!
//! The suites learn their ports from the system, which hands them out of the range it also uses for
//! outgoing connections. So while a server is down another test could be given its port, and a
//! client that retries on loopback could even connect to itself. A socket that is bound but does
//! not listen prevents both; connections to it are refused, as to a server that is down. The server
//! can bind beside it because both ask for SO_REUSEADDR and only one of them listens.

use std::net::SocketAddr;

use anyhow::Context as _;
use tokio::net::TcpSocket;

/// Holds the port until it is dropped.
#[derive(Debug)]
pub struct HeldPort {
    socket: TcpSocket,
}

impl HeldPort {
    /// Takes a port of 127.0.0.1 that nobody has, for a server that is to come.
    ///
    /// # Errors
    /// When there is none.
    pub fn any() -> anyhow::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        // Not before it has a port: the system gives one port to several sockets that ask for
        // SO_REUSEADDR and do not listen.
        socket.set_reuseaddr(false)?;
        socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).context("no port is free")?;
        socket.set_reuseaddr(true)?;
        Ok(Self { socket })
    }

    /// The held address.
    ///
    /// # Errors
    /// When the address cannot be read.
    pub fn address(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.socket.local_addr()?)
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn held_ports_are_unique_and_bindable() {
        let held: Vec<_> = (0..200).map(|_| HeldPort::any().unwrap()).collect();
        let mut addresses: Vec<_> = held.iter().map(|held| held.address().unwrap()).collect();
        let server = TcpListener::bind(addresses[0]).await.unwrap();
        drop(server);
        addresses.sort_unstable();
        addresses.dedup();
        assert_eq!(addresses.len(), held.len());
    }

    #[tokio::test]
    async fn held_port_refuses_until_server_binds() {
        let held = HeldPort::any().unwrap();
        let address = held.address().unwrap();
        let server = TcpListener::bind(address).await.unwrap();
        let client = TcpStream::connect(address).await.unwrap();
        let accepted = server.accept().await.unwrap();
        drop((server, accepted, client));

        let refused = TcpStream::connect(address).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);

        let server = TcpListener::bind(address).await.unwrap();
        TcpStream::connect(address).await.unwrap();
        server.accept().await.unwrap();
        drop(held);
    }
}
