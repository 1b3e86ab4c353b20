//! Tests of a single node's files: crashes, compaction and orderly restarts.

use std::fs;

use tempfile::TempDir;
use tollgate_config::ResponseOptions;
use tollgate_core::bill::{BillId, BillKind, BillTag};
use tollgate_core::command::{
    ChargeOp, Command, FinalCost, HashSlot, HoldAction, HoldOp, HoldUpdate,
};
use tollgate_core::descriptor::{Charge, Descriptor, Entry, Request};
use tollgate_core::key::{DomainTag, Key, ReservationId};
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY, Quota, Storage, Unit};
use tollgate_core::time::{ManualClock, Wall};
use tollgate_proto::edge::RedeemRequest;
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::decide::{CallOptions, CheckResult, Decider};
use crate::ledger::LedgerError;
use crate::snapshot::ActiveConfig;

const FILE: &str = "node: {data_dir: data}
limits:
  monthly: {by: [client], limit: 100, window: month, metered: true}
  credits: {by: [client], limit: 0, window: never}
  hourly: {by: [client], limit: 100, window: 1h, algorithm: sliding_window}";

pub(super) const START: Wall = Wall::from_nanos(1_799_000_000_000_000_000);

pub(super) struct Node {
    pub(super) stored: StoredCounters,
    decider: Decider,
}

impl Node {
    pub(super) fn start(dir: &TempDir, wall: Wall, keys_max: usize) -> Self {
        let (bounds, clock) =
            (ShardBounds { keys_max, bytes_max: 1 << 30 }, ManualClock::starting_at(wall));
        Self::new(StoredCounters::open(dir.path(), bounds, Arc::new(clock)).unwrap())
    }

    pub(super) fn new(stored: StoredCounters) -> Self {
        let domains =
            tollgate_config::Config::parse("t.yaml", FILE, Path::new("")).unwrap().domains();
        let active =
            ActiveConfig::new(domains.unwrap(), ResponseOptions::default(), &stored.secret());
        Self { decider: Decider::stored(active, &stored), stored }
    }

    /// Spends one hit, and returns the rest.
    pub(super) fn hit(&self, limit: &str, client: &str) -> u64 {
        self.check(limit, client, None, |checked| checked.outcomes[0].remaining)
    }

    fn check<T>(
        &self,
        limit: &str,
        client: &str,
        bill: Option<BillTag>,
        read: impl FnOnce(CheckResult<'_>) -> T,
    ) -> T {
        let entries =
            [(NAMED_KEY, limit), ("client", client)].map(|(key, value)| Entry { key, value });
        let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
        let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 1 };
        let active = self.decider.snapshot();
        let options = CallOptions { bill, ..CallOptions::default() };
        read(self.decider.check(&active, &request, options).block_on().unwrap())
    }

    pub(super) fn stop(self) {
        drop(self.stored.maintain().unwrap());
    }
}

pub(super) fn journals(dir: &TempDir) -> Vec<PathBuf> {
    let files =
        fs::read_dir(dir.path().join(StoredCounters::DIR)).unwrap().map(|it| it.unwrap().path());
    files.filter(|path| path.to_string_lossy().contains("journal-")).collect()
}

#[test]
fn sudden_crash_keeps_only_durable_counters() {
    let dir = tempfile::tempdir().unwrap();
    for rest in [99, 98, 97] {
        let node = Node::start(&dir, START, 1_000);
        assert_eq!([node.hit("monthly", "a"), node.hit("hourly", "a")], [rest, 99]);
    }
}

#[test]
fn orderly_stop_keeps_all_counters_once() {
    let dir = tempfile::tempdir().unwrap();
    // The bounds change the number of shards, and the clock goes back.
    let earlier = Wall::from_nanos(START.as_nanos() - 1_000_000_000);
    for (rest, wall, keys_max) in [(99, START, 1_000), (98, earlier, 90_000), (97, START, 3_000)] {
        let node = Node::start(&dir, wall, keys_max);
        assert_eq!([node.hit("monthly", "a"), node.hit("hourly", "a")], [rest; 2]);
        node.stop();
        assert_eq!(journals(&dir).len(), 1);
    }
    drop(Node::start(&dir, START, 1_000));
    assert!(!Node::start(&dir, START, 1_000).stored.is_restored);
}

#[test]
fn refunds_count_once_across_crashes_and_compactions() {
    let (dir, id) = (tempfile::tempdir().unwrap(), BillId::default());
    let node = Node::start(&dir, START, 1_000);
    node.check("monthly", "a", Some(BillTag::new(BillKind::Numbered, id)), |_| ());
    let receipt =
        node.check("monthly", "a", None, |mut it| node.decider.issue_receipt(&mut it, 0, None));
    let receipt = node.decider.seal(receipt.unwrap()).unwrap().into();
    let refunds = [
        RedeemRequest { receipt, ..RedeemRequest::default() },
        RedeemRequest { bills: vec![id.into()], ..RedeemRequest::default() },
    ];
    drop(node);
    Node::start(&dir, START, 1_000).stop();
    for day in 1..7 {
        let node = Node::start(&dir, START.plus(Duration::from_secs(day * 86_400)), 1_000);
        assert!(refunds.iter().all(|it| node.decider.redeem(it).block_on().refunded));
        assert_eq!(node.hit("monthly", "a"), 100 - day);
    }
}

#[tokio::test]
async fn top_up_writes_only_itself() {
    let dir = tempfile::tempdir().unwrap();
    let entries =
        [(NAMED_KEY, "credits"), ("client", "a")].map(|(key, value)| Entry { key, value });
    let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
    let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 1 };
    let journal_bytes =
        || journals(&dir).iter().map(|it| it.metadata().unwrap().len()).sum::<u64>();
    // The second run follows a crash, and repeats every ID.
    for is_repeated in [false, true] {
        let node = Node::start(&dir, START, 1_000);
        let active = node.decider.snapshot();
        let plan = node.decider.plan(&active, &request, crate::snapshot::RecordUse::Quotas);
        for number in 1..=300 {
            let before = journal_bytes();
            let grant = node.decider.grant(&format!("pay-{number}"), 5, None);
            let balance = node.decider.top_up(&plan.operations[0], grant).await.unwrap();
            assert_eq!(balance.is_repeated, is_repeated);
            assert_eq!(balance.hits, if is_repeated { 1_500 } else { 5 * number });
            assert!(journal_bytes() - before < 250, "{number}: {}", journal_bytes() - before);
        }
    }
}

#[test]
fn deleted_journal_is_written_again() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir, START, 1_000);
    for file in journals(&dir) {
        fs::remove_file(file).unwrap();
    }
    node.hit("monthly", "a");
    node.stop();
    assert_eq!(Node::start(&dir, START, 1_000).hit("monthly", "a"), 98);
}

fn durable_keys(local: &LocalLedger) -> Vec<Key> {
    let mut keys = Vec::new();
    local.visit_shards(|shard| keys.extend(shard.accounts().iter_after(None).map(|it| it.0)));
    keys
}

#[test]
fn reset_under_a_fast_clock_blocks_no_later_refund() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir, START.plus(Duration::from_secs(600)), 1_000);
    node.hit("monthly", "a");
    let (ledger, id) = (&node.stored.ledger, BillId::default());
    let reset = Command::Reset { keys: durable_keys(ledger.local().unwrap()), keeps_refunds: true };
    ledger.local().unwrap().execute(&reset, &|| ledger.local_now()).unwrap();
    drop(node);
    let (bounds, clock) = (
        ShardBounds { keys_max: 1_000, bytes_max: 1 << 30 },
        Arc::new(ManualClock::starting_at(START)),
    );
    let node =
        Node::new(StoredCounters::open(dir.path(), bounds, Arc::clone(&clock) as _).unwrap());
    clock.advance(Duration::from_secs(1));
    node.check("monthly", "a", Some(BillTag::new(BillKind::Numbered, id)), |_| ());
    let void = RedeemRequest { bills: vec![id.into()], ..RedeemRequest::default() };
    assert!(node.decider.redeem(&void).block_on().refunded);
    assert_eq!(node.hit("monthly", "a"), 99);
}

#[test]
fn failed_journal_refuses_a_durable_reset() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir, START, 1_000);
    node.hit("monthly", "a");
    journals(&dir).iter().for_each(|file| fs::remove_file(file).unwrap());
    let ledger = &node.stored.ledger;
    let (local, journal) = ledger.journal().unwrap();
    journal.check_file();
    let reset =
        |keys| local.execute(&Command::Reset { keys, keeps_refunds: true }, &|| ledger.local_now());
    assert!(matches!(reset(durable_keys(local)), Err(LedgerError::DiskFault)));
    assert!(reset(vec![Key::from_halves(1, 1)]).is_ok());
    journal.maintain(local);
    assert_eq!(node.hit("monthly", "a"), 98);
}

/// Starts a request that holds 7 hits.
fn admit(node: &Node, quota: Quota) {
    let op = ChargeOp {
        key: Key::from_halves(1, 1),
        slot: HashSlot(0),
        quota,
        charge: Charge::Hits(7),
        domain: DomainTag(1),
        text: "tokens".into(),
        shadow: false,
        quota_mode: false,
        tier: None,
        thresholds: None,
    };
    let holds = [HoldOp { op, is_fixed: true, name: Some("tokens".into()) }];
    let ledger = &node.stored.ledger;
    let id = ReservationId::from_halves(1, 1);
    let (local, clock) = (ledger.local().unwrap(), || ledger.local_now());
    local.admit(id, &holds, &[], &clock).unwrap();
    let action = HoldAction::Renew(Duration::from_secs(9));
    local.update_hold(&HoldUpdate { id, action }, &clock);
}

#[test]
fn export_charges_running_requests() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("groups/0")).unwrap();
    fs::write(dir.path().join("identity"), "").unwrap();
    let node = Node::start(&dir, START, 1_000);
    admit(&node, Quota { storage: Storage::Durable, ..Quota::per_unit(100, Unit::Year) });
    node.stop();
    let clock = Arc::new(ManualClock::starting_at(START));
    let exported = StoredCounters::export(dir.path(), clock, Tolerance::None).unwrap().unwrap();
    assert_eq!(exported.group.bucket(Key::from_halves(1, 1)).unwrap().account().unwrap().hits, 7);
}

#[test]
fn crash_keeps_running_requests() {
    let plain = Quota::per_unit(100, Unit::Year);
    let quota = Quota { storage: Storage::Durable, ..plain };
    let (key, id) = (Key::from_halves(1, 1), ReservationId::from_halves(1, 1));
    let dir = tempfile::tempdir().unwrap();
    admit(&Node::start(&dir, START, 1_000), quota);
    let action = HoldAction::Settle(vec![FinalCost::measured("tokens", 40)]);
    let end = HoldUpdate { id, action };
    // The second start rewrites the journal.
    (0..2).for_each(|_| drop(Node::start(&dir, START, 1_000)));
    for (held, budgets) in [(7, 1), (0, 0), (0, 0)] {
        let ledger = Node::start(&dir, START, 1_000).stored.ledger;
        let (local, now) = (ledger.local().unwrap(), ledger.local_now());
        assert_eq!(local.read(key, |shard| shard.held(key, now).total()), Some(held));
        assert_eq!(local.update_hold(&end, &|| now).budgets().len(), budgets);
        let spent = local.read(key, |shard| Some(shard.accounts().get(key)?.account()?.hits));
        assert_eq!(spent.flatten(), Some(40));
    }
}
