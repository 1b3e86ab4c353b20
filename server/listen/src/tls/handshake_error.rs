//! Describes handshake failures for operators, where rustls's messages are obscure.

use std::error::Error;
use std::io;

use rustls::AlertDescription as Alert;
use rustls::CertificateError;
use tollgate_trust::HandshakeError;

/// Finds the rustls error in an error chain.
pub fn find_tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(found) = error.downcast_ref::<rustls::Error>() {
            return Some(found);
        }
        if let Some(HandshakeError(found)) = error.downcast_ref() {
            return Some(found);
        }
        // An IO error's source skips the error that it wraps.
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        next = match inner {
            Some(inner) => Some(inner),
            None => error.source(),
        };
    }
    None
}

/// The peer's alert, if it refused our certificate or required one.
pub fn certificate_alert(error: &rustls::Error) -> Option<Alert> {
    let rustls::Error::AlertReceived(alert) = error else { return None };
    let is_about_us = matches!(
        alert,
        Alert::CertificateRequired
            | Alert::NoCertificate
            | Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateRevoked
            | Alert::CertificateExpired
            | Alert::CertificateUnknown
            | Alert::UnknownCA
            | Alert::AccessDenied
            // Signed by a different CA with the same name.
            | Alert::DecryptError
    );
    is_about_us.then_some(*alert)
}

/// Describes why a handshake failed.
pub fn describe_error(error: &io::Error) -> String {
    use rustls::Error;
    match find_tls_error(error) {
        Some(Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure)) => {
            "the peer's certificate has no subject alternative name listed in `client_sans`"
                .to_owned()
        }
        Some(Error::InvalidCertificate(CertificateError::Revoked)) => {
            "the peer's certificate is revoked by `client_crl`".to_owned()
        }
        Some(error) => match certificate_alert(error) {
            Some(alert) => format!("the peer rejected this node's certificate: {alert:?}"),
            None => HandshakeError(error.clone()).problem(),
        },
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use rustls::{Error, InvalidMessage};

    use super::*;

    #[test]
    fn handshake_errors_are_readable() {
        let describe =
            |error: Error| describe_error(&io::Error::new(io::ErrorKind::InvalidData, error));
        let unnamed = CertificateError::ApplicationVerificationFailure;
        assert!(describe(Error::InvalidCertificate(unnamed)).contains("client_sans"));
        let clear = Error::InvalidMessage(InvalidMessage::InvalidContentType);
        assert!(describe(clear).contains("TLS"));
        let other = Error::NoCertificatesPresented;
        assert_eq!(describe(other.clone()), other.to_string());
        for alert in [Alert::UnknownCA, Alert::DecryptError] {
            let text = describe(Error::AlertReceived(alert));
            assert!(
                text.contains("certificate") && text.ends_with(&format!("{alert:?}")),
                "{text}"
            );
        }
        assert_eq!(describe_error(&io::Error::other("gone")), "gone");
    }
}
