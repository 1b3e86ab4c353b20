//! A listener's certificate status for operators: its expiry, and why a newer one is refused.

use std::sync::Arc;

use parking_lot::Mutex;

/// The state of one listener's certificate; clones see the same.
#[derive(Clone, Debug)]
pub struct CertStatus(Arc<Mutex<CertSnapshot>>);

/// A certificate's status at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertSnapshot {
    /// When the served one expires, in seconds since the UNIX epoch.
    pub not_after: i64,
    /// Why the current files were refused, if they were.
    pub refused: Option<String>,
}

impl CertStatus {
    pub(super) fn new(not_after: i64) -> Self {
        Self(Arc::new(Mutex::new(CertSnapshot { not_after, refused: None })))
    }

    pub(super) fn serve(&self, not_after: i64) {
        *self.0.lock() = CertSnapshot { not_after, refused: None };
    }

    pub(super) fn refuse(&self, reason: String) {
        self.0.lock().refused = Some(reason);
    }

    pub(super) fn recover(&self) {
        self.0.lock().refused = None;
    }

    /// The state now.
    pub fn snapshot(&self) -> CertSnapshot {
        self.0.lock().clone()
    }
}
