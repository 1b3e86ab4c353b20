//! A cluster's id. Like a version 7 UUID it has its time, so every member knows the cluster's age.

use std::fmt;
use std::time::Duration;

use tollgate_core::time::Wall;

/// The bits that hold the Unix time of the bootstrap, in seconds.
const TIME_MASK: u128 = (1 << 48) - 1;

/// A cluster's unique id. That of a restore, or of an earlier version, is all random.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub u128);

impl ClusterId {
    pub(crate) fn new(random: [u8; 16], now: Wall) -> Self {
        Self(u128::from_be_bytes(random) & !TIME_MASK | seconds(now))
    }

    /// Whether the cluster was bootstrapped that close to `now`. For a day, a random id passes once
    /// in a billion.
    pub(crate) fn is_created_within(self, age: Duration, now: Wall) -> bool {
        (self.0 & TIME_MASK).abs_diff(seconds(now)) < age.as_secs().into()
    }

    /// Encodes the id.
    pub fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// Decodes an id; `None` unless `bytes` has 16 bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Some(Self(u128::from_be_bytes(bytes.try_into().ok()?)))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

fn seconds(time: Wall) -> u128 {
    Duration::from_nanos(time.as_nanos()).as_secs().into()
}
