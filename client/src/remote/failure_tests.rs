//! Tests how statuses become errors and retries.

use std::collections::HashMap;

use tonic_types::ErrorDetails;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn failure_of(code: Code, reason: &str, domain: &str, executed: Option<&str>) -> Failure {
    let metadata: HashMap<_, _> =
        executed.map(|value| ("executed".to_owned(), value.to_owned())).into_iter().collect();
    let mut details = ErrorDetails::with_error_info(reason, domain, metadata);
    details.set_retry_info(Some(SECOND));
    let status = Status::with_error_details(code, "a sentence", details);
    Failure::from_status(&status, "http://node", SECOND)
}

#[test]
fn not_executed_detail_allows_retry() {
    let failure = failure_of(Code::Unavailable, "LEDGER_FULL", "tollgate", Some("no"));
    assert_eq!((failure.retry, failure.error.executed()), (Retry::Safe, Executed::No));
    assert_eq!(failure.error.word(), "ledger_full");
    assert_eq!(failure.error.retry_after(), Some(SECOND));
    assert_eq!((failure.signal, failure.is_free), (Signal::Healthy, false));
}

#[test]
fn missing_method_names_the_endpoint() {
    let failure = Failure::from_status(&Status::unimplemented(""), "http://node", SECOND);
    assert_eq!((failure.retry, failure.error.word()), (Retry::Never, "unimplemented"));
    assert!(!failure.error.is_outage(), "it must not fail open");
    assert!(failure.error.to_string().contains("http://node"), "{}", failure.error);
}

#[test]
fn undeciding_node_counts_as_unhealthy() {
    for reason in ["NOT_LOADED", "REMOVED", "NO_LEADER", "STALE_TOKENS"] {
        let failure = failure_of(Code::Unavailable, reason, "tollgate", Some("no"));
        assert_eq!((failure.signal, failure.is_free), (Signal::Unhealthy, true), "{reason}");
    }
    for (reason, executed) in [("TIMED_OUT", None), ("OVERLOADED", Some("no"))] {
        let failure = failure_of(Code::Unavailable, reason, "tollgate", executed);
        assert_eq!((failure.signal, failure.is_free), (Signal::Unhealthy, false), "{reason}");
    }
}

#[test]
fn only_drained_stream_proves_unexecuted() {
    let drained = failure_of(Code::Unavailable, "STREAM_ENDED", "tollgate", Some("no"));
    let drained = drained.on_stream("");
    assert_eq!((drained.retry, drained.error.executed()), (Retry::Safe, Executed::No));
    let other = failure_of(Code::Unavailable, "LEDGER_FULL", "tollgate", Some("no")).on_stream("");
    assert_eq!((other.retry, other.error.executed()), (Retry::WithKey, Executed::Maybe));
}

#[test]
fn unconfirmed_failure_needs_idempotency_key() {
    for (domain, executed) in [("tollgate", None), ("tollgate", Some("yes")), ("x", Some("no"))] {
        let failure = failure_of(Code::Unavailable, "LEDGER_FULL", domain, executed);
        assert_eq!(failure.retry, Retry::WithKey, "{domain} {executed:?}");
        assert_eq!(failure.error.executed(), Executed::Maybe);
    }
}

#[test]
fn permanent_errors_are_never_retried() {
    for code in [Code::InvalidArgument, Code::NotFound, Code::PermissionDenied, Code::Internal] {
        assert_eq!(failure_of(code, "X", "tollgate", Some("no")).retry, Retry::Never, "{code}");
        assert_eq!(Failure::from_status(&Status::new(code, ""), "", SECOND).retry, Retry::Never);
    }
}

#[test]
fn bare_status_retry_needs_connect_error() {
    let unsent = Status::from_error(Box::new(ConnectError("refused".into())));
    let failure = Failure::from_status(&unsent, "http://node", SECOND);
    assert_eq!((failure.retry, failure.signal), (Retry::Safe, Signal::Unhealthy));
    for code in [Code::Unavailable, Code::Cancelled, Code::Unknown] {
        let failure = Failure::from_status(&Status::new(code, ""), "", SECOND);
        assert_eq!(failure.retry, Retry::WithKey, "{code}");
    }
    let broken = Status::from_error(Box::new(io::Error::from(io::ErrorKind::BrokenPipe)));
    assert_eq!(Failure::from_status(&broken, "", SECOND).retry, Retry::WithKey);
    let attempt_timeout = Status::from_error(Box::new(TimeoutExpired(())));
    assert_eq!(Failure::from_status(&attempt_timeout, "", SECOND).retry, Retry::Never);
}

#[test]
fn a_peers_message_is_bounded() {
    let failure = Failure::from_status(&Status::internal("ä".repeat(10_000)), "", SECOND);
    assert!(failure.error.to_string().len() < MESSAGE_BYTES_MAX + 32);
}
