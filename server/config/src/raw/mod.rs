//! Unvalidated `tollgate.yaml`: serde counterparts of the validated types in [`super`].
//!
//! The doc comments become the JSON Schema and the configuration reference. A field's first
//! paragraph has a description of at most 25 words, then `Default: X.` or `Required.`, then
//! `Range: Y.` if it is bounded. Further paragraphs are notes. A field's comment replaces that of
//! its type, so notes about a section belong on the field.

mod acme;
mod action;
mod agent;
mod authorization;
mod cluster;
mod compose;
mod compression;
mod edge;
mod introspection;
mod jwks;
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
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tollgate_core::reservation::{HOLD_MAX, HOLD_MIN};

pub(super) use self::acme::{RawAcme, RawExternalAccount};
pub(super) use self::action::{
    BODY_BYTES, CORS_AGE_MAX, REDIRECTS, RawCors, RawDeprecated, RawForward, RawHeaderEdits,
    RawRedirect, RawReply, STATUSES,
};
pub(super) use self::agent::RawAgent;
pub(super) use self::authorization::{
    RawAuthorization, RawDecisionLog, RawForwardAuth, RawPathTolerance, RawReservedHeaders,
    RawRevocation, RawRevokedKey, RawRouteMismatch, STALENESS_MAX, WRONG_KEYS_WINDOW,
};
pub(super) use self::cluster::{
    ELECTION, FEATURE_LEVEL, GROUPS, HEARTBEAT, REMOVE_AFTER, REPLICAS, RawAutoJoin, RawCluster,
    RawClusterTls, RawDurability, RawMember, RawPlaintext, RawSecrets, SECRET_BYTES,
};
pub(super) use self::compose::{
    COMPOSE_TIMEOUT, RawBodyEdits, RawCompose, RawConflict, RawErrorFormat, RawLeg, RawNonJson,
    RawQueryEdits, TRANSFORM_BYTES,
};
pub(super) use self::compression::{COMPRESSED_BYTES, RawCompression, RawEncoding};
pub(super) use self::edge::{
    EXTRA_ADDRESSES_MAX, HEAD_BYTES, HTTPS_PORT, RawClientIpSource, RawEdgeAddress, RawEdgeListener,
};
pub(super) use self::introspection::{
    INTROSPECTION_CACHE_MAX, INTROSPECTION_CALLS, RawClientAuthMethod, RawIntrospection,
};
pub(super) use self::jwks::{REFRESH, RawKeys, STALE_MAX, TIMEOUT};
pub(super) use self::limit::{
    RawAlgorithm, RawColdStart, RawLimit, RawMode, RawOnUnavailable, RawPenalty,
};
pub(super) use self::limit_use::{RawCost, RawLimitUse, RawReserve};
pub(super) use self::listeners::{
    ALLOW_FROM_MAX, OFF, RawAdminListener, RawClientAuth, RawListeners, RawTls,
};
pub(crate) use self::node::RawNode;
pub use self::provider::LEEWAY_MAX;
pub(super) use self::provider::{
    LIFETIME_MAX, LIST_LEN, PROVIDERS_MAX, RawCertificate, RawCertificateSource, RawClaims,
    RawCredentialSource, RawJwt, RawNamePart, RawProvider, RawTokenBinding,
};
pub(super) use self::ratelimit::{RawHeaderNames, RawHeaderStyle, RawRatelimit};
pub(super) use self::requirement::RawRequirement;
pub(super) use self::route::{
    ROUTES_MAX, RawCacheHeaders, RawMatch, RawPaths, RawRoute, RawRouteUnavailable,
};
pub(super) use self::route_defaults::RawRouteDefaults;
pub(super) use self::sticky_cookie::{COOKIE_AGE_MAX, RawSameSite, RawStickyCookie};
pub(super) use self::telemetry::{
    FLUSH_INTERVAL, RawRatelimitPrometheus, RawStatsd, RawStatsdProtocol, RawTelemetry,
    RawTimeUnit, STATSD_PORT,
};
pub use self::telemetry::{LogFormat, LogLevel};
pub(super) use self::tier::{RawTier, RawTierBucket, RawTierQuota, RawTiers};
pub(super) use self::traffic::{
    FAILURES, INTERVAL, MIRROR_BYTES, MIRROR_REQUESTS, OPEN_MAX, REQUESTS_MAX, REQUESTS_MIN,
    ROLLOUT_DEADLINE, ROLLOUTS_MAX, RawBreaker, RawFallback, RawMirror, RawOutliers, RawRollout,
    STEPS_MAX, VERSIONS_MAX, WEIGHTS, WINDOW,
};
pub(super) use self::upstream::{
    ENDPOINTS_MAX, IDLE_MAX, RETRIES, RawBalance, RawHealthCheck, RawHealthCheckKind, RawProtocol,
    RawUpstream, RawUpstreamTls, TIMEOUT_MAX, UPSTREAMS_MAX,
};
pub(super) use self::webhook::RawWebhook;
use super::quantity::{ByteSize, HumanDuration};

/// An inclusive range of allowed values.
#[derive(Clone, Copy, Debug)]
pub(super) struct Range {
    pub(super) min: u64,
    pub(super) max: u64,
}

const fn range(min: u64, max: u64) -> Range {
    Range { min, max }
}

const fn yes() -> bool {
    true
}

pub(super) const WORKERS: Range = range(0, 1_024);
pub(super) const DESCRIPTORS: Range = range(1, 10_000);
pub(super) const ENTRIES: Range = range(1, 256);
pub(super) const KEY_BYTES: Range = range(1, 64 << 10);
pub(super) const VALUE_BYTES: Range = range(1, 1 << 20);
pub(super) const DOMAIN_BYTES: Range = range(1, 64 << 10);
pub(super) const MESSAGE_BYTES: Range = range(1 << 10, 64 << 20);
pub(super) const IN_FLIGHT_BYTES: Range = range(1 << 20, 1 << 40);
pub(super) const LEDGER_KEYS: Range = range(1_000, 1_000_000_000);
pub(super) const DURABLE_KEYS: Range = range(1, 100_000_000);
pub(super) const CLIENT_SANS_MAX: usize = 1_000;
pub(super) const CERTIFICATES_MAX: usize = 1_000;
pub(super) const ROLES_MAX: usize = 1_000;
pub(super) const DRAIN_NOTICE_MAX: Duration = Duration::from_secs(10 * 60);
pub(super) const DRAIN_TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);
pub(super) const CONNECTION_AGE_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);
pub(super) const LEDGER_BYTES: Range = range(1 << 20, 1 << 40);
pub(super) const RESERVATIONS: Range = range(0, 10_000_000);
pub(super) const ANONYMOUS_PERCENT: Range = range(1, 100);
pub(super) const ANONYMOUS_HOLD: RangeInclusive<Duration> = HOLD_MIN..=HOLD_MAX;

/// Configuration of a Tollgate node. Every top-level key is optional: an empty file starts a node
/// without limits. Unknown keys are errors.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(title = "tollgate.yaml"))]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawConfig {
    /// Process settings.
    ///
    /// Changes in this section need a restart.
    pub(super) node: RawNode,
    /// Addresses on which the node listens.
    ///
    /// No two listeners may share an address. Port 0 lets the system choose a port. `[::]` also
    /// accepts IPv4.
    ///
    /// Changes in this section need a restart, except for `admin.roles`, `edge.trusted_proxies`,
    /// `edge.client_address_from`, `edge.client_address_header` and `edge.decision_service`.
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
    /// See `docs/limits.md#a-full-counter-store`.
    ///
    /// Changes in this section need a restart, except those of `max_counters` and `max_size` in a
    /// cluster. A cluster adopts new values once all members have the same.
    pub(super) counter_store: RawLedger,
    /// Rate-limit files in the format of envoyproxy/ratelimit, or directories of them, relative to
    /// this file. Default: none. Range: at most 10000 entries.
    ///
    /// Tollgate reads every file in a directory, except those whose names start with a dot. It does
    /// not read subdirectories.
    pub(super) ratelimit_files: Vec<String>,
    /// Behaviour of the rate-limit service.
    pub(super) ratelimit: RawRatelimit,
    /// Named limits, by name. Each has `rate`, or `limit` and `window`, or `concurrent`.
    /// Default: none.
    /// Range: at most 10000 entries.
    ///
    /// A name has 1 to 64 characters from `a`-`z`, `0`-`9`, `_` and `-`.
    pub(super) limits: BTreeMap<String, RawLimit>,
    /// Credit and metered limits that a reload may remove or redefine, although their counters have
    /// balances or history. Default: none.
    ///
    /// The counters stay stored. See `docs/quotas.md#change-or-remove-a-limit`.
    pub(super) retired_limits: Vec<String>,
    /// Authentication providers, by name. Each has exactly one of `jwt`, `api_key` and
    /// `certificate`. Default: none. Range: at most 64 entries.
    ///
    /// A name has 1 to 64 characters from `a`-`z`, `0`-`9`, `_`, `-` and `.`. The names `none` and
    /// `deny` are reserved.
    pub(super) providers: BTreeMap<String, RawProvider>,
    /// Combinations of providers, by name. Each has either `any` or `all`. Default: none. Range: at
    /// most 1000 entries.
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
    /// See `docs/routes.md#defaults`.
    pub(super) route_defaults: RawRouteDefaults,
    /// Routes for the edge and for external proxies (`ext_authz`, forward auth). A request that
    /// matches no route is denied. Default: none. Range: at most 10000 entries.
    ///
    /// A route has at most one action: `upstream`, `compose`, `redirect`, `direct_response` or
    /// `show_quotas`. Without an action, the edge returns 404, or 403 with `auth: deny`. Actions, edits,
    /// `cors` and `deprecated` apply only at the edge.
    pub(super) routes: Vec<RawRoute>,
    /// Services to which the edge forwards requests, by name. Default: none. Range: at most 1000
    /// entries.
    ///
    /// A name has 1 to 64 characters from `a`-`z`, `0`-`9`, `_`, `-` and `.`.
    pub(super) upstreams: BTreeMap<String, RawUpstream>,
    /// Canary rollouts, by name. Each shifts traffic to a new version step by step, after
    /// `tollgate canary start NAME`. Default: none. Range: at most 100 entries.
    ///
    /// Names follow the rules for upstreams and cannot start with `-`. Every node and standalone
    /// edge needs the rollout in its file. Otherwise it sends all requests to the old version.
    pub(super) rollouts: BTreeMap<String, RawRollout>,
    /// Receivers of events, by name. Default: none. Range: at most 16 entries.
    ///
    /// Names follow the rules for upstreams. See `docs/webhooks.md`.
    pub(super) webhooks: BTreeMap<String, RawWebhook>,
    /// Settings that apply to all routes.
    pub(super) authorization: RawAuthorization,
    /// Logging and metrics export.
    ///
    /// Changes in this section need a restart.
    pub(super) telemetry: RawTelemetry,
}

impl RawConfig {
    /// Whether an agent or a standalone edge reads the file, so that no node may.
    pub(super) fn is_for_other_processes(&self) -> bool {
        let calls_nodes =
            !self.agent.nodes.is_empty() || !self.listeners.edge.decision_service.is_empty();
        calls_nodes && self.cluster.members.is_empty()
    }
}

/// Size limits for decision requests.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawBounds {
    /// Maximum number of descriptors in a request. Default: 100. Range: 1 to 10000.
    #[cfg_attr(test, schemars(range(min = DESCRIPTORS.min, max = DESCRIPTORS.max)))]
    pub(super) max_descriptors: u64,
    /// Maximum number of entries in a descriptor. Default: 32. Range: 1 to 256.
    #[cfg_attr(test, schemars(range(min = ENTRIES.min, max = ENTRIES.max)))]
    pub(super) max_entries: u64,
    /// Maximum size of an entry's key, in bytes. Default: 256. Range: 1 to 64KiB.
    #[cfg_attr(test, schemars(range(min = KEY_BYTES.min, max = KEY_BYTES.max)))]
    pub(super) max_key_size: ByteSize,
    /// Maximum size of an entry's value. Default: 8KiB. Range: 1 to 1MiB.
    #[cfg_attr(test, schemars(range(min = VALUE_BYTES.min, max = VALUE_BYTES.max)))]
    pub(super) max_value_size: ByteSize,
    /// Maximum size of a domain name, in bytes. Default: 256. Range: 1 to 64KiB.
    #[cfg_attr(test, schemars(range(min = DOMAIN_BYTES.min, max = DOMAIN_BYTES.max)))]
    pub(super) max_domain_size: ByteSize,
    /// Maximum size of a request before decoding. Default: 256KiB. Range: 1KiB to 64MiB.
    #[cfg_attr(test, schemars(range(min = MESSAGE_BYTES.min, max = MESSAGE_BYTES.max)))]
    pub(super) max_message_size: ByteSize,
    /// Memory budget for calls in flight, across all connections. Must be at least
    /// `max_message_size`. Default: 128MiB. Range: 1MiB to 1TiB.
    ///
    /// A call that exceeds the budget is rejected at once with `RESOURCE_EXHAUSTED` or 503. Short
    /// calls that arrive whole are not counted and are always served.
    ///
    /// A waiting gRPC call counts 16 KiB, except for the first two on each connection. An
    /// incomplete body counts its size beyond 4 KiB; over gRPC, the declared length counts. Memory
    /// for the connections themselves is not included.
    #[cfg_attr(test, schemars(range(min = IN_FLIGHT_BYTES.min, max = IN_FLIGHT_BYTES.max)))]
    pub(super) max_in_flight_size: ByteSize,
}

impl Default for RawBounds {
    fn default() -> Self {
        Self {
            max_descriptors: 100,
            max_entries: 32,
            max_key_size: ByteSize(256),
            max_value_size: ByteSize(8 << 10),
            max_domain_size: ByteSize(256),
            max_message_size: ByteSize(256 << 10),
            max_in_flight_size: ByteSize(128 << 20),
        }
    }
}

/// Capacity of the counter store.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawLedger {
    /// Maximum number of counters. Default: 1000000. Range: 1000 to 1000000000.
    #[cfg_attr(test, schemars(range(min = LEDGER_KEYS.min, max = LEDGER_KEYS.max)))]
    pub(super) max_counters: u64,
    /// Maximum memory for counters and their labels. Default: 512MiB. Range: 1MiB to 1TiB.
    #[cfg_attr(test, schemars(range(min = LEDGER_BYTES.min, max = LEDGER_BYTES.max)))]
    pub(super) max_size: ByteSize,
    /// Maximum number of calendar, credit and metered counters, which are never evicted. Further ones
    /// are rejected. Default: 1000000. Range: 1 to 100000000.
    ///
    /// They count against neither `max_counters` nor `max_size`.
    #[cfg_attr(test, schemars(range(min = DURABLE_KEYS.min, max = DURABLE_KEYS.max)))]
    pub(super) max_durable_counters: u64,
    /// Maximum number of open reservations, at an average of four limits each. Further ones are
    /// rejected. 0 disables reservations. Default: 100000. Range: 0 to 10000000.
    #[cfg_attr(test, schemars(range(min = RESERVATIONS.min, max = RESERVATIONS.max)))]
    pub(super) max_reservations: u64,
    /// Percentage of `max_reservations` that unauthenticated callers at one address may hold on a
    /// node. 100 removes the bound. Default: 80. Range: 1 to 100.
    ///
    /// An IPv6 /64 counts as one address. A reservation counts once for every four descriptors and
    /// every ten minutes of its duration.
    #[cfg_attr(test, schemars(range(min = ANONYMOUS_PERCENT.min, max = ANONYMOUS_PERCENT.max)))]
    pub(super) anonymous_reservations_percent: u64,
    /// Maximum duration of an unauthenticated caller's reservation. Default: 1h. Range: 1s to 1h.
    ///
    /// A longer reservation is shortened, and `ends_after` in the response reports the granted
    /// duration. The bound applies to each extension, not to their sum.
    pub(super) max_anonymous_hold: HumanDuration,
}

impl Default for RawLedger {
    fn default() -> Self {
        Self {
            max_counters: 1_000_000,
            max_size: ByteSize(512 << 20),
            max_durable_counters: 1_000_000,
            max_reservations: 100_000,
            anonymous_reservations_percent: 80,
            max_anonymous_hold: HumanDuration(HOLD_MAX),
        }
    }
}
