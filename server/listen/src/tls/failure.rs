//! What a failed handshake was about, in an operator's words where the library's need its source.

use std::error::Error;
use std::io;

use rustls::AlertDescription as Alert;
use rustls::{CertificateError, InvalidMessage};

/// TLS's own error within another.
pub fn error_in<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(found) = error.downcast_ref::<rustls::Error>() {
            return Some(found);
        }
        // An IO error is not the parent of what it holds, but of that one's source.
        let held = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        if let Some(found) = held.and_then(|held| held.downcast_ref::<rustls::Error>()) {
            return Some(found);
        }
        next = match held {
            Some(held) => Some(held),
            None => error.source(),
        };
    }
    None
}

/// What the other side said, if it refuses this one's certificate or misses one.
pub fn refusal(error: &rustls::Error) -> Option<Alert> {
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
            // Of an authority that has only the name of the right one.
            | Alert::DecryptError
    );
    is_about_us.then_some(*alert)
}

/// What went wrong in a handshake.
pub fn words(error: &io::Error) -> String {
    use rustls::Error;
    match error_in(error) {
        Some(Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure)) => {
            "the peer's certificate has none of the names that are let in (client_sans)".to_owned()
        }
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "the peer does not speak TLS".to_owned()
        }
        Some(error) => match refusal(error) {
            Some(alert) => format!("the peer refuses this node's certificate: {alert:?}"),
            None => error.to_string(),
        },
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use rustls::Error;

    use super::*;

    #[test]
    fn a_failed_handshake_is_told_in_an_operator_s_words() {
        let told = |error: Error| words(&io::Error::new(io::ErrorKind::InvalidData, error));
        let unnamed = CertificateError::ApplicationVerificationFailure;
        assert!(told(Error::InvalidCertificate(unnamed)).contains("client_sans"));
        let clear = Error::InvalidMessage(InvalidMessage::InvalidContentType);
        assert_eq!(told(clear), "the peer does not speak TLS");
        assert_eq!(told(Error::NoCertificatesPresented), "peer sent no certificates");
        for alert in [Alert::UnknownCA, Alert::DecryptError] {
            let refused = format!("the peer refuses this node's certificate: {alert:?}");
            assert_eq!(told(Error::AlertReceived(alert)), refused);
        }
        assert_eq!(words(&io::Error::other("gone")), "gone");
    }
}
