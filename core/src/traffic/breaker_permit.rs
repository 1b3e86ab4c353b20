//! A circuit breaker's answer to a request: a permit, or how long to wait.

use std::time::Duration;

/// Permission to send one request. Its result must always be reported to
/// [`Breaker::record`](super::Breaker::record).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permit {
    pub(super) epoch: u64,
    /// Whether this request decides if others follow.
    pub is_probe: bool,
}

impl Permit {
    /// A permit for a request that found the breaker closed in this epoch.
    pub const fn for_epoch(epoch: u64) -> Self {
        Self { epoch, is_probe: false }
    }
}

/// The breaker is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenError {
    /// Time until the next request may be sent.
    pub retry_after: Duration,
}
