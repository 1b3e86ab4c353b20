//! The SHA-256 fingerprint of a client certificate, from the forms in which proxies report it.
//!
//! The certificate is not validated: the TLS handshake has proved that the client holds its key,
//! and a bound token needs no more (RFC 8705 §6.2).

use std::fmt;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use tollgate_core::hex;

use super::{HEADER_BYTES_MAX, XfccElement, XfccKey};

/// The SHA-256 digest of a certificate's DER encoding. Displays in hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint([u8; SHA256_OUTPUT_LEN]);

impl Fingerprint {
    /// The fingerprint of a certificate in DER.
    pub fn from_der(der: &[u8]) -> Self {
        let mut bytes = [0; SHA256_OUTPUT_LEN];
        bytes.copy_from_slice(digest(&SHA256, der).as_ref());
        Self(bytes)
    }

    /// Reads a certificate in PEM or base64, which may be percent-encoded and followed by its chain;
    /// a fingerprint in hexadecimal; or a value of `x-forwarded-client-cert`.
    pub fn parse(text: &str) -> Option<Self> {
        let text = Some(text.trim()).filter(|text| text.len() <= HEADER_BYTES_MAX)?;
        if is_xfcc(text) {
            return Self::from_xfcc(text);
        }
        Self::from_hex(text).or_else(|| Self::from_certificate(text))
    }

    /// Reads the last element of `x-forwarded-client-cert`.
    pub(super) fn from_xfcc(text: &str) -> Option<Self> {
        let element = XfccElement::parse_last(text).ok()??;
        let hash = element.all(XfccKey::Hash).next().map(Self::from_hex);
        hash.unwrap_or_else(|| Self::from_certificate(element.all(XfccKey::Cert).next()?))
    }

    pub(crate) const fn as_bytes(&self) -> &[u8; SHA256_OUTPUT_LEN] {
        &self.0
    }

    fn from_certificate(text: &str) -> Option<Self> {
        decode(text).map(|der| Self::from_der(&der))
    }

    fn from_hex(text: &str) -> Option<Self> {
        hex::decode(text).map(Self)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

pub(super) fn is_xfcc(text: &str) -> bool {
    text.starts_with("By=") || text.starts_with("Hash=")
}

/// The DER of the first certificate in PEM or base64, which may be percent-encoded.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    let text = percent_decode_str(text).decode_utf8().ok()?;
    let encoded = match text.split_once("-----BEGIN CERTIFICATE-----") {
        Some((_, rest)) => rest.split_once("-----END")?.0,
        // RFC 9440 puts it between colons, and Traefik appends the chain with commas.
        None => text.split(',').next()?.trim().trim_matches(':'),
    };
    let der = STANDARD.decode(encoded.split_ascii_whitespace().collect::<String>()).ok()?;
    (!der.is_empty()).then_some(der)
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

    use super::*;

    #[test]
    fn every_proxy_format_gives_the_fingerprint() {
        let certificate = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap().cert;
        let expected = Fingerprint::from_der(certificate.der());
        let (pem, base64) = (certificate.pem(), STANDARD.encode(certificate.der()));
        let escaped = utf8_percent_encode(&pem, NON_ALPHANUMERIC).to_string();
        for text in [
            format!("{pem}-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"),
            format!("Hash={};URI=a,Hash={expected};Subject=\"CN=a,O=b\"", "0".repeat(64)),
            format!("By=spiffe://a/b;Cert=\"{escaped}\""),
            format!(":{base64}:"),
            format!("{base64},AAAA"),
            expected.to_string().to_uppercase(),
            escaped,
        ] {
            assert_eq!(Fingerprint::parse(&text), Some(expected), "{text}");
        }
        for text in ["", "::", "(null)", "Hash=00", &format!("Hash={expected},By=a")] {
            assert_eq!(Fingerprint::parse(text), None, "{text}");
        }
    }
}
