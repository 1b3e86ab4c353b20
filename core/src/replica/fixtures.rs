//! Test fixtures: command builders and strategies over a few limits.

use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;

use super::{Batch, CallResult, Replica, Session, SessionSnapshot, SnapshotHead, Totals};
use crate::bucket::Grant;
use crate::command::{
    AccountAction, AccountUpdate, Atomicity, Call, ChargeOp, Combiner, Command, FinalCost,
    GroupBounds, HoldAction, HoldOp, HoldUpdate, Idempotency, Reply,
};
use crate::decision::{DescriptorMatch, Modes};
use crate::descriptor::Charge;
use crate::idempotency::Entry;
use crate::key::{DomainTag, Fingerprint, HashSlot, Key, ReservationId};
use crate::limit::{Algorithm, ColdStartMode, Penalty, Period, Quota, Storage, Unit, Window};
use crate::reservation::Reservation;
use crate::store::{Shard, ShardSnapshot};
use crate::time::{LogTime, Now, Wall};

/// The window of every limit, in nanoseconds.
pub(super) const LENGTH: u64 = 60_000_000;
pub(crate) const BOUNDS: GroupBounds =
    GroupBounds { keys_max: 10_000, bytes_max: 16 << 20, reservations_max: 8 };
pub(super) const LIMITS: u64 = 14;
/// A further limit, on requests in flight. It has no bucket.
const CONCURRENT: u64 = LIMITS;

/// Both clocks at so many nanoseconds.
pub(crate) fn at(nanos: u64) -> Now {
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

pub(super) fn quota(limit: u64) -> Quota {
    let window = Window::from_duration(Duration::from_nanos(LENGTH)).unwrap();
    let (number, algorithm) = match limit {
        CONCURRENT => return Quota::concurrent(3),
        10..13 => return quota(limit - 10).with_overdraft(),
        13 => return Quota { limit: 1 << 40, ..quota(4) },
        0 => (3, Algorithm::FixedWindow),
        1 => (3, Algorithm::SlidingWindow),
        2 => (3, Algorithm::TokenBucket { burst: 4 }),
        3 => (200, Algorithm::SlidingWindow),
        4 | 7 => (2, Algorithm::FixedWindow),
        8 => (3, Algorithm::SlidingWindow),
        _ => (5, Algorithm::TokenBucket { burst: 2 }),
    };
    let penalty = (limit == 4).then(|| Penalty::back_off(Duration::from_nanos(20 * LENGTH)));
    let counts_refused = limit == 0;
    // The last ones, one of each algorithm.
    let cold_start = if limit < 7 { ColdStartMode::Fresh } else { ColdStartMode::Spent };
    let numbers = Quota::per_unit(number, Unit::Second);
    Quota { window, algorithm, counts_refused, penalty, cold_start, ..numbers }
        .assert_unit(Unit::Second)
}

impl Quota {
    /// Asserts the window's unit.
    fn assert_unit(self, unit: Unit) -> Self {
        assert_eq!(self.window.unit(), unit);
        self
    }
}

pub(super) fn key(limit: u64) -> Key {
    Key::from_halves(limit.wrapping_mul(0x9e37_79b9_7f4a_7c15), limit + 1)
}

pub(super) fn id(number: u64) -> ReservationId {
    ReservationId::from_halves(number.wrapping_mul(0x2545_f491_4f6c_dd1d), number)
}

pub(crate) fn charge_op(limit: u64, charge: Charge) -> ChargeOp {
    ChargeOp {
        key: key(limit),
        slot: HashSlot(0),
        quota: quota(limit),
        charge,
        domain: DomainTag(limit as u32 % 2),
        text: format!("text of {limit}").into(),
        shadow: limit == 5,
        quota_mode: limit == 6,
        tier: None,
        thresholds: None,
    }
}

/// One descriptor for each charge.
pub(super) fn combiner(charges: usize) -> Combiner {
    let items = (0..charges).map(|at| DescriptorMatch::Counted(at..at + 1)).collect();
    Combiner { items, modes: Modes::default(), quota_groups: Vec::new() }
}

pub(crate) fn call(command: Command) -> Call {
    Call::new(command)
}

pub(super) fn hit(limit: u64, hits: u64) -> Call {
    let charges = vec![charge_op(limit, Charge::Hits(hits))];
    call(Command::Charge { charges, atomicity: Atomicity::Independent })
}

pub(super) fn with_key(key: &str, request: u64, call: Call) -> Call {
    let fingerprint = Fingerprint::from_halves(request, 0);
    Call { idempotency: Some(Idempotency { key: key.into(), fingerprint }), ..call }
}

pub(super) fn hold(number: u64, limit: u64, hits: u64, hold_for: Duration) -> Call {
    let op = charge_op(limit, Charge::Hits(hits));
    let holds = vec![HoldOp { op, is_fixed: false, name: Some("name".into()) }];
    call(Command::Hold {
        id: id(number),
        hold_for,
        holds,
        combiner: combiner(1),
        accepts_late_commit: false,
    })
}

pub(super) fn batch(nanos: u64, calls: Vec<Call>) -> Batch {
    Batch { at: at(nanos), session: None, calls }
}

pub(super) fn session_batch(node: u64, seq: u64, nanos: u64, calls: Vec<Call>) -> Batch {
    Batch { session: Some(Session { node, seq }), ..batch(nanos, calls) }
}

/// A replica that knows its bounds.
pub(crate) fn bounded() -> Replica {
    let mut replica = Replica::new();
    replica.apply(&batch(0, vec![call(Command::SetBounds(BOUNDS))]));
    replica
}

/// Whether a charge passed. The reply must contain an outcome.
pub(super) fn passed(result: &CallResult) -> bool {
    match &result.reply {
        Reply::Outcomes(outcomes) => !outcomes[0].over,
        other => panic!("{other:?}"),
    }
}

/// All that later behaviour depends on, to be compared.
#[derive(Debug, PartialEq)]
pub(crate) struct StateDump {
    head: SnapshotHead,
    totals: Totals,
    shards: Vec<ShardSnapshot>,
    reservations: Vec<Reservation>,
    idempotency: Vec<(LogTime, Vec<Entry<CallResult>>)>,
    sessions: Vec<SessionSnapshot>,
}

impl StateDump {
    /// Zeroes the call counts.
    pub(super) fn without_calls(mut self) -> Self {
        (self.head.calls, self.totals.calls) = (0, 0);
        self
    }
}

pub(crate) fn dump(replica: &Replica) -> StateDump {
    let view = replica.view();
    let idempotency = (0..).map_while(|part| view.idempotency_part(part));
    let idempotency = idempotency.map(|(latest, entries)| (latest, entries.collect()));
    StateDump {
        head: view.head(),
        totals: view.totals(),
        shards: (0..).map_while(|place| view.shard_snapshot(place)).collect(),
        reservations: (0..super::RESERVATION_PARTS)
            .flat_map(|part| view.reservation_part(part).cloned())
            .collect(),
        idempotency: idempotency.collect(),
        sessions: view.sessions().collect(),
    }
}

/// Round-trips a replica through a snapshot.
pub(crate) fn restore(replica: &Replica) -> Replica {
    let StateDump { head, shards, reservations, idempotency, sessions, .. } = dump(replica);
    let shards =
        shards.into_iter().map(|snapshot| Arc::new(Shard::from_snapshot(snapshot).unwrap()));
    let shards = shards.collect();
    let view = replica.view();
    let snapshot = super::ReplicaSnapshot {
        bills: view.bills().clone(),
        decisions: view.decisions().iter().map(|(id, session)| (id, session.clone())).collect(),
        head,
        shards,
        reservations,
        idempotency,
        sessions,
    };
    Replica::from_snapshot(snapshot).unwrap()
}

fn charges() -> impl Strategy<Value = Vec<ChargeOp>> {
    let one = (0..=CONCURRENT, 0..4_u64, 0..8_u8).prop_map(|(limit, hits, kind)| {
        let hits = if quota(limit).is_large() { hits << 38 } else { hits };
        charge_op(limit, if kind == 0 { Charge::Refund(hits) } else { Charge::Hits(hits) })
    });
    proptest::collection::vec(one, 1..4)
}

fn atomicity(charges: usize) -> impl Strategy<Value = Atomicity> {
    prop_oneof![
        Just(Atomicity::Independent),
        Just(Atomicity::All),
        Just(Atomicity::AllOrNone(combiner(charges))),
    ]
}

pub(super) fn with_atomicity() -> impl Strategy<Value = (Vec<ChargeOp>, Atomicity)> {
    charges().prop_flat_map(|charges| (Just(charges.clone()), atomicity(charges.len())))
}

fn hold_command() -> impl Strategy<Value = Command> {
    let number = 0..16_u64;
    (number, charges(), any::<bool>(), 0..4_000_u64).prop_map(|(number, all, is_fixed, millis)| {
        let combiner = combiner(all.len());
        let holds = all.into_iter().map(|op| HoldOp { op, is_fixed, name: None });
        let (id, hold_for) = (id(number), Duration::from_millis(millis));
        Command::Hold {
            id,
            hold_for,
            holds: holds.collect(),
            combiner,
            accepts_late_commit: id.high() % 2 == 0,
        }
    })
}

fn admission_command() -> impl Strategy<Value = Command> {
    let admit = (0..4_u64, charges(), charges()).prop_map(|(number, holds, mut charges)| {
        let hold = |op: ChargeOp| HoldOp { name: Some((*op.text).into()), op, is_fixed: true };
        charges.pop();
        Command::Admit { id: id(number), holds: holds.into_iter().map(hold).collect(), charges }
    });
    let cost = (0..LIMITS, 0..9_u64)
        .prop_map(|(of, hits)| FinalCost::measured(&format!("text of {of}"), hits));
    let action = prop_oneof![
        (0..2_000_u64).prop_map(|millis| HoldAction::Renew(Duration::from_millis(millis))),
        proptest::collection::vec(cost, 0..9).prop_map(HoldAction::Settle),
        Just(HoldAction::Cancel),
    ];
    let update =
        (0..4_u64, action).prop_map(|(number, action)| HoldUpdate { id: id(number), action });
    let updates = proptest::collection::vec(update, 1..3);
    prop_oneof![admit, updates.prop_map(|updates| Command::UpdateHolds { updates })]
}

/// A command on a metered window, a calendar's month or credits.
fn durable_command() -> impl Strategy<Value = Command> {
    let op = (0..3_u64, 0..4_u64, 0..6_u8).prop_map(|(kind, hits, variant)| {
        let window =
            [Window::from_unit(Unit::Second), Window::calendar(Unit::Month), Window::ENDLESS];
        let storage = if variant == 1 { Storage::DurableIfPresent } else { Storage::Durable };
        let period = Period {
            boundaries: [0, kind as u32 % 2, kind as u32 % 2 * 3],
            utc_offset: 0,
            delay: 0,
        };
        let plain = Quota::per_window(5, window[kind as usize]);
        let quota = Quota { period, storage, is_metered: true, notifies: true, ..plain };
        let charge = if variant == 0 { Charge::Refund(hits) } else { Charge::Hits(hits) };
        ChargeOp { key: key(20 + kind), quota, ..charge_op(1, charge) }
    });
    (op, charges(), 0..4_u64, -3..9_i64).prop_map(|(op, mut charges, id, hits)| match id {
        0 if op.quota.window.is_endless() => {
            let expires = (hits % 2 == 1).then(|| at(hits.unsigned_abs() * 1_000_000_000).epoch);
            let grant =
                Grant { id: hits as u64 % 3, name: "a".into(), hits, expires, ..Grant::default() };
            Command::TopUp { op: Box::new(op), grant }
        }
        0 => Command::UpdateAccounts {
            updates: vec![AccountUpdate { key: op.key, action: AccountAction::Delete }],
        },
        _ => {
            charges.insert(0, op);
            Command::Charge { atomicity: Atomicity::AllOrNone(combiner(charges.len())), charges }
        }
    })
}

/// Any command that a group may be given after its bounds.
pub(super) fn command() -> impl Strategy<Value = Command> {
    let numbers = 0..16_u64;
    let quotas = proptest::collection::vec((0..LIMITS, 0..6_u64), 0..3);
    let settle = (numbers.clone(), 0..5_u64, quotas).prop_map(|(number, hits, quotas)| {
        let changed = |(limit, of): (u64, u64)| (key(limit), Quota { limit: of, ..quota(limit) });
        Command::Settle { id: id(number), hits, quotas: quotas.into_iter().map(changed).collect() }
    });
    let bound = (1..400_usize, 0..8_usize).prop_map(|(keys_max, reservations_max)| {
        let bounds = GroupBounds { keys_max, reservations_max, ..BOUNDS };
        let weights = (0..keys_max as u32 % 3).map(|tag| (DomainTag(tag), 300 << tag)).collect();
        Command::Resize { bounds, evicts_exhausted: keys_max % 2 == 0, weights }
    });
    prop_oneof![
        8 => with_atomicity().prop_map(|(charges, atomicity)| Command::Charge { charges, atomicity }),
        2 => with_atomicity().prop_map(|(charges, atomicity)| Command::Preview { charges, atomicity }),
        2 => (charges(), 0..4_000_000_000_u64)
            .prop_map(|(charges, time)| Command::RollBack { charges, charged_at: at(time) }),
        1 => charges().prop_map(|charges| Command::Penalize { charges }),
        4 => hold_command(),
        1 => numbers.clone().prop_map(|number| Command::Describe { id: id(number) }),
        2 => settle,
        6 => admission_command(),
        5 => durable_command(),
        1 => (numbers.clone().prop_map(id), (0..6_u64).prop_map(Duration::from_secs))
            .prop_map(|(id, hold_for)| Command::Extend { id, hold_for }),
        1 => numbers.prop_map(|number| Command::Release { id: id(number) }),
        1 => (proptest::collection::vec(0..LIMITS, 1..3), any::<bool>()).prop_map(|(limits, keeps_refunds)| {
            Command::Reset { keys: limits.into_iter().map(key).collect(), keeps_refunds }
        }),
        1 => bound,
        2 => Just(Command::Tick),
    ]
}

/// A command that may be sent twice.
pub(super) fn any_call() -> impl Strategy<Value = Call> {
    (command(), prop_oneof![4 => Just(None), 1 => (0..6_u64).prop_map(Some)]).prop_map(
        |(command, token)| match token {
            None => call(command),
            Some(token) => with_key(&format!("word {token}"), token % 2, call(command)),
        },
    )
}

/// How long nothing happens: mostly less than a window, rarely as long as a reservation.
pub(super) fn pause() -> impl Strategy<Value = u64> {
    prop_oneof![3 => Just(0), 4 => 0..LENGTH, 1 => 0..4_000_000_000_u64]
}
