//! Response types for edge traffic: rollouts and ejected endpoints.

use serde::{Deserialize, Serialize};

/// A rollout of a new version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RolloutRow {
    /// Its name.
    pub name: String,
    /// The service that answered before.
    pub from: String,
    /// That of the new version.
    pub to: String,
    /// `idle` (nobody has started it), `progressing`, `paused`, `promoted` or `rolled_back`.
    pub phase: String,
    /// What the new version gets.
    pub weight_percent: f64,
    /// What it gets step by step.
    pub steps: Vec<f64>,
    /// How long a step takes, if nothing is wrong.
    pub interval_seconds: f64,
    /// Requests of the new version without which nothing is said of it.
    pub requests_min: u64,
    /// Verdicts are logged, and change nothing.
    pub dry_run: bool,
    /// Why it stands there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Whether the configuration of this node still has it so.
    pub configured: bool,
    /// Grows with each change.
    pub epoch: u64,
    /// When it began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// When it changed last, also by the end of an interval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_at: Option<String>,
    /// What the old version did since then.
    pub stable: VersionView,
    /// What the new one did.
    pub canary: VersionView,
}

/// What a version did.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct VersionView {
    /// Requests that have ended.
    pub requests: u64,
    /// Those of them that failed, or ended in an error of the service.
    pub errors: u64,
    /// The time until an answer began that half of them stayed below; absent without answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p50_ms: Option<f64>,
    /// The same of 99 of 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p99_ms: Option<f64>,
}

/// The answer of `GET /v1/rollouts`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Rollouts {
    /// Those of the configuration and those that have begun, by name.
    pub rollouts: Vec<RolloutRow>,
}

/// The answer of `POST /v1/rollouts/NAME`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RolloutChanged {
    /// As it is now, or would be.
    pub rollout: RolloutRow,
    /// Nothing was changed.
    pub dry_run: bool,
}

/// A service of the edge of which some servers get no requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceView {
    /// One of `upstreams`.
    pub name: String,
    /// The route whose breaker is not closed; absent where it is about servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<String>,
    /// Its state, `open` or `half_open`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub breaker: Option<String>,
    /// How many servers it has.
    pub servers: usize,
    /// Those that get none, or one to see whether they are well again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub out: Vec<ServerOutView>,
    /// Whether these get requests all the same: fewer than half of the servers are left, and no `breaker` is set.
    pub panic: bool,
}

/// A server that gets no requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServerOutView {
    /// Its address.
    pub endpoint: String,
    /// `open` or `half_open`, as its breaker is; `down`, if checks say so.
    pub state: String,
    /// How often it got none for a while.
    pub openings: u64,
}

/// An edge that stands apart, and hears of this node how rollouts stand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct EdgeView {
    /// Its host's name.
    pub name: String,
    /// Its version.
    pub version: String,
    /// Since when it has this stream.
    pub since: String,
}

/// The service that a request would get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ChosenView {
    /// One of `upstreams`.
    pub service: String,
    /// `only`, `first` (it fits the expression), `weight`, or `drawn`: anew for each request.
    pub by: String,
    /// The rollout that says so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<String>,
    /// How many servers it has, and how many of them get requests.
    pub servers: usize,
    /// Those of them that get requests.
    pub servers_well: usize,
    /// The breaker of the route: `closed`, `half_open` or `open`; absent where it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub breaker: Option<String>,
}
