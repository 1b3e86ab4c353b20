//! Remembers the shortest deadline that calls recently missed, so that operators can be warned of
//! one that the network cannot meet.

use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;

/// How long a missed deadline is remembered.
const RETENTION: Duration = Duration::from_secs(60);

/// The time that the caller allowed, and when such a call last failed.
#[derive(Default)]
pub(super) struct ShortDeadline(Mutex<Option<(Duration, Monotonic)>>);

impl ShortDeadline {
    pub(super) fn record(&self, allowed: Duration, now: Monotonic) {
        // A deadline that had passed on arrival says nothing about the caller's setting.
        if !allowed.is_zero() && self.recent(now).is_none_or(|shortest| allowed <= shortest) {
            *self.0.lock() = Some((allowed, now));
        }
    }

    pub(super) fn recent(&self, now: Monotonic) -> Option<Duration> {
        self.0.lock().filter(|(_, at)| now.since(*at) < RETENTION).map(|(allowed, _)| allowed)
    }
}
