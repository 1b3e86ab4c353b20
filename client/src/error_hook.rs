//! Passes errors that no caller would see to the user's function, or to standard error.

use std::fmt;
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::{Error, clock};

/// An outage fails every request, which must not flood the log.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

type Callback = dyn Fn(&Error) + Send + Sync;

#[derive(Clone)]
pub(crate) struct ErrorHook(Arc<AssertUnwindSafe<Box<Callback>>>);

impl ErrorHook {
    pub(crate) fn new(callback: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        Self(Arc::new(AssertUnwindSafe(Box::new(callback))))
    }

    pub(crate) fn report(&self, error: &Error) {
        // A panic in the user's function must not end the renewal of holds.
        drop(catch_unwind(|| (self.0.0)(error)));
    }
}

impl Default for ErrorHook {
    fn default() -> Self {
        let quiet_until = Mutex::new(None);
        Self::new(move |error| {
            let now = clock::now();
            let mut quiet_until = quiet_until.lock().unwrap_or_else(PoisonError::into_inner);
            if quiet_until.is_none_or(|until| until <= now) {
                *quiet_until = Some(now + LOG_INTERVAL);
                drop(quiet_until);
                drop(writeln!(std::io::stderr(), "tollgate: {error}"));
            }
        })
    }
}

impl fmt::Debug for ErrorHook {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ErrorHook")
    }
}
