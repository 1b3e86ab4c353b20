//! Raw circuit breakers, traffic splits and rollouts: parts of `upstreams` and `routes`, and the
//! `rollouts` section.

use serde::{Deserialize, Serialize};

use super::RawReply;
use super::bounded::{Bounded, DAY, Integer, MINUTE, Millis, Percent, SECOND};
use crate::quantity::SizeLimit;

/// A circuit breaker.
#[derive(Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawBreaker {
    /// Number of consecutive failures that opens the breaker. 0 disables this trigger. Default: 5.
    ///
    /// Failures are failed or broken connections, timeouts, 502, 503 and 504. Errors caused by the
    /// client never count. This number also applies to abandoned requests, and to errors that no
    /// other endpoint has.
    pub(crate) consecutive_failures: Integer<0, 10_000, 5>,
    /// Percentage of failed requests in `window` that opens the breaker. 0 disables this trigger.
    /// Default: 50.
    ///
    /// This rate also counts other 5xx statuses except 501 and 505, and the gRPC codes 2, 4, 13, 14
    /// and 15. At least one of the two triggers must be enabled.
    pub(crate) error_percent: Percent<50>,
    /// Minimum number of requests in `window` for `error_percent` to apply. Default: 20.
    pub(crate) min_requests: Integer<1, 1_000_000_000, 20>,
    /// Period over which `error_percent` is measured. Default: 10s.
    pub(crate) window: Millis<100, { 10 * MINUTE }, { 10 * SECOND }>,
    /// Time for which the breaker first stays open, plus up to 10% jitter. Default: 30s.
    ///
    /// After this time, one probe request passes. Success closes the breaker, and failure opens it
    /// for twice as long. The time also doubles if the breaker reopens after being closed for less
    /// time than it was open. An upstream's `Retry-After` can extend the time.
    pub(crate) open_time: Millis<10, DAY, { 30 * SECOND }>,
    /// Longest time for which the breaker stays open. Must be at least `open_time`. Default: 5m.
    pub(crate) max_open_time: Millis<10, DAY, { 5 * MINUTE }>,
    /// The only responses that count, for both triggers: statuses (`429`, `5xx`) and gRPC codes
    /// (`unavailable`). Default: as described for the triggers.
    ///
    /// Failed connections and timeouts always count. With `[]`, no response does.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Vec<RawStatus>"))]
    pub(crate) failure_statuses: Option<Vec<String>>,
}

/// A status, a class of statuses, or a gRPC code.
#[cfg(test)]
#[derive(schemars::JsonSchema)]
#[schemars(inline, untagged)]
#[expect(dead_code, reason = "it only describes the schema")]
pub(super) enum RawStatus {
    Number(u16),
    Name(String),
}

/// An upstream that gets copies of a route's requests.
#[derive(Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawMirror {
    /// Name of an entry in `upstreams` that does not serve the route. Required.
    pub(crate) service: String,
    /// Percentage of requests that are copied. Default: 100.
    pub(crate) percent: Percent<100>,
    /// Requests with a larger body are not copied. Default: 1MiB.
    pub(crate) max_body_size: Bounded<SizeLimit, 0, { 16 << 20 }, { 1 << 20 }>,
    /// Maximum number of copies in flight to this upstream, from all routes. Further copies are
    /// dropped. Default: 100.
    ///
    /// A copy counts from the start of the client's request. One client gets at most seven eighths.
    pub(crate) max_requests: Integer<1, 10_000, 100>,
}

/// Outlier detection among an upstream's endpoints.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawOutliers {
    /// Time between comparisons. Default: 10s.
    pub(crate) interval: Millis<100, { 10 * MINUTE }, { 10 * SECOND }>,
    /// Minimum number of requests that an endpoint needs in an interval to be compared. Default:
    /// 100.
    pub(crate) min_requests: Integer<1, 1_000_000_000, 100>,
    /// Maximum percentage of endpoints ejected at once. With two or more endpoints, one can always
    /// be ejected. Default: 10.
    pub(crate) max_ejection_percent: Percent<10>,
}

/// An upstream that gets a share of a route's requests.
#[derive(Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawVersion {
    /// Name of an entry in `upstreams`. Required.
    pub(crate) service: String,
    /// Share of requests, relative to the sum of all weights. At least one weight must be above 0.
    /// Required.
    pub(crate) weight: Integer<0, 1_000_000>,
    /// CEL policy that selects requests for this upstream regardless of weights, such as
    /// `"tester" in identity.roles`. Default: none.
    #[serde(default)]
    pub(crate) r#match: String,
}

/// The response when no endpoint can take a request.
#[derive(Default, PartialEq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawFallback {
    /// Name of another entry in `upstreams`. On a route with a rollout, it can be the old version.
    /// Default: none.
    pub(crate) service: String,
    /// Fixed response to return instead of calling an upstream. Default: none.
    pub(crate) direct_response: Option<RawReply>,
}

/// A canary rollout.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawRollout {
    /// IDs of the participating routes. Each needs `from` as its `upstream.service` or as a
    /// subrequest's `service`. Required.
    ///
    /// A route can be in only one rollout. Its `upstream.sticky` keeps clients on one version;
    /// subrequests always use `user`.
    pub(crate) routes: Vec<String>,
    /// Upstream of the old version. Required.
    pub(crate) from: String,
    /// Upstream of the new version. Required.
    ///
    /// Replacing all of its `endpoints` in one edit resets the rollout.
    pub(crate) to: String,
    /// Percentage of requests for the new version at each step. Steps must increase and end at 100.
    /// Default: `[5, 25, 50, 100]`. Range: 1 to {STEPS_MAX} entries.
    ///
    /// A step can have two decimal places. Changes to `steps` and `interval` apply from the next
    /// `tollgate canary start`.
    #[serde(default = "steps")]
    pub(crate) steps: Vec<f64>,
    /// Duration of a step. Errors and latencies of both versions are compared over this period.
    /// Default: 1m.
    #[serde(default)]
    pub(crate) interval: Millis<SECOND, DAY, MINUTE>,
    /// Minimum number of requests to the new version for a verdict. The step continues until it is
    /// reached. Default: 100.
    #[serde(default)]
    pub(crate) min_requests: Integer<1, 1_000_000_000, 100>,
    /// Longest time that a step can be held, or wait for requests, before it rolls back. Default:
    /// none.
    ///
    /// The rollback replaces the first such verdict after this time. The time restarts with each
    /// new step and each `tollgate canary` change, and stops during a pause or a cluster outage. A
    /// reload applies a new value to a running rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) deadline: Option<Millis<SECOND, { 30 * DAY }>>,
    /// CEL policy that selects requests for the new version at any weight, even 0%, until a
    /// rollback. Default: none.
    #[serde(default)]
    pub(crate) r#match: String,
    /// Logs verdicts as `rollout_verdict` without acting on them. Set the weight with
    /// `tollgate canary set-weight`, then run `resume`. Default: false.
    #[serde(default)]
    pub(crate) dry_run: bool,
}

fn steps() -> Vec<f64> {
    vec![5.0, 25.0, 50.0, 100.0]
}
