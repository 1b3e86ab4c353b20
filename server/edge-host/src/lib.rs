//! Runs the edge proxy in a node: accepts connections, gets decisions, and logs and counts each
//! request.

mod access_log;
mod decider;
mod decision_result;
pub mod events;
mod holds;
mod json_line;
mod leg_metrics;
mod local_decider;
mod log_entry;
mod node_access;
mod proxy_protocol;
mod recorder;
mod remote_check;
mod remote_decider;
mod remote_recheck;

use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::Context as _;
use http::HeaderMap;
use ipnet::IpNet;
use tollgate_auth::{CertificateNames, Fingerprint, encode_certificate};
use tollgate_config::{EdgeConnectionConfig, EdgeListenerConfig};
use tollgate_edge::{
    AcmeChallenges, CertificateHosts, Downstream, Edge, EdgeCapacity, EdgePools, HttpsRedirect,
    Protocol, Settings,
};
use tollgate_listen::allow_from::AllowFrom;
use tollgate_listen::drain::unless_drained;
use tollgate_listen::tls::{ManagedCert, TlsAcceptor};
use tollgate_runtime::connections::{Connection, largest_share};
use tollgate_runtime::cores::{Acceptor, BoxServe, Cores, IsProxy, Options, Serve};
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::stream::{Peer, Stream};
use tollgate_service::authorize::AuthzService;
use tollgate_service::decide::Decider;
use tollgate_service::holds::Holder;
use tollgate_telemetry::activity::Api;

use self::access_log::AccessLog;
use self::decider::EdgeDecider;
use self::decision_result::VerdictBuilder;
pub use self::holds::{HolderThread, LedgerSender};
use self::local_decider::LocalDecider;
pub use self::local_decider::{Snapshot, admission_context, auth_request, to_verdict};
use self::node_access::NodeAccess;
use self::recorder::RequestRecorder;
use self::remote_decider::{RemoteDecider, RemovedHeaders};

/// Where the edge's decisions are made.
#[derive(Clone, Debug)]
pub enum DecidedBy {
    /// This process.
    Local,
    /// The nodes that its configuration names, which this metadata admits it to.
    Nodes(Arc<HeaderMap>),
}

/// The names of the edge's addresses in the log, metrics and the status, in order.
pub const LISTENER_NAMES: [&str; 16] = [
    "edge", "edge_2", "edge_3", "edge_4", "edge_5", "edge_6", "edge_7", "edge_8", "edge_9",
    "edge_10", "edge_11", "edge_12", "edge_13", "edge_14", "edge_15", "edge_16",
];

/// One address that the edge listens on.
#[derive(Clone)]
pub struct EdgeListener {
    /// The listening address.
    pub address: SocketAddr,
    /// Terminates TLS, if configured.
    pub tls: TlsAcceptor,
    /// The clients that may connect. With the PROXY protocol, the edge checks them itself.
    pub allow_from: AllowFrom,
    /// The listener's settings.
    pub config: EdgeListenerConfig,
}

/// The edge's threads and descriptors.
#[derive(Clone, Copy, Debug)]
pub struct EdgeSize {
    /// Its cores, and the connections that they accept.
    pub cores: Options,
    /// The descriptors for its connections to upstreams.
    pub upstream_connections: usize,
}

impl EdgeSize {
    const fn capacity(self, listeners: usize) -> EdgeCapacity {
        EdgeCapacity {
            cores: self.cores.count,
            proxy_connections: largest_share(self.cores.connections_max, listeners),
            upstream_connections: self.upstream_connections,
        }
    }
}

/// The running edge.
pub struct EdgeServer {
    cores: Cores,
    log: Option<AccessLog>,
}

impl EdgeServer {
    /// Starts its cores, which all of its addresses share.
    pub fn start(
        all: &[EdgeListener],
        config: &EdgeConnectionConfig,
        size: EdgeSize,
        decider: &Arc<Decider>,
        decided_by: DecidedBy,
        holder: Arc<Holder>,
        draining: &DrainSignal,
    ) -> anyhow::Result<Self> {
        let options = size.cores;
        let pools = EdgePools::new(decider.buffers().clone(), size.capacity(all.len()));
        let authorize = AuthzService::new(Arc::clone(decider), Api::Edge).with_full_delay();
        let addresses = addresses(all, draining);
        let clock = Arc::clone(decider.clock());
        let name: Arc<str> = tollgate_runtime::os::host_name().into();
        let verdicts = VerdictBuilder {
            holder,
            decider: Arc::clone(decider),
            has_access_log: config.log.is_some(),
        };
        let nodes = Arc::clone(decider.called_nodes());
        let decide = move || match &decided_by {
            DecidedBy::Local => EdgeDecider::Local(LocalDecider {
                authorize: authorize.clone(),
                verdicts: verdicts.clone(),
            }),
            DecidedBy::Nodes(credentials) => EdgeDecider::Remote(RemoteDecider {
                local: authorize.clone(),
                verdicts: verdicts.clone(),
                access: Rc::new(NodeAccess {
                    nodes: Arc::clone(&nodes),
                    credentials: Arc::clone(credentials),
                }),
                clock: Arc::clone(&clock),
                name: Arc::clone(&name),
                removed: RemovedHeaders::default(),
                rechecked_at: clock.monotonic().into(),
            }),
        };
        let mut secret = [0; 16];
        getrandom::fill(&mut secret).context("cannot generate random bytes for request IDs")?;
        let log = config.log.as_ref().map(AccessLog::open).transpose();
        let log = log.context("cannot open `listeners.edge.access_log`")?;
        let lines = log.as_ref().map(AccessLog::handle);
        let proxies = Vec::from_iter(addresses.iter().map(|it| it.is_proxy(decider)));
        let decider = Arc::clone(decider);
        let settings = Settings {
            head_bytes_max: config.head_bytes_max,
            drain_timeout: options.drain_max,
            ..Settings::default()
        };
        let serve = move |core: usize| {
            // A different secret for each core.
            let secret = (u128::from_ne_bytes(secret) ^ core as u128).to_ne_bytes();
            let clock = Arc::clone(decider.clock());
            let observer =
                RequestRecorder::new(&decider, lines.as_ref().map(|it| it.core_buffer()));
            let edge =
                Rc::new(Edge::new(decide(), pools.clone(), secret, clock, Rc::new(observer)));
            let serve = |address: &ListenerState| {
                BoxServe::new(EdgeHandler {
                    edge: Rc::clone(&edge),
                    address: Rc::new(address.clone()),
                    settings: Rc::new(settings),
                })
            };
            addresses.iter().map(serve).collect()
        };
        let cores = Cores::shared(options, all.len(), None, Box::new(serve))?;
        for (acceptor, is_proxy) in cores.acceptors().iter().zip(proxies) {
            acceptor.set_proxies(is_proxy);
        }
        Ok(Self { cores, log })
    }

    /// The acceptor of each address.
    pub fn acceptors(&self) -> &[Arc<Acceptor>] {
        self.cores.acceptors()
    }

    /// Waits for every core to end, and for the last log lines.
    pub fn join(self) {
        self.cores.join();
        self.log.into_iter().for_each(AccessLog::shutdown);
    }
}

/// The state that the connections to one address share.
#[derive(Clone)]
struct ListenerState {
    tls: TlsAcceptor,
    /// Peers trusted to send a PROXY header, and the clients allowed behind them; `None` if the
    /// protocol is off.
    proxy_protocol: Option<(Arc<[IpNet]>, AllowFrom)>,
    /// The template for every client of this address.
    client: Downstream,
    draining: DrainSignal,
}

impl ListenerState {
    /// Finds its trusted proxies in the configuration of the moment.
    fn is_proxy(&self, decider: &Arc<Decider>) -> IsProxy {
        let decider = Arc::clone(decider);
        let client = self.client.clone();
        Box::new(move |peer| {
            let Peer::Address(address) = peer else { return false };
            let client = Downstream { peer: Some(address.ip().to_canonical()), ..client.clone() };
            client.is_trusted_proxy(&decider.active().authorization.table)
        })
    }
}

fn addresses(all: &[EdgeListener], draining: &DrainSignal) -> Vec<ListenerState> {
    let secure = all.iter().find(|at| at.config.tls.is_some()).map(|at| at.address.port());
    // Every address answers challenges, since the CA also follows redirects.
    let managed = all.iter().find_map(|at| at.tls.managed());
    let challenges = managed.map(|it| Arc::new(Challenges(it.clone())) as Arc<dyn AcmeChallenges>);
    let address = |EdgeListener { address, tls, allow_from, config }: &EdgeListener| {
        let to_https = config.to_https;
        let client = Downstream {
            // The port that clients connect to, as reported to upstreams.
            port: address.port(),
            trusted_proxies: config.trusted_proxies.clone().map(Arc::new),
            to_https: to_https
                .map(|it| HttpsRedirect { local_port: secure.unwrap_or(it.local_port), ..it }),
            challenges: challenges.clone(),
            ..Downstream::default()
        };
        let proxy_protocol =
            config.proxy_protocol.clone().map(|proxies| (proxies.into(), allow_from.clone()));
        ListenerState { tls: tls.clone(), proxy_protocol, client, draining: draining.clone() }
    };
    all.iter().map(address).collect()
}

/// Gives the edge the HTTP-01 challenges of the managed certificate.
#[derive(Debug)]
struct Challenges(ManagedCert);

impl AcmeChallenges for Challenges {
    fn key_authorization<'a>(
        &'a self,
        host: &'a str,
        token: &'a str,
    ) -> Pin<Box<dyn Future<Output = Option<String>> + 'a>> {
        Box::pin(self.0.key_authorization(host, token))
    }
}

/// Serves the connections to one address on one core.
struct EdgeHandler {
    edge: Rc<Edge<EdgeDecider>>,
    address: Rc<ListenerState>,
    /// Shared, so that an idle connection holds no copy.
    settings: Rc<Settings>,
}

impl Serve for EdgeHandler {
    fn connection(
        &self,
        mut stream: Stream,
        peer: Peer,
        own: Connection,
    ) -> impl Future<Output = ()> + 'static {
        // The core's runtime does not run yet when its edge is created.
        self.edge.start_rechecks();
        let (edge, address) = (Rc::clone(&self.edge), Rc::clone(&self.address));
        let (settings, draining) =
            (Rc::clone(&self.settings), own.draining(&self.address.draining));
        async move {
            let ListenerState { tls, proxy_protocol, client, .. } = &*address;
            let handshake = async {
                let source = match proxy_protocol {
                    Some((trusted, allow_from)) => {
                        let source =
                            proxy_protocol::read_source(&mut stream, peer, trusted).await?;
                        if !allow_from.allows(source) || !own.set_peer(source) {
                            return None;
                        }
                        source
                    }
                    None => peer,
                };
                Some((tls.clone().accept(stream, source).await?, source))
            };
            // Boxed, so that the connection does not keep its memory.
            let handshake = Box::pin(unless_drained(handshake, &draining));
            let Some((io, peer)) = handshake.await else { return };
            let peer = match peer {
                Peer::Address(address) => Some(address.ip()),
                Peer::Local => None,
            };
            let (principal, certificate) = io.peer_der().map(describe_certificate).unzip();
            let names = io.hosts().map(|(presented, all)| CertificateHosts { presented, all });
            let is_secure = io.is_secure();
            let client = Downstream {
                peer,
                is_secure,
                principal: principal.flatten(),
                certificate,
                whole_certificate: io.peer_der().map(|der| encode_certificate(der).into()),
                names,
                handle: own,
                ..client.clone()
            };
            let alpn = io
                .negotiated_h2()
                .map(|is_h2| if is_h2 { Protocol::Http2 } else { Protocol::Http1 });
            tollgate_edge::serve(edge, io, client, alpn, &settings, draining).await;
        }
    }
}

/// A client certificate's principal, and its fingerprint with its other names.
fn describe_certificate(der: &[u8]) -> (Option<Arc<str>>, Arc<str>) {
    let names = CertificateNames::from_der(der).unwrap_or_default();
    (names.edge_principal().map(Into::into), names.report(Fingerprint::from_der(der)).into())
}
