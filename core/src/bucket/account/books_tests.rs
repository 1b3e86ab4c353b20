//! Tests of feature level 16: bought credits, lines, billing days and denials.

use proptest::prelude::*;

use super::tests::{grant, hit, noon, thresholds};
use super::*;

fn monthly(limit: u64, first: u32) -> Quota {
    tests::at_level_16(tests::monthly(limit, first))
}

fn credits(limit: u64) -> Quota {
    tests::at_level_16(tests::credits(limit))
}

fn charge(account: &mut Account, tier: &str, charge: Charge, day: u32) {
    let (before, quota) = (account.clone(), monthly(HITS_MAX, 30));
    account.charge(&quota, charge, noon(day));
    account.itemize(&before, &Terms::new(Some(&tier.into()), &quota));
}

#[test]
fn downgrade_keeps_bought_credits() {
    // The second counter is one of an earlier feature level.
    for trial in [credits(1_000), tests::credits(1_000)] {
        let mut account = Account::default();
        hit(&mut account, &trial, 1_000, 31);
        account.top_up(&trial, &grant(1, "a", 500), noon(32)).unwrap();
        assert_eq!(hit(&mut account, &credits(100), 200, 33).remaining, 300);
        assert_eq!([100, 1_000, 1_100].map(|limit| account.balance(limit)), [300, 300, 400]);
        account.reset(noon(34));
        assert_eq!((account.balance(100), account.bought()), (400, 300));
    }
}

#[test]
fn earlier_downgrade_equals_an_overdraft() {
    let quota = |limit| Quota { notifies: false, ..tests::credits(limit) };
    let [mut downgraded, overdrawn] = [1_000, 100].map(|start| {
        let mut account = Account::default();
        account.top_up(&quota(start), &grant(1, "a", 500), noon(31)).unwrap();
        account.spend(&quota(start), 1_000, noon(31));
        account.top_up(&quota(100), &grant(2, "b", 10), noon(32)).unwrap();
        account
    });
    // No migration can tell the two apart, so only an operator can return the credits.
    assert_eq!(downgraded, overdrawn);
    downgraded.open_books(&credits(100));
    assert_eq!(downgraded.balance(100), -390);
    downgraded.top_up(&credits(100), &grant(3, "correction", 900), noon(33)).unwrap();
    assert_eq!((downgraded.balance(100), downgraded.bought()), (510, 510));
}

#[test]
fn upgrade_returns_no_spent_credits() {
    let mut account = Account::default();
    account.top_up(&credits(100), &grant(1, "a", 500), noon(31)).unwrap();
    hit(&mut account, &credits(100), 590, 31);
    hit(&mut account, &credits(1_000), 905, 32);
    assert_eq!(account.bought(), 5);
    account.roll_back(&credits(1_000), 905, noon(32));
    assert_eq!([100, 1_000].map(|limit| account.balance(limit)), [10, 910]);
}

#[test]
fn downgrade_makes_no_removal_a_debt() {
    let mut account = Account::default();
    account.top_up(&credits(100), &grant(1, "a", -50), noon(31)).unwrap();
    assert_eq!([100, 0].map(|limit| account.balance(limit)), [50, 0]);
    account.top_up(&credits(0), &grant(2, "b", 500), noon(31)).unwrap();
    hit(&mut account, &credits(0), 10, 32);
    account.charge(&credits(0), Charge::Refund(10), noon(32));
    assert_eq!(account.balance(0), 500);
}

#[test]
fn payment_ids_last_ninety_days() {
    let mut account = Account::default();
    let quota = Quota { legacy: crate::limit::LegacyRules::default(), ..credits(0) };
    let unnamed = |id| Grant { at: noon(31).epoch, ..grant(id, "", 1) };
    account.grants = Grants::new(&Vec::from_iter((1..GRANTS_MAX as u64).map(unnamed)));
    assert_eq!(account.top_up(&quota, &grant(0, "last", 1), noon(32)), Ok(true));
    let beyond = grant(u64::MAX, "beyond", 1);
    let until = noon(121).epoch;
    assert_eq!(account.top_up(&quota, &beyond, noon(120)), Err(TopUpError::TooManyIds { until }));
    assert_eq!(account.top_up(&quota, &grant(1, "first", 1), noon(120)), Ok(false));
    assert_eq!(account.balance(0), 1);
    let before = account.clone();
    assert_eq!(account.top_up(&quota, &beyond, noon(121)), Ok(true));
    assert_eq!((account.grants().len(), account.grants()[0].id), (GRANTS_MAX, 2));
    assert_eq!(account.grant_added_since(&before), account.grants().pop());
}

#[test]
fn only_the_latest_top_ups_keep_their_names() {
    let mut account = Account::default();
    let quota = credits(0);
    for id in 0..300 {
        account.top_up(&quota, &grant(id, &format!("pay-{id}"), 1), noon(31)).unwrap();
    }
    for (id, stored) in (0..).zip(account.grants()) {
        let name = if id < 44 { String::new() } else { format!("pay-{id}") };
        assert_eq!(stored, Grant { at: noon(31).epoch, ..grant(id, &name, 1) });
    }
}

#[test]
fn paid_month_has_one_quota() {
    for is_metered in [true, false] {
        let quota = |limit, first| Quota { is_metered, ..monthly(limit, first) };
        let mut account = Account::default();
        hit(&mut account, &quota(10, 30), 7, 31);
        // The billing day is set five days after the upgrade.
        hit(&mut account, &quota(1_000, 30), 600, 50);
        hit(&mut account, &quota(1_000, 50), 300, 55);
        assert_eq!(hit(&mut account, &quota(1_000, 50), 0, 60).remaining, 100);
        assert_eq!(hit(&mut account, &quota(1_000, 50), 0, 80).remaining, 1_000);
    }
}

#[test]
fn first_denial_is_noted_once() {
    let (mut account, quota) = (Account::default(), credits(1_000));
    let deny = |account: &mut Account, hits| account.note_denial(&quota, hits, noon(31).epoch);
    hit(&mut account, &quota, 750, 31);
    deny(&mut account, 250);
    assert_eq!(thresholds(&account), [], "only holds can deny hits that fit");
    deny(&mut account, 256);
    deny(&mut account, 300);
    account.top_up(&quota, &grant(1, "a", 1), noon(31)).unwrap();
    deny(&mut account, 256);
    hit(&mut account, &quota, 251, 31);
    deny(&mut account, 1);
    assert_eq!(thresholds(&account), [100, 100, 80, 100].map(Some));
    assert_eq!(
        Vec::from_iter(account.events().iter().map(Entry::is_denial)),
        [true, true, false, false]
    );
}

#[test]
fn redating_moves_the_lines() {
    let [mut wrong, right] = [[91, 120], [65, 65]].map(|[first, second]| {
        let mut account = Account::default();
        for (tier, day) in [("a", 59), ("a", 61), ("b", first), ("a", second)] {
            charge(&mut account, tier, Charge::Hits(3), day);
        }
        account
    });
    let redating = wrong.redating(Some(&monthly(HITS_MAX, 30)), None, noon(65).epoch).unwrap();
    wrong.redate(redating, noon(65));
    assert_eq!(wrong, right);
}

#[test]
fn lines_of_one_plan_stay_small() {
    let mut account = Account::default();
    (30..600).for_each(|day| charge(&mut account, "enterprise", Charge::Hits(1 << 20), day));
    assert!(account.past_lines.unwrap().len() < 600);
}

proptest! {
    #[test]
    fn lines_add_up_to_totals(steps in prop::collection::vec((0..40_u32, 0..12_u8, -5..9_i64), 0..200)) {
        let (mut account, mut day) = (Account::default(), 30);
        for (days, tier, hits) in steps {
            day += days.saturating_sub(34);
            let kind = if hits < 0 { Charge::Refund } else { Charge::Hits };
            charge(&mut account, &tier.to_string(), kind(hits.unsigned_abs()), day);
        }
        let (history, lines) = (account.history(), account.all_lines());
        let days = history.days.iter().map(|(day, hits)| (Span::Day(*day), *hits));
        for (span, hits) in days.chain(history.windows.iter().map(|it| (Span::window(it.starts), it.hits))) {
            let own = lines.iter().filter(|line| line.span == span);
            prop_assert!(own.clone().count() <= 9);
            prop_assert_eq!(own.map(|line| line.hits).sum::<u64>(), hits);
        }
        prop_assert_eq!(Line::unpack(&Line::pack(&lines)), Some(lines));
    }

    #[test]
    fn any_bytes_unpack_safely(bytes in prop::collection::vec(0..8_u8, 0..300)) {
        let lines = Line::unpack(&bytes).unwrap_or_default();
        prop_assert_eq!(Line::unpack(&Line::pack(&lines)), Some(lines));
    }
}
