//! Tests of feature level 23: a rollback leaves a counter as if its charge had never been made.

use proptest::prelude::*;

use super::tests::{credits, grant, monthly, noon};
use super::*;
use crate::limit::{LegacyRules, Portion};

const LIMIT: u64 = 10;

#[derive(Clone, Copy, Debug)]
enum Step {
    Charge(u64),
    /// A charge that is rolled back, by a step or at the end.
    Start(u64),
    /// Rolls back one of the started charges.
    Fail(usize),
    Refund(u64),
    Reset,
    /// Credits, and the days until they expire.
    TopUp(i64, Option<u32>),
    Wait(u32),
}

use Step::{Charge as Hit, Fail, Refund, Reset, Start, TopUp, Wait};

/// A counter as a store keeps it, beside one that never sees the charges which are rolled back.
fn play(quota: Quota, steps: &[Step]) -> [Account; 2] {
    let quota = Quota { legacy: LegacyRules::default(), notifies: false, ..quota };
    let earlier = |at| EarlierCharge { quota: &quota, terms: Terms::new(None, &quota), at };
    let mut both = [Account::default(), Account::default()];
    let (mut running, mut day) = (Vec::new(), 31);
    for (id, &step) in (0..).zip(steps) {
        let now = noon(day).plus(Duration::from_secs(id));
        let [real, model] = &mut both;
        match step {
            Hit(hits) if !real.charge(&quota, Charge::Hits(hits), now).over => {
                assert!(!model.charge(&quota, Charge::Hits(hits), now).over);
            }
            Start(hits) if !real.charge(&quota, Charge::Hits(hits), now).over => {
                running.push((hits, now));
            }
            Fail(at) if at < running.len() => {
                let (hits, charged_at) = running.remove(at);
                real.refund_charge(&earlier(charged_at), hits, now.epoch);
            }
            Wait(days) => day = (day + days).min(89),
            _ => {}
        }
        for account in &mut both {
            match step {
                Refund(hits) => _ = account.charge(&quota, Charge::Refund(hits), now),
                Reset => {
                    account.keep_refundable(now);
                    account.reset(now);
                }
                TopUp(hits, days) if quota.window.is_endless() => {
                    let expires = days.map(|days| noon(day + days).epoch);
                    let grant = Grant { expires, ..grant(id, &id.to_string(), hits) };
                    account.top_up(&quota, &grant, now).unwrap();
                }
                _ => {}
            }
            if account.is_blank() {
                *account = Account::default();
            }
        }
    }
    let end = noon(day).plus(Duration::from_secs(999));
    for (hits, at) in running {
        both[0].refund_charge(&earlier(at), hits, end.epoch);
    }
    for account in &mut both {
        account.charge(&quota, Charge::Hits(0), end);
    }
    both
}

#[test]
fn rollback_after_a_refund_leaves_later_hits() {
    for refund in [15, 100] {
        let [account, _] =
            play(credits(LIMIT), &[TopUp(20, None), Start(15), Refund(refund), Hit(4)]);
        assert_eq!((account.window.hits, account.balance(LIMIT)), (4, 26));
    }
}

#[test]
fn later_hits_spend_the_expiring_credits_of_a_rollback() {
    for end in [[Reset, Fail(0)], [Fail(0), Reset]] {
        let steps = [&[TopUp(20, None), TopUp(5, Some(9)), Start(15), Hit(5)], &end[..]].concat();
        assert_eq!(play(credits(LIMIT), &steps)[0].balance(LIMIT), 30);
    }
}

#[test]
fn emptied_counter_remembers_its_reset() {
    let quota = Quota { is_metered: false, ..credits(LIMIT) };
    assert_eq!(play(quota, &[Start(5), Reset, Hit(4)])[0].balance(LIMIT), 6);
    let [mut emptied, _] = play(quota, &[Hit(5), Reset]);
    let due = emptied.due_at().unwrap();
    assert!(due > noon(89).epoch && !emptied.sweep(due));
}

#[test]
fn refunded_first_request_earns_no_rollover() {
    let quota = Quota { rollover: Some(Portion::ALL), ..monthly(30, 30) };
    let rolled_over = |first| play(quota, &[first, Start(4), Wait(30), Hit(1)])[0].rolled_over(30);
    assert_eq!([Start(2), Hit(2)].map(rolled_over), [0, 28]);
}

#[test]
fn refund_creates_no_counter() {
    assert!(play(credits(LIMIT), &[Refund(5), Reset])[0].is_blank());
}

#[test]
fn refunds_keep_a_counter_small() {
    let steps = [vec![TopUp(900, Some(9))], [Hit(2), Refund(1)].repeat(200)].concat();
    let [account, _] = play(credits(LIMIT), &steps);
    assert!(account.expiring.unwrap().len() < 100 && account.marks.len() == MARKS_MAX);
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (1..9_u64).prop_map(Hit),
        4 => (1..15_u64).prop_map(Start),
        2 => (0..3_usize).prop_map(Fail),
        2 => (1..20_u64).prop_map(Refund),
        1 => Just(Reset),
        4 => (1..15_i64, prop::option::weighted(0.7, 1..20_u32)).prop_map(|(a, b)| TopUp(a, b)),
        2 => (1..15_u32).prop_map(Wait),
    ];
    prop::collection::vec(step, 1..30).prop_map(|mut steps| {
        let mut clearings = 0;
        steps.retain(|step| {
            clearings += usize::from(matches!(step, Refund(_) | Reset));
            clearings <= MARKS_MAX.min(RESETS_MAX) || !matches!(step, Refund(_) | Reset)
        });
        steps
    })
}

proptest! {
    #[test]
    fn credits_are_as_without_the_charge(steps in steps(), is_metered: bool) {
        let books = |it: Account| {
            let upcoming = Vec::from_iter(it.expiring().upcoming());
            (it.balance(LIMIT), it.bought(), it.spent(), (upcoming, it.expiring().expired()), totals(&it))
        };
        let [real, model] = play(Quota { is_metered, ..credits(LIMIT) }, &steps).map(books);
        prop_assert_eq!(real, model);
    }

    #[test]
    fn months_are_as_without_the_charge(steps in steps(), rolls_over: bool) {
        let quota = Quota { rollover: rolls_over.then_some(Portion::ALL), ..monthly(30, 30) };
        // A reset or `Refund` needs a counter, and the model has none before its first hit.
        let steps = [&[Hit(1)], &steps[..]].concat();
        let books = |it: Account| (it.hits, it.rolled_over(30), totals(&it));
        let [real, model] = play(quota, &steps).map(books);
        prop_assert_eq!(real, model);
    }
}

/// The windows with hits, and the sum of the days. A refund stays on the date that it has lowered.
fn totals(account: &Account) -> (Vec<WindowTotal>, u64) {
    let by_day: u64 = account.history().days.iter().map(|(_, hits)| hits).sum();
    let corrections = account.archive.iter().flat_map(|archive| archive.open_corrections.iter());
    let taken: u64 = corrections.map(|correction| correction.window.hits).sum();
    (account.corrected_windows(), by_day - taken)
}
