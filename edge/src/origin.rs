//! Patterns for the `Origin` header, in the form in which browsers send it (RFC 6454 §6.2).

use std::net::Ipv6Addr;

/// An origin pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Every origin.
    Any,
    /// One origin: scheme, host, and port if it is not the scheme's default.
    Exact(Box<str>),
    /// A prefix and a suffix: `https://*.shop.example` matches `https://a.b.shop.example`.
    Wildcard(Box<str>, Box<str>),
}

impl Origin {
    /// Parses `*`, or `SCHEME://HOST[:PORT]` with at most one `*` in it.
    pub fn parse(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(Self::Any);
        }
        let text = text.to_ascii_lowercase();
        let (scheme, authority) = text.split_once("://")?;
        let is_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]*".contains(&byte);
        let is_scheme = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
        if scheme.is_empty() || !scheme.bytes().all(is_scheme) || !authority.bytes().all(is_host) {
            return None;
        }
        let text = serialize(scheme, authority);
        match text.split_once('*') {
            Some((_, suffix)) if suffix.contains('*') => None,
            Some((before, suffix)) => Some(Self::Wildcard(before.into(), suffix.into())),
            None if authority.is_empty() => None,
            None => Some(Self::Exact(text.into())),
        }
    }

    /// Whether the pattern matches hosts that anyone can register, as `https://*shop.example` does.
    pub fn is_unrestricted(&self) -> bool {
        match self {
            Self::Any => true,
            Self::Exact(_) => false,
            // After a colon, the wildcard stands for the port.
            Self::Wildcard(before, _) if before.ends_with(':') => false,
            Self::Wildcard(_, suffix) => {
                let host = suffix.split(':').next().unwrap_or_default().trim_end_matches('.');
                let domain = host.split_once('.').map_or("", |(_, domain)| domain);
                domain != "localhost" && !domain.contains('.')
            }
        }
    }

    /// Whether a browser can send the pattern's host and port.
    pub fn can_match(&self) -> bool {
        let Self::Exact(origin) = self else { return true };
        let (host, port) = split_port(origin.split_once("://").map_or("", |(_, rest)| rest));
        let is_name = !host.is_empty() && !host.contains([':', '[', ']']);
        (is_name || ipv6(host).is_some()) && port.is_none_or(|port| port.parse::<u16>().is_ok())
    }

    /// Whether the pattern matches an origin in lower case.
    pub(crate) fn matches(&self, origin: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Exact(one) => **one == *origin,
            Self::Wildcard(before, suffix) => {
                let middle = origin.strip_prefix(&**before);
                let middle = middle.and_then(|rest| rest.strip_suffix(&**suffix));
                // Any port includes the default port, which browsers omit.
                middle.is_some_and(|middle| !middle.is_empty())
                    || suffix.is_empty() && before.strip_suffix(':') == Some(origin)
            }
        }
    }
}

/// Writes an origin as browsers do: without the default port, and with a compressed IPv6 address.
fn serialize(scheme: &str, authority: &str) -> String {
    let (host, port) = split_port(authority);
    // Rust writes an IPv4-mapped address with dots, and browsers do not.
    let address = ipv6(host).filter(|address| address.to_ipv4_mapped().is_none());
    let host = address.map_or_else(|| host.to_owned(), |address| format!("[{address}]"));
    match (scheme, port, port.and_then(|port| port.parse::<u16>().ok())) {
        (_, None | Some(""), _) | ("http", _, Some(80)) | ("https", _, Some(443)) => {
            format!("{scheme}://{host}")
        }
        (_, _, Some(port)) => format!("{scheme}://{host}:{port}"),
        (_, Some(port), None) => format!("{scheme}://{host}:{port}"),
    }
}

fn split_port(authority: &str) -> (&str, Option<&str>) {
    let split = authority.rsplit_once(':').filter(|(_, port)| !port.contains(']'));
    split.map_or((authority, None), |(host, port)| (host, Some(port)))
}

fn ipv6(host: &str) -> Option<Ipv6Addr> {
    host.strip_prefix('[')?.strip_suffix(']')?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configured_origins_match_as_serialized() {
        for (configured, sent, expected) in [
            ("HTTPS://Shop.Example", "https://shop.example", true),
            ("https://shop.example:443", "https://shop.example", true),
            ("http://shop.example:80", "http://shop.example", true),
            ("http://shop.example:443", "http://shop.example", false),
            ("http://shop.example:08080", "http://shop.example:8080", true),
            ("https://*.shop.example:443", "https://a.shop.example", true),
            ("https://*.shop.example", "https://a.shop.example:8443", false),
            ("http://[0:0:0:0:0:0:0:1]:80", "http://[::1]", true),
            ("http://localhost:*", "http://localhost", true),
            ("http://localhost:*", "http://localhost:3000", true),
            ("http://localhost:*", "http://localhost.example", false),
            ("capacitor://localhost", "capacitor://localhost", true),
        ] {
            let origin = Origin::parse(configured).unwrap();
            assert!(origin.can_match(), "{configured}");
            assert_eq!(origin.matches(sent), expected, "{configured} {sent}");
        }
        for impossible in ["https://a:65536", "https://a:b", "https://::1", "https://:443"] {
            assert!(!Origin::parse(impossible).unwrap().can_match(), "{impossible}");
        }
    }
}
