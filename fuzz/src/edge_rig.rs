//! A real edge before an upstream that reads as strictly as anybody, and answers with a number.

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
    Action, Client, Decide, Edge, Forward, Leave, Protocol, Question, Route, Service, Settings,
    Table, Verdict, serve,
};
use tollgate_runtime::drain::Drain;

use crate::http1::{self, Request, Writer};

/// For what has to come, on a busy machine: less than the time that an input may take.
const BOUND: Duration = Duration::from_secs(8);

/// Bytes that are on their way at once, where that is no matter.
pub(crate) const AT_ONCE: usize = 64 * 1024;

/// What is asked after each input, on a connection of its own.
const NEXT: &[u8] = b"GET /next HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";

/// What stands before the number in an answer of the upstream.
pub(crate) const NUMBER: &str = "x-number: ";

/// What an upstream was asked, in this order, or why it could not read it.
type Seen = Vec<Result<Request, &'static str>>;

/// What is kept from input to input: it takes longer to make than most inputs.
pub(crate) struct Rig {
    listener: TcpListener,
    runtime: Runtime,
}

/// What came of an input.
pub(crate) struct Heard {
    /// What its client was answered.
    pub(crate) answers: String,
    /// What the client behind it was answered, who asks for `/next`.
    pub(crate) next: String,
    /// What the upstream was asked by both.
    pub(crate) seen: Seen,
}

impl Rig {
    #[expect(clippy::expect_used, reason = "without connections there is nothing to try")]
    pub(crate) fn new() -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
        Self { listener: listener.expect("a port"), runtime }
    }

    /// Sends `bytes` to a new edge, so many `at_once`, and hears `due` answers, or what comes until
    /// the edge ends the connection. Panics if it does neither.
    #[expect(clippy::expect_used, reason = "a promise")]
    pub(crate) fn hear(&self, bytes: &[u8], at_once: usize, due: usize) -> Heard {
        let heard = async { timeout(BOUND, self.exchange(bytes, at_once, due)).await };
        // With the set go all tasks that the edge has left.
        let heard = LocalSet::new().block_on(&self.runtime, heard);
        heard.expect("the edge neither answers nor ends").expect("connections to the upstream")
    }

    async fn exchange(&self, bytes: &[u8], at_once: usize, due: usize) -> io::Result<Heard> {
        let (connections, seen) = (JoinSet::new(), Rc::default());
        let mut upstream = Upstream { listener: &self.listener, connections, seen };
        let edge = Rc::new(edge_before(self.listener.local_addr()?));
        let asked = ask(Rc::clone(&edge), bytes, at_once, due);
        let answers = upstream.serve_during(asked).await?;
        // Over the same connections to the upstream.
        let asked = ask(Rc::clone(&edge), NEXT, AT_ONCE, usize::MAX);
        let next = upstream.serve_during(asked).await?;
        // It ends them, and the upstream has all that was ever sent.
        drop(edge);
        Ok(Heard { answers, next, seen: upstream.end().await? })
    }
}

/// Lets everybody in.
struct Everybody(Arc<Table>);

impl Decide for Everybody {
    type Snapshot = Arc<Table>;

    fn snapshot(&self) -> Arc<Table> {
        Arc::clone(&self.0)
    }

    async fn decide(&self, _snapshot: &Arc<Table>, _question: &Question<'_>) -> Verdict {
        Verdict::Leave(Leave::default())
    }
}

#[expect(clippy::expect_used, reason = "constants")]
fn edge_before(upstream: SocketAddr) -> Edge<Everybody> {
    let service = Arc::new(Service::new("upstream", [upstream.to_string().into()]));
    // More than an input has.
    let forward = Forward::to(&service, 1 << 20);
    let route = Route { action: Action::Forward(forward), ..Route::default() };
    let path = PathPattern::parse("/*").expect("a pattern");
    let routes = Routes::new(vec![(Match { path, ..Match::default() }, route)]);
    let table = Table { routes: routes.expect("a route"), ..Table::default() };
    let clock = Arc::new(ManualClock::starting_at(Wall::default()));
    Edge::new(Everybody(Arc::new(table)), [7; 16], clock, Rc::new(()))
}

/// Sends `bytes` over a new connection, and gives what comes back.
async fn ask(edge: Rc<Edge<Everybody>>, bytes: &[u8], at_once: usize, due: usize) -> String {
    let (near, far) = duplex(at_once);
    let client = Client { peer: Some(Ipv4Addr::LOCALHOST.into()), port: 80, ..Client::default() };
    let (settings, drain) = (Settings::default(), Drain::new());
    let served = serve(edge, far, client, Some(Protocol::Http1), settings, drain.watch());
    let (heard, ()) = tokio::join!(talk(near, bytes, due), served);
    heard
}

/// Leaves once all is said and `due` answers have begun, or when there is nobody any more.
async fn talk(stream: DuplexStream, bytes: &[u8], due: usize) -> String {
    let (mut reader, mut writer) = split(stream);
    // Whoever is refused early cannot say all of it.
    let mut saying = pin!(async { drop(writer.write_all(bytes).await) });
    let (mut is_said, mut heard) = (false, Vec::<u8>::new());
    let (mut searched, mut answers) = (0, 0);
    while answers < due || !is_said {
        tokio::select! {
            biased;
            () = saying.as_mut(), if !is_said => {
                is_said = true;
            }
            read = reader.read_buf(&mut heard) => {
                if !read.is_ok_and(|read| read > 0) {
                    break;
                }
            }
        }
        while let Some(end) = heard[searched..].windows(4).position(|four| four == b"\r\n\r\n") {
            searched += end + 4;
            answers += usize::from(!heard[..searched].ends_with(b" 100 Continue\r\n\r\n"));
        }
    }
    String::from_utf8_lossy(&heard).into_owned()
}

struct Upstream<'a> {
    listener: &'a TcpListener,
    connections: JoinSet<()>,
    seen: Rc<RefCell<Seen>>,
}

impl Upstream<'_> {
    /// Serves whoever connects until `asked` is over.
    async fn serve_during<T>(&mut self, asked: impl Future<Output = T>) -> io::Result<T> {
        let mut asked = pin!(asked);
        loop {
            tokio::select! {
                biased;
                answer = asked.as_mut() => return Ok(answer),
                accepted = self.listener.accept() => self.serve(accepted?.0),
            }
        }
    }

    fn serve(&mut self, stream: TcpStream) {
        self.connections.spawn_local(answer(stream, Rc::clone(&self.seen)));
    }

    /// All that it was asked, once its clients have ended their connections.
    async fn end(mut self) -> io::Result<Seen> {
        // Connections are taken in their order: behind this one there is none.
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
        Ok(self.seen.take())
    }
}

/// Answers each request with its place among all, and nobody whom it cannot read.
async fn answer(mut stream: TcpStream, seen: Rc<RefCell<Seen>>) {
    let mut bytes = Vec::new();
    loop {
        let read = http1::request(&bytes, Writer::Proxy);
        match read.map(|read| read.map(|(request, rest)| (request, rest.len()))) {
            Ok(None) => {
                if !stream.read_buf(&mut bytes).await.is_ok_and(|read| read > 0) {
                    return;
                }
            }
            Ok(Some((request, left))) => {
                bytes.drain(..bytes.len() - left);
                let number = seen.borrow().len();
                seen.borrow_mut().push(Ok(request));
                let head = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n";
                let answer = format!("{head}{NUMBER}{number}\r\n\r\n");
                if stream.write_all(answer.as_bytes()).await.is_err() {
                    return;
                }
            }
            Err(why) => {
                seen.borrow_mut().push(Err(why));
                return;
            }
        }
    }
}
