//! Tests of feature level 24: history and events by time, and final totals with their corrections.

use proptest::prelude::*;

use super::*;
use crate::limit::{LegacyRules, Storage, Unit};
use crate::time::NANOS_PER_SECOND;

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;

/// Seconds after a midnight.
fn at(seconds: u64) -> Now {
    let nanos = (1_000 * DAY + seconds) * NANOS_PER_SECOND;
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn metered(unit: Unit) -> Quota {
    let plain = Quota::per_unit(1_000, unit);
    Quota { storage: Storage::Durable, is_metered: true, notifies: true, ..plain }
}

fn earlier<'a>(quota: &'a Quota, tier: &str, seconds: u64) -> EarlierCharge<'a> {
    EarlierCharge { quota, terms: Terms::new(Some(&tier.into()), quota), at: at(seconds) }
}

fn charge(account: &mut Account, charge: &EarlierCharge<'_>, hits: u64) {
    let before = account.clone();
    assert!(!account.charge(charge.quota, Charge::Hits(hits), charge.at).over);
    account.itemize(&before, &charge.terms);
}

/// A counter with two hits in each of so many windows.
fn busy(quota: &Quota, windows: u64) -> Account {
    let mut account = Account::default();
    for number in 0..windows {
        let seconds = number * quota.window.nanos() / NANOS_PER_SECOND;
        charge(&mut account, &earlier(quota, "pro", seconds), 2);
    }
    account
}

fn sweep(account: &mut Account, seconds: u64) {
    while account.has_records() && account.due_at().is_some_and(|due| due <= at(seconds).epoch) {
        assert!(account.sweep(at(seconds).epoch));
    }
}

fn hits(entries: impl IntoIterator<Item = Entry>) -> u64 {
    entries.into_iter().map(|entry| entry.window.hits).sum()
}

fn corrections(account: &Account) -> Vec<Entry> {
    let archive = account.archive.as_deref().cloned().unwrap_or_default();
    archive.corrections.iter().chain(archive.open_corrections.iter()).collect()
}

#[test]
fn hourly_totals_expire_by_time() {
    let quota = Quota { notifies: false, ..metered(Unit::Hour) };
    let account = busy(&quota, 70 * 24);
    let totals = account.window_totals();
    let lost = account.lost_window().unwrap();
    assert!(lost.ends < at((70 - 62) * DAY).epoch);
    assert_eq!(totals[0].window.starts, lost.ends);
    assert!(totals.iter().all(|total| total.window.hits == 2 && total.lines[0].hits == 2));
    assert_eq!(account.lost_day(), Some(Day(1_006)));
    assert!(account.bytes() < 32 << 10);
}

#[test]
fn shortest_windows_are_bounded_and_say_so() {
    let quota = metered(Unit::Second);
    let mut account = busy(&quota, 16_000);
    assert!(account.bytes() < 400 << 10);
    let totals = account.window_totals();
    assert!(totals.len() > 7_000);
    assert_eq!(totals[0].window.starts, account.lost_window().unwrap().ends);
    assert_eq!(account.events().len() + account.notices_dropped as usize, 15_999);
    // The total of the date is still exact.
    account.refund_charge(&earlier(&quota, "pro", 0), 2, at(16_000).epoch);
    assert_eq!(account.history().days, [(Day(1_000), 32_000)]);
    assert_eq!(hits(corrections(&account)), 2);
    assert_eq!(account.lost_day(), None);
}

#[test]
fn events_wait_until_they_are_acknowledged() {
    let mut account = busy(&metered(Unit::Hour), 200);
    sweep(&mut account, 200 * HOUR);
    let events = account.events();
    assert_eq!(hits(events.clone()), 400);
    assert_eq!(events[0].lines, account.window_totals()[0].lines);
    assert_eq!(account.due_at(), None);
    for (number, event) in events.iter().enumerate().rev() {
        account.acknowledge(event.at);
        assert_eq!(account.events(), events[..number]);
    }
    assert_eq!(account.due_at(), Some(at(200 * HOUR + 62 * DAY).epoch));
}

#[test]
fn windows_lost_under_old_rules_are_known() {
    let quota = metered(Unit::Hour);
    let legacy = LegacyRules { precedes_level_24: true, ..LegacyRules::default() };
    for (windows, lost_until) in [(14, None), (15, Some(at(HOUR).epoch))] {
        let mut account = busy(&Quota { legacy, ..quota }, windows);
        assert_eq!(account.archive, None);
        assert_eq!(account.lost_window().map(|it| it.ends), lost_until);
        charge(&mut account, &earlier(&quota, "pro", 20 * HOUR), 2);
        assert_eq!(account.lost_window().map(|it| it.ends), lost_until);
        assert_eq!(account.window_totals().len(), 15);
    }
}

#[test]
fn late_cost_is_one_correction() {
    let quota = metered(Unit::Hour);
    let request = earlier(&quota, "pro", 1);
    let mut account = Account::default();
    charge(&mut account, &request, 400);
    account.reestimate(&request, 400, at(1).epoch);
    let totals = account.window_totals();
    // The window has ended, and no sweep has noticed that.
    account.reestimate(&request, -400, at(HOUR).epoch);
    account.refund_charge(&request, 100, at(HOUR).epoch);
    sweep(&mut account, HOUR + 5);
    assert_eq!(account.window_totals(), totals);
    let [total, correction] = &account.events()[..] else { panic!("{account:?}") };
    assert_eq!(total.window.hits, 400);
    assert_eq!(correction.kind, EntryKind::Correction);
    let line = Line { span: Span::Day(Day(1_000)), hits: 100, ..totals[0].lines[0].clone() };
    assert_eq!(correction.lines, [line]);
    assert_eq!(account.corrected_windows()[0].hits, 300);
}

#[test]
fn redating_empties_the_archive_of_the_future() {
    let quota = metered(Unit::Hour);
    let mut account = busy(&quota, 30);
    account.refund_charge(&earlier(&quota, "pro", 5 * HOUR), 1, at(29 * HOUR).epoch);
    let now = at(2 * HOUR + 1);
    account.redate(account.redating(Some(&quota), None, now.epoch).unwrap(), now);
    let totals = account.window_totals();
    assert_eq!(Vec::from_iter(totals.iter().map(|it| it.lines[0].hits)), [2, 2, 56]);
    assert_eq!(Vec::from_iter(account.corrected_windows().iter().map(|it| it.hits)), [55]);
    assert_eq!(hits(account.events()), 4);
}

proptest! {
    #[test]
    fn closed_rows_stay_and_sums_are_exact(
        steps in prop::collection::vec((0..3 * HOUR, 0..3_u8, 1..9_u64, prop::option::of(0..99_usize)), 0..60),
    ) {
        let quota = metered(Unit::Hour);
        let mut account = Account::default();
        let mut charges = Vec::new();
        let mut closed = Vec::new();
        let mut now = 0;
        for (seconds, tier, cost, refunded) in steps {
            now += seconds + 1;
            if let Some(index) = refunded.and_then(|index| index.checked_rem(charges.len())) {
                let (request, cost) = charges.remove(index);
                account.refund_charge(&request, cost, at(now).epoch);
            } else {
                sweep(&mut account, now);
                let request = earlier(&quota, &tier.to_string(), now);
                charge(&mut account, &request, cost);
                charges.push((request, cost));
            }
            let mut rows = account.window_totals();
            rows.retain(|total| total.window.ends <= at(now).epoch);
            rows.extend(account.archive.iter().flat_map(|archive| archive.corrections.iter()));
            prop_assert!(closed.iter().all(|row| rows.contains(row)));
            closed = rows;
        }
        let expected: u64 = charges.iter().map(|(_, cost)| cost).sum();
        let taken = hits(corrections(&account));
        prop_assert_eq!(hits(account.window_totals()) - taken, expected);
        let by_day: u64 = account.history().days.iter().map(|(_, hits)| hits).sum();
        prop_assert_eq!(by_day - taken, expected);
        sweep(&mut account, now + HOUR);
        let mut events = account.events();
        let taken = hits(events.extract_if(.., |it| it.kind == EntryKind::Correction));
        prop_assert_eq!(hits(events) - taken, expected);
    }

    #[test]
    fn any_page_unpacks_safely(bytes in prop::collection::vec(0..4_u8, 0..60)) {
        let list = Entries { pages: vec![bytes.into()], lost: None };
        let mut repacked = list.clone();
        repacked.rewrite(|_| {});
        prop_assert!(list.iter().eq(repacked.iter()));
    }
}
