//! A small HTTP/1.1 client: one connection for one bounded exchange.
//!
//! It follows nothing, retries nothing and pools nothing, so a test sees exactly the answer that
//! was given, and a connection never outlives the server that a test stops.

use std::borrow::Cow;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};

use crate::wait::{self, Probe};

/// The timeout for connecting and the whole exchange; a peer that needs longer hangs.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The largest response accepted; `/metrics` is the largest expected.
const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A complete response.
#[derive(Debug, Clone)]
pub struct HttpResponse {
    /// The status line's code.
    pub status: StatusCode,
    /// The headers; names are lower-case.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

impl HttpResponse {
    /// A header's first value, if it has one that is text.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.headers.get(name)?.as_bytes()).ok()
    }

    /// The body as text.
    #[must_use]
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }

    /// The value of a metric on a page of `/metrics`, by its name with the labels as they stand
    /// there.
    #[must_use]
    pub fn metric(&self, series: &str) -> Option<u64> {
        let text = self.text();
        let mut lines = text.lines();
        lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }
}

/// Connects from this address of the machine, as a client with another address than the usual one.
///
/// # Errors
/// When the system has no such address, or nobody listens.
pub async fn connect_from(from: Ipv4Addr, address: SocketAddr) -> anyhow::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((from, 0).into())?;
    Ok(socket.connect(address).await?)
}

/// Sends a GET with the given headers.
///
/// # Errors
/// When there is no whole answer in time.
pub async fn get(
    address: SocketAddr,
    path: &str,
    headers: &[(&str, &str)],
) -> anyhow::Result<HttpResponse> {
    send(address, Method::GET, path, headers, Bytes::new()).await
}

/// Waits until `/metrics` of an admin listener has this line.
///
/// # Errors
/// When the bound is over, with the last values of that metric.
pub async fn wait_metric(admin: SocketAddr, line: &str, bound: Duration) -> anyhow::Result<()> {
    let name = line.split(['{', ' ']).next().unwrap_or_default();
    wait::until(line, bound, async || match get(admin, "/metrics", &[]).await {
        Ok(response) => {
            let text = response.text();
            let found: Vec<_> = text.lines().filter(|found| found.starts_with(name)).collect();
            if found.contains(&line) { Probe::Ready(()) } else { Probe::NotYet(found.join("; ")) }
        }
        Err(error) => Probe::NotYet(format!("{error:#}")),
    })
    .await
}

/// Sends a POST with the given headers and body.
///
/// # Errors
/// When there is no whole answer in time.
pub async fn post(
    address: SocketAddr,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> anyhow::Result<HttpResponse> {
    send(address, Method::POST, path, headers, body.into()).await
}

/// Sends one request on a connection of its own. It names `address` as its host, unless there is a
/// `host` among the headers.
///
/// # Errors
/// When there is no whole answer in time.
pub async fn send(
    address: SocketAddr,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: Bytes,
) -> anyhow::Result<HttpResponse> {
    let connected = async { anyhow::Ok(TcpStream::connect(address).await?) };
    let connected = tokio::time::timeout(EXCHANGE_TIMEOUT, connected).await;
    let stream = connected.map_err(|_| anyhow!("no connection in {EXCHANGE_TIMEOUT:?}")).flatten();
    let what = || format!("{method} http://{address}{path}");
    let stream = stream.with_context(what)?;
    send_over(stream, address, method, path, headers, body).await
}

/// Sends one request on an existing connection to `address`.
///
/// # Errors
/// When there is no whole answer in time.
pub async fn send_over(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    address: SocketAddr,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: Bytes,
) -> anyhow::Result<HttpResponse> {
    let what = format!("{method} http://{address}{path}");
    let mut request = Request::builder().method(method).uri(path);
    if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host")) {
        request = request.header(header::HOST, address.to_string());
    }
    for (name, value) in headers {
        request = request.header(*name, value.as_bytes());
    }
    let request = request.body(Full::new(body)).with_context(|| what.clone())?;
    let exchange = tokio::time::timeout(EXCHANGE_TIMEOUT, exchange(stream, request));
    exchange.await.map_err(|_| anyhow!("no answer in {EXCHANGE_TIMEOUT:?}")).flatten().context(what)
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Full<Bytes>>,
) -> anyhow::Result<HttpResponse> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let response = async {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
        let body = body.map_err(|error| anyhow!("body: {error}"))?.to_bytes();
        anyhow::Ok(HttpResponse { status: head.status, headers: head.headers, body })
    };
    let mut response = std::pin::pin!(response);
    // Driven here instead of in a task: nothing is left over when the exchange ends.
    tokio::select! {
        biased;
        response = &mut response => response,
        _ended = connection => response.await,
    }
}
