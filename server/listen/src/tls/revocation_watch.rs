//! Ends an open connection that its listener's current settings would refuse, before its next byte.

use std::io;
use std::sync::{Arc, Weak};

use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier as _;
use rustls::{CertificateError, Error, ServerConnection};

use super::acceptor::{AcceptorState, Protocol};
use super::settings::LoadedTls;

/// Compares one connection with its listener's current CAs, CRLs and names.
#[derive(Debug)]
pub(super) struct RevocationWatch {
    acceptor: Arc<AcceptorState>,
    /// The files that it last passed. Weak, so that idle connections keep no old lists.
    passed: Weak<LoadedTls>,
    /// The time of the handshake. Only a CA's later expiry withdraws anything.
    since: Option<UnixTime>,
    /// Whether the handshake asked the peer for a certificate.
    was_asked: bool,
}

impl RevocationWatch {
    pub(super) fn new(acceptor: &Arc<AcceptorState>, passed: &Arc<LoadedTls>) -> Self {
        Self {
            acceptor: Arc::clone(acceptor),
            passed: Arc::downgrade(passed),
            since: passed.config.time_provider.current_time(),
            was_asked: passed.verifier.is_some(),
        }
    }

    /// Fails if the settings have changed, and would refuse the peer's handshake.
    #[inline(never)]
    pub(super) fn check(&mut self, connection: &ServerConnection) -> io::Result<()> {
        let current = self.acceptor.current.load();
        if std::ptr::eq(self.passed.as_ptr(), Arc::as_ptr(&current)) {
            return Ok(());
        }
        let verified = self.verify(&current, connection);
        verified.map_err(|error| io::Error::new(io::ErrorKind::ConnectionAborted, error))?;
        self.passed = Arc::downgrade(&current);
        Ok(())
    }

    #[cold]
    fn verify(&self, current: &LoadedTls, connection: &ServerConnection) -> Result<(), Error> {
        let chain = connection.peer_certificates().unwrap_or_default();
        match (&current.verifier, chain) {
            (None, []) => Ok(()),
            (None, _) => Err(CertificateError::UnknownIssuer.into()),
            (Some(verifier), []) => {
                // A proxy keeps its connection to a decision listener for hours, and can present
                // its certificate only in a new handshake.
                let is_decision_listener = self.acceptor.protocol != Protocol::Either;
                if verifier.client_auth_mandatory() || (is_decision_listener && !self.was_asked) {
                    return Err(Error::NoCertificatesPresented);
                }
                Ok(())
            }
            (Some(verifier), [leaf, intermediates @ ..]) => {
                let now = current.config.time_provider.current_time();
                let (since, now) = self.since.zip(now).ok_or(Error::FailedToGetCurrentTime)?;
                verifier.verify(leaf, intermediates, since, now)
            }
        }
    }
}
