//! An edge of one core, before an upstream, with everybody let in.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Response};
use parking_lot::{Condvar, Mutex};
use socket2::{Domain, Socket, Type};
use tollgate_core::names::Names;
use tollgate_core::route::{Match, PathPattern, Routes};
use tollgate_runtime::clock::SystemClock;
use tollgate_runtime::connections::{Connection, Evicts};
use tollgate_runtime::cores::{BoxServe, Cores, Options, Serve};
use tollgate_runtime::drain::{Drain, Draining};
use tollgate_runtime::listen;
use tollgate_runtime::stream::{Peer, Stream};

use super::upstream::Upstream;
use crate::framing::Patience;
use crate::*;

/// How long a client waits for something that has to come.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// A tick of a client's patience, so that tests need not wait for minutes.
const TICK: Duration = Duration::from_millis(50);

/// Lets everybody in, but for a path `/denied`.
#[derive(Clone)]
pub(super) struct Everybody(pub(super) Arc<Table>);

impl Decide for Everybody {
    type Snapshot = Arc<Table>;

    fn snapshot(&self) -> Arc<Table> {
        Arc::clone(&self.0)
    }

    async fn decide(&self, _snapshot: &Arc<Table>, question: &Question<'_>) -> Verdict {
        if question.target.starts_with("/denied") {
            let mut response = Response::new(Bytes::from("{}"));
            *response.status_mut() = http::StatusCode::TOO_MANY_REQUESTS;
            return Verdict::Denied { response, reason: "limit" };
        }
        let client = question.client.map(|client| client.to_string()).unwrap_or_default();
        Verdict::Leave(Leave {
            reserved: Arc::new(Names::of(["x-secret"])),
            remove: vec!["x-hidden".parse().unwrap()],
            set: vec![("x-user-id".parse().unwrap(), HeaderValue::from_str(&client).unwrap())],
            hidden_parameters: vec!["api_key".to_owned()],
            told: vec![("ratelimit".parse().unwrap(), HeaderValue::from_static("r=1"))],
            is_personal: true,
            ..Leave::default()
        })
    }
}

struct ServeEdge {
    edge: Rc<Edge<Everybody>>,
    /// What holds for all clients.
    client: Client,
    agreed: Option<Protocol>,
    settings: Settings,
    draining: Draining,
}

impl Serve for ServeEdge {
    fn connection(
        &self,
        stream: Stream,
        peer: Peer,
        _: Connection,
    ) -> impl Future<Output = ()> + 'static {
        let peer = match peer {
            Peer::Address(address) => Some(address.ip()),
            Peer::Local => None,
        };
        let client = Client { peer, port: 8000, ..self.client.clone() };
        serve(
            Rc::clone(&self.edge),
            stream,
            client,
            self.agreed,
            self.settings,
            self.draining.clone(),
        )
    }
}

/// What was told of requests that are over.
#[derive(Clone, Default)]
pub(super) struct Records(Arc<(Mutex<Vec<Record>>, Condvar)>);

impl Watch for Records {
    fn ended(&self, record: &Record) {
        self.0.0.lock().push(record.clone());
        self.0.1.notify_all();
    }
}

impl Records {
    /// All since the last time, once there are so many: a client may have its answer before.
    pub(super) fn take(&self, count: usize) -> Vec<Record> {
        let mut records = self.0.0.lock();
        self.0.1.wait_while_for(&mut records, |records| records.len() < count, WAIT_MAX);
        std::mem::take(&mut *records)
    }
}

pub(super) struct World {
    pub(super) upstream: Upstream,
    pub(super) records: Records,
    address: SocketAddr,
    drain: Drain,
    _closed: Socket,
}

impl World {
    /// An edge that forwards all of `routes`, each a path and the target at the upstream, if it has one.
    pub(super) fn with(routes: &[(&str, &str, &[&str])], proxies: &[&str]) -> Self {
        let route = |service: &Arc<Service>, (path, target, methods): &(&str, &str, &[&str])| {
            let path = PathPattern::parse(path).unwrap();
            let target = (!target.is_empty()).then(|| Target::parse(target, &path).unwrap());
            let action = Action::Forward(Forward { target, ..forward(service) });
            let methods = methods.iter().map(|method| (*method).into()).collect();
            let route = Route { id: "r".into(), action, ..Route::default() };
            (Match { path, methods, ..Match::default() }, route)
        };
        Self::made(|service| routes.iter().map(|one| route(service, one)).collect(), proxies)
    }

    /// An edge with the routes that `routes` makes for its upstream.
    pub(super) fn made(
        routes: impl FnOnce(&Arc<Service>) -> Vec<(Match, Route)>,
        proxies: &[&str],
    ) -> Self {
        Self::of(|service| of_routes(routes(service), proxies))
    }

    /// An edge with the table that `table` makes for its upstream.
    pub(super) fn of(table: impl FnOnce(&Arc<Service>) -> Table) -> Self {
        let patience = Patience { tick: TICK, head: 2, idle: 6, body: 3 };
        let settings = Settings { patience, ..Settings::default() };
        Self::served(None, settings, Client::default(), table)
    }

    /// An edge that forwards everything, with what `client` says of its address.
    pub(super) fn at(client: Client, proxies: &[&str]) -> Self {
        let table = |service: &Arc<Service>| of_routes(everything(service), proxies);
        Self::served(None, Settings::default(), client, table)
    }

    /// The same with other routes.
    pub(super) fn routed(
        client: Client,
        routes: impl FnOnce(&Arc<Service>) -> Vec<(Match, Route)>,
    ) -> Self {
        let table = |service: &Arc<Service>| of_routes(routes(service), &[]);
        Self::served(None, Settings::default(), client, table)
    }

    /// An edge that forwards everything, and whose clients have agreed upon HTTP/2.
    pub(super) fn http2(settings: Settings) -> Self {
        Self::agreed(Some(Protocol::Http2), settings)
    }

    /// An edge that forwards everything, and whose clients have agreed upon a protocol, or upon none.
    pub(super) fn agreed(protocol: Option<Protocol>, settings: Settings) -> Self {
        Self::served(protocol, settings, Client::default(), |service| {
            of_routes(everything(service), &[])
        })
    }

    fn served(
        agreed: Option<Protocol>,
        settings: Settings,
        client: Client,
        table: impl FnOnce(&Arc<Service>) -> Table,
    ) -> Self {
        let (upstream, there) = Upstream::start();
        // The first one takes no connections: there is always another endpoint to go to.
        let held = held_port();
        let closed = held.local_addr().unwrap().as_socket().unwrap();
        let endpoints = [closed, there].map(|address| address.to_string().into());
        let mut service = Service::new("echo", endpoints);
        (service.balance, service.answer_max) = (Balance::RoundRobin, WAIT_MAX);
        let service = Arc::new(service);
        let table = table(&service);
        let table = Arc::new(Table { services: vec![service], ..table });
        let records = Records::default();
        let (address, drain) = start(agreed, settings, client, table, &records);
        Self { upstream, records, address, drain, _closed: held }
    }

    pub(super) fn new() -> Self {
        Self::with(&[("/*", "", &[])], &[])
    }

    pub(super) fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
        stream
    }

    /// What comes back until the connection ends.
    pub(super) fn ask(&self, bytes: &[u8]) -> String {
        let mut stream = self.connect();
        // Whoever is refused early may not take the rest.
        let _ = stream.write_all(bytes);
        rest(&mut stream)
    }

    /// Asks for a path, with further header lines.
    pub(super) fn get(&self, target: &str, lines: &str) -> String {
        self.ask(
            format!("GET {target} HTTP/1.1\r\nhost: shop\r\n{lines}connection: close\r\n\r\n")
                .as_bytes(),
        )
    }
}

/// A port that takes no connections, and that no other test gets: its upstream would see requests of this one.
fn held_port() -> Socket {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
    socket
}

/// Starts an edge of one core that lets everybody in.
pub(super) fn start(
    agreed: Option<Protocol>,
    settings: Settings,
    client: Client,
    table: Arc<Table>,
    records: &Records,
) -> (SocketAddr, Drain) {
    let watch = records.clone();
    let drain = Drain::new();
    let draining = drain.watch();
    let evicts = Evicts::Idle;
    let options =
        Options { name: "core", count: 1, connections_max: 1_000, evicts, drain_max: WAIT_MAX };
    let cores = Cores::start(options, move |core| {
        BoxServe::new(ServeEdge {
            edge: Rc::new(Edge::new(
                Everybody(Arc::clone(&table)),
                [core as u8; 16],
                Arc::new(SystemClock::start()),
                Rc::new(watch.clone()),
            )),
            client: client.clone(),
            agreed,
            settings,
            draining: draining.clone(),
        })
    });
    let (cores, listener) = (cores.unwrap(), listen::tcp("127.0.0.1:0".parse().unwrap()));
    let (listener, draining) = (listener.unwrap(), drain.watch());
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.unwrap().block_on(cores.acceptor().accept(listener.into(), draining)).unwrap();
        cores.join();
    });
    (address, drain)
}

/// A table of these routes, with proxies before the edge.
fn of_routes(routes: Vec<(Match, Route)>, proxies: &[&str]) -> Table {
    let trusted = proxies.iter().map(|proxy| proxy.parse().unwrap()).collect();
    let proxies = Proxies { trusted, ..Proxies::default() };
    Table { routes: Routes::new(routes).unwrap(), proxies, ..Table::default() }
}

fn everything(service: &Arc<Service>) -> Vec<(Match, Route)> {
    let path = PathPattern::parse("/*").unwrap();
    let action = Action::Forward(forward(service));
    vec![(Match { path, ..Match::default() }, Route { action, ..Route::default() })]
}

/// What is forwarded as it came.
pub(super) fn forward(service: &Arc<Service>) -> Forward {
    Forward::to(service, 1_000)
}

impl Drop for World {
    fn drop(&mut self) {
        self.drain.start();
    }
}

/// What comes until the connection ends.
pub(super) fn rest(stream: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

/// The status of an answer.
pub(super) fn status(answer: &str) -> u16 {
    let status = answer.strip_prefix("HTTP/1.").and_then(|rest| rest.get(2..5));
    status.and_then(|status| status.parse().ok()).unwrap_or(0)
}
