//! Proxies whose headers are trusted.

use std::net::IpAddr;

use ipnet::{IpNet, Ipv4Net};

use crate::{AuthRequest, CertificateNames, NameKind};

/// Prefix length of IPv4-mapped IPv6 addresses.
const V4_MAPPED_PREFIX: u8 = 96;

/// A proxy trusted to describe its client in headers that any client could forge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrustedProxy {
    /// Any peer with an address in this network.
    Network(IpNet),
    /// Any peer with a certificate for this name.
    Principal(Box<str>),
}

impl TrustedProxy {
    /// An address (`10.0.0.1`), a network (`10.0.0.0/8`), or else the name of a certificate. `None`
    /// for empty text or an invalid network.
    pub fn parse(text: &str) -> Option<Self> {
        if let Some(network) = parse_network(text) {
            return Some(Self::Network(network));
        }
        let is_name = !text.is_empty() && (!text.contains('/') || text.contains("://"));
        is_name.then(|| Self::Principal(text.into()))
    }

    /// Whether the request came from this one.
    pub fn is_sender(&self, request: &AuthRequest<'_>) -> bool {
        match self {
            Self::Network(network) => {
                // The sender is the connection's peer, or stands in front of the trusted proxies.
                let mut senders = [request.trusted_peer, request.source].into_iter().flatten();
                senders.any(|sender| network_contains(network, sender))
            }
            Self::Principal(name) => {
                // Without a principal, nobody has verified the certificate.
                let Some(principal) = request.principal else { return false };
                if principal == &**name {
                    return true;
                }
                let kind = NameKind::of(name);
                let name = kind.normalize(name);
                let names = request.certificate.map(CertificateNames::parse).unwrap_or_default();
                names.by_preference().chain([principal]).any(|own| kind.normalize(own) == name)
            }
        }
    }
}

/// An address, or a network as `10.0.0.0/8`.
pub fn parse_network(text: &str) -> Option<IpNet> {
    let network = text.parse().ok().or_else(|| Some(text.parse::<IpAddr>().ok()?.into()))?;
    // An IPv4-mapped network (`::ffff:10.0.0.0/104`) is compared as IPv4.
    let mapped = match network {
        IpNet::V6(v6) if v6.prefix_len() >= V4_MAPPED_PREFIX => v6.addr().to_ipv4_mapped(),
        _ => None,
    };
    match mapped {
        Some(address) => {
            Ipv4Net::new(address, network.prefix_len() - V4_MAPPED_PREFIX).ok().map(Into::into)
        }
        None => Some(network),
    }
}

/// Whether an address belongs to a network, even if IPv4-mapped (`::ffff:10.0.0.1`).
pub fn network_contains(network: &IpNet, address: IpAddr) -> bool {
    network.contains(&address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request_from<'a>(source: &str, principal: Option<&'a str>) -> AuthRequest<'a> {
        AuthRequest {
            method: "GET",
            scheme: "",
            host: "",
            target: "/",
            headers: crate::Headers::default(),
            source: source.parse().ok(),
            trusted_peer: None,
            principal,
            certificate: None,
            context: Vec::new(),
            normalized: None,
            parameters: crate::ParsedOnce::default(),
        }
    }

    #[test]
    fn proxy_matches_by_address_or_principal() {
        let gateway = Some("spiffe://prod/gateway");
        for (proxy, source, principal, is_match) in [
            ("10.0.0.0/8", "10.1.2.3", None, true),
            ("10.0.0.0/8", "::ffff:10.1.2.3", None, true),
            ("10.0.0.0/8", "11.1.2.3", gateway, false),
            ("10.0.0.0/8", "", None, false),
            ("::ffff:10.0.0.0/104", "10.1.2.3", None, true),
            ("::ffff:10.0.0.0/104", "11.1.2.3", None, false),
            ("::ffff:10.1.2.3", "10.1.2.3", None, true),
            ("::1", "::1", None, true),
            ("spiffe://prod/gateway", "10.1.2.3", gateway, true),
            ("spiffe://prod/gate", "10.1.2.3", gateway, false),
        ] {
            let proxy = TrustedProxy::parse(proxy).unwrap();
            assert_eq!(
                proxy.is_sender(&request_from(source, principal)),
                is_match,
                "{proxy:?} {source}"
            );
        }
        assert_eq!(TrustedProxy::parse("10.0.0.0/33"), None);
        assert_eq!(TrustedProxy::parse(""), None);
    }
}
