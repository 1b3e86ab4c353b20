//! Selects a server certificate by SNI (RFC 6066 §3).

use std::sync::Arc;

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tollgate_core::route::HostPattern;

use super::managed::ManagedCert;
use super::pem::Identity;
use super::san;

/// The names of the presented certificate, and those of all certificates.
pub(crate) type Hosts = (Arc<[HostPattern]>, Arc<[HostPattern]>);

/// A listener's certificates.
#[derive(Debug)]
pub(crate) struct SniResolver {
    /// The certificates from files; the first is the default.
    files: Vec<Arc<NamedCert>>,
    /// The names of these.
    names: Arc<[HostPattern]>,
    /// Wins for its hosts once it is issued, and is the default if there are no files.
    managed: Option<ManagedCert>,
}

#[derive(Debug)]
pub(super) struct NamedCert {
    identity: Identity,
    names: Arc<[HostPattern]>,
}

impl NamedCert {
    pub(super) fn new(identity: Identity) -> Self {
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
    pub(super) fn new(files: Vec<Identity>, managed: Option<ManagedCert>) -> Self {
        let files: Vec<_> = files.into_iter().map(NamedCert::new).map(Arc::new).collect();
        let names = files.iter().flat_map(|named| &*named.names).cloned().collect();
        Self { files, names, managed }
    }

    /// `None` until the managed certificate is issued, if there is no other.
    fn select(&self, name: Option<&str>) -> Option<Arc<NamedCert>> {
        let name = name.map(str::to_ascii_lowercase).unwrap_or_default();
        let managed = self.managed.as_ref().map(ManagedCert::current);
        let managed = managed.as_deref().map_or(&[][..], Vec::as_slice);
        let exact = managed.iter().chain(&self.files).find(|named| named.matches_exactly(&name));
        let matching = exact.or_else(|| self.files.iter().find(|named| named.matches(&name)));
        matching.or(self.files.first()).or(managed.first()).cloned()
    }

    pub(super) fn has_certificate(&self) -> bool {
        self.select(None).is_some()
    }

    /// The hosts of the certificate selected for `name`; `None` if there is only one.
    pub(super) fn names(&self, name: Option<&str>) -> Option<Hosts> {
        let managed = self.managed.as_ref().map(ManagedCert::current);
        let managed = managed.as_deref().map_or(&[][..], Vec::as_slice);
        let all = match (managed, self.files.len()) {
            ([], ..=1) | (_, 0) => return None,
            ([], _) => Arc::clone(&self.names),
            _ => {
                self.names.iter().chain(managed.iter().flat_map(|it| &*it.names)).cloned().collect()
            }
        };
        Some((Arc::clone(&self.select(name)?.names), all))
    }
}

impl ResolvesServerCert for SniResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.select(hello.server_name())?.identity))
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
    fn earlier_managed_certificate_serves_the_rest() {
        let all = vec![identity(&["a"]), identity(&["a", "b"])];
        let managed = ManagedCert::default();
        managed.install(all.clone());
        let resolver = SniResolver::new(Vec::new(), Some(managed));
        for (name, index) in [("a", 0), ("b", 1), ("c", 0)] {
            assert!(Arc::ptr_eq(&resolver.select(Some(name)).unwrap().identity, &all[index]));
        }
    }

    #[test]
    fn selects_by_sni_or_falls_back() {
        let all = [identity(&["a.test"]), identity(&["*.b.test"]), identity(&["x.b.test"])];
        assert!(SniResolver::new(all[..1].to_vec(), None).names(None).is_none());
        let resolver = SniResolver::new(all.to_vec(), None);
        for (name, presented) in [
            (None, 0),
            (Some("a.test"), 0),
            (Some("A.test"), 0),
            (Some("c.test"), 0),
            (Some("y.b.test"), 1),
            (Some("y.z.b.test"), 0),
            (Some("x.b.test"), 2),
        ] {
            assert!(
                Arc::ptr_eq(&resolver.select(name).unwrap().identity, &all[presented]),
                "{name:?}"
            );
        }
        let (presented, every) = resolver.names(Some("y.b.test")).unwrap();
        assert!(presented.len() == 1 && every.len() == 3);
    }
}
