//! The form in which limits count an address.
//!
//! An IPv6 user owns a whole network, and has many ways to write each of its addresses. Otherwise
//! every request could get a fresh counter.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use arrayvec::ArrayString;

use crate::entry::Entry;

/// The key of a named limit whose values are addresses.
pub const IP_KEY: &str = "ip";

/// The bits of an IPv6 address that belong to one user's network.
const IPV6_PREFIX: u32 = 64;

/// Room for the longest form, `ffff:ffff:ffff:ffff::/64`.
pub type CountedAddress = ArrayString<32>;

/// Parses an address as proxies and frameworks write it: a port is optional, and so are the brackets
/// and the zone of an IPv6 address.
pub fn parse_address(text: &str) -> Option<IpAddr> {
    let text = text.trim_matches('"');
    let plain = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let bare = || plain.parse::<IpAddr>().ok();
    let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
    let with_zone = || text.split_once('%')?.0.trim_start_matches('[').parse().map(IpAddr::V6).ok();
    bare().or_else(with_port).or_else(with_zone).map(|address| address.to_canonical())
}

/// An IPv4 address as it is, also if it was mapped to IPv6, and the network of an IPv6 address.
pub fn counted(address: IpAddr) -> CountedAddress {
    let mut text = CountedAddress::new();
    // Both forms fit.
    let _ = match address.to_canonical() {
        IpAddr::V4(address) => write!(text, "{address}"),
        IpAddr::V6(address) => {
            let mask = u128::MAX << (u128::BITS - IPV6_PREFIX);
            write!(text, "{}/{IPV6_PREFIX}", Ipv6Addr::from(address.to_bits() & mask))
        }
    };
    text
}

/// Gives `use_entry` an entry of a named limit as that limit counts it.
#[inline]
pub(crate) fn with_counted<R>(entry: Entry<'_>, use_entry: impl FnOnce(Entry<'_>) -> R) -> R {
    let respelled;
    let mut value = entry.value;
    // An IPv4 address without a port has only one spelling, and routes pass networks.
    if entry.key == IP_KEY
        && value.contains(':')
        && !value.ends_with("/64")
        && let Some(address) = parse_address(value)
    {
        respelled = counted(address);
        value = &respelled;
    }
    use_entry(Entry { key: entry.key, value })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_counts_alike() {
        for (value, expected) in [
            ("192.0.2.7:5001", "192.0.2.7"),
            ("::ffff:192.0.2.7", "192.0.2.7"),
            ("[2001:db8::1]", "2001:db8::/64"),
            ("[2001:DB8::2]:443", "2001:db8::/64"),
            ("2001:db8::1%eth0", "2001:db8::/64"),
            ("host:80", "host:80"),
        ] {
            with_counted(Entry { key: IP_KEY, value }, |entry| assert_eq!(entry.value, expected));
        }
    }
}
