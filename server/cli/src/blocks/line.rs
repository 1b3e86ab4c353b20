//! One line of a block list, in the formats in which lists are published.

use std::net::IpAddr;

use ipnet::{IpNet, Ipv4Subnets, Ipv6Subnets};
use serde_json::Value;
use tollgate_admin_api::networks::parse_network;

/// A line's entry, without its comment; `None` for a line that has none.
pub(super) fn entry(line: &str) -> Option<&str> {
    let line = line.trim_start_matches('\u{feff}').trim();
    if let Some(record) = json(line) {
        // The last line of Spamhaus's lists.
        return (record["type"] != "metadata").then_some(line);
    }
    // A name may contain these characters, as in `auth0|ann#2`.
    let end = if name(line).is_some() { line.find(" #") } else { line.find(['#', ';']) };
    let entry = line[..end.unwrap_or(line.len())].trim();
    let is_dshield_heading = entry.starts_with("Start\tEnd\t");
    (!entry.is_empty() && !is_dshield_heading).then_some(entry)
}

/// The user or client of an entry.
pub(super) fn name(entry: &str) -> Option<&str> {
    entry.strip_prefix("user:").or_else(|| entry.strip_prefix("client:")).map(str::trim)
}

/// The networks of an entry. Unknown columns are not ignored: they may change its meaning.
pub(super) fn networks(entry: &str) -> Option<Vec<IpNet>> {
    if name(entry).is_some() {
        return None;
    }
    if let Some(record) = json(entry) {
        return network(record["cidr"].as_str()?);
    }
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    let columns = match entry.split_whitespace().take(3).collect::<Vec<_>>()[..] {
        [only] => network(only),
        // IPsum counts the lists that have the address.
        [address, count] if is_number(count) => network(address),
        // DShield has the prefix length, and then its statistics.
        [first, last, length] => range(first, last).filter(
            |networks| matches!(networks[..], [one] if length.parse() == Ok(one.prefix_len())),
        ),
        _ => None,
    };
    columns.or_else(|| {
        let (first, last) = entry.rsplit_once('-')?;
        // PeerGuardian's format has a label before an IPv4 range.
        range(first, last).or_else(|| range(first.rsplit_once(':')?.1, last))
    })
}

fn json(line: &str) -> Option<Value> {
    line.starts_with('{').then(|| serde_json::from_str(line).ok())?
}

fn network(text: &str) -> Option<Vec<IpNet>> {
    let network = parse_network(text).or_else(|| {
        let (address, mask) = text.split_once('/')?;
        IpNet::with_netmask(IpAddr::V4(address.parse().ok()?), IpAddr::V4(mask.parse().ok()?)).ok()
    })?;
    Some(vec![network])
}

/// The fewest networks that have exactly these addresses.
fn range(first: &str, last: &str) -> Option<Vec<IpNet>> {
    match (address(first.trim())?, address(last.trim())?) {
        (IpAddr::V4(first), IpAddr::V4(last)) if first <= last => {
            Some(Ipv4Subnets::new(first, last, 0).map(IpNet::V4).collect())
        }
        (IpAddr::V6(first), IpAddr::V6(last)) if first <= last => {
            Some(Ipv6Subnets::new(first, last, 0).map(IpNet::V6).collect())
        }
        _ => None,
    }
}

/// Lists of ranges may pad all numbers to three digits. Other leading zeros may mean octal.
fn address(text: &str) -> Option<IpAddr> {
    if let Ok(address) = text.parse::<IpAddr>() {
        return Some(address.to_canonical());
    }
    let octets = text.split('.').map(|octet| octet.parse().ok().filter(|_| octet.len() == 3));
    let octets: Vec<u8> = octets.collect::<Option<_>>()?;
    <[u8; 4]>::try_from(octets).ok().map(IpAddr::from)
}
