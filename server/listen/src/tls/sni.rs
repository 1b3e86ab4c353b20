//! Selects a server certificate by SNI (RFC 6066 §3).

use std::sync::Arc;

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tollgate_core::route::HostPattern;

use super::pem::Identity;
use super::san;

/// The names of the presented certificate, and those of all certificates.
pub(crate) type Hosts = (Arc<[HostPattern]>, Arc<[HostPattern]>);

/// A listener's certificates.
#[derive(Debug)]
pub(crate) struct SniResolver {
    /// The default certificate.
    first: NamedCert,
    others: Vec<NamedCert>,
    /// The names of all.
    names: Arc<[HostPattern]>,
}

#[derive(Debug)]
struct NamedCert {
    identity: Identity,
    names: Arc<[HostPattern]>,
}

impl NamedCert {
    fn new(identity: Identity) -> Self {
        let names =
            identity.cert.first().map(|presented| san::names(presented)).unwrap_or_default();
        let names = names.iter().filter_map(|name| HostPattern::parse(&name.to_string()));
        Self { names: names.collect(), identity }
    }

    fn matches(&self, name: &str) -> bool {
        // A wildcard of a certificate stands for one label (RFC 6125 §6.4.3).
        let is_one_below =
            |below: &str| name.strip_suffix(below).is_some_and(|it| !it.contains('.'));
        self.names.iter().any(|pattern| match pattern {
            HostPattern::Exact(host) => **host == *name,
            HostPattern::Suffix(below) => pattern.matches(name) && is_one_below(below),
        })
    }

    fn matches_exactly(&self, name: &str) -> bool {
        self.names.iter().any(|host| matches!(host, HostPattern::Exact(host) if **host == *name))
    }
}

impl SniResolver {
    pub(super) fn new(first: Identity) -> Self {
        let first = NamedCert::new(first);
        Self { names: Arc::clone(&first.names), first, others: Vec::new() }
    }

    pub(super) fn add(&mut self, other: Identity) {
        let other = NamedCert::new(other);
        self.names = self.names.iter().chain(&*other.names).cloned().collect();
        self.others.push(other);
    }

    fn select(&self, name: Option<&str>) -> &NamedCert {
        let name = name.map(str::to_ascii_lowercase).unwrap_or_default();
        let all = || std::iter::once(&self.first).chain(&self.others);
        let exact = all().find(|named| named.matches_exactly(&name));
        exact.or_else(|| all().find(|named| named.matches(&name))).unwrap_or(&self.first)
    }

    /// The hosts of the certificate selected for `name`; `None` if there is only one.
    pub(super) fn names(&self, name: Option<&str>) -> Option<Hosts> {
        let has_others = !self.others.is_empty();
        has_others.then(|| (Arc::clone(&self.select(name).names), Arc::clone(&self.names)))
    }
}

impl ResolvesServerCert for SniResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.select(hello.server_name()).identity))
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertifiedKey as Made, generate_simple_self_signed};
    use rustls::pki_types::PrivateKeyDer;

    use super::*;
    use crate::tls::pem::provider;

    fn identity(names: &[&str]) -> Identity {
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let Made { cert, signing_key } = generate_simple_self_signed(names).unwrap();
        let key = PrivateKeyDer::try_from(signing_key.serialize_der()).unwrap();
        Arc::new(CertifiedKey::from_der(vec![cert.der().clone()], key, &provider()).unwrap())
    }

    #[test]
    fn selects_by_sni_or_falls_back() {
        let all = [identity(&["a.test"]), identity(&["*.b.test"]), identity(&["x.b.test"])];
        let mut resolver = SniResolver::new(Arc::clone(&all[0]));
        assert!(resolver.names(None).is_none());
        all[1..].iter().for_each(|other| resolver.add(Arc::clone(other)));
        for (name, presented) in [
            (None, 0),
            (Some("a.test"), 0),
            (Some("A.test"), 0),
            (Some("c.test"), 0),
            (Some("y.b.test"), 1),
            (Some("y.z.b.test"), 0),
            (Some("x.b.test"), 2),
        ] {
            assert!(Arc::ptr_eq(&resolver.select(name).identity, &all[presented]), "{name:?}");
        }
        let (presented, every) = resolver.names(Some("y.b.test")).unwrap();
        assert!(presented.len() == 1 && every.len() == 3);
    }
}
