//! Matches subject alternative names of client certificates against an allowlist.

use std::fmt;

use tollgate_auth::{CertificateNames, NameKind};

/// Bytes of one name; no host name is longer, and no URI that names a workload.
const NAME_BYTES_MAX: usize = 2_048;

/// A subject alternative name, allowed or presented.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum San {
    /// A DNS name in lower case without a dot at its end; `*` may stand for its first label.
    Dns(String),
    /// A URI such as a SPIFFE ID, compared exactly.
    Uri(String),
}

impl San {
    /// Parses `text`: a URI if it has a scheme, else a DNS name.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > NAME_BYTES_MAX {
            return None;
        }
        if let Some((scheme, rest)) = text.split_once("://") {
            let is_scheme = scheme.starts_with(|c: char| c.is_ascii_alphabetic());
            let is_visible = text.bytes().all(|byte| byte.is_ascii_graphic());
            return (is_scheme && is_visible && !rest.is_empty()).then(|| Self::Uri(text.into()));
        }
        let name = text.to_ascii_lowercase();
        let labels = name.strip_prefix("*.").unwrap_or(&name);
        let is_label = |label: &str| {
            !label.is_empty()
                && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
        };
        // An address is no name, and would match none.
        let is_address = labels.split('.').all(|label| label.bytes().all(|b| b.is_ascii_digit()));
        (labels.split('.').all(is_label) && !is_address).then_some(Self::Dns(name))
    }

    /// Whether the names are equal, or either is a wildcard for the other.
    pub fn matches(&self, presented: &Self) -> bool {
        match (self, presented) {
            (Self::Dns(allowed), Self::Dns(presented)) => {
                allowed == presented || covers(presented, allowed) || covers(allowed, presented)
            }
            (Self::Uri(allowed), Self::Uri(presented)) => allowed == presented,
            _ => false,
        }
    }

    /// Whether the name has a wildcard.
    pub fn is_wildcard(&self) -> bool {
        matches!(self, Self::Dns(name) if name.starts_with('*'))
    }
}

impl fmt::Display for San {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dns(name) | Self::Uri(name) => f.write_str(name),
        }
    }
}

/// Whether any of the certificate's names is one of `allowed`.
pub(super) fn is_allowed(allowed: &[San], certificate: &[u8]) -> bool {
    names(certificate).iter().any(|name| allowed.iter().any(|one| one.matches(name)))
}

/// The certificate's DNS and URI subject alternative names.
pub(super) fn names(certificate: &[u8]) -> Vec<San> {
    let names = CertificateNames::from_der(certificate).unwrap_or_default();
    let names = names.iter().filter_map(|(kind, name)| match kind {
        NameKind::Dns => Some(San::Dns(kind.normalize(name).into())),
        NameKind::Uri => Some(San::Uri(name.into())),
        NameKind::Subject => None,
    });
    names.collect()
}

/// Whether `wildcard`, which is one if its first label is `*`, stands for `name` (RFC 6125 §6.4.3:
/// for exactly one label, the first).
fn covers(wildcard: &str, name: &str) -> bool {
    let Some(rest) = wildcard.strip_prefix("*.") else { return false };
    name.split_once('.')
        .is_some_and(|(first, tail)| !first.is_empty() && first != "*" && tail == rest)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, SanType};

    use super::*;

    fn certificate(names: Vec<SanType>) -> Vec<u8> {
        let mut params = CertificateParams::default();
        params.subject_alt_names = names;
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().to_vec()
    }

    fn dns(name: &str) -> SanType {
        SanType::DnsName(name.try_into().unwrap())
    }

    fn uri(name: &str) -> SanType {
        SanType::URI(name.try_into().unwrap())
    }

    #[test]
    fn matches_exactly_or_by_leading_wildcard() {
        for (allowed, presented, expected) in [
            ("envoy.infra", dns("envoy.infra"), true),
            ("Envoy.Infra", dns("eNVOY.iNFRA"), true),
            ("envoy.infra", dns("other.infra"), false),
            ("envoy.infra", dns("*.infra"), true),
            ("*.infra", dns("envoy.infra"), true),
            ("*.infra", dns("*.infra"), true),
            ("*.infra", dns("a.b.infra"), false),
            ("a.b.infra", dns("*.infra"), false),
            ("infra", dns("*.infra"), false),
            ("envoy.infra", dns("envoy.infra.evil"), false),
            ("spiffe://td/ns/a/sa/b", uri("spiffe://td/ns/a/sa/b"), true),
            ("spiffe://td/ns/a/sa/b", uri("spiffe://td/ns/a/sa/bb"), false),
            ("spiffe://td/ns/a/sa/b", uri("spiffe://TD/ns/a/sa/b"), false),
            ("envoy.infra", uri("spiffe://envoy.infra"), false),
            ("envoy.infra", SanType::Rfc822Name("envoy.infra".try_into().unwrap()), false),
        ] {
            let name = San::parse(allowed).unwrap();
            let found = is_allowed(&[name], &certificate(vec![presented.clone()]));
            assert_eq!(found, expected, "{allowed} and {presented:?}");
        }
    }

    #[test]
    fn any_matching_san_is_enough() {
        let allowed = [San::parse("a.b").unwrap(), San::parse("spiffe://t/x").unwrap()];
        assert!(is_allowed(&allowed, &certificate(vec![dns("no.no"), uri("spiffe://t/x")])));
        assert!(!is_allowed(&allowed, &certificate(vec![])));
        assert!(!is_allowed(&allowed, b"no certificate"));
        assert!(!is_allowed(&[], &certificate(vec![dns("a.b")])));
    }

    #[test]
    fn malformed_names_are_refused() {
        for text in ["", "*", "a..b", "a b", "*.*.b", "a.*.b", "10.0.0.1", "://x", "x://", "a/b"] {
            assert_eq!(San::parse(text), None, "{text}");
        }
        assert_eq!(San::parse(&"a".repeat(NAME_BYTES_MAX + 1)), None);
    }
}
