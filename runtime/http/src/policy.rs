//! Restricts the schemes and addresses that fetches may use.

use std::net::{IpAddr, Ipv4Addr};

use http::Uri;

use crate::error::FetchError;
use crate::public_address::is_public;

/// Where fetches may go. By default: over TLS, to public addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchPolicy {
    /// Allow plain HTTP, where an on-path attacker can replace the keys.
    pub insecure_http: bool,
    /// Allow non-public addresses, such as cluster and loopback ones.
    pub private_networks: bool,
}

impl FetchPolicy {
    /// Checks a URL as far as possible without resolving it.
    pub fn permits(self, url: &Uri) -> Result<(), FetchError> {
        match url.scheme_str() {
            Some("https") => {}
            Some("http") if self.insecure_http => {}
            Some("http") => {
                return Err(FetchError::Url(
                    "the JWKS or issuer URL must use `https://`, unless `keys.insecure_http` is \
                     true",
                ));
            }
            _ => return Err(FetchError::Url("the JWKS or issuer URL must start with `https://`")),
        }
        match url.authority() {
            Some(authority) if authority.as_str().contains('@') => Err(FetchError::Url(
                "the JWKS or issuer URL must not contain a user name or password",
            )),
            Some(authority) if !authority.host().is_empty() => Ok(()),
            _ => Err(FetchError::Url("the JWKS or issuer URL has no host")),
        }
    }

    /// The error of every fetch from `url`, if its host is an address that the policy excludes.
    pub fn address_error(self, url: &Uri) -> Option<FetchError> {
        let host = url.host()?.trim_matches(['[', ']']);
        let is_excluded = |error: &_| matches!(error, FetchError::Address(_));
        refuse_private(host).err().filter(is_excluded).filter(|_| !self.private_networks)
    }
}

/// Refuses private address literals. Only the proxy resolves names, so those are its
/// responsibility.
pub(super) fn refuse_private(host: &str) -> Result<(), FetchError> {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let last = host.rsplit('.').next().unwrap_or_default();
    match host.parse::<IpAddr>() {
        Ok(address) if is_public(address) => Ok(()),
        Ok(address) => Err(FetchError::Address(address)),
        Err(_) if last == "localhost" => Err(FetchError::Address(Ipv4Addr::LOCALHOST.into())),
        // `127.1` and `0x7f000001` are addresses for many resolvers; no name ends so.
        Err(_) if last.starts_with(|first: char| first.is_ascii_digit()) => {
            Err(FetchError::Url("the URL's host is an IP address in a non-standard notation"))
        }
        Err(_) => Ok(()),
    }
}
