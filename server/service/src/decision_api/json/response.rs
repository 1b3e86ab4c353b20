//! JSON counterparts of the response messages, with durations in seconds.

use std::num::NonZeroU64;

use serde::Serialize;
use tollgate_proto::v1::{self, check_result::Outcome};

use super::seconds;

/// The result of a decision.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum Verdict {
    /// The request is allowed.
    Allowed,
    /// A limit denies the request.
    Denied,
}

/// The response to a check.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CheckResponse"))]
pub struct Check<'a> {
    /// The overall result.
    verdict: Verdict,
    /// One status for each descriptor, in request order. A named or inline limit has one.
    statuses: Vec<LimitStatus<'a>>,
    /// Time until the same request would be allowed, if no other hits arrive. Absent if it is
    /// allowed now or can never be.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_seconds: Option<f64>,
    /// Whether the request is allowed only because the node is in shadow mode.
    shadowed: bool,
    /// Whether the request has more hits than a limit ever allows. Waiting does not help, so
    /// `retry_after_seconds` and `Retry-After` are absent. It starts a penalty like any denial.
    exceeds_limit: bool,
    /// How long the caller must wait before it does the allowed work. Present only if the request
    /// has `max_wait_seconds` and was queued. The hits are spent, even if the caller gives up.
    #[serde(skip_serializing_if = "Option::is_none")]
    delay_seconds: Option<f64>,
}

/// The result for one descriptor or limit.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct LimitStatus<'a> {
    /// The result for this limit.
    verdict: Verdict,
    /// The limit that was counted. Absent if no rule matched or the quota is unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<CountedLimit<'a>>,
    /// Hits left now, also in a denial: with 3 of 5 spent, a check of 4 is denied and 2 remain.
    /// Fixed windows in a domain without `atomic` count denied hits, so 0 remain. It is 0 during a
    /// penalty. In a cluster it may be 100 ms old.
    remaining: u32,
    /// The true number, present only if it exceeds the 4,294,967,295 at which `remaining` stops.
    #[serde(skip_serializing_if = "Option::is_none")]
    remaining_64: Option<NonZeroU64>,
    /// Time until the limit is fully available again. In a denial, the time until the request would
    /// be allowed. With `exceeds_limit`, the time until smaller requests are allowed again.
    #[serde(skip_serializing_if = "Option::is_none")]
    reset_after_seconds: Option<f64>,
    /// Whether this descriptor denies the request only if all quota descriptors are over their
    /// limits.
    quota_mode: bool,
}

/// The parameters of a limit.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct CountedLimit<'a> {
    /// The limit's name. Empty if it has none.
    name: &'a str,
    /// Hits allowed per window, or the slots of a concurrency limit.
    limit: u32,
    /// The true number, present only if it exceeds the 4,294,967,295 at which `limit` stops.
    #[serde(skip_serializing_if = "Option::is_none")]
    limit_64: Option<NonZeroU64>,
    /// The window's length. 0 for a concurrency limit.
    window_seconds: f64,
    /// `fixed_window`, `sliding_window`, `token_bucket` or `concurrent`.
    algorithm: &'static str,
    /// Hits allowed at once.
    burst: u32,
    /// The true number, present only if it exceeds the 4,294,967,295 at which `burst` stops.
    #[serde(skip_serializing_if = "Option::is_none")]
    burst_64: Option<NonZeroU64>,
}

/// The response to a batch of checks.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "CheckBatchResponse"))]
pub struct Batch<'a> {
    /// One result for each check, in request order.
    results: Vec<CheckResult<'a>>,
}

/// The result of one check in a batch.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum CheckResult<'a> {
    /// The check was decided.
    Response(Check<'a>),
    /// The check failed.
    Error(CheckError<'a>),
}

/// The error of one check in a batch.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct CheckError<'a> {
    /// The error code that a single check would return.
    error: String,
    /// A human-readable message.
    message: &'a str,
    /// Whether the check may have spent hits. If false, it is safe to retry.
    executed: bool,
    /// Time to wait before a retry. Absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_seconds: Option<f64>,
}

/// The response to a reservation.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ReserveResponse"))]
pub struct Reserve<'a> {
    /// The decision. A denied reservation holds nothing.
    decision: Option<Check<'a>>,
    /// The ID to commit or cancel. Absent if the reservation was denied.
    #[serde(skip_serializing_if = "Option::is_none")]
    reservation: Option<&'a str>,
    /// Time until the reservation expires, which may be less than `hold_for_seconds`. Absent if it
    /// was denied.
    #[serde(skip_serializing_if = "Option::is_none")]
    ends_after_seconds: Option<f64>,
}

/// The response to an extension.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ExtendResponse"))]
pub struct Extend {
    /// The reservation lasts at least this long, which may be less than `hold_for_seconds`.
    ends_after_seconds: f64,
}

/// The response to a commit.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CommitResponse"))]
pub struct Commit<'a> {
    /// The hits that were spent.
    charged: u64,
    /// The part of the cost that did not fit. Zero unless a limit has `overdraft: false`.
    uncharged: u64,
    /// Whether an earlier commit had spent `charged` already, so this one changed nothing.
    repeated: bool,
    /// The status of each limit after the commit.
    statuses: Vec<LimitStatus<'a>>,
}

/// The response to a cancellation.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CancelResponse"))]
pub struct Cancel<'a> {
    /// The status of each limit after the cancellation.
    statuses: Vec<LimitStatus<'a>>,
}

/// The response to a reset.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ResetResponse"))]
pub struct Reset {
    /// The number of counters that were reset.
    pub(super) counters: u32,
}

impl<'a> Check<'a> {
    pub(super) fn from_wire(response: &'a v1::CheckResponse) -> Self {
        Self {
            verdict: Verdict::from_wire(response.verdict()),
            statuses: statuses(&response.statuses),
            retry_after_seconds: response.retry_after.as_ref().map(seconds),
            shadowed: response.shadowed,
            exceeds_limit: response.exceeds_limit,
            delay_seconds: response.delay.as_ref().map(seconds),
        }
    }
}

impl<'a> Batch<'a> {
    pub(super) fn from_wire(response: &'a v1::CheckBatchResponse) -> Self {
        Self { results: response.results.iter().filter_map(CheckResult::from_wire).collect() }
    }
}

impl<'a> CheckResult<'a> {
    fn from_wire(result: &'a v1::CheckResult) -> Option<Self> {
        Some(match result.outcome.as_ref()? {
            Outcome::Response(response) => Self::Response(Check::from_wire(response)),
            Outcome::Error(error) => Self::Error(CheckError {
                error: error.reason.to_ascii_lowercase(),
                message: &error.message,
                executed: error.executed,
                retry_after_seconds: error.retry_after.as_ref().map(seconds),
            }),
        })
    }
}

impl<'a> Reserve<'a> {
    pub(super) fn from_wire(response: &'a v1::ReserveResponse) -> Self {
        let reservation = Some(response.reservation.as_str()).filter(|name| !name.is_empty());
        Self {
            decision: response.decision.as_ref().map(Check::from_wire),
            reservation,
            ends_after_seconds: response.ends_after.as_ref().map(seconds),
        }
    }
}

impl Extend {
    pub(super) fn from_wire(response: &v1::ExtendResponse) -> Self {
        Self { ends_after_seconds: response.ends_after.as_ref().map_or(0.0, seconds) }
    }
}

impl<'a> Commit<'a> {
    pub(super) fn from_wire(response: &'a v1::CommitResponse) -> Self {
        let v1::CommitResponse { charged, uncharged, statuses: all, repeated } = response;
        Self {
            charged: *charged,
            uncharged: *uncharged,
            repeated: *repeated,
            statuses: statuses(all),
        }
    }
}

impl<'a> Cancel<'a> {
    pub(super) fn from_wire(response: &'a v1::CancelResponse) -> Self {
        Self { statuses: statuses(&response.statuses) }
    }
}

impl Verdict {
    /// An unspecified verdict is a denial.
    fn from_wire(verdict: v1::Verdict) -> Self {
        match verdict {
            v1::Verdict::Allowed => Self::Allowed,
            v1::Verdict::Denied | v1::Verdict::Unspecified => Self::Denied,
        }
    }
}

pub(crate) fn statuses(all: &[v1::LimitStatus]) -> Vec<LimitStatus<'_>> {
    let one = |status: &v1::LimitStatus| status.verdict();
    all.iter()
        .map(|status| LimitStatus {
            verdict: Verdict::from_wire(one(status)),
            limit: status.limit.as_ref().map(limit),
            remaining: status.remaining,
            remaining_64: NonZeroU64::new(status.remaining_64),
            reset_after_seconds: status.reset_after.as_ref().map(seconds),
            quota_mode: status.quota_mode,
        })
        .collect()
}

fn limit(limit: &v1::CountedLimit) -> CountedLimit<'_> {
    CountedLimit {
        name: &limit.name,
        limit: limit.limit,
        limit_64: NonZeroU64::new(limit.limit_64),
        window_seconds: limit.window.as_ref().map_or(0.0, seconds),
        algorithm: match limit.algorithm() {
            v1::Algorithm::SlidingWindow => "sliding_window",
            v1::Algorithm::TokenBucket => "token_bucket",
            v1::Algorithm::Concurrent => "concurrent",
            v1::Algorithm::FixedWindow | v1::Algorithm::Unspecified => "fixed_window",
        },
        burst: limit.burst,
        burst_64: NonZeroU64::new(limit.burst_64),
    }
}
