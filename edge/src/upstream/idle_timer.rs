//! Notices a client that stops sending its body.

use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use tollgate_core::time::{Clock, Monotonic};
use tollgate_runtime::poll_timer::PollTimer;

/// Tracks the client's idle time.
pub(super) struct IdleTimer {
    clock: Arc<dyn Clock>,
    /// Since when it has sent nothing.
    pub(super) since: Option<Monotonic>,
    /// The idle timeout; `None` if the connection enforces it or the stream may be idle.
    max: Option<Duration>,
    alarm: Option<PollTimer>,
}

impl IdleTimer {
    pub(super) fn new(clock: &Arc<dyn Clock>, max: Option<Duration>) -> Self {
        Self { clock: Arc::clone(clock), since: None, max, alarm: None }
    }

    /// Whether the client has been idle too long. Reads the clock only while waiting.
    pub(super) fn is_expired(&mut self, cx: &mut Context<'_>, is_pending: bool) -> bool {
        if !is_pending {
            self.since = None;
            return false;
        }
        let since = *self.since.get_or_insert_with(|| self.clock.monotonic());
        let Some(max) = self.max else { return false };
        let alarm = self.alarm.get_or_insert_with(|| PollTimer::after(max));
        while alarm.poll_elapsed(cx) {
            let left = max.saturating_sub(self.clock.monotonic().since(since));
            if left.is_zero() {
                return true;
            }
            alarm.reset_after(left);
        }
        false
    }
}
