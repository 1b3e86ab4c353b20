//! One bounded request per connection, over a Unix socket, TCP or TLS.

use std::error::Error;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, HOST};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};
use tollgate_admin_api::socket;
use tollgate_admin_api::view::ErrorBody;
use tollgate_http::{Body, Connection, read_body};
use tollgate_listen::tls;
use tollgate_runtime::connect::{AddressPolicy, BoxIo, ConnectError, Connector, error_chain};

use super::connection::ConnectionConfig;
use super::endpoint::Endpoint;

/// The timeout of the whole exchange. A scan of millions of counters takes a second or two.
pub(super) const EXCHANGE_MAX: Duration = Duration::from_secs(30);

/// The connect timeout, handshake included, so that a black-holed host fails quickly.
const CONNECT_MAX: Duration = Duration::from_secs(5);

/// The wait for a node to listen. It also delays the error if there is no node.
const LISTEN_WAIT: Duration = Duration::from_secs(3);

/// The wait for a node that reports that it is reading its data or joining its cluster.
const START_WAIT: Duration = Duration::from_secs(10);

/// The pause between attempts during both waits.
const START_POLL: Duration = Duration::from_millis(50);

/// Bytes of an answer: a page of counters has at most 1 000 rows.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A request to the admin API.
#[derive(Clone, Debug)]
pub(super) struct AdminRequest {
    pub(super) method: Method,
    pub(super) target: String,
    pub(super) body: String,
}

/// Why there was no response.
#[derive(Debug)]
pub(super) enum TransportError {
    /// There is no connection.
    Connect(io::Error),
    /// The TLS handshake failed.
    Handshake(String),
    /// The node refused or requires a client certificate.
    NotAdmitted(String),
    /// Another user owns the socket.
    ForeignSocket,
    /// This timeout expired.
    Timeout(Duration),
    /// The response was truncated or invalid.
    Aborted(String),
}

/// Sends one request.
pub(super) async fn exchange(
    config: &ConnectionConfig,
    call: AdminRequest,
) -> Result<(StatusCode, Bytes), TransportError> {
    let whole = async {
        let (head, body) = open(config, call).await?.into_parts();
        Ok((head.status, read(body).await?))
    };
    let response = timeout(EXCHANGE_MAX, whole).await;
    response.map_err(|_| TransportError::Timeout(EXCHANGE_MAX))?
}

/// Sends one request, and leaves the response's body unread.
///
/// While the node starts, the request is repeated, but only if it cannot have had an effect.
pub(super) async fn open(
    config: &ConnectionConfig,
    call: AdminRequest,
) -> Result<Response<Body>, TransportError> {
    if !config.awaits_start.take() {
        return send(config, call).await;
    }
    let mut listen_deadline = pin!(sleep(LISTEN_WAIT));
    let mut start_deadline = pin!(sleep(START_WAIT));
    loop {
        let mut result = send(config, call.clone()).await;
        let deadline = match &mut result {
            Err(TransportError::Connect(error)) => match (error.kind(), &config.endpoint) {
                (io::ErrorKind::ConnectionRefused, _)
                | (io::ErrorKind::NotFound, Endpoint::Socket(_)) => &mut listen_deadline,
                _ => return result,
            },
            Ok(response) if response.status() == StatusCode::SERVICE_UNAVAILABLE => {
                let body = read(std::mem::take(response.body_mut())).await?;
                let refusal = serde_json::from_slice::<ErrorBody>(&body);
                *response.body_mut() = Body::new(Full::new(body).map_err(|never| match never {}));
                if !refusal.is_ok_and(|refusal| refusal.error == "not_ready") {
                    return result;
                }
                &mut start_deadline
            }
            _ => return result,
        };
        if timeout(START_POLL, deadline).await.is_ok() {
            return result;
        }
    }
}

async fn send(
    config: &ConnectionConfig,
    call: AdminRequest,
) -> Result<Response<Body>, TransportError> {
    let stream = timeout(CONNECT_MAX, connect(config)).await;
    let stream = stream.map_err(|_| TransportError::Timeout(CONNECT_MAX))??;
    let mut connection = Connection::open(stream, false).await.map_err(|error| classify(&error))?;
    connection.send(request(config, call)?).await.map_err(|error| classify(&error))
}

async fn read(body: Body) -> Result<Bytes, TransportError> {
    match read_body(body, RESPONSE_BYTES_MAX).await {
        Ok(body) => Ok(body.to_bytes()),
        // The caller's message already calls the response incomplete.
        Err(error) => Err(classify(error.source().unwrap_or(&error))),
    }
}

async fn connect(config: &ConnectionConfig) -> Result<BoxIo, TransportError> {
    let (host, port) = match &config.endpoint {
        Endpoint::Socket(path) => return Ok(Box::new(connect_unix(path).await?)),
        Endpoint::Tcp(origin) => (&*origin.host, origin.port),
    };
    let policy = match (&config.token, &config.tls) {
        // A token in cleartext must not leave this machine.
        (Some(_), None) => AddressPolicy::Only(|ip| ip.to_canonical().is_loopback()),
        _ => AddressPolicy::Any,
    };
    let connector = Connector { policy, tls: config.tls.clone(), server_name: None };
    connector.connect(host, port).await.map_err(|error| match error {
        ConnectError::Forbidden(address) => {
            let message =
                format!("{address} is not a loopback address, so an admin token requires HTTPS");
            TransportError::Connect(io::Error::other(message))
        }
        ConnectError::Tcp(error) => TransportError::Connect(error),
        ConnectError::ServerName(_) => {
            TransportError::Handshake(format!("invalid TLS server name `{host}`"))
        }
        ConnectError::Tls(error) => classify(&error),
    })
}

/// Connects to the socket at `path`, or to the abstract one of a node that can write no file.
async fn connect_unix(path: &Path) -> Result<UnixStream, TransportError> {
    let failure = match UnixStream::connect(path).await {
        Ok(stream) if socket::is_trusted_server(&stream) => return Ok(stream),
        Ok(_) => TransportError::ForeignSocket,
        Err(error) => TransportError::Connect(error),
    };
    match UnixStream::connect(socket::abstract_name(path)).await {
        // Anybody could have taken the name.
        Ok(stream) => {
            socket::is_own_node(&stream).then_some(stream).ok_or(TransportError::ForeignSocket)
        }
        Err(_) => Err(failure),
    }
}

fn request(
    config: &ConnectionConfig,
    call: AdminRequest,
) -> Result<Request<Bytes>, TransportError> {
    let host = match &config.endpoint {
        Endpoint::Socket(_) => "tollgate".to_owned(),
        Endpoint::Tcp(origin) => origin.authority(),
    };
    let mut request = Request::builder().method(call.method).uri(call.target).header(HOST, host);
    if let Some(token) = &config.token {
        request = request.header(AUTHORIZATION, token.header.clone());
    }
    request.body(call.body.into()).map_err(|error| TransportError::Aborted(error.to_string()))
}

/// Classifies an error by its chain: with TLS 1.3, a refused certificate shows only when the
/// response is read.
pub(super) fn classify(error: &(dyn Error + 'static)) -> TransportError {
    match tls::find_tls_error(error) {
        Some(error) => match tls::certificate_alert(error) {
            Some(alert) => TransportError::NotAdmitted(format!("{alert:?}")),
            None => TransportError::Handshake(tls::HandshakeError(error.clone()).to_string()),
        },
        None => TransportError::Aborted(error_chain(error)),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixListener;

    use super::*;

    fn config(path: &Path) -> ConnectionConfig {
        let endpoint = Endpoint::Socket(path.to_owned());
        ConnectionConfig { endpoint, token: None, tls: None, awaits_start: true.into() }
    }

    async fn post(config: &ConnectionConfig) -> Result<(StatusCode, Bytes), TransportError> {
        let call = AdminRequest { method: Method::POST, target: "/".into(), body: String::new() };
        exchange(config, call).await
    }

    #[tokio::test]
    async fn only_unprocessed_requests_are_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("admin.sock");
        let refusal = |code| format!(r#"{{"error":"{code}","message":""}}"#);
        // The second round finds the stale socket of the first.
        for last in [Some("no_leader"), None] {
            let node = async {
                drop(std::fs::remove_file(&path));
                let listener = UnixListener::bind(&path).unwrap();
                for code in [Some("not_ready"), last] {
                    let (mut stream, _) = listener.accept().await.unwrap();
                    assert!(stream.read(&mut [0; 4_096]).await.unwrap() > 0);
                    let response = code.map(|it| format!("HTTP/1.1 503\r\n\r\n{}", refusal(it)));
                    stream.write_all(response.unwrap_or_default().as_bytes()).await.unwrap();
                }
            };
            let config = config(&path);
            match (tokio::join!(biased; post(&config), node).0, last) {
                (Ok((_, body)), Some(code)) => assert_eq!(body, refusal(code)),
                (Err(TransportError::Aborted(_)), None) => {}
                other => panic!("{other:?}"),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn absent_node_is_awaited_once() {
        let dir = tempfile::tempdir().unwrap();
        let config = config(&dir.path().join("none"));
        for (limit, is_first) in [(LISTEN_WAIT * 2, true), (START_POLL / 2, false)] {
            assert_eq!(config.awaits_start.get(), is_first);
            let result = timeout(limit, post(&config)).await;
            assert!(matches!(result, Ok(Err(TransportError::Connect(_)))), "{result:?}");
        }
    }
}
