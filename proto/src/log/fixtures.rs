//! Test fixtures: strategies for arbitrary batches.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use tollgate_core::bill::{BillId, BillKind, BillTag};
use tollgate_core::command::{
    AccountAction, AccountUpdate, Atomicity, Call, ChargeOp, Combiner, Command, DecisionTag,
    DescriptorMatch, FinalCost, GroupBounds, HashSlot, HoldAction, HoldOp, HoldUpdate, Idempotency,
    SLOTS,
};
use tollgate_core::decision::Modes;
use tollgate_core::descriptor::{Charge, HITS_MAX};
use tollgate_core::key::{DomainTag, Fingerprint, Key, ReservationId};
use tollgate_core::limit::{
    Algorithm, ColdStartMode, Excess, LegacyRules, Penalty, Period, Quota, QuotaSource, SMALL_MAX,
    Storage, Unit, Window,
};
use tollgate_core::replica::{Batch, Session};
use tollgate_core::time::{LogTime, Now, Wall};

pub(super) const SECOND: u64 = 1_000_000_000;
pub(super) const BOUNDS: GroupBounds =
    GroupBounds { keys_max: 1_000, bytes_max: 1 << 20, reservations_max: 20 };

/// Both clocks at so many nanoseconds.
pub(super) fn at(nanos: u64) -> Now {
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

pub(super) fn call(command: Command) -> Call {
    Call::new(command)
}

pub(super) fn batch(nanos: u64, calls: Vec<Call>) -> Batch {
    Batch { at: at(nanos), session: None, calls }
}

/// One hit on the key derived from `number`.
pub(super) fn charge_op(number: u64, quota: Quota) -> ChargeOp {
    ChargeOp {
        key: Key::from_halves(number.wrapping_mul(0x9e37_79b9_7f4a_7c15), number),
        slot: HashSlot(u16::try_from(number % u64::from(SLOTS)).unwrap()),
        quota,
        charge: Charge::Hits(1),
        domain: DomainTag(0xdead_beef),
        text: format!("edge\u{1e}client\u{1f}{number:026}").into(),
        shadow: false,
        quota_mode: false,
        tier: None,
        thresholds: None,
    }
}

pub(super) fn hit(op: ChargeOp) -> Call {
    call(Command::Charge { charges: vec![op], atomicity: Atomicity::Independent })
}

fn now() -> impl Strategy<Value = Now> {
    (any::<u64>(), any::<u64>()).prop_map(|(log, epoch)| Now {
        log: LogTime::from_nanos(log),
        epoch: Wall::from_nanos(epoch),
    })
}

/// Mostly below `usual`, but also around 32 bits and up to the largest.
fn number_below(usual: u64) -> impl Strategy<Value = u64> {
    prop_oneof![6 => 0..usual, 1 => SMALL_MAX - 1..SMALL_MAX + 2, 1 => 0..=HITS_MAX]
}

/// Few keys, so that they collide; several algorithms, each of its own keys.
pub(super) fn any_charge_op() -> impl Strategy<Value = ChargeOp> {
    let numbers = (0..14_u64, number_below(40), number_below(300));
    (numbers, any::<(u32, u16, bool, bool, bool)>(), "\\PC{0,20}").prop_map(
        |((number, hits, limit), (domain, slot, refund, shadow, quota_mode), text)| {
            let algorithm = match number % 3 {
                _ if number == 9 => Algorithm::Concurrent,
                0 => Algorithm::FixedWindow,
                1 => Algorithm::SlidingWindow,
                _ => Algorithm::TokenBucket { burst: limit / 2 },
            };
            let quota = Quota {
                limit,
                window: Window::from_duration(Duration::from_millis(700)).unwrap(),
                algorithm,
                counts_refused: shadow,
                penalty: Penalty::new(
                    (number % 2 == 1).then_some(Duration::from_secs(3)),
                    (number > 5).then_some(Duration::from_secs(9)),
                ),
                cold_start: if number % 2 == 0 {
                    ColdStartMode::Fresh
                } else {
                    ColdStartMode::Spent
                },
                legacy: LegacyRules {
                    shares_by_domain: !quota_mode,
                    precedes_level_24: shadow,
                    ..LegacyRules::default()
                },
                excess: match number % 4 {
                    2 => Excess::Queue { millis: 300 },
                    3 if shadow => Excess::Allow,
                    0 | 1 if refund => Excess::Overdraw,
                    _ => Excess::Deny,
                },
                ..Quota::per_unit(limit, Unit::Second)
            };
            let quota = if number >= 10 { long_term(number, quota) } else { quota };
            let charge = if refund && shadow { Charge::Refund(hits) } else { Charge::Hits(hits) };
            let slot = HashSlot(slot % SLOTS);
            let domain = DomainTag(domain % 3);
            let text = text.into();
            let quota = Quota { source: QuotaSource(u32::from(slot.0) % 6), ..quota };
            let tier = quota.itemizes_totals().then(|| format!("tier {}", slot.0 % 3).into());
            ChargeOp {
                charge,
                domain,
                slot,
                text,
                tier,
                shadow,
                quota_mode,
                ..charge_op(number, quota)
            }
        },
    )
}

/// Each kind of durable counter.
fn long_term(number: u64, plain: Quota) -> Quota {
    let window = [Window::ENDLESS, Window::calendar(Unit::Month), Window::from_unit(Unit::Second)];
    let storage = if plain.counts_refused { Storage::DurableIfPresent } else { Storage::Durable };
    let period = Period { boundaries: [1, 3, 8], utc_offset: -210, delay: 0 };
    let window = window[number as usize % 3];
    Quota {
        period: if window.name().is_some() { period } else { Period::default() },
        storage,
        is_metered: number > 10,
        notifies: !plain.legacy.shares_by_domain,
        legacy: LegacyRules {
            expires_days_by_date: number <= 12,
            has_plain_totals: number <= 11,
            has_inexact_refunds: number <= 12,
            precedes_level_24: number <= 12,
            ..LegacyRules::default()
        },
        excess: if number == 13 { Excess::Record } else { Excess::Deny },
        ..Quota::per_window(plain.limit, window)
    }
}

fn account_update() -> impl Strategy<Value = AccountUpdate> {
    let acknowledge = now().prop_map(|at| AccountAction::Acknowledge(at.epoch));
    (any_charge_op(), prop_oneof![Just(AccountAction::Delete), acknowledge])
        .prop_map(|(op, action)| AccountUpdate { key: op.key, action })
}

fn charges() -> impl Strategy<Value = Vec<ChargeOp>> {
    vec(any_charge_op(), 0..4)
}

fn combiner() -> impl Strategy<Value = Combiner> {
    let item = prop_oneof![
        Just(DescriptorMatch::Unmatched),
        Just(DescriptorMatch::Unlimited),
        (0..3_usize, 0..4_usize).prop_map(|(start, end)| DescriptorMatch::Counted(start..end)),
    ];
    (vec(item, 0..4), any::<(bool, bool, bool)>()).prop_map(
        |(items, (shadow, quota, is_grouped))| {
            let quota_groups =
                if is_grouped { (0..items.len()).map(|at| at / 2).collect() } else { Vec::new() };
            Combiner { items, modes: Modes { shadow, quota }, quota_groups }
        },
    )
}

fn atomicity() -> impl Strategy<Value = Atomicity> {
    prop_oneof![
        Just(Atomicity::Independent),
        Just(Atomicity::All),
        combiner().prop_map(Atomicity::AllOrNone)
    ]
}

fn id() -> impl Strategy<Value = ReservationId> {
    (0..6_u64).prop_map(|number| ReservationId::from_halves(number << 60 | number, number))
}

fn hold_op() -> impl Strategy<Value = HoldOp> {
    let name = prop_oneof![Just(None), "[ab]{0,2}".prop_map(Some)];
    (any_charge_op(), any::<bool>(), name).prop_map(|(op, is_fixed, name)| HoldOp {
        op,
        is_fixed,
        name: name.map(|name| name.into()),
    })
}

fn hold_update() -> impl Strategy<Value = HoldUpdate> {
    let cost = ("[ab]{0,2}".prop_map(Into::into), number_below(400), any::<bool>())
        .prop_map(|(limit, hits, is_estimated)| FinalCost { limit, hits, is_estimated });
    let action = prop_oneof![
        (0..5 * SECOND).prop_map(|nanos| HoldAction::Renew(Duration::from_nanos(nanos))),
        vec(cost, 0..4).prop_map(HoldAction::Settle),
        Just(HoldAction::Cancel),
    ];
    (id(), action).prop_map(|(id, action)| HoldUpdate { id, action })
}

fn command() -> impl Strategy<Value = Command> {
    let quotas = vec(any_charge_op().prop_map(|one| (one.key, one.quota)), 0..3);
    let hold = (id(), 0..5 * SECOND, vec(hold_op(), 0..3), combiner());
    prop_oneof![
               6 => (charges(), atomicity()).prop_map(|(charges, atomicity)| Command::Charge { charges, atomicity }),
               1 => (charges(), atomicity()).prop_map(|(charges, atomicity)| Command::Preview { charges, atomicity }),
               1 => (charges(), now())
                   .prop_map(|(charges, charged_at)| rollback(charges, charged_at)),
               1 => charges().prop_map(|charges| Command::Penalize { charges }),
               4 => hold.prop_map(|(id, nanos, holds, combiner)| {
                   let hold_for = Duration::from_nanos(nanos);
                   let accepts_late_commit = id.high() % 2 == 0;
    Command::Hold { id, hold_for, holds, combiner, accepts_late_commit }
               }),
               1 => id().prop_map(|id| Command::Describe { id }),
               1 => (id(), 0..50_u64, quotas)
                   .prop_map(|(id, hits, quotas)| Command::Settle { id, hits, quotas }),
               1 => id().prop_map(|id| Command::Release { id }),
               1 => charges().prop_map(|all| {
                   let keys = all.into_iter().map(|one| one.key).collect();
                   Command::Reset { keys, keeps_refunds: true }
               }),
               1 => (1..2_000_usize, 0..20_usize).prop_map(|(keys_max, reservations_max)| {
                   let bounds = GroupBounds { keys_max, reservations_max, ..BOUNDS };
                   let weights = (0..keys_max as u32 % 3).map(|tag| (DomainTag(tag), 300 << tag)).collect();
       Command::Resize { bounds, evicts_exhausted: keys_max % 2 == 0, weights }
               }),
               1 => (id(), (0..5 * SECOND).prop_map(Duration::from_nanos))
                   .prop_map(|(id, hold_for)| Command::Extend { id, hold_for }),
               4 => (id(), vec(hold_op(), 0..3), vec(any_charge_op(), 0..2))
                   .prop_map(|(id, holds, charges)| Command::Admit { id, holds, charges }),
               3 => vec(hold_update(), 0..4).prop_map(|updates| Command::UpdateHolds { updates }),
               1 => (any_charge_op(), 0..3_u64, -9..50_i64)
                   .prop_map(|(op, id, hits)| Command::TopUp { op: Box::new(op), grant: grant(id, hits) }),
               1 => vec(account_update(), 0..3).prop_map(|updates| Command::UpdateAccounts { updates }),
               1 => vec(bill_id(), 0..3).prop_map(|ids| Command::Void { ids }),
               1 => Just(Command::Tick),
               1 => Just(Command::SetClock),
               1 => Just(Command::Claim),
               1 => Just(Command::Forget),
           ]
}

fn bill_id() -> impl Strategy<Value = BillId> {
    (0..2_u64, 0..4_u64).prop_map(|(sender, sequence)| BillId { sender, sequence })
}

fn rollback(charges: Vec<ChargeOp>, charged_at: Now) -> Command {
    match charges.len() % 2 {
        0 => Command::RollBack { charges, charged_at },
        _ => Command::Undo { before: vec![3; charges.len()], charges, charged_at },
    }
}

pub(super) fn any_call() -> impl Strategy<Value = Call> {
    let idempotency = ("[ -~]{1,3}", 0..2_u64).prop_map(|(key, number)| Idempotency {
        key: key.into(),
        fingerprint: Fingerprint::from_halves(number, !number),
    });
    let idempotency = prop_oneof![3 => Just(None), 1 => idempotency.prop_map(Some)];
    let tag = (0..2_u64, 0..4_u64, 0..2_u8, any::<bool>()).prop_map(
        |(session, sequence, part, is_retry)| DecisionTag {
            session,
            sequence,
            oldest: sequence / 2,
            step: 1,
            part,
            is_retry,
        },
    );
    let bill = (bill_id(), 0..3_usize).prop_map(|(id, kind)| BillTag {
        id,
        kind: BillKind::ALL[kind],
        oldest: id.sequence / 2,
    });
    (
        idempotency,
        proptest::option::weighted(0.2, tag),
        proptest::option::weighted(0.2, bill),
        command(),
    )
        .prop_map(|(idempotency, decision, bill, command)| Call {
            idempotency,
            decision,
            bill,
            command,
        })
}

pub(super) fn any_batch() -> impl Strategy<Value = Batch> {
    let session = (0..3_u64, any::<u64>()).prop_map(|(node, seq)| Session { node, seq });
    let session = prop_oneof![Just(None), session.prop_map(Some)];
    (now(), session, vec(any_call(), 0..5)).prop_map(|(at, session, calls)| Batch {
        at,
        session,
        calls,
    })
}

fn grant(id: u64, hits: i64) -> tollgate_core::bucket::Grant {
    let expires = id.is_multiple_of(2).then(|| Wall::from_nanos(id));
    tollgate_core::bucket::Grant { id, name: "a".into(), hits, expires, at: Wall::default() }
}
