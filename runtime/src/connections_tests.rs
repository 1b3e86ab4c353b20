//! Tests of admission and eviction on a full listener.

use super::*;
use crate::drain::DrainSignal;

fn peer(address: &str) -> Peer {
    Peer::Address((address.parse::<IpAddr>().unwrap(), 9).into())
}

/// A full listener whose connections all come from one address.
fn full(max: usize, eviction: EvictionPolicy) -> (Arc<Connections>, Vec<Connection>) {
    let all = Connections::new(1, max, eviction);
    let conns = (0..max).map(|_| all.admit(0, peer("192.0.2.1")).unwrap()).collect();
    (all, conns)
}

fn advance(all: &Connections, seconds: u32) {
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
    for (all, for_idle, for_any) in [
        (vec![busy, fresh, idle, older], Some(3), Some(3)),
        (vec![idle, idle], Some(0), Some(0)),
        (vec![idle, unused, unused, fresh], Some(1), Some(1)),
        (vec![busy, fresh], None, Some(1)),
        (vec![busy], None, Some(0)),
        (vec![], None, None),
    ] {
        let chosen = |eviction| longest_idle(all.iter().copied().enumerate(), eviction);
        assert_eq!(
            (chosen(EvictionPolicy::Idle), chosen(EvictionPolicy::Any)),
            (for_idle, for_any),
            "{all:?}"
        );
    }
}

#[test]
fn newcomer_evicts_an_idle_connection() {
    let (all, conns) = full(4, EvictionPolicy::Idle);
    advance(&all, IDLE_MIN);
    // Active connections stay: one just used, one with a request in flight.
    conns[0].touch();
    let _in_use = conns[1].start_request();
    let newcomer = all.admit(0, peer("192.0.2.2"));
    assert!(newcomer.is_some());
    assert_eq!((evicted(&conns), all.open(0)), (vec![2], 4));
    // The address with the most gets no more.
    assert!(all.admit(0, peer("192.0.2.1")).is_none());
    assert_eq!(evicted(&conns), [2]);
    conns[2].release();
    assert_eq!(all.open(0), 4, "it was counted out before");
    newcomer.unwrap().release();
    assert_eq!(all.open(0), 3);
}

#[test]
fn busy_connection_eviction_depends_on_policy() {
    for (eviction, is_admitted) in [(EvictionPolicy::Idle, false), (EvictionPolicy::Any, true)] {
        let (all, conns) = full(4, eviction);
        let _in_use: Vec<_> = conns.iter().map(Connection::start_request).collect();
        advance(&all, 100);
        assert_eq!(all.admit(0, peer("192.0.2.2")).is_some(), is_admitted, "{eviction:?}");
    }
}

/// Except under the policy for operators, where a probe always gets in.
#[test]
fn equal_clients_never_evict_each_other() {
    for (eviction, gets_one) in [(EvictionPolicy::Idle, false), (EvictionPolicy::Any, true)] {
        let all = Connections::new(1, 4, eviction);
        let peers = (0..4_u8).map(|last| peer(&format!("192.0.2.{last}")));
        let conns: Vec<_> = peers.map(|peer| all.admit(0, peer).unwrap()).collect();
        advance(&all, 100);
        assert_eq!(all.admit(0, peer("192.0.2.9")).is_some(), gets_one, "{eviction:?}");
        evicted(&conns).iter().for_each(|index| conns[*index].release());
        let further = if gets_one { "192.0.2.9" } else { "192.0.2.8" };
        assert!(all.admit(0, peer(further)).is_none(), "{eviction:?}");
    }
}

#[test]
fn subscriber_addresses_share_one_origin() {
    for (one, other, is_same) in [
        ("2001:db8:0:1::1", "2001:db8:0:1:ffff::2", true),
        ("2001:db8:0:1::1", "2001:db8:0:2::1", false),
        ("::ffff:192.0.2.1", "192.0.2.1", true),
        ("192.0.2.1", "192.0.2.2", false),
    ] {
        assert_eq!(
            Origin::from_peer(peer(one)) == Origin::from_peer(peer(other)),
            is_same,
            "{one} {other}"
        );
    }
}

#[test]
fn busy_address_leaves_room_for_others() {
    for is_behind_proxy in [false, true] {
        let all = Connections::new(1, 80, EvictionPolicy::Idle);
        let open = |address| match is_behind_proxy {
            true => all.admit(0, peer("192.0.2.1")).filter(|conn| {
                let is_within = conn.set_peer(peer(address));
                if !is_within {
                    conn.release();
                }
                is_within
            }),
            false => all.admit(0, peer(address)),
        };
        let greedy: Vec<_> = std::iter::from_fn(|| open("198.51.100.1")).collect();
        let other: Vec<_> = std::iter::from_fn(|| open("198.51.100.2")).collect();
        assert_eq!([greedy.len(), other.len()], [70, 7]);
    }
}

/// With the PROXY protocol, clients are counted instead of the proxy.
#[test]
fn clients_behind_a_proxy_count_separately() {
    let (all, conns) = full(4, EvictionPolicy::Idle);
    assert!(conns[..3].iter().all(|one| one.set_peer(peer("198.51.100.1"))));
    assert!(conns[3].set_peer(peer("198.51.100.2")));
    advance(&all, IDLE_MIN);
    assert!(all.admit(0, peer("192.0.2.1")).is_some());
    assert_eq!(evicted(&conns), [0]);
    conns.iter().for_each(Connection::release);
    let left = all.table();
    assert_eq!((all.open(0), left.by_origin.len(), left.ranks.len()), (1, 1, 1));
}

/// A listener within its reservation loses no connection to another.
#[test]
fn listener_keeps_its_reserved_connections() {
    let all = Connections::new(2, 16, EvictionPolicy::Idle);
    let reserved = 16 / (RESERVED_DIVISOR * 2);
    let others: Vec<_> = (0..reserved).map(|_| all.admit(1, peer("192.0.2.1")).unwrap()).collect();
    let own: Vec<_> = std::iter::from_fn(|| all.admit(0, peer("192.0.2.1"))).collect();
    assert_eq!(own.len(), 16 - reserved - 2, "the address has its share");
    let _rest = ["192.0.2.3", "192.0.2.4"].map(|address| all.admit(0, peer(address)).unwrap());
    advance(&all, IDLE_MIN);
    assert!(all.admit(0, peer("192.0.2.2")).is_some());
    assert_eq!((evicted(&others), evicted(&own)), (vec![], vec![0]));
}

#[test]
fn concurrent_evictions_are_bounded() {
    let all = Connections::new(1, 64, EvictionPolicy::Any);
    let peers = (0..63).map(|last| peer(&format!("198.51.100.{last}")));
    let conns: Vec<_> = peers.filter_map(|peer| all.admit(0, peer)).collect();
    let newcomers = |from: u8| {
        let admitted = |last: &u8| all.admit(0, peer(&format!("192.0.2.{last}"))).is_some();
        (from..from + 20).filter(admitted).count()
    };
    assert_eq!(newcomers(10), 64 / CLOSING_DIVISOR);
    let closing = evicted(&conns);
    closing.iter().for_each(|index| conns[*index].release());
    assert_eq!(newcomers(40), 64 / CLOSING_DIVISOR);
}

#[test]
fn an_evicted_connection_drains_alone() {
    let (all, conns) = full(4, EvictionPolicy::Any);
    let drain = crate::drain::Drain::new();
    let parts: Vec<_> = conns.iter().map(|one| one.draining(&drain.watch())).collect();
    assert!(all.admit(0, peer("192.0.2.2")).is_some());
    let draining = |all: &[DrainSignal]| all.iter().filter(|part| part.has_started()).count();
    assert_eq!((draining(&parts), drain.watch().has_started()), (1, false));
    drain.start();
    assert_eq!(draining(&parts), 4);
}

#[test]
fn lone_address_gets_the_largest_share() {
    for (max, listeners) in [(224, 1), (224, 2), (1_124, 2), (4_096, 5)] {
        let all = Connections::new(listeners, max, EvictionPolicy::Idle);
        let admit = || all.admit(0, Peer::Address(([10, 0, 0, 1], 1).into()));
        let admitted = Vec::from_iter(std::iter::from_fn(admit));
        let promised = largest_share(max, listeners);
        assert!((promised..promised + max / 20).contains(&admitted.len()), "{max}, {listeners}");
    }
}
