//! The commands on durable counters whose effect each feature level must keep.

use tollgate_core::bill::{BillId, BillKind, BillTag};
use tollgate_core::bucket::Grant;
use tollgate_core::limit::{Overflow, Portion, Thresholds};

use super::*;

/// A metered month and credits, with top-ups, notices and a deletion.
pub(super) fn commands(level: u32) -> Vec<Command> {
    let legacy = LegacyRules {
        expires_days_by_date: level < since::OLD_DAYS,
        has_plain_totals: level < since::BOOKS,
        has_inexact_refunds: true,
        ..LEVEL_23
    };
    let period = Period {
        boundaries: [1_698_793_200, 1_701_385_200, 1_704_063_600],
        utc_offset: 60,
        delay: 0,
    };
    let op = |number: u64, window, hits| {
        let (storage, is_metered, notifies) = (Storage::Durable, number != 21, true);
        let quota = Quota {
            period,
            storage,
            is_metered,
            notifies,
            legacy,
            ..Quota::per_window(10, window)
        };
        let quota = Quota { source: QuotaSource(u32::from(level >= since::DECISIONS)), ..quota };
        ChargeOp { quota, ..charging(number, Charge::Hits(hits)) }
    };
    let (month, credits) = (op(18, Window::calendar(Unit::Month), 8), op(21, Window::ENDLESS, 14));
    let shadow =
        ChargeOp { quota: Quota { excess: Excess::Record, ..month.quota }, ..month.clone() };
    let refused = op(24, Window::ENDLESS, 1);
    let refused = ChargeOp {
        quota: Quota { storage: Storage::DurableIfPresent, ..refused.quota },
        ..refused
    };
    let deleted = op(27, Window::calendar(Unit::Month), 1);
    let updates = vec![
        AccountUpdate { key: deleted.key, action: AccountAction::Delete },
        AccountUpdate { key: month.key, action: AccountAction::Acknowledge(Wall::default()) },
    ];
    let each = |charges| Command::Charge { charges, atomicity: Atomicity::Independent };
    let (name, books) =
        if level >= since::BOOKS { ("payment".into(), books(&month)) } else { Default::default() };
    let plans = if level >= since::PLANS { plans(&month, &credits) } else { Vec::new() };
    let all = [
        Command::TopUp {
            op: Box::new(credits.clone()),
            grant: Grant { id: 9, name, hits: 5, ..Grant::default() },
        },
        each(vec![month, shadow, credits, deleted]),
        each(vec![refused]),
        Command::UpdateAccounts { updates },
    ];
    all.into_iter().chain(books).chain(plans).collect()
}

/// Credits that expire, a divided cost and estimate, thresholds, a rollover and a value too many.
fn plans(month: &ChargeOp, credits: &ChargeOp) -> Vec<Command> {
    let portions: Vec<_> =
        Portion::from_percent(50).into_iter().chain(Portion::from_hits(3)).collect();
    let op = |like: &ChargeOp, high, low, quota| ChargeOp {
        key: Key::from_halves(high, low),
        thresholds: Thresholds::new(&portions),
        quota,
        ..like.clone()
    };
    let first =
        Quota { overflow: Overflow::First, rollover: portions.first().copied(), ..month.quota };
    let second = Quota { overflow: Overflow::Second, ..credits.quota };
    let pair = [op(month, 50, 1, first), op(credits, 51, 1, second)]
        .map(|op| ChargeOp { charge: Charge::Hits(12), ..op });
    let expires = Some(Wall::from_nanos(1_800_000_000_000_000_000));
    let grant = Grant { id: 1, name: "trial".into(), hits: 5, expires, ..Grant::default() };
    let values = (1..3).map(|low| op(month, 52, low, Quota { values_max: 1, ..month.quota }));
    let holds =
        pair.iter().map(|op| HoldOp { op: op.clone(), is_fixed: true, name: Some("month".into()) });
    vec![
        Command::TopUp { op: Box::new(op(credits, 51, 1, credits.quota)), grant },
        Command::Charge {
            charges: pair.iter().cloned().chain(values).collect(),
            atomicity: Atomicity::All,
        },
        Command::Admit {
            id: ReservationId::from_halves(50, 0),
            holds: holds.collect(),
            charges: Vec::new(),
        },
    ]
}

/// A denial, an estimated cost, and two released admissions of which one gets its cost later.
fn books(month: &ChargeOp) -> Vec<Command> {
    let op = |hits| ChargeOp {
        key: Key::from_halves(30, 30),
        charge: Charge::Hits(hits),
        tier: Some("pro".into()),
        ..month.clone()
    };
    let id = |number| ReservationId::from_halves(number, 2).in_groups(0);
    let admit = |number, hits| {
        let holds = vec![HoldOp { op: op(hits), is_fixed: true, name: Some("month".into()) }];
        Command::Admit { id: id(number), holds, charges: Vec::new() }
    };
    let settle = |number, costs| HoldUpdate { id: id(number), action: HoldAction::Settle(costs) };
    let updates = vec![settle(11, Vec::new()), settle(12, vec![FinalCost::measured("month", 3)])];
    vec![
        admit(10, 11),
        admit(11, 2),
        admit(12, 2),
        admit(13, 2),
        Command::Release { id: id(12) },
        Command::Release { id: id(13) },
        Command::UpdateHolds { updates },
    ]
}

/// Bills of each kind, one that its sender has closed, and a charge that comes after its void.
pub(super) fn bills(level: u32, charged_at: Now) -> Vec<Call> {
    let (since::BILLS.., Command::TopUp { op, .. }) = (level, commands(level).remove(0)) else {
        return Vec::new();
    };
    let charges = vec![ChargeOp { key: Key::from_halves(40, 40), charge: Charge::Hits(1), ..*op }];
    let id = |sequence| BillId { sender: 5, sequence };
    let call = |kind, sequence, command| Call {
        bill: Some(BillTag { id: id(sequence), kind, oldest: sequence.min(2) }),
        ..Call::new(command)
    };
    let charge = Command::Charge { charges: charges.clone(), atomicity: Atomicity::All };
    let mut calls: Vec<_> = (1..4).map(|it| call(BillKind::Numbered, it, charge.clone())).collect();
    calls.push(Call::new(Command::Void { ids: vec![id(2), id(4)] }));
    calls.extend([4, 5].map(|it| call(BillKind::Random, it, charge.clone())));
    let rollback = Command::RollBack { charges, charged_at };
    calls.push(call(BillKind::Redeemed, 6, rollback.clone()));
    if level >= since::ONE_REFUND {
        calls.extend([2, 3].map(|it| call(BillKind::Redeemed, it, rollback.clone())));
        calls.push(Call::new(Command::Void { ids: vec![id(3)] }));
    }
    calls
}

/// A charge that top-ups of both kinds have paid, of which a part is refunded after a reset.
pub(super) fn reset_refund(level: u32, charged_at: Now) -> Vec<Call> {
    let (since::RESET_REFUNDS.., Command::TopUp { op, .. }) = (level, commands(level).remove(0))
    else {
        return Vec::new();
    };
    let op = |hits| ChargeOp {
        key: Key::from_halves(60, 60),
        charge: Charge::Hits(hits),
        ..(*op).clone()
    };
    let top_up = |id, expires| Command::TopUp {
        op: Box::new(op(0)),
        grant: Grant { id, hits: 5, expires, ..Grant::default() },
    };
    let all = [
        top_up(1, None),
        top_up(2, Some(Wall::from_nanos(1_800_000_000_000_000_000))),
        Command::Charge { charges: vec![op(18)], atomicity: Atomicity::All },
        Command::Reset { keys: vec![op(0).key], keeps_refunds: true },
        Command::RollBack { charges: vec![op(2)], charged_at },
    ];
    all.map(Call::new).into()
}

/// A rollback after a later charge and a refund, which frees credits that expire.
pub(super) fn exact_refund(level: u32, charged_at: Now) -> Vec<Call> {
    let (since::EXACT_REFUNDS.., Command::TopUp { op, .. }) = (level, commands(level).remove(0))
    else {
        return Vec::new();
    };
    let key = Key::from_halves(61, 61);
    let quota = Quota { legacy: LEVEL_23, ..op.quota };
    let op = |charge| ChargeOp { key, quota, charge, ..(*op).clone() };
    let charge = |it| Command::Charge { charges: vec![op(it)], atomicity: Atomicity::All };
    let expires = Some(Wall::from_nanos(1_800_000_000_000_000_000));
    let grant = Grant { hits: 5, expires, ..Grant::default() };
    let all = [
        Command::TopUp { op: Box::new(op(Charge::Hits(0))), grant },
        charge(Charge::Hits(8)),
        charge(Charge::Refund(5)),
        charge(Charge::Hits(6)),
        Command::RollBack { charges: vec![op(Charge::Hits(8))], charged_at },
    ];
    all.map(Call::new).into()
}

/// More windows and events than a counter keeps beside its hits, and two late refunds, of which the
/// first has become final. They follow `start`, a second apart.
pub(super) fn final_totals(level: u32, start: Now) -> Vec<Batch> {
    if level < since::SAFE_COUNTING {
        return Vec::new();
    }
    let plain = Quota::per_unit(10, Unit::Second);
    let quota = Quota { storage: Storage::Durable, is_metered: true, notifies: true, ..plain };
    let key = Key::from_halves(62, 62);
    let charges = vec![ChargeOp { key, quota, ..charging(0, Charge::Hits(2)) }];
    let at = |second| {
        let passed = Duration::from_secs(second);
        Now { log: start.log.plus(passed), epoch: start.epoch.plus(passed) }
    };
    let batch = |second| {
        let charges = charges.clone();
        let command = match second {
            20 | 31 => Command::RollBack { charges, charged_at: at(second - 20) },
            30 => Command::Tick,
            _ => Command::Charge { charges, atomicity: Atomicity::All },
        };
        Batch { at: at(second), session: None, calls: vec![Call::new(command)] }
    };
    (0..=20).chain([30, 31]).map(batch).collect()
}
