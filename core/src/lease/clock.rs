//! The clock by which a holder measures its terms.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::time::{Monotonic, Wall};

/// Smaller changes of the offset are slewing, or the time between the two readings.
const STEP_MIN_NANOS: u64 = 1_000_000;

/// Monotonic time plus every forward step of the wall clock.
///
/// The monotonic clock stands still while a machine is suspended, and the wall clock does not. A
/// step for any other reason only ends a term early, and a backward step has no effect.
#[derive(Debug)]
pub struct HolderClock {
    /// Wall time minus monotonic time at the last step, wrapping.
    offset: AtomicU64,
    stepped: AtomicU64,
}

impl HolderClock {
    /// A clock that starts at these readings.
    pub fn new(monotonic: Monotonic, wall: Wall) -> Self {
        let offset = wall.as_nanos().wrapping_sub(monotonic.as_nanos());
        Self { offset: AtomicU64::new(offset), stepped: AtomicU64::new(0) }
    }

    /// The holder's time at these readings.
    #[inline]
    pub fn now(&self, monotonic: Monotonic, wall: Wall) -> Monotonic {
        let offset = wall.as_nanos().wrapping_sub(monotonic.as_nanos());
        let step = offset.wrapping_sub(self.offset.load(Ordering::Acquire)).cast_signed();
        if step.unsigned_abs() >= STEP_MIN_NANOS {
            // Threads that race here count a step twice, which is the safe side.
            self.stepped.fetch_add(u64::try_from(step).unwrap_or(0), Ordering::Relaxed);
            self.offset.store(offset, Ordering::Release);
        }
        let stepped = self.stepped.load(Ordering::Relaxed);
        Monotonic::from_nanos(monotonic.as_nanos().saturating_add(stepped))
    }
}
