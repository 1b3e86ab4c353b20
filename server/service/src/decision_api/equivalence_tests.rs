//! A single node and a replicated ledger must respond identically to the same calls.

use proptest::prelude::*;
use tollgate_admin_api::role::PermissionSet;
use tollgate_core::time::ManualClock;
use tollgate_proto::v1::{
    CancelRequest, CheckBatchRequest, CommitRequest, Descriptors, InlineLimit, RefundRequest,
    ReserveRequest, ResetRequest,
};
use tollgate_testing::block_on::BlockOn as _;

use super::tests::{api_with, subject};
use super::*;
use crate::decide::testing::LedgerKind;

const CALL: CallContext<'_> =
    CallContext { authorization: None, deadline: None, origin: None, parent: None };

/// Domains with every algorithm: one that charges all limits or none, one in which each counts.
const FILES: [&str; 2] = [
    "
domain: atomic
atomic: true
descriptors:
  - {key: few, rate_limit: {unit: minute, requests_per_unit: 20, penalty: {max: 1m}}}
  - {key: many, rate_limit: {unit: second, requests_per_unit: 90, algorithm: token_bucket}}
  - {key: shadow, shadow_mode: true, rate_limit: {unit: hour, requests_per_unit: 30}}
",
    "
domain: each
descriptors:
  - {key: few, rate_limit: {window: 7s, requests_per_unit: 40, algorithm: sliding_window}}
  - {key: many, rate_limit: {unit: minute, requests_per_unit: 90, name: many}}
  - key: slow
    rate_limits:
      - {unit: second, requests_per_unit: 9, algorithm: token_bucket, burst: 70, penalty: {max: 9s}}
      - {unit: day, requests_per_unit: 500, algorithm: sliding_window}
",
];

/// One step: verb, subject, hits, idempotency key and delay.
type Step = (u8, u8, u64, u8, u16);

/// A node, and the names of its reservations in the order in which they were made.
struct Fixture {
    clock: Arc<ManualClock>,
    api: DecisionApi,
    reservations: Vec<String>,
}

impl Fixture {
    fn new(on: LedgerKind) -> Self {
        let (clock, api) = api_with(PermissionSet::ALL, &FILES, |active, secret, bounds, clock| {
            on.decider(active, secret, bounds, clock)
        });
        Self { clock, api, reservations: Vec::new() }
    }

    /// The step's response, with a reservation's id replaced by its index.
    fn step(&mut self, step: Step) -> String {
        let (verb, user, hits, key, pause) = step;
        self.clock.advance(Duration::from_millis(pause.into()));
        let subject = subject_of(user);
        // No key, or one of a few.
        let idempotency_key = if key < 6 { String::new() } else { format!("k{key}") };
        let api = &self.api;
        let named = |at: u64| {
            let all = &self.reservations;
            let at = usize::try_from(at).unwrap() % all.len().max(1);
            all.get(at).cloned().unwrap_or_else(|| "0".repeat(32))
        };
        match verb {
            0..4 => {
                let hits = Some(hits);
                let message =
                    CheckRequest { subject, hits, idempotency_key, ..CheckRequest::default() };
                render(api.check(&message, CALL).block_on())
            }
            4 => {
                let check = |user, hits| CheckRequest {
                    subject: subject_of(user),
                    hits: Some(hits),
                    ..CheckRequest::default()
                };
                let checks = vec![check(user, hits), check(user + 1, 3), check(user, 1)];
                render(api.check_batch(&CheckBatchRequest { checks }, CALL).block_on())
            }
            5 => render(api.peek(&PeekRequest { subject, hits: Some(hits) }, CALL).block_on()),
            6 | 7 => {
                let hits = Some(hits + 1);
                let message =
                    ReserveRequest { subject, hits, idempotency_key, ..ReserveRequest::default() };
                let mut response = api.reserve(&message, CALL).block_on();
                if let Ok(response) = &mut response
                    && !response.reservation.is_empty()
                {
                    let name = std::mem::take(&mut response.reservation);
                    let existing = self.reservations.iter().position(|existing| *existing == name);
                    let at = existing.unwrap_or(self.reservations.len());
                    if existing.is_none() {
                        self.reservations.push(name);
                    }
                    response.reservation = at.to_string();
                }
                render(response)
            }
            8 | 9 => {
                let reservation = named(hits);
                let message = CommitRequest { reservation, hits, idempotency_key };
                render(api.commit(&message, CALL).block_on())
            }
            10 => {
                let message = CancelRequest { reservation: named(hits), idempotency_key };
                render(api.cancel(&message, CALL).block_on())
            }
            11 => {
                let message = RefundRequest { subject, hits: Some(hits), idempotency_key };
                render(api.refund(&message, CALL).block_on())
            }
            _ => render(api.reset(&ResetRequest { subject }, CALL).block_on()),
        }
    }
}

fn subject_of(user: u8) -> Option<Subject> {
    let entry = |key: &str| v1::Entry { key: key.into(), value: "v".into() };
    let descriptor = |key: &str| v1::Descriptor { entries: vec![entry(key)], ..Default::default() };
    let kind = match user {
        0..3 => return subject(["ann", "bob", "cid"][usize::from(user)]),
        3 => {
            let window = Some(v1::to_duration(Duration::from_secs(30)));
            let limit =
                InlineLimit { name: "mine".into(), limit: 50, window, ..Default::default() };
            Kind::Inline(limit)
        }
        4 => Kind::Descriptors(Descriptors {
            domain: "atomic".into(),
            descriptors: vec![descriptor("few"), descriptor("many"), descriptor("shadow")],
        }),
        5 => Kind::Descriptors(Descriptors {
            domain: "each".into(),
            descriptors: vec![descriptor("many"), descriptor("few"), descriptor("slow")],
        }),
        _ => Kind::Descriptors(Descriptors {
            domain: "each".into(),
            descriptors: vec![descriptor("nothing"), descriptor("few"), descriptor("few")],
        }),
    };
    Some(Subject { kind: Some(kind) })
}

fn render<T: std::fmt::Debug>(response: Result<T, DecisionApiError>) -> String {
    match response {
        Ok(response) => format!("{response:?}"),
        Err(failure) => format!("{} {failure}", failure.reason()),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn replicated_and_local_ledgers_agree(
        steps in proptest::collection::vec(
            (0..13_u8, 0..7_u8, 0..60_u64, 0..10_u8, prop_oneof![Just(0_u16), 0..4_000_u16]),
            1..80,
        ),
    ) {
        let (mut local, mut replicated) = (Fixture::new(LedgerKind::Local), Fixture::new(LedgerKind::Replicated));
        for (number, step) in steps.into_iter().enumerate() {
            let expected = local.step(step);
            prop_assert_eq!(replicated.step(step), expected, "step {}: {:?}", number, step);
        }
    }
}
