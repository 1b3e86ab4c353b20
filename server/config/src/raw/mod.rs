//! Unvalidated `tollgate.yaml`: serde counterparts of the validated types in [`super`].
//!
//! The doc comments here are the reference that users read, through the JSON Schema: each says the
//! unit, the default, the range and what zero means. Nothing here is valid yet beyond its type.

mod action;
mod agent;
mod cluster;
mod compose;
mod limit;
mod listeners;
mod provider;
mod ratelimit;
mod route;
mod telemetry;
mod traffic;
mod upstream;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tollgate_core::reservation::{HOLD_MAX, HOLD_MIN};

pub(super) use self::action::{
    BODY_BYTES, CORS_AGE_MAX, REDIRECTS, RawCors, RawDeprecated, RawForward, RawHeaderEdits,
    RawRedirect, RawReply, STATUSES,
};
pub(super) use self::agent::RawAgent;
pub(super) use self::cluster::{
    ELECTION, FEATURE_LEVEL, GROUPS, HEARTBEAT, RawCluster, RawClusterTls, RawDurability,
    RawMember, SECRET_BYTES,
};
pub(super) use self::compose::{
    COMPOSE_TIMEOUT, RawBodyEdits, RawCompose, RawErrorFormat, RawLeg, RawNonJson, RawQueryEdits,
    TRANSFORM_BYTES,
};
pub(super) use self::limit::{
    RawAlgorithm, RawColdStart, RawLimit, RawMode, RawOnUnavailable, RawPenalty,
};
pub(super) use self::listeners::{
    ALLOW_FROM_MAX, EXTRA_ADDRESSES_MAX, HEAD_BYTES, HTTPS_PORT, OFF, RawAdminListener,
    RawClientAuth, RawClientIpSource, RawEdgeAddress, RawEdgeListener, RawListeners, RawTls,
};
pub use self::provider::LEEWAY_MAX;
pub(super) use self::provider::{
    LIFETIME_MAX, LIST_LEN, PROVIDERS_MAX, REFRESH, RawCertificate, RawCertificateSource,
    RawCredentialSource, RawJwt, RawKeys, RawNamePart, RawProvider, RawRequirement, STALE_MAX,
    TIMEOUT,
};
pub(super) use self::ratelimit::{RawHeaderNames, RawHeaderStyle, RawRatelimit};
pub(super) use self::route::{
    ROUTES_MAX, RawAuthorization, RawDecisionLog, RawForwardAuth, RawMatch, RawPathTolerance,
    RawReservedHeaders, RawRevocation, RawRevokedKey, RawRoute, RawRouteMismatch,
    RawRouteUnavailable, RawTiers, STALENESS_MAX, WRONG_KEYS_WINDOW,
};
pub(super) use self::telemetry::{
    FLUSH_INTERVAL, RawRatelimitPrometheus, RawStatsd, RawStatsdProtocol, RawTelemetry,
    RawTimeUnit, STATSD_PORT,
};
pub use self::telemetry::{LogFormat, LogLevel};
pub(super) use self::traffic::{
    FAILURES, INTERVAL, OPEN_MAX, REQUESTS_MAX, REQUESTS_MIN, ROLLOUTS_MAX, RawBreaker,
    RawFallback, RawOutliers, RawRollout, STEPS_MAX, VERSIONS_MAX, WEIGHTS, WINDOW,
};
pub(super) use self::upstream::{
    ENDPOINTS_MAX, IDLE_MAX, RETRIES, RawBalance, RawHealthCheck, RawHealthCheckKind, RawProtocol,
    RawUpstream, RawUpstreamTls, TIMEOUT_MAX, UPSTREAMS_MAX,
};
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

pub(super) const WORKERS: Range = range(0, 1_024);
pub(super) const DESCRIPTORS: Range = range(1, 10_000);
pub(super) const ENTRIES: Range = range(1, 256);
pub(super) const KEY_BYTES: Range = range(1, 64 << 10);
pub(super) const VALUE_BYTES: Range = range(1, 1 << 20);
pub(super) const DOMAIN_BYTES: Range = range(1, 64 << 10);
pub(super) const MESSAGE_BYTES: Range = range(1 << 10, 64 << 20);
pub(super) const IN_FLIGHT_BYTES: Range = range(1 << 20, 1 << 40);
pub(super) const LEDGER_KEYS: Range = range(1_000, 1_000_000_000);
pub(super) const CLIENT_SANS_MAX: usize = 1_000;
pub(super) const CERTIFICATES_MAX: usize = 1_000;
pub(super) const ROLES_MAX: usize = 1_000;
pub(super) const DRAIN_NOTICE_MAX: Duration = Duration::from_secs(10 * 60);
pub(super) const CONNECTION_AGE_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);
pub(super) const LEDGER_BYTES: Range = range(1 << 20, 1 << 40);
pub(super) const RESERVATIONS: Range = range(0, 10_000_000);
pub(super) const ANONYMOUS_PERCENT: Range = range(1, 100);
pub(super) const ANONYMOUS_HOLD: RangeInclusive<Duration> = HOLD_MIN..=HOLD_MAX;

/// Configuration of a Tollgate node. Every key is optional: an empty file is a working node without
/// limits. Unknown keys are errors.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(title = "tollgate.yaml"))]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawConfig {
    /// What the process takes of the machine.
    pub(super) node: RawNode,
    /// Where the node listens. No two listeners may share an address.
    pub(super) listeners: RawListeners,
    /// What one request may bring. A request beyond a bound is refused, never cut.
    pub(super) bounds: RawBounds,
    /// The nodes that count as one. Default: none.
    pub(super) cluster: RawCluster,
    /// Settings of `tollgate agent`, a sidecar; nodes ignore them.
    pub(super) agent: RawAgent,
    /// How many buckets are kept. Where the ledger is full, ended buckets go first, then the
    /// emptiest ones of the limit that holds the most. In a cluster, its first start decides.
    pub(super) ledger: RawLedger,
    /// Files of the reference rate-limit service (`domain`, `descriptors`), or folders of them,
    /// relative to the folder of this file. Of a folder every file counts but those whose name
    /// begins with a dot; folders inside it do not. Default: none.
    pub(super) ratelimit_files: Vec<String>,
    /// How rate-limit requests are answered.
    pub(super) ratelimit: RawRatelimit,
    /// Named limits, in domain `tollgate`. A request meets one with a descriptor of the entry
    /// `limit=NAME` and one entry for each key of `by`, in order. Names are 1 to 64 of `a`-`z`,
    /// `0`-`9`, `_` and `-`. Default: none.
    pub(super) limits: BTreeMap<String, RawLimit>,
    /// Who vouches for clients, by names of 1 to 64 of `a`-`z`, `0`-`9`, `_`, `-` and `.`. At most 64.
    /// Default: none.
    pub(super) providers: BTreeMap<String, RawProvider>,
    /// Providers, put together, by names like theirs. Default: none.
    pub(super) requirements: BTreeMap<String, RawRequirement>,
    /// What named limits allow those of each tier, by the limit's name: `{pro: {plan: 10000/m}}`. The
    /// length of time is the limit's own. Whoever has another tier, or none, has the limit's own number.
    /// Default: none.
    pub(super) tiers: RawTiers,
    /// Which requests may go on, where a proxy asks (ext_authz, forward-auth). What no route is for is
    /// denied. At most 10000. Default: none.
    pub(super) routes: Vec<RawRoute>,
    /// Where the edge forwards to, by names of 1 to 64 of `a`-`z`, `0`-`9`, `_`, `-` and `.`. At most 1000.
    /// Default: none.
    pub(super) upstreams: BTreeMap<String, RawUpstream>,
    /// New versions of services that take over step by step, by names of 1 to 64 of `a`-`z`, `0`-`9`, `_`, `-` and
    /// `.`. At most 100. Default: none.
    pub(super) rollouts: BTreeMap<String, RawRollout>,
    /// What holds for all routes.
    pub(super) authorization: RawAuthorization,
    /// What the node says about itself.
    pub(super) telemetry: RawTelemetry,
}

/// What the process takes of the machine.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawNode {
    /// Threads that answer requests, each with a runtime of its own. Default: 0, one per core.
    /// Range: 0 to 1024.
    #[cfg_attr(test, schemars(range(min = WORKERS.min, max = WORKERS.max)))]
    pub(super) workers: u64,
    /// How long a node that is told to end goes on as before, while health checks are told that it
    /// goes: whoever looks after the traffic sends it elsewhere meanwhile. Default: 5s. Range: 0s to
    /// 10m.
    pub(super) drain_notice: HumanDuration,
    /// The folder for API keys and revocations of a node that counts alone, relative to the folder of this
    /// file; the members of a cluster have `cluster.data_dir`. Default: empty, they end with the node.
    pub(super) data_dir: String,
}

impl Default for RawNode {
    fn default() -> Self {
        Self {
            workers: 0,
            drain_notice: HumanDuration(Duration::from_secs(5)),
            data_dir: String::new(),
        }
    }
}

/// What one request may bring.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawBounds {
    /// Descriptors in a request. Each is a bucket to charge, so this bounds what one call costs;
    /// proxies send a few. Default: 100. Range: 1 to 10000.
    #[cfg_attr(test, schemars(range(min = DESCRIPTORS.min, max = DESCRIPTORS.max)))]
    pub(super) descriptors_max: u64,
    /// Entries in a descriptor: as deep as a file's descriptors can stand inside each other.
    /// Default: 32. Range: 1 to 256.
    #[cfg_attr(test, schemars(range(min = ENTRIES.min, max = ENTRIES.max)))]
    pub(super) entries_max: u64,
    /// Bytes of an entry's key. Default: 256. Range: 1 to 64KiB.
    #[cfg_attr(test, schemars(range(min = KEY_BYTES.min, max = KEY_BYTES.max)))]
    pub(super) key_bytes_max: ByteSize,
    /// Bytes of an entry's value: enough for a header or a path. Default: 8KiB. Range: 1 to 1MiB.
    #[cfg_attr(test, schemars(range(min = VALUE_BYTES.min, max = VALUE_BYTES.max)))]
    pub(super) value_bytes_max: ByteSize,
    /// Bytes of a domain's name. Default: 256. Range: 1 to 64KiB.
    #[cfg_attr(test, schemars(range(min = DOMAIN_BYTES.min, max = DOMAIN_BYTES.max)))]
    pub(super) domain_bytes_max: ByteSize,
    /// Bytes of a request as it comes in, before it is decoded. Default: 256KiB. Range: 1KiB to
    /// 64MiB.
    #[cfg_attr(test, schemars(range(min = MESSAGE_BYTES.min, max = MESSAGE_BYTES.max)))]
    pub(super) message_bytes_max: ByteSize,
    /// Bytes that calls in flight may hold over all connections: 16 KiB for each gRPC call that has
    /// to wait, and of each body that is still arriving what is there (over gRPC the length that it
    /// declares), beyond 4 KiB. A call beyond that is refused at once with RESOURCE_EXHAUSTED or 503;
    /// one that arrives whole and the first two of a connection are not counted. At least
    /// `message_bytes_max`. Default: 128MiB. Range: 1MiB to 1TiB.
    #[cfg_attr(test, schemars(range(min = IN_FLIGHT_BYTES.min, max = IN_FLIGHT_BYTES.max)))]
    pub(super) in_flight_bytes_max: ByteSize,
}

impl Default for RawBounds {
    fn default() -> Self {
        Self {
            descriptors_max: 100,
            entries_max: 32,
            key_bytes_max: ByteSize(256),
            value_bytes_max: ByteSize(8 << 10),
            domain_bytes_max: ByteSize(256),
            message_bytes_max: ByteSize(256 << 10),
            in_flight_bytes_max: ByteSize(128 << 20),
        }
    }
}

/// How many buckets are kept.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawLedger {
    /// Buckets. Default: 1000000. Range: 1000 to 1000000000.
    #[cfg_attr(test, schemars(range(min = LEDGER_KEYS.min, max = LEDGER_KEYS.max)))]
    pub(super) keys_max: u64,
    /// Bytes that buckets and their printable names take. Default: 512MiB. Range: 1MiB to 1TiB.
    #[cfg_attr(test, schemars(range(min = LEDGER_BYTES.min, max = LEDGER_BYTES.max)))]
    pub(super) bytes_max: ByteSize,
    /// Reservations that are open at once, with four limits each on average; more are refused. 0:
    /// none can be made. Default: 100000. Range: 0 to 10000000.
    #[cfg_attr(test, schemars(range(min = RESERVATIONS.min, max = RESERVATIONS.max)))]
    pub(super) reservations_max: u64,
    /// Percent of `reservations_max` that callers without credentials at one address (of IPv6, one
    /// /64) may have open on a node; more are refused. A reservation counts once for every four
    /// descriptors and every ten minutes that it may last. 100: no bound. Default: 80. Range: 1 to 100.
    #[cfg_attr(test, schemars(range(min = ANONYMOUS_PERCENT.min, max = ANONYMOUS_PERCENT.max)))]
    pub(super) anonymous_reservations_percent: u64,
    /// The longest time that a reservation of a caller without credentials lasts; one that asks for
    /// more gets so much, and is told. Default: 1h. Range: 1s to 1h.
    pub(super) anonymous_hold_max: HumanDuration,
}

impl Default for RawLedger {
    fn default() -> Self {
        Self {
            keys_max: 1_000_000,
            bytes_max: ByteSize(512 << 20),
            reservations_max: 100_000,
            anonymous_reservations_percent: 80,
            anonymous_hold_max: HumanDuration(HOLD_MAX),
        }
    }
}
