//! Raw circuit breakers, traffic splits and rollouts: parts of `upstreams` and `routes`, and the
//! `rollouts` section.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Range, RawReply, range};
use crate::quantity::{HumanDuration, SizeLimit};

pub(crate) const FAILURES: Range = range(0, 10_000);
pub(crate) const REQUESTS_MIN: Range = range(1, 1_000_000_000);
pub(crate) const REQUESTS_MAX: Range = range(0, 1_000_000);
pub(crate) const WEIGHTS: Range = range(0, 1_000_000);
pub(crate) const OPEN_MAX: RangeInclusive<Duration> =
    Duration::from_millis(10)..=Duration::from_secs(24 * 60 * 60);
pub(crate) const WINDOW: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(10 * 60);
pub(crate) const INTERVAL: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(24 * 60 * 60);
pub(crate) const ROLLOUT_DEADLINE: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(30 * 24 * 60 * 60);
pub(crate) const MIRROR_BYTES: Range = range(0, 16 << 20);
pub(crate) const MIRROR_REQUESTS: Range = range(1, 10_000);
pub(crate) const VERSIONS_MAX: usize = 16;
pub(crate) const ROLLOUTS_MAX: usize = 100;
pub(crate) const STEPS_MAX: usize = 50;

/// A circuit breaker.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawBreaker {
    /// Number of consecutive failures that opens the breaker. 0 disables this trigger. Default: 5.
    /// Range: 0 to 10000.
    ///
    /// Failures are failed or broken connections, timeouts, 502, 503 and 504. Errors caused by the
    /// client never count. This number also applies to abandoned requests, and to errors that no
    /// other endpoint has.
    #[cfg_attr(test, schemars(range(min = FAILURES.min, max = FAILURES.max)))]
    pub(crate) consecutive_failures: u64,
    /// Percentage of failed requests in `window` that opens the breaker. 0 disables this trigger.
    /// Default: 50. Range: 0 to 100.
    ///
    /// This rate also counts other 5xx statuses except 501 and 505, and the gRPC codes 2, 4, 13, 14
    /// and 15. At least one of the two triggers must be enabled.
    pub(crate) error_percent: f64,
    /// Minimum number of requests in `window` for `error_percent` to apply. Default: 20. Range: 1
    /// to 1000000000.
    #[cfg_attr(test, schemars(range(min = REQUESTS_MIN.min, max = REQUESTS_MIN.max)))]
    pub(crate) min_requests: u64,
    /// Period over which `error_percent` is measured. Default: 10s. Range: 100ms to 10m.
    pub(crate) window: HumanDuration,
    /// Time for which the breaker first stays open, plus up to 10% jitter. Default: 30s. Range:
    /// 10ms to 1d.
    ///
    /// After this time, one probe request passes. Success closes the breaker, and failure opens it
    /// for twice as long. The time also doubles if the breaker reopens after being closed for less
    /// time than it was open. An upstream's `Retry-After` can extend the time.
    pub(crate) open_time: HumanDuration,
    /// Longest time for which the breaker stays open. Must be at least `open_time`. Default: 5m.
    /// Range: 10ms to 1d.
    pub(crate) max_open_time: HumanDuration,
    /// The only responses that count, for both triggers: statuses (`429`, `5xx`) and gRPC codes
    /// (`unavailable`). Default: as described for the triggers.
    ///
    /// Failed connections and timeouts always count. With `[]`, no response does.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Vec<RawStatus>"))]
    pub(crate) failure_statuses: Option<Vec<String>>,
}

impl Default for RawBreaker {
    fn default() -> Self {
        let seconds = |seconds| HumanDuration(Duration::from_secs(seconds));
        Self {
            consecutive_failures: 5,
            error_percent: 50.0,
            min_requests: 20,
            window: seconds(10),
            open_time: seconds(30),
            max_open_time: seconds(300),
            failure_statuses: None,
        }
    }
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
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawMirror {
    /// Name of an entry in `upstreams` that does not serve the route. Required.
    pub(crate) service: String,
    /// Percentage of requests that are copied. Default: 100. Range: 0 to 100.
    pub(crate) percent: f64,
    /// Requests with a larger body are not copied. Default: 1MiB. Range: 0 to 16MiB.
    #[cfg_attr(test, schemars(range(min = MIRROR_BYTES.min, max = MIRROR_BYTES.max)))]
    pub(crate) max_body_size: SizeLimit,
    /// Maximum number of copies in flight to this upstream, from all routes. Further copies are
    /// dropped. Default: 100. Range: 1 to 10000.
    ///
    /// A copy counts from the start of the client's request.
    #[cfg_attr(test, schemars(range(min = MIRROR_REQUESTS.min, max = MIRROR_REQUESTS.max)))]
    pub(crate) max_requests: u64,
}

impl Default for RawMirror {
    fn default() -> Self {
        let max_body_size = SizeLimit::Bytes(1 << 20);
        Self { service: String::new(), percent: 100.0, max_body_size, max_requests: 100 }
    }
}

/// Outlier detection among an upstream's endpoints.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawOutliers {
    /// Time between comparisons. Default: 10s. Range: 100ms to 10m.
    pub(crate) interval: HumanDuration,
    /// Minimum number of requests that an endpoint needs in an interval to be compared.
    /// Default: 100. Range: 1 to 1000000000.
    #[cfg_attr(test, schemars(range(min = REQUESTS_MIN.min, max = REQUESTS_MIN.max)))]
    pub(crate) min_requests: u64,
    /// Maximum percentage of endpoints ejected at once. With two or more endpoints, one can always
    /// be ejected. Default: 10. Range: 0 to 100.
    pub(crate) max_ejection_percent: f64,
}

impl Default for RawOutliers {
    fn default() -> Self {
        let interval = HumanDuration(Duration::from_secs(10));
        Self { interval, min_requests: 100, max_ejection_percent: 10.0 }
    }
}

/// An upstream that gets a share of a route's requests.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawVersion {
    /// Name of an entry in `upstreams`. Required.
    pub(crate) service: String,
    /// Share of requests, relative to the sum of all weights. At least one weight must be above 0.
    /// Required. Range: 0 to 1000000.
    #[cfg_attr(test, schemars(range(min = WEIGHTS.min, max = WEIGHTS.max)))]
    pub(crate) weight: u64,
    /// CEL policy that selects requests for this upstream regardless of weights, such as
    /// `"tester" in identity.roles`. Default: none.
    #[serde(default)]
    pub(crate) r#match: String,
}

/// The response when no endpoint can take a request.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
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
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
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
    /// Default: `[5, 25, 50, 100]`. Range: 1 to 50 entries.
    ///
    /// A step can have two decimal places. Changes to `steps` and `interval` apply from the next
    /// `tollgate canary start`.
    #[serde(default = "steps")]
    pub(crate) steps: Vec<f64>,
    /// Duration of a step. Errors and latencies of both versions are compared over this period.
    /// Default: 1m. Range: 1s to 1d.
    #[serde(default = "interval")]
    pub(crate) interval: HumanDuration,
    /// Minimum number of requests to the new version for a verdict. The step continues until it is
    /// reached. Default: 100. Range: 1 to 1000000000.
    #[serde(default = "requests_min")]
    #[cfg_attr(test, schemars(range(min = REQUESTS_MIN.min, max = REQUESTS_MIN.max)))]
    pub(crate) min_requests: u64,
    /// Longest time that a step can be held, or wait for requests, before it rolls back. Default:
    /// none. Range: 1s to 30d.
    ///
    /// The rollback replaces the first such verdict after this time. The time restarts with each
    /// new step and each `tollgate canary` change, and stops during a pause or a cluster outage. A
    /// reload applies a new value to a running rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "HumanDuration"))]
    pub(crate) deadline: Option<HumanDuration>,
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

const fn interval() -> HumanDuration {
    HumanDuration(Duration::from_secs(60))
}

const fn requests_min() -> u64 {
    100
}
