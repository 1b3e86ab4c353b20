//! Converts the core's decisions to decision API responses.

use tollgate_core::decision::{Code, CurrentLimit, Decision, Status};
use tollgate_core::limit::Algorithm as CoreAlgorithm;

use super::check_result::Outcome;
use super::{
    Algorithm, CheckError, CheckResponse, CheckResult, CountedLimit, LimitStatus, Verdict,
};
use super::{Subject, subject, to_duration};
use crate::large::split;

/// The response for `subject`.
pub fn response(decision: &Decision<'_>, subject: Option<&Subject>) -> CheckResponse {
    CheckResponse {
        verdict: verdict(decision.overall).into(),
        statuses: statuses(&decision.statuses, subject),
        retry_after: retry_after(decision).map(to_duration),
        shadowed: decision.shadowed,
        exceeds_limit: exceeds_limit(decision),
        delay: Some(decision.delay()).filter(|delay| !delay.is_zero()).map(to_duration),
    }
}

/// Whether the request is denied however long its caller waits.
pub(super) fn exceeds_limit(decision: &Decision<'_>) -> bool {
    decision.overall == Code::OverLimit && decision.exceeds_limit
}

/// How long a denied caller has to wait, if waiting helps.
pub(super) fn retry_after(decision: &Decision<'_>) -> Option<std::time::Duration> {
    decision.retry_after.filter(|_| decision.overall == Code::OverLimit && !decision.exceeds_limit)
}

/// Converts the statuses. An inline limit gets its name from `subject`.
pub fn statuses(statuses: &[Status<'_>], subject: Option<&Subject>) -> Vec<LimitStatus> {
    let inline = match subject.and_then(|subject| subject.kind.as_ref()) {
        Some(subject::Kind::Inline(limit)) => limit.name.as_str(),
        _ => "",
    };
    statuses.iter().map(|one| status(one, inline)).collect()
}

/// An error as the result of one check among several.
pub fn batch_error(error: CheckError) -> CheckResult {
    CheckResult { outcome: Some(Outcome::Error(error)) }
}

/// Converts one status; `inline` is the name of a limit that has none.
pub fn status(status: &Status<'_>, inline: &str) -> LimitStatus {
    let (remaining, remaining_64) = split(status.available);
    LimitStatus {
        verdict: verdict(status.code).into(),
        limit: status.current.as_ref().map(|current| {
            let limit = counted_limit(current, inline);
            CountedLimit { hidden: limit.hidden || status.shadow, ..limit }
        }),
        remaining,
        remaining_64,
        reset_after: status.current.as_ref().map(|current| to_duration(current.reset_after)),
        quota_mode: status.quota_mode,
    }
}

/// The numbers of a limit; `inline` is the name of one that has none.
pub fn counted_limit(current: &CurrentLimit<'_>, inline: &str) -> CountedLimit {
    let CurrentLimit { quota, name, .. } = current;
    let ((limit, limit_64), (burst, burst_64)) = (split(quota.limit), split(quota.burst()));
    CountedLimit {
        name: name.map_or(inline, |name| name).to_owned(),
        limit,
        limit_64,
        window: quota.length().map(to_duration),
        algorithm: algorithm(quota.algorithm).into(),
        burst,
        burst_64,
        hidden: current.is_hidden || quota.is_concurrent(),
    }
}

pub(super) const fn verdict(code: Code) -> Verdict {
    match code {
        Code::Ok => Verdict::Allowed,
        Code::OverLimit => Verdict::Denied,
    }
}

pub(super) const fn algorithm(algorithm: CoreAlgorithm) -> Algorithm {
    match algorithm {
        CoreAlgorithm::FixedWindow => Algorithm::FixedWindow,
        CoreAlgorithm::SlidingWindow => Algorithm::SlidingWindow,
        CoreAlgorithm::TokenBucket { .. } => Algorithm::TokenBucket,
        CoreAlgorithm::Concurrent => Algorithm::Concurrent,
    }
}
