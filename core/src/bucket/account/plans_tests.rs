//! Tests of feature level 21: credits that expire, rollover, and a limit's own thresholds.

use proptest::prelude::*;

use super::tests::{grant, hit, noon};
use super::*;
use crate::limit::Portion;

fn credits(limit: u64) -> Quota {
    tests::at_level_16(tests::credits(limit))
}

fn rolling(limit: u64, cap: Option<Portion>) -> Quota {
    tests::at_level_16(Quota { rollover: cap, ..tests::monthly(limit, 30) })
}

/// Adds credits on day 31 that last until noon of `day`.
fn add(account: &mut Account, id: u64, hits: i64, day: u32) -> Result<bool, TopUpError> {
    let grant = Grant { expires: Some(noon(day).epoch), ..grant(id, &id.to_string(), hits) };
    account.top_up(&credits(0), &grant, noon(31))
}

fn left(account: &Account) -> Vec<u64> {
    account.expiring().upcoming().map(|(_, left)| left).collect()
}

fn noted(account: &Account) -> Vec<String> {
    account.notices.iter().filter_map(|it| Some(it.threshold?.to_string())).collect()
}

fn own(percent: u64, hits: u64) -> Option<Thresholds> {
    Thresholds::new(&[Portion::from_percent(percent)?, Portion::from_hits(hits)?])
}

#[test]
fn earliest_expiry_is_spent_first() {
    let mut account = Account::default();
    account.top_up(&credits(5), &grant(1, "a", 100), noon(31)).unwrap();
    add(&mut account, 2, 10, 50).unwrap();
    add(&mut account, 3, 10, 40).unwrap();
    assert_eq!(hit(&mut account, &credits(5), 12, 32).remaining, 113);
    assert_eq!(left(&account), [8]);
    assert_eq!(hit(&mut account, &credits(5), 0, 50).remaining, 105);
    assert_eq!((account.spent(), account.expiring().expired()), (12, 8));
}

#[test]
fn refund_returns_to_expired_credits() {
    let mut account = Account::default();
    account.top_up(&credits(0), &grant(1, "a", 100), noon(31)).unwrap();
    add(&mut account, 2, 10, 40).unwrap();
    hit(&mut account, &credits(0), 14, 39);
    hit(&mut account, &credits(0), 20, 41);
    account.roll_back(&credits(0), 14, noon(39));
    assert_eq!((account.balance(0), account.expiring().expired()), (80, 10));
}

#[test]
fn expiring_credits_pay_a_debt() {
    let mut account = Account::default();
    account.top_up(&credits(0), &grant(1, "a", -4), noon(31)).unwrap();
    add(&mut account, 2, 10, 40).unwrap();
    account.expire(noon(40).epoch);
    assert_eq!((account.balance(0), account.expiring().expired()), (0, 6));
}

#[test]
fn removal_names_its_expiry() {
    let mut account = Account::default();
    for (id, hits, day) in [(1, 10, 40), (2, 10, 50), (3, -7, 50)] {
        add(&mut account, id, hits, day).unwrap();
    }
    assert_eq!(left(&account), [10, 3]);
    add(&mut account, 4, -5, 50).unwrap();
    assert_eq!((left(&account), account.balance(0)), (vec![8], 8));
}

#[test]
fn repeated_grant_keeps_its_expiry() {
    let mut account = Account::default();
    assert_eq!([40, 41].map(|day| add(&mut account, 1, 10, day)), [Ok(true), Ok(false)]);
    assert_eq!(account.grants()[0].expires, Some(noon(40).epoch));
    let lasting = account.top_up(&credits(0), &grant(1, "1", 10), noon(31));
    assert_eq!(lasting, Err(TopUpError::Conflict));
}

#[test]
fn repaired_clock_restores_credits() {
    let mut account = Account::default();
    add(&mut account, 1, 10, 40).unwrap();
    assert_eq!(account.due_at(), Some(noon(40).epoch));
    assert!(account.sweep(noon(9_000).epoch));
    assert_eq!((account.balance(0), account.due_at()), (0, None));
    assert_eq!(hit(&mut account, &credits(0), 1, 32).remaining, 9);
}

#[test]
fn expiries_have_a_bound() {
    let mut account = Account::default();
    for day in 0..EXPIRIES_MAX as u32 {
        add(&mut account, day.into(), 1, 100 + day).unwrap();
    }
    assert_eq!(add(&mut account, 900, 1, 900), Err(TopUpError::TooManyExpiries));
    assert_eq!(add(&mut account, 901, 1, 101), Ok(true));
    hit(&mut account, &credits(0), 1, 31);
    assert_eq!(add(&mut account, 900, 1, 900), Ok(true));
    assert_eq!(account.balance(0), EXPIRIES_MAX as i64 + 1);
}

#[test]
fn rollover_stops_at_its_cap() {
    let (mut account, quota) = (Account::default(), rolling(100, Portion::from_hits(150)));
    hit(&mut account, &quota, 30, 31);
    assert_eq!(hit(&mut account, &quota, 165, 61).remaining, 5);
    assert_eq!(hit(&mut account, &quota, 0, 91).remaining, 105);
    assert_eq!(hit(&mut account, &quota, 0, 181).remaining, 250);
}

#[test]
fn rollover_follows_the_earlier_plan() {
    let (mut account, half) = (Account::default(), Portion::from_percent(50));
    hit(&mut account, &rolling(100, half), 10, 31);
    assert_eq!(hit(&mut account, &rolling(1_000, half), 0, 61).remaining, 1_050);
}

#[test]
fn idle_windows_earn_the_lower_quota() {
    for peeked in [false, true] {
        let (mut account, all) = (Account::default(), Some(Portion::ALL));
        hit(&mut account, &rolling(100, all), 100, 31);
        if peeked {
            hit(&mut account, &rolling(2, all), 0, 61);
        }
        let left = [0, 2, 100, 500].map(|it| hit(&mut account, &rolling(it, all), 0, 91).remaining);
        assert_eq!(left, [0, 4, 200, 600]);
    }
}

#[test]
fn rollover_ends_with_its_setting() {
    let (mut account, quota) = (Account::default(), rolling(10, Some(Portion::ALL)));
    hit(&mut account, &quota, 1, 31);
    hit(&mut account, &quota, 1, 61);
    assert_eq!(hit(&mut account, &rolling(10, None), 1, 61).remaining, 8);
    assert_eq!(hit(&mut account, &quota, 1, 61).remaining, 16);
}

#[test]
fn retry_waits_for_enough_rollover() {
    let (mut account, quota) = (Account::default(), rolling(10, Some(Portion::ALL)));
    hit(&mut account, &quota, 8, 31);
    for hits in [12, 18] {
        let wait = hit(&mut account, &quota, hits, 31).retry_after.unwrap();
        let days = wait.as_secs().div_ceil(86_400) as u32;
        assert!(!hit(&mut account.clone(), &quota, hits, 31 + days).over);
        assert!(hit(&mut account.clone(), &quota, hits, 28 + days).over);
    }
}

#[test]
fn late_refund_rolls_over() {
    let (mut account, quota) = (Account::default(), rolling(100, Portion::from_hits(100)));
    account.charge(&quota, Charge::Hits(90), noon(59));
    account.spend(&quota, 20, noon(59));
    assert_eq!(hit(&mut account, &quota, 0, 61).remaining, 100);
    account.roll_back(&quota, 15, noon(59));
    assert_eq!(account.rolled_over(100), 5);
}

#[test]
fn own_thresholds_come_in_order() {
    let (mut account, quota) = (Account::default(), rolling(100, None));
    account.use_thresholds(own(90, 30).as_ref());
    hit(&mut account, &quota, 69, 31);
    assert_eq!(noted(&account), [""; 0]);
    hit(&mut account, &quota, 31, 31);
    hit(&mut account, &quota, 85, 61);
    assert_eq!(noted(&account), ["30", "90%", "100%", "30"]);
}

#[test]
fn changed_thresholds_repeat_nothing() {
    let (mut account, quota) = (Account::default(), rolling(100, None));
    hit(&mut account, &quota, 85, 31);
    for thresholds in [own(80, 20), own(50, 20)] {
        account.use_thresholds(thresholds.as_ref());
        hit(&mut account, &quota, 1, 31);
    }
    assert_eq!(noted(&account), ["80%", "20", "50%"]);
}

#[test]
fn expiry_reaches_a_threshold() {
    let mut account = Account::default();
    account.use_thresholds(own(99, 50).as_ref());
    account.top_up(&credits(0), &grant(1, "a", 40), noon(31)).unwrap();
    add(&mut account, 2, 100, 40).unwrap();
    account.sweep(noon(40).epoch);
    assert_eq!(noted(&account), ["50"]);
}

proptest! {
    #[test]
    fn grants_less_spent_and_expired_balance(
        steps in prop::collection::vec((0..5_u8, -20..40_i64, 0..30_u32), 0..80),
    ) {
        let (mut account, quota, mut day, mut granted) = (Account::default(), credits(25), 31, 25);
        for (id, (kind, hits, days)) in (0..).zip(steps) {
            let expires = (kind == 1).then(|| noon(day + days).epoch);
            match kind {
                0 | 1 => {
                    account.top_up(&quota, &Grant { expires, ..grant(id, &id.to_string(), hits) }, noon(day)).unwrap();
                    granted += hits;
                }
                2 => account.spend(&quota, hits.unsigned_abs(), noon(day)),
                3 => _ = account.roll_back(&quota, hits.unsigned_abs(), noon(day - days)),
                _ => day += days,
            }
            hit(&mut account, &quota, 0, day);
            let gone = (account.spent() + account.expiring().expired()) as i64;
            prop_assert_eq!(granted - gone, account.balance(25));
            prop_assert!(account.expiring.iter().all(|all| Expiring::unpack(all).is_some()));
        }
    }

    #[test]
    fn any_bytes_unpack_safely(bytes in prop::collection::vec(0..4_u8, 0..40)) {
        let mut account = Account { expiring: Some(bytes.into()), ..Account::default() };
        hit(&mut account, &credits(5), 3, 31);
        prop_assert!(Expiring::unpack(&account.expiring.unwrap()).is_some());
    }
}
