//! A single-core edge in front of an echo upstream, allowing every request.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Response};
use parking_lot::{Condvar, Mutex};
use socket2::{Domain, Socket, Type};
use tollgate_core::name_set::NameSet;
use tollgate_core::route::{Match, PathPattern, Routes};
use tollgate_runtime::clock::SystemClock;
use tollgate_runtime::connections::{Connection, EvictionPolicy};
use tollgate_runtime::cores::{BoxServe, Cores, Options, Serve};
use tollgate_runtime::drain::{Drain, DrainSignal};
use tollgate_runtime::listen;
use tollgate_runtime::stream::{Peer, Stream};

use super::echo_upstream::EchoUpstream;
use crate::framing::ReadTimeouts;
use crate::*;

/// How long a client waits for something that has to come.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// A short timeout tick, so that tests need not wait for minutes.
const TICK: Duration = Duration::from_millis(50);

/// Allows everything except `/denied`.
#[derive(Clone)]
pub(super) struct AllowAll(pub(super) Arc<RouteTable>);

impl Decide for AllowAll {
    type Snapshot = Arc<RouteTable>;

    fn snapshot(&self) -> Arc<RouteTable> {
        Arc::clone(&self.0)
    }

    async fn decide(
        &self,
        _snapshot: &Arc<RouteTable>,
        request: &DecisionRequest<'_>,
    ) -> EdgeVerdict {
        if request.target.starts_with("/denied") {
            let mut response = Response::new(Bytes::from("{}"));
            *response.status_mut() = http::StatusCode::TOO_MANY_REQUESTS;
            return EdgeVerdict::Denied { response, reason: "limit", subject: None, logged: None };
        }
        let client = request.client.map(|client| client.to_string()).unwrap_or_default();
        EdgeVerdict::Allowed(Allowed {
            reserved: Arc::new(NameSet::new(["x-secret"])),
            remove: vec!["x-hidden".parse().unwrap()],
            set: vec![(
                "x-user-id".parse().unwrap(),
                HeaderValue::from_bytes(client.as_bytes()).unwrap(),
            )],
            stripped_parameters: vec!["api_key".to_owned()],
            limit_headers: vec![("ratelimit".parse().unwrap(), HeaderValue::from_static("r=1"))],
            is_private: true,
            ..Allowed::default()
        })
    }
}

struct ServeEdge {
    edge: Rc<Edge<AllowAll>>,
    /// Properties common to all clients.
    client: Downstream,
    agreed: Option<Protocol>,
    settings: Settings,
    draining: DrainSignal,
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
        let client = Downstream { peer, port: 8000, ..self.client.clone() };
        let (edge, draining) = (Rc::clone(&self.edge), self.draining.clone());
        let (agreed, settings) = (self.agreed, self.settings);
        async move { serve(edge, stream, client, agreed, &settings, draining).await }
    }
}

/// Records of finished requests.
#[derive(Clone, Default)]
pub(super) struct Records(Arc<(Mutex<Vec<AccessRecord>>, Condvar)>);

impl RequestObserver for Records {
    fn on_complete(&self, record: &AccessRecord) {
        self.0.0.lock().push(record.clone());
        self.0.1.notify_all();
    }
}

impl Records {
    /// Takes the records once there are `count`; a response can arrive before its record.
    pub(super) fn take(&self, count: usize) -> Vec<AccessRecord> {
        let mut records = self.0.0.lock();
        self.0.1.wait_while_for(&mut records, |records| records.len() < count, WAIT_MAX);
        std::mem::take(&mut *records)
    }
}

pub(super) struct Fixture {
    pub(super) upstream: EchoUpstream,
    pub(super) records: Records,
    address: SocketAddr,
    drain: Drain,
    _closed: Socket,
}

impl Fixture {
    /// An edge that forwards all of `routes`, each a path and the target at the upstream, if it has
    /// one.
    pub(super) fn with(routes: &[(&str, &str, &[&str])], proxies: &[&str]) -> Self {
        let route = |service: &Arc<Service>, (path, target, methods): &(&str, &str, &[&str])| {
            let path = PathPattern::parse(path).unwrap();
            let target = (!target.is_empty()).then(|| Rewrite::parse(target, &path).unwrap());
            let action = Action::Forward(Forward { target, ..forward(service) });
            let methods = methods.iter().map(|method| (*method).into()).collect();
            let route = Route { id: "r".into(), action, ..Route::default() };
            (Match { path, methods, ..Match::default() }, route)
        };
        Self::with_routes(|service| routes.iter().map(|one| route(service, one)).collect(), proxies)
    }

    /// An edge with the routes that `routes` makes for its upstream.
    pub(super) fn with_routes(
        routes: impl FnOnce(&Arc<Service>) -> Vec<(Match, Route)>,
        proxies: &[&str],
    ) -> Self {
        Self::with_table(|service| route_table(routes(service), proxies))
    }

    /// An edge with the table that `table` makes for its upstream.
    pub(super) fn with_table(table: impl FnOnce(&Arc<Service>) -> RouteTable) -> Self {
        let timeouts = ReadTimeouts { tick: TICK, head: 2, idle: 6, body: 3 };
        let settings = Settings { timeouts, ..Settings::default() };
        Self::build(None, settings, Downstream::default(), table)
    }

    /// An edge that forwards everything, with the listener properties of `client`.
    pub(super) fn with_downstream(client: Downstream, proxies: &[&str]) -> Self {
        let table = |service: &Arc<Service>| route_table(catch_all(service), proxies);
        Self::build(None, Settings::default(), client, table)
    }

    /// Like `with_downstream`, with other routes.
    pub(super) fn with_downstream_routes(
        client: Downstream,
        routes: impl FnOnce(&Arc<Service>) -> Vec<(Match, Route)>,
    ) -> Self {
        let table = |service: &Arc<Service>| route_table(routes(service), &[]);
        Self::build(None, Settings::default(), client, table)
    }

    /// An edge that forwards everything, with HTTP/2 negotiated.
    pub(super) fn http2(settings: Settings) -> Self {
        Self::with_protocol(Some(Protocol::Http2), settings)
    }

    /// An edge that forwards everything, with this negotiated protocol, if any.
    pub(super) fn with_protocol(protocol: Option<Protocol>, settings: Settings) -> Self {
        Self::build(protocol, settings, Downstream::default(), |service| {
            route_table(catch_all(service), &[])
        })
    }

    fn build(
        agreed: Option<Protocol>,
        settings: Settings,
        client: Downstream,
        table: impl FnOnce(&Arc<Service>) -> RouteTable,
    ) -> Self {
        let (upstream, there) = EchoUpstream::start();
        // The first one takes no connections: there is always another endpoint to go to.
        let held = held_port();
        let closed = held.local_addr().unwrap().as_socket().unwrap();
        let endpoints = [closed, there].map(|address| address.to_string().into());
        let mut service = Service::new("echo", endpoints);
        (service.balance, service.response_timeout) = (Balance::RoundRobin, WAIT_MAX);
        let service = Arc::new(service);
        let table = table(&service);
        let table = Arc::new(RouteTable { services: vec![service], ..table });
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

    /// Sends raw bytes and reads until the connection closes.
    pub(super) fn send(&self, bytes: &[u8]) -> String {
        let mut stream = self.connect();
        // The write may fail after an early refusal.
        let _ = stream.write_all(bytes);
        read_to_end(&mut stream)
    }

    /// Sends a `GET` with extra header lines.
    pub(super) fn get(&self, target: &str, lines: &str) -> String {
        self.send(
            format!("GET {target} HTTP/1.1\r\nhost: shop\r\n{lines}connection: close\r\n\r\n")
                .as_bytes(),
        )
    }
}

/// A port that takes no connections, and that no other test gets: its upstream would see requests
/// of this one.
fn held_port() -> Socket {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
    socket
}

/// Starts an edge of one core that lets everybody in.
pub(super) fn start(
    agreed: Option<Protocol>,
    settings: Settings,
    client: Downstream,
    table: Arc<RouteTable>,
    records: &Records,
) -> (SocketAddr, Drain) {
    let observer = records.clone();
    let drain = Drain::new();
    let draining = drain.watch();
    let evicts = EvictionPolicy::Idle;
    let options = Options {
        name: "core",
        count: 1,
        connections_max: 1_000,
        eviction: evicts,
        drain_max: WAIT_MAX,
    };
    let cores = Cores::start(options, move |core| {
        BoxServe::new(ServeEdge {
            edge: Rc::new(Edge::new(
                AllowAll(Arc::clone(&table)),
                crate::EdgePools::default(),
                [core as u8; 16],
                Arc::new(SystemClock::start()),
                Rc::new(observer.clone()),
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
fn route_table(routes: Vec<(Match, Route)>, proxies: &[&str]) -> RouteTable {
    let trusted = proxies.iter().map(|proxy| proxy.parse().unwrap()).collect();
    let proxies = TrustedProxies { trusted, ..TrustedProxies::default() };
    let mut protected_headers = ProtectedHeaders::default();
    protected_headers.add_reserved("x-user-id");
    protected_headers.add_reserved("x-secret");
    RouteTable {
        routes: Routes::new(routes).unwrap(),
        proxies,
        protected_headers,
        ..RouteTable::default()
    }
}

fn catch_all(service: &Arc<Service>) -> Vec<(Match, Route)> {
    let path = PathPattern::parse("/*").unwrap();
    let action = Action::Forward(forward(service));
    vec![(Match { path, ..Match::default() }, Route { action, ..Route::default() })]
}

/// Forwards unchanged to this service.
pub(super) fn forward(service: &Arc<Service>) -> Forward {
    Forward::new(service, 1_000)
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.drain.start();
    }
}

/// Reads until the connection closes.
pub(super) fn read_to_end(stream: &mut TcpStream) -> String {
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    String::from_utf8_lossy(&response).into_owned()
}

/// The status of a response.
pub(super) fn status(response: &str) -> u16 {
    let status = response.strip_prefix("HTTP/1.").and_then(|rest| rest.get(2..5));
    status.and_then(|status| status.parse().ok()).unwrap_or(0)
}
