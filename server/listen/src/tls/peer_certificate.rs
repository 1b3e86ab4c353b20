//! Revalidates a peer's certificate during its connection's lifetime.
//!
//! The handshake verifies it once. Code that grants privileges rechecks here: it may have expired,
//! or the CA changed.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::acceptor::AcceptorState;
use super::settings::LoadedTls;

/// The peer certificate of an open connection.
pub struct PeerCertificate {
    acceptor: Arc<AcceptorState>,
    /// The leaf, then the intermediates.
    chain: Box<[CertificateDer<'static>]>,
    /// Accept time in seconds since the UNIX epoch. Validation never uses an earlier time, so a
    /// clock set back drops no connection.
    since: u64,
    verified: ArcSwapOption<Verification>,
}

/// The cached verification result; signatures are rechecked only after a change.
struct Verification {
    /// The configuration used.
    config: Arc<LoadedTls>,
    /// The next second at which a certificate of the chain is expired.
    until: u64,
    is_valid: bool,
}

impl PeerCertificate {
    /// The certificate of a connection accepted at `since`.
    pub(super) fn new(
        acceptor: Arc<AcceptorState>,
        chain: &[CertificateDer<'static>],
        since: u64,
    ) -> Self {
        Self { acceptor, chain: chain.into(), since, verified: ArcSwapOption::empty() }
    }

    /// Whether it is unexpired at `now` (seconds since the UNIX epoch) and trusted by the
    /// listener's current files.
    pub fn is_valid(&self, now: u64) -> bool {
        let (now, loaded) = (now.max(self.since), self.acceptor.current.load());
        if let Some(last) = &*self.verified.load()
            && Arc::ptr_eq(&last.config, &loaded)
            && now < last.until
        {
            return last.is_valid;
        }
        let is_valid = self.verify(&loaded, now);
        let (config, until) = (Arc::clone(&loaded), self.next_expiry(now));
        self.verified.store(Some(Arc::new(Verification { config, until, is_valid })));
        is_valid
    }

    fn verify(&self, loaded: &LoadedTls, now: u64) -> bool {
        let (Some(verifier), Some((leaf, intermediates))) =
            (&loaded.verifier, self.chain.split_first())
        else {
            return false;
        };
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        verifier.verify(leaf, intermediates, now, now).is_ok()
    }

    /// The next expiry in the chain. An unused certificate only costs an extra verification.
    fn next_expiry(&self, now: u64) -> u64 {
        let expiries = self.chain.iter().filter_map(|one| {
            let (_, parsed) = X509Certificate::from_der(one).ok()?;
            // It is valid up to and including this second (RFC 5280 §4.1.2.5).
            let last = u64::try_from(parsed.validity().not_after.timestamp()).ok()?;
            Some(last.saturating_add(1))
        });
        expiries.filter(|expiry| *expiry > now).min().unwrap_or(u64::MAX)
    }
}

// Without the certificate's bytes.
tollgate_core::partial_debug!(PeerCertificate { since, .. });
