//! A connection that NTLM or Negotiate has authenticated serves only its own client.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use ::http::{Request, Response};
use anyhow::ensure;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

const CHALLENGED: u8 = 1;
const LOGGED_IN: u8 = 2;

const FIRST: (&str, &str) = ("authorization", "NTLM first");
const ANSWER: (&str, &str) = ("authorization", "NTLM answer");
const TICKET: (&str, &str) = ("authorization", "nEGOTIATE ticket");
const UPGRADE: [(&str, &str); 2] = [("connection", "upgrade"), ("upgrade", "websocket")];

/// Responds as a server that remembers a login for each connection.
fn respond(state: &AtomicU8, request: &Request<Incoming>) -> ::http::Result<Response<String>> {
    let has = |(name, value)| request.headers().get_all::<&str>(name).iter().any(|it| it == value);
    if has(TICKET) || has(ANSWER) && state.load(SeqCst) == CHALLENGED {
        state.store(LOGGED_IN, SeqCst);
    }
    let response = Response::builder();
    let response = match (state.load(SeqCst), request.uri().path()) {
        (LOGGED_IN, "/socket") => response.status(101).header("upgrade", "websocket"),
        (LOGGED_IN, path) if path != "/refused" => response,
        _ if has(FIRST) => {
            state.store(CHALLENGED, SeqCst);
            response.status(401).header("www-authenticate", "Basic, NTLM challenge")
        }
        _ => response.status(401).header("www-authenticate", "Negotiate, NTLM"),
    };
    response.body("{}".to_owned())
}

/// Counts the connections that have closed during or after a login.
async fn serve(listener: TcpListener, closed: Arc<AtomicUsize>) {
    let mut tasks = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let closed = Arc::clone(&closed);
        tasks.spawn(async move {
            let state = Arc::new(AtomicU8::new(0));
            let shared = Arc::clone(&state);
            let service = service_fn(move |request| std::future::ready(respond(&shared, &request)));
            let builder = Builder::new(TokioExecutor::new());
            let _ = builder.serve_connection(TokioIo::new(stream), service).await;
            closed.fetch_add(usize::from(state.load(SeqCst) >= CHALLENGED), SeqCst);
        });
    }
}

struct Fixture {
    edge: SocketAddr,
    closed: Arc<AtomicUsize>,
    tasks: JoinSet<()>,
    _node: Tollgate,
}

impl Fixture {
    async fn start(edge_keys: &str, upstream_keys: &str) -> anyhow::Result<Self> {
        let closed = Arc::default();
        let mut tasks = JoinSet::new();
        let mut endpoints = Vec::new();
        for _ in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            endpoints.push(listener.local_addr()?.to_string());
            tasks.spawn(serve(listener, Arc::clone(&closed)));
        }
        let sections = format!(
            "upstreams:
  app: {{endpoints: {endpoints:?}, load_balancing: round_robin, {upstream_keys}}}
  other: {{endpoints: {endpoints:?}}}
routes:
  - {{id: app, auth: none, upstream: app}}
  - {{id: mirror, match: {{path: /mirror}}, auth: none, upstream: {{service: other, mirror: {{service: app}}}}}}
  - {{id: leg, match: {{path: /leg}}, auth: none, compose: {{requests: [{{name: a, service: app, path: /}}]}}}}
  - {{id: rename, match: {{path: /rename}}, auth: none, upstream: app, request_headers: {{rename: {{x-login: authorization}}}}}}
"
        );
        let node =
            Tollgate::builder().workers(1).edge(edge_keys).sections(&sections).start().await?;
        Ok(Self { edge: node.edge_addr()?, closed, tasks, _node: node })
    }

    async fn connect(&mut self, is_http2: bool) -> anyhow::Result<Client> {
        let stream = TokioIo::new(TcpStream::connect(self.edge).await?);
        if is_http2 {
            let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            self.tasks.spawn(async { drop(connection.await) });
            return Ok(Client::Http2(sender));
        }
        let (sender, connection) = http1::handshake(stream).await?;
        self.tasks.spawn(async { drop(connection.await) });
        Ok(Client::Http1(sender))
    }

    async fn refuses_strangers(&mut self) -> anyhow::Result<()> {
        for _ in 0..4 {
            ensure!(self.connect(false).await?.get("/", &[]).await? == 401);
        }
        Ok(())
    }

    async fn wait_closed(&self, count: usize) -> anyhow::Result<()> {
        let probe = async || match self.closed.load(SeqCst) {
            closed if closed == count => Probe::Ready(()),
            closed => Probe::NotYet(closed.to_string()),
        };
        wait::until("closed logins", Duration::from_secs(20), probe).await?;
        Ok(())
    }
}

enum Client {
    Http1(http1::SendRequest<String>),
    Http2(http2::SendRequest<String>),
}

impl Client {
    async fn get(&mut self, path: &str, headers: &[(&str, &str)]) -> anyhow::Result<u16> {
        let mut request = Request::get(format!("http://app{path}")).header("host", "app");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(String::new())?;
        let response = match self {
            Self::Http1(sender) => {
                sender.ready().await?;
                sender.send_request(request).await?
            }
            Self::Http2(sender) => sender.send_request(request).await?,
        };
        let status = response.status().as_u16();
        response.into_body().collect().await?;
        Ok(status)
    }
}

#[tokio::test]
async fn login_ends_with_its_request() -> anyhow::Result<()> {
    for protocol in ["protocol: http1", "protocol: http2"] {
        let mut fixture = Fixture::start("", protocol).await?;
        let mut clients = [fixture.connect(false).await?, fixture.connect(true).await?];
        for (headers, status) in [(&[FIRST][..], 401), (&[ANSWER], 200), (&[], 401)] {
            for client in &mut clients {
                ensure!(client.get("/", headers).await? == status, "{protocol} {headers:?}");
            }
            fixture.refuses_strangers().await?;
            // An odd number of requests moves the rotation to the other endpoint.
            fixture.connect(true).await?.get("/", &[]).await?;
        }
        fixture.wait_closed(2).await?;
    }
    Ok(())
}

#[tokio::test]
async fn no_kind_of_request_shares_logins() -> anyhow::Result<()> {
    let mut fixture = Fixture::start("", "").await?;
    for (path, headers, closed) in [
        ("/leg", &[TICKET][..], 1),
        ("/rename", &[("x-login", TICKET.1)], 2),
        ("/rename", &[("x-login", "Basic a"), ("x-login", TICKET.1)], 3),
        ("/", &[TICKET, UPGRADE[0], UPGRADE[1]], 4),
        ("/mirror", &[TICKET], 6),
    ] {
        ensure!(fixture.connect(false).await?.get(path, headers).await? == 200, "{path}");
        fixture.wait_closed(closed).await?;
        fixture.refuses_strangers().await?;
    }
    let mut client = fixture.connect(false).await?;
    for (step, status) in [(FIRST, 401), (ANSWER, 101)] {
        ensure!(client.get("/socket", &[step, UPGRADE[0], UPGRADE[1]]).await? == status);
    }
    Ok(())
}

#[tokio::test]
async fn handshake_belongs_to_one_caller() -> anyhow::Result<()> {
    let mut fixture =
        Fixture::start("trusted_proxies: [127.0.0.1], client_address_from: x_forwarded_for", "")
            .await?;
    let [ann, bob] = ["192.0.2.1", "192.0.2.2"].map(|address| ("x-forwarded-for", address));
    for is_http2 in [false, true] {
        let mut proxy = fixture.connect(is_http2).await?;
        for (path, headers, status) in [
            ("/", &[ann, FIRST][..], 401),
            ("/", &[bob, ANSWER], 401),
            ("/", &[ann], 401),
            ("/", &[ann, ANSWER], 200),
            // Another user may have the same address.
            ("/", &[ann], 401),
            ("/", &[ann, ANSWER], 401),
            ("/refused", &[ann, TICKET], 401),
            ("/", &[ann, ANSWER], 401),
        ] {
            ensure!(proxy.get(path, headers).await? == status, "{path} {headers:?}");
        }
    }
    fixture.wait_closed(4).await
}

#[tokio::test]
async fn idle_handshake_is_closed() -> anyhow::Result<()> {
    let mut fixture = Fixture::start("", "idle_timeout: 100ms").await?;
    let mut client = fixture.connect(false).await?;
    ensure!(client.get("/", &[FIRST]).await? == 401);
    fixture.wait_closed(1).await?;
    ensure!(client.get("/", &[ANSWER]).await? == 401);
    Ok(())
}
