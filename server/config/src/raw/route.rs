//! The raw `routes` and `authorization` sections.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{
    RawBodyEdits, RawCompose, RawCors, RawDeprecated, RawErrorFormat, RawForward, RawHeaderEdits,
    RawQueryEdits, RawRedirect, RawReply,
};
use crate::quantity::{HumanDuration, Rate};

pub(crate) const ROUTES_MAX: usize = 10_000;
pub(crate) const STALENESS_MAX: Duration = Duration::from_secs(24 * 60 * 60);
pub(crate) const WRONG_KEYS_WINDOW: (Duration, Duration) =
    (Duration::from_secs(1), Duration::from_secs(24 * 60 * 60));

/// What holds for some requests. Of all routes that fit, the most specific one counts, whatever their
/// order: by host, then by path, then by method. What fits none is denied.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawRoute {
    /// The route's name: 1 to 64 of `a`-`z`, `0`-`9`, `_`, `-` and `.`. A proxy may name it, too, in
    /// `context_extensions: {route: ID}`. Required.
    pub(crate) id: String,
    /// Which requests.
    #[serde(default, rename = "match")]
    pub(crate) matches: RawMatch,
    /// What must be shown: a provider, a requirement, `none` (everybody passes) or `deny` (nobody).
    /// Required.
    pub(crate) require: String,
    /// What the credential must have been given for: all of these. Default: none.
    #[serde(default)]
    pub(crate) scopes: Vec<String>,
    /// A policy (CEL), which must be true: `"admin" in identity.roles || request.method == "GET"`.
    /// Default: empty, everybody who is known.
    #[serde(default)]
    pub(crate) allow: String,
    /// A policy that is tried: what it would deny is logged and counted, and passes. Default: empty.
    #[serde(default)]
    pub(crate) shadow_allow: String,
    /// Named limits that a request which may go on is charged against: all of them, or none. They count
    /// by `ip`, `user`, `client`, `tier`, `provider`, `route`, `host` and `method`. Default: none.
    #[serde(default)]
    pub(crate) limits: Vec<String>,
    /// Where the edge sends its requests; whoever asks over another listener forwards them itself. Default:
    /// none, the edge has nothing here (404).
    #[serde(default)]
    pub(crate) upstream: Option<RawForward>,
    /// Several services whose answers the edge puts together, in place of `upstream`. Default: none.
    #[serde(default)]
    pub(crate) compose: Option<RawCompose>,
    /// Where the edge sends its clients, in place of `upstream`. Default: none.
    #[serde(default)]
    pub(crate) redirect: Option<RawRedirect>,
    /// What the edge answers itself, in place of `upstream`. Default: none.
    #[serde(default)]
    pub(crate) answer: Option<RawReply>,
    /// What the edge changes about headers of requests. Default: nothing.
    #[serde(default)]
    pub(crate) request_headers: RawHeaderEdits,
    /// What the edge changes about the query that the upstream gets. Default: nothing.
    #[serde(default)]
    pub(crate) request_query: Option<RawQueryEdits>,
    /// What it changes about bodies of requests, which are JSON. Default: nothing, no body is read.
    #[serde(default)]
    pub(crate) request_body: Option<RawBodyEdits>,
    /// What the edge changes about headers of answers, but for those that refuse. Default: nothing.
    #[serde(default)]
    pub(crate) response_headers: RawHeaderEdits,
    /// What it changes about bodies of the upstream's answers with a status of 2xx, which are JSON. Default: nothing,
    /// no body is read.
    #[serde(default)]
    pub(crate) response_body: Option<RawBodyEdits>,
    /// Other statuses for those of the upstream: `{404: 204, 5xx: 502}`. Default: none.
    #[serde(default)]
    pub(crate) response_status: BTreeMap<String, u64>,
    /// One form for all errors of the route. Default: none, each is as whoever refuses has written it.
    #[serde(default)]
    pub(crate) error_format: Option<RawErrorFormat>,
    /// Who may use it from a browser. Default: none, whatever the upstream says.
    #[serde(default)]
    pub(crate) cors: Option<RawCors>,
    /// Whether clients are told to use another one. Default: none, they are not.
    #[serde(default)]
    pub(crate) deprecated: Option<RawDeprecated>,
    /// What becomes of requests if their limits cannot be asked: `limits` does what each limit says, `allow`
    /// lets them pass with `X-RateLimit-Degraded: 1`. Who it is must be known all the same. Default: `limits`.
    #[serde(default)]
    pub(crate) on_unavailable: RawRouteUnavailable,
    /// What tiers allow on this route, in place of `tiers`. Default: none.
    #[serde(default)]
    pub(crate) tiers: RawTiers,
    /// Headers that tell the upstream who asks, beside those of `authorization.headers`: what they are
    /// set to, as there. An empty text takes one away again. Default: none.
    #[serde(default)]
    pub(crate) headers: BTreeMap<String, String>,
}

/// What becomes of requests whose limits cannot be asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawRouteUnavailable {
    /// What each limit says.
    #[default]
    Limits,
    /// They pass.
    Allow,
}

/// What limits allow those of each tier: `{pro: {plan: 10000/m}}`.
pub(crate) type RawTiers = BTreeMap<String, BTreeMap<String, Rate>>;

/// Which requests a route is for.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawMatch {
    /// Hosts, without ports; `*.example.com` is all below `example.com`. Default: none, every host.
    pub(crate) hosts: Vec<String>,
    /// A path. `/orders` is this one, `/users/:id` has any segment in the place of `:id` (`:id(int)`,
    /// `:id(uuid)` and `:id(slug)` only such ones), `/static/*` is `/static` and all below, and behind `~`
    /// stands a regular expression for all of it. Default: `/*`, every path.
    pub(crate) path: String,
    /// Methods, in upper case. Default: none, every method.
    pub(crate) methods: Vec<String>,
    /// Headers, all of them: `{x-version: "2"}` is this value, `~EXPRESSION` a regular expression for all of it,
    /// `*` any value. Default: none.
    pub(crate) headers: BTreeMap<String, String>,
    /// Parameters of the query, likewise; of several with one name, the first. Default: none.
    pub(crate) query: BTreeMap<String, String>,
    /// Cookies, likewise. Default: none.
    pub(crate) cookies: BTreeMap<String, String>,
    /// Addresses and networks that requests come from; for everybody else the route is not there. Default: none,
    /// from everywhere.
    pub(crate) sources: Vec<String>,
}

impl Default for RawMatch {
    fn default() -> Self {
        Self {
            hosts: Vec::new(),
            path: "/*".to_owned(),
            methods: Vec::new(),
            headers: BTreeMap::new(),
            query: BTreeMap::new(),
            cookies: BTreeMap::new(),
            sources: Vec::new(),
        }
    }
}

/// What holds for all routes.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawAuthorization {
    /// Headers that tell upstreams who asks, each with what it is set to: `identity.user`,
    /// `identity.email`, `identity.roles`, `identity.client`, `identity.tier`, `identity.provider`, or a
    /// claim as `claims.org.id`. No client can bring them. Default: `x-user-id`, `x-user-email`,
    /// `x-user-role`, `x-client-id` and `x-client-tier`.
    pub(crate) headers: BTreeMap<String, String>,
    /// Other headers that no client can bring to an upstream; `*` may stand at the end. `_` and `-` are
    /// the same in them. Default: `x-auth-*`.
    pub(crate) reserved_headers: Vec<String>,
    /// Forms of paths that go on as they came if they stand here. Without it they are refused, because upstreams
    /// differ about them: `encoded_slash` (`%2F`), `semicolon`, `double_encoding` (`%252F`) and `empty_segments`
    /// (`//`, which the edge merges otherwise). Default: none.
    pub(crate) tolerate: Vec<RawPathTolerance>,
    /// Named limits of every request, charged before anybody looks at what it shows. They count by `ip`,
    /// `host` and `method`. Default: none.
    pub(crate) limits: Vec<String>,
    /// Named limits of credentials that do not count: whoever has reached one is refused. They count by
    /// the same. Default: none.
    pub(crate) failed_limits: Vec<String>,
    /// How API keys are made and kept.
    pub(crate) api_keys: RawApiKeys,
    /// How old may be what this node knows of API keys and revocations. A node that has heard of no change
    /// for longer refuses API keys (503), because they may have been taken back: it is cut off from its
    /// cluster. 0s: it goes on by what it knows. Default: 10s. Range: 0s to 1d.
    pub(crate) max_staleness: HumanDuration,
    /// Tokens that do not count any more, at most 100000; `tollgate revocations` needs no file. Default:
    /// none.
    pub(crate) revoked: Vec<RawRevocation>,
    /// What becomes of a request of `tollgate edge` if no configuration that this node had in the last minute
    /// says of its route what the edge's file says: `judge` goes by the newest route of that name, `refuse` refuses
    /// it (503). Default: `judge`.
    pub(crate) on_route_mismatch: RawRouteMismatch,
    /// Which requests are logged, each with its decision's id. Default: `denied`.
    pub(crate) log: RawDecisionLog,
}

impl Default for RawAuthorization {
    fn default() -> Self {
        let headers = [
            ("x-user-id", "identity.user"),
            ("x-user-email", "identity.email"),
            ("x-user-role", "identity.roles"),
            ("x-client-id", "identity.client"),
            ("x-client-tier", "identity.tier"),
        ];
        Self {
            headers: headers.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            reserved_headers: vec!["x-auth-*".to_owned()],
            tolerate: Vec::new(),
            limits: Vec::new(),
            failed_limits: Vec::new(),
            api_keys: RawApiKeys::default(),
            max_staleness: HumanDuration(Duration::from_secs(10)),
            revoked: Vec::new(),
            on_route_mismatch: RawRouteMismatch::default(),
            log: RawDecisionLog::default(),
        }
    }
}

/// How API keys are made and kept.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawApiKeys {
    /// What new keys begin with, so that people and scanners for leaked secrets know them: 1 to 32 letters
    /// and digits, and `_` between them. Default: `tg`.
    pub(crate) prefix: String,
    /// Secrets under which keys are kept, 16 bytes at least, each as `${file:PATH}` or `${env:NAME}`: whoever
    /// has a copy of the records alone can check no guess. The first one is for new keys; take an old one
    /// away when no key is kept under it any more. At most 4, the same on every node. Default: none.
    pub(crate) peppers: Vec<String>,
    /// What somebody is told who shows a key that was taken back, and its right secret. Default:
    /// `forbidden`.
    pub(crate) revoked: RawRevokedKey,
    /// Wrong keys that one address (of IPv6, one /64) may show to a node before the next ones are slowed: they are
    /// answered 429, and up to a second late. A key that counts is never slowed. 0/m: no address is. Default:
    /// `30/m`. Range of the length of time: 1s to 1d.
    pub(crate) wrong_keys_max: Rate,
}

impl Default for RawApiKeys {
    fn default() -> Self {
        Self {
            prefix: "tg".to_owned(),
            peppers: Vec::new(),
            revoked: RawRevokedKey::default(),
            wrong_keys_max: Rate { hits: 30, per: Duration::from_secs(60) },
        }
    }
}

/// What the owner of a key is told that was taken back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawRevokedKey {
    /// That this is not allowed (403).
    #[default]
    Forbidden,
    /// The same as with a wrong key (401).
    Unauthenticated,
}

/// A form of paths about which upstreams differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawPathTolerance {
    /// `%2F` and `%5C` belong to a segment.
    EncodedSlash,
    /// `;` is a character like others.
    Semicolon,
    /// `%25` may stand before two digits, as in `feature%252Flogin`. Refused if the path, decoded once more, is on
    /// another route or has `..`.
    DoubleEncoding,
    /// `//` stays. Refused if the path without its empty segments is on another route.
    EmptySegments,
}

/// What becomes of a request on a route that the files of an edge and of a node do not agree about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawRouteMismatch {
    /// The newest route of that name judges it.
    #[default]
    Judge,
    /// It is refused.
    Refuse,
}

/// Which requests are logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawDecisionLog {
    /// None.
    None,
    /// Those that are denied, at most 100 a second.
    #[default]
    Denied,
    /// All.
    All,
}

/// A token, or all of one user.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawRevocation {
    /// Whose they are (`iss`). Required.
    pub(crate) issuer: String,
    /// One token, by its `jti`. Excludes `user`.
    #[serde(default)]
    pub(crate) id: String,
    /// All tokens of this `sub` that were given before `issued_before`.
    #[serde(default)]
    pub(crate) user: String,
    /// Seconds since 1970, as `iat` has them. Goes with `user`.
    #[serde(default)]
    pub(crate) issued_before: u64,
}

/// Who may ask over HTTP whether a request may go on.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawForwardAuth {
    /// Addresses and networks (`10.0.0.0/8`) of proxies: whoever asks decides what the request was, so
    /// nobody else may. `/auth/forward`, `/auth/nginx` and `/auth/envoy` answer them. Default: none,
    /// nobody.
    pub(crate) proxies: Vec<String>,
    /// What becomes of requests that bring a reserved header (`authorization.reserved_headers`, and those that
    /// routes set), in any spelling, and whose proxy cannot be told to take it away. Default: `refuse`.
    pub(crate) reserved_headers: RawReservedHeaders,
}

/// What becomes of requests that bring a reserved header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawReservedHeaders {
    /// They are answered 400.
    #[default]
    Refuse,
    /// They pass: the proxies take such headers away themselves, or overwrite them.
    Allow,
}
