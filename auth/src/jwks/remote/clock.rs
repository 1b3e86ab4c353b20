//! The one clock of sources: tokio's, so that a test's paused time reaches it.

use tokio::time::Instant;

/// The time now.
#[expect(clippy::disallowed_methods, reason = "this file is the clock")]
pub(super) fn now() -> Instant {
    Instant::now()
}
