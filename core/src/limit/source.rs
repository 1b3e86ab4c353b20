//! Where a quota comes from, so that a counter or a reservation can find its current numbers.

use std::hash::Hasher as _;

use siphasher::sip::SipHasher13;

use super::Quota;

/// The setting that supplied a quota. Tiers are named by a hash, which keeps quotas small.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct QuotaSource(pub u32);

/// The bits that tell the kinds of source apart.
const KIND: u32 = 0b0111;

/// Set if an API key selected the tier.
const THROUGH_KEY: u32 = 0b1000;

const TIER: u32 = 4;
const ROUTE_TIER: u32 = 5;

impl QuotaSource {
    /// The quota was written by a version, or at a feature level, that has no sources.
    pub const UNKNOWN: Self = Self(0);
    /// The limit's own quota.
    pub const LIMIT: Self = Self(1);
    /// A client's own quota.
    pub const CLIENT: Self = Self(2);
    /// A credential's own quota: an API key's, or that of a token's claim.
    pub const KEY: Self = Self(3);

    /// The quota of a tier, at the top of the file or in a route.
    pub fn tier(name: &str, route: Option<&str>) -> Self {
        // Unkeyed, because every process must agree.
        let mut hasher = SipHasher13::new();
        hasher.write(name.as_bytes());
        hasher.write_u8(0xff);
        hasher.write(route.unwrap_or_default().as_bytes());
        let kind = if route.is_some() { ROUTE_TIER } else { TIER };
        Self(hasher.finish() as u32 & !(KIND | THROUGH_KEY) | kind)
    }

    /// Whether it is a tier of a route.
    pub const fn is_route_tier(self) -> bool {
        self.0 & KIND == ROUTE_TIER
    }

    /// Marks a tier as selected by an API key, or not.
    #[must_use]
    #[inline]
    pub const fn through_key(self, is_through_key: bool) -> Self {
        let is_marked = is_through_key && self.0 & KIND >= TIER;
        Self(if is_marked { self.0 | THROUGH_KEY } else { self.0 & !THROUGH_KEY })
    }

    /// Whether it is a tier that no API key selected, so that no change to a key affects it.
    pub const fn is_tier_without_key(self) -> bool {
        self.0 & KIND >= TIER && self.0 & THROUGH_KEY == 0
    }
}

/// What a counter knows of the quota of its latest hit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppliedQuota {
    /// The setting that supplied it.
    pub source: QuotaSource,
    /// Its numbers. An evictable counter stores only an API key's, which it cannot look up.
    pub numbers: Option<QuotaNumbers>,
}

/// The part of a quota that differs between callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaNumbers {
    /// Hits are denied beyond these.
    Limited {
        /// Hits in one window.
        limit: u64,
        /// Hits at once.
        burst: u64,
    },
    /// Hits are only counted.
    Unlimited,
}

impl AppliedQuota {
    /// The limit's own quota.
    pub const LIMIT: Self = Self { source: QuotaSource::LIMIT, numbers: None };
}

impl Quota {
    /// The source and the numbers.
    #[inline]
    pub fn applied(&self) -> AppliedQuota {
        let numbers = match self.is_unlimited() {
            true => QuotaNumbers::Unlimited,
            false => QuotaNumbers::Limited { limit: self.limit, burst: self.burst() },
        };
        AppliedQuota { source: self.source, numbers: Some(numbers) }
    }

    /// The same quota with other numbers.
    pub fn with_numbers(self, numbers: QuotaNumbers) -> Self {
        let QuotaNumbers::Limited { limit, burst } = numbers else { return self.unlimited() };
        Self { limit, algorithm: self.algorithm.map_burst(|_| burst), ..self }
    }

    /// Whether both decide alike, whatever their sources are.
    #[inline]
    pub fn is_equivalent(&self, other: &Self) -> bool {
        *self == Self { source: self.source, ..*other }
    }
}
