//! Tests of durable counters beside the evictable ones of a shard.

use std::time::Duration;

use crate::descriptor::Charge;
use crate::key::Key;
use crate::limit::{Algorithm, Quota, Storage, Window};
use crate::store::fixtures::{TestStore, at, key, operation, quota};
use crate::store::{ShardBounds, StoreFullError};

const SECOND: u64 = 1_000_000_000;

fn plain(limit: u64) -> Quota {
    let window = Window::from_duration(Duration::from_secs(60)).unwrap();
    Quota { window, ..quota(limit, Algorithm::FixedWindow) }
}

fn metered(limit: u64) -> Quota {
    Quota { storage: Storage::Durable, is_metered: true, ..plain(limit) }
}

fn totals(store: &TestStore) -> Vec<u64> {
    let counters = store.shard.accounts().iter_after(None).filter_map(|(_, it)| it.account());
    counters.flat_map(|account| account.history().windows).map(|window| window.hits).collect()
}

#[test]
fn neither_kind_displaces_the_other() {
    let mut store = TestStore::bounded(ShardBounds { keys_max: 4, bytes_max: 1 << 20 });
    store.hit(("kept", metered(9)), 2, at(1));
    for (number, quota) in (0..200).zip([plain(9), metered(9)].into_iter().cycle()) {
        let mut operation = operation(("flood", quota), Charge::Hits(1));
        operation.key = Key::from_halves(number, number);
        store.shard.charge(&operation, &[operation.key], at(2)).unwrap();
    }
    assert_eq!((store.shard.keys(), store.shard.accounts().len()), (4, 101));
    assert_eq!(store.remaining(("kept", metered(9)), at(3)), 7);
}

#[test]
fn denial_creates_no_counter() {
    let mut store = TestStore::new();
    assert!(store.hit(("a", metered(1)), 2, at(1)).over);
    assert!(!store.check(&[("a", metered(9)), ("gate", plain(0))], 1, at(2)));
    assert!(store.shard.accounts().is_empty());
}

#[test]
fn bound_refuses_only_new_counters() {
    let (mut store, full) =
        (TestStore::new(), Quota { storage: Storage::DurableIfPresent, ..metered(9) });
    store.hit(("old", metered(9)), 1, at(1));
    assert_eq!(store.hit(("old", full), 1, at(2)).remaining, 7);
    let new = operation(("new", full), Charge::Hits(1));
    assert_eq!(store.shard.charge(&new, &[new.key], at(3)), Err(StoreFullError));
}

#[test]
fn limit_that_becomes_metered_keeps_its_hits() {
    let mut store = TestStore::new();
    store.hit(("a", plain(9)), 5, at(1));
    assert_eq!(store.hit(("a", metered(9)), 1, at(2)).remaining, 3);
    assert_eq!((store.shard.keys(), totals(&store)), (0, vec![1]));
}

#[test]
fn overrun_counts_in_the_window_of_its_commit() {
    let (mut store, limit) = (TestStore::new(), ("a", metered(9).with_overdraft()));
    store.hit(limit, 2, at(1));
    let open = store.reserve(&[limit], 3, 99 * SECOND, at(2)).unwrap();
    assert_eq!(store.commit(&open, 20, at(61 * SECOND)).unwrap().uncharged, 0);
    assert_eq!(totals(&store), [2, 20]);
}

#[test]
fn sweep_closes_windows_and_later_removes_the_counter() {
    let (mut store, limit) = (TestStore::new(), ("a", Quota { notifies: true, ..metered(9) }));
    store.hit(limit, 2, at(1));
    let (soon, late) = (at(60 * SECOND).epoch, at(99 * 86_400 * SECOND).epoch);
    let accounts = store.shard.accounts_mut();
    assert_eq!((accounts.sweep(9, soon), accounts.notifying_count()), (1, 1));
    // An undelivered notice keeps it.
    assert_eq!(accounts.sweep(9, late), 0);
    let action = crate::command::AccountAction::Acknowledge(soon);
    store.shard.update_account(
        &crate::command::AccountUpdate { key: key(limit), action },
        Default::default(),
    );
    assert_eq!((store.shard.accounts_mut().sweep(9, soon), totals(&store)), (0, vec![2]));
    // A clock that has jumped past its time may be wrong.
    assert_eq!((store.shard.accounts_mut().sweep(9, late), totals(&store)), (1, vec![2]));
    store.shard.accounts_mut().sweep(9, late.plus(Duration::from_secs(62 * 86_400)));
    assert_eq!((store.shard.accounts().len(), store.shard.accounts().bytes()), (0, 0));
}

#[test]
fn window_closed_by_a_wrong_clock_keeps_one_total() {
    let (mut store, limit) = (TestStore::new(), ("a", metered(9)));
    store.hit(limit, 2, at(1));
    store.shard.accounts_mut().sweep(9, at(600 * SECOND).epoch);
    assert_eq!((store.hit(limit, 3, at(2)).remaining, totals(&store)), (4, vec![5]));
}

#[test]
fn limit_of_credits_ignores_holds_and_debt() {
    let credits = Quota { window: Window::from_name("never").unwrap(), ..metered(10) };
    let (mut store, limit) = (TestStore::new(), ("a", credits.with_overdraft()));
    let shown = |outcome: crate::bucket::Outcome| outcome.after + outcome.remaining;
    let open = store.reserve(&[limit], 4, 99 * SECOND, at(1)).unwrap();
    assert_eq!([1, 9].map(|hits| shown(store.hit(("a", credits), hits, at(2)))), [10, 10]);
    store.commit(&open, 25, at(3)).unwrap();
    let denied = store.hit(("a", credits), 1, at(4));
    assert_eq!((shown(denied), denied.before), (10, 26));
}
