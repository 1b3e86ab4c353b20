//! The certificate that a peer has shown, looked at for as long as its connection lives.
//!
//! A handshake verifies it once. Whoever may do more because of it asks here again: it ends, and the files may
//! name another authority since.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::door::Guard;
use super::settings::Served;

/// A certificate of a connection that lives.
pub struct PeerCertificate {
    guard: Arc<Guard>,
    /// Its own one first, then those that it brought with it.
    chain: Box<[CertificateDer<'static>]>,
    /// Seconds since the UNIX epoch at which it was let in. A clock that is set back later makes it no younger, and
    /// costs nobody a connection.
    since: u64,
    verified: ArcSwapOption<Verified>,
}

/// What the last verification has found; signatures are not checked again before something has changed.
struct Verified {
    /// What the files held then.
    by: Arc<Served>,
    /// The first second at which one of the chain is over that was not.
    until: u64,
    is_valid: bool,
}

impl PeerCertificate {
    /// The one of a connection that `guard` has let in at `since`.
    pub(super) fn new(guard: Arc<Guard>, chain: &[CertificateDer<'static>], since: u64) -> Self {
        Self { guard, chain: chain.into(), since, verified: ArcSwapOption::empty() }
    }

    /// Whether its connection would be let in at `now`, in seconds since the UNIX epoch: it has not ended, and what
    /// stands in the listener's files vouches for it.
    pub fn is_valid(&self, now: u64) -> bool {
        let (now, served) = (now.max(self.since), self.guard.current.load());
        if let Some(last) = &*self.verified.load()
            && Arc::ptr_eq(&last.by, &served)
            && now < last.until
        {
            return last.is_valid;
        }
        let is_valid = self.is_vouched_for(&served, now);
        let (by, until) = (Arc::clone(&served), self.next_end(now));
        self.verified.store(Some(Arc::new(Verified { by, until, is_valid })));
        is_valid
    }

    fn is_vouched_for(&self, served: &Served, now: u64) -> bool {
        let (Some(verifier), Some((own, others))) = (&served.verifier, self.chain.split_first())
        else {
            return false;
        };
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        verifier.verify_client_cert(own, others, now).is_ok()
    }

    /// When the next of the chain is over. It may be one that nothing depends on: that costs a verification.
    fn next_end(&self, now: u64) -> u64 {
        let ends = self.chain.iter().filter_map(|one| {
            let (_, parsed) = X509Certificate::from_der(one).ok()?;
            // It counts up to and including this second (RFC 5280 §4.1.2.5).
            let last = u64::try_from(parsed.validity().not_after.timestamp()).ok()?;
            Some(last.saturating_add(1))
        });
        ends.filter(|end| *end > now).min().unwrap_or(u64::MAX)
    }
}

/// Without the certificate's bytes.
impl fmt::Debug for PeerCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerCertificate").field("since", &self.since).finish_non_exhaustive()
    }
}
