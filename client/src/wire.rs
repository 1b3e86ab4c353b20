//! Builds protobuf requests and parses responses. An invalid response never counts as allowed.
//!
//! Use this module to implement [`Decide`](crate::Decide) over the protocol's messages.

use std::time::Duration;

use tollgate_proto::large::join;
use tollgate_proto::v1;

use crate::error::{Error, Executed, Reason};
use crate::reservation::Ticket;
use crate::{Algorithm, Check, CountedLimit, Decision, Settled, Status};

/// The check request; `timeout` bounds the wait for the response.
pub fn check_request(check: &Check, timeout: Option<Duration>) -> v1::CheckRequest {
    let timeout = timeout.or(check.timeout).map(crate::check::wire_duration);
    v1::CheckRequest { timeout, ..check.request.clone() }
}

/// The peek request.
pub fn peek_request(check: &Check) -> v1::PeekRequest {
    let v1::CheckRequest { subject, hits, .. } = check.request.clone();
    v1::PeekRequest { subject, hits }
}

/// The reserve request.
pub fn reserve_request(check: &Check) -> v1::ReserveRequest {
    let v1::CheckRequest { subject, hits, idempotency_key, .. } = check.request.clone();
    let hold_for = check.hold_for.map(crate::check::wire_duration);
    v1::ReserveRequest { subject, hits, hold_for, idempotency_key }
}

/// The refund request.
pub fn refund_request(check: &Check) -> v1::RefundRequest {
    let v1::CheckRequest { subject, hits, idempotency_key, .. } = check.request.clone();
    v1::RefundRequest { subject, hits, idempotency_key }
}

/// The extend request.
pub fn extend_request(ticket: &Ticket, hold_for: Duration) -> v1::ExtendRequest {
    let hold_for = Some(crate::check::wire_duration(hold_for));
    v1::ExtendRequest { reservation: ticket.id().to_owned(), hold_for }
}

/// The commit request. Its idempotency key derives from the reservation ID, so it is safe to retry.
pub fn commit_request(ticket: &Ticket, hits: u64) -> v1::CommitRequest {
    let reservation = ticket.id().to_owned();
    v1::CommitRequest { idempotency_key: format!("commit-{reservation}"), reservation, hits }
}

/// The cancel request. Its idempotency key derives from the reservation ID, so it is safe to retry.
pub fn cancel_request(ticket: &Ticket) -> v1::CancelRequest {
    let reservation = ticket.id().to_owned();
    v1::CancelRequest { idempotency_key: format!("cancel-{reservation}"), reservation }
}

/// Parses the response to a check, a peek or a refund.
///
/// # Errors
/// [`Error::BadAnswer`] if the verdict is missing or unknown.
pub fn decision(response: v1::CheckResponse) -> Result<Decision, Error> {
    Ok(Decision {
        allowed: is_allowed(response.verdict)?,
        statuses: statuses(response.statuses)?.into(),
        retry_after: duration(response.retry_after),
        shadowed: response.shadowed,
        exceeds_limit: response.exceeds_limit,
        delay: duration(response.delay).unwrap_or_default(),
        local: None,
    })
}

/// Parses the response to one check among several.
///
/// # Errors
/// The check's own error, or an error of [`decision`].
pub fn result(result: v1::CheckResult) -> Result<Decision, Error> {
    use v1::check_result::Outcome;
    match result.outcome {
        Some(Outcome::Response(response)) => decision(response),
        Some(Outcome::Error(error)) => Err(check_error(error)),
        None => {
            Err(Error::BadAnswer { what: "the result contains neither a decision nor an error" })
        }
    }
}

/// Parses the response to a batch of `count` checks.
///
/// # Errors
/// [`Error::BadAnswer`] if the number of results is not `count`.
pub fn results(
    response: v1::CheckBatchResponse,
    count: usize,
) -> Result<Vec<Result<Decision, Error>>, Error> {
    if response.results.len() != count {
        return Err(Error::BadAnswer {
            what: "the number of results does not match the number of checks",
        });
    }
    Ok(response.results.into_iter().map(result).collect())
}

/// Parses a reserve response: the decision and, if allowed, the ticket.
///
/// # Errors
/// [`Error::BadAnswer`] if the decision is invalid, or if an allowed reservation has no valid ID.
pub fn reserved(response: v1::ReserveResponse) -> Result<(Decision, Option<Ticket>), Error> {
    let missing = Error::BadAnswer { what: "the reservation response has no decision" };
    let decision = decision(response.decision.ok_or(missing)?)?;
    if !decision.allowed() {
        return Ok((decision, None));
    }
    let ends_after = duration(response.ends_after).unwrap_or_default();
    let ticket = Ticket::new(response.reservation, ends_after)
        .ok_or(Error::BadAnswer { what: "the reservation ID is missing or invalid" })?;
    Ok((decision, Some(ticket)))
}

/// Parses the response to an extension: the granted time.
///
/// # Errors
/// [`Error::BadAnswer`] if the time is missing or invalid.
pub fn extended(response: v1::ExtendResponse) -> Result<Duration, Error> {
    duration(response.ends_after)
        .ok_or(Error::BadAnswer { what: "the `ends_after` field is missing or invalid" })
}

/// Parses the response to a commit.
///
/// # Errors
/// The same as for [`decision`].
pub fn committed(response: v1::CommitResponse) -> Result<Settled, Error> {
    let v1::CommitResponse { charged, uncharged, statuses: all, repeated } = response;
    Ok(Settled { charged, uncharged, repeated, statuses: statuses(all)? })
}

/// Parses the response to a cancellation.
///
/// # Errors
/// The same as for [`decision`].
pub fn cancelled(response: v1::CancelResponse) -> Result<Settled, Error> {
    Ok(Settled {
        charged: 0,
        uncharged: 0,
        repeated: false,
        statuses: statuses(response.statuses)?,
    })
}

fn is_allowed(verdict: i32) -> Result<bool, Error> {
    match v1::Verdict::try_from(verdict) {
        Ok(v1::Verdict::Allowed) => Ok(true),
        Ok(v1::Verdict::Denied) => Ok(false),
        Ok(v1::Verdict::Unspecified) => {
            Err(Error::BadAnswer { what: "the `verdict` field is not set" })
        }
        Err(_) => Err(Error::BadAnswer { what: "the `verdict` field has an unknown value" }),
    }
}

pub(crate) fn statuses(all: Vec<v1::LimitStatus>) -> Result<Vec<Status>, Error> {
    all.into_iter().map(status).collect()
}

fn status(status: v1::LimitStatus) -> Result<Status, Error> {
    Ok(Status {
        allowed: is_allowed(status.verdict)?,
        limit: status.limit.map(counted_limit),
        remaining: join(status.remaining, status.remaining_64),
        reset_after: duration(status.reset_after).unwrap_or_default(),
        quota_mode: status.quota_mode,
    })
}

pub(crate) fn counted_limit(limit: v1::CountedLimit) -> CountedLimit {
    let algorithm = match limit.algorithm() {
        v1::Algorithm::Unspecified => None,
        v1::Algorithm::FixedWindow => Some(Algorithm::FixedWindow),
        v1::Algorithm::SlidingWindow => Some(Algorithm::SlidingWindow),
        v1::Algorithm::TokenBucket => Some(Algorithm::TokenBucket),
        v1::Algorithm::Concurrent => Some(Algorithm::Concurrent),
    };
    CountedLimit {
        name: limit.name,
        limit: join(limit.limit, limit.limit_64),
        window: duration(limit.window).unwrap_or_default(),
        algorithm,
        burst: join(limit.burst, limit.burst_64),
        is_hidden: limit.hidden,
    }
}

fn check_error(error: v1::CheckError) -> Error {
    Error::Refused {
        reason: Reason::of_word(&error.reason),
        message: error.message,
        executed: if error.executed { Executed::Maybe } else { Executed::No },
        retry_after: duration(error.retry_after),
    }
}

/// A duration of the wire; one that is negative or absurd reads as absent.
pub(crate) fn duration(duration: Option<prost_types::Duration>) -> Option<Duration> {
    Duration::try_from(duration?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_response_is_an_error() {
        let is_invalid = |error: Error| matches!(error, Error::BadAnswer { .. });
        assert!(is_invalid(decision(v1::CheckResponse::default()).unwrap_err()));
        assert!(is_invalid(
            decision(v1::CheckResponse { verdict: 77, ..Default::default() }).unwrap_err()
        ));
        let statuses = vec![v1::LimitStatus::default()];
        let response = v1::CheckResponse { verdict: 1, statuses, ..Default::default() };
        assert!(is_invalid(decision(response).unwrap_err()));
        assert!(is_invalid(result(v1::CheckResult::default()).unwrap_err()));
        assert!(is_invalid(results(v1::CheckBatchResponse::default(), 1).unwrap_err()));
        assert!(is_invalid(reserved(v1::ReserveResponse::default()).unwrap_err()));
    }

    #[test]
    fn denial_reports_exceeds_limit() {
        for exceeds_limit in [false, true] {
            let response = v1::CheckResponse { verdict: 2, exceeds_limit, ..Default::default() };
            let decision = decision(response).unwrap();
            assert_eq!((decision.allowed(), decision.exceeds_limit()), (false, exceeds_limit));
        }
    }

    #[test]
    fn an_allowed_reservation_needs_a_name() {
        let allowed = v1::CheckResponse { verdict: 1, ..Default::default() };
        let mut response =
            v1::ReserveResponse { decision: Some(allowed), ..v1::ReserveResponse::default() };
        for invalid in ["", "abc", &"g".repeat(32)] {
            response.reservation = invalid.to_owned();
            assert!(
                matches!(reserved(response.clone()), Err(Error::BadAnswer { .. })),
                "{invalid}"
            );
        }
        response.reservation = "0123456789abcdef".repeat(2);
        let (decision, ticket) = reserved(response).unwrap();
        assert!(decision.allowed() && ticket.is_some());
    }

    #[test]
    fn a_negative_duration_reads_as_absent() {
        assert_eq!(duration(Some(prost_types::Duration { seconds: -1, nanos: 0 })), None);
    }
}
