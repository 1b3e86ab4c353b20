//! Ends an open connection whose client certificate has been revoked, before its next byte.

use std::io;
use std::sync::{Arc, Weak};

use rustls::ServerConnection;

use super::acceptor::AcceptorState;
use super::settings::LoadedTls;

/// Compares one connection with its listener's current CRLs.
#[derive(Debug)]
pub(super) struct RevocationWatch {
    acceptor: Arc<AcceptorState>,
    /// The files that it last passed. Weak, so that idle connections keep no old lists.
    passed: Weak<LoadedTls>,
}

impl RevocationWatch {
    pub(super) fn new(acceptor: &Arc<AcceptorState>, passed: &Arc<LoadedTls>) -> Self {
        Self { acceptor: Arc::clone(acceptor), passed: Arc::downgrade(passed) }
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
            && let Some(now) = current.config.time_provider.current_time()
        {
            let verified = verifier.verify_client_cert(leaf, intermediates, now);
            verified.map_err(|error| io::Error::new(io::ErrorKind::ConnectionAborted, error))?;
        }
        self.passed = Arc::downgrade(&current);
        Ok(())
    }
}
