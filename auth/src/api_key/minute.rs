//! The precision to which the uses of API keys are recorded.

use tollgate_core::time::{NANOS_PER_SECOND, Wall};

const NANOS: u64 = 60 * NANOS_PER_SECOND;

/// A minute since the UNIX epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Minute(pub u32);

impl Minute {
    /// The minute that contains this time.
    #[inline]
    pub const fn of(time: Wall) -> Self {
        // `u64::MAX` nanoseconds are fewer than 2^29 minutes.
        Self((time.as_nanos() / NANOS) as u32)
    }

    /// The start of the minute.
    pub const fn start(self) -> Wall {
        Wall::from_nanos((self.0 as u64).saturating_mul(NANOS))
    }

    /// The first moment after it.
    pub const fn end(self) -> Wall {
        Self(self.0.saturating_add(1)).start()
    }
}
