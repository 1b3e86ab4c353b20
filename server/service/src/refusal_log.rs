//! Logs the calls that are denied because they cannot be decided.
//!
//! Such a denial looks like an exhausted limit to the proxy, so only this line has its cause.

use std::collections::HashMap;
use std::fmt::Display;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::error_code::ErrorCode;
use tollgate_core::time::Monotonic;
use tollgate_telemetry::activity::Api;

use crate::events::{self, log};

/// The longest pause between the lines of one reason, so that a flood hides no later mistake.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The refusals of one process, by reason.
#[derive(Debug, Default)]
pub(crate) struct RefusalLog(Mutex<HashMap<&'static str, Refusals>>);

#[derive(Debug)]
struct Refusals {
    number: u64,
    logged_at: Monotonic,
}

impl RefusalLog {
    /// Counts a refusal, and logs some. `error` must quote no value of the call.
    #[cold]
    pub(crate) fn write(&self, api: Api, reason: ErrorCode, error: &dyn Display, now: Monotonic) {
        if let Some(number) = self.count(reason, now) {
            log!(
                events::CALL_DENIED,
                api = api.name(),
                reason = reason.name(),
                error = &*error.to_string(),
                number,
                "a call could not be decided, so its request is denied"
            );
        }
    }

    /// The refusal's number, if it is to be logged.
    fn count(&self, reason: ErrorCode, now: Monotonic) -> Option<u64> {
        let mut all = self.0.lock();
        let refusals = all.entry(reason.name()).or_insert(Refusals { number: 0, logged_at: now });
        refusals.number += 1;
        if !refusals.number.is_power_of_two() && now.since(refusals.logged_at) < PAUSE_MAX {
            return None;
        }
        refusals.logged_at = now;
        Some(refusals.number)
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::time::{Clock as _, ManualClock};

    use super::*;
    use crate::codes::{RLS_BAD_REQUEST, UNKNOWN_LIMIT};

    #[test]
    fn flood_hides_no_later_refusal() {
        let log = RefusalLog::default();
        let now = ManualClock::default().monotonic();
        assert_eq!((0..1_000).filter_map(|_| log.count(RLS_BAD_REQUEST, now)).count(), 10);
        assert_eq!(log.count(UNKNOWN_LIMIT, now), Some(1));
        assert_eq!(log.count(RLS_BAD_REQUEST, now.plus(PAUSE_MAX)), Some(1_001));
    }
}
