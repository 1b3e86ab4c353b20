//! Tests of abandoned connections, in plaintext and over TLS.

use std::fs;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio_rustls::TlsConnector;
use tollgate_core::time::ManualClock;
use tollgate_listen::tls::pem::provider;
use tollgate_listen::tls::{KeyPairFiles, Protocol, Tls};

use super::*;
use crate::authorize::testing;
use crate::grpc::fail_closed::SHOULD_RATE_LIMIT;
use crate::grpc::fixture::{self, Client, head, run};

/// Far above every bound here: what takes this long has no end.
const FOR_EVER: Duration = Duration::from_secs(20);

const SHORT: Duration = Duration::from_millis(20);

/// The preface of HTTP/2, and settings with nothing in them.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// The head of a call whose message never comes: `POST http` and a literal path.
fn endless_call() -> Vec<u8> {
    let path = SHOULD_RATE_LIMIT.as_bytes();
    let length = u8::try_from(path.len()).unwrap();
    [&[0, 0, length + 4, 1, 4, 0, 0, 0, 1, 0x83, 0x86, 4, length][..], path].concat()
}

async fn server(bounds: Http2Bounds) -> GrpcServer {
    let clock = Arc::new(ManualClock::default());
    let router = fixture::router(testing::decider(Arc::clone(&clock) as _), clock).await;
    fixture::server(router, bounds, MemoryBudget::new(0))
}

/// Serves one connection, whose peer sends its first bytes and then neither reads nor writes.
async fn assert_closes(
    bounds: Http2Bounds,
    age: ConnectionAge,
    acceptor: TlsAcceptor,
    peer: impl AsyncFnOnce(UnixStream),
) {
    let serve = GrpcServer { acceptor, age, ..server(bounds).await };
    let (ours, theirs) = UnixStream::pair().unwrap();
    let served = serve.connection(Stream::Right(ours), Peer::Local, Connection::default());
    let abandoned = async {
        peer(theirs).await;
        std::future::pending::<()>().await;
    };
    let ended = async {
        tokio::select! {
            () = served => {}
            () = abandoned => {}
        }
    };
    tokio::time::timeout(FOR_EVER, ended).await.expect("the connection has no end");
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) {
    stream.write_all(bytes).await.unwrap();
    stream.flush().await.unwrap();
}

/// An acceptor with a self-signed certificate, and a connector that trusts it.
fn tls(dir: &std::path::Path, budget: MemoryBudget) -> (TlsAcceptor, TlsConnector) {
    let generated = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    let pair = KeyPairFiles { cert: dir.join("a.crt"), key: dir.join("a.key") };
    fs::write(&pair.cert, generated.cert.pem()).unwrap();
    fs::write(&pair.key, generated.signing_key.serialize_pem()).unwrap();
    let tls = Tls::new(pair, None);
    let clock = Arc::new(ManualClock::default());
    let (acceptor, _) = TlsAcceptor::tls("decide", &tls, Protocol::H2, budget, clock).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(generated.cert.der().clone()).unwrap();
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    (acceptor, TlsConnector::from(Arc::new(config)))
}

fn short_keepalive() -> Http2Bounds {
    Http2Bounds { ping_after: SHORT, ping_timeout: SHORT, ..Http2Bounds::default() }
}

#[test]
fn ping_timeout_closes_the_connection() {
    run(async {
        let mut open = None;
        assert_closes(
            short_keepalive(),
            ConnectionAge::UNBOUNDED,
            TlsAcceptor::plaintext(),
            async |mut stream| {
                send(&mut stream, PREFACE).await;
                open = Some(stream);
            },
        )
        .await;
    });
}

#[test]
fn answered_pings_keep_the_connection() {
    // The call without a message ends after many pings, each of which has longer than that.
    let bounds = Http2Bounds {
        ping_after: SHORT / 10,
        ping_timeout: FOR_EVER,
        wait_max: SHORT,
        ..Http2Bounds::default()
    };
    run(async {
        let client = Client::connect(&server(bounds).await, 1_000).await;
        let (response, _open) = client.start(head(SHOULD_RATE_LIMIT), &[], false).await;
        assert!(response.await.unwrap_err().is_reset());
        let reply = client.call(head("/no/such"), &[fixture::frame(&[])]).await;
        assert_eq!(reply.code(), tonic::Code::Unimplemented);
    });
}

#[test]
fn ping_timeout_closes_tls_connection() {
    let dir = tempfile::tempdir().unwrap();
    run(async {
        let (acceptor, connector) = tls(dir.path(), MemoryBudget::new(0));
        let mut open = None;
        assert_closes(short_keepalive(), ConnectionAge::UNBOUNDED, acceptor, async |stream| {
            let name = ServerName::try_from("node").unwrap();
            let mut stream = connector.connect(name, stream).await.unwrap();
            send(&mut stream, PREFACE).await;
            open = Some(stream);
        })
        .await;
        assert!(open.is_some(), "the handshake failed");
    });
}

#[test]
fn old_connection_closes_after_grace() {
    run(async {
        let age = ConnectionAge { max: Some(SHORT), grace: Some(SHORT) };
        let mut open = None;
        assert_closes(Http2Bounds::default(), age, TlsAcceptor::plaintext(), async |mut stream| {
            send(&mut stream, &[PREFACE, &endless_call()].concat()).await;
            open = Some(stream);
        })
        .await;
    });
}

#[test]
fn complete_tls_records_need_no_budget() {
    const BYTES: usize = 1 << 20;
    let dir = tempfile::tempdir().unwrap();
    run(async {
        let (acceptor, connector) = tls(dir.path(), MemoryBudget::new(0));
        let (ours, theirs) = UnixStream::pair().unwrap();
        let name = ServerName::try_from("node").unwrap();
        let accept = acceptor.accept(Stream::Right(ours), Peer::Local);
        let (connected, accepted) = tokio::join!(connector.connect(name, theirs), accept);
        let (mut stream, mut io) = (connected.unwrap(), accepted.unwrap());
        let sends = async { send(&mut stream, &vec![7; BYTES]).await };
        let takes = async {
            let mut taken = vec![0; BYTES];
            io.read_exact(&mut taken).await.unwrap();
            taken.iter().all(|byte| *byte == 7)
        };
        let both = async { tokio::join!(sends, takes) };
        let ((), is_whole) = tokio::time::timeout(FOR_EVER, both).await.unwrap();
        assert!(is_whole);
    });
}
