//! Raw edge actions, part of `routes`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::RawStickyCookie;
use super::bounded::{Bounded, DAY, Integer, MINUTE, Millis};
use super::traffic::{RawBreaker, RawFallback, RawMirror, RawVersion};
use crate::macros::section;
use crate::quantity::{SizeLimit, Timeout};

const DEFAULT_BODY_BYTES: u64 = 10 << 20;
pub(crate) const REDIRECTS: [u64; 5] = [301, 302, 303, 307, 308];

/// The status of a final response.
pub(crate) type Status = Integer<200, 599>;

section! {
    /// Forwarding to an upstream.
    #[derive(Serialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawForward {
        /// Name of an entry in `upstreams`. Set either this key or `split`. Default: none.
        pub(crate) service: String,
        /// Upstreams that share the route's requests by weight: `[{service: shop, weight: 95},
        /// {service: shop-next, weight: 5}]`. Default: none. Range: at most {VERSIONS_MAX} entries.
        pub(crate) split: Vec<RawVersion>,
        /// Value that keeps a client on one version in a split or rollout: `user`, `client`,
        /// `header:NAME`, `cookie:NAME`, `address` or `none`. Default: `user`.
        ///
        /// `user` falls back to the client ID, and `client` to the user. Requests without the value
        /// use the client address (IPv6 by /64). `none` picks a version at random for each request.
        ///
        /// The version follows from a hash of the value, so all edges agree. A client
        /// keeps its version while that version's share grows.
        pub(crate) sticky: String = "user".to_owned(),
        /// Cookie that the edge sets to keep a browser on one version. It replaces `sticky`. `{}`
        /// uses the defaults. Default: none.
        pub(crate) sticky_cookie: Option<RawStickyCookie>,
        /// Leaves an upstream out of `split` while none of its endpoints is healthy, or its
        /// `circuit_breaker` here is open. Default: false.
        ///
        /// Only that upstream's clients move, and they return with it. An upstream with weight 0
        /// gets none of them. If all upstreams are unhealthy, the weights apply.
        pub(crate) skip_unhealthy: bool,
        /// Sends copies of requests to another upstream and discards its responses. `mirror: next`
        /// is short for `mirror: {service: next}`. Default: none.
        ///
        /// See `docs/guides/canary.md#mirror-requests`.
        ///
        /// A copy leaves after the client's response has begun, and spends no quota. It has the
        /// method, path, body and headers that the upstream got. The mirror's own `host`, timeouts
        /// and retries apply.
        ///
        /// The edge copies no denied request and no WebSocket. It drops a copy if the mirror is
        /// unhealthy or the body is incomplete. `tollgate_edge_mirror_requests_total` counts the
        /// mirror's statuses and the dropped copies.
        pub(crate) mirror: Option<RawMirror>,
        /// Circuit breaker for this route, in addition to the endpoints' breakers. `{}` uses the
        /// defaults. Default: none.
        ///
        /// Responses that break off count only towards `error_percent` here.
        pub(crate) circuit_breaker: Option<RawBreaker>,
        /// Replaces the 502 or 503 when no endpoint can take the request. Set either `service` or
        /// `direct_response`. Default: none.
        ///
        /// It applies if the breakers are open, `max_requests` is reached, or no endpoint passes
        /// its health checks or accepts a connection. It never applies to WebSocket requests, or to
        /// a request that an endpoint may have processed.
        pub(crate) fallback: Option<RawFallback>,
        /// Path and query sent to the upstream, such as `/orders?user_id=:id`. `:NAME` and a
        /// trailing `*` insert the parts captured by `match.path`. Default: the normalized request
        /// path.
        ///
        /// For example, with `match.path: /foo/*`, the value `/xyz/*` rewrites `/foo/bar` to
        /// `/xyz/bar`. A removed prefix is sent in `X-Forwarded-Prefix`.
        ///
        /// A parameter must fill a whole segment or query value. The client's query parameters are
        /// kept, except those that this key sets, in any spelling. A request whose new path would
        /// be ambiguous gets 400 (`target`).
        pub(crate) path: String,
        /// Undoes `path` and `host` in the response's `Location`, `Content-Location`, `Refresh` and
        /// `Set-Cookie`. Default: false.
        ///
        /// See `docs/concepts/edge.md#redirects-and-cookies`.
        ///
        /// If `/wiki/*` is forwarded as `/*`, then `/login` becomes `/wiki/login`, and so does a
        /// URL with the upstream's `host` or an endpoint. A URL with the client's host gets `/wiki`
        /// before its path. URLs of other hosts or outside `path` stay unchanged, as do those in
        /// bodies, queries and other headers.
        ///
        /// A cookie's `Path` is rewritten unless its name starts with `__Host-`, and a `Domain`
        /// that names the upstream is removed. `tollgate check` rejects a `path` that it cannot
        /// reverse, such as one that drops `*`.
        pub(crate) reverse_rewrite: bool,
        /// Method sent to the upstream, in upper case. Default: the client's method.
        pub(crate) method: String,
        /// `Host` header sent to the upstream. Default: the upstream's `host`, or else the
        /// client's.
        pub(crate) host: String,
        /// Maximum size of a request body, or `off`. Larger requests get 413. Default: 10MiB.
        ///
        /// Without this key, the default applies to each message of a gRPC call to HTTP/2
        /// upstreams. A size that you write applies to the whole call. A body that limits read can
        /// have 128 MiB at most.
        ///
        /// A gRPC call beyond its bound ends with `RESOURCE_EXHAUSTED`.
        pub(crate) max_body_size: Bounded<SizeLimit, 0, { 1 << 40 }, DEFAULT_BODY_BYTES>,
        /// Protocols beside WebSocket to which a request may switch with `Upgrade`, such as
        /// `SPDY/3.1` for `kubectl exec`. Default: none. Range: at most {UPGRADES_MAX} entries.
        ///
        /// They need `protocol: http1`, and the request's body can have 64 KiB. The edge checks
        /// only that request, so protocols for further HTTP requests, such as `h2c`, cannot be
        /// listed.
        pub(crate) upgrades: Vec<String>,
        /// Replaces the upstream's `timeout` and `per_try_timeout`. 0s keeps the upstream's values.
        /// `off` disables both, for long polling and event streams. Default: 0s.
        ///
        /// The timeouts for connecting and for slow clients still apply.
        ///
        /// A client must read some of its response every 30s. In a gRPC call, flow control slows
        /// the sender down instead.
        pub(crate) timeout: Bounded<Timeout, 0, { 10 * MINUTE }>,
    }
}

impl RawForward {
    /// `max_body_size`, if it is below the default.
    pub(crate) fn reduced_body_size(&self) -> Option<u64> {
        match self.max_body_size.unchecked {
            SizeLimit::Bytes(bytes) if bytes < DEFAULT_BODY_BYTES => Some(bytes),
            _ => None,
        }
    }
}

section! {
    /// A redirect.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawRedirect {
        /// Target scheme: `http` or `https`. Default: the request's scheme.
        pub(crate) scheme: String,
        /// Target host, without a port. Default: the request's host.
        pub(crate) host: String,
        /// Target port. 0 keeps the request's port, or selects the standard port if `scheme` is
        /// set. Default: 0. Range: 0 to 65535.
        pub(crate) port: u16,
        /// Target path, with the syntax of `upstream.path`. Default: the request's path.
        pub(crate) path: String,
        /// Status code: 301, 302, 303, 307 or 308. Default: 302.
        pub(crate) status: u64 = 302,
    }
}

/// A fixed response.
#[derive(Default, PartialEq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawReply {
    /// Status code. Default: 200.
    pub(crate) status: Status,
    /// Response body. It is sent as JSON if it starts with `{` or `[`, and as text otherwise.
    /// Default: none.
    pub(crate) body: String,
}

/// Header edits, applied in the order of the fields.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawHeaderEdits {
    /// Headers to remove. Default: none.
    ///
    /// No edit can name `Host`, `Content-Length`, `Trailer` or a hop-by-hop header.
    pub(crate) remove: Vec<String>,
    /// Headers to rename, as `{old: new}`. Default: none.
    pub(crate) rename: BTreeMap<String, String>,
    /// Headers to set, replacing existing values. Default: none.
    ///
    /// Values can contain `{client_ip}`, `{host}`, `{method}`, `{path}` (without the query),
    /// `{scheme}`, `{request_id}` and `{route}`. `{:NAME}` inserts a parameter of `match.path`, and
    /// `{{` inserts `{`. Amid other text, a path's `,` and `;` are percent-encoded, and after a `?`
    /// also its `&`, `=` and `+`.
    ///
    /// `${env:NAME}` and `${file:PATH}` insert a secret. See
    /// `docs/reference/routes.md#variables-and-files`.
    ///
    /// Tollgate never prints or logs a value with such a secret.
    pub(crate) set: BTreeMap<String, String>,
    /// Headers to add, keeping existing values. Values take the same placeholders as `set`.
    /// Default: none.
    pub(crate) add: BTreeMap<String, String>,
    /// Names from `set` and `add` that denials, the edge's errors and preflights get too, as
    /// security headers do. Only for `response_headers`. Default: none.
    ///
    /// The security headers are `Strict-Transport-Security`, `Content-Security-Policy`,
    /// `X-Content-Type-Options`, `X-Frame-Options`, `Referrer-Policy`, `Permissions-Policy`,
    /// `Origin-Agent-Cluster`, `Cross-Origin-*`, and older ones such as `X-XSS-Protection`.
    ///
    /// Such a response keeps a value of its own. Responses without a route, such as 404 and
    /// redirects to HTTPS, get those headers of `route_defaults` that have no placeholder.
    pub(crate) always: Vec<String>,
}

/// A CORS policy.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawCors {
    /// Allowed origins, such as `https://shop.example`, `https://*.shop.example` or `*`. Required.
    ///
    /// Letter case and a default port are ignored. Write an international host in Punycode. Only
    /// `*` without `credentials` allows the origin `null`, which sandboxed frames and local files
    /// send.
    pub(crate) origins: Vec<String>,
    /// Allowed methods besides `GET`, `HEAD` and `POST`. `*` allows all. Default: none.
    pub(crate) methods: Vec<String>,
    /// Request headers that scripts may set. `*` allows all, including `Authorization`. Default:
    /// none.
    pub(crate) headers: Vec<String>,
    /// Headers of the upstream's response that scripts may read. `*` exposes all, also with
    /// `credentials`. Default: none.
    ///
    /// Scripts can always read the rate-limit headers, `Retry-After` and every header that the edge
    /// adds, including those of `response_headers`.
    pub(crate) expose: Vec<String>,
    /// Allows requests with cookies or other browser credentials. Default: false.
    ///
    /// Use it only with named origins: with `*`, any site could act for a signed-in user.
    /// `tollgate check` warns about such patterns.
    pub(crate) credentials: bool,
    /// Time for which browsers may cache a preflight response. Default: 10m.
    pub(crate) max_age: Millis<0, DAY, { 10 * MINUTE }>,
}

/// Deprecation headers of a route.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawDeprecated {
    /// Date of deprecation, such as `2026-01-31`, sent in `Deprecation` (RFC 9745). Required.
    pub(crate) since: String,
    /// Date of planned removal, sent in `Sunset` (RFC 8594). The route keeps working after that
    /// date. Default: none.
    pub(crate) sunset: String,
    /// URL with more information, sent in `Link`. Default: none.
    pub(crate) link: String,
}
