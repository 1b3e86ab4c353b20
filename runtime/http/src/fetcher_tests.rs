//! Tests fetching from misbehaving servers (J16).

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{pending, ready};
use http::{Request, Response, Uri};
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use super::fetcher::Resolver;
use super::*;

/// A local server that always sends the same response and keeps connections open.
pub(super) struct Server {
    pub(super) address: SocketAddr,
    pub(super) certificate: CertificateDer<'static>,
    connections: Arc<AtomicUsize>,
    _tasks: JoinSet<()>,
}

impl Server {
    /// A server for `idp.test`.
    pub(super) async fn start(response: impl Into<Vec<u8>>, is_tls: bool) -> Self {
        Self::with_limit(response, is_tls, usize::MAX).await
    }

    /// A server that stalls after this many responses per connection.
    async fn with_limit(response: impl Into<Vec<u8>>, is_tls: bool, limit: usize) -> Self {
        let generated = rcgen::generate_simple_self_signed(["idp.test".to_owned()]).unwrap();
        let certificate = generated.cert.der().clone();
        let key = PrivateKeyDer::Pkcs8(generated.signing_key.serialize_der().into());
        let tls = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.clone()], key)
            .unwrap();
        let tls = is_tls.then(|| TlsAcceptor::from(Arc::new(tls)));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let connections = Arc::new(AtomicUsize::new(0));
        let (counted, response) = (Arc::clone(&connections), response.into());
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut open = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                counted.fetch_add(1, Ordering::Relaxed);
                let (tls, response) = (tls.clone(), response.clone());
                open.spawn(async move {
                    match tls {
                        None => serve(stream, &response, limit).await,
                        Some(tls) => {
                            if let Ok(stream) = tls.accept(stream).await {
                                serve(stream, &response, limit).await;
                            }
                        }
                    }
                });
            }
        });
        Self { address, certificate, connections, _tasks: tasks }
    }

    /// A fetcher that trusts this server.
    fn fetcher(&self, policy: FetchPolicy) -> HttpFetcher {
        let to = resolve_to(self.address);
        HttpFetcher::with_resolver(&client_config(Some(&self.certificate)), policy, to)
    }

    async fn get(&self, url: &str) -> Result<Response<Bytes>, FetchError> {
        let request = Request::get(url).header("if-none-match", "\"1\"").body(Bytes::new())?;
        let policy = FetchPolicy { private_networks: true, insecure_http: false };
        self.fetcher(policy).send(&request, 1000).await
    }

    pub(super) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

/// Reads requests and writes the answer to each.
async fn serve(mut stream: impl AsyncRead + AsyncWrite + Unpin, response: &[u8], limit: usize) {
    for _ in 0..limit {
        if head(&mut stream).await.is_none() {
            return;
        }
        let _ = stream.write_all(response).await;
        let _ = stream.flush().await;
    }
    pending::<()>().await;
}

/// The head of the next request; nothing after the last one.
pub(super) async fn head(stream: &mut (impl AsyncRead + Unpin)) -> Option<String> {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        if !stream.read_buf(&mut request).await.is_ok_and(|read| read > 0) {
            return None;
        }
    }
    String::from_utf8(request).ok()
}

fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

pub(super) fn client_config(certificate: Option<&CertificateDer<'static>>) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificate.cloned());
    ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth()
}

pub(super) fn resolve_to(address: SocketAddr) -> Resolver {
    resolve_in_turn([vec![address]])
}

/// A resolver that returns each result in turn and repeats the last.
fn resolve_in_turn(answers: impl Into<VecDeque<Vec<SocketAddr>>>) -> Resolver {
    let answers = Mutex::new(answers.into());
    Box::new(move |_, _| {
        let mut answers = answers.lock();
        let response = answers[0].clone();
        if answers.len() > 1 {
            answers.pop_front();
        }
        ready(Ok(response)).boxed()
    })
}

pub(super) async fn get(
    fetcher: &HttpFetcher,
    url: &Uri,
    bytes_max: usize,
) -> Result<Response<Bytes>, FetchError> {
    fetcher.send(&Request::get(url).body(Bytes::new())?, bytes_max).await
}

pub(super) fn ok(headers: &str, body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
}

#[tokio::test]
async fn fetch_verifies_the_server_certificate() {
    let server = Server::start(ok("", "{}"), true).await;
    let response = server.get("https://idp.test/keys").await.unwrap();
    assert_eq!(response.body(), "{}");

    let other = server.get("https://other.test/keys").await;
    assert!(matches!(other, Err(FetchError::Tls(_))), "{other:?}");
    let policy = FetchPolicy { private_networks: true, insecure_http: false };
    let fetcher =
        HttpFetcher::with_resolver(&client_config(None), policy, resolve_to(server.address));
    let url = "https://idp.test/keys".parse().unwrap();
    let unknown = get(&fetcher, &url, 1000).await;
    assert!(matches!(unknown, Err(FetchError::Tls(_))), "{unknown:?}");

    let server = Server::start("HTTP/1.1 304 Not Modified\r\n\r\n", true).await;
    assert_eq!(server.get("https://idp.test/keys").await.unwrap().status(), 304);
}

#[tokio::test]
async fn request_keeps_method_headers_and_body() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let resolver = resolve_to(listener.local_addr().unwrap());
    let policy = FetchPolicy { private_networks: true, insecure_http: true };
    let fetcher = HttpFetcher::with_resolver(&client_config(None), policy, resolver);
    let request = Request::post("http://idp.test/introspect").header("x-a", "b");
    let request = request.body("token=t".into()).unwrap();
    let server = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut received = String::new();
        while !received.ends_with("\r\n\r\ntoken=t") {
            received.push(stream.read_u8().await.unwrap().into());
        }
        stream.write_all(ok("", "{}").as_bytes()).await.unwrap();
        received
    };
    let both = futures_util::future::join(fetcher.send(&request, 2), server);
    let (response, received) = tokio::time::timeout(Duration::from_secs(30), both).await.unwrap();
    assert_eq!(response.unwrap().body(), "{}");
    assert!(received.starts_with("POST /introspect HTTP/1.1\r\nhost: idp.test\r\n"), "{received}");
    assert!(received.contains("x-a: b\r\n") && received.contains("content-length: 7\r\n"));
}

#[tokio::test]
async fn connection_is_reused_while_open() {
    let private = FetchPolicy { private_networks: true, insecure_http: true };
    let closed = ok("connection: close\r\n", "{}");
    for (response, limit, is_tls, expected) in [
        (ok("", "{}"), usize::MAX, true, 1),
        (ok("", "{}"), usize::MAX, false, 1),
        (closed, 1, true, 3),
        // A middlebox dropped the connection.
        (ok("", "{}"), 1, false, 3),
    ] {
        let server = Server::with_limit(response, is_tls, limit).await;
        let fetcher = server.fetcher(private);
        let scheme = if is_tls { "https" } else { "http" };
        for path in ["configuration", "keys", "keys"] {
            let url = format!("{scheme}://idp.test/{path}").parse().unwrap();
            let response = get(&fetcher, &url, 1000).await.unwrap();
            assert_eq!(response.body(), "{}");
        }
        assert_eq!(server.connections(), expected, "{limit} answers, TLS: {is_tls}");
        // Another host is another server, whatever its address.
        let url = format!("{scheme}://idp.test:8443/").parse().unwrap();
        get(&fetcher, &url, 1000).await.unwrap();
        assert_eq!(server.connections(), expected + 1);
    }
}

#[tokio::test]
async fn redirects_compression_and_oversize_are_refused() {
    let redirect =
        "HTTP/1.1 302 Found\r\nlocation: https://idp.test/b\r\ncontent-length: 0\r\n\r\n";
    let endless = format!(
        "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n{}",
        format!("64\r\n{}\r\n", " ".repeat(100)).repeat(20)
    );
    let head = format!("HTTP/1.1 200 OK\r\n{}", "a: b\r\n".repeat(20_000));
    for (response, expected) in [
        (redirect.to_owned(), "status"),
        ("HTTP/1.1 204 No Content\r\n\r\n".to_owned(), "status"),
        (ok("content-encoding: gzip\r\n", "{}"), "encoded"),
        (ok("", &" ".repeat(1001)), "large"),
        (endless, "large"),
        (head, "http"),
        ("SSH-2.0-OpenSSH\r\n\r\n".to_owned(), "http"),
    ] {
        let server = Server::start(response, true).await;
        let error = server.get("https://idp.test/keys").await.unwrap_err();
        assert_eq!(error.name(), expected, "{error}");
        assert_eq!(server.connections(), 1);
    }
}

#[tokio::test]
async fn plain_http_requires_opt_in() {
    let server = Server::start(ok("", "{}"), false).await;
    for url in ["http://idp.test/", "ftp://idp.test/", "/keys", "https://me:secret@idp.test/"] {
        let error = server.get(url).await.unwrap_err();
        assert_eq!(error.name(), "url", "{url}");
        assert!(!error.to_string().contains("secret"));
    }
    assert_eq!(server.connections(), 0);
    let fetcher = server.fetcher(FetchPolicy { private_networks: true, insecure_http: true });
    let url = "http://idp.test/".parse().unwrap();
    get(&fetcher, &url, 2).await.unwrap();
}

#[tokio::test]
async fn dns_rebinding_is_refused() {
    let server = Server::start(ok("", "{}"), true).await;
    let url = "https://idp.test/keys".parse().unwrap();
    let fetcher = server.fetcher(FetchPolicy::default());
    let error = get(&fetcher, &url, 2).await.unwrap_err();
    assert!(matches!(error, FetchError::Address(_)), "{error}");
    assert!(error.to_string().contains("private_networks"), "it says what would permit it");
    assert_eq!(server.connections(), 0);

    let (public, private) = ("1.1.1.1:443".parse().unwrap(), "10.0.0.1:443".parse().unwrap());
    let resolver = resolve_in_turn([vec![public], vec![private], vec![private, public], vec![]]);
    let fetcher =
        HttpFetcher::with_resolver(&client_config(None), FetchPolicy::default(), resolver);
    assert_eq!(fetcher.addresses("idp.test", 443).await.unwrap(), [public]);
    assert_eq!(fetcher.addresses("idp.test", 443).await.unwrap_err().name(), "address");
    assert_eq!(fetcher.addresses("idp.test", 443).await.unwrap(), [public]);
    assert_eq!(fetcher.addresses("idp.test", 443).await.unwrap_err().name(), "name");
}

#[tokio::test]
async fn delivery_ignores_the_response_body() {
    let unfinished = "HTTP/1.1 202 Accepted\r\ncontent-length: 9\r\n\r\n";
    let empty = "HTTP/1.1 202 Accepted\r\ncontent-encoding: gzip\r\ncontent-length: 0\r\n\r\n";
    for (response, connections) in [(unfinished, 2), (empty, 1)] {
        let server = Server::start(response, false).await;
        let fetcher = server.fetcher(FetchPolicy { private_networks: true, insecure_http: true });
        let request = Request::post("http://idp.test/").body(Bytes::new()).unwrap();
        for _ in 0..2 {
            assert_eq!(fetcher.deliver(&request, 1).await.unwrap().status, 202);
        }
        assert_eq!(server.connections(), connections);
    }
}

#[tokio::test]
async fn body_keeps_its_connection_open() {
    let (ours, mut theirs) = tokio::io::duplex(1024);
    let mut connection = Connection::open(Box::new(ours), false).await.unwrap();
    let server = async {
        head(&mut theirs).await.unwrap();
        theirs.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n").await.unwrap();
    };
    let (response, ()) = tokio::join!(connection.send(Request::default()), server);
    drop(connection);
    theirs.write_all(b"{}").await.unwrap();
    assert_eq!(read_body(response.unwrap().into_body(), 2).await.unwrap().to_bytes(), "{}");
    assert_eq!(head(&mut theirs).await, None);
}
