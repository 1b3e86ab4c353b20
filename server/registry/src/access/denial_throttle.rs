//! Throttles the logging of refusals, per address and in total.
//!
//! A refused client can retry at once from any number of addresses, so both rates and the state are
//! bounded. The next line reports how many were suppressed.

use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_runtime::stream::Peer;

/// Hash slots for addresses; on a collision the later one wins.
const SLOTS: usize = 1_024;

/// After this an address starts afresh, so its first refusal tomorrow is logged too.
const SLOT_TTL: Duration = Duration::from_secs(10 * 60);

/// Lines of all addresses in one minute.
const LINES_PER_MINUTE: u32 = 100;

const MINUTE: Duration = Duration::from_secs(60);

/// The IPv6 prefix length; a client controls its whole prefix.
const IPV6_PREFIX: u32 = 56;

/// Counts refusals.
#[derive(Default)]
pub(super) struct DenialThrottle {
    seeds: RandomState,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Allocated at the first refusal.
    slots: Vec<Option<Slot>>,
    minute: Option<Monotonic>,
    lines: u32,
    /// Refusals suppressed since the last logged one.
    suppressed: u64,
}

/// The refusals of one address.
#[derive(Clone, Copy)]
struct Slot {
    network: Option<IpAddr>,
    since: Monotonic,
    count: u64,
}

/// The counts to log with a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DenialCounts {
    /// How many this address has had in the last minutes.
    pub(super) number: u64,
    /// How many were suppressed since the last line, from any address.
    pub(super) suppressed: u64,
}

impl DenialThrottle {
    /// Counts a refusal; `Some` if it is to be logged: an address's first, second, fourth, …
    pub(super) fn count(&self, source: Option<Peer>, now: Monotonic) -> Option<DenialCounts> {
        let network = source.and_then(network);
        // Far below usize.
        let at = (self.seeds.hash_one(network) % SLOTS as u64) as usize;
        let mut state = self.state.lock();
        if state.slots.is_empty() {
            state.slots = vec![None; SLOTS];
        }
        let new = Slot { network, since: now, count: 0 };
        let is_same = |slot: &Slot| slot.network == network && now.since(slot.since) < SLOT_TTL;
        let slot = state.slots.get_mut(at)?;
        let current = slot.filter(is_same).unwrap_or(new);
        let number = current.count.saturating_add(1);
        *slot = Some(Slot { count: number, ..current });
        if number.is_power_of_two() && state.admit_line(now) {
            return Some(DenialCounts {
                number,
                suppressed: std::mem::take(&mut state.suppressed),
            });
        }
        state.suppressed = state.suppressed.saturating_add(1);
        None
    }
}

impl State {
    fn admit_line(&mut self, now: Monotonic) -> bool {
        if self.minute.is_none_or(|minute| now.since(minute) >= MINUTE) {
            (self.minute, self.lines) = (Some(now), 0);
        }
        self.lines = self.lines.saturating_add(1);
        self.lines <= LINES_PER_MINUTE
    }
}

/// The network under which an address is counted.
fn network(source: Peer) -> Option<IpAddr> {
    let Peer::Address(address) = source else { return None };
    Some(match address.ip().to_canonical() {
        IpAddr::V6(address) => {
            let mask = u128::MAX << (u128::BITS - IPV6_PREFIX);
            Ipv6Addr::from(address.to_bits() & mask).into()
        }
        address => address,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::from_nanos(seconds * 1_000_000_000)
    }

    fn peer(address: &str) -> Option<Peer> {
        Some(Peer::Address(address.parse().unwrap()))
    }

    #[test]
    fn flood_hides_no_other_address() {
        let denials = DenialThrottle::default();
        // Its network, from many ports and addresses.
        let flood = |number| peer(&format!("[2001:db8::{:x}]:{number}", number % 7_000));
        let counts = (1..=1_000).filter_map(|number| denials.count(flood(number), at(0)));
        assert_eq!(counts.count(), 10);
        let other = denials.count(peer("192.0.2.1:7"), at(1));
        assert_eq!(other, Some(DenialCounts { number: 1, suppressed: 1_000 - 512 }));
        // The next day it is logged again.
        let again = denials.count(flood(1), at(86_400)).map(|counts| counts.number);
        assert_eq!(again, Some(1));
    }

    #[test]
    fn total_lines_are_bounded_and_counted() {
        let denials = DenialThrottle::default();
        let flood = |number: u32| {
            let address = std::net::Ipv4Addr::from(number);
            Some(Peer::Address((address, 1).into()))
        };
        let lines = (0..10_000).filter_map(|number| denials.count(flood(number), at(0)));
        assert_eq!(lines.count(), 100);
        let next = denials.count(peer("192.0.2.1:7"), at(60)).map(|counts| counts.suppressed);
        assert_eq!(next, Some(9_900));
        assert_eq!(denials.state.lock().slots.len(), SLOTS);
    }
}
