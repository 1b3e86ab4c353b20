//! Tests of pools and turns.

use std::pin::pin;

use futures_util::FutureExt as _;

use super::*;

const fn caller(client: u32, user: u32) -> CallerId {
    CallerId { client, user }
}

fn take_all(pool: &Pool, caller: CallerId) -> Vec<Permit> {
    std::iter::from_fn(|| pool.take(caller, 1).ok()).collect()
}

#[test]
fn greedy_caller_leaves_room_for_others() {
    let pool = Pool::new(800);
    let greedy = take_all(&pool, caller(1, 1));
    assert_eq!((greedy.len(), pool.is_short()), (700, true));
    assert_eq!(take_all(&pool, caller(2, 2)).len(), 69);
    drop(greedy);
    assert_eq!((pool.used(), pool.is_short()), (0, false));
    assert_eq!(take_all(&pool, caller(1, 1)).len(), 700);
}

#[test]
fn users_neither_starve_nor_multiply_their_client() {
    let pool = Pool::new(800);
    let users: Vec<_> = (0..100).map(|user| take_all(&pool, caller(1, user))).collect();
    assert_eq!([users[0].len(), users[1].len()], [700, 27]);
    assert_eq!(pool.used(), 728);
    assert_eq!(take_all(&pool, caller(2, 200)).len(), 47);
}

#[test]
fn freed_units_go_to_the_smaller_user() {
    let pool = Pool::new(800);
    let mut first = take_all(&pool, caller(1, 1));
    let mut second = Vec::new();
    for _ in 0..1_000 {
        first.pop();
        first.extend(take_all(&pool, caller(1, 1)));
        second.extend(take_all(&pool, caller(2, 2)));
    }
    assert!(first.len().abs_diff(second.len()) < 20, "{} and {}", first.len(), second.len());
}

#[test]
fn transfer_obeys_the_new_callers_share() {
    let pool = Pool::new(800);
    let address = caller(1, 1);
    let client = caller(2, 2);
    let transferred = || {
        let mut permit = pool.take(address, 1).ok()?;
        permit.transfer(client).ok().map(|()| permit)
    };
    let held: Vec<_> = std::iter::from_fn(transferred).collect();
    assert_eq!((held.len(), pool.used()), (700, 700));
    assert_eq!(take_all(&pool, address).len(), 69);
}

#[test]
fn refused_growth_keeps_the_amount() {
    let pool = Pool::new(800);
    let mut permit = pool.take(caller(1, 1), 10).unwrap();
    assert_eq!(permit.resize(701), Err(ShortageError));
    assert_eq!(permit.resize(usize::MAX), Err(ShortageError));
    assert_eq!((permit.amount(), pool.used()), (10, 10));
    assert_eq!(permit.resize(3), Ok(()));
    assert_eq!(pool.used(), 3);
}

#[test]
fn clearing_renews_each_share() {
    let pool = Pool::new(80);
    for _ in 0..2 {
        assert_eq!((0..100).filter(|_| pool.spend(caller(1, 1), 1).is_ok()).count(), 70);
        pool.clear();
    }
}

#[test]
fn callers_differ_by_name_or_network() {
    let at = |address: &str| CallerId::from_address(address.parse().ok());
    assert_eq!(at("2001:db8::1"), at("2001:db8::2"));
    assert_eq!(at("::ffff:192.0.2.1"), at("192.0.2.1"));
    assert_ne!(at("2001:db8::1"), at("2001:db8:1::1"));
    let named = |client, user| CallerId::from_names(client, user).unwrap();
    let ann = named(Some("app"), Some("ann"));
    let bob = named(Some("app"), Some("bob"));
    assert!(ann.client == bob.client && ann.user != bob.user);
    assert_ne!(named(Some("ann"), None), named(None, Some("ann")));
}

#[test]
fn waiting_work_delays_no_other_caller() {
    let turns = Turns::new(2, 1);
    let running = turns.wait(caller(1, 1)).now_or_never().unwrap();
    let mut waiting = pin!(turns.wait(caller(1, 1)));
    assert!(waiting.as_mut().now_or_never().is_none());
    let other = turns.wait(caller(2, 2)).now_or_never();
    assert!(other.is_some() && turns.wait(caller(3, 3)).now_or_never().is_none());
    drop(running);
    assert!(waiting.now_or_never().is_some());
}
