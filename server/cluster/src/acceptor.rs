//! Accepts a peer's connection: first the certificates of `cluster.tls`, if any, and inside that the
//! proof of the cluster's secret.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpStream;
use tollgate_config::cluster::Plaintext;
use tollgate_listen::tls::{PEER_HANDSHAKE_MAX, SecretTls, TLS_HANDSHAKE, TlsAcceptor};
use tollgate_raft::network::{AUTH_TIMEOUT, BoxIo, SecretProof};
use tollgate_runtime::stream::{Peer, Stream};

// A handshake must not keep an unauthenticated connection open longer than Raft allows.
const _: () = assert!(PEER_HANDSHAKE_MAX.as_nanos() <= AUTH_TIMEOUT.as_nanos());

/// Room for a `ClientHello` of rustls, which has less than 2 KiB.
const HELLO_BYTES_MAX: usize = 4_096;

/// The wait for the rest of a `ClientHello`. A peek cannot wait for more bytes than have come.
const PEEK_INTERVAL: Duration = Duration::from_millis(10);

/// See the module.
#[derive(Clone)]
pub(super) struct PeerAcceptor {
    pub(super) certificates: TlsAcceptor,
    pub(super) plaintext: Plaintext,
    pub(super) secret: SecretTls,
}

impl PeerAcceptor {
    /// Runs the handshakes, and gives `proof` if the peer has proven the secret.
    pub(super) async fn accept(
        self,
        stream: TcpStream,
        from: SocketAddr,
        proof: SecretProof,
    ) -> io::Result<BoxIo> {
        tokio::time::timeout(PEER_HANDSHAKE_MAX, self.handshake(stream, from, proof)).await?
    }

    async fn handshake(
        self,
        stream: TcpStream,
        from: SocketAddr,
        proof: SecretProof,
    ) -> io::Result<BoxIo> {
        let mut certificates = self.certificates;
        if self.plaintext != Plaintext::Refuse && !asks_for_certificate(&stream).await? {
            certificates = TlsAcceptor::plaintext();
        }
        let stream = certificates.accept(Stream::Left(stream), Peer::Address(from)).await;
        let stream = stream.ok_or(io::ErrorKind::ConnectionAborted)?;

        // Later reads bypass a buffer this small.
        let mut stream = BufReader::with_capacity(1, stream);
        if stream.fill_buf().await? != [TLS_HANDSHAKE] {
            // It may be a member of 0.1.4. Without a proof, Raft judges each call.
            return Ok(Box::new(stream));
        }
        let stream = self.secret.accept(stream).await?;
        proof.give();
        Ok(Box::new(stream))
    }
}

/// Whether the peer calls with `cluster.tls`, while a running cluster turns that on or off.
async fn asks_for_certificate(stream: &TcpStream) -> io::Result<bool> {
    let mut buffer = vec![0; HELLO_BYTES_MAX];
    loop {
        let length = stream.peek(&mut buffer).await?;
        if buffer[0] != TLS_HANDSHAKE {
            return Ok(false);
        }
        if let Some(is_requested) = SecretTls::is_requested_by(&buffer[..length]) {
            return Ok(!is_requested);
        }
        tokio::time::sleep(PEEK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn silent_peer_times_out_without_a_proof() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _theirs = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (ours, from) = listener.accept().await.unwrap();
        let acceptor = PeerAcceptor {
            certificates: TlsAcceptor::plaintext(),
            plaintext: Plaintext::Refuse,
            secret: SecretTls::new(b"the secret of a cluster", None).unwrap(),
        };
        let proof = SecretProof::default();
        tokio::time::pause();
        let refused = acceptor.accept(ours, from, proof.clone()).await.err().unwrap();
        assert_eq!(refused.kind(), io::ErrorKind::TimedOut);
        assert!(!proof.is_given());
    }
}
