//! Raw circuit breakers, traffic splits and rollouts: parts of `upstreams` and `routes`, and the
//! `rollouts` section.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Range, RawReply, range};
use crate::quantity::HumanDuration;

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
pub(crate) const VERSIONS_MAX: usize = 16;
pub(crate) const ROLLOUTS_MAX: usize = 100;
pub(crate) const STEPS_MAX: usize = 50;

/// A circuit breaker. While it is open, requests go to other servers; if none is left, they are answered 503 at once,
/// with `Retry-After`. Then one request is let through: its answer closes the breaker, its failure opens it for twice
/// as long.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawBreaker {
    /// Failures in a row that open it: connections that fail or break off, answers that come too late, 502, 503 and
    /// 504. 0: any number. Default: 5. Range: 0 to 10000.
    #[cfg_attr(test, schemars(range(min = FAILURES.min, max = FAILURES.max)))]
    pub(crate) failures: u64,
    /// Failures and errors of a hundred requests that open it. Here, other 5xx count, too, and the errors of gRPC
    /// (codes 2, 4, 13, 14 and 15). 0: any rate. Default: 50. Range: 0 to 100.
    pub(crate) error_percent: f64,
    /// With fewer requests in `window`, no rate opens it. Default: 20. Range: 1 to 1000000000.
    #[cfg_attr(test, schemars(range(min = REQUESTS_MIN.min, max = REQUESTS_MIN.max)))]
    pub(crate) requests_min: u64,
    /// How long a request counts for the rate. Default: 10s. Range: 100ms to 10m.
    pub(crate) window: HumanDuration,
    /// How long it is open the first time, and up to a tenth longer. Default: 30s. Range: 10ms to 1d.
    pub(crate) open: HumanDuration,
    /// The longest that it is open. At least `open`. Default: 5m. Range: 10ms to 1d.
    pub(crate) open_max: HumanDuration,
}

impl Default for RawBreaker {
    fn default() -> Self {
        let seconds = |seconds| HumanDuration(Duration::from_secs(seconds));
        Self {
            failures: 5,
            error_percent: 50.0,
            requests_min: 20,
            window: seconds(10),
            open: seconds(30),
            open_max: seconds(300),
        }
    }
}

/// Compares the servers of an upstream, and ejects those that do worse than the others: by errors, or by the time of
/// their answers. One is out as long as its breaker would be open.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawOutliers {
    /// How often. Default: 10s. Range: 100ms to 10m.
    pub(crate) interval: HumanDuration,
    /// A server with fewer requests in an interval is not compared. Default: 100. Range: 1 to 1000000000.
    #[cfg_attr(test, schemars(range(min = REQUESTS_MIN.min, max = REQUESTS_MIN.max)))]
    pub(crate) requests_min: u64,
    /// Servers of a hundred that may be out at the same time; one of two or more always. Default: 10. Range: 0 to
    /// 100.
    pub(crate) ejected_percent_max: f64,
}

impl Default for RawOutliers {
    fn default() -> Self {
        let interval = HumanDuration(Duration::from_secs(10));
        Self { interval, requests_min: 100, ejected_percent_max: 10.0 }
    }
}

/// A service that gets a part of a route's requests.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawVersion {
    /// One of `upstreams`. Required.
    pub(crate) service: String,
    /// Its part, as a part of the sum of all weights. Whoever gets a service stays with it while its weight grows
    /// beside the others'. Required. Range: 0 to 1000000.
    #[cfg_attr(test, schemars(range(min = WEIGHTS.min, max = WEIGHTS.max)))]
    pub(crate) weight: u64,
    /// Who gets it whatever the weights are: a policy, as `identity.email.endsWith("@example.com")` or `"tester" in
    /// identity.roles`. Default: empty, nobody.
    #[serde(default)]
    pub(crate) first: String,
}

/// Who answers where an upstream gets no request: its breaker is open, `requests_max` is reached, or it takes no
/// connection.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawFallback {
    /// One of `upstreams`. Default: empty.
    pub(crate) service: String,
    /// What the edge answers itself, in place of `service`. Default: none.
    pub(crate) answer: Option<RawReply>,
}

/// A new version of a service, which gets more and more requests as long as it does as well as the old one.
/// `tollgate canary start NAME` begins it, on any node: the cluster remembers how far it is.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawRollout {
    /// Routes that take part, by their ids. Each has `from` as its `upstream.service`, and its `sticky` says what
    /// keeps a client with its version. Required.
    pub(crate) routes: Vec<String>,
    /// The service that answers now. Required.
    pub(crate) from: String,
    /// The service of the new version. Required.
    pub(crate) to: String,
    /// What the new version gets, step by step, in percent. The last one is 100. Default: 5, 25, 50, 100.
    #[serde(default = "steps")]
    pub(crate) steps: Vec<f64>,
    /// How long a step takes, if nothing is wrong. Errors and times of both versions are compared over this time.
    /// Default: 1m. Range: 1s to 1d.
    #[serde(default = "interval")]
    pub(crate) interval: HumanDuration,
    /// Requests that the new version must have had before anything is said of it: until then, a step goes on.
    /// Default: 100. Range: 1 to 1000000000.
    #[serde(default = "requests_min")]
    #[cfg_attr(test, schemars(range(min = REQUESTS_MIN.min, max = REQUESTS_MIN.max)))]
    pub(crate) requests_min: u64,
    /// Who gets the new version from the start: a policy, as `identity.email.endsWith("@example.com")` or `"tester" in
    /// identity.roles`. Default: empty, nobody.
    #[serde(default)]
    pub(crate) first: String,
    /// Verdicts are logged and change nothing: operators set the weight themselves. Default: false.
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
