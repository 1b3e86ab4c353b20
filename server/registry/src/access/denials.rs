//! Which refusals have a line in the log: few of one address, and not many of all together.
//!
//! Whoever is refused can come back at once, from as many addresses as they like, so both are bounded,
//! and so is what is remembered. What gets no line is counted, and the next line says how many those were.

use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_runtime::stream::Peer;

/// Addresses that are counted apart. Of two in the same place the later one is remembered.
const PLACES: usize = 1_024;

/// From then on an address is new again: of what it does tomorrow, the first is logged, too.
const REMEMBERED: Duration = Duration::from_secs(10 * 60);

/// Lines of all addresses in one minute.
const LINES_A_MINUTE: u32 = 100;

const MINUTE: Duration = Duration::from_secs(60);

/// Bits of an IPv6 address that are its network's: whoever has one has all others of it.
const IPV6_PREFIX: u32 = 56;

/// Counts refusals.
#[derive(Default)]
pub(super) struct Denials {
    seeds: RandomState,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Empty until somebody is refused.
    places: Vec<Option<Place>>,
    minute: Option<Monotonic>,
    lines: u32,
    /// Refusals without a line since the last one with a line.
    suppressed: u64,
}

/// What one address did.
#[derive(Clone, Copy)]
struct Place {
    network: Option<IpAddr>,
    since: Monotonic,
    count: u64,
}

/// A refusal that has a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Logged {
    /// How many this address has had in the last minutes.
    pub(super) number: u64,
    /// How many had no line since the one before, whatever their address.
    pub(super) suppressed: u64,
}

impl Denials {
    /// Counts one; something if it is to have a line: the first of an address, the second, the fourth, …
    pub(super) fn count(&self, source: Option<Peer>, now: Monotonic) -> Option<Logged> {
        let network = source.and_then(network);
        // Far below usize.
        let at = (self.seeds.hash_one(network) % PLACES as u64) as usize;
        let mut state = self.state.lock();
        if state.places.is_empty() {
            state.places = vec![None; PLACES];
        }
        let new = Place { network, since: now, count: 0 };
        let is_same =
            |place: &Place| place.network == network && now.since(place.since) < REMEMBERED;
        let place = state.places.get_mut(at)?;
        let known = place.filter(is_same).unwrap_or(new);
        let number = known.count.saturating_add(1);
        *place = Some(Place { count: number, ..known });
        if number.is_power_of_two() && state.takes_line(now) {
            return Some(Logged { number, suppressed: std::mem::take(&mut state.suppressed) });
        }
        state.suppressed = state.suppressed.saturating_add(1);
        None
    }
}

impl State {
    fn takes_line(&mut self, now: Monotonic) -> bool {
        if self.minute.is_none_or(|minute| now.since(minute) >= MINUTE) {
            (self.minute, self.lines) = (Some(now), 0);
        }
        self.lines = self.lines.saturating_add(1);
        self.lines <= LINES_A_MINUTE
    }
}

/// Whom an address stands for.
fn network(source: Peer) -> Option<IpAddr> {
    let Peer::Address(address) = source else { return None };
    Some(match address.ip().to_canonical() {
        IpAddr::V6(address) => {
            let kept = u128::MAX << (u128::BITS - IPV6_PREFIX);
            Ipv6Addr::from(address.to_bits() & kept).into()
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
    fn a_flood_from_one_address_does_not_hide_another_one() {
        let denials = Denials::default();
        // Its network, from many ports and addresses.
        let flood = |number| peer(&format!("[2001:db8::{:x}]:{number}", number % 7_000));
        let logged = (1..=1_000).filter_map(|number| denials.count(flood(number), at(0)));
        assert_eq!(logged.count(), 10);
        let other = denials.count(peer("192.0.2.1:7"), at(1));
        assert_eq!(other, Some(Logged { number: 1, suppressed: 1_000 - 512 }));
        // The next day it is logged again.
        let again = denials.count(flood(1), at(86_400)).map(|logged| logged.number);
        assert_eq!(again, Some(1));
    }

    #[test]
    fn many_addresses_have_few_lines_and_are_all_counted() {
        let denials = Denials::default();
        let flood = |number: u32| {
            let address = std::net::Ipv4Addr::from(number);
            Some(Peer::Address((address, 1).into()))
        };
        let lines = (0..10_000).filter_map(|number| denials.count(flood(number), at(0)));
        assert_eq!(lines.count(), 100);
        let next = denials.count(peer("192.0.2.1:7"), at(60)).map(|logged| logged.suppressed);
        assert_eq!(next, Some(9_900));
        assert_eq!(denials.state.lock().places.len(), PLACES);
    }
}
