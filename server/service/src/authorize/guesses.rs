//! Slows whoever tries API keys.
//!
//! A key is judged first, and one that counts never comes here. Wrong ones count by the address that shows them:
//! beyond a number, the next are answered 429, and late where somebody waits for it. All wrong keys are treated
//! alike, so nobody learns from it which ones there are.
//!
//! Each node counts for itself, in a fixed number of places that nobody can fill. Addresses share them by chance:
//! then a wrong key is slowed sooner, and still no right one.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tollgate_config::authorization::WrongKeysMax;
use tollgate_core::time::{Monotonic, saturating_nanos};
use tollgate_runtime::seldom::Seldom;

use crate::decide::Origin;

/// Of 8 bytes each.
const PLACES: usize = 8_192;

/// Answers that are late at the same moment: each holds a connection or a call. Others are refused at once.
const LATE_MAX: usize = 64;

/// How late they are, at most.
const LATE: Duration = Duration::from_secs(1);

/// Wrong keys of the last time, by address.
pub struct Guesses {
    /// The time, in nanoseconds, at which nothing counts any more of what was shown from there.
    places: Box<[AtomicU64]>,
    hasher: RandomState,
    late: Arc<Semaphore>,
    warnings: Seldom,
}

/// How long somebody waits for an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Patience {
    /// A proxy that takes a late response for a failure, and may let the request pass then: a part of
    /// the time to its deadline, and none without one.
    ToDeadline,
    /// The client itself, or a proxy that refuses a request without a response: long enough.
    Enough,
}

/// An answer that is given later.
pub(super) struct Late {
    length: Duration,
    _place: OwnedSemaphorePermit,
}

impl Default for Guesses {
    fn default() -> Self {
        Self {
            places: (0..PLACES).map(|_| AtomicU64::new(0)).collect(),
            hasher: RandomState::new(),
            late: Arc::new(Semaphore::new(LATE_MAX)),
            warnings: Seldom::default(),
        }
    }
}

impl Guesses {
    /// Counts a wrong key. If its address has shown too many, says how long until another one counts as the first.
    pub(super) fn count(
        &self,
        source: Option<IpAddr>,
        most: WrongKeysMax,
        now: Monotonic,
    ) -> Option<Duration> {
        let (window, now) = (saturating_nanos(most.per), now.as_nanos());
        let (step, end) = (window / u64::from(most.keys.get()), now.saturating_add(window));
        let place = self.hasher.hash_one(source.map(Origin::from)) % PLACES as u64;
        let place = self.places.get(usize::try_from(place).ok()?)?;
        let counted = place.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |until| {
            let next = until.max(now).saturating_add(step);
            (next <= end).then_some(next)
        });
        let until = counted.err()?;
        if let Some(number) = self.warnings.count() {
            let address = source.map(tracing::field::display);
            tracing::warn!(event = "wrong_keys_slowed", number, address);
        }
        Some(Duration::from_nanos(until.saturating_add(step).saturating_sub(end)))
    }

    /// Has an answer come late, if there is time and room for that.
    pub(super) fn delay(
        &self,
        patience: Patience,
        deadline: Option<Monotonic>,
        now: Monotonic,
    ) -> Option<Late> {
        let length = match patience {
            Patience::ToDeadline => (deadline?.since(now) / 4).min(LATE),
            Patience::Enough => LATE,
        };
        let place = Arc::clone(&self.late).try_acquire_owned().ok()?;
        Some(Late { length, _place: place })
    }
}

impl Late {
    /// Waits until it is given.
    pub(super) async fn wait(self) {
        tokio::time::sleep(self.length).await;
    }
}

#[cfg(test)]
#[path = "guesses_tests.rs"]
mod tests;
