//! Tests of the client's error reporting, over real connections.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::Arc;
use std::thread;

use rcgen::generate_simple_self_signed;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig, ServerConnection, StreamOwned};
use tollgate_listen::tls;

use super::*;
use crate::exit::Exit;

/// A fake node that serves one response and returns the request it received.
fn serve_once(response: &'static str) -> (String, thread::JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut received = Vec::new();
        let mut part = [0; 4_096];
        while !received.windows(4).any(|end| end == b"\r\n\r\n") {
            let read = stream.read(&mut part).unwrap();
            received.extend_from_slice(&part[..read]);
        }
        stream.write_all(response.as_bytes()).unwrap();
        String::from_utf8(received).unwrap()
    });
    (url, server)
}

/// An answer over TLS, from a node that wants a certificate or none.
fn serve_once_tls(dir: &Path, wants_certificate: bool) -> (String, thread::JoinHandle<()>) {
    let generated = generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(dir.join("node.crt"), generated.cert.pem()).unwrap();
    std::fs::write(dir.join("node.key"), generated.signing_key.serialize_pem()).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.join("node.key")).unwrap();
    let provider = tls::pem::provider();
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    let builder = if wants_certificate {
        let mut roots = RootCertStore::empty();
        roots.add(generated.cert.der().clone()).unwrap();
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
        builder.with_client_cert_verifier(verifier.build().unwrap())
    } else {
        builder.with_no_client_auth()
    };
    let config = builder.with_single_cert(vec![generated.cert.der().clone()], key).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = thread::spawn(move || {
        let (stream, _) = listener.accept().unwrap();
        let connection = ServerConnection::new(Arc::new(config)).unwrap();
        let mut stream = StreamOwned::new(connection, stream);
        let mut part = [0; 4_096];
        // A caller that is not let in sees the alert before the connection ends.
        if stream.read(&mut part).is_ok_and(|read| read > 0) {
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n7").unwrap();
        }
        drop(stream.flush());
    });
    (format!("https://localhost:{port}"), server)
}

fn tls_of(dir: &Path, roots: &str) -> Option<Arc<ClientConfig>> {
    let roots = Some(dir.join(roots));
    Some(tls::ClientTls { identity: None, roots }.load().unwrap())
}

#[test]
fn https_trusts_only_given_cas() {
    let dir = tempfile::tempdir().unwrap();
    let other = generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(dir.path().join("other.crt"), other.cert.pem()).unwrap();
    for (wants_certificate, roots, expected) in [
        (false, "node.crt", None),
        (false, "other.crt", Some(Exit::Unreachable)),
        (true, "node.crt", Some(Exit::Credentials)),
    ] {
        let (url, server) = serve_once_tls(dir.path(), wants_certificate);
        let (endpoint, tls) = (Endpoint::parse(&url).unwrap(), tls_of(dir.path(), roots));
        let mut node = Session::new(ConnectionConfig {
            endpoint,
            token: None,
            tls,
            awaits_start: false.into(),
        })
        .unwrap();
        let response = node.send(Method::GET, "/v1/x", "");
        server.join().unwrap();
        let exit = response.as_ref().err().map(CliError::exit);
        assert_eq!(exit, expected, "{wants_certificate} {roots}: {response:?}");
    }
}

fn get(url: &str, target: &str) -> Result<JsonOutput, CliError> {
    Session::new(ConnectionConfig {
        endpoint: Endpoint::parse(url).unwrap(),
        token: None,
        tls: None,
        awaits_start: false.into(),
    })?
    .send(Method::GET, target, "")
}

#[test]
fn tcp_request_carries_the_token() {
    let (url, server) = serve_once("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n7");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    std::fs::write(&file, "secret").unwrap();
    let token = Some(token::read(&file).unwrap());
    let connection = ConnectionConfig {
        endpoint: Endpoint::parse(&url).unwrap(),
        token,
        tls: None,
        awaits_start: false.into(),
    };
    let response = Session::new(connection).unwrap().send(Method::GET, "/v1/x", "").unwrap();
    assert_eq!(response.read::<u8>().unwrap(), 7);
    let received = server.join().unwrap().to_lowercase();
    assert!(received.starts_with("get /v1/x http/1.1\r\n"), "{received}");
    assert!(received.contains("\r\nauthorization: bearer secret\r\n"), "{received}");
    assert!(
        received.contains(&format!("\r\nhost: {}\r\n", url.trim_start_matches("http://"))),
        "{received}"
    );
}

#[test]
fn error_status_suggests_next_command() {
    let body = Bytes::from_static(br#"{"error":"word","message":"no \u001bsuch"}"#);
    for (status, target, exit, next) in [
        (401, "/v1/status", Exit::Credentials, next::TOKEN),
        (403, "/v1/counters/1", Exit::Credentials, next::TOKEN),
        (404, "/v1/counters/1", Exit::Failed, next::COUNTERS),
        (404, "/v1/limits?path=a", Exit::Failed, next::LIMITS),
        (404, "/v1/tokens/1", Exit::Failed, next::TOKENS),
        (404, "/v1/other", Exit::Failed, next::STATUS),
        (400, "/v1/explain", Exit::Failed, next::OWN_HELP),
        (409, "/v1/keys/import", Exit::Failed, next::OWN_HELP),
        (503, "/v1/explain", Exit::Failed, next::STATUS),
    ] {
        let status = StatusCode::from_u16(status).unwrap();
        let failure = check_status(status, body.clone(), target).unwrap_err();
        assert_eq!(failure.exit(), exit, "{status}");
        assert_eq!((failure.message(), failure.next()), ("no \u{fffd}such", next), "{target}");
        let bare = check_status(status, Bytes::new(), target).unwrap_err();
        assert!(bare.message().contains(status.as_str()));
    }
}

#[test]
fn agent_refusal_suggests_another_endpoint() {
    let body = Bytes::from_static(br#"{"error":"agent","message":"no counters"}"#);
    let failure = check_status(StatusCode::NOT_FOUND, body, "/v1/counters").unwrap_err();
    assert_eq!((failure.message(), failure.next()), ("no counters", next::ENDPOINT));
}

#[test]
fn absent_node_suggests_starting_one() {
    let url = "http://127.0.0.1:1".to_owned();
    let dir = tempfile::tempdir().unwrap();
    let none = format!("unix:{}", dir.path().join("none").display());
    let dead = dir.path().join("dead");
    drop(UnixListener::bind(&dead).unwrap());
    for url in [url, none, format!("unix:{}", dead.display())] {
        let failure = get(&url, "/v1/status").unwrap_err();
        assert_eq!(failure.exit(), Exit::Unreachable, "{failure}");
        assert_eq!(failure.next(), next::SERVE);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn abstract_socket_is_the_fallback() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("admin.sock");
    let name = tollgate_runtime::os::abstract_address(path.as_os_str().as_encoded_bytes()).unwrap();
    let listener = UnixListener::bind_addr(&name).unwrap();
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        assert!(stream.read(&mut [0; 4_096]).unwrap() > 0);
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n7").unwrap();
    });
    let response = get(&format!("unix:{}", path.display()), "/v1/x").unwrap();
    server.join().unwrap();
    assert_eq!(response.read::<u8>().unwrap(), 7);
}

#[test]
fn truncated_response_counts_as_unreachable() {
    for response in ["", "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf", "SSH-2.0-x\r\n\r\n"] {
        let (url, server) = serve_once(response);
        let failure = get(&url, "/v1/status").unwrap_err();
        server.join().unwrap();
        assert_eq!(failure.exit(), Exit::Unreachable, "{failure}");
        assert!(failure.message().contains(&url) && failure.next() == next::STATUS, "{failure}");
    }
}

#[test]
fn every_broken_exchange_has_its_code() {
    let endpoint = Endpoint::parse("unix:/a").unwrap();
    let denied = io::Error::from(io::ErrorKind::PermissionDenied);
    for (error, exit) in [
        (TransportError::Connect(denied), Exit::Credentials),
        (TransportError::Connect(io::Error::other("x")), Exit::Unreachable),
        (TransportError::Handshake("x".to_owned()), Exit::Unreachable),
        (TransportError::NotAdmitted("x".to_owned()), Exit::Credentials),
        (TransportError::ForeignSocket, Exit::Credentials),
        (TransportError::Timeout(Duration::from_secs(1)), Exit::Unreachable),
        (TransportError::Aborted("x".to_owned()), Exit::Unreachable),
    ] {
        let failure = transport_error(&endpoint, error);
        assert_eq!(failure.exit(), exit, "{failure}");
    }
}

#[test]
fn unknown_names_suggest_an_upgrade() {
    for (error, message, suggests) in [
        ("not_found", "unknown path `/v1/new`", true),
        ("bad_request", "unknown query parameter `new`", true),
        ("bad_request", "invalid `limit`", false),
        ("no_key", "no API key has this ID", false),
    ] {
        let body = serde_json::json!({"error": error, "message": message});
        let text = refusal_text(&serde_json::from_value(body).unwrap());
        assert!(text.starts_with(message), "{text}");
        assert_eq!(text.contains("upgrade"), suggests, "{text}");
    }
}
