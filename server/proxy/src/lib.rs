//! The edge proxy in a node: connections through the door, decisions in this process, a line and a figure for
//! each request.

mod access_log;
mod deciding;
mod legs;
mod proxied;
mod remote;
mod watching;

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::Context as _;
use ipnet::IpNet;
use tollgate_config::{Entrance, Manners};
use tollgate_edge::{Client, Decide, Edge, Names, Protocol, Settings, ToHttps};
use tollgate_listen::allow_from::AllowFrom;
use tollgate_listen::drained::in_time;
use tollgate_listen::tls::Door;
use tollgate_runtime::connections::Connection;
use tollgate_runtime::cores::{Acceptor, BoxServe, Cores, Options, Serve};
use tollgate_runtime::drain::Draining;
use tollgate_runtime::stream::{Peer, Stream};
use tollgate_service::authorize::Authorize;
use tollgate_service::decide::Decider;

use self::access_log::AccessLog;
use self::deciding::Deciding;
use self::remote::Remote;
use self::watching::Watching;

/// Who decides about its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecidedBy {
    /// This process.
    Here,
    /// The nodes that its configuration names.
    Nodes,
}

/// What each of its addresses is called in the log, metrics and the status, in their order.
pub const NAMES: [&str; 16] = [
    "edge", "edge_2", "edge_3", "edge_4", "edge_5", "edge_6", "edge_7", "edge_8", "edge_9",
    "edge_10", "edge_11", "edge_12", "edge_13", "edge_14", "edge_15", "edge_16",
];

/// One of its addresses.
#[derive(Clone)]
pub struct At {
    /// Where clients connect.
    pub address: SocketAddr,
    /// Terminates TLS, if configured.
    pub door: Door,
    /// The listener's settings.
    pub entrance: Entrance,
}

/// The running edge.
pub struct Running {
    cores: Cores,
    log: Option<AccessLog>,
}

impl Running {
    /// Starts its cores, which all of its addresses share.
    pub fn start(
        all: &[At],
        manners: &Manners,
        options: Options,
        decider: &Arc<Decider>,
        decided_by: DecidedBy,
        draining: &Draining,
    ) -> anyhow::Result<Self> {
        let authorize = Authorize::new(Arc::clone(decider), "edge").patient();
        let addresses = addresses(all, draining);
        match decided_by {
            DecidedBy::Here => Self::with(addresses, manners, options, decider, move || {
                Deciding(authorize.clone())
            }),
            DecidedBy::Nodes => {
                let clock = Arc::clone(decider.clock());
                let name = host_name();
                let remote =
                    move || Remote::new(authorize.clone(), Arc::clone(&clock), Arc::clone(&name));
                Self::with(addresses, manners, options, decider, remote)
            }
        }
    }

    /// `decide` makes what each core asks.
    fn with<D: Decide>(
        addresses: Vec<Address>,
        manners: &Manners,
        options: Options,
        decider: &Arc<Decider>,
        decide: impl Fn() -> D + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let mut secret = [0; 16];
        getrandom::fill(&mut secret).context("no random bytes for request ids")?;
        let log = manners.log.as_ref().map(AccessLog::open).transpose();
        let log = log.context("listeners.edge.access_log")?;
        let lines = log.as_ref().map(AccessLog::lines);
        let (decider, count) = (Arc::clone(decider), addresses.len());
        let settings = Settings { head_bytes_max: manners.head_bytes_max, ..Settings::default() };
        let serve = move |core: usize| {
            // Another one on each core.
            let secret = (u128::from_ne_bytes(secret) ^ core as u128).to_ne_bytes();
            let clock = Arc::clone(decider.clock());
            let watching =
                Watching::new(decider.statistics(), lines.as_ref().map(|it| it.of_core()));
            let edge = Rc::new(Edge::new(decide(), secret, clock, Rc::new(watching)));
            let serve = |address: &Address| {
                BoxServe::new(ServeEdge {
                    edge: Rc::clone(&edge),
                    address: Rc::new(address.clone()),
                    settings,
                })
            };
            addresses.iter().map(serve).collect()
        };
        Ok(Self { cores: Cores::shared(options, count, Box::new(serve))?, log })
    }

    /// What gives it connections, for each of its addresses.
    pub fn acceptors(&self) -> &[Arc<Acceptor>] {
        self.cores.acceptors()
    }

    /// Waits for every core to end, and for the last lines to be written.
    pub fn join(self) {
        self.cores.join();
        self.log.into_iter().for_each(AccessLog::end);
    }
}

/// What this host is called; empty where the system has no such file.
pub fn host_name() -> Arc<str> {
    std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim_end().into()
}

/// An address, as the connections to it are served.
#[derive(Clone)]
struct Address {
    door: Door,
    /// Who says at the beginning of a connection whom it comes from, and who of those is let in; nothing: nobody
    /// does.
    proxied: Option<(Arc<[IpNet]>, AllowFrom)>,
    /// What holds for all clients that connect to it.
    client: Client,
    draining: Draining,
}

fn addresses(all: &[At], draining: &Draining) -> Vec<Address> {
    let secure = all.iter().find(|at| at.entrance.tls.is_some()).map(|at| at.address.port());
    let address = |(At { address, door, entrance }, name): (&At, _)| {
        let to_https = entrance.to_https;
        let client = Client {
            // The port that clients connect to, as upstreams are told.
            port: address.port(),
            trusted_proxies: entrance.trusted_proxies.clone().map(Arc::new),
            to_https: to_https.map(|it| ToHttps { here: secure.unwrap_or(it.here), ..it }),
            ..Client::default()
        };
        let allow_from = || AllowFrom::new(name, &entrance.allow_from);
        let proxied = entrance.proxied.clone().map(|proxies| (proxies.into(), allow_from()));
        Address { door: door.clone(), proxied, client, draining: draining.clone() }
    };
    all.iter().zip(NAMES).map(address).collect()
}

/// Serves the connections to one address on one core.
struct ServeEdge<D> {
    edge: Rc<Edge<D>>,
    address: Rc<Address>,
    settings: Settings,
}

impl<D: Decide> Serve for ServeEdge<D> {
    fn connection(
        &self,
        mut stream: Stream,
        peer: Peer,
        own: Connection,
    ) -> impl Future<Output = ()> + 'static {
        let (edge, address) = (Rc::clone(&self.edge), Rc::clone(&self.address));
        let (settings, draining) = (self.settings, own.draining(&self.address.draining));
        async move {
            let Address { door, proxied, client, .. } = &*address;
            let entering = async {
                let source = match proxied {
                    Some((trusted, allow_from)) => {
                        let source = proxied::whom(&mut stream, peer, trusted).await?;
                        own.set_peer(source);
                        allow_from.has(source).then_some(source)?
                    }
                    None => peer,
                };
                Some((door.clone().enter(stream, source).await?, source))
            };
            let Some((wire, peer)) = in_time(entering, &draining).await else { return };
            let peer = match peer {
                Peer::Address(address) => Some(address.ip()),
                Peer::Local => None,
            };
            let principal = wire.names().first().map(|name| name.to_string().into());
            let names = wire.hosts().map(|(shown, all)| Names { shown, all });
            let is_secure = wire.is_secure();
            let client = Client { peer, is_secure, principal, names, own, ..client.clone() };
            let agreed =
                wire.agreed().map(|is_h2| if is_h2 { Protocol::Http2 } else { Protocol::Http1 });
            tollgate_edge::serve(edge, wire, client, agreed, settings, draining).await;
        }
    }
}
