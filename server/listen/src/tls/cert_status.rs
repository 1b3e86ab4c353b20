//! A listener's certificate status for operators: its expiry, and why a newer one is refused.

use std::sync::Arc;

use parking_lot::Mutex;

use super::managed::{AcmeStatus, ManagedCert};

/// The state of one listener's certificate; clones see the same.
#[derive(Clone, Debug)]
pub struct CertStatus(Arc<Mutex<CertSnapshot>>, Option<ManagedCert>);

/// A certificate's status at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertSnapshot {
    /// When the first of those from files expires, in seconds since the UNIX epoch.
    pub not_after: Option<i64>,
    /// Why the current files were refused, if they were.
    pub refused: Option<String>,
}

impl CertStatus {
    pub(super) fn new(not_after: Option<i64>, managed: Option<ManagedCert>) -> Self {
        Self(Arc::new(Mutex::new(CertSnapshot { not_after, refused: None })), managed)
    }

    pub(super) fn serve(&self, not_after: Option<i64>) {
        *self.0.lock() = CertSnapshot { not_after, refused: None };
    }

    pub(super) fn refuse(&self, reason: String) {
        self.0.lock().refused = Some(reason);
    }

    pub(super) fn recover(&self) {
        self.0.lock().refused = None;
    }

    /// The state of the managed certificate, if the listener has one.
    pub fn acme(&self) -> Option<Arc<AcmeStatus>> {
        self.1.as_ref().map(ManagedCert::status)
    }

    /// The state now.
    pub fn snapshot(&self) -> CertSnapshot {
        self.0.lock().clone()
    }
}
