//! The values of an accepted client certificate that upstreams can get.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::fingerprint::decode;
use super::{Fingerprint, XfccElement, XfccKey, subject};
use crate::{Identity, Proof};

/// A value of a client certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateField {
    /// The name that the provider trusts.
    Name,
    /// The SHA-256 fingerprint, in hexadecimal.
    Fingerprint,
    /// The subject (RFC 2253).
    Subject,
    /// The whole certificate: its DER in base64.
    Whole,
}

impl CertificateField {
    /// The value, if a certificate proved the identity and its proxy reported enough of it.
    pub(crate) fn read(self, identity: &Identity) -> Option<Cow<'_, str>> {
        let proof = identity.parts().find_map(|part| match &part.proof {
            Proof::Certificate(proof) => Some(proof),
            _ => None,
        })?;
        let (name, report) = proof.name_and_report();
        let text = match self {
            Self::Name => return Some(name.into()),
            Self::Fingerprint if proof.is_xfcc => Fingerprint::from_xfcc(report)?.to_string(),
            Self::Fingerprint => Fingerprint::parse(report)?.to_string(),
            Self::Subject | Self::Whole if proof.is_xfcc => {
                // The client may have written the other elements.
                let element = XfccElement::parse_last(report).ok()??;
                match element.all(XfccKey::Cert).next() {
                    Some(encoded) => self.parse(encoded)?,
                    None if self == Self::Subject => element.all(XfccKey::Subject).next()?.into(),
                    None => return None,
                }
            }
            Self::Subject | Self::Whole => self.parse(report)?,
        };
        Some(text.into())
    }

    fn parse(self, encoded: &str) -> Option<String> {
        let der = decode(encoded)?;
        // A bare fingerprint is valid base64 too.
        let (_, parsed) = X509Certificate::from_der(&der).ok()?;
        if self == Self::Subject {
            subject::format(parsed.subject())
        } else {
            Some(encode_certificate(&der))
        }
    }
}

impl Identity {
    /// Whether a certificate has proved it, and has expired. `of_connection` is the end of the
    /// connection's certificate, of which the proof may have only a fingerprint.
    pub fn has_expired_certificate(&self, of_connection: Option<Wall>, now: Wall) -> bool {
        self.parts().any(|part| {
            let Proof::Certificate(proof) = &part.proof else { return false };
            let end = match CertificateField::Whole.read(part) {
                Some(encoded) => certificate_expiry(&encoded),
                // The connection's certificate is then that of a proxy.
                None if proof.is_in_header => None,
                None => of_connection,
            };
            end.is_some_and(|end| end <= now)
        })
    }
}

/// The time from which a certificate, in base64 or PEM, is expired.
pub fn certificate_expiry(encoded: &str) -> Option<Wall> {
    let der = decode(encoded)?;
    let (_, parsed) = X509Certificate::from_der(&der).ok()?;
    // It is valid up to and including this second (RFC 5280 §4.1.2.5).
    let last = u64::try_from(parsed.validity().not_after.timestamp()).ok()?;
    Some(Wall::from_nanos(last.saturating_add(1).saturating_mul(NANOS_PER_SECOND)))
}

/// A certificate's DER in base64, which [`Fingerprint::parse`] reads.
pub fn encode_certificate(der: &[u8]) -> String {
    STANDARD.encode(der)
}
