//! Live counters and their leases.

use serde::{Deserialize, Serialize};

use super::reservations::is_zero;
use super::{EntryView, LimitRow, ReservationRow, large};

/// An active counter.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = large::split_schema))]
pub struct CounterRow {
    /// The counter's key, as 32 hexadecimal digits.
    pub key: String,
    /// The counter's human-readable label. Labels are truncated at 256 bytes.
    pub label: String,
    /// The domain. Null if it cannot be derived from the label or the configuration.
    pub domain: Option<String>,
    /// The descriptor entries. Null if the label is truncated.
    pub entries: Option<Vec<EntryView>>,
    /// The configured limit, with the effective quota: that of the client's newest API key, else
    /// its tier, else the limit. Null if the limit was removed, its window changed, the caller sent
    /// its own limit, or the label is truncated.
    pub limit: Option<LimitRow>,
    /// Hits counted now. Null without `limit`.
    pub hits: Option<u64>,
    /// Hits that are not used, reserved or leased. Null without `limit`.
    #[serde(flatten, with = "large::remaining")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "Option<u32>"))]
    pub remaining: Option<u64>,
    /// Hits that reservations and running requests hold now. For a concurrency limit: the slots in
    /// flight.
    pub held: u64,
    /// The IDs of the reservations that hold hits: the ten that expire first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reservations: Vec<String>,
    /// Hits that leases hold now.
    pub leased: u64,
    /// Leased hits whose holders have stopped renewing.
    pub stranded: u64,
    /// The ten largest leases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases: Vec<LeaseRow>,
    /// Time until the limit is fully available again. Null without `limit`, and for a concurrency
    /// limit.
    pub reset_after_seconds: Option<f64>,
    /// The share of the limit that was used as of the last charge. It is 100 only if nothing was
    /// left.
    pub fill_percent: u8,
    /// Whether `reservations` omits some. `GET /v1/reservations?key=KEY` lists all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more_reservations: bool,
    /// Whether `leases` omits some. `leased` and `stranded` cover all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more_leases: bool,
    /// Whether the limit or the node is in shadow mode, which allows hits over the limit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shadow: bool,
    /// Whether a request was over the limit in the last 10 seconds. Only in a search with `over`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub denied_recently: bool,
    /// Running requests of routes that hold slots or estimates. `reservations` omits them.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub requests: u64,
    /// The counted hits beyond the quota, which a settlement or `overdraft` recorded.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub debt: u64,
    /// Whether the latest hit was before counters stored their quotas. `limit` is then the limit's own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub quota_unknown: bool,
    /// When the counter's ban ends, in RFC 3339. Absent if it is not banned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub banned_until: Option<String>,
}

/// One lease on a counter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LeaseRow {
    /// The name that the holder reports.
    pub holder: String,
    /// Hits that the lease held at its last renewal.
    pub hits: u64,
    /// Hits reported as used since the lease began.
    pub spent: u64,
    /// Whether the holder has stopped renewing. Unless it resumes, the leased hits will count as
    /// used.
    pub silent: bool,
    /// Time until the lease expires.
    pub ends_after_seconds: f64,
}

/// The response of `GET /v1/counters` and `GET /v1/counters/top`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Counters {
    /// The counters: sorted by key for a search, highest first for `top`.
    pub counters: Vec<CounterRow>,
    /// The value of `after` for the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Whether `top` omits further counters. It has no pages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more: bool,
    /// Warnings about the search, such as a domain that is not configured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response of `DELETE /v1/counters/KEY`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CounterReset"))]
pub struct Reset {
    /// The counter before the reset.
    pub reset: CounterRow,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// The reservations released by `release=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub released: Vec<ReservationRow>,
    /// Whether further reservations hold hits than `released` lists.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more: bool,
}
