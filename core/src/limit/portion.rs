//! Parts of a quota, in percent or in hits: the cap of a rollover, and thresholds for webhooks.

use std::fmt;
use std::num::NonZeroU64;
use std::sync::Arc;

use crate::charge::HITS_MAX;

/// Marks a portion in percent.
const IS_PERCENT: u64 = 1 << 63;

/// A part of a quota; never zero. It takes one word, because every quota has room for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Portion(NonZeroU64);

/// A limit's own thresholds, in place of 80 %. One in hits counts those that remain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Thresholds(Arc<[Option<Portion>; Self::MAX]>);

impl Portion {
    /// The whole quota.
    pub const ALL: Self = Self::known_percent(100);

    /// The largest percentage: a rollover of ten windows.
    pub const PERCENT_MAX: u64 = 1_000;

    /// This many hits; `None` unless they are 1 to [`HITS_MAX`].
    pub fn from_hits(hits: u64) -> Option<Self> {
        NonZeroU64::new(hits).filter(|_| hits <= HITS_MAX).map(Self)
    }

    /// This percentage; `None` unless it is 1 to [`Self::PERCENT_MAX`].
    pub fn from_percent(percent: u64) -> Option<Self> {
        (1..=Self::PERCENT_MAX).contains(&percent).then_some(Self::known_percent(percent))
    }

    /// Reads [`Self::to_bits`].
    pub fn from_bits(bits: u64) -> Option<Self> {
        match bits.checked_sub(IS_PERCENT) {
            Some(percent) => Self::from_percent(percent),
            None => Self::from_hits(bits),
        }
    }

    pub(crate) const fn known_percent(percent: u64) -> Self {
        Self(NonZeroU64::MIN.saturating_add((IS_PERCENT | percent) - 1))
    }

    /// The stored form: the number, with the highest bit set for a percentage.
    pub const fn to_bits(self) -> u64 {
        self.0.get()
    }

    /// The percentage, unless it is in hits.
    pub const fn percent(self) -> Option<u64> {
        self.0.get().checked_sub(IS_PERCENT)
    }

    /// The hits, unless it is in percent.
    pub fn hits(self) -> Option<u64> {
        self.percent().is_none().then_some(self.0.get())
    }

    /// The portion in hits of this quota, rounded up.
    pub fn of(self, quota: u64) -> u64 {
        let Some(percent) = self.percent() else { return self.0.get() };
        (u128::from(quota) * u128::from(percent)).div_ceil(100).try_into().unwrap_or(u64::MAX)
    }
}

impl fmt::Display for Portion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.percent() {
            Some(percent) => write!(f, "{percent}%"),
            None => write!(f, "{}", self.0),
        }
    }
}

impl Thresholds {
    /// A counter has a bit for each, and one for the whole quota.
    pub const MAX: usize = 7;

    /// These thresholds; `None` if there are too many.
    pub fn new(all: &[Portion]) -> Option<Self> {
        let slots = std::array::from_fn(|at| all.get(at).copied());
        (all.len() <= Self::MAX).then(|| Self(Arc::new(slots)))
    }

    /// The thresholds as they were listed.
    pub fn iter(&self) -> impl Iterator<Item = Portion> {
        self.0.iter().flatten().copied()
    }
}
