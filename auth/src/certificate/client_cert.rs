//! `client-cert`: the client's certificate itself, as a byte sequence (RFC 9440 §2.2).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::CredentialError;
use crate::reasons;

/// The certificate's first URI, else its first DNS name. A subject is not used: every library
/// writes it differently.
pub(super) fn principal(value: &str) -> Result<String, CredentialError> {
    const MALFORMED: CredentialError = CredentialError::Malformed(reasons::CERTIFICATE_NOT_X509);

    let encoded = value.trim_matches(' ').strip_prefix(':').and_then(|rest| rest.strip_suffix(':'));
    let bytes = encoded.and_then(|encoded| STANDARD.decode(encoded).ok());
    let bytes = bytes.ok_or(CredentialError::Malformed(reasons::CERTIFICATE_NOT_BASE64))?;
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
    let name = uri.or(dns).ok_or(CredentialError::Refused(reasons::CERTIFICATE_WITHOUT_NAME))?;
    Ok(name.to_owned())
}
