//! Throttles brute-force guessing of API keys.
//!
//! Keys are verified first, so valid ones never get here. Invalid ones are counted per address:
//! beyond a threshold they get 429, delayed if the caller will wait. All invalid keys are treated
//! alike, so nothing reveals which exist.
//!
//! Each node counts on its own, in a fixed number of hash slots. A collision throttles invalid keys
//! sooner, but never a valid one.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tollgate_config::authorization::InvalidKeyLimit;
use tollgate_core::time::{Monotonic, saturating_nanos};
use tollgate_runtime::log_throttle::LogThrottle;

use crate::events::{self, log};
use crate::origin::Origin;

/// A slot takes 8 bytes.
const SLOTS: usize = 8_192;

/// The most concurrently delayed responses, since each holds a connection or call. Others are
/// refused at once.
const DELAYED_MAX: usize = 64;

/// The longest delay.
const DELAY_MAX: Duration = Duration::from_secs(1);

/// Recent invalid keys, by address.
pub struct KeyThrottle {
    /// The time, in nanoseconds, at which each slot's count has drained to zero.
    slots: Box<[AtomicU64]>,
    hasher: RandomState,
    permits: Arc<Semaphore>,
    warnings: LogThrottle,
}

/// How long a denial may be delayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DelayPolicy {
    /// For proxies that may fail open on a late response: a fraction of the time to the deadline,
    /// and no delay without one.
    WithinDeadline,
    /// For the client itself, or a proxy that fails closed: the full delay.
    Full,
    /// For callers that try another node if a response is late: a tenth of the full delay.
    Brief,
}

/// A pending response delay.
pub(crate) struct Delay {
    duration: Duration,
    _permit: OwnedSemaphorePermit,
}

impl Default for KeyThrottle {
    fn default() -> Self {
        Self {
            slots: (0..SLOTS).map(|_| AtomicU64::new(0)).collect(),
            hasher: RandomState::new(),
            permits: Arc::new(Semaphore::new(DELAYED_MAX)),
            warnings: LogThrottle::default(),
        }
    }
}

impl KeyThrottle {
    /// Counts an invalid key. If its address is over the threshold, returns the wait until the next
    /// unthrottled attempt.
    pub(crate) fn count(
        &self,
        source: Option<IpAddr>,
        max: InvalidKeyLimit,
        now: Monotonic,
    ) -> Option<Duration> {
        let (slot, now) = (self.slot(source)?, now.as_nanos());
        let (step, end) = step_and_end(max, now);
        let counted = slot.try_update(Ordering::Relaxed, Ordering::Relaxed, |until| {
            let next = until.max(now).saturating_add(step);
            (next <= end).then_some(next)
        });
        let until = counted.err()?;
        if let Some(number) = self.warnings.count() {
            let address = source.map(tracing::field::display);
            log!(
                events::WRONG_KEYS_SLOWED,
                number,
                address,
                "throttling an address that sent too many invalid API keys"
            );
        }
        Some(Duration::from_nanos(until.saturating_add(step).saturating_sub(end)))
    }

    /// Whether [`Self::count`] would return a wait.
    pub(crate) fn is_throttled(
        &self,
        source: Option<IpAddr>,
        max: InvalidKeyLimit,
        now: Monotonic,
    ) -> bool {
        let (step, end) = step_and_end(max, now.as_nanos());
        self.slot(source)
            .is_some_and(|slot| slot.load(Ordering::Relaxed).saturating_add(step) > end)
    }

    fn slot(&self, source: Option<IpAddr>) -> Option<&AtomicU64> {
        let slot = self.hasher.hash_one(source.map(Origin::from)) % SLOTS as u64;
        self.slots.get(usize::try_from(slot).ok()?)
    }

    /// Reserves a delay, if time and capacity allow.
    pub(crate) fn delay(
        &self,
        policy: DelayPolicy,
        deadline: Option<Monotonic>,
        now: Monotonic,
    ) -> Option<Delay> {
        let duration = match policy {
            DelayPolicy::WithinDeadline => (deadline?.since(now) / 4).min(DELAY_MAX),
            DelayPolicy::Full => DELAY_MAX,
            DelayPolicy::Brief => {
                deadline.map_or(DELAY_MAX, |end| end.since(now) / 4).min(DELAY_MAX / 10)
            }
        };
        let permit = Arc::clone(&self.permits).try_acquire_owned().ok()?;
        Some(Delay { duration, _permit: permit })
    }
}

/// The cost of one invalid key, and the most that a slot may hold, in nanoseconds.
fn step_and_end(max: InvalidKeyLimit, now: u64) -> (u64, u64) {
    let window = saturating_nanos(max.per);
    (window / u64::from(max.keys.get()), now.saturating_add(window))
}

impl Delay {
    /// Sleeps for the delay.
    pub(crate) async fn wait(self) {
        tokio::time::sleep(self.duration).await;
    }
}

#[cfg(test)]
#[path = "key_throttle_tests.rs"]
mod tests;
