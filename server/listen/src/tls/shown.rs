//! What operators see of a listener's certificate: when it ends, and why a newer one is refused.

use std::sync::Arc;

use parking_lot::Mutex;

/// The state of one listener's certificate; clones see the same.
#[derive(Clone, Debug)]
pub struct Shown(Arc<Mutex<Certificate>>);

/// That state at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// When the served one ends, in seconds since the UNIX epoch.
    pub not_after: i64,
    /// Why what stands in the files is not served; none if it is.
    pub refused: Option<String>,
}

impl Shown {
    pub(super) fn new(not_after: i64) -> Self {
        Self(Arc::new(Mutex::new(Certificate { not_after, refused: None })))
    }

    pub(super) fn serve(&self, not_after: i64) {
        *self.0.lock() = Certificate { not_after, refused: None };
    }

    pub(super) fn refuse(&self, why: String) {
        self.0.lock().refused = Some(why);
    }

    pub(super) fn recover(&self) {
        self.0.lock().refused = None;
    }

    /// The state now.
    pub fn now(&self) -> Certificate {
        self.0.lock().clone()
    }
}
