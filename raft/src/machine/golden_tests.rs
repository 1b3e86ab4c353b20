//! Golden bytes of entries and snapshots at each feature level. Members of different versions
//! exchange them and data directories outlive versions, so these files never change; a new level
//! gets its own (`TOLLGATE_WRITE_GENERATED=1` writes missing ones).

mod accounts;
mod bans;
mod commits;
mod hex;
mod since;
mod store;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use tollgate_core::bucket::{Redating, WindowTotal};
use tollgate_core::command::{
    AccountAction, AccountUpdate, Atomicity, Call, ChargeOp, Combiner, Command, DecisionTag,
    FinalCost, GroupBounds, HashSlot, HoldAction, HoldOp, HoldUpdate, LeaseOp,
};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{DomainTag, Key, ReservationId};
use tollgate_core::lease::{LeaseId, Renewal, RoundTrip};
use tollgate_core::limit::{
    Algorithm, ColdStartMode, Excess, LegacyRules, Mode, Penalty, Period, Quota, QuotaSource,
    Storage, Unit, Window,
};
use tollgate_core::replica::{Batch, Session};
use tollgate_core::time::{LogTime, Now, Wall};
use tollgate_proto::log::{decode_batch, encode_batch};

use self::hex::{read_hex, write_hex};
use super::{Effects, GroupState};
use crate::meta::tests::{incarnation, three_members};
use crate::meta::{ClusterId, LEVEL_MAX, Layout, META_GROUP, MetaState, Precondition, RecordWrite};
use crate::snapshot::{GroupRef, SnapshotDecoder, SnapshotEncoder};
use crate::types::{SnapshotMeta, log_id};

const OWNER: GroupRef = GroupRef { cluster: ClusterId(7), group: 1 };

/// The rules of the last level before today's.
const LEVEL_23: LegacyRules = LegacyRules {
    shares_by_domain: false,
    expires_days_by_date: false,
    has_plain_totals: false,
    keeps_undone_debt: false,
    rounds_debt_times: false,
    has_inexact_refunds: false,
    precedes_level_24: true,
};

fn charging(number: u64, charge: Charge) -> ChargeOp {
    let algorithm = match number % 3 {
        0 => Algorithm::FixedWindow,
        1 => Algorithm::SlidingWindow,
        _ => Algorithm::TokenBucket { burst: 20 },
    };
    let window = Window::from_duration(Duration::from_secs(60)).expect("a window");
    let penalty = (number == 4).then_some(Penalty::back_off(Duration::from_secs(9)));
    ChargeOp {
        key: Key::from_halves(number << 40, number),
        slot: HashSlot(5),
        quota: Quota {
            algorithm,
            counts_refused: false,
            penalty,
            legacy: LegacyRules {
                shares_by_domain: true,
                keeps_undone_debt: algorithm == Algorithm::SlidingWindow,
                rounds_debt_times: algorithm == Algorithm::SlidingWindow,
                ..LEVEL_23
            },
            source: QuotaSource::UNKNOWN,
            ..Quota::per_window(10, window)
        },
        charge,
        domain: DomainTag(1),
        text: format!("tenant/{number}").into(),
        shadow: number == 2,
        quota_mode: number == 3,
        tier: None,
        thresholds: None,
    }
}

/// The batches that a leader of this level may write.
fn batches(level: u32) -> Vec<Batch> {
    let bounds = GroupBounds { keys_max: 1_000, bytes_max: 1 << 20, reservations_max: 10 };
    let leveled = |number, charge| {
        let mut charging = charging(number, charge);
        charging.quota.legacy.shares_by_domain = level < since::NOTED_REQUESTS;
        charging
    };
    let each = |charges| Command::Charge { charges, atomicity: Atomicity::Independent };
    let mut commands = vec![
        Command::SetBounds(bounds),
        each((0..6).map(|number| leveled(number, Charge::Hits(number + 1))).collect()),
        each(vec![leveled(1, Charge::Refund(1)), leveled(0, Charge::Hits(0))]),
        Command::Penalize { charges: vec![leveled(4, Charge::Hits(1))] },
        Command::Tick,
    ];
    if level >= since::COLD_STARTS {
        let mut spent = leveled(7, Charge::Hits(1));
        spent.quota.cold_start = ColdStartMode::Spent;
        commands.push(each(vec![spent]));
    }
    if level >= since::LEASES {
        let lease = |number, seq, spent| {
            let mut op = leveled(number, Charge::Hits(0));
            op.quota.limit = 100;
            let round_trip = RoundTrip::new(Duration::from_millis(150));
            let round_trip = (level >= since::ROUND_TRIPS).then_some(round_trip);
            let renewal = Renewal {
                id: LeaseId { holder: 8, number },
                seq,
                spent,
                returned: 0,
                want: 6,
                round_trip,
            };
            LeaseOp { op, mode: Mode::Auto, holder: "a".into(), renewal }
        };
        commands
            .push(Command::Renew { leases: (9..12).map(|number| lease(number, 1, 0)).collect() });
        commands.push(Command::Renew { leases: vec![lease(9, 2, 4)] });
    }
    if level >= since::RESIZING {
        commands.extend(store::resizes(level, bounds));
    }
    commands.extend((level >= since::BLOCKS).then(|| each(excessive().collect())));
    if level >= since::ADMISSIONS {
        commands.extend(admissions());
    }
    if level >= since::CUSTOMERS {
        commands.extend(accounts::commands(level));
    }
    if level >= since::CLOCK_REPAIRS {
        commands.extend(clock_repair());
    }
    let mut calls: Vec<_> = commands.into_iter().map(Call::new).collect();
    if level >= since::DECISIONS {
        calls.extend(decisions(time_of(calls.len())));
    }
    calls.extend(accounts::bills(level, time_of(calls.len())));
    if level >= since::UNDONE_DEBT {
        calls.extend(undone_debts(time_of(calls.len())).map(Call::new));
    }
    add_recent_calls(level, &mut calls);
    in_batches(level, calls)
}

/// A batch for each call, and then those that need more time between them.
fn in_batches(level: u32, calls: Vec<Call>) -> Vec<Batch> {
    let batch = |(position, call)| Batch {
        at: time_of(position),
        session: (position > 0).then_some(Session { node: 77, seq: position as u64 }),
        calls: vec![call],
    };
    let later = accounts::final_totals(level, time_of(calls.len()));
    calls.into_iter().enumerate().map(batch).chain(later).collect()
}

/// The calls of the levels from 19 on.
fn add_recent_calls(level: u32, calls: &mut Vec<Call>) {
    calls.extend((level >= since::EXACT_DEBT).then(exact_debt));
    calls.extend(bans::calls(level));
    calls.extend(accounts::reset_refund(level, time_of(calls.len() + 2)));
    calls.extend(accounts::exact_refund(level, time_of(calls.len() + 1)));
    calls.extend(commits::calls(level));
    calls.extend(store::commands(level).into_iter().map(Call::new));
}

fn time_of(position: usize) -> Now {
    let nanos = 1_700_000_000_000_000_000 + position as u64 * 1_000_000;
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos + 5) }
}

/// A repeated decision with each source of quotas, which is undone after a reset.
fn decisions(charged_at: Now) -> [Call; 4] {
    let sources = [QuotaSource::LIMIT, QuotaSource::KEY, QuotaSource::tier("pro", Some("api"))];
    let mut charges: Vec<_> = (30..33).map(|number| charging(number, Charge::Hits(2))).collect();
    charges.iter_mut().zip(sources).for_each(|(op, source)| op.quota.source = source);
    let command = Command::Charge { charges: charges.clone(), atomicity: Atomicity::All };
    let decision = Some(DecisionTag { session: 3, sequence: 2, ..DecisionTag::default() });
    let call = Call { decision, ..Call::new(command) };
    let reset = Call::new(Command::Reset { keys: vec![charges[0].key], keeps_refunds: false });
    [
        call.clone(),
        call,
        reset,
        Call::new(Command::Undo { charges, before: vec![0; 3], charged_at }),
    ]
}

/// The debts of two sliding windows, of which the one under the old rule keeps its hits.
fn undone_debts(charged_at: Now) -> [Command; 2] {
    let debt = |number, keeps_undone_debt| {
        let mut op = charging(number, Charge::Hits(99));
        op.quota.legacy.keeps_undone_debt = keeps_undone_debt;
        ChargeOp { quota: op.quota.with_overdraft(), ..op }
    };
    let charges = vec![debt(700, false), debt(703, true)];
    [
        Command::Charge { charges: charges.clone(), atomicity: Atomicity::Independent },
        Command::Undo { charges, before: vec![0; 2], charged_at },
    ]
}

fn exact_debt() -> Call {
    let mut op = charging(706, Charge::Hits(99));
    op.quota = op.quota.with_overdraft();
    op.quota.legacy.rounds_debt_times = false;
    Call::new(Command::Charge { charges: vec![op], atomicity: Atomicity::Independent })
}

/// Charges beyond their quotas: a token bucket that queues, and each algorithm unlimited.
fn excessive() -> impl Iterator<Item = ChargeOp> {
    let mut queued = charging(602, Charge::Hits(1));
    queued.quota = Quota {
        algorithm: Algorithm::TokenBucket { burst: 1 },
        excess: Excess::Queue { millis: 60_000 },
        ..queued.quota
    };
    let unlimited = (603..606).map(|number| {
        let op = charging(number, Charge::Hits(1_000));
        ChargeOp { quota: op.quota.unlimited(), ..op }
    });
    std::iter::repeat_n(queued, 20).chain(unlimited)
}

/// Admissions in every state, an extended slot, and each algorithm with a large limit and in debt.
fn admissions() -> Vec<Command> {
    let op = |number, hits| ChargeOp {
        key: Key::from_halves(number, number),
        ..charging(number, Charge::Hits(hits))
    };
    let large = |number| {
        let op = op(number, 1 << 32);
        let legacy = LegacyRules { shares_by_domain: false, ..op.quota.legacy };
        let quota = Quota { limit: 1 << 35, legacy, ..op.quota };
        ChargeOp { quota: quota.with_burst(1 << 35).unwrap_or(quota), ..op }
    };
    let debt = |op: ChargeOp| ChargeOp { quota: op.quota.with_overdraft(), ..op };
    let slot = ChargeOp {
        quota: Quota { source: QuotaSource::UNKNOWN, legacy: LEVEL_23, ..Quota::concurrent(4) },
        ..op(1, 1)
    };
    let hold = |op: ChargeOp| HoldOp { name: Some((*op.text).into()), op, is_fixed: true };
    let holds = [slot, large(4), large(5), large(6)].map(hold);
    let id = |number| ReservationId::from_halves(number, 1);
    let admit =
        |number| Command::Admit { id: id(number), holds: holds.to_vec(), charges: vec![op(7, 1)] };
    let hold_for = Duration::from_secs(9);
    let settle = HoldAction::Settle(vec![
        FinalCost::measured("tenant/4", 1 << 53),
        FinalCost::measured("tenant/5", 3),
    ]);
    let updates = [
        (1, HoldAction::Renew(hold_for)),
        (2, settle),
        (3, HoldAction::Cancel),
        (5, HoldAction::Cancel),
    ];
    let updates = updates.map(|(number, action)| HoldUpdate { id: id(number), action }).into();
    let charges = (8..11).map(|number| debt(op(number, 99))).collect();
    let rest = [
        Command::UpdateHolds { updates },
        Command::Hold {
            id: id(6),
            hold_for,
            holds: holds[..1].to_vec(),
            combiner: Combiner::all_of(1),
            accepts_late_commit: false,
        },
        Command::Extend { id: id(6), hold_for: hold_for * 2 },
        Command::Charge { charges, atomicity: Atomicity::Independent },
    ];
    (1..=5).map(admit).chain(rest).collect()
}

/// The entries that a leader of group 0 may write, at levels that have records.
fn meta_entries(level: u32) -> Vec<Bytes> {
    if level < since::RECORDS {
        return Vec::new();
    }
    let write = |key: &'static str, value: Option<&'static str>, expects| RecordWrite {
        key: key.into(),
        value: value.map(Bytes::from),
        precondition: expects,
    };
    let spec = three_members(7).with_level(level).expect("a newer level");
    let mut layout = Layout::full(3, &spec.names(), spec.groups());
    (layout.zones, layout.leaving) = ([("a".into(), "east".into())].into(), ["c".into()].into());
    layout.groups[1].retarget(["a".into(), "b".into()].into());
    let reconfigure =
        MetaState::reconfigure_entry(&spec, Some(&layout), spec.bounds().divided_by(2));
    let mut entries = vec![
        MetaState::bootstrap_entry(&spec),
        MetaState::write_entry(&[
            write("key/a", Some("one"), Precondition::Any),
            write("key/b", Some("two"), Precondition::Absent),
        ]),
        MetaState::write_entry(&[
            write("key/a", None, Precondition::Revision(1)),
            write("key/c", Some(""), Precondition::Absent),
        ]),
        MetaState::join_entry(&incarnation(9, "b"), 2),
    ];
    if level >= since::REPLICAS {
        entries.insert(1, reconfigure);
    }
    entries
}

fn clock_repair() -> [Command; 2] {
    let ends = Wall::from_nanos(1_800_000_000_000_000_000);
    let window = WindowTotal { ends, ..WindowTotal::default() };
    let action = AccountAction::Redate(Redating { window, utc_offset: -300 });
    let redate = |command| match command {
        Command::TopUp { op, .. } => Some(AccountUpdate { key: op.key, action }),
        _ => None,
    };
    let updates = accounts::commands(since::CLOCK_REPAIRS).into_iter().filter_map(redate).collect();
    [Command::SetClock, Command::UpdateAccounts { updates }]
}

fn machine(group: u32, entries: &[Bytes]) -> GroupState {
    let mut machine = GroupState::for_group(group);
    for entry in entries {
        let response = machine.apply(entry, true, &mut Effects::default());
        assert!(group == META_GROUP || !response.is_empty());
    }
    machine
}

fn frames(group: u32, machine: &GroupState) -> Vec<Bytes> {
    let meta = SnapshotMeta { last_log_id: Some(log_id(3, 9)), ..SnapshotMeta::default() };
    SnapshotEncoder::new(GroupRef { group, ..OWNER }, &meta, machine.view()).collect()
}

/// Asserts that the golden frames decode to the state that the entries produce.
fn assert_decodes(group: u32, golden: &[Bytes], entries: &[Bytes]) {
    let mut decoder = SnapshotDecoder::new(GroupRef { group, ..OWNER });
    golden.iter().for_each(|frame| decoder.push(frame).expect("read"));
    let (_, data) = decoder.finish().expect("whole");
    let restored = GroupState::from_view(data.into_view());
    assert_eq!(frames(group, &restored), frames(group, &machine(group, entries)), "group {group}");
}

fn path(level: u32) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("src/machine/golden/level-{level}.txt"))
}

#[test]
fn every_level_matches_its_golden_bytes() {
    for level in 1..=LEVEL_MAX {
        let entries: Vec<_> = batches(level).iter().map(encode_batch).collect();
        let mut written = String::new();
        write_hex("entry", &entries, &mut written);
        write_hex("frame", &frames(OWNER.group, &machine(OWNER.group, &entries)), &mut written);
        let of_meta = meta_entries(level);
        if !of_meta.is_empty() {
            write_hex("meta-entry", &of_meta, &mut written);
            let frames = frames(META_GROUP, &machine(META_GROUP, &of_meta));
            write_hex("meta-frame", &frames, &mut written);
        }
        let path = path(level);
        if std::env::var_os("TOLLGATE_WRITE_GENERATED").is_some() && !path.exists() {
            fs::create_dir_all(path.parent().expect("a folder")).expect("made");
            fs::write(&path, &written).expect("written");
        }
        let golden = fs::read_to_string(&path).expect("the bytes of a level");
        assert!(written == golden, "level {level} is written otherwise than it was");
        let entries = read_hex(&golden, "entry");
        let batches: Vec<_> = entries.iter().map(|entry| decode_batch(entry)).collect();
        assert_eq!(batches, self::batches(level).into_iter().map(Ok).collect::<Vec<_>>());
        assert_decodes(OWNER.group, &read_hex(&golden, "frame"), &entries);
        if !of_meta.is_empty() {
            assert_decodes(
                META_GROUP,
                &read_hex(&golden, "meta-frame"),
                &read_hex(&golden, "meta-entry"),
            );
        }
    }
}
