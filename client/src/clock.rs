//! The clocks of this crate: tokio's for calls, so that a test's paused time reaches them too, and
//! the machine's for leases, whose terms end in real time.
//!
//! `tollgate-runtime` owns the clock of nodes; a crate that lives in other people's services goes
//! without that one's dependencies.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;
use tollgate_core::lease::HolderClock;
use tollgate_core::time::{Monotonic, Wall, saturating_nanos};

/// The time now.
#[expect(clippy::disallowed_methods, reason = "this file is the clock")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// How long there is until `deadline`; zero once it has passed.
pub(crate) fn left_until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(now())
}

/// The clock by which a client measures the terms of its leases.
#[derive(Debug)]
pub(crate) struct LeaseClock {
    origin: std::time::Instant,
    holder: HolderClock,
}

#[expect(clippy::disallowed_methods, reason = "this file is the clock")]
impl LeaseClock {
    pub(crate) fn start() -> Self {
        let origin = std::time::Instant::now();
        Self { origin, holder: HolderClock::new(Monotonic::default(), Self::wall()) }
    }

    #[inline]
    pub(crate) fn now(&self) -> Monotonic {
        let monotonic = Monotonic::from_nanos(saturating_nanos(self.origin.elapsed()));
        self.holder.now(monotonic, Self::wall())
    }

    #[inline]
    fn wall() -> Wall {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Wall::from_nanos(saturating_nanos(since_epoch))
    }
}
