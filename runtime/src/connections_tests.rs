//! Who gets in where a listener is full, and who has to go for it.

use super::*;
use crate::drain::Draining;

fn peer(address: &str) -> Peer {
    Peer::Address((address.parse::<IpAddr>().unwrap(), 9).into())
}

/// A listener with `most` connections, all of them held by one address.
fn full(most: usize, evicts: Evicts) -> (Arc<Connections>, Vec<Connection>) {
    let all = Connections::new(1, most, evicts);
    let held = (0..most).map(|_| all.admit(0, peer("192.0.2.1")).unwrap()).collect();
    (all, held)
}

fn pass(all: &Connections, seconds: u32) {
    (0..seconds).for_each(|_| all.tick());
}

fn evicted(all: &[Connection]) -> Vec<usize> {
    let is_evicted = |one: &Connection| one.0.as_ref().unwrap().is_evicted.load(Ordering::Relaxed);
    (0..all.len()).filter(|index| is_evicted(&all[*index])).collect()
}

#[test]
fn the_longest_idle_connection_goes_first() {
    let usage = |is_busy, idle| Usage { is_busy, idle, was_used: true };
    let unused = Usage { was_used: false, ..usage(false, IDLE_MIN) };
    let (busy, fresh, idle, older) =
        (usage(true, 99), usage(false, 0), usage(false, IDLE_MIN), usage(false, 50));
    for (all, of_idle, of_any) in [
        (vec![busy, fresh, idle, older], Some(3), Some(3)),
        (vec![idle, idle], Some(0), Some(0)),
        (vec![idle, unused, unused, fresh], Some(1), Some(1)),
        (vec![busy, fresh], None, Some(1)),
        (vec![busy], None, Some(0)),
        (vec![], None, None),
    ] {
        let chosen = |evicts| longest_idle(all.iter().copied().enumerate(), evicts);
        assert_eq!((chosen(Evicts::Idle), chosen(Evicts::Any)), (of_idle, of_any), "{all:?}");
    }
}

#[test]
fn a_full_listener_takes_a_newcomer_for_an_idle_connection() {
    let (all, held) = full(4, Evicts::Idle);
    pass(&all, IDLE_MIN);
    // What is used stays: one now and then, the other for long.
    held[0].touch();
    let _in_use = held[1].begin();
    let newcomer = all.admit(0, peer("192.0.2.2"));
    assert!(newcomer.is_some());
    assert_eq!((evicted(&held), all.open(0)), (vec![2], 4));
    // Whoever holds the most gets no more of it.
    assert!(all.admit(0, peer("192.0.2.1")).is_none());
    assert_eq!(evicted(&held), [2]);
    held[2].forget();
    assert_eq!(all.open(0), 4, "it was counted out before");
    newcomer.unwrap().forget();
    assert_eq!(all.open(0), 3);
}

#[test]
fn what_is_in_use_stays_but_among_operators() {
    for (evicts, is_admitted) in [(Evicts::Idle, false), (Evicts::Any, true)] {
        let (all, held) = full(4, evicts);
        let _in_use: Vec<_> = held.iter().map(Connection::begin).collect();
        pass(&all, 100);
        assert_eq!(all.admit(0, peer("192.0.2.2")).is_some(), is_admitted, "{evicts:?}");
    }
}

/// But among operators, many addresses with a connection each keep no probe out.
#[test]
fn equals_do_not_take_connections_from_each_other() {
    for (evicts, gets_one) in [(Evicts::Idle, false), (Evicts::Any, true)] {
        let all = Connections::new(1, 4, evicts);
        let peers = (0..4_u8).map(|last| peer(&format!("192.0.2.{last}")));
        let held: Vec<_> = peers.map(|peer| all.admit(0, peer).unwrap()).collect();
        pass(&all, 100);
        assert_eq!(all.admit(0, peer("192.0.2.9")).is_some(), gets_one, "{evicts:?}");
        evicted(&held).iter().for_each(|index| held[*index].forget());
        let further = if gets_one { "192.0.2.9" } else { "192.0.2.8" };
        assert!(all.admit(0, peer(further)).is_none(), "{evicts:?}");
    }
}

#[test]
fn addresses_of_one_customer_are_one_origin() {
    for (one, other, is_same) in [
        ("2001:db8:0:1::1", "2001:db8:0:1:ffff::2", true),
        ("2001:db8:0:1::1", "2001:db8:0:2::1", false),
        ("::ffff:192.0.2.1", "192.0.2.1", true),
        ("192.0.2.1", "192.0.2.2", false),
    ] {
        assert_eq!(Origin::of(peer(one)) == Origin::of(peer(other)), is_same, "{one} {other}");
    }
}

/// Behind a proxy that says whom connections come from, its clients count and not the proxy.
#[test]
fn clients_behind_a_proxy_count_separately() {
    let (all, held) = full(4, Evicts::Idle);
    held[..3].iter().for_each(|one| one.set_peer(peer("198.51.100.1")));
    held[3].set_peer(peer("198.51.100.2"));
    pass(&all, IDLE_MIN);
    assert!(all.admit(0, peer("192.0.2.1")).is_some());
    assert_eq!(evicted(&held), [0]);
    held.iter().for_each(Connection::forget);
    let left = all.held();
    assert_eq!((all.open(0), left.by_origin.len(), left.ranks.len()), (1, 1, 1));
}

/// Of listeners that share connections, one that has no more than its part gives none of it up for another.
#[test]
fn a_listener_keeps_its_part_against_newcomers_of_another() {
    let all = Connections::new(2, 16, Evicts::Idle);
    let kept = 16 / (KEPT_PART * 2);
    let others: Vec<_> = (0..kept).map(|_| all.admit(1, peer("192.0.2.1")).unwrap()).collect();
    let own: Vec<_> = std::iter::from_fn(|| all.admit(0, peer("192.0.2.1"))).collect();
    assert_eq!(own.len(), 16 - kept);
    pass(&all, IDLE_MIN);
    assert!(all.admit(0, peer("192.0.2.2")).is_some());
    assert_eq!((evicted(&others), evicted(&own)), (vec![], vec![0]));
}

#[test]
fn few_connections_are_on_their_way_out_at_once() {
    let (all, held) = full(64, Evicts::Any);
    let newcomers = |from: u8| {
        let admitted = |last: &u8| all.admit(0, peer(&format!("192.0.2.{last}"))).is_some();
        (from..from + 20).filter(admitted).count()
    };
    assert_eq!(newcomers(10), 64 / LEAVING_PART);
    let leaving = evicted(&held);
    leaving.iter().for_each(|index| held[*index].forget());
    assert_eq!(newcomers(40), 64 / LEAVING_PART);
}

#[test]
fn an_evicted_connection_drains_alone() {
    let (all, held) = full(4, Evicts::Any);
    let drain = crate::drain::Drain::new();
    let parts: Vec<_> = held.iter().map(|one| one.draining(&drain.watch())).collect();
    assert!(all.admit(0, peer("192.0.2.2")).is_some());
    let draining = |all: &[Draining]| all.iter().filter(|part| part.has_started()).count();
    assert_eq!((draining(&parts), drain.watch().has_started()), (1, false));
    drain.start();
    assert_eq!(draining(&parts), 4);
}
