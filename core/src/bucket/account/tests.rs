//! Tests of durable counters: calendar changes, credits, totals and notices.

use proptest::prelude::*;

use super::*;
use crate::bucket::Bucket;
use crate::limit::{LegacyRules, Period, Storage, Unit, Window};
use crate::time::NANOS_PER_SECOND;

const DAY: u32 = 86_400;

/// Noon of a day since the epoch.
pub(super) fn noon(day: u32) -> Now {
    let nanos = u64::from(day * DAY + DAY / 2) * NANOS_PER_SECOND;
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

/// Months of 30 days, of which one starts on `first`, under the rules of feature level 11.
pub(super) fn monthly(limit: u64, first: u32) -> Quota {
    let period = Period {
        boundaries: [0, 30, 60].map(|days| (first + days) * DAY),
        utc_offset: 0,
        delay: 0,
    };
    let plain = Quota::per_window(limit, Window::calendar(Unit::Month));
    let legacy = LegacyRules {
        expires_days_by_date: true,
        has_plain_totals: true,
        has_inexact_refunds: true,
        precedes_level_24: true,
        ..LegacyRules::default()
    };
    Quota { period, storage: Storage::Durable, is_metered: true, notifies: true, legacy, ..plain }
}

/// The quota under the rules of feature level 14.
fn at_level_14(quota: Quota) -> Quota {
    Quota { legacy: LegacyRules { expires_days_by_date: false, ..quota.legacy }, ..quota }
}

/// The quota under the rules of feature levels 16 to 22.
pub(super) fn at_level_16(quota: Quota) -> Quota {
    let legacy = LegacyRules {
        expires_days_by_date: false,
        has_plain_totals: false,
        ..monthly(0, 0).legacy
    };
    Quota { legacy, ..quota }
}

pub(super) fn credits(limit: u64) -> Quota {
    Quota { window: Window::ENDLESS, ..monthly(limit, 30) }
}

pub(super) fn hit(account: &mut Account, quota: &Quota, hits: u64, day: u32) -> Outcome {
    account.charge(quota, Charge::Hits(hits), noon(day))
}

fn totals(account: &Account) -> Vec<u64> {
    account.history().windows.iter().map(|window| window.hits).collect()
}

pub(super) fn grant(id: u64, name: &str, hits: i64) -> Grant {
    Grant { id, name: name.into(), hits, ..Grant::default() }
}

pub(super) fn thresholds(account: &Account) -> Vec<Option<u64>> {
    account.notices.iter().map(|notice| notice.threshold?.percent()).collect()
}

#[test]
fn new_billing_day_grants_no_fresh_quota() {
    let mut account = Account::default();
    assert!(!hit(&mut account, &monthly(90, 30), 90, 31).over);
    // The months now start ten days later, but the running one keeps its end.
    let changed = monthly(90, 40);
    assert!(hit(&mut account, &changed, 1, 41).over);
    // Ten days of a month are left until the new boundary, and so is a third of the quota.
    assert_eq!(hit(&mut account, &changed, 0, 60).remaining, 30);
    assert!(!hit(&mut account, &changed, 30, 61).over);
    assert_eq!(hit(&mut account, &changed, 0, 70).remaining, 90);
    assert_eq!(totals(&account), [90, 30]);
}

#[test]
fn reset_restores_the_quota_and_keeps_the_total() {
    let (mut account, quota) = (Account::default(), monthly(10, 30));
    hit(&mut account, &quota, 10, 31);
    account.reset(noon(32));
    assert_eq!(hit(&mut account, &quota, 4, 33).remaining, 6);
    account.charge(&quota, Charge::Refund(5), noon(34));
    assert_eq!((totals(&account), account.history().days), (vec![9], vec![(Day(31), 9)]));
}

#[test]
fn each_threshold_is_noted_once_for_each_quota() {
    let (mut account, quota) = (Account::default(), monthly(10, 30));
    hit(&mut account, &quota, 8, 31);
    account.charge(&quota, Charge::Refund(1), noon(31));
    (0..5).for_each(|_| _ = hit(&mut account, &quota, 1, 31));
    assert_eq!(thresholds(&account), [Some(80), Some(100)]);
    hit(&mut account, &monthly(20, 30), 1, 32);
    hit(&mut account, &monthly(20, 30), 5, 32);
    account.close(noon(60).epoch);
    assert_eq!(thresholds(&account), [Some(80), Some(100), Some(80), None]);
    assert_eq!(account.notices[3].window.hits, 16);
}

#[test]
fn top_up_applies_once_and_outlasts_windows() {
    let (mut account, quota) = (Account::default(), credits(5));
    hit(&mut account, &quota, 5, 31);
    assert_eq!(account.top_up(&quota, &grant(1, "a", 10), noon(32)), Ok(true));
    assert_eq!(account.top_up(&quota, &grant(1, "a", 10), noon(32)), Ok(false));
    assert_eq!(account.top_up(&quota, &grant(1, "a", 11), noon(32)), Err(TopUpError::Conflict));
    hit(&mut account, &quota, 3, 70);
    assert_eq!((account.balance(5), account.used(), account.quota()), (7, 3, Some(10)));
    assert!(hit(&mut account, &quota, 8, 4_000).over);
    assert_eq!((totals(&account), account.due_at()), (vec![5, 3], None));
}

#[test]
fn full_history_takes_less_than_a_kibibyte() {
    let (mut account, quota) = (Account::default(), monthly(HITS_MAX, 30));
    let quota = at_level_14(Quota { notifies: false, ..quota });
    (30..600).for_each(|day| _ = hit(&mut account, &quota, 1 << 27, day));
    let history = account.history();
    assert_eq!(
        (history.windows.len(), history.days.len()),
        (WINDOWS_MAX + 1, usize::from(DAYS_MAX) + 1)
    );
    assert!(Bucket::Account(Box::new(account)).heap_bytes() < 1_024);
}

#[test]
fn hit_in_the_future_keeps_past_days() {
    let mut account = Account::default();
    let quota = at_level_14(credits(100));
    for (hits, day) in [(1, 31), (2, 32), (4, 4_000)] {
        hit(&mut account, &quota, hits, day);
    }
    let redating = account.redating(Some(&quota), None, noon(33).epoch).unwrap();
    account.redate(redating, noon(33));
    assert_eq!(account.history().days, [(Day(31), 1), (Day(32), 2), (Day(33), 4)]);
}

#[test]
fn keys_of_different_tiers_repeat_no_threshold() {
    let [free, pro] = [10, 20].map(|limit| Quota { notifies: true, ..monthly(limit, 30) });
    let mut account = Account::default();
    hit(&mut account, &free, 10, 30);
    for quota in [&pro, &free].repeat(10) {
        hit(&mut account, quota, 1, 30);
    }
    let noted = account.notices.iter().filter_map(|it| it.quota.zip(it.threshold?.percent()));
    assert_eq!(Vec::from_iter(noted), [(10, 80), (10, 100), (20, 80), (20, 100)]);
}

proptest! {
    /// Totals equal the allowed hits less the refunds, and no month allows more than its quota.
    #[test]
    fn totals_follow_the_outcomes(steps in prop::collection::vec((0..3_u32, 0..6_u8, 0..9_u64), 0..20)) {
        let (mut account, quota, mut day) = (Account::default(), monthly(20, 30), 30);
        let (mut expected, mut counted) = ([0_u64; 3], [0_u64; 3]);
        for (days, kind, hits) in steps {
            day += days;
            let month = (day / 30 - 1) as usize;
            if kind == 0 {
                account.charge(&quota, Charge::Refund(hits), noon(day));
                expected[month] = expected[month].saturating_sub(hits);
                counted[month] = counted[month].saturating_sub(hits);
                continue;
            }
            let is_allowed = !hit(&mut account, &quota, hits, day).over;
            prop_assert_eq!(is_allowed, counted[month] + hits <= 20);
            if is_allowed && kind == 1 {
                account.roll_back(&quota, hits, noon(day));
                counted[month] = account.hits;
            } else if is_allowed {
                expected[month] += hits;
                counted[month] += hits;
            }
        }
        prop_assert_eq!(totals(&account), Vec::from_iter(expected.into_iter().filter(|it| *it > 0)));
        let by_day: u64 = account.history().days.iter().map(|(_, hits)| hits).sum();
        prop_assert_eq!(by_day, expected.iter().sum::<u64>());
    }

    #[test]
    fn any_bytes_unpack_within_bounds(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let History { windows, days } = History::unpack(&bytes).unwrap_or_default();
        prop_assert!(windows.len() <= WINDOWS_MAX && days.len() <= DAYS_MAX.into());
    }
}

/// Redates the counter twice, which must be the same as once.
fn redate(account: &mut Account, quota: Option<&Quota>, stale: Option<&Quota>, day: u32) {
    let redating = account.redating(quota, stale, noon(day).epoch).unwrap();
    account.redate(redating, noon(day));
    account.redate(redating, noon(day));
    assert_eq!(account.redating(quota, stale, noon(day).epoch), None);
}

#[test]
fn redating_equals_a_correct_clock() {
    for quota in [monthly(100, 30), credits(100)] {
        for wrong_days in [[66, 67], [66, 91], [91, 92], [91, 120]] {
            let (mut wrong, mut right) = (Account::default(), Account::default());
            for account in [&mut wrong, &mut right] {
                hit(account, &quota, 1, 59);
                hit(account, &quota, 2, 61);
            }
            for day in wrong_days {
                hit(&mut wrong, &quota, 4, day);
                hit(&mut right, &quota, 4, 65);
            }
            redate(&mut wrong, Some(&quota), None, 65);
            assert_eq!(wrong, right, "{wrong_days:?}");
        }
    }
}

#[test]
fn redating_reopens_a_window_closed_early() {
    let (mut account, quota) = (Account::default(), monthly(100, 30));
    hit(&mut account, &quota, 7, 31);
    let before = account.clone();
    account.sweep(noon(70).epoch);
    redate(&mut account, Some(&quota), None, 31);
    assert_eq!(account, before);
}

#[test]
fn redating_finds_the_window_of_new_counters() {
    let (quota, stale) = (monthly(100, 30), monthly(100, 95));
    let mut right = Account::default();
    hit(&mut right, &quota, 7, 40);
    for known in [Some(&quota), None] {
        let mut account = Account::default();
        hit(&mut account, &quota, 7, 100);
        redate(&mut account, known, None, 40);
        assert_eq!(account.window, right.window);
    }
    let mut account = Account::default();
    hit(&mut account, &stale, 7, 40);
    // It might have another billing day.
    assert_eq!(account.redating(Some(&quota), Some(&quota), noon(40).epoch), None);
    redate(&mut account, Some(&quota), Some(&stale), 40);
    assert_eq!(account, right);
}

#[test]
fn delayed_window_is_dated_late_and_carries_its_whole_overlap() {
    let current = |first| Quota { legacy: LegacyRules::default(), ..monthly(100, first) };
    let mut account = Account::default();
    account.charge(&current(100), Charge::Hits(100), noon(113));
    // On day 131, the billing day moves four days on.
    let mut moved = current(104);
    moved.period.delay_until(130 * DAY);
    assert!(account.charge(&moved, Charge::Hits(1), noon(131)).over);
    assert_eq!(account.window.first_day, Day(130));

    let mut new = Account::default();
    assert!(!new.charge(&moved, Charge::Hits(100), noon(131)).over);
    assert_eq!(new.window.first_day, Day(130));
    assert!(!new.charge(&moved, Charge::Hits(100), noon(134)).over);
    assert_eq!(new.window.first_day, Day(134));
}

#[test]
fn short_window_keeps_its_date_after_daylight_saving_time() {
    let current = |first| Quota { legacy: LegacyRules::default(), ..monthly(100, first) };
    let mut account = Account::default();
    account.charge(&current(100), Charge::Hits(1), noon(113));
    let mut moved = current(120);
    moved.period.utc_offset = -60;
    account.charge(&moved, Charge::Hits(1), noon(135));
    assert_eq!(account.window.first_day, Day(130));
}
