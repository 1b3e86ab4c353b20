//! The one clock of sources: tokio's, so that a test's paused time reaches it.

use std::time::SystemTime;

use tokio::time::Instant;

/// The time now.
#[expect(clippy::disallowed_methods, reason = "this file is the clock")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// The calendar time, to compare with the dates in a response.
#[expect(clippy::disallowed_methods, reason = "this file is the clock")]
pub(crate) fn wall() -> SystemTime {
    SystemTime::now()
}
