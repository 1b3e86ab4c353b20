//! Tests of each `on_unavailable` policy under each kind of ledger failure.

use std::sync::Arc;

use metrics_exporter_prometheus::PrometheusBuilder;
use tollgate_config::ResponseOptions;
use tollgate_core::command::CommandError;
use tollgate_core::descriptor::{Descriptor, Entry, Override, Request};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{Bound, Limit, Node, Options, Quota, Rules, Unit, Window};
use tollgate_core::time::{ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::decide::testing::FakeLedger;
use crate::decide::{CallOptions, Decider, ReserveError};
use crate::ledger::RESERVATIONS_MAX;
use crate::snapshot::ActiveConfig;

const SECRET: KeySecret = KeySecret::new([3; 16]);

/// Each kind of unavailability and the error it maps to.
const FAILURES: [(LedgerError, DecideError); 4] = [
    (LedgerError::Overloaded, DecideError::Overloaded),
    (LedgerError::NoLeader, DecideError::NoLeader),
    (LedgerError::NotSent, DecideError::NotSent),
    (LedgerError::TimedOut, DecideError::TimedOut),
];

struct Fixture {
    clock: Arc<ManualClock>,
    fake: Arc<FakeLedger>,
    decider: Decider,
}

/// A limit of nine per hour for each policy, and a shadow limit with policy `error`.
fn fixture(atomic: bool, modes: Modes) -> Fixture {
    let mut rules = Rules::default();
    for (key, on_unavailable) in [
        ("error", OnUnavailable::Error),
        ("deny", OnUnavailable::Deny),
        ("allow", OnUnavailable::Allow),
        ("local", OnUnavailable::Local),
        ("shadow", OnUnavailable::Error),
    ] {
        let bound = Bound::Limited(Quota::per_unit(9, Unit::Hour));
        let (limit, shadow) = (Limit::new(bound, Arc::from(key)), key == "shadow");
        let limits: Box<[Limit]> = Box::new([Limit { on_unavailable, shadow, ..limit }]);
        rules.add(Node { key: key.into(), limits, ..Node::default() }).unwrap();
    }
    let options = Options { atomic, ..Options::default() };
    let answers = ResponseOptions { modes, ..ResponseOptions::default() };
    let active = ActiveConfig::new(vec![(Arc::from("d"), rules, options)], answers, &SECRET);
    let wall = Wall::from_nanos(1_700_000_000 * NANOS_PER_SECOND);
    let clock = Arc::new(ManualClock::starting_at(wall));
    let shared: Arc<dyn Clock> = Arc::clone(&clock) as _;
    let bounds = ShardBounds { keys_max: 1 << 20, bytes_max: 1 << 30 };
    let fake = FakeLedger::new(bounds, RESERVATIONS_MAX, &shared);
    let decider = Arc::clone(&fake).decider(active, SECRET, shared);
    Fixture { clock, fake, decider }
}

impl Fixture {
    fn new() -> Self {
        fixture(false, Modes::default())
    }

    /// One hit for each key; the key "brought" carries a limit override.
    fn check(&self, keys: &[&str]) -> Result<(Code, Vec<(Code, u64)>), DecideError> {
        with_request(keys, None, |request| {
            let active = self.decider.active();
            let checked =
                self.decider.check(&active, request, CallOptions::default()).block_on()?;
            let decision = &checked.decision;
            let statuses = decision.statuses.iter().map(|one| (one.code, one.remaining));
            Ok((decision.overall, statuses.collect()))
        })
    }

    fn check_unavailable(&self, keys: &[&str]) -> Result<(Code, Vec<(Code, u64)>), DecideError> {
        self.fake.fail(LedgerError::NoLeader);
        self.check(keys)
    }
}

fn with_request<R>(
    keys: &[&str],
    charge: Option<Charge>,
    check: impl FnOnce(&Request<'_>) -> R,
) -> R {
    let entries: Vec<_> = keys.iter().map(|&key| [Entry { key, value: "v" }]).collect();
    let descriptors: Vec<_> = std::iter::zip(keys, &entries)
        .map(|(&key, entries)| Descriptor {
            entries,
            limit_override: (key == "brought").then_some(Override::PerUnit {
                requests_per_unit: 9,
                window: Window::from_unit(Unit::Hour),
            }),
            charge,
        })
        .collect();
    check(&Request { domain: "d", descriptors: &descriptors, hits_addend: 1 })
}

const OK: Code = Code::Ok;
const OVER: Code = Code::OverLimit;

#[test]
fn policy_applies_to_every_failure() {
    for (failure, error) in FAILURES {
        for (keys, expected) in [
            (&["error"][..], None),
            (&["deny"], Some((OVER, vec![(OVER, 0)]))),
            (&["allow"], Some((OK, vec![(OK, 9)]))),
            (&["local"], Some((OK, vec![(OK, 2)]))),
            (&["shadow"], Some((OK, vec![(OK, 9)]))),
            (&["brought"], None),
            (&["allow", "deny"], Some((OVER, vec![(OK, 9), (OVER, 0)]))),
            (&["allow", "local", "shadow"], Some((OK, vec![(OK, 9), (OK, 2), (OK, 9)]))),
            (&["deny", "error"], None),
            (&["allow", "brought"], None),
            (&["shadow", "error"], None),
            (&["unknown"], Some((OK, vec![(OK, 0)]))),
        ] {
            let fixture = Fixture::new();
            fixture.fake.fail(failure);
            assert_eq!(fixture.check(keys), expected.ok_or(error), "{failure:?} {keys:?}");
        }
    }
}

#[test]
fn global_shadow_mode_never_errors() {
    let fixture = fixture(false, Modes { shadow: true, ..Modes::default() });
    assert_eq!(fixture.check_unavailable(&["error"]), Ok((OK, vec![(OK, 9)])));
}

#[test]
fn local_policy_allows_only_its_share() {
    let fixture = Fixture::new();
    for remaining in [2, 1, 0] {
        assert_eq!(fixture.check_unavailable(&["local"]), Ok((OK, vec![(OK, remaining)])));
    }
    assert_eq!(fixture.check_unavailable(&["local"]), Ok((OVER, vec![(OVER, 0)])));
    // The replicated count is separate.
    assert_eq!(fixture.check(&["local"]), Ok((OK, vec![(OK, 8)])));
    fixture.clock.advance(Duration::from_secs(3_600));
    assert_eq!(fixture.check_unavailable(&["local"]), Ok((OK, vec![(OK, 2)])));
}

#[test]
fn denied_atomic_request_charges_nothing_locally() {
    let fixture = fixture(true, Modes::default());
    for _ in 0..5 {
        assert_eq!(
            fixture.check_unavailable(&["local", "deny"]),
            Ok((OVER, vec![(OK, 3), (OVER, 0)]))
        );
    }
    assert_eq!(fixture.check_unavailable(&["local", "allow"]), Ok((OK, vec![(OK, 2), (OK, 9)])));
}

#[test]
fn ledger_refusal_does_not_trigger_fallback() {
    for (not_done, error) in [
        (CommandError::Full, DecideError::LedgerFull),
        (CommandError::Conflict, DecideError::Conflict),
        (CommandError::IdempotencyFull, DecideError::IdempotencyFull),
        (CommandError::Malformed, DecideError::Internal),
    ] {
        let fixture = Fixture::new();
        fixture.fake.fail(not_done.into());
        assert_eq!(fixture.check(&["allow"]), Err(error), "{not_done:?}");
    }
}

#[test]
fn only_checks_use_the_fallback() {
    let fixture = Fixture::new();
    let (decider, active) = (&fixture.decider, fixture.decider.active());
    with_request(&["allow"], None, |request| {
        let fail = || fixture.fake.fail(LedgerError::NoLeader);
        fail();
        let reserved =
            decider.reserve(&active, request, RETRY_AFTER, CallOptions::default()).block_on();
        assert_eq!(reserved.unwrap_err(), ReserveError::Unavailable(DecideError::NoLeader));
        fail();
        let refunded = decider.refund(&active, request, CallOptions::default()).block_on();
        assert_eq!(refunded.unwrap_err(), DecideError::NoLeader);
        fail();
        let reset = decider.reset(&active, request, CallOptions::default()).block_on();
        assert_eq!(reset.unwrap_err(), DecideError::NoLeader);
        fail();
        let previewed = decider.preview(&active, request, CallOptions::default()).block_on();
        assert_eq!(previewed.unwrap_err(), DecideError::NoLeader);
    });
    // A refund sent as a check is never over the limit.
    fixture.fake.fail(LedgerError::NoLeader);
    let code = with_request(&["deny"], Some(Charge::Refund(1)), |request| {
        decider.check(&active, request, CallOptions::default()).block_on().unwrap().decision.overall
    });
    assert_eq!(code, OK);
}

#[test]
fn call_that_only_checks_spends_no_local_share() {
    let fixture = Fixture::new();
    let active = fixture.decider.active();
    let remaining = |mode| {
        fixture.fake.fail(LedgerError::NoLeader);
        with_request(&["local"], None, |request| {
            let options = CallOptions { mode, ..CallOptions::default() };
            let checked = fixture.decider.check(&active, request, options).block_on().unwrap();
            checked.decision.statuses[0].remaining
        })
    };
    let modes = [CallMode::Check, CallMode::Check, CallMode::Consume, CallMode::Check];
    assert_eq!(modes.map(remaining), [3, 3, 2, 2]);
}

#[test]
fn responses_are_counted_by_policy() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let handle = recorder.handle();
    ::metrics::with_local_recorder(&recorder, || {
        let fixture = Fixture::new();
        fixture.check_unavailable(&["deny", "allow", "allow", "local"]).unwrap();
        fixture.check_unavailable(&["deny", "error", "error"]).unwrap_err();
        fixture.check(&["deny", "error"]).unwrap();
    });
    let rendered = handle.render();
    for (answer, count) in [("error", 1), ("deny", 1), ("allow", 2), ("local", 1)] {
        let line = format!("tollgate_unavailable_answers_total{{answer=\"{answer}\"}} {count}");
        assert!(rendered.lines().any(|actual| actual == line), "{line}: {rendered}");
    }
}

#[test]
fn only_availability_changes_are_logged() {
    let ((), lines) = tollgate_testing::logs::capture_logs(|| {
        let fixture = Fixture::new();
        for _ in 0..2 {
            for _ in 0..10 {
                fixture.check_unavailable(&["deny"]).unwrap();
                // Every second call succeeds, which is not yet a recovery.
                fixture.check(&["deny"]).unwrap();
            }
            fixture.clock.advance(RECOVERY_PERIOD);
            fixture.check(&["deny"]).unwrap();
            fixture.check(&["deny"]).unwrap();
        }
    });
    let events: Vec<_> = lines.iter().map(|line| line["event"].as_str().unwrap()).collect();
    let cycle = ["ledger_out_of_reach", "ledger_in_reach"];
    assert_eq!(events, [cycle, cycle].concat());
    assert_eq!((&lines[0]["level"], &lines[0]["reason"]), (&"WARN".into(), &"no_leader".into()));
}

#[test]
fn node_shares_local_limits_with_agents() {
    let fixture = Fixture::new();
    for id in 1..=6 {
        fixture.decider.agents.count(id, fixture.clock.monotonic());
    }
    assert_eq!(fixture.check_unavailable(&["local"]), Ok((OK, vec![(OK, 0)])));
}

#[test]
fn unknown_billed_outcome_is_no_denial() {
    let fixture = Fixture::new();
    let active = fixture.decider.active();
    let entries = [Entry { key: "deny", value: "a" }];
    let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
    let request = Request { domain: "d", descriptors: &descriptors, hits_addend: 1 };
    let mut plan = Plan::new(&active.limits, &request);
    plan.is_billed = true;
    for (_, error) in FAILURES {
        let result = fixture.decider.ledger().charge_fallback(&plan, Modes::default(), error, 0);
        assert_eq!(result.is_err(), error == DecideError::TimedOut, "{error}");
    }
}
