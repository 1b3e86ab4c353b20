//! The raw `listeners.edge` section.

use serde::Deserialize;

use super::RawTls;
use super::bounded::{Bounded, Integer};
use crate::quantity::SizeLimit;

/// Zero derives the port from the one that the client used.
pub(crate) type HttpsPort = Integer<0, 65_535>;

/// The edge proxy's listener.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawEdgeListener {
    /// IP address and port, such as `[::]:8000`. An empty string or `off` disables the edge.
    /// Default: none.
    pub(crate) address: String,
    /// Addresses and networks that may connect, such as `10.0.0.0/8`. Other connections are closed
    /// at once. An empty list allows all. Default: none. Range: at most {ALLOW_FROM_MAX} entries.
    ///
    /// With `proxy_protocol`, the address in the PROXY header is checked. Also list the load
    /// balancer's own address for its health checks.
    pub(crate) allow_from: Vec<String>,
    /// TLS for this address.
    ///
    /// With several certificates, the edge returns 421 for a host that belongs to a different
    /// certificate than the connection's.
    pub(crate) tls: RawTls,
    /// Addresses and networks of proxies in front of the edge. The edge trusts their
    /// `X-Forwarded-*`, `Forwarded` and `X-Request-Id` headers. Default: none.
    ///
    /// The client address is the rightmost forwarded address that is not a trusted proxy. Limits
    /// and `match.client_ips` use this address. All clients behind an unlisted proxy count as one.
    ///
    /// The edge removes `X-Forwarded-For`, `-Host`, `-Proto`, `-Port` and client certificate
    /// headers sent by other peers. With `proxy_protocol`, a change needs a restart.
    pub(crate) trusted_proxies: Vec<String>,
    /// Header in which the trusted proxies write the client address. `trusted_proxies` needs this
    /// key or `client_address_header`. Default: none.
    ///
    /// A proxy passes on the header that it does not write, so a client can forge that one. nginx,
    /// Envoy, Traefik, Caddy and most load balancers write `X-Forwarded-For`.
    pub(crate) client_address_from: Option<RawClientIpSource>,
    /// Another header in which trusted proxies send the client's address, such as
    /// `CF-Connecting-IP`. Needs `trusted_proxies`, and replaces `client_address_from`. Default:
    /// none.
    ///
    /// Without a valid address in this header, `X-Forwarded-For` applies. The edge removes the
    /// header from the requests of other peers. Addresses with their own `trusted_proxies` need a
    /// restart to apply a change.
    pub(crate) client_address_header: String,
    /// Requires a PROXY protocol header (version 1 or 2) at the start of each connection. Needs
    /// `trusted_proxies`. Default: false.
    ///
    /// The header must arrive within 5s. Connections from peers outside `trusted_proxies` are
    /// closed.
    pub(crate) proxy_protocol: bool,
    /// Maximum size of the request line and all headers together. Default: 32KiB.
    ///
    /// Larger requests get 414 or 431. One header may use almost the whole size. A request can have
    /// at most 100 headers. Over HTTP/2, each header counts 32 extra bytes.
    pub(crate) max_header_size: Bounded<SizeLimit, { 8 << 10 }, { 128 << 10 }, { 32 << 10 }>,
    /// Redirects requests (308) to the same host, path and query over HTTPS. Only for an address
    /// without `tls`. Default: false.
    ///
    /// The redirect needs no route or credentials and charges no limit. Requests that a trusted
    /// proxy received over HTTPS are not redirected. Neither are requests on a route for
    /// `/.well-known/acme-challenge/`; a route for `/*` does not qualify.
    pub(crate) redirect_to_https: bool,
    /// Target port of `redirect_to_https`. 0 derives it from the request. Default: 0.
    ///
    /// With 0, a request whose `Host` header has this address's port is redirected to the port of
    /// the first address with `tls`. Other requests are redirected to port 443.
    pub(crate) https_port: HttpsPort,
    /// Additional addresses. They share routes, threads, upstream connections and the access log
    /// with the first address. Default: none. Range: at most {EXTRA_ADDRESSES_MAX} entries.
    ///
    /// Logs, metrics and `tollgate status` name the addresses `edge`, `edge_2`, `edge_3` and so on.
    /// All addresses share one connection limit, of which a quarter is reserved in equal parts.
    ///
    /// Cluster members cannot override these addresses, so members on one machine need separate
    /// files.
    pub(crate) additional_addresses: Vec<RawEdgeAddress>,
    /// Upstream that a standalone edge calls for decisions. It must list the nodes' gRPC listeners
    /// and have `protocol: http2`. Default: none.
    ///
    /// Without it, the edge calls the members in `cluster` with a timeout of 2s. That works only if
    /// their gRPC listeners use TCP without `tls`. `tollgate serve` always decides locally.
    ///
    /// Calls are encrypted by the upstream's `tls`, or else by `cluster.secret`. A file with neither
    /// must write a node on another machine as `http://HOST:PORT`, which asks for plaintext.
    ///
    /// Default timeouts grow with the round trip to the nodes. A `connect_timeout` or `timeout`
    /// that the upstream sets applies unchanged. An attempt gets at most half of `timeout`.
    pub(crate) decision_service: String,
    /// Admin token with the permission `edge`, as `${file:PATH}` or `${env:NAME}`. A standalone
    /// edge uses it to follow rollouts, to get ACME certificates, and to call nodes with
    /// `anonymous: false`. Default: none.
    ///
    /// Without it, the edge authenticates with `cluster.secret`. An edge that the nodes do not
    /// accept sends all requests to the old version.
    pub(crate) decision_token: String,
    /// Access log file, relative to this file, or `stdout`. Each request is logged as one line of
    /// JSON when its response ends. Default: none.
    ///
    /// Request fields: `time`, `time_ms` (UNIX milliseconds), `request_id`, `client` (the client
    /// address), `peer` (the connection's address, if different), `method`, `host`, `path`,
    /// `protocol`, `user_agent`, `user` (or the client ID) and `route`. The query is never logged.
    /// `method`, `host`, `path` and `user_agent` may be empty.
    ///
    /// Decision fields: `client_id` (the client that is billed), `key_id`, `tier`, and
    /// `denial_reason` if the decision denied the request.
    ///
    /// Response fields: `status`, `grpc_status`, `reason` (the edge's error code), `bytes_in` and
    /// `bytes_out` (body sizes), and `complete` (whether the client received the whole response).
    /// `answered_ms` and `total_ms` measure the time to the response's headers and to its end.
    /// WebSocket messages are not counted. A WebSocket is logged after its handshake, and again,
    /// with a `reason`, if the edge ends it because its access was withdrawn.
    ///
    /// Upstream fields: `service`, `endpoint` (the last one tried), `tries`, `upstream_error`,
    /// `breaker` (`open` or `half_open`), `rollout` and `version` (`stable` or `canary`). On a
    /// composed route, `legs` has these fields for each `leg`.
    ///
    /// Absent values are omitted, and text from clients is truncated to 1024 characters. Lines are
    /// written four times a second, and requests never wait for the log. Each core buffers 4 MiB;
    /// further lines are dropped and counted in `tollgate_access_log_lost_lines_total`.
    ///
    /// A write error is logged as `access_log_failed`. The edge recreates a file that was moved, so
    /// `logrotate` needs no signal.
    pub(crate) access_log: String,
    /// Most permissive mode of the access log file, as quoted octal digits such as `"640"`.
    /// Default: none. Range: `"600"` to `"666"`.
    ///
    /// Tollgate also removes excess permissions from an existing file. Without this key, the umask
    /// decides.
    pub(crate) access_log_mode: String,
}

/// Header that carries the client address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawClientIpSource {
    /// `X-Forwarded-For`, or `Forwarded` if that header is absent. This is safe only if every proxy
    /// overwrites or removes both.
    Any,
    /// Only `X-Forwarded-For`.
    XForwardedFor,
    /// Only `Forwarded` (RFC 7239). The edge removes incoming `X-Forwarded-*` headers.
    Forwarded,
}

/// An additional address of the edge.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawEdgeAddress {
    /// IP address and port. Required.
    pub(crate) address: String,
    /// Addresses and networks that may connect to this address. An empty list allows all. Default:
    /// `listeners.edge.allow_from`. Range: at most {ALLOW_FROM_MAX} entries.
    #[serde(default)]
    pub(crate) allow_from: Option<Vec<String>>,
    /// TLS for this address. It is not inherited from the first address.
    #[serde(default)]
    pub(crate) tls: RawTls,
    /// Requires a PROXY protocol header on this address. It is not inherited from the first
    /// address. Default: false.
    #[serde(default)]
    pub(crate) proxy_protocol: bool,
    /// Proxies that are trusted on this address. An empty list trusts none. Default:
    /// `listeners.edge.trusted_proxies`.
    #[serde(default)]
    pub(crate) trusted_proxies: Option<Vec<String>>,
    /// Redirects requests on this address to HTTPS, like `listeners.edge.redirect_to_https`.
    /// Default: false.
    #[serde(default)]
    pub(crate) redirect_to_https: bool,
    /// Target port of `redirect_to_https`, like `listeners.edge.https_port`. Default: 0.
    #[serde(default)]
    pub(crate) https_port: HttpsPort,
}
