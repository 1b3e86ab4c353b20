//! Two servers of one service with path-selected behaviour, and clients for either protocol.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body::{Body, Frame};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;
use tollgate_core::route::{Match, PathPattern, Routes};
use tollgate_runtime::drain::Drain;

use crate::tests::fixture::{Records, forward, start};
use crate::*;

/// How long a server waits for more of a body at `/impatient`.
const IMPATIENT: Duration = Duration::from_millis(300);

/// How long an answer may take to begin.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a client may send nothing.
const BODY_TIMEOUT: Duration = Duration::from_secs(1);
const READ_TIMEOUTS: ReadTimeouts =
    ReadTimeouts { tick: Duration::from_millis(500), head: 10, idle: 10, body: 2 };

/// Bytes of the answer at `/large`: more than anybody keeps for a client that does not read.
const LARGE: usize = 8 << 20;

/// Bytes of a body that the edge lets pass.
pub(super) const BODY_MAX: usize = 1_000;

/// An edge before two servers, of which one client always reaches the same as long as it is not
/// ejected.
pub(super) struct ServerPair {
    pub(super) edge: SocketAddr,
    client: Protocol,
    pub(super) state: Arc<ServerState>,
    _drain: Drain,
}

/// State shared by both servers.
#[derive(Default)]
pub(super) struct ServerState {
    /// Requests received.
    pub(super) started: AtomicUsize,
    /// Answers `/endless/released`, once `/release` was requested.
    released: Notify,
}

impl ServerState {
    /// Answers what waits at `/endless/released`.
    pub(super) fn release(&self) {
        self.released.notify_waiters();
    }
}

/// A body that yields its parts in order, then behaves as `then` specifies.
pub(super) struct ScriptedBody {
    parts: Vec<Bytes>,
    pub(super) then: BodyEnd,
}

#[derive(Debug)]
pub(super) enum BodyEnd {
    End,
    /// The end comes when this does.
    Wait(oneshot::Receiver<()>),
    /// Nothing more comes.
    Stall,
    /// The sender aborts.
    Abort,
    /// The abort, once all earlier parts are sent.
    Gone,
}

impl ServerPair {
    /// Must be called within a runtime, which has the servers.
    pub(super) async fn start(client: Protocol, upstream: Protocol) -> Self {
        let state = Arc::<ServerState>::default();
        let mut endpoints = Vec::new();
        for name in ["a", "b"] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            endpoints.push(listener.local_addr().unwrap().to_string().into());
            tokio::spawn(serve(listener, upstream, name, Arc::clone(&state)));
        }
        let (edge, drain) = edge(endpoints, client, upstream, |service| {
            service.balance = Balance::Hash(None);
            (service.retries_max, service.response_timeout) = (0, RESPONSE_TIMEOUT);
        });
        Self { edge, client, state, _drain: drain }
    }

    /// The server that answers now.
    pub(super) async fn current_server(&self) -> String {
        let (status, body) = self.fetch(request("/who", BodyEnd::End, &[])).await.unwrap();
        assert_eq!(status, StatusCode::OK);
        body
    }

    /// Asks for a large answer over HTTP/1, and reads no more than its beginning.
    pub(super) async fn begin(&self, path: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.edge).await.unwrap();
        let head = format!("POST {path} HTTP/1.1\r\nhost: pair\r\ncontent-length: 0\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), b'H');
        stream
    }

    /// The response; an error if the connection closes or the request is aborted.
    pub(super) async fn fetch(
        &self,
        request: Request<ScriptedBody>,
    ) -> Result<StatusAndBody, hyper::Error> {
        fetch(self.edge, self.client, request).await
    }
}

/// An edge that forwards all to these servers.
pub(super) fn edge(
    endpoints: Vec<Arc<str>>,
    client: Protocol,
    upstream: Protocol,
    tune: impl FnOnce(&mut Service),
) -> (SocketAddr, Drain) {
    let mut service = Service::new("pair", endpoints);
    service.protocol = upstream;
    tune(&mut service);
    let service = Arc::new(service);
    edge_for(&service, client, forward(&service))
}

/// An edge that forwards all to a service: `/other/*` as it is, the rest as `forwarded` says.
pub(super) fn edge_for(
    service: &Arc<Service>,
    client: Protocol,
    forwarded: Forward,
) -> (SocketAddr, Drain) {
    let forwarded = Forward { body_bytes_max: BODY_MAX as u64, ..forwarded };
    let route = |forward| Route { action: Action::Forward(forward), ..Route::default() };
    let endless = Forward { response_timeout: ResponseTimeout::Off, ..forwarded.clone() };
    let other = Forward { body_bytes_max: BODY_MAX as u64, ..forward(service) };
    let matching =
        |path: &str| Match { path: PathPattern::parse(path).unwrap(), ..Match::default() };
    let routes = vec![
        (matching("/*"), route(forwarded)),
        (matching("/endless/*"), route(endless)),
        (matching("/other/*"), route(other)),
    ];
    let routes = Routes::new(routes).unwrap();
    let table = RouteTable { routes, services: vec![Arc::clone(service)], ..RouteTable::default() };
    let settings =
        Settings { timeouts: READ_TIMEOUTS, body_timeout: BODY_TIMEOUT, ..Settings::default() };
    start(Some(client), settings, Downstream::default(), Arc::new(table), &Records::default())
}

/// The head of an answer.
pub(super) async fn response(
    edge: SocketAddr,
    protocol: Protocol,
    path: &str,
) -> Response<Incoming> {
    send(edge, protocol, request(path, BodyEnd::End, &[])).await.unwrap()
}

/// A status and a body.
pub(super) type StatusAndBody = (StatusCode, String);

/// The response; an error if the connection closes.
pub(super) async fn fetch(
    edge: SocketAddr,
    protocol: Protocol,
    request: Request<ScriptedBody>,
) -> Result<StatusAndBody, hyper::Error> {
    let response = send(edge, protocol, request).await?;
    let status = response.status();
    let body = response.into_body().collect().await?.to_bytes();
    Ok((status, String::from_utf8_lossy(&body).into_owned()))
}

async fn send(
    edge: SocketAddr,
    protocol: Protocol,
    request: Request<ScriptedBody>,
) -> Result<Response<Incoming>, hyper::Error> {
    let stream = TokioIo::new(TcpStream::connect(edge).await.unwrap());
    if protocol == Protocol::Http2 {
        let opened = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await;
        let (mut sender, connection) = opened?;
        tokio::spawn(connection);
        sender.send_request(request).await
    } else {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        tokio::spawn(connection);
        sender.send_request(request).await
    }
}

/// A `POST` with a body of these parts.
pub(super) fn request(path: &str, then: BodyEnd, parts: &[usize]) -> Request<ScriptedBody> {
    let parts = parts.iter().rev().map(|length| vec![b'x'; *length].into()).collect();
    let request = Request::post(format!("http://pair{path}")).header("host", "pair");
    request.body(ScriptedBody { parts, then }).unwrap()
}

pub(super) async fn serve(
    listener: TcpListener,
    protocol: Protocol,
    name: &'static str,
    state: Arc<ServerState>,
) {
    loop {
        let Ok((stream, _)) = listener.accept().await else { return };
        let (stream, state) = (TokioIo::new(stream), Arc::clone(&state));
        let service = service_fn(move |request| respond(request, name, Arc::clone(&state)));
        tokio::spawn(async move {
            if protocol == Protocol::Http2 {
                let mut builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                // On a busy machine, a flood's requests time out before this task has seen them. By
                // default, hyper closes the connection after twenty of those.
                builder.max_pending_accept_reset_streams(1_000);
                let _ = builder.serve_connection(stream, service).await;
            } else {
                let builder = hyper::server::conn::http1::Builder::new();
                let _ = builder.serve_connection(stream, service).await;
            }
        });
    }
}

/// An error ends the connection, or over HTTP/2 the stream.
async fn respond(
    request: Request<Incoming>,
    name: &'static str,
    state: Arc<ServerState>,
) -> Result<Response<ScriptedBody>, std::io::Error> {
    state.started.fetch_add(1, SeqCst);
    let gone = || std::io::Error::other("gone");
    let path = request.uri().path().to_owned();
    let body = request.into_body().collect();
    let body = match &*path {
        "/impatient" => timeout(IMPATIENT, body).await.map_err(|_| gone())?,
        _ => body.await,
    };
    body.map_err(|_| gone())?;
    let whole = |body: Bytes| ScriptedBody { parts: vec![body], then: BodyEnd::End };
    let mut response = Response::new(whole(name.into()));
    match &*path {
        "/large" => *response.body_mut() = whole(vec![b'x'; LARGE].into()),
        "/half" => response.body_mut().then = BodyEnd::Abort,
        "/endless/released" => state.released.notified().await,
        "/release" => state.released.notify_waiters(),
        "/breaks" => return Err(gone()),
        "/never" => std::future::pending::<()>().await,
        "/error" => *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR,
        "/grpc-unknown" => drop(response.headers_mut().insert("grpc-status", 2.into())),
        "/grpc-deadline" => drop(response.headers_mut().insert("grpc-status", 4.into())),
        "/busy" => *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE,
        _ => {}
    }
    Ok(response)
}

impl Body for ScriptedBody {
    type Data = Bytes;
    type Error = std::io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, std::io::Error>>> {
        if let Some(part) = self.parts.pop() {
            return Poll::Ready(Some(Ok(Frame::data(part))));
        }
        match &mut self.then {
            BodyEnd::End => Poll::Ready(None),
            BodyEnd::Wait(end) => Pin::new(end).poll(cx).map(|_| None),
            BodyEnd::Stall => Poll::Pending,
            BodyEnd::Abort => {
                self.then = BodyEnd::Gone;
                cx.waker().wake_by_ref();
                Poll::Pending
            }
            BodyEnd::Gone => Poll::Ready(Some(Err(std::io::Error::other("aborted")))),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.parts.is_empty() && matches!(self.then, BodyEnd::End)
    }
}
