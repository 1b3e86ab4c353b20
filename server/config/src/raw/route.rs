//! The raw `routes` section.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, de};
use tollgate_core::reservation::{HOLD_MAX, HOLD_MIN};

use super::bounded::{Millis, millis};
use super::limit_use::RawLimitUse;
use super::route_defaults::RawRouteDefaults;
use super::tier::RawTiers;
use super::{
    RawBodyEdits, RawCompose, RawCompression, RawCors, RawDeprecated, RawErrorFormat, RawForward,
    RawHeaderEdits, RawPathTolerance, RawQueryEdits, RawRedirect, RawReply,
};
use crate::macros::{section, visit_forms};

/// A route: the requests that it matches, their access rules and the edge's action.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawRoute {
    /// Unique name of the route: 1 to 64 characters from `a`-`z`, `0`-`9`, `_`, `-` and `.`.
    /// Required.
    pub(crate) id: String,
    /// Conditions that a request must all meet. If several routes match, the most specific one
    /// applies.
    ///
    /// See `docs/concepts/routes.md#precedence`.
    #[serde(default, rename = "match")]
    pub(crate) matches: RawMatch,
    /// Of the routes that match a request, those with the highest priority win, however specific
    /// the others are. It can be negative. Default: 0.
    ///
    /// A route that takes requests from another without its guards must be an exception within that
    /// route, or have a higher priority. See `docs/concepts/routes.md#guards-of-other-routes`.
    #[serde(default)]
    pub(crate) priority: i64,
    /// Name of a provider or requirement, `none` to allow all requests, or `deny` to deny all.
    /// Required unless it is inherited. Default: `route_defaults.auth`.
    #[cfg_attr(test, schemars(default, skip_serializing_if = "String::is_empty"))]
    pub(crate) auth: String,
    /// Whether the route takes the settings of `route_defaults`. Default: true.
    #[serde(default = "super::yes")]
    pub(crate) inherit: bool,
    /// The only client addresses and networks that may use the route. Other and unknown addresses
    /// get 403, before authentication. Default: none. Range: at most {ALLOW_FROM_MAX} entries.
    ///
    /// An empty list is an error, so that removing the last entry cannot open the route.
    #[serde(default)]
    pub(crate) allow_from: Vec<String>,
    /// Ambiguous path forms that this route allows, beside `authorization.allow_path_forms`.
    /// Default: none.
    ///
    /// See `docs/concepts/routes.md#path-normalization`.
    ///
    /// A path gets 400 if it leaves its route when it is cut at `;`. A parameter such as `:id`
    /// takes `a%2Fb` as one value. No form allows `%00`, more than three layers of encoding, or a
    /// `..` that appears only after decoding.
    #[serde(default)]
    pub(crate) allow_path_forms: Vec<RawPathTolerance>,
    /// Scopes that the credential must all have. Default: none.
    #[serde(default)]
    pub(crate) scopes: Vec<String>,
    /// Public URL of the protected resource, such as `https://api.example.com/mcp`. The edge
    /// publishes its metadata (RFC 9728), and challenges name it. Default: none.
    ///
    /// It can contain `${env:NAME}` and `${file:PATH}`. Routes with the same URL share one document
    /// with all their issuers and scopes. See `docs/concepts/identity.md#mcp-servers`.
    #[serde(default)]
    pub(crate) resource: String,
    /// CEL policy that must be true, such as `"admin" in identity.roles`. An evaluation error
    /// denies the request. Default: none.
    #[serde(default)]
    pub(crate) allow: String,
    /// CEL policy to try out. Requests that it would deny are logged and counted, but still
    /// allowed. Default: none.
    #[serde(default)]
    pub(crate) shadow_allow: String,
    /// Named limits charged for each allowed request. Either all are charged or none. Default:
    /// none. Range: at most {ROUTE_LIMITS_MAX} entries.
    ///
    /// `plan` is short for `{name: plan}`. See `docs/concepts/limits.md#counters`.
    #[serde(default)]
    pub(crate) limits: Vec<RawLimitUse>,
    /// Longest time for which a request of ext_authz holds its slots and estimates. Default: `10m`.
    ///
    /// ext_authz cannot renew a hold, so set it above Envoy's timeout for the route. The edge and
    /// ext_proc renew their holds, and ignore this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) hold_for: Option<Millis<{ millis(HOLD_MIN) }, { millis(HOLD_MAX) }>>,
    /// Whether the edge and ext_proc end an open request when its token or client certificate
    /// expires, after the provider's `leeway`. Default: only streams end.
    ///
    /// WebSockets, event streams and gRPC streams end, whereas uploads, downloads and answers with a
    /// cost from the response may finish. With `true` all of them end, and with `false` none.
    ///
    /// A withdrawal of access always ends them. See `docs/concepts/edge.md#open-streams`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) close_on_token_expiry: Option<bool>,
    /// Forwards requests to an upstream. `upstream: shop` is short for `upstream: {service: shop}`.
    /// Default: none.
    #[serde(default)]
    pub(crate) upstream: Option<RawForward>,
    /// Calls several upstreams and combines their JSON responses. The client's request is
    /// authorized and charged once. Default: none.
    ///
    /// The response gets the strictest `Cache-Control` and all `Vary` values of the subrequests;
    /// see `docs/guides/compose.md#cache-headers`. Their other headers are dropped, except those in
    /// `copy_headers`.
    /// The response is compressed with gzip if a subrequest's response was.
    ///
    /// The response has `no-store`, `no-cache`, `private`, `must-revalidate`, `proxy-revalidate`
    /// and `no-transform` if any subrequest has them. It has `public` and `immutable` if all have
    /// them. A response to an authenticated request is `private`, unless all have `public` or
    /// `s-maxage`.
    ///
    /// The lifetime is the shortest of `max-age`, `s-maxage` and `Expires`, less that subrequest's
    /// `Age`. It is absent if a subrequest states none, and so are `stale-while-revalidate` and
    /// `stale-if-error`, of which the shortest applies too. `CDN-Cache-Control` and its variants
    /// cap `s-maxage`.
    #[serde(default)]
    pub(crate) compose: Option<RawCompose>,
    /// Returns a redirect. URL parts that are not set, including the query, stay as in the request.
    /// Default: none.
    ///
    /// Set at least one of `scheme`, `host`, `port` and `path`. `auth`, `allow` and `limits` still
    /// apply.
    #[serde(default)]
    pub(crate) redirect: Option<RawRedirect>,
    /// Returns a fixed response. `auth`, `allow` and `limits` still apply. Default: none.
    #[serde(default)]
    pub(crate) direct_response: Option<RawReply>,
    /// Returns the caller's own quotas and usage as JSON, and spends none of them. Default: false.
    ///
    /// It shows at most 32 limits, and sets `truncated` if there are more. The route inherits no
    /// limit by `client`, `user` or `key`. See
    /// `docs/guides/sell-plans.md#let-customers-see-their-usage`.
    #[serde(default)]
    pub(crate) show_quotas: bool,
    /// Edits to request headers, applied in the order `remove`, `rename`, `set`, `add`.
    ///
    /// Identity headers are set afterwards, so these edits cannot change them. `set` and `add` can
    /// write the header from which the client's credential was stripped.
    #[serde(default)]
    pub(crate) request_headers: RawHeaderEdits,
    /// Edits to query parameters, applied in the order `remove`, `rename`, `set`, `add`. Needs
    /// `upstream`. Default: none.
    ///
    /// In a query with more than 100 parameters, the edge puts its own first.
    #[serde(default)]
    pub(crate) request_query: Option<RawQueryEdits>,
    /// Edits to JSON request bodies. Needs `upstream`. Without this section, bodies are forwarded
    /// unread. Default: none.
    ///
    /// Edits apply in the order `unwrap`, `keep`, `remove`, `rename`, `set`, `wrap`. In JSON
    /// pointers, `*` matches all elements or members, and `/` is the whole body. Other values keep
    /// their order and digits.
    ///
    /// The edge keeps the last of a repeated member. It reads UTF-8 whatever the `charset`, and
    /// forwards one JSON `Content-Type` without another charset. To accept both an object and a
    /// list of objects, name both: `remove: [/is_admin, "/*/is_admin"]`.
    #[serde(default)]
    pub(crate) request_body: Option<RawBodyEdits>,
    /// Edits to response headers, applied in the order `remove`, `rename`, `set`, `add`.
    ///
    /// They also act on the rate-limit headers. Denials and the edge's errors get only the security
    /// headers and those in `always`; see `docs/concepts/edge.md#headers-and-cors`.
    #[serde(default)]
    pub(crate) response_headers: RawHeaderEdits,
    /// Edits to the JSON bodies of 2xx responses. Needs `upstream`. Without this section, bodies
    /// are forwarded unread. Default: none.
    ///
    /// Edits apply in the order `unwrap`, `keep`, `remove`, `rename`, `set`, `wrap`. In JSON
    /// pointers, `*` matches all elements or members, and `/` is the whole body. Other values keep
    /// their order and digits.
    ///
    /// The edge offers upstreams only gzip, and compresses a gzip response again after editing. It
    /// removes digest headers and answers range requests with the whole body. A strong `ETag`
    /// becomes weak; see `docs/guides/compose.md#conditional-requests`.
    #[serde(default)]
    pub(crate) response_body: Option<RawBodyEdits>,
    /// Replaces upstream statuses, by status or class: `{404: 204, 5xx: 502}`. Status 204 drops the
    /// body. Needs `upstream`. Default: none. Range: {Status}.
    #[serde(default)]
    pub(crate) response_status: BTreeMap<String, u64>,
    /// Gives all 4xx and 5xx responses one format, including the upstream's but excluding gRPC.
    /// `{}` selects problem details (RFC 9457). Default: none.
    ///
    /// Behind another proxy, it applies only to Tollgate's denials.
    #[serde(default)]
    pub(crate) error_format: Option<RawErrorFormat>,
    /// CORS policy. Without this section, the upstream's CORS headers pass unchanged. Default:
    /// none.
    ///
    /// The edge answers preflight requests with 204 before authentication. All other responses,
    /// including rejections, get CORS headers, and the upstream's are removed. An origin that is
    /// not listed gets no `Access-Control-Allow-Origin`.
    ///
    /// A preflight has no header values or cookies. If routes differ only in those, the most
    /// specific candidate that allows the origin answers it.
    #[serde(default)]
    pub(crate) cors: Option<RawCors>,
    /// Compresses responses for clients that accept it. `{}` uses the defaults. Default: none.
    ///
    /// Do not compress a response that has a secret beside text from the request, because its size
    /// reveals the secret (BREACH). See `docs/concepts/edge.md#compression`.
    ///
    /// Ranges, encoded responses and those with `no-transform` stay unchanged. An HTTP/1.0 client
    /// gets a response of known length uncompressed, so that it can detect a cut. While a core
    /// compresses 256 responses, it sends further ones uncompressed.
    ///
    /// The `ETag` `"v1"` becomes `W/"v1--gzip"`, which the edge restores in conditional requests.
    #[serde(default)]
    pub(crate) compression: Option<RawCompression>,
    /// Whether the edge corrects cache headers for what it adds to a request or response. Default:
    /// `protect`.
    ///
    /// See `docs/concepts/edge.md#shared-caches`.
    ///
    /// `private` replaces `public` and `s-maxage`, and keeps `max-age`. The edge then also removes
    /// `CDN-Cache-Control` and its vendor variants, `Surrogate-Control`, `Edge-Control` and
    /// `X-Accel-Expires`. When it adds to `Vary`, it sends one line, because nginx before 1.23
    /// reads only the last.
    #[serde(default)]
    pub(crate) cache_headers: RawCacheHeaders,
    /// Adds deprecation headers to responses, except to rejections. Default: none.
    #[serde(default)]
    pub(crate) deprecated: Option<RawDeprecated>,
    /// Handling of requests whose limits cannot be charged. Credentials must still be valid.
    /// Default: `limits`.
    #[serde(default)]
    pub(crate) on_unavailable: RawRouteUnavailable,
    /// Tier rates for this route's `limits`. They override the matching entries of the top-level
    /// `tiers`. Default: none.
    #[serde(default)]
    pub(crate) tiers: RawTiers,
    /// Identity headers for this route, merged with `authorization.headers`. An empty value omits
    /// that header. Default: none.
    ///
    /// Clients cannot send these names on any route that can reach the same upstream.
    #[serde(default)]
    pub(crate) identity_headers: BTreeMap<String, String>,
}

impl RawRoute {
    /// Whether the edge serves the route.
    pub(crate) const fn has_action(&self) -> bool {
        self.upstream.is_some()
            || self.compose.is_some()
            || self.redirect.is_some()
            || self.direct_response.is_some()
            || self.show_quotas
    }

    /// The policy that the route inherits from `defaults`; empty if there is none.
    pub(crate) fn inherited_allow<'a>(&self, defaults: &'a RawRouteDefaults) -> &'a str {
        if self.inherit { &defaults.allow } else { "" }
    }
}

/// Handling of a response's cache headers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawCacheHeaders {
    /// A response that depends on the caller becomes `private`.
    #[default]
    Protect,
    /// The headers stay unchanged. An authenticated response without `Cache-Control` becomes
    /// `private`.
    Keep,
}

/// Handling of requests whose limits cannot be charged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawRouteUnavailable {
    /// Each limit's own `on_unavailable` applies.
    #[default]
    Limits,
    /// Requests are allowed uncounted, with `X-RateLimit-Degraded: 1`.
    Allow,
}

section! {
    /// Conditions that select a route.
    #[derive(Serialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawMatch {
        /// Host names without ports. `*.example.com` matches all subdomains. An empty list matches
        /// every host. Default: none.
        ///
        /// HTTP/1.0 requests may omit `Host`, as health checks do. They match only routes without
        /// `hosts`, and their `request.host` is empty. The upstream gets its first endpoint as
        /// `Host`, unless a `host` is set.
        pub(crate) hosts: Vec<String>,
        /// Path pattern: exact (`/orders`), with parameters (`/users/:id`, `/calls/{id}.json`), a
        /// prefix (`/static/*`), or a regular expression after `~`. A list of up to 64 patterns
        /// matches any of them. Default: `/*`.
        ///
        /// See `docs/concepts/routes.md#matching`.
        ///
        /// `:id(int)` matches up to 19 digits, and `:id(uuid)` a UUID. `:id(slug)` matches
        /// lower-case letters and digits with single hyphens between them. The named groups of a
        /// regular expression become parameters.
        ///
        /// Of two parameters in one segment, the first takes as much as it can. Each pattern of a
        /// list has its own precedence.
        ///
        /// All regular expressions have the syntax of Rust's `regex` crate. As in RE2, `\d`, `\s`,
        /// `\w` and `\b` are ASCII.
        pub(crate) path: RawPaths = RawPaths::One("/*".to_owned()),
        /// Methods, in upper case. An empty list matches every method. Default: none.
        ///
        /// The edge returns 405 with `Allow` if only the method prevents a match. It always rejects
        /// `CONNECT` and `TRACE` with 405.
        pub(crate) methods: Vec<String>,
        /// Headers that must all match. A value is exact text, `~` followed by a regular
        /// expression, or `*` for any value. Default: none.
        ///
        /// A regular expression must match the whole value. Repeated headers are joined with `,`. A
        /// header that an external proxy does not send to Tollgate counts as absent.
        pub(crate) headers: BTreeMap<String, String>,
        /// Query parameters that must all match, with values as in `headers`. The first occurrence
        /// of a repeated parameter selects the route. Default: none.
        pub(crate) query: BTreeMap<String, String>,
        /// Cookies that must all match, with values as in `headers`. The first occurrence of a
        /// repeated cookie selects the route. Default: none.
        pub(crate) cookies: BTreeMap<String, String>,
        /// Client addresses and networks. An empty list matches every client. Default: none.
        ///
        /// Requests from other or unknown addresses fall through to the next best route. To deny
        /// them, use the route's `allow_from` instead.
        pub(crate) client_ips: Vec<String>,
    }
}

/// One path pattern, or several.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
pub(crate) enum RawPaths {
    One(String),
    Several(Vec<String>),
}

visit_forms! {
    RawPaths, deserialize_any, "a path such as `/api/*`, or a list of paths";

    fn visit_str<E: de::Error>(self, text: &str) -> Result<RawPaths, E> {
        Ok(RawPaths::One(text.to_owned()))
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, list: A) -> Result<RawPaths, A::Error> {
        Vec::deserialize(de::value::SeqAccessDeserializer::new(list)).map(RawPaths::Several)
    }
}
