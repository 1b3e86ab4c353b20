//! Raw named limits, and the limit settings shared with rate-limit files.

use serde::Deserialize;
use tollgate_auth::OnMissing;
use tollgate_core::limit::{ColdStartMode, Mode, OnUnavailable};

use super::bounded::{Integer, MINUTE, Millis};
use crate::quantity::{HumanDuration, PortionText, Rate, WindowText};

/// A named limit. It has `rate`, or `limit` and `window`, or `concurrent`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(inline, extend("oneOf" = [
    { "required": ["rate"], "properties": { "limit": false, "window": false } },
    { "required": ["limit", "window"], "properties": { "rate": false } },
    { "required": ["concurrent"], "properties": { "rate": false, "limit": false, "window": false } },
])))]
pub(crate) struct RawLimit {
    /// Keys to count by. Each combination of values has its own counter; an empty list means one
    /// shared counter. Default: none. Range: fewer entries than `bounds.max_entries`.
    ///
    /// Routes supply `ip`, `user`, `client`, `key`, `tier`, `provider`, `route`, `host`, `method`,
    /// `path`, `header:NAME`, `query:NAME`, `cookie:NAME`, `path:NAME`, `claim:NAME`,
    /// `body:/POINTER`, `form:NAME` and `cel:EXPRESSION`; see `docs/reference/keys.md#keys`. Any
    /// other key needs the route's `values`, or a caller of the decision API. Keys must be unique
    /// and cannot contain `*`.
    #[serde(default)]
    pub(crate) by: Vec<String>,
    /// Former names, oldest first. The limit keeps its counters, balances, history and own quotas.
    /// Default: none. Range: at most {FORMER_NAMES_MAX} entries.
    ///
    /// See `docs/guides/change-plans.md`.
    #[serde(default)]
    pub(crate) renamed_from: Vec<String>,
    /// Hits per period, such as `600/min`, `10r/s` or `100/15s`. Replaces `limit` and `window`. A
    /// rate of 0 denies every hit. Default: none. Range: 0 to {HITS_MAX} hits per 1ms to 365d.
    ///
    /// The period is `s`, `min`, `h`, `d`, `w` or a duration. For the calendar, use `limit` and
    /// `window`. A token bucket refills at most 1000000000
    /// hits per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Rate"))]
    pub(crate) rate: Option<Rate>,
    /// Hits allowed per window. 0 denies every hit. Needs `window`. Default: none. Range: 0 to
    /// {HITS_MAX}.
    ///
    /// Envoy's 32-bit fields saturate at larger numbers, for which a rate-limit file needs
    /// `limit: NAME`. The `RateLimit` headers stop at 15 digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "u64", range(min = 0, max = tollgate_core::descriptor::HITS_MAX)))]
    pub(crate) limit: Option<u64>,
    /// Length of the window; or `day`, `week`, `month` or `year` of the calendar; or `never` for
    /// credits. Needs `limit`. Default: none. Range: 1ms to 365d.
    ///
    /// Calendar windows and credits need a data directory. See
    /// `docs/concepts/billing.md` and `docs/concepts/limits.md#change-a-limit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "WindowText"))]
    pub(crate) window: Option<WindowText>,
    /// IANA time zone in which calendar windows start at midnight, such as `Europe/Berlin`. Default:
    /// `UTC`.
    #[serde(default)]
    pub(crate) time_zone: String,
    /// First day of `window: week`. Default: `monday`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawWeekday"))]
    pub(crate) week_start: Option<RawWeekday>,
    /// Keeps each counter's totals for at least 62 days, and a month's for 13 months. Default: false.
    ///
    /// It needs a fixed window, `mode: exact` and a data directory. See
    /// `docs/concepts/billing.md#usage-history`.
    #[serde(default)]
    pub(crate) metered: bool,
    /// Most unused hits that a counter takes into its next window: a number, or a percentage of its
    /// quota such as `100%`. Default: none.
    ///
    /// It needs a calendar window or `metered`. See `docs/concepts/billing.md#rollover`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "PortionText"))]
    pub(crate) rollover: Option<PortionText>,
    /// When webhooks get `quota.threshold_reached`: at a percentage that is used, or at a number of
    /// hits that remain. Default: none. Range: at most {THRESHOLDS_MAX} entries.
    ///
    /// They replace the default of 80%; 100% is always sent.
    #[serde(default)]
    pub(crate) thresholds: Vec<PortionText>,
    /// Values of the second key of `by` that get their own durable counter, for each client and
    /// window. All others count as `(other)`. Default: none.
    ///
    /// It lets a limit by `client` and a value of the request keep a history. See
    /// `docs/concepts/billing.md#usage-by-model-or-end-user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) max_values: Option<Integer<1, 1_000>>,
    /// Requests allowed in flight at once, across the cluster. 0 denies every request. Default:
    /// none. Range: 0 to 4294967295.
    ///
    /// A request holds its slot until its response, stream or WebSocket ends. See
    /// `docs/concepts/limits.md#concurrency`.
    ///
    /// If only one side of a WebSocket closes, the edge closes both after 2s. If an HTTP/1 client
    /// sends bytes beyond its request and leaves, the edge notices only when the upstream sends
    /// more or times out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "u32", range(min = 0, max = u32::MAX)))]
    pub(crate) concurrent: Option<u32>,
    /// Whether rate-limit calls and commits record hits beyond the limit as debt. Default: for
    /// commits.
    ///
    /// `true` records the hits of every denied rate-limit call, and `false` none. Without the
    /// setting, a rate-limit call of zero hits is denied, because a late cost may follow it. A
    /// route's own settlement, and a commit on a metered limit, always record debt. See
    /// `docs/concepts/limits.md#debt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "bool"))]
    pub(crate) overdraft: Option<bool>,
    /// Counting algorithm. Default: `token_bucket` with `rate`, `fixed_window` with `limit`.
    ///
    /// A token bucket is exact at every rate. A sliding window is exact up to a limit of 128, and
    /// above that allows up to 1.6% fewer hits. Neither counts denied hits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawAlgorithm"))]
    pub(crate) algorithm: Option<RawAlgorithm>,
    /// Capacity of a token bucket: the number of hits allowed at once. Default: the hits in `rate`
    /// or `limit`. Range: 1 to {HITS_MAX}.
    ///
    /// Refilling an empty bucket may take at most 100 years.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "u64", range(min = 1, max = tollgate_core::descriptor::HITS_MAX)))]
    pub(crate) burst: Option<u64>,
    /// Bans clients that exceed the limit, or makes those that retry before `Retry-After` wait
    /// longer each time. Needs `min` or `max`. Default: none.
    ///
    /// Peeks, refunds and hits decided from leases cause no penalty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawPenalty"))]
    pub(crate) penalty: Option<RawPenalty>,
    /// Counts and reports hits, but never denies them. Default: false.
    ///
    /// A request that `on_missing` would reject is skipped. One without a free slot runs without a
    /// slot. Bans start and are shown, and take effect when shadow mode ends.
    #[serde(default)]
    pub(crate) shadow: bool,
    /// Result of a check while the cluster cannot decide. Default: `error`.
    ///
    /// Operations other than checks fail during that time. The key has no effect on a single node.
    /// A full counter store is always an error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawOnUnavailable"))]
    pub(crate) on_unavailable: Option<RawOnUnavailable>,
    /// Initial state of counters after a single node or a whole cluster starts without its
    /// counters. Default: `unused`.
    ///
    /// It applies to counters that do not exist yet, including evicted ones, for one window or one
    /// full refill after the start. Counters of `on_unavailable: local` always start fresh.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawColdStart"))]
    pub(crate) initial_state: Option<RawColdStart>,
    /// Whether nodes, agents and clients may decide hits locally from leases. No mode exceeds the
    /// limit. Default: `exact`.
    ///
    /// Leases need a window of at least 100ms. With `initial_state: exhausted`, only a fixed window
    /// can be leased.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawMode"))]
    pub(crate) mode: Option<RawMode>,
    /// Handling of a request on a route that lacks a value of `by`, or has an empty one. Default:
    /// `share`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawOnMissing"))]
    pub(crate) on_missing: Option<RawOnMissing>,
    /// Counts values that differ in letter case, encoding or padding apart. Default: false.
    ///
    /// Set it only if the upstream tells such values apart too. See
    /// `docs/reference/keys.md#spellings`.
    #[serde(default)]
    pub(crate) exact_values: bool,
    /// CEL condition under which routes apply the limit. If the evaluation fails, the limit
    /// applies. Default: none.
    #[serde(default)]
    pub(crate) when: String,
    /// Client addresses and networks that routes do not count. Default: none. Range: at most
    /// {ALLOW_FROM_MAX} entries.
    #[serde(default)]
    pub(crate) exempt: Vec<String>,
    /// Longest time for which a token bucket or a concurrency limit queues a request instead of
    /// denying it. Default: none.
    ///
    /// For a token bucket, the edge, Envoy and callers of the decision API that set `max_wait`
    /// queue. It needs `mode: exact`. See
    /// `docs/concepts/limits.md#queue-requests`. A concurrency limit queues the requests of routes,
    /// for at most 30s. See `docs/concepts/limits.md#wait-for-a-slot`.
    ///
    /// An edge has 4096 places for each core in which requests wait for hits. A node or agent has
    /// 4096 for the requests that wait for slots, and for those of Envoy. A counter has 128 places
    /// for its slots, or as many as its slots if that is more. One client gets at most seven eighths
    /// of each, and its further requests that would have to wait are denied. Envoy's rate-limit
    /// filter never queues, and `tollgate explain` shows a wait for a slot as a denial.
    ///
    /// A free slot goes to the oldest request within 5ms on a single node, and otherwise within
    /// 25ms and two round trips. That time grows in proportion once more than 250 counters of a
    /// single node have waiters, or 50 of a member or agent.
    ///
    /// If a waiting HTTP/1 client has sent more than 1MiB of its body, the edge can miss that it
    /// has left. The upstream then gets an aborted upload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) wait: Option<Millis<1, MINUTE>>,
    /// HTTP status with which routes deny a request that is over the limit: 402, 429 or 503.
    /// Default: 429.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "u32", extend("enum" = [402, 429, 503])))]
    pub(crate) status: Option<u16>,
    /// The `message` in the JSON error of such a denial, and for gRPC clients. Default: none.
    /// Range: at most 1KiB.
    ///
    /// Here and in `body`, `{retry_after}` is the number of seconds in `Retry-After`.
    ///
    /// Other braces are text. If no wait helps, a message with `{retry_after}` becomes `too many
    /// requests`, and `body` gets `null` in its place.
    #[serde(default)]
    pub(crate) message: String,
    /// The whole body of such a denial. Default: none. Range: at most 2KiB.
    #[serde(default)]
    pub(crate) body: String,
    /// Media type of `body`. Default: `application/json` if `body` is JSON, else `text/plain`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub(crate) content_type: Option<String>,
    /// Whether rate-limit headers show the limit. A denial has `Retry-After` either way. Default:
    /// true.
    #[serde(default = "super::yes")]
    pub(crate) headers: bool,
}

/// A day of the week.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawWeekday {
    Monday,
    Tuesday,
    Wednesday,
    Thursday,
    Friday,
    Saturday,
    Sunday,
}

/// Handling of a request that lacks a value to count by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawOnMissing {
    /// All such requests share the counter of the empty value.
    Share,
    /// The limit does not apply, so a client can evade it by omitting the value.
    Skip,
    /// The request gets 400.
    Deny,
}

impl From<RawOnMissing> for OnMissing {
    fn from(raw: RawOnMissing) -> Self {
        match raw {
            RawOnMissing::Share => Self::Share,
            RawOnMissing::Skip => Self::Skip,
            RawOnMissing::Deny => Self::Deny,
        }
    }
}

/// Where hits are decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawMode {
    /// The counter store decides every hit.
    Exact,
    /// Every counter is leased from its first hit. Use it for a few busy counters.
    Leased,
    /// A counter is leased from five requests per second. The last 5% of its quota is decided
    /// exactly.
    Auto,
}

impl From<RawMode> for Mode {
    fn from(raw: RawMode) -> Self {
        match raw {
            RawMode::Exact => Self::Exact,
            RawMode::Leased => Self::Leased,
            RawMode::Auto => Self::Auto,
        }
    }
}

/// Initial state of counters after a start without counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawColdStart {
    /// Counters start unused. A client can get the limit twice in a window that spans the restart.
    Unused,
    /// Counters start exhausted, even on the very first start. A client never gets more than the
    /// limit.
    Exhausted,
}

impl From<RawColdStart> for ColdStartMode {
    fn from(raw: RawColdStart) -> Self {
        match raw {
            RawColdStart::Unused => Self::Fresh,
            RawColdStart::Exhausted => Self::Spent,
        }
    }
}

/// Result of a check while the cluster cannot decide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawOnUnavailable {
    /// The whole request fails, so the caller's own failure mode applies.
    Error,
    /// Every hit is denied.
    Deny,
    /// Every hit is allowed and not counted.
    Allow,
    /// Each node and agent counts from zero against the limit divided by their number, rounded down. A
    /// nonzero limit allows at least 1. An agent divides by the number of agents and members.
    Local,
}

impl From<RawOnUnavailable> for OnUnavailable {
    fn from(raw: RawOnUnavailable) -> Self {
        match raw {
            RawOnUnavailable::Error => Self::Error,
            RawOnUnavailable::Deny => Self::Deny,
            RawOnUnavailable::Allow => Self::Allow,
            RawOnUnavailable::Local => Self::Local,
        }
    }
}

/// Counting algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawAlgorithm {
    /// The count resets with each window. Windows start at multiples of their length since the Unix
    /// epoch.
    FixedWindow,
    /// Allows at most the limit in any period of the window's length.
    SlidingWindow,
    /// A bucket of `burst` tokens that refills at the rate.
    TokenBucket,
}

/// A ban, or a growing wait for clients that retry too early.
#[derive(Clone, Copy, Debug, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[cfg_attr(test, schemars(extend("minProperties" = 1)))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawPenalty {
    /// Shortest time for which a counter is banned once it exceeds the limit. Default: none. Range:
    /// 1s to 365d.
    ///
    /// A ban has whole seconds. It needs `mode: exact`. See `docs/concepts/limits.md#bans`.
    ///
    /// A request whose cost or estimate exceeds the remaining hits starts a ban. If a cost from the
    /// response uses up the limit, the next request starts it; a cost beyond the limit starts it at
    /// once. In `authorization.failed_limits`, the request after the last allowed failure starts
    /// it. No ban starts if only another limit or the holds of running requests deny the request,
    /// if its quota is 0, or under `on_unavailable: local`.
    ///
    /// A ban stays after a refund, or a change of the quota, the tier or `min`. It does not apply
    /// to an `unlimited` quota, to a request that `when` or a cost of 0 skips, or after a reload
    /// removes `penalty`. A full counter store treats a banned counter as exhausted. A limit that
    /// bans cannot be durable, or have `wait` or `initial_state: exhausted`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "HumanDuration"))]
    pub(crate) min: Option<HumanDuration>,
    /// Longest wait that early hits can cause. Default: none. Range: 1s to 365d.
    ///
    /// Each early hit is denied and doubles the wait or the ban. Without `min`, each window without
    /// a hit undoes one doubling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "HumanDuration"))]
    pub(crate) max: Option<HumanDuration>,
}
