//! CEL functions for IP addresses and networks. Addresses are strings, like `request.source_ip`.

use std::net::IpAddr;

use cel::ExecutionError;
use cel::common::types::{CelInt, CelString};
use cel::common::value::CowVal;
use ipnet::IpNet;

use super::cel_env::{cel_bool, exactly};
use crate::trusted_proxy::{network_contains, parse_network};

type Arguments<'b, 'v> = Vec<CowVal<'b, 'v>>;
type Outcome<'b, 'v> = Result<CowVal<'b, 'v>, ExecutionError>;

/// `isIP(text)`.
pub(super) fn is_ip<'b, 'v>(arguments: Arguments<'b, 'v>) -> Outcome<'b, 'v> {
    let [text] = exactly(arguments)?;
    Ok(CowVal::Borrowed(cel_bool(address(&text).is_ok())))
}

/// `ip(text)`: the address in its canonical spelling.
pub(super) fn ip<'b, 'v>(arguments: Arguments<'b, 'v>) -> Outcome<'b, 'v> {
    let [text] = exactly(arguments)?;
    Ok(CowVal::owned(CelString::from(address(&text)?.to_string())))
}

/// `cidr(network).containsIP(address)`.
pub(super) fn contains_ip<'b, 'v>(arguments: Arguments<'b, 'v>) -> Outcome<'b, 'v> {
    let [network, text] = exactly(arguments)?;
    let network = parse_network(string(&network)).ok_or_else(invalid)?;
    Ok(CowVal::Borrowed(cel_bool(network_contains(&network, address(&text)?))))
}

/// `network(address, ipv4_bits, ipv6_bits)`: the address's network, such as `192.0.2.0/24`.
pub(super) fn network<'b, 'v>(arguments: Arguments<'b, 'v>) -> Outcome<'b, 'v> {
    let [text, v4, v6] = exactly(arguments)?;
    let address = address(&text)?;
    let bits = if address.is_ipv4() { v4 } else { v6 };
    let bits = bits.downcast_ref::<CelInt>().and_then(|bits| u8::try_from(*bits.inner()).ok());
    let network = bits.and_then(|bits| IpNet::new(address, bits).ok()).ok_or_else(invalid)?;
    Ok(CowVal::owned(CelString::from(network.trunc().to_string())))
}

fn address(value: &CowVal<'_, '_>) -> Result<IpAddr, ExecutionError> {
    string(value).parse::<IpAddr>().map(|address| address.to_canonical()).map_err(|_| invalid())
}

fn string<'a>(value: &'a CowVal<'_, '_>) -> &'a str {
    value.downcast_ref::<CelString<'_>>().map_or("", |text| text.inner())
}

fn invalid() -> ExecutionError {
    ExecutionError::function_error("ip", "invalid IP address or prefix length")
}
