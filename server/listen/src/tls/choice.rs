//! Which of several certificates a client is shown: the one for the name that it asks for (RFC 6066 §3).

use std::sync::Arc;

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tollgate_core::route::HostPattern;

use super::material::Identity;
use super::san;

/// The names of the certificate that a client was shown, and those of all.
pub(crate) type Hosts = (Arc<[HostPattern]>, Arc<[HostPattern]>);

/// A listener's certificates.
#[derive(Debug)]
pub(crate) struct Choice {
    /// For everybody else.
    first: Named,
    others: Vec<Named>,
    /// The names of all.
    names: Arc<[HostPattern]>,
}

#[derive(Debug)]
struct Named {
    identity: Identity,
    names: Arc<[HostPattern]>,
}

impl Named {
    fn new(identity: Identity) -> Self {
        let names = identity.cert.first().map(|shown| san::names(shown)).unwrap_or_default();
        let names = names.iter().filter_map(|name| HostPattern::parse(&name.to_string()));
        Self { names: names.collect(), identity }
    }

    fn has(&self, name: &str) -> bool {
        // A wildcard of a certificate stands for one label (RFC 6125 §6.4.3).
        let is_one_below =
            |below: &str| name.strip_suffix(below).is_some_and(|it| !it.contains('.'));
        self.names.iter().any(|pattern| match pattern {
            HostPattern::Exact(known) => **known == *name,
            HostPattern::Below(below) => pattern.fits(name) && is_one_below(below),
        })
    }

    fn is_exactly(&self, name: &str) -> bool {
        self.names
            .iter()
            .any(|known| matches!(known, HostPattern::Exact(known) if **known == *name))
    }
}

impl Choice {
    pub(super) fn new(first: Identity) -> Self {
        let first = Named::new(first);
        Self { names: Arc::clone(&first.names), first, others: Vec::new() }
    }

    pub(super) fn add(&mut self, other: Identity) {
        let other = Named::new(other);
        self.names = self.names.iter().chain(&*other.names).cloned().collect();
        self.others.push(other);
    }

    fn of(&self, name: Option<&str>) -> &Named {
        let name = name.map(str::to_ascii_lowercase).unwrap_or_default();
        let all = || std::iter::once(&self.first).chain(&self.others);
        let exact = all().find(|named| named.is_exactly(&name));
        exact.or_else(|| all().find(|named| named.has(&name))).unwrap_or(&self.first)
    }

    /// What the certificate is for that a client was shown which asked for `name`; nothing, if there is only one.
    pub(super) fn names(&self, name: Option<&str>) -> Option<Hosts> {
        let has_others = !self.others.is_empty();
        has_others.then(|| (Arc::clone(&self.of(name).names), Arc::clone(&self.names)))
    }
}

impl ResolvesServerCert for Choice {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.of(hello.server_name()).identity))
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertifiedKey as Made, generate_simple_self_signed};
    use rustls::pki_types::PrivateKeyDer;

    use super::*;
    use crate::tls::material::provider;

    fn identity(names: &[&str]) -> Identity {
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let Made { cert, signing_key } = generate_simple_self_signed(names).unwrap();
        let key = PrivateKeyDer::try_from(signing_key.serialize_der()).unwrap();
        Arc::new(CertifiedKey::from_der(vec![cert.der().clone()], key, &provider()).unwrap())
    }

    #[test]
    fn the_certificate_of_the_asked_name_is_shown_and_else_the_first() {
        let all = [identity(&["a.test"]), identity(&["*.b.test"]), identity(&["x.b.test"])];
        let mut choice = Choice::new(Arc::clone(&all[0]));
        assert!(choice.names(None).is_none());
        all[1..].iter().for_each(|other| choice.add(Arc::clone(other)));
        for (name, shown) in [
            (None, 0),
            (Some("a.test"), 0),
            (Some("A.test"), 0),
            (Some("c.test"), 0),
            (Some("y.b.test"), 1),
            (Some("y.z.b.test"), 0),
            (Some("x.b.test"), 2),
        ] {
            assert!(Arc::ptr_eq(&choice.of(name).identity, &all[shown]), "{name:?}");
        }
        let (shown, every) = choice.names(Some("y.b.test")).unwrap();
        assert!(shown.len() == 1 && every.len() == 3);
    }
}
