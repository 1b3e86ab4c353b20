//! The form in which limits count an address.
//!
//! An IPv6 user owns a whole network, and has many ways to write each of its addresses. Otherwise
//! every request could get a fresh counter.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv6Addr};

use arrayvec::ArrayString;

use crate::entry::Entry;

/// The key of a named limit whose values are addresses.
pub const IP_KEY: &str = "ip";

/// The bits of an IPv6 address that belong to one user's network.
const IPV6_PREFIX: u32 = 64;

/// Room for the longest form, `ffff:ffff:ffff:ffff::/64`.
pub type CountedAddress = ArrayString<32>;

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
    // An IPv4 address has only one spelling, and routes pass networks.
    if entry.key == IP_KEY
        && value.contains(':')
        && !value.ends_with("/64")
        && let Ok(address) = value.parse()
    {
        respelled = counted(address);
        value = &respelled;
    }
    use_entry(Entry { key: entry.key, value })
}
