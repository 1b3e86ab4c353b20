//! Tests of abandoned connections, in plaintext and over TLS.

use std::convert::Infallible;
use std::fs;
use std::sync::Arc;

use http::{Request, Response};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::runtime::LocalOptions;
use tokio_rustls::TlsConnector;
use tollgate_core::time::ManualClock;
use tollgate_listen::tls::pem::provider;
use tollgate_listen::tls::{KeyPairFiles, Protocol, Tls};
use tollgate_runtime::drain::Drain;

use super::*;

/// Far above every bound here: what takes this long has no end.
const FOR_EVER: Duration = Duration::from_secs(20);

const SHORT: Duration = Duration::from_millis(20);

/// The preface of HTTP/2, and settings with nothing in them.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// The head of a call that never ends: `POST http /`.
const CALL: &[u8] = b"\0\0\x03\x01\x04\0\0\0\x01\x83\x86\x84";

type Never = std::future::Pending<Result<Response<tonic::body::Body>, Infallible>>;

fn never(_: Request<MeteredBody<Incoming>>) -> Never {
    std::future::pending()
}

fn run(test: impl Future<Output = ()>) {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build_local(LocalOptions::default()).unwrap().block_on(test);
}

/// Serves one connection, whose peer sends its first bytes and then neither reads nor writes.
async fn assert_closes(
    bounds: Http2Bounds,
    age: ConnectionAge,
    acceptor: TlsAcceptor,
    peer: impl AsyncFnOnce(UnixStream),
) {
    let drain = Drain::new();
    let service = tower::service_fn(never);
    let serve = GrpcServer {
        service,
        bounds,
        budget: MemoryBudget::new(0),
        acceptor,
        age,
        draining: drain.watch(),
    };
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
    let tls = Tls { pair, others: Vec::new(), clients: None };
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
            send(&mut stream, &[PREFACE, CALL].concat()).await;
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
