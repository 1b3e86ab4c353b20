//! A real edge in front of a strict upstream that numbers its responses.

use std::cell::RefCell;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::timeout;
use tollgate_core::route::{Match, PathPattern, Routes};
use tollgate_core::time::{ManualClock, Wall};
use tollgate_edge::{
    Action, Allowed, Decide, DecisionRequest, Downstream, Edge, EdgeVerdict, Forward, Protocol,
    Route, RouteTable, Service, Settings, serve,
};
use tollgate_runtime::drain::Drain;

use crate::http1::{self, Request, Sender};

/// Long enough for a busy machine, and below the fuzzer's per-input timeout.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The buffer size when chunking does not matter.
pub(crate) const CHUNK_SIZE: usize = 64 * 1024;

/// Sent after each input, on a connection of its own.
const NEXT: &[u8] = b"GET /next HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";

/// Precedes the number in an upstream response.
pub(crate) const SEQUENCE_HEADER: &str = "x-number: ";

/// The upstream's requests and parse errors, in order.
type UpstreamLog = Vec<Result<Request, &'static str>>;

/// State reused across inputs, because it takes longer to create than most take to run.
pub(crate) struct Fixture {
    listener: TcpListener,
    runtime: Runtime,
}

/// The result of one input.
pub(crate) struct Transcript {
    /// The responses to its client.
    pub(crate) responses: String,
    /// The response to the following client's `/next`.
    pub(crate) next: String,
    /// The upstream's requests from both.
    pub(crate) received: UpstreamLog,
}

impl Fixture {
    #[expect(clippy::expect_used, reason = "without connections there is nothing to try")]
    pub(crate) fn new() -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
        Self { listener: listener.expect("a port"), runtime }
    }

    /// Sends `bytes` to a new edge in chunks, and reads the expected number of responses or until
    /// the edge closes. Panics if neither happens.
    #[expect(clippy::expect_used, reason = "a promise")]
    pub(crate) fn run(&self, bytes: &[u8], chunk_size: usize, expected: usize) -> Transcript {
        let output = async { timeout(TIMEOUT, self.exchange(bytes, chunk_size, expected)).await };
        // Dropping the set cancels the edge's remaining tasks.
        let output = LocalSet::new().block_on(&self.runtime, output);
        output.expect("the edge neither answers nor ends").expect("connections to the upstream")
    }

    async fn exchange(
        &self,
        bytes: &[u8],
        chunk_size: usize,
        expected: usize,
    ) -> io::Result<Transcript> {
        let (connections, received) = (JoinSet::new(), Rc::default());
        let mut upstream = Upstream { listener: &self.listener, connections, received };
        let edge = Rc::new(edge_for(self.listener.local_addr()?));
        let client = send(Rc::clone(&edge), bytes, chunk_size, expected);
        let responses = upstream.serve_during(client).await?;
        // Over the same connections to the upstream.
        let client = send(Rc::clone(&edge), NEXT, CHUNK_SIZE, usize::MAX);
        let next = upstream.serve_during(client).await?;
        // Closes them, so the upstream has everything that was sent.
        drop(edge);
        Ok(Transcript { responses, next, received: upstream.finish().await? })
    }
}

/// Allows every request.
struct AllowAll(Arc<RouteTable>);

impl Decide for AllowAll {
    type Snapshot = Arc<RouteTable>;

    fn snapshot(&self) -> Arc<RouteTable> {
        Arc::clone(&self.0)
    }

    async fn decide(
        &self,
        _snapshot: &Arc<RouteTable>,
        _request: &DecisionRequest<'_>,
    ) -> EdgeVerdict {
        EdgeVerdict::Allowed(Allowed::default())
    }
}

#[expect(clippy::expect_used, reason = "constants")]
fn edge_for(upstream: SocketAddr) -> Edge<AllowAll> {
    let service = Arc::new(Service::new("upstream", [upstream.to_string().into()]));
    // More than an input has.
    let forward = Forward::new(&service, 1 << 20);
    let route = Route { action: Action::Forward(forward), ..Route::default() };
    let path = PathPattern::parse("/*").expect("a pattern");
    let routes = Routes::new(vec![(Match { path, ..Match::default() }, route)]);
    let table = RouteTable { routes: routes.expect("a route"), ..RouteTable::default() };
    let clock = Arc::new(ManualClock::starting_at(Wall::default()));
    Edge::new(
        AllowAll(Arc::new(table)),
        tollgate_edge::EdgePools::default(),
        [7; 16],
        clock,
        Rc::new(()),
    )
}

/// Sends `bytes` over a new connection, and gives what comes back.
async fn send(
    edge: Rc<Edge<AllowAll>>,
    bytes: &[u8],
    chunk_size: usize,
    expected: usize,
) -> String {
    let (near, far) = duplex(chunk_size);
    let client =
        Downstream { peer: Some(Ipv4Addr::LOCALHOST.into()), port: 80, ..Downstream::default() };
    let (settings, drain) = (Settings::default(), Drain::new());
    let served = serve(edge, far, client, Some(Protocol::Http1), &settings, drain.watch());
    let (output, ()) = tokio::join!(drive_client(near, bytes, expected), served);
    output
}

/// Returns once all is written and the expected responses have started, or on close.
async fn drive_client(stream: DuplexStream, bytes: &[u8], expected: usize) -> String {
    let (mut reader, mut writer) = split(stream);
    // The write may fail after an early refusal.
    let mut writing = pin!(async { drop(writer.write_all(bytes).await) });
    let (mut is_written, mut output) = (false, Vec::<u8>::new());
    let (mut searched, mut responses) = (0, 0);
    while responses < expected || !is_written {
        tokio::select! {
            biased;
            () = writing.as_mut(), if !is_written => {
                is_written = true;
            }
            read = reader.read_buf(&mut output) => {
                if !read.is_ok_and(|read| read > 0) {
                    break;
                }
            }
        }
        while let Some(end) = output[searched..].windows(4).position(|four| four == b"\r\n\r\n") {
            searched += end + 4;
            responses += usize::from(!output[..searched].ends_with(b" 100 Continue\r\n\r\n"));
        }
    }
    String::from_utf8_lossy(&output).into_owned()
}

struct Upstream<'a> {
    listener: &'a TcpListener,
    connections: JoinSet<()>,
    received: Rc<RefCell<UpstreamLog>>,
}

impl Upstream<'_> {
    /// Serves connections until the future completes.
    async fn serve_during<T>(&mut self, client: impl Future<Output = T>) -> io::Result<T> {
        let mut client = pin!(client);
        loop {
            tokio::select! {
                biased;
                response = client.as_mut() => return Ok(response),
                accepted = self.listener.accept() => self.serve(accepted?.0),
            }
        }
    }

    fn serve(&mut self, stream: TcpStream) {
        self.connections.spawn_local(respond(stream, Rc::clone(&self.received)));
    }

    /// Returns all requests once the clients have disconnected.
    async fn finish(mut self) -> io::Result<UpstreamLog> {
        // Connections are accepted in order, so this sentinel is the last.
        let last = TcpStream::connect(self.listener.local_addr()?).await?;
        let last = last.local_addr()?;
        loop {
            let (stream, from) = self.listener.accept().await?;
            if from == last {
                break;
            }
            self.serve(stream);
        }
        while self.connections.join_next().await.is_some() {}
        Ok(self.received.take())
    }
}

/// Responds to each request with its sequence number; closes on a parse error.
async fn respond(mut stream: TcpStream, received: Rc<RefCell<UpstreamLog>>) {
    let mut bytes = Vec::new();
    loop {
        let read = http1::request(&bytes, Sender::Proxy);
        match read.map(|read| read.map(|(request, rest)| (request, rest.len()))) {
            Ok(None) => {
                if !stream.read_buf(&mut bytes).await.is_ok_and(|read| read > 0) {
                    return;
                }
            }
            Ok(Some((request, left))) => {
                bytes.drain(..bytes.len() - left);
                let number = received.borrow().len();
                received.borrow_mut().push(Ok(request));
                let head = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n";
                let response = format!("{head}{SEQUENCE_HEADER}{number}\r\n\r\n");
                if stream.write_all(response.as_bytes()).await.is_err() {
                    return;
                }
            }
            Err(why) => {
                received.borrow_mut().push(Err(why));
                return;
            }
        }
    }
}
