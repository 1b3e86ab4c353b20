//! The raw `upstreams` section.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::RawStickyCookie;
use super::bounded::{Bounded, DAY, HOUR, Integer, MINUTE, Millis, SECOND};
#[cfg(test)]
use super::traffic::RawStatus;
use super::traffic::{RawBreaker, RawOutliers};
use crate::macros::section;
use crate::quantity::Timeout;

section! {
    /// A service with interchangeable endpoints.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawUpstream {
        /// Endpoints, as `HOST:PORT`, `http://HOST:PORT` or `https://HOST`. Every address that a
        /// name resolves to is a separate endpoint. Required. Range: 1 to {ENDPOINTS_MAX} entries.
        ///
        /// A URL has no path, and its port defaults to 80 or 443. `https` enables TLS and verifies
        /// the certificate, as `tls: {}` does. Either all endpoints use TLS or none. The client's
        /// `Host` header is forwarded unless the upstream or the route sets `host`, which most
        /// public APIs need.
        ///
        /// An entry can contain `${env:NAME}` and `${file:PATH}`.
        ///
        /// Names are resolved every 10s, regardless of their TTL, and every second while they have
        /// no address. If DNS fails, the known addresses stay in use. If the name no longer exists,
        /// they are removed. The edge logs `upstream_unknown` in both cases.
        ///
        /// Without `circuit_breaker`, an endpoint is ejected for 30s after 5 consecutive failures
        /// (no connection, timeout, 502, 503 or 504). The time doubles with each repeat, up to 5m.
        /// If fewer than half of the endpoints remain, all of them get requests again. The manual's
        /// page on the edge lists what else counts against an endpoint.
        pub(crate) endpoints: Vec<String>,
        /// HTTP version used with the endpoints. gRPC needs `http2`, and WebSocket needs `http1`.
        /// Default: `http1`.
        ///
        /// HTTP/2 pings stay within the default limits of gRPC servers. The edge sends one every
        /// 330s while requests are in flight. It also sends one if a request times out or is
        /// abandoned and the connection has had no response since it began, and then none until the
        /// next response.
        ///
        /// If a ping is not acknowledged, new requests use another connection after 1s, and the
        /// connection closes after 20s. On Linux, it also closes if the host acknowledges no TCP
        /// packet for 50s.
        pub(crate) protocol: RawProtocol = RawProtocol::Http1,
        /// TLS to the endpoints. `{}` verifies them with the system's CAs. Without this section,
        /// only `https://` endpoints use TLS. Default: none.
        ///
        /// Changed certificate files are reloaded.
        pub(crate) tls: Option<RawUpstreamTls>,
        /// `Host` header of requests and health checks. A route's `upstream.host` replaces it,
        /// except where this upstream is the fallback or mirror. Default: the client's host.
        pub(crate) host: String,
        /// Load-balancing policy. Default: `peak_ewma`.
        pub(crate) load_balancing: RawBalance = RawBalance::PeakEwma,
        /// Header to hash with `load_balancing: hash`, as the upstream receives it, such as
        /// `x-user-id`. Default: the client address.
        ///
        /// A request without this value is balanced as by `least_requests`.
        pub(crate) hash_by: String,
        /// Cookie that the edge sets to keep a browser on one endpoint. `{}` uses the defaults.
        /// Default: none.
        ///
        /// If that endpoint is gone, unhealthy or fails the request, another one serves it and the
        /// cookie changes. Composed routes obey the cookie but do not set it.
        pub(crate) sticky_cookie: Option<RawStickyCookie>,
        /// Time in which a new or recovered endpoint grows from 10% to its full share of requests.
        /// 0s disables it. Default: 0s.
        ///
        /// Endpoints that all start together share the requests equally.
        pub(crate) slow_start: Millis<0, HOUR>,
        /// Active health checks. `{}` uses the defaults. Default: none.
        ///
        /// An endpoint is ejected after 3 consecutive failed checks. It returns after 2 successful
        /// checks, even if earlier failures would keep it ejected for longer.
        ///
        /// If no endpoint is healthy, a route's `fallback` gets the requests. Without a fallback,
        /// the unhealthy endpoints get them.
        pub(crate) health_check: Option<RawHealthCheck>,
        /// Timeout for opening a connection, including the TLS handshake. Default: 1s.
        pub(crate) connect_timeout: Millis<1, { 10 * MINUTE }, SECOND>,
        /// Timeout from the end of the request to the start of the response, across all attempts.
        /// The client then gets 504. Default: 15s.
        ///
        /// It does not limit uploads or a response that has started. A client's `grpc-timeout` also
        /// applies, from the start of the call.
        ///
        /// Fixed timeouts apply to an endpoint that stops reading (30s) or, over HTTP/1.1, stops
        /// sending (11m; 1h on a WebSocket). A route with `timeout: off` has no 11m limit, and its
        /// HTTP/2 endpoints may pause an upload for any time.
        pub(crate) timeout: Millis<1, { 10 * MINUTE }, { 15 * SECOND }>,
        /// Timeout like `timeout`, but for each attempt. 0s disables it. Default: 0s.
        ///
        /// It does not apply on a route with a `timeout` of its own.
        pub(crate) per_try_timeout: Millis<0, { 10 * MINUTE }>,
        /// Time for which an idle connection stays open. With 0s, each HTTP/1.1 request uses a new
        /// connection. Default: 30s.
        ///
        /// Set it below the endpoints' own idle timeout. Otherwise a `POST` can hit a closing
        /// connection and get 502. A shorter timeout in an endpoint's `Keep-Alive` header overrides
        /// it.
        pub(crate) idle_timeout: Millis<0, HOUR, { 30 * SECOND }>,
        /// Age at which a connection stops taking requests, with 10% jitter. `off` or 0s disables
        /// the limit. Default: 1m.
        ///
        /// New connections reach the new servers behind one address, such as a Kubernetes Service.
        /// Requests in flight, streams and WebSockets continue. An HTTP/2 connection can take
        /// requests for one more second. A connection with an NTLM or Negotiate login has no
        /// maximum age.
        pub(crate) max_connection_age: Bounded<Timeout, 0, { 365 * DAY }, MINUTE>,
        /// Forwards interim responses, such as `103 Early Hints`, to HTTP/1.1 and HTTP/2 clients.
        /// Default: `true`.
        ///
        /// Turn it off for clients that mistake them for the final response, as Python's
        /// `http.client` does.
        ///
        /// They do not extend `timeout`, and lose the headers in `response_headers.remove`. The
        /// edge answers `Expect: 100-continue` itself, and drops an upstream's 100. It drops all
        /// interim responses on a composed route, and while 64 KiB of them wait for an HTTP/1.1
        /// client or were sent for one HTTP/2 request.
        pub(crate) interim_responses: bool = true,
        /// Maximum number of retries per request. Without `retry_on`, each needs another endpoint.
        /// Default: 2.
        ///
        /// The edge retries after a timeout, a closed connection, or a 502, 503 or 504 without
        /// `Retry-After`. It retries only `GET`, `HEAD`, `OPTIONS`, `PUT` and `DELETE`, with at
        /// most 64 KiB of body. Retries do not charge limits again.
        ///
        /// Each upstream has a retry budget of 20% of its requests plus 10 per second. Up to 100
        /// unused retries accumulate.
        ///
        /// A request that no endpoint has processed is resent with any method and uses no retry.
        /// This covers failed connection attempts, `REFUSED_STREAM` and GOAWAY. With 0, keep
        /// `idle_timeout` below the upstream's own: a request fails if its connection closes while
        /// it is sent.
        ///
        /// After a close or an invalid response head on a reused connection, the edge resends an
        /// idempotent request once, unless its retries are used up. After 408 with
        /// `Connection: close` there, it resends an idempotent request that has no body.
        pub(crate) retries: Integer<0, 10, 2>,
        /// Responses to retry: statuses (`429`, `5xx`) and gRPC codes (`unavailable`). Add
        /// `non_idempotent` to retry every method. Default: as described for `retries`.
        ///
        /// With this key, an endpoint is tried again once all have been tried. Timeouts and failed
        /// or closed connections are still retried. `non_idempotent` alone stands for 502, 503 and
        /// 504 too.
        ///
        /// A gRPC code applies to any call, if the server sent it without headers or a message
        /// before. The edge waits for a `Retry-After` of up to 2s, and passes a response with a
        /// longer one to the client.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, schemars(with = "Vec<RawStatus>"))]
        pub(crate) retry_on: Option<Vec<String>>,
        /// Circuit breaker for each endpoint, replacing the ejection described under `endpoints`.
        /// `{}` uses the defaults. Default: none.
        ///
        /// Requests skip endpoints whose breaker is open. If all are open, clients get 503
        /// (`breaker_open`) with `Retry-After`.
        pub(crate) circuit_breaker: Option<RawBreaker>,
        /// Ejects endpoints that have clearly more errors than the others, or at least three times
        /// their latency. `{}` uses the defaults. Default: none.
        ///
        /// An outlier stays ejected for as long as its breaker would stay open.
        pub(crate) outlier_detection: Option<RawOutliers>,
        /// Maximum number of concurrent requests, excluding WebSocket connections. Further requests
        /// get 503 (`overflow`). 0 disables the limit. Default: 0.
        ///
        /// One client gets at most seven eighths of it; see `docs/concepts/shares.md`.
        pub(crate) max_requests: Integer<0, 1_000_000>,
    }
}

/// HTTP version used with endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawProtocol {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2, with many requests per connection.
    Http2,
}

/// TLS for outgoing connections.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawUpstreamTls {
    /// PEM file with the CAs that verify the server, relative to this file. Default: the system's
    /// CAs.
    pub(crate) ca: String,
    /// Name that the server's certificate must have. Default: the host being connected to.
    pub(crate) server_name: String,
    /// PEM file with the client certificate for mutual TLS. Needs `key`. Default: none.
    pub(crate) cert: String,
    /// PEM file with the private key of `cert`. Default: none.
    pub(crate) key: String,
}

/// Load-balancing policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawBalance {
    /// Picks the better of two random endpoints, by recent latency, requests in flight and errors.
    PeakEwma,
    /// Picks the better of two random endpoints, by requests in flight and errors.
    LeastRequests,
    /// Picks each endpoint in turn.
    RoundRobin,
    /// Picks by a consistent hash (Maglev) of `hash_by`. Few values move when endpoints change.
    Hash,
}

section! {
    /// Active health checks.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawHealthCheck {
        /// Type of check. Default: `http`.
        pub(crate) r#type: RawHealthCheckKind = RawHealthCheckKind::Http,
        /// Path that `http` checks request. Default: `/`.
        pub(crate) path: String = "/".to_owned(),
        /// Statuses and classes of statuses that pass an `http` check, such as `[200, 401]`.
        /// Default: `[2xx, 3xx]`. Range: 1 to {HEALTH_STATUSES_MAX} entries.
        #[cfg_attr(test, schemars(with = "Vec<RawStatus>"))]
        pub(crate) expected_statuses: Vec<String> = vec!["2xx".to_owned(), "3xx".to_owned()],
        /// `Host` header of `http` and `grpc` checks. Default: the upstream's `host`, or else the
        /// endpoint as written.
        pub(crate) host: String,
        /// Headers that `http` and `grpc` checks send. Values can contain `${env:NAME}` and
        /// `${file:PATH}`. Default: none. Range: at most {HEALTH_HEADERS_MAX} entries.
        pub(crate) headers: BTreeMap<String, String>,
        /// Time between checks. Default: 5s.
        pub(crate) interval: Millis<1, { 10 * MINUTE }, { 5 * SECOND }>,
        /// Timeout for one check. Default: 1s.
        pub(crate) timeout: Millis<1, { 10 * MINUTE }, SECOND>,
    }
}

/// Type of health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawHealthCheckKind {
    /// A `GET` request must return one of `expected_statuses`.
    Http,
    /// The endpoint must accept a TCP connection.
    Tcp,
    /// `grpc.health.v1.Health/Check` must return `SERVING`. Needs `protocol: http2`.
    Grpc,
}
