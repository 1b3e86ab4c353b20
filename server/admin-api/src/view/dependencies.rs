//! Response types for the parts of a configuration that stored data refers to.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The response of `GET /v1/dependencies`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Dependencies {
    /// One row for each distinct dependency.
    pub dependencies: Vec<DependencyRow>,
    /// Whether the active configuration has `tiers`. Without any, a tier is only a label.
    pub has_tiers: bool,
    /// Whether there are more dependencies than a response can hold.
    pub more: bool,
    /// The running windows of durable counters, which a change of their limit reaches at once.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub running: Vec<RunningWindows>,
}

/// The running windows of one limit that have the same terms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RunningWindows {
    /// The stored name of the limit.
    pub limit: String,
    /// The route whose own tier has set their quota, if any.
    pub route: Option<String>,
    /// The stored name of their callers' tier.
    pub tier: Option<String>,
    /// Whether the callers have their own quotas, which replace the one in `terms`.
    pub has_own_quota: bool,
    /// The terms that the active configuration gives these counters.
    pub terms: RunningTerms,
    /// The number of counters.
    pub count: usize,
    /// The most hits that one of them has.
    pub used_max: u64,
    /// The client of that counter; empty if it has none.
    pub client: String,
}

/// The settings of a limit that matter to a running window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RunningTerms {
    /// The quota. Null if it is unlimited.
    pub quota: Option<u64>,
    /// The value of `rollover`.
    pub rollover: Option<String>,
    /// The value of `metered`.
    pub metered: bool,
    /// The window: a calendar unit, `never` for credits, or a number of seconds such as `3600s`.
    pub window: String,
    /// The time zone of a calendar window.
    pub time_zone: Option<String>,
    /// The stored names of the limits that routes charge beyond this one, with `else`.
    pub overflow: Vec<String>,
}

/// The API keys, clients or counters that have one dependency.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DependencyRow {
    /// The part of the configuration that they need.
    pub on: Dependency,
    /// The number of dependent entries.
    pub count: usize,
    /// The client, or for a provider's user names the user, of one of them; empty if that has none.
    pub client: String,
    /// The ID of one of the API keys; empty for clients and counters.
    pub key: String,
    /// Whether the active configuration lacks that part.
    pub stranded: bool,
}

/// A limit, tier, provider or pepper, in the form in which stored data needs it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Dependency {
    /// The kind of stored data.
    pub kind: DependencyKind,
    /// The stored name of the limit, tier or provider. Empty for a client without providers.
    /// For peppers, their comma-separated IDs.
    pub name: String,
    /// The window's length; 0 for a quota without a period. Null if any length fits.
    pub window_ms: Option<u64>,
    /// The keys of the counters. Null for records, and for a truncated label.
    pub by: Option<Vec<String>>,
    /// Whether the counters' limit had `max_values`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub max_values: bool,
    /// The counters' values that name a route, tier or provider, by key. For a provider's names,
    /// its `prefix` and any `issuer`.
    pub values: BTreeMap<String, String>,
}

/// A kind of stored data that refers to the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum DependencyKind {
    /// A counter with a balance.
    Credits,
    /// A counter with metered totals.
    History,
    /// Any other durable counter with hits in a running window.
    Hits,
    /// A provider in a client's record.
    ClientProvider,
    /// A client's tier.
    ClientTier,
    /// A client's own quota.
    ClientQuota,
    /// An API key's tier.
    KeyTier,
    /// An API key's own quota.
    KeyQuota,
    /// A valid secret of an API key, which needs one of these peppers.
    Pepper,
    /// A block, revocation or counter with a name that a provider gives its users.
    UserNames,
    /// A block, record or counter with a name that a provider gives its clients.
    ClientNames,
}
