//! The edge with failing upstreams: killed, hung, slow or malformed.
//!
//! A client may get an error or a closed connection. It never gets another client's response, and
//! later requests are unaffected.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ::http::Method;
use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Requests of each method that are in flight when their upstream is killed.
const IN_FLIGHT: usize = 24;

/// Enough requests to reach every core's pooled connections.
const FOLLOW_UPS: usize = 8;

/// Methods and paths of requests, in the order in which they came.
type RequestLog = Arc<Mutex<Vec<String>>>;

/// An upstream that does with each connection what its test says. Dropped, it is killed.
struct Upstream {
    address: SocketAddr,
    serving: JoinSet<()>,
    _port: HeldPort,
}

impl Upstream {
    async fn start<S>(serve: impl Fn(TcpStream) -> S + Send + 'static) -> anyhow::Result<Self>
    where
        S: Future<Output = ()> + Send + 'static,
    {
        let port = HeldPort::any()?;
        let address = port.address()?;
        let listener = TcpListener::bind(address).await?;
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            // Owned by this task, so that they end with it.
            let mut connections = JoinSet::new();
            while let Ok((stream, _peer)) = listener.accept().await {
                connections.spawn(serve(stream));
            }
        });
        Ok(Self { address, serving, _port: port })
    }

    /// An upstream that records requests and echoes each once released.
    async fn held(may_respond: watch::Receiver<bool>) -> anyhow::Result<(Self, RequestLog)> {
        let seen = RequestLog::default();
        let noted = Arc::clone(&seen);
        let upstream = Self::start(move |mut stream| {
            let (noted, mut may_respond) = (Arc::clone(&noted), may_respond.clone());
            async move {
                while let Some(request) = read_request(&mut stream).await {
                    noted.lock().push(request.clone());
                    let _ = may_respond.wait_for(|may_respond| *may_respond).await;
                    let _ = respond(&mut stream, &request).await;
                }
            }
        });
        Ok((upstream.await?, seen))
    }
}

/// A node that sends `/NAME/*` to the service of that name, with this response timeout.
async fn node(services: &[(&str, &[SocketAddr])], timeout: &str) -> anyhow::Result<Tollgate> {
    let (mut upstreams, mut routes) = ("upstreams:\n".to_owned(), "routes:\n".to_owned());
    for (name, endpoints) in services {
        let endpoints: Vec<_> = endpoints.iter().map(SocketAddr::to_string).collect();
        let upstream = format!("{{endpoints: {endpoints:?}, timeout: {timeout}}}");
        upstreams.push_str(&format!("  {name}: {upstream}\n"));
        let leads = format!("auth: none, upstream: {{service: {name}}}");
        routes.push_str(&format!("  - {{id: {name}, match: {{path: /{name}/*}}, {leads}}}\n"));
    }
    Tollgate::builder().edge("").sections(&(upstreams + &routes)).start().await
}

/// Method and path of the next request, which has no body.
async fn read_request(stream: &mut TcpStream) -> Option<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if stream.read_buf(&mut head).await.ok()? == 0 {
            return None;
        }
    }
    let head = String::from_utf8(head).ok()?;
    Some(head.lines().next()?.trim_end_matches(" HTTP/1.1").to_owned())
}

/// Writes a valid response.
async fn respond(stream: &mut TcpStream, text: &str) -> io::Result<()> {
    let length = text.len();
    let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{text}");
    stream.write_all(response.as_bytes()).await
}

/// Sends a request and expects its echo.
async fn expect_echo(edge: SocketAddr, method: Method, path: &str) -> anyhow::Result<()> {
    let request = format!("{method} {path}");
    let response = http::send(edge, method, path, &[], "".into()).await?;
    ensure!(response.status == 200 && response.text() == request, "{request}: {response:?}");
    Ok(())
}

#[tokio::test]
async fn killed_upstream_retries_only_idempotent_requests() -> anyhow::Result<()> {
    let (_never, may_never) = watch::channel(false);
    let (killed, lost) = Upstream::held(may_never).await?;
    let (release, may_respond) = watch::channel(false);
    let (other, served) = Upstream::held(may_respond).await?;
    let node = node(&[("any", &[killed.address, other.address])], "15s").await?;
    let edge = node.edge_addr()?;
    let mut clients = JoinSet::new();
    for method in [Method::GET, Method::POST] {
        for number in 0..IN_FLIGHT {
            let (method, path) = (method.clone(), format!("/any/{number}"));
            clients.spawn(async move {
                let request = format!("{method} {path}");
                (request, http::send(edge, method, &path, &[], "".into()).await)
            });
        }
    }
    wait::until("all requests", TIMEOUT, async || match lost.lock().len() + served.lock().len() {
        received if received == 2 * IN_FLIGHT => Probe::Ready(()),
        received => Probe::NotYet(format!("{received} arrived")),
    })
    .await?;
    drop(killed.serving);
    release.send(true)?;
    let lost = lost.lock().clone();
    for method in ["GET", "POST"] {
        ensure!(lost.iter().any(|request| request.starts_with(method)), "no {method} in {lost:?}");
    }
    while let Some(ended) = clients.join_next().await {
        let (request, response) = ended?;
        let response = response?;
        if request.starts_with("POST") && lost.contains(&request) {
            ensure!(response.status == 502, "{request}: {response:?}");
            ensure!(!served.lock().contains(&request), "{request} was sent twice");
        } else {
            ensure!(
                response.status == 200 && response.text() == request,
                "{request}: {response:?}"
            );
        }
    }
    for number in 0..FOLLOW_UPS {
        expect_echo(edge, Method::POST, &format!("/any/after/{number}")).await?;
    }
    Ok(())
}

/// A late response reaches no client.
#[tokio::test]
async fn hung_upstream_returns_504_until_recovery() -> anyhow::Result<()> {
    let (release, may_respond) = watch::channel(false);
    let (hung, _seen) = Upstream::held(may_respond).await?;
    let node = node(&[("hung", &[hung.address])], "300ms").await?;
    let edge = node.edge_addr()?;
    for method in [Method::GET, Method::POST] {
        let late = http::send(edge, method, "/hung/late", &[], "".into()).await?;
        ensure!(late.status == 504, "{late:?}");
    }
    release.send(true)?;
    for number in 0..FOLLOW_UPS {
        expect_echo(edge, Method::POST, &format!("/hung/{number}")).await?;
    }
    Ok(())
}

/// Reads until the expected text arrives.
async fn read_until(stream: &mut TcpStream, expected: &str) -> anyhow::Result<()> {
    let mut all = Vec::new();
    let coming = async {
        while !String::from_utf8_lossy(&all).contains(expected) {
            ensure!(stream.read_buf(&mut all).await? > 0, "the connection ended");
        }
        anyhow::Ok(())
    };
    let result = tokio::time::timeout(TIMEOUT, coming).await;
    let result = result.context("it did not come in time").flatten();
    result.with_context(|| format!("{expected:?} in {:?}", String::from_utf8_lossy(&all)))
}

/// Server-sent events, in each way in which a body may be framed. The next one is sent once the
/// last one has arrived, so a proxy that collects them would wait forever.
#[tokio::test]
async fn server_sent_events_stream_unbuffered() -> anyhow::Result<()> {
    let events = TcpListener::bind("127.0.0.1:0").await?;
    // Connections stay in the backlog and are never accepted.
    let hung = TcpListener::bind("127.0.0.1:0").await?;
    let [of_events, of_hung] = [events.local_addr()?, hung.local_addr()?];
    let node = node(&[("events", &[of_events]), ("hung", &[of_hung])], "300ms").await?;
    let edge = node.edge_addr()?;
    for framing in ["transfer-encoding: chunked", "content-length: 24", "connection: close"] {
        let mut client = TcpStream::connect(edge).await?;
        client.write_all(b"GET /events/all HTTP/1.1\r\nhost: a\r\n\r\n").await?;
        let (mut upstream, _edge) = tokio::time::timeout(TIMEOUT, events.accept()).await??;
        read_request(&mut upstream).await.context("no request")?;
        let head = format!("HTTP/1.1 200 OK\r\n{framing}\r\n\r\n");
        upstream.write_all(head.as_bytes()).await?;
        read_until(&mut client, "\r\n\r\n").await?;
        for event in ["data: 1\n\n", "data: 2\n\n"] {
            let is_chunk = framing.ends_with("chunked");
            let sent = if is_chunk { format!("9\r\n{event}\r\n") } else { event.to_owned() };
            upstream.write_all(sent.as_bytes()).await?;
            read_until(&mut client, event).await?;
            // By then the response timeout has passed.
            let late = http::get(edge, "/hung/", &[]).await?;
            ensure!(late.status == 504, "{late:?}");
        }
        drop(client);
        let result = tokio::time::timeout(TIMEOUT, upstream.read(&mut [0])).await;
        let result = result.with_context(|| format!("{framing}: nobody listens any more"))?;
        ensure!(!matches!(result, Ok(1..)), "{result:?}");
    }
    Ok(())
}

/// A raw upstream response, and the client's status: `None` if its connection closes.
const MALFORMED: &[(&str, Option<u16>)] = &[
    ("HTTP/1.1 200 OK\r\ncontent-length: 6\r\ncontent-length: 7\r\n\r\nstolen!", Some(502)),
    ("HTTP/1.1 200 OK\r\ncontent-length: 6, 7\r\n\r\nstolen!", Some(502)),
    ("HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\nstolen", Some(502)),
    (
        "HTTP/1.1 200 OK\r\ncontent-length: 6\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\nstolen",
        Some(502),
    ),
    ("HTTP/1.1 200 OK\r\nx y: 1\r\ncontent-length: 6\r\n\r\nstolen", Some(502)),
    ("HTTP/1.1 2 OK\r\ncontent-length: 6\r\n\r\nstolen", Some(502)),
    ("\0\x01\x16 no HTTP at all\r\n\r\n", Some(502)),
    ("", Some(502)),
    // An unrequested protocol upgrade.
    (
        "HTTP/1.1 101 Switching Protocols\r\nupgrade: x\r\nconnection: upgrade\r\n\r\nstolen",
        Some(502),
    ),
    // Less than was promised.
    ("HTTP/1.1 200 OK\r\ncontent-length: 60\r\n\r\nhello", None),
    ("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n5\r\nhello\r\n", None),
    ("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nso many\r\nhello\r\n0\r\n\r\n", None),
    // More than was promised.
    (
        "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello\
         HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\nstolen",
        Some(200),
    ),
    (
        "HTTP/1.1 204 No Content\r\n\r\nHTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\nstolen",
        Some(204),
    ),
];

/// The answer; nothing if the connection ended before it did.
async fn try_send(
    edge: SocketAddr,
    method: Method,
    path: &str,
) -> anyhow::Result<Option<HttpResponse>> {
    match http::send(edge, method, path, &[], "".into()).await {
        Ok(response) => Ok(Some(response)),
        // A timeout is not a closed connection.
        Err(error) if format!("{error:#}").contains("no answer in") => Err(error),
        Err(_) => Ok(None),
    }
}

#[tokio::test]
async fn malformed_upstream_never_leaks_responses() -> anyhow::Result<()> {
    let upstream = Upstream::start(|mut stream| async move {
        while let Some(request) = read_request(&mut stream).await {
            let number = request.split_once("/lie/").and_then(|(_, number)| number.parse().ok());
            let Some((raw, expected)) = number.and_then(|number: usize| MALFORMED.get(number))
            else {
                let _ = respond(&mut stream, &request).await;
                continue;
            };
            let _ = stream.write_all(raw.as_bytes()).await;
            // Other connections stay open, in case the edge reuses them.
            if expected.is_none() || raw.is_empty() {
                return;
            }
        }
    });
    let upstream = upstream.await?;
    let node = node(&[("any", &[upstream.address])], "15s").await?;
    let edge = node.edge_addr()?;
    for (number, (raw, expected)) in MALFORMED.iter().enumerate() {
        for method in [Method::GET, Method::POST] {
            let result = try_send(edge, method, &format!("/any/lie/{number}")).await?;
            let status = result.as_ref().map(|response| response.status.as_u16());
            ensure!(status == *expected, "{raw:?}: {result:?}");
            ensure!(!result.is_some_and(|result| result.text().contains("stolen")), "{raw:?}");
            for next in 0..FOLLOW_UPS {
                let right = expect_echo(edge, Method::POST, &format!("/any/{number}/{next}")).await;
                right.with_context(|| format!("after {raw:?}"))?;
            }
        }
    }
    Ok(())
}
