//! The listening sockets of a node.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use tollgate_admin_api::socket::{self, AdminSocket, SocketError};
use tollgate_config::Config;
use tollgate_runtime::listen;
use tollgate_runtime::stream::Listener;
use tollgate_runtime::unix::UnixSocket;

use super::hot_restart::{self, HotRestart, InheritedSockets};
use crate::events::{self, log};

/// Who may connect to the decide listener's socket: its owner and the owner's group. A proxy in
/// another container shares the group (`fsGroup`), not the user.
const DECIDE_SOCKET_MODE: u32 = 0o660;

/// Where a node listens.
#[derive(Clone, Debug)]
pub(crate) struct Addresses {
    /// gRPC: an address, or a socket's path. A standalone edge has none, nor has a node where it is
    /// off.
    pub(crate) decide: Option<String>,
    /// HTTP for callers, likewise.
    pub(crate) http: Option<SocketAddr>,
    /// HTTP for operators.
    pub(crate) admin: SocketAddr,
    /// The edge; none, if there is no edge.
    pub(crate) edge: Vec<SocketAddr>,
    /// Whether there is an admin socket for the CLI.
    pub(crate) has_admin_socket: bool,
}

/// Bound, and not accepting yet.
pub(super) struct Sockets {
    pub(super) decide: Option<Listener>,
    pub(super) http: Option<Listener>,
    pub(super) admin: Listener,
    pub(super) edge: Vec<Listener>,
    /// Absent where it could not be had: a second node on one machine goes on without.
    pub(super) admin_socket: Option<AdminSocket>,
    pub(super) addresses: Addresses,
    /// The sockets that a standalone edge passes to its successor.
    pub(super) hot_restart: Option<HotRestart>,
}

impl Sockets {
    /// Binds all of a node's listeners except `admin` and its socket, which are bound earlier. The
    /// error names the one that failed.
    pub(super) fn for_node(
        config: &Config,
        admin: TcpListener,
        admin_socket: Option<AdminSocket>,
    ) -> anyhow::Result<Self> {
        let CallerSockets { decide, http, edge } = CallerSockets::bind(config)?;
        let addresses = Addresses {
            edge: local_addrs(&edge)?,
            decide: decide.as_ref().map(Listener::local_address).transpose()?,
            http: http.as_ref().map(TcpListener::local_addr).transpose()?,
            admin: admin.local_addr()?,
            has_admin_socket: admin_socket.is_some(),
        };
        let (http, admin) = (http.map(Into::into), admin.into());
        Ok(Self {
            decide,
            http,
            admin,
            edge: edge.into_iter().map(Listener::from).collect(),
            admin_socket,
            addresses,
            hot_restart: None,
        })
    }

    /// Binds a standalone edge's listeners, reusing inherited sockets.
    pub(super) async fn for_edge(
        config: &Config,
        admin: TcpListener,
        inherited: Option<&mut InheritedSockets>,
    ) -> anyhow::Result<Self> {
        let bound = if inherited.is_some() { hot_restart::ADMIN_TIMEOUT } else { Duration::ZERO };
        let path = socket::default_path();
        let admin_socket = admin_socket(&path, hot_restart::bind_when_free(&path, bound).await);
        let edge = bind_edge(config, inherited)?;
        let addresses = Addresses {
            decide: None,
            http: None,
            edge: local_addrs(&edge)?,
            admin: admin.local_addr()?,
            has_admin_socket: admin_socket.is_some(),
        };
        let hot_restart = Some(HotRestart::new(&edge, &admin)?.bind_early());
        let (admin, edge) = (admin.into(), edge.into_iter().map(Listener::from).collect());
        Ok(Self { decide: None, http: None, admin, edge, admin_socket, addresses, hot_restart })
    }
}

/// A node's sockets for callers.
pub(super) struct CallerSockets {
    decide: Option<Listener>,
    http: Option<TcpListener>,
    edge: Vec<TcpListener>,
}

impl CallerSockets {
    pub(super) fn bind(config: &Config) -> anyhow::Result<Self> {
        let listeners = &config.listeners;
        let decide = match (&listeners.decide_socket, listeners.decide) {
            (Some(path), _) => {
                let socket = UnixSocket::bind(path, DECIDE_SOCKET_MODE);
                Some(Listener::Unix(socket.context("listeners.grpc.socket")?))
            }
            (None, Some(address)) => Some(bind("grpc", address)?.into()),
            (None, None) => None,
        };
        let http = listeners.http.map(|address| bind("http", address)).transpose()?;
        Ok(Self { decide, http, edge: bind_edge(config, None)? })
    }
}

/// Binds the operators' listener, which answers before the others do.
pub(super) fn bind_admin(
    config: &Config,
    inherited: Option<&mut InheritedSockets>,
) -> anyhow::Result<TcpListener> {
    let address = config.listeners.admin;
    let inherited = inherited.and_then(|inherited| inherited.admin.take(address));
    inherited.map_or_else(|| bind("admin", address), Ok)
}

/// Binds the admin socket of a node.
pub(super) fn bind_admin_socket() -> Option<AdminSocket> {
    let path = socket::default_path();
    admin_socket(&path, AdminSocket::bind(&path))
}

/// A socket for each edge address, in order, inherited or newly bound.
fn bind_edge(
    config: &Config,
    inherited: Option<&mut InheritedSockets>,
) -> anyhow::Result<Vec<TcpListener>> {
    let addresses: Vec<_> = config.listeners.edges().map(|(address, _)| address).collect();
    let inherited = inherited.map(|inherited| inherited.take_edges(&addresses)).unwrap_or_default();
    let mut inherited = inherited.into_iter();
    let one = |(number, address)| match inherited.next().flatten() {
        Some(socket) => Ok(socket),
        None if number == 0 => bind("edge", address),
        None => bind(&format!("edge.additional_addresses[{}]", number - 1), address),
    };
    addresses.iter().copied().enumerate().map(one).collect()
}

fn local_addrs(sockets: &[TcpListener]) -> std::io::Result<Vec<SocketAddr>> {
    sockets.iter().map(TcpListener::local_addr).collect()
}

fn bind(key: &str, address: SocketAddr) -> anyhow::Result<TcpListener> {
    listen::tcp(address).with_context(|| format!("listeners.{key}.address"))
}

/// The admin socket at `path` or its abstract fallback, if either could be bound. Logs the result.
fn admin_socket(path: &Path, bound: Result<AdminSocket, SocketError>) -> Option<AdminSocket> {
    match bound.or_else(|refusal| AdminSocket::bind_abstract(path, refusal)) {
        Ok(socket) => {
            let address = socket.path().display();
            log!(
                events::LISTENING,
                listener = "admin_socket",
                %address,
                "listening for connections"
            );
            Some(socket)
        }
        Err(error) => {
            log!(
                events::ADMIN_SOCKET_UNAVAILABLE,
                %error,
                "cannot open the admin socket, so local `tollgate` commands cannot reach this \
                 process; set `TOLLGATE_ADMIN_SOCKET` to another path"
            );
            None
        }
    }
}
