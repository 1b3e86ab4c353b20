//! The address by which an anonymous caller is counted.

use std::fmt;
use std::net::IpAddr;

use tollgate_runtime::stream::subscriber_prefix;

/// An anonymous caller's source: an IPv4 address, or an IPv6 /64, which one subscriber owns
/// entirely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin(IpAddr);

impl From<IpAddr> for Origin {
    fn from(address: IpAddr) -> Self {
        Self(subscriber_prefix(address))
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            IpAddr::V4(address) => address.fmt(f),
            IpAddr::V6(network) => write!(f, "{network}/64"),
        }
    }
}
