//! `client-cert`: the client's certificate itself, as a byte sequence (RFC 9440 §2.2).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::CredentialError;

/// The certificate's first URI, else its first DNS name. A subject is not used: every library
/// writes it differently.
pub(super) fn principal(value: &str) -> Result<String, CredentialError> {
    // Error: `Client-Cert` is not a valid X.509 certificate.
    const MALFORMED: CredentialError = CredentialError::Malformed("certificate_not_x509");

    let encoded = value.trim_matches(' ').strip_prefix(':').and_then(|rest| rest.strip_suffix(':'));
    let bytes = encoded.and_then(|encoded| STANDARD.decode(encoded).ok());
    // Error: `Client-Cert` is not base64 between colons (RFC 9440).
    let bytes = bytes.ok_or(CredentialError::Malformed("certificate_not_base64"))?;
    let (rest, certificate) = X509Certificate::from_der(&bytes).map_err(|_| MALFORMED)?;
    let names = certificate.subject_alternative_name().map_err(|_| MALFORMED)?;
    if !rest.is_empty() {
        return Err(MALFORMED);
    }
    let names = names.map_or(&[][..], |names| &names.value.general_names);
    let uri = names.iter().find_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    let dns = names.iter().find_map(|name| match name {
        GeneralName::DNSName(dns) => Some(*dns),
        _ => None,
    });
    // Error: The client certificate has no URI or DNS subject alternative name.
    let name = uri.or(dns).ok_or(CredentialError::Refused("certificate_without_name"))?;
    Ok(name.to_owned())
}
