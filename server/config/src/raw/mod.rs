//! Unvalidated `tollgate.yaml`: serde counterparts of the validated types in [`super`].
//!
//! The doc comments become the JSON Schema and the configuration reference. A field's first
//! paragraph has a description of at most 25 words, then `Default: X.` or `Required.` A type of
//! `bounded.rs` adds its range; other keys end with `Range: Y.` Further paragraphs are notes. A
//! field's comment replaces that of its type, so notes about a section belong on the field.

mod acme;
mod action;
mod agent;
mod authorization;
mod bounded;
mod certificate;
mod cluster;
mod compose;
mod compression;
mod edge;
mod http_provider;
mod introspection;
mod jwks;
pub(super) mod lengths;
mod limit;
mod limit_use;
mod listeners;
mod node;
mod provider;
mod ratelimit;
mod requirement;
mod route;
mod route_defaults;
mod sticky_cookie;
mod telemetry;
mod tier;
mod traffic;
mod upstream;
mod webhook;

use std::collections::BTreeMap;

use serde::Deserialize;
use tollgate_core::reservation::{HOLD_MAX, HOLD_MIN};

pub(super) use self::acme::{RawAcme, RawExternalAccount};
pub(super) use self::action::{
    REDIRECTS, RawCors, RawDeprecated, RawForward, RawHeaderEdits, RawRedirect, RawReply, Status,
};
pub(super) use self::agent::RawAgent;
pub(super) use self::authorization::{
    RawAuthorization, RawDecisionLog, RawForwardAuth, RawPathTolerance, RawReservedHeaders,
    RawRevocation, RawRevokedKey, RawRouteMismatch, WRONG_KEYS_WINDOW,
};
#[cfg(test)]
pub(super) use self::bounded::Bounded;
use self::bounded::{HOUR, Integer, Millis, Size, millis};
pub(super) use self::bounded::{Quantity, Ranged};
pub(super) use self::certificate::{RawCertificate, RawCertificateSource, RawNamePart};
pub(super) use self::cluster::{
    REPLICAS, RawAutoJoin, RawCluster, RawClusterTls, RawDurability, RawMember, RawPlaintext,
    RawSecrets,
};
pub(super) use self::compose::{
    RawBodyEdits, RawCompose, RawConflict, RawErrorFormat, RawLeg, RawNonJson, RawQueryEdits,
};
pub(super) use self::compression::{RawCompression, RawEncoding};
pub(super) use self::edge::{HttpsPort, RawClientIpSource, RawEdgeAddress, RawEdgeListener};
pub(super) use self::http_provider::{RawHttpProvider, RawServiceProtocol};
pub(super) use self::introspection::{RawClientAuthMethod, RawIntrospection};
pub(super) use self::jwks::RawKeys;
pub(super) use self::limit::{
    RawAlgorithm, RawColdStart, RawLimit, RawMode, RawOnUnavailable, RawPenalty,
};
pub(super) use self::limit_use::{OUTPUT_TOKENS_DEFAULT, RawCost, RawLimitUse, RawReserve};
pub(super) use self::listeners::{OFF, RawAdminListener, RawClientAuth, RawListeners, RawTls};
pub(crate) use self::node::RawNode;
pub use self::provider::LEEWAY_MAX;
pub(super) use self::provider::{
    RawClaims, RawCredentialSource, RawJwt, RawProvider, RawRetiredPrefixes, RawTokenBinding,
};
pub(super) use self::ratelimit::{RawHeaderNames, RawHeaderStyle, RawRatelimit};
pub(super) use self::requirement::RawRequirement;
pub(super) use self::route::{RawCacheHeaders, RawMatch, RawPaths, RawRoute, RawRouteUnavailable};
pub(super) use self::route_defaults::RawRouteDefaults;
pub(super) use self::sticky_cookie::{RawSameSite, RawStickyCookie};
pub use self::telemetry::{LogFormat, LogLevel};
pub(super) use self::telemetry::{
    RawRatelimitPrometheus, RawStatsd, RawStatsdProtocol, RawTelemetry, RawTimeUnit,
};
pub(super) use self::tier::{RawTier, RawTierBucket, RawTierQuota, RawTiers};
pub(super) use self::traffic::{RawBreaker, RawFallback, RawMirror, RawOutliers, RawRollout};
pub(super) use self::upstream::{
    RawBalance, RawHealthCheck, RawHealthCheckKind, RawProtocol, RawUpstream, RawUpstreamTls,
};
pub(super) use self::webhook::RawWebhook;

const fn yes() -> bool {
    true
}

/// Configuration of a Tollgate node. Every top-level key is optional: an empty file starts a node
/// without limits. Unknown keys are errors.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(title = "tollgate.yaml"))]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawConfig {
    /// Files with further `routes`, `limits` and `upstreams`, relative to this file. In a file's
    /// name, `*` matches any text. Default: none. Range: at most {INCLUDED_FILES_MAX} entries.
    ///
    /// A pattern without matches is an error. See `docs/concepts/routes.md#several-files`.
    pub(super) include: Vec<String>,
    /// Process settings.
    ///
    /// Changes in this section need a restart.
    pub(super) node: RawNode,
    /// Addresses on which the node listens.
    ///
    /// No two listeners may share an address. Port 0 lets the system choose a port. `[::]` also
    /// accepts IPv4.
    ///
    /// A reload applies `anonymous`, `allow_from` and changes within `tls`, also to open
    /// connections. It also applies `admin.roles`, `edge.trusted_proxies`,
    /// `edge.client_address_from`, `edge.client_address_header` and `edge.decision_service`.
    ///
    /// Other changes need a restart. If such a change would take access away, as `address: off`
    /// does, the reload is rejected, so that the listener does not seem closed while it is open.
    pub(super) listeners: RawListeners,
    /// Size limits for decision requests. A request that exceeds one is rejected, never truncated.
    ///
    /// Changes in this section need a restart.
    pub(super) bounds: RawBounds,
    /// Nodes that share counters, API keys and revocations. Without `members`, the node runs as a
    /// single node.
    ///
    /// All members can read the same file. A reload applies `replicas`, `replace_after` and zones.
    /// Other changes in this section need a restart, except for new members.
    pub(super) cluster: RawCluster,
    /// Settings of the sidecar, `tollgate agent`.
    ///
    /// An agent ignores `listeners` and `cluster`, and nodes ignore this section, so they can share
    /// a file. An agent needs the same limits, providers, routes and peppers as the nodes. Changes
    /// in this section need a restart.
    pub(super) agent: RawAgent,
    /// Capacity of the counter store. In a cluster, of all members together, counting each counter
    /// once.
    ///
    /// See `docs/concepts/limits.md#a-full-counter-store`.
    ///
    /// Changes in this section need a restart, except those of `max_counters` and `max_size` in a
    /// cluster. A cluster adopts new values once all members have the same.
    pub(super) counter_store: RawLedger,
    /// Rate-limit files in the format of envoyproxy/ratelimit, or directories of them, relative to
    /// this file. Default: none. Range: at most {LIST_LEN_MAX} entries.
    ///
    /// Tollgate reads every file in a directory, except those whose names start with a dot. It does
    /// not read subdirectories.
    pub(super) ratelimit_files: Vec<String>,
    /// Behaviour of the rate-limit service.
    pub(super) ratelimit: RawRatelimit,
    /// Named limits, by name. Each has `rate`, or `limit` and `window`, or `concurrent`. Default:
    /// none. Range: at most {LIST_LEN_MAX} entries.
    ///
    /// A name has 1 to 64 characters from `a`-`z`, `0`-`9`, `_` and `-`.
    pub(super) limits: BTreeMap<String, RawLimit>,
    /// Limits that this file may remove or redefine, although they have balances, history or own
    /// quotas of clients. Default: none.
    ///
    /// The counters stay stored. See `docs/guides/change-plans.md`.
    pub(super) retired_limits: Vec<String>,
    /// Former prefixes that this file may change, although blocks, records or counters have names
    /// with them, by provider. Default: none.
    ///
    /// That data stays stored, and no longer applies to the provider's callers. See
    /// `docs/guides/change-plans.md#change-a-prefix`.
    pub(super) retired_prefixes: BTreeMap<String, RawRetiredPrefixes>,
    /// Authentication providers, by name. Each has exactly one of `jwt`, `api_key`, `certificate`,
    /// `introspection` and `http`. Default: none. Range: at most {PROVIDERS_MAX} entries.
    ///
    /// A name has 1 to 64 characters from `a`-`z`, `0`-`9`, `_`, `-` and `.`. The names `none` and
    /// `deny` are reserved.
    pub(super) providers: BTreeMap<String, RawProvider>,
    /// Combinations of providers, by name. Each has either `any` or `all`. Default: none. Range: at
    /// most {REQUIREMENTS_MAX} entries.
    ///
    /// Names follow the rules for providers and must differ from every provider's name.
    /// Requirements can nest up to 8 levels deep. One requirement can expand to at most 16
    /// providers and 64 names.
    pub(super) requirements: BTreeMap<String, RawRequirement>,
    /// Quotas that replace those of named limits for clients in a tier, by tier and limit name:
    /// `{pro: {plan: 10000/m}}`. Default: none.
    ///
    /// A quota is a rate with the window of its limit, a number of hits in that window,
    /// `{rate: 10000/m, burst: 500}`, or `unlimited`. Tiers apply on routes, and to callers of the
    /// decision API that name one. Clients without a listed tier get the limit's own quota. A
    /// client that changes tier keeps its counter.
    pub(super) tiers: BTreeMap<String, RawTier>,
    /// Settings that every route inherits, unless it has `inherit: false`.
    ///
    /// See `docs/concepts/routes.md#defaults`.
    pub(super) route_defaults: RawRouteDefaults,
    /// Routes for the edge and for external proxies (`ext_authz`, forward auth). A request that
    /// matches no route is denied. Default: none. Range: at most {ROUTES_MAX} entries.
    ///
    /// A route has at most one action: `upstream`, `compose`, `redirect`, `direct_response` or
    /// `show_quotas`. Without an action, the edge returns 404, or 403 with `auth: deny`.
    ///
    /// Behind another proxy, a route that answers itself forwards no request, and a protective edit
    /// is applied or denies the request. See `docs/concepts/routes.md#behind-another-proxy`.
    pub(super) routes: Vec<RawRoute>,
    /// Services to which the edge forwards requests, by name. Default: none. Range: at most
    /// {UPSTREAMS_MAX} entries.
    ///
    /// A name has 1 to 64 characters from `a`-`z`, `0`-`9`, `_`, `-` and `.`.
    pub(super) upstreams: BTreeMap<String, RawUpstream>,
    /// Canary rollouts, by name. Each shifts traffic to a new version step by step, after `tollgate
    /// canary start NAME`. Default: none. Range: at most {ROLLOUTS_MAX} entries.
    ///
    /// Names follow the rules for upstreams and cannot start with `-`. Every node and standalone
    /// edge needs the rollout in its file. Otherwise it sends all requests to the old version.
    pub(super) rollouts: BTreeMap<String, RawRollout>,
    /// Receivers of events, by name. Default: none. Range: at most {WEBHOOKS_MAX} entries.
    ///
    /// Names follow the rules for upstreams. See `docs/guides/webhooks.md`.
    pub(super) webhooks: BTreeMap<String, RawWebhook>,
    /// Settings that apply to all routes.
    pub(super) authorization: RawAuthorization,
    /// Logging and metrics export.
    ///
    /// Changes in this section need a restart.
    pub(super) telemetry: RawTelemetry,
}

impl RawConfig {
    /// Whether the edge listens.
    pub(super) fn has_edge(&self) -> bool {
        !matches!(&*self.listeners.edge.address, "" | "off")
    }

    /// Whether any proxy may use forward auth.
    pub(super) fn has_forward_auth(&self) -> bool {
        !self.listeners.http.forward_auth.proxies.is_empty()
            || !self.agent.http.forward_auth.proxies.is_empty()
    }

    /// Whether an agent or a standalone edge reads the file, so that no node may.
    pub(super) fn is_for_other_processes(&self) -> bool {
        let calls_nodes =
            !self.agent.nodes.is_empty() || !self.listeners.edge.decision_service.is_empty();
        calls_nodes && self.cluster.members.is_empty()
    }

    /// The section whose `data_dir` applies to a node, and that key's text.
    pub(super) fn data_dir(&self) -> (&'static str, &str) {
        if self.cluster.members.is_empty() {
            ("node", &self.node.data_dir)
        } else {
            ("cluster", &self.cluster.data_dir)
        }
    }
}

/// Size limits for decision requests.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawBounds {
    /// Maximum number of descriptors in a request. Default: 100.
    pub(super) max_descriptors: Integer<1, 10_000, 100>,
    /// Maximum number of entries in a descriptor. Default: 32.
    pub(super) max_entries: Integer<1, { lengths::ENTRIES_MAX as u64 }, 32>,
    /// Maximum size of an entry's key, in bytes. Default: 256.
    pub(super) max_key_size: Size<1, { 64 << 10 }, 256>,
    /// Maximum size of an entry's value. Default: 8KiB.
    ///
    /// Envoy's rate-limit calls and `/json` count a longer value by its start, its end and a digest.
    pub(super) max_value_size: Size<1, { 1 << 20 }, { 8 << 10 }>,
    /// Maximum size of a domain name, in bytes. Default: 256.
    pub(super) max_domain_size: Size<1, { 64 << 10 }, 256>,
    /// Maximum size of a request before decoding. Default: 256KiB.
    pub(super) max_message_size: Size<{ 1 << 10 }, { 64 << 20 }, { 256 << 10 }>,
    /// Memory budget for calls in flight, across all connections. Must be at least
    /// `max_message_size`. Default: 128MiB.
    ///
    /// One address gets at most seven eighths of it. A call beyond its share is rejected at once with
    /// `RESOURCE_EXHAUSTED` or 503, and Envoy's calls are denied. Short calls that arrive whole are
    /// not counted and are always served.
    ///
    /// A waiting gRPC call counts 16 KiB, except for the first two on each connection. An
    /// incomplete body counts its size beyond 4 KiB; over gRPC, the declared length counts. Memory
    /// for the connections themselves is not included.
    pub(super) max_in_flight_size: Size<{ 1 << 20 }, { 1 << 40 }, { 128 << 20 }>,
}

/// Capacity of the counter store.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawLedger {
    /// Maximum number of counters. Default: as many as fit into `max_size`.
    pub(super) max_counters: Option<Integer<1_000, 1_000_000_000>>,
    /// Maximum memory for counters and their labels. Default: 512MiB.
    pub(super) max_size: Size<{ 1 << 20 }, { 1 << 40 }, { 512 << 20 }>,
    /// Maximum number of calendar, credit and metered counters, which are never evicted. Further
    /// ones are rejected. Default: 1000000.
    ///
    /// They count against neither `max_counters` nor `max_size`.
    pub(super) max_durable_counters: Integer<1, 100_000_000, 1_000_000>,
    /// Maximum number of open reservations, at an average of four limits each. Further ones are
    /// rejected. 0 disables reservations. Default: 100000.
    pub(super) max_reservations: Integer<0, 10_000_000, 100_000>,
    /// Percentage of `max_reservations` that unauthenticated callers at one address may hold on a
    /// node. 100 removes the bound. Default: 80.
    ///
    /// An IPv6 /64 counts as one address. A reservation counts once for every four descriptors and
    /// every ten minutes of its duration.
    pub(super) anonymous_reservations_percent: Integer<1, 100, 80>,
    /// Maximum duration of an unauthenticated caller's reservation. Default: 1h.
    ///
    /// A longer reservation is shortened, and `ends_after` in the response reports the granted
    /// duration. The bound applies to each extension, not to their sum.
    pub(super) max_anonymous_hold: Millis<{ millis(HOLD_MIN) }, { millis(HOLD_MAX) }, HOUR>,
}
