//! Deadlines, idempotency, permissions and reservations, on a clock that stands still.

use std::path::Path;

use tollgate_admin_api::role::{PermissionSet, Role};
use tollgate_config::{Config, ResponseOptions, ratelimit};
use tollgate_core::command::CommandError;
use tollgate_core::key::KeySecret;
use tollgate_core::store;
use tollgate_core::time::{Clock, ManualClock, Wall};
use tollgate_proto::v1::check_result::Outcome;
use tollgate_proto::v1::{
    CancelRequest, CheckBatchRequest, CommitRequest, InlineLimit, NamedLimit, RefundRequest,
    ReserveRequest, ResetRequest,
};
use tollgate_registry::access::TokenSpec;
use tollgate_testing::block_on::BlockOn as _;
use tonic::Code;

use super::*;
use crate::decide::testing::{FakeLedger, LedgerKind, on_both};
use crate::ledger::LedgerError;

const BOUNDS: RequestBounds = RequestBounds {
    descriptors_max: 100,
    entries_max: 32,
    domain_bytes_max: 100,
    key_bytes_max: 100,
    value_bytes_max: 100,
};

pub(super) const CALL: CallContext<'_> =
    CallContext { authorization: None, deadline: None, origin: None, parent: None };

/// One limit, `hundred` a year, by `user`.
pub(super) fn api(kind: LedgerKind, everybody: PermissionSet) -> (Arc<ManualClock>, DecisionApi) {
    api_with(everybody, &[], |active, secret, bounds, clock| {
        kind.decider(active, secret, bounds, clock)
    })
}

/// The same with these rate-limit files, on a decider of one's own.
pub(super) fn api_with(
    everybody: PermissionSet,
    files: &[&str],
    decider: impl FnOnce(ActiveConfig, KeySecret, store::ShardBounds, Arc<dyn Clock>) -> Decider,
) -> (Arc<ManualClock>, DecisionApi) {
    let text = "limits:\n  hundred: { by: [user], limit: 100, window: 365d }\n";
    let config = Config::parse("tested", text, Path::new("")).unwrap();
    let secret = KeySecret::new([5; 16]);
    let mut domains = config.domains().unwrap();
    for file in files {
        let options = ratelimit::Options { merge_domains: false };
        domains.extend(ratelimit::parse("f", file, options, &config.limits).unwrap().domains);
    }
    let active = ActiveConfig::new(domains, ResponseOptions::default(), &secret);
    let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000_000_000_000)));
    let bounds = store::ShardBounds { keys_max: 1 << 20, bytes_max: 1 << 30 };
    let shared: Arc<dyn Clock> = Arc::clone(&clock) as _;
    let decider = Arc::new(decider(active, secret, bounds, Arc::clone(&shared)));
    let access = Arc::new(AccessControl::open(None, Vec::new(), shared).unwrap());
    let parts = Shared { decider, access, bounds: BOUNDS };
    (clock, DecisionApi::new(parts, ListenerPermissions { listener: "tested", public: everybody }))
}

pub(super) fn subject(user: &str) -> Option<Subject> {
    let values = [("user".to_owned(), user.to_owned())].into();
    Some(Subject {
        kind: Some(Kind::Limit(NamedLimit { name: "hundred".into(), values, tier: String::new() })),
    })
}

pub(super) fn check(hits: u64) -> CheckRequest {
    CheckRequest { subject: subject("u"), hits: Some(hits), ..CheckRequest::default() }
}

fn remaining(api: &DecisionApi) -> u32 {
    let peek = PeekRequest { subject: subject("u"), hits: Some(0) };
    api.peek(&peek, CALL).block_on().unwrap().statuses[0].remaining
}

pub(super) fn reserve(api: &DecisionApi, hits: u64) -> v1::ReserveResponse {
    let message = ReserveRequest { subject: subject("u"), hits: Some(hits), ..Default::default() };
    api.reserve(&message, CALL).block_on().unwrap()
}

fn check_spends_and_peek_does_not(kind: LedgerKind) {
    let (_, api) = api(kind, PermissionSet::NONE);
    let peek = PeekRequest { subject: subject("u"), hits: Some(101) };
    assert_eq!(api.peek(&peek, CALL).block_on().unwrap().verdict(), Verdict::Denied);
    assert_eq!(api.check(&check(100), CALL).block_on().unwrap().verdict(), Verdict::Allowed);
    let denied = api.check(&check(1), CALL).block_on().unwrap();
    assert_eq!(denied.verdict(), Verdict::Denied);
    assert!(denied.retry_after.is_some());
    assert_eq!(denied.statuses[0].limit.as_ref().unwrap().name, "hundred");
}

fn idempotency_key_replays_for_ten_seconds(kind: LedgerKind) {
    let (clock, api) = api(kind, PermissionSet::NONE);
    let keyed = CheckRequest { idempotency_key: "k".into(), ..check(10) };
    let first = api.check(&keyed, CALL).block_on().unwrap();
    // It waits less long the second time.
    let timeout = Some(v1::to_duration(Duration::from_millis(5)));
    let again = CheckRequest { timeout, ..keyed.clone() };
    assert_eq!(api.check(&again, CALL).block_on().unwrap(), first);
    let batch = CheckBatchRequest { checks: vec![keyed.clone()] };
    let result = api.check_batch(&batch, CALL).block_on().unwrap().results.remove(0);
    assert_eq!(result.outcome, Some(Outcome::Response(first)));
    assert_eq!(remaining(&api), 90);
    let other = CheckRequest { hits: Some(11), ..keyed.clone() };
    assert_eq!(api.check(&other, CALL).block_on(), Err(DecisionApiError::IdempotencyConflict));
    let of_another_verb = ReserveRequest {
        subject: subject("u"),
        hits: Some(10),
        idempotency_key: "k".into(),
        ..Default::default()
    };
    assert_eq!(
        api.reserve(&of_another_verb, CALL).block_on(),
        Err(DecisionApiError::IdempotencyConflict)
    );
    clock.advance(Duration::from_secs(11));
    api.check(&keyed, CALL).block_on().unwrap();
    assert_eq!(remaining(&api), 80);
}

fn failures_are_not_cached(kind: LedgerKind) {
    let (_, api) = api(kind, PermissionSet::NONE);
    let late = CallContext { deadline: Some(Deadline(Monotonic::from_nanos(0))), ..CALL };
    let keyed = CheckRequest { idempotency_key: "k".into(), ..check(10) };
    assert_eq!(api.check(&keyed, late).block_on(), Err(DecisionApiError::DeadlineExceeded));
    assert_eq!(remaining(&api), 100);
    assert_eq!(api.check(&keyed, CALL).block_on().unwrap().verdict(), Verdict::Allowed);
}

fn expired_deadline_changes_nothing(kind: LedgerKind) {
    let (_, api) = api(kind, PermissionSet::ALL);
    let late = CallContext { deadline: Some(Deadline(Monotonic::from_nanos(0))), ..CALL };
    let held = reserve(&api, 40).reservation;
    let deadline = DecisionApiError::DeadlineExceeded;
    assert_eq!(api.check(&check(1), late).block_on(), Err(deadline.clone()));
    let now = CheckRequest { timeout: Some(Default::default()), ..check(1) };
    assert_eq!(api.check(&now, CALL).block_on(), Err(deadline.clone()));
    let commit = CommitRequest { reservation: held.clone(), hits: 1, ..Default::default() };
    assert_eq!(api.commit(&commit, late).block_on(), Err(deadline.clone()));
    let cancel = CancelRequest { reservation: held, ..Default::default() };
    assert_eq!(api.cancel(&cancel, late).block_on(), Err(deadline.clone()));
    let refund = RefundRequest { subject: subject("u"), ..Default::default() };
    assert_eq!(api.refund(&refund, late).block_on(), Err(deadline.clone()));
    assert_eq!(api.reset(&ResetRequest { subject: subject("u") }, late).block_on(), Err(deadline));
    assert_eq!(remaining(&api), 60);
}

fn reservation_commits_cancels_or_expires(kind: LedgerKind) {
    let (clock, api) = api(kind, PermissionSet::NONE);
    let first = reserve(&api, 100);
    assert_eq!(remaining(&api), 0);
    let commit = CommitRequest { reservation: first.reservation, hits: 37, ..Default::default() };
    let committed = api.commit(&commit, CALL).block_on().unwrap();
    assert_eq!((committed.charged, committed.uncharged, remaining(&api)), (37, 0, 63));
    assert_eq!(api.commit(&commit, CALL).block_on(), Err(DecisionApiError::UnknownReservation));
    let second = reserve(&api, 63);
    let denied = reserve(&api, 1);
    assert_eq!(denied.decision.unwrap().verdict(), Verdict::Denied);
    assert_eq!((&*denied.reservation, denied.ends_after), ("", None));
    let cancel = CancelRequest { reservation: second.reservation, ..Default::default() };
    assert_eq!(api.cancel(&cancel, CALL).block_on().unwrap().statuses[0].remaining, 63);
    let third = reserve(&api, 63);
    clock.advance(Duration::from_secs(61));
    assert_eq!(remaining(&api), 63);
    let cancel = CancelRequest { reservation: third.reservation, ..Default::default() };
    assert_eq!(api.cancel(&cancel, CALL).block_on().unwrap().statuses[0].remaining, 63);
    assert_eq!(api.cancel(&cancel, CALL).block_on(), Err(DecisionApiError::UnknownReservation));
}

/// The header of an authenticated caller without permissions.
fn viewer(api: &DecisionApi) -> HeaderValue {
    let life = Some(Duration::from_secs(60));
    let (role, permissions) = (Some(Role::Viewer), PermissionSet::NONE);
    let spec = TokenSpec { name: "t".into(), role, permissions, ttl: life };
    let (token, _) = api.shared.access.create_token(&spec).unwrap();
    format!("Bearer {}", token.reveal()).parse().unwrap()
}

fn privileged_operations_need_a_permission(kind: LedgerKind) {
    let (_, nobody) = api(kind, PermissionSet::NONE);
    let refund = RefundRequest { subject: subject("u"), hits: Some(5), ..Default::default() };
    let reset = ResetRequest { subject: subject("u") };
    let window = Some(v1::to_duration(Duration::from_secs(60)));
    let limit = InlineLimit { name: "mine".into(), limit: 1, window, ..Default::default() };
    let inline = Some(Subject { kind: Some(Kind::Inline(limit)) });
    let inline_check = CheckRequest { subject: inline, ..Default::default() };
    let reasons = [
        nobody.refund(&refund, CALL).block_on().unwrap_err().reason(),
        nobody.reset(&reset, CALL).block_on().unwrap_err().reason(),
        nobody.check(&inline_check, CALL).block_on().unwrap_err().reason(),
    ];
    // No credentials is unauthenticated; valid ones without the permission are denied.
    assert_eq!(reasons, ["unauthenticated"; 3]);
    let viewer = viewer(&nobody);
    let with_token = CallContext { authorization: Some(&viewer), ..CALL };
    let reasons = [
        nobody.refund(&refund, with_token).block_on().unwrap_err().reason(),
        nobody.reset(&reset, with_token).block_on().unwrap_err().reason(),
        nobody.check(&inline_check, with_token).block_on().unwrap_err().reason(),
    ];
    assert_eq!(reasons, ["permission_denied"; 3]);
    let wrong = HeaderValue::from_static("Bearer nobody");
    let with_token = CallContext { authorization: Some(&wrong), ..CALL };
    assert_eq!(
        nobody.refund(&refund, with_token).block_on().unwrap_err().reason(),
        "unauthenticated"
    );
    // An ordinary check ignores the header.
    assert!(nobody.check(&check(1), with_token).block_on().is_ok());

    let (_, all) = api(kind, PermissionSet::ALL);
    all.check(&check(20), CALL).block_on().unwrap();
    assert_eq!(all.refund(&refund, CALL).block_on().unwrap().statuses[0].remaining, 85);
    assert_eq!(all.reset(&reset, CALL).block_on().unwrap().counters, 1);
    assert_eq!(remaining(&all), 100);
    let first = all.check(&inline_check, CALL).block_on().unwrap();
    assert_eq!(first.statuses[0].limit.as_ref().unwrap().name, "mine");
    let verdicts = [first.verdict(), all.check(&inline_check, CALL).block_on().unwrap().verdict()];
    assert_eq!(verdicts, [Verdict::Allowed, Verdict::Denied]);
}

fn refunds_and_resets_are_audit_events(kind: LedgerKind) {
    let (_, api) = api(kind, PermissionSet::ALL);
    api.check(&check(20), CALL).block_on().unwrap();
    let refund = RefundRequest { subject: subject("u"), hits: Some(5), ..Default::default() };
    let ((), lines) = tollgate_testing::logs::capture_logs(|| {
        api.refund(&refund, CALL).block_on().unwrap();
        api.reset(&ResetRequest { subject: subject("u") }, CALL).block_on().unwrap();
    });
    let results: Vec<_> = lines
        .iter()
        .map(|line| ["action", "label", "before", "after"].map(|name| line[name].as_str().unwrap()))
        .collect();
    let label = "tollgate limit=hundred user=u";
    assert_eq!(results, [["refund", label, "20", "15"], ["counter_reset", label, "15", "0"]]);
}

fn replay_is_not_counted_or_audited(kind: LedgerKind) {
    let (_, api) = api(kind, PermissionSet::ALL);
    let stats = || {
        let all = api.shared.decider.statistics().limits.all();
        all.iter().map(|limit| limit.counters.read()).collect::<Vec<_>>()
    };
    let keyed = |key: &str, hits| CheckRequest { idempotency_key: key.into(), ..check(hits) };
    let reserve = ReserveRequest {
        subject: subject("u"),
        hits: Some(10),
        idempotency_key: "reserve".into(),
        ..Default::default()
    };
    let refund =
        RefundRequest { subject: subject("u"), hits: Some(5), idempotency_key: "refund".into() };
    let mut results = Vec::new();
    for _ in 0..3 {
        let ((), lines) = tollgate_testing::logs::capture_logs(|| {
            api.check(&keyed("check", 20), CALL).block_on().unwrap();
            api.check(&keyed("denied", 90), CALL).block_on().unwrap();
            let reservation = api.reserve(&reserve, CALL).block_on().unwrap().reservation;
            let idempotency_key = "commit".into();
            let commit = CommitRequest { reservation, hits: 7, idempotency_key };
            api.commit(&commit, CALL).block_on().unwrap();
            api.refund(&refund, CALL).block_on().unwrap();
        });
        results.push((lines.len(), stats()));
    }
    assert_eq!(results[0].0, 1);
    assert_eq!(results[0].1[0].total, 20 + 90 + 7);
    assert_eq!(results[0].1[0].refunded, 5);
    for (again, stats) in &results[1..] {
        assert_eq!((*again, stats), (0, &results[0].1));
    }
}

#[test]
fn uncertain_refund_or_reset_is_audited() {
    let refund = RefundRequest { subject: subject("u"), ..Default::default() };
    let reset = ResetRequest { subject: subject("u") };
    for (failure, expected) in [(LedgerError::TimedOut, vec!["?"]), (LedgerError::NoLeader, vec![])]
    {
        let ((), refunded) = tollgate_testing::logs::capture_logs(|| {
            failing(failure).refund(&refund, CALL).block_on().unwrap_err();
        });
        let ((), reset) = tollgate_testing::logs::capture_logs(|| {
            failing(failure).reset(&reset, CALL).block_on().unwrap_err();
        });
        for (action, lines) in [("refund", refunded), ("counter_reset", reset)] {
            let audited = lines.iter().filter(|line| line["event"] == "audit");
            let of = |line: &serde_json::Value| {
                assert_eq!(
                    (&line["action"], &line["outcome"]),
                    (&action.into(), &"unknown".into())
                );
                line["after"].as_str().unwrap().to_owned()
            };
            assert_eq!(audited.map(of).collect::<Vec<_>>(), expected, "{failure:?}");
        }
    }
}

fn batch_checks_are_decided_independently(kind: LedgerKind) {
    let (_, api) = api(kind, PermissionSet::NONE);
    let wrong = CheckRequest::default();
    let checks = vec![check(60), wrong, check(60), check(40)];
    let results = api.check_batch(&CheckBatchRequest { checks }, CALL).block_on().unwrap().results;
    let results: Vec<_> = results
        .iter()
        .map(|result| match result.outcome.as_ref().unwrap() {
            Outcome::Response(response) => response.verdict().as_str_name().to_owned(),
            Outcome::Error(error) => error.reason.clone(),
        })
        .collect();
    assert_eq!(results, ["VERDICT_ALLOWED", "BAD_REQUEST", "VERDICT_DENIED", "VERDICT_ALLOWED"]);
    let none = api.check_batch(&CheckBatchRequest::default(), CALL).block_on().unwrap_err();
    assert_eq!((none.reason(), none.field()), ("bad_request", Some("checks")));
}

/// A node whose next ledger call fails with `failure`.
fn failing(failure: LedgerError) -> DecisionApi {
    let (_, api) = api_with(PermissionSet::ALL, &[], |active, secret, bounds, clock| {
        let fake = FakeLedger::new(bounds, 1, &clock);
        fake.fail(failure);
        fake.decider(active, secret, clock)
    });
    api
}

#[test]
fn ledger_failures_map_to_reasons() {
    for (failure, reason, code, may_be_executed) in [
        (LedgerError::Overloaded, "overloaded", Code::Unavailable, false),
        (LedgerError::NoLeader, "no_leader", Code::Unavailable, false),
        (LedgerError::NotSent, "deadline_exceeded", Code::DeadlineExceeded, false),
        (LedgerError::Removed, "removed", Code::Unavailable, false),
        (LedgerError::TimedOut, "timed_out", Code::Unavailable, true),
        (CommandError::Full.into(), "ledger_full", Code::Unavailable, false),
        (CommandError::Conflict.into(), "idempotency_conflict", Code::AlreadyExists, false),
        (CommandError::IdempotencyFull.into(), "idempotency_full", Code::ResourceExhausted, false),
        (CommandError::NotReady.into(), "no_leader", Code::Unavailable, false),
        (CommandError::ReplyExpired.into(), "timed_out", Code::Unavailable, true),
        (CommandError::RepliesFull.into(), "overloaded", Code::Unavailable, false),
        (CommandError::Malformed.into(), "internal", Code::Internal, true),
    ] {
        let summary =
            |failed: DecisionApiError| (failed.reason(), failed.code(), failed.may_be_executed());
        let failed = failing(failure).check(&check(1), CALL).block_on().unwrap_err();
        assert_eq!(summary(failed), (reason, code, may_be_executed), "{failure:?}");
        let refund = RefundRequest { subject: subject("u"), ..Default::default() };
        let failed = failing(failure).refund(&refund, CALL).block_on().unwrap_err();
        assert_eq!((failed.reason(), failed.code()), (reason, code), "{failure:?}");
        // A peek is never reported as executed, except on an internal error.
        let peek = PeekRequest { subject: subject("u"), hits: Some(0) };
        let failed = failing(failure).peek(&peek, CALL).block_on().unwrap_err();
        assert_eq!(summary(failed), (reason, code, reason == "internal"), "{failure:?}");
    }
    let reserve = ReserveRequest { subject: subject("u"), ..Default::default() };
    let full = failing(CommandError::ReservationsFull.into()).reserve(&reserve, CALL).block_on();
    assert_eq!(full, Err(DecisionApiError::ReservationsFull));
    let reservation = "0".repeat(32);
    let commit = CommitRequest { reservation: reservation.clone(), ..Default::default() };
    // Only the read-only call timed out, and the caller set no deadline.
    let unseen = failing(LedgerError::TimedOut).commit(&commit, CALL).block_on();
    let error = DecideError::NoLeader;
    assert_eq!(unseen, Err(DecisionApiError::Unavailable { error, executed: false }));
    let cancel = CancelRequest { reservation, ..Default::default() };
    let unknown = failing(CommandError::UnknownReservation.into()).cancel(&cancel, CALL).block_on();
    assert_eq!(unknown, Err(DecisionApiError::UnknownReservation));
}

on_both! {
    check_spends_and_peek_does_not,
    idempotency_key_replays_for_ten_seconds,
    failures_are_not_cached,
    expired_deadline_changes_nothing,
    reservation_commits_cancels_or_expires,
    privileged_operations_need_a_permission,
    refunds_and_resets_are_audit_events,
    replay_is_not_counted_or_audited,
    batch_checks_are_decided_independently,
}
