//! The validated settings of the listeners.

use std::net::SocketAddr;
use std::path::PathBuf;

use ipnet::IpNet;
use tollgate_admin_api::role::{ListenerPermissions, PermissionSet};
use tollgate_edge::{HttpsRedirect, TrustedProxies};
use tollgate_listen::drain::ConnectionAge;
use tollgate_listen::tls::Tls;

use crate::{BearerToken, CertificateRole};

/// Where the node listens. No two addresses overlap; a port of zero is chosen by the system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listeners {
    /// gRPC; nothing, if it is off.
    pub decide: Option<SocketAddr>,
    /// A Unix socket that is served instead of `decide`.
    pub decide_socket: Option<PathBuf>,
    /// TLS of the gRPC listener.
    pub decide_tls: Option<Tls>,
    /// How old connections of the gRPC listener may become.
    pub decide_age: ConnectionAge,
    /// Whether the gRPC listener serves callers without credentials.
    pub decide_anonymous: bool,
    /// Public permissions on the gRPC listener.
    pub decide_permissions: PermissionSet,
    /// The gRPC listener's allowlist; empty allows all.
    pub decide_allow_from: Vec<IpNet>,
    /// Networks whose callers may hold leases without a token.
    pub lease_from: Vec<IpNet>,
    /// HTTP; nothing, if it is off.
    pub http: Option<SocketAddr>,
    /// TLS of the HTTP listener.
    pub http_tls: Option<Tls>,
    /// Whether the HTTP listener serves callers without credentials.
    pub http_anonymous: bool,
    /// Public permissions on the HTTP listener.
    pub http_permissions: PermissionSet,
    /// The HTTP listener's allowlist.
    pub http_allow_from: Vec<IpNet>,
    /// Proxies that may use forward-auth there.
    pub authorizing_proxies: Vec<IpNet>,
    /// Whether they strip reserved headers themselves.
    pub passes_reserved_headers: bool,
    /// The header in which they send the client's certificate, in lower case.
    pub certificate_header: Option<Box<str>>,
    /// The edge proxy's first address, if there is an edge.
    pub edge: Option<SocketAddr>,
    /// The settings of that address.
    pub edge_listener: EdgeListenerConfig,
    /// The edge's extra addresses; empty without a primary one.
    pub edge_others: Vec<(SocketAddr, EdgeListenerConfig)>,
    /// Connection settings for all edge addresses.
    pub edge_connection: EdgeConnectionConfig,
    /// The token that a standalone edge presents to its nodes.
    pub edge_token: Option<BearerToken>,
    /// For operators.
    pub admin: SocketAddr,
    /// The admin listener's allowlist.
    pub admin_allow_from: Vec<IpNet>,
    /// Host names under which it serves the dashboard.
    pub admin_hosts: Vec<String>,
    /// TLS of the operators' listener.
    pub admin_tls: Option<Tls>,
    /// Roles that certificates give there.
    pub admin_roles: Vec<CertificateRole>,
    /// Where tokens are stored; in memory without it.
    pub tokens_file: Option<PathBuf>,
}

/// The settings of one edge address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EdgeListenerConfig {
    /// TLS of the address.
    pub tls: Option<Tls>,
    /// The listener's allowlist; empty allows all.
    pub allow_from: Vec<IpNet>,
    /// Peers trusted to send the PROXY protocol; `None` disables it.
    pub proxy_protocol: Option<Vec<IpNet>>,
    /// Peers whose forwarding headers are trusted; `None` uses the route table's.
    pub trusted_proxies: Option<TrustedProxies>,
    /// The redirect to HTTPS, if any.
    pub to_https: Option<HttpsRedirect>,
}

/// Connection settings shared by all edge addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeConnectionConfig {
    /// Bytes of a request's head, at most.
    pub head_bytes_max: usize,
    /// The access log, if any.
    pub log: Option<LogTarget>,
}

/// Where the access log goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogTarget {
    /// Standard output.
    Stdout,
    /// A file, which grows.
    File {
        /// The file's path.
        path: PathBuf,
        /// The file's maximum mode; `None` leaves it to the umask.
        mode: Option<u32>,
    },
}

impl Listeners {
    /// The permissions of anonymous callers on the decide listener, for
    /// `AccessControl::authenticate` in `tollgate-registry`.
    pub const fn decide_access(&self) -> ListenerPermissions {
        ListenerPermissions { listener: "decide", public: self.decide_permissions }
    }

    /// The permissions of anonymous callers on the http listener.
    pub const fn http_access(&self) -> ListenerPermissions {
        ListenerPermissions { listener: "http", public: self.http_permissions }
    }

    /// Every address of the edge, the first one first.
    pub fn edges(&self) -> impl Iterator<Item = (SocketAddr, &EdgeListenerConfig)> {
        let first = self.edge.map(|address| (address, &self.edge_listener));
        first
            .into_iter()
            .chain(self.edge_others.iter().map(|(address, listener)| (*address, listener)))
    }
}
