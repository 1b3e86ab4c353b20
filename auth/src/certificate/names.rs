//! The names of a certificate, for every listener, provider and way in. Nothing is verified here.

use std::borrow::Cow;

use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::fingerprint::{decode, is_xfcc};
use super::{Fingerprint, HEADER_BYTES_MAX, NAME_BYTES_MAX, XfccElement, XfccKey, subject};

/// Most names examined per certificate; no legitimate one has more.
const NAMES_MAX: usize = 100;

/// Bytes of the names that an edge reports with each request.
const REPORTED_BYTES_MAX: usize = 8 << 10;

/// A kind of name, in Envoy's order of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameKind {
    /// A URI such as a SPIFFE ID.
    Uri,
    /// A DNS name.
    Dns,
    /// A subject (RFC 2253).
    Subject,
}

impl NameKind {
    /// The kind that a text has by its form.
    pub(crate) fn of(name: &str) -> Self {
        match name.bytes().find(|byte| matches!(byte, b':' | b'=')) {
            Some(b':') => Self::Uri,
            Some(_) => Self::Subject,
            None => Self::Dns,
        }
    }

    /// The spelling in which names are compared: DNS ignores case and a dot at the end.
    pub fn normalize(self, name: &str) -> Cow<'_, str> {
        match self {
            Self::Dns => name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase().into(),
            Self::Uri | Self::Subject => name.into(),
        }
    }

    const fn xfcc_key(self) -> XfccKey {
        match self {
            Self::Uri => XfccKey::Uri,
            Self::Dns => XfccKey::Dns,
            Self::Subject => XfccKey::Subject,
        }
    }
}

/// A certificate's URIs and DNS names, or else its subject. A CA that checks the former often
/// copies the subject from the request, so the subject does not count beside them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateNames(Vec<(NameKind, String)>);

impl CertificateNames {
    /// The names of a certificate in DER; `None` if it is malformed.
    pub fn from_der(der: &[u8]) -> Option<Self> {
        let ([], certificate) = X509Certificate::from_der(der).ok()? else { return None };
        let extension = certificate.subject_alternative_name().ok()?;
        let all = extension.map_or(&[][..], |names| &names.value.general_names);
        let names = all.iter().filter_map(|name| match name {
            GeneralName::URI(uri) => Some((NameKind::Uri, *uri)),
            GeneralName::DNSName(dns) => Some((NameKind::Dns, *dns)),
            _ => None,
        });
        Some(Self::new(names, || subject::format(certificate.subject())))
    }

    /// The names in any form that [`Fingerprint::parse`] reads; none in a bare fingerprint.
    pub fn parse(text: &str) -> Self {
        let names = match text.trim() {
            text if text.len() > HEADER_BYTES_MAX => None,
            text if is_xfcc(text) => {
                XfccElement::parse_last(text).ok().flatten().as_ref().map(Self::from_xfcc)
            }
            text => decode(text).and_then(|der| Self::from_der(&der)),
        };
        names.unwrap_or_default()
    }

    pub(super) fn from_xfcc(element: &XfccElement<'_>) -> Self {
        if let Some(der) = element.all(XfccKey::Cert).next().and_then(decode)
            && let Some(names) = Self::from_der(&der)
        {
            return names;
        }
        let of_kind = |kind: NameKind| element.all(kind.xfcc_key()).map(move |name| (kind, name));
        let subject = || element.all(XfccKey::Subject).next().map(str::to_owned);
        Self::new(of_kind(NameKind::Uri).chain(of_kind(NameKind::Dns)), subject)
    }

    fn new<'a>(
        alternative: impl Iterator<Item = (NameKind, &'a str)>,
        subject: impl FnOnce() -> Option<String>,
    ) -> Self {
        let present = alternative.filter(|(_, name)| !name.is_empty()).take(NAMES_MAX);
        let mut names: Vec<_> = present.map(|(kind, name)| (kind, name.to_owned())).collect();
        if names.is_empty() {
            names.extend(subject().map(|subject| (NameKind::Subject, subject)));
        }
        names.retain(|(_, name)| (1..=NAME_BYTES_MAX).contains(&name.len()));
        Self(names)
    }

    /// The names in the certificate's order.
    pub fn iter(&self) -> impl Iterator<Item = (NameKind, &str)> {
        self.0.iter().map(|(kind, name)| (*kind, &**name))
    }

    /// The principal that the edge reports. It is the first name of any kind, because the counters
    /// and blocks of a certificate with several trusted names are stored under that one.
    pub fn edge_principal(&self) -> Option<Cow<'_, str>> {
        self.genuine().next().map(|(kind, name)| kind.normalize(name))
    }

    /// The certificate as the edge reports it, in a form that [`Self::parse`] reads.
    pub fn report(&self, fingerprint: Fingerprint) -> String {
        if self.0.len() <= 1 {
            return fingerprint.to_string();
        }
        let mut pairs = vec![(XfccKey::Hash, fingerprint.to_string().into())];
        let mut bytes = 0;
        for name in self.by_preference() {
            bytes += name.len();
            if bytes <= REPORTED_BYTES_MAX {
                pairs.push((NameKind::of(name).xfcc_key(), name.into()));
            }
        }
        XfccElement::new(pairs).to_string()
    }

    /// Whether the certificate has this name only as another kind, such as a URI as a DNS name.
    pub(super) fn poses_as(&self, name: &str) -> bool {
        self.iter().any(|(_, own)| own == name) && self.genuine().all(|(_, own)| own != name)
    }

    fn genuine(&self) -> impl Iterator<Item = (NameKind, &str)> {
        self.iter().filter(|(kind, name)| NameKind::of(name) == *kind)
    }

    /// The principal by Envoy's rule.
    pub(super) fn principal(&self) -> Option<&str> {
        self.genuine().min_by_key(|(kind, _)| *kind).map(|(_, name)| name)
    }

    /// The names, URIs first.
    pub(crate) fn by_preference(&self) -> impl Iterator<Item = &str> {
        let mut names: Vec<_> = self.genuine().collect();
        names.sort_by_key(|(kind, _)| *kind);
        names.into_iter().map(|(_, name)| name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_another_kind_is_no_principal() {
        let names = CertificateNames::new([(NameKind::Dns, "spiffe://a/b")].into_iter(), || None);
        assert!(names.edge_principal().is_none() && names.principal().is_none());
        assert!(names.poses_as("spiffe://a/b"));
    }
}
