//! Tests of the bound on the values of which a client has counters.

use super::fixtures::{Ledger, SAME_SHARD, SECOND, cost, op};
use crate::bucket::WINDOWS_MAX;
use crate::command::{AccountAction, AccountUpdate, ChargeOp, Command};
use crate::descriptor::{Charge, Entry};
use crate::key::Key;
use crate::limit::{LegacyRules, NAMED_DOMAIN, Overflow, Quota, Storage, Unit};
use crate::plan::Label;

/// Hits of one client, which can have two values an hour.
fn by(value: &str, hits: u64) -> ChargeOp {
    let quota = Quota {
        storage: Storage::Durable,
        is_metered: true,
        legacy: LegacyRules { has_inexact_refunds: true, ..LegacyRules::default() },
        values_max: 2,
        ..Quota::per_unit(100, Unit::Hour)
    };
    let entries = [("limit", "usage"), ("client", "acme"), ("model", value)]
        .map(|(key, value)| Entry { key, value });
    let text = Label { domain: NAMED_DOMAIN, entries: &entries, named: None }.to_text();
    let low = value.bytes().fold(1_u64, |hash, byte| hash.wrapping_mul(257) ^ u64::from(byte));
    ChargeOp { key: Key::from_halves(0, low), text, ..op(0, quota, hits) }
}

fn exact(op: ChargeOp) -> ChargeOp {
    ChargeOp { quota: Quota { legacy: LegacyRules::default(), ..op.quota }, ..op }
}

impl Ledger {
    /// Each value with all its metered hits.
    fn totals(&self) -> Vec<String> {
        let counters = self.replica.shard(0).unwrap().accounts().iter_after(None);
        let total = |(_, counter): (_, &crate::store::DurableCounter)| {
            let hits: u64 =
                counter.account().unwrap().corrected_windows().iter().map(|it| it.hits).sum();
            format!("{}={hits}", Label::parse(&counter.text).unwrap().1[2].value)
        };
        let mut all: Vec<_> = counters.map(total).collect();
        all.sort();
        all
    }
}

#[test]
fn further_values_share_one_counter() {
    let mut ledger = Ledger::new();
    ledger.charge(&[by("a", 1), by("b", 2), by("c", 3)]);
    ledger.charge(&[by("d", 4), by("a", 5)]);
    assert_eq!(ledger.totals(), ["(other)=7", "a=6", "b=2"]);
    assert!(ledger.charge(&[by("e", 94)])[0].over);
    ledger.wait(SECOND * 3_600).charge(&[by("d", 1), by("c", 1), by("a", 1)]);
    assert_eq!(ledger.totals(), ["(other)=8", "a=6", "b=2", "c=1", "d=1"]);
}

#[test]
fn refund_finds_the_shared_counter() {
    let mut ledger = Ledger::new();
    ledger.wait(SECOND).charge(&[by("a", 1), by("b", 2), by("c", 3), by("d", 4)]);
    let charged_at = ledger.replica.latest();
    ledger.wait(SECOND * 3_600).charge(&[by("c", 5)]);
    ledger.run(Command::RollBack { charges: vec![by("c", 3), by("b", 1)], charged_at });
    assert_eq!(ledger.totals(), ["(other)=4", "a=1", "b=1", "c=5"]);
}

#[test]
fn rollback_after_a_refund_leaves_the_shared_counter() {
    let mut ledger = Ledger::new();
    ledger.wait(SECOND).charge(&[by("a", 5), by("b", 2), by("c", 7)].map(exact));
    let charged_at = ledger.replica.latest();
    ledger.wait(SECOND).charge(&[ChargeOp { charge: Charge::Refund(3), ..exact(by("a", 0)) }]);
    ledger.run(Command::RollBack { charges: vec![exact(by("a", 5))], charged_at });
    assert_eq!(ledger.totals(), ["(other)=7", "a=0", "b=2"]);
}

#[test]
fn rollback_after_a_purge_leaves_the_new_counter() {
    let mut ledger = Ledger::new();
    let charges = Vec::from([by("a", 8), by("b", 2)].map(exact));
    ledger.wait(SECOND).charge(&charges);
    let charged_at = ledger.replica.latest();
    let updates = vec![AccountUpdate { key: charges[0].key, action: AccountAction::Delete }];
    ledger.wait(SECOND).run(Command::UpdateAccounts { updates });
    ledger.charge(&[exact(by("a", 4))]);
    ledger.run(Command::RollBack { charges, charged_at });
    assert_eq!(ledger.totals(), ["a=4"]);
}

#[test]
fn running_requests_claim_their_values() {
    let mut ledger = Ledger::new();
    for (number, value) in (1..).zip(["a", "b", "c"]) {
        assert!(ledger.admit(number, &[by(value, 10)], &[]));
    }
    for number in (1..4).rev() {
        ledger.update(number, cost(number));
    }
    assert_eq!(ledger.totals(), ["(other)=3", "a=1", "b=2"]);
}

#[test]
fn unprintable_values_count_as_other() {
    let mut ledger = Ledger::new();
    ledger.charge(&[by(&"long".repeat(100), 1), by("a\u{1e}client\u{1f}b", 2)]);
    assert_eq!(ledger.totals(), ["(other)=3"]);
}

#[test]
fn history_of_values_has_a_bound() {
    let mut ledger = Ledger::new();
    for hour in 0..40 {
        ledger.wait(SECOND * 3_600).charge(&[by(&hour.to_string(), 1)]);
    }
    assert_eq!(ledger.totals().len(), 2 * (WINDOWS_MAX + 1) + 1);
}

#[test]
fn freed_place_gives_no_second_quota() {
    let mut ledger = Ledger::new();
    ledger.wait(SECOND).charge(&[by("a", 1), by("b", 2), by("c", 100)]);
    let charged_at = ledger.replica.latest();
    ledger.run(Command::RollBack { charges: vec![by("a", 1)], charged_at });
    assert!(ledger.charge(&[by("c", 1)])[0].over);
}

#[test]
fn pair_counts_the_same_values() {
    let pair = |value, hits| {
        let mut pair = [by(value, hits), by(value, hits)];
        pair[1].key = Key::from_halves(SAME_SHARD << 32, pair[1].key.low());
        (pair[0].quota.overflow, pair[1].quota.overflow) = (Overflow::First, Overflow::Second);
        pair
    };
    let mut ledger = Ledger::new();
    for (value, hits) in [("a", 100), ("b", 100), ("c", 105), ("d", 6), ("a", 7)] {
        ledger.charge(&pair(value, hits));
    }
    assert_eq!(ledger.counts(&pair("a", 0)[1]), (0, 7));
    assert_eq!(ledger.counts(&pair("c", 0)[1]), (0, 0));
}
