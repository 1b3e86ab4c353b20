//! Ends an open connection whose client certificate is revoked or has lost its CA, before its next byte.

use std::io;
use std::sync::{Arc, Weak};

use rustls::ServerConnection;
use rustls::pki_types::UnixTime;

use super::acceptor::AcceptorState;
use super::settings::LoadedTls;

/// Compares one connection with its listener's current CAs and CRLs.
#[derive(Debug)]
pub(super) struct RevocationWatch {
    acceptor: Arc<AcceptorState>,
    /// The files that it last passed. Weak, so that idle connections keep no old lists.
    passed: Weak<LoadedTls>,
    /// The time of the handshake. A later expiry withdraws nothing.
    since: Option<UnixTime>,
}

impl RevocationWatch {
    pub(super) fn new(acceptor: &Arc<AcceptorState>, passed: &Arc<LoadedTls>) -> Self {
        let since = passed.config.time_provider.current_time();
        Self { acceptor: Arc::clone(acceptor), passed: Arc::downgrade(passed), since }
    }

    /// Fails if the files have changed, and would refuse the peer's handshake.
    #[inline(never)]
    pub(super) fn check(&mut self, connection: &ServerConnection) -> io::Result<()> {
        let current = self.acceptor.current.load();
        if std::ptr::eq(self.passed.as_ptr(), Arc::as_ptr(&current)) {
            return Ok(());
        }
        let chain = connection.peer_certificates().unwrap_or_default();
        if let Some(verifier) = &current.verifier
            && let [leaf, intermediates @ ..] = chain
            && let Some(since) = self.since
        {
            let verified = verifier.verify_client_cert(leaf, intermediates, since);
            verified.map_err(|error| io::Error::new(io::ErrorKind::ConnectionAborted, error))?;
        }
        self.passed = Arc::downgrade(&current);
        Ok(())
    }
}
