//! The raw `listeners` section.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tollgate_api::role::{Permission, Role};

use super::{Range, range};
use crate::quantity::{ByteSize, HumanDuration};
use crate::raw::RawForwardAuth;

/// The address value that disables a listener.
pub(crate) const OFF: &str = "off";
/// Networks of a listener; each is compared with every new connection.
pub(crate) const ALLOW_FROM_MAX: usize = 1_000;
/// Addresses of the edge beside its first one.
pub(crate) const EXTRA_ADDRESSES_MAX: usize = 15;
/// Zero derives the port from the one that the client used.
pub(crate) const HTTPS_PORT: Range = range(0, 65_535);

pub(crate) const HEAD_BYTES: Range = range(8 << 10, 128 << 10);

/// Where the node listens.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawListeners {
    /// gRPC: the rate-limit service and health.
    pub(crate) decide: RawDecideListener,
    /// HTTP: `/json` and `/healthcheck`.
    pub(crate) http: RawHttpListener,
    /// For operators: `/metrics`, `/livez`, `/readyz`, `/stats` and `/rlconfig` without credentials,
    /// the admin API with a token or a client certificate. Keep it on loopback, or give it TLS.
    pub(crate) admin: RawAdminListener,
    /// HTTP/1.1 and HTTP/2 for clients: the edge proxy, which forwards what may go on.
    pub(crate) edge: RawEdgeListener,
}

/// The edge's listener.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawEdgeListener {
    /// An IP address and a port, as `[::]:8000`. Port 0 lets the system choose one. Default: empty, or `off`, there
    /// is no edge.
    pub(crate) address: String,
    /// Addresses and networks whose connections are taken, as `10.0.0.0/8`; others are closed at once. With
    /// `proxy_protocol`, the address that the proxy names is compared. Default: empty, everybody's. At most 1000.
    pub(crate) allow_from: Vec<String>,
    /// TLS. Default: none.
    pub(crate) tls: RawTls,
    /// Addresses and networks of proxies before this one, whose `X-Forwarded-For` or `Forwarded` and `X-Request-Id`
    /// are trusted. Default: none.
    pub(crate) trusted_proxies: Vec<String>,
    /// The header in which `trusted_proxies` name the client. Such a proxy passes the other one on as its client wrote
    /// it: set `forwarded` if yours write that one alone. Default: `any`.
    pub(crate) client_address_from: RawClientIpSource,
    /// Whether connections begin with a line of the PROXY protocol (version 1 or 2), which says whom they come
    /// from. Goes with `trusted_proxies`: connections of others are closed. Default: false.
    pub(crate) proxy_protocol: bool,
    /// Bytes of a request's head: its first line and all of its headers. One header, as a large token, may have
    /// nearly all of them. Default: 32KiB. Range: 8KiB to 128KiB.
    #[cfg_attr(test, schemars(range(min = HEAD_BYTES.min, max = HEAD_BYTES.max)))]
    pub(crate) head_bytes_max: ByteSize,
    /// Whether requests are answered with a redirect (308) to the same host and path at `https`. Not those that
    /// one of `trusted_proxies` says came over `https`, nor those of a route for `/.well-known/acme-challenge/`.
    /// For an address without `tls`. Default: false.
    pub(crate) redirect_to_https: bool,
    /// The port to which `redirect_to_https` sends clients. Default: 0, the port of the first address with `tls`
    /// for clients that name the port of this address, and 443 for others, whose ports are mapped on the way.
    #[cfg_attr(test, schemars(range(min = HTTPS_PORT.min, max = HTTPS_PORT.max)))]
    pub(crate) https_port: u64,
    /// Further addresses, with the same routes, threads, connections to upstreams and access log. Default: none.
    /// At most 15.
    pub(crate) others: Vec<RawEdgeAddress>,
    /// Who decides for `tollgate edge`, an edge apart from the nodes: an entry of `upstreams` with
    /// `protocol: http2` that leads to their decide listeners. `tollgate serve` decides itself. Default: empty,
    /// the members of `cluster`.
    pub(crate) decided_by: String,
    /// What `tollgate edge` shows these nodes to hear of them how rollouts stand, as `${file:PATH}` or `${env:NAME}`:
    /// a token with the permission `edge`. Without it, it shows that it has `cluster.secret`. Default: empty.
    pub(crate) decided_by_token: String,
    /// A file for a line of JSON about each request, or `stdout`. It is relative to the folder of this file, and
    /// opened anew when it was moved. No query is written, because it may have credentials. Default: empty, none.
    pub(crate) access_log: String,
    /// The most that the mode of that file may give: three octal digits in quotes, such as `"640"`. An existing file
    /// is narrowed to it. Default: empty, what the umask leaves.
    pub(crate) access_log_mode: String,
}

impl Default for RawEdgeListener {
    fn default() -> Self {
        Self {
            address: String::new(),
            allow_from: Vec::new(),
            tls: RawTls::default(),
            trusted_proxies: Vec::new(),
            client_address_from: RawClientIpSource::default(),
            proxy_protocol: false,
            redirect_to_https: false,
            https_port: 0,
            others: Vec::new(),
            head_bytes_max: ByteSize(32 << 10),
            decided_by: String::new(),
            decided_by_token: String::new(),
            access_log: String::new(),
            access_log_mode: String::new(),
        }
    }
}

/// The header in which trusted proxies name the client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawClientIpSource {
    /// `X-Forwarded-For`, or `Forwarded` in requests without that.
    #[default]
    Any,
    /// `X-Forwarded-For` alone.
    XForwardedFor,
    /// `Forwarded` (RFC 7239) alone. What these proxies pass on in headers `X-Forwarded-…` is taken away.
    Forwarded,
}

/// A further address of the edge.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawEdgeAddress {
    /// An IP address and a port. Required.
    pub(crate) address: String,
    /// As for the first address, in place of its own. Default: those.
    #[serde(default)]
    pub(crate) allow_from: Option<Vec<String>>,
    /// TLS of this address. Default: none.
    #[serde(default)]
    pub(crate) tls: RawTls,
    /// As for the first address, which does not lend its own. Default: false.
    #[serde(default)]
    pub(crate) proxy_protocol: bool,
    /// Proxies that are believed on this address, in place of those of the first one. Default: those.
    #[serde(default)]
    pub(crate) trusted_proxies: Option<Vec<String>>,
    /// As for the first address. Default: false.
    #[serde(default)]
    pub(crate) redirect_to_https: bool,
    /// As for the first address. Default: 0.
    #[serde(default)]
    #[cfg_attr(test, schemars(range(min = HTTPS_PORT.min, max = HTTPS_PORT.max)))]
    pub(crate) https_port: u64,
}

/// The gRPC listener.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawDecideListener {
    /// An IP address and a port. Port 0 lets the system choose one. `[::]` takes IPv4, too. `off`: there is no
    /// such listener. Default: `[::]:8081`.
    pub(crate) address: String,
    /// Addresses and networks whose connections are taken, as `10.0.0.0/8`; others are closed at once. Default:
    /// empty, everybody's. At most 1000.
    pub(crate) allow_from: Vec<String>,
    /// A path of a Unix socket that is served instead of the address, relative to the folder of
    /// this file. Its owner and its owner's group may connect (mode 0660). A socket that a dead
    /// process left is replaced. Default: empty, the address is served.
    pub(crate) socket: String,
    /// TLS, on the address or the socket. Default: none.
    pub(crate) tls: RawTls,
    /// What everybody may do who reaches this listener, beside asking for decisions: any of
    /// `inline_limits`, `refund`, `reset`, `edge`, `lease` and `agent`. Others need a token with the
    /// permission. Default: none.
    pub(crate) permissions: Vec<Permission>,
    /// Addresses and networks whose callers may hold leases without a token, as `10.0.0.0/8`.
    /// Default: none. At most 1000.
    pub(crate) lease_from: Vec<String>,
    /// How old a connection may become; a tenth more or less, by chance, so that connections do not
    /// end together. Then it takes no new calls, those in flight are answered, and its peer
    /// connects anew. Default: 1d. 0s: for ever. Range: 0s to 365d.
    pub(crate) max_connection_age: HumanDuration,
    /// How long calls in flight may take on a connection that is too old; then it is closed.
    /// Default: 1h. 0s: for ever. Range: 0s to 365d.
    pub(crate) max_connection_age_grace: HumanDuration,
}

impl Default for RawDecideListener {
    fn default() -> Self {
        Self {
            address: "[::]:8081".to_owned(),
            allow_from: Vec::new(),
            socket: String::new(),
            tls: RawTls::default(),
            lease_from: Vec::new(),
            permissions: Vec::new(),
            max_connection_age: HumanDuration(Duration::from_secs(24 * 60 * 60)),
            max_connection_age_grace: HumanDuration(Duration::from_secs(60 * 60)),
        }
    }
}

/// The HTTP listener.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawHttpListener {
    /// An IP address and a port. Port 0 lets the system choose one. `[::]` takes IPv4, too. `off`: there is no
    /// such listener. Default: `[::]:8080`.
    pub(crate) address: String,
    /// Addresses and networks whose connections are taken, as `10.0.0.0/8`; others are closed at once. Default:
    /// empty, everybody's. At most 1000.
    pub(crate) allow_from: Vec<String>,
    /// TLS. Default: none.
    pub(crate) tls: RawTls,
    /// As for `decide`. Default: none.
    pub(crate) permissions: Vec<Permission>,
    /// Proxies that may ask here whether a request may go on (nginx, Traefik, Caddy, Envoy).
    pub(crate) forward_auth: RawForwardAuth,
}

impl Default for RawHttpListener {
    fn default() -> Self {
        Self {
            address: "[::]:8080".to_owned(),
            allow_from: Vec::new(),
            tls: RawTls::default(),
            permissions: Vec::new(),
            forward_auth: RawForwardAuth::default(),
        }
    }
}

/// The operators' listener.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawAdminListener {
    /// An IP address and a port. Port 0 lets the system choose one. Default: `127.0.0.1:6070`.
    pub(crate) address: String,
    /// Addresses and networks whose connections are taken, as `10.0.0.0/8`; others are closed at once. Default:
    /// empty, everybody's. At most 1000.
    pub(crate) allow_from: Vec<String>,
    /// Host names under which browsers may open the dashboard, without a port. IP addresses and
    /// `localhost` always may. Default: none. At most 1000.
    pub(crate) hosts: Vec<String>,
    /// TLS. Without it, tokens travel in the clear. Default: none.
    pub(crate) tls: RawTls,
    /// Roles that client certificates give. Goes with `tls.client_ca`. The greatest role of those
    /// that fit holds. An edit applies without a restart, also to open connections. Default: none. At most 1000.
    pub(crate) roles: Vec<RawCertificateRole>,
    /// A file in which the node keeps its tokens (mode 0600; digests, no secrets), relative to the
    /// folder of this file. Several nodes may have the same. Default: empty, tokens end with the node,
    /// or with the last member of its cluster.
    pub(crate) tokens_file: String,
}

impl Default for RawAdminListener {
    fn default() -> Self {
        Self {
            address: "127.0.0.1:6070".to_owned(),
            allow_from: Vec::new(),
            hosts: Vec::new(),
            tls: RawTls::default(),
            roles: Vec::new(),
            tokens_file: String::new(),
        }
    }
}

/// A role that client certificates give.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawCertificateRole {
    /// A subject alternative name: a DNS name, in which `*` may stand for the first label, or a URI.
    /// A certificate with a wildcard of its own is given no role.
    pub(crate) san: String,
    /// What whoever shows a certificate of that name may do.
    pub(crate) role: Role,
}

/// TLS of a listener. Paths are relative to the folder of this file; what stands in the files may
/// change while the node serves, and is taken over within seconds.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawTls {
    /// A file with the certificate, and behind it those that vouch for it, in PEM. It is shown to
    /// every client that asks for no name of `others`. Default: empty, no TLS.
    pub(crate) cert: String,
    /// A file with the certificate's key in PEM: PKCS#8, PKCS#1 or SEC1. Goes with `cert`.
    pub(crate) key: String,
    /// A file with the certificates of those who vouch for clients, in PEM. Default: empty, clients
    /// are asked for no certificate.
    pub(crate) client_ca: String,
    /// Whether clients without a certificate are let in. Goes with `client_ca`. Default: `request`.
    pub(crate) client_auth: RawClientAuth,
    /// Names of which a client's certificate must have one, among its subject alternative names:
    /// DNS names, in which `*` may stand for the first label, and URIs. Goes with `client_ca`.
    /// Default: none, every certificate that `client_ca` vouches for is let in. At most 1000.
    pub(crate) client_sans: Vec<String>,
    /// Further certificates. A client that asks for one of their names (SNI) is shown that one, and everybody
    /// else `cert`. Goes with `cert`. Default: none. At most 1000.
    pub(crate) others: Vec<RawCertKeyPair>,
}

/// A certificate and its key.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawCertKeyPair {
    /// As `cert` above.
    pub(crate) cert: String,
    /// As `key` above.
    pub(crate) key: String,
}

/// Whether clients without a certificate are let in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawClientAuth {
    /// They are, and they are counted; a certificate that is shown must be right.
    #[default]
    Request,
    /// They are not.
    Require,
}
