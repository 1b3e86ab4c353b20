//! Limits a service's requests in flight.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// One request's slot.
#[derive(Debug)]
pub(crate) struct ConcurrencySlot(Arc<AtomicU32>);

impl ConcurrencySlot {
    /// Takes a slot, if below the limit.
    pub(super) fn try_acquire(in_flight: &Arc<AtomicU32>, max: u32) -> Option<Self> {
        let more = |in_flight: u32| (in_flight < max).then(|| in_flight + 1);
        in_flight.try_update(Relaxed, Relaxed, more).ok().map(|_| Self(Arc::clone(in_flight)))
    }
}

impl Drop for ConcurrencySlot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_bounded_and_released() {
        let in_flight = Arc::default();
        let held: Vec<_> =
            (0..5).filter_map(|_| ConcurrencySlot::try_acquire(&in_flight, 3)).collect();
        assert_eq!((held.len(), in_flight.load(Relaxed)), (3, 3));
        drop(held);
        assert!(ConcurrencySlot::try_acquire(&in_flight, 1).is_some());
    }
}
