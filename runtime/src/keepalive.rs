//! TCP keepalive for outbound connections.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};

/// Silence before the first probe.
const IDLE: Duration = Duration::from_secs(30);

/// The interval between unanswered probes.
const INTERVAL: Duration = Duration::from_secs(10);

/// Enables TCP keepalive (after 30 s, then every 10 s), so that a vanished peer is noticed in two
/// minutes, and `TCP_NODELAY`.
///
/// These probes are sent by the kernel: no peer counts them, as gRPC servers count HTTP/2 pings.
///
/// # Errors
/// If the system refuses.
pub fn configure(tcp: &impl AsFd) -> io::Result<()> {
    let socket = SockRef::from(tcp);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(IDLE).with_interval(INTERVAL))?;
    socket.set_tcp_nodelay(true)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn keepalive_and_nodelay_are_enabled() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let tcp = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        assert!(!SockRef::from(&tcp).keepalive().unwrap());
        configure(&tcp).unwrap();
        assert!(SockRef::from(&tcp).keepalive().unwrap() && tcp.nodelay().unwrap());
    }
}
