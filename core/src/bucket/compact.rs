//! Compact storage for buckets that consist of an instant and a number.
//!
//! Both such algorithms share it, so the enclosing enums can put their tags in the niche of
//! [`Kind`] and a bucket stays 16 bytes.

/// Mantissa bits of a [`PackedDuration`]; the higher bits are the exponent.
const MANTISSA_BITS: u32 = 18;

/// The largest number of a [`Compact`].
pub(super) const NUMBER_MAX: u64 = (1 << 56) - 1;

/// An instant, a number, and what they mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compact {
    /// Nanoseconds.
    pub(super) at: u64,
    low: u32,
    /// The number's high bytes; for [`Kind::TokenBucket`], the time from its last request until `at`.
    extra: [u8; 3],
    /// The algorithm.
    pub kind: Kind,
}

impl Compact {
    /// A fixed window with at most [`NUMBER_MAX`] hits.
    #[inline]
    pub(super) const fn fixed_window(ends: u64, hits: u64) -> Self {
        let [.., low, middle, high, _] = hits.to_le_bytes();
        Self { at: ends, low: hits as u32, extra: [low, middle, high], kind: Kind::FixedWindow }
    }

    /// A token bucket. A large limit leaves no room for `full_after`.
    #[inline]
    pub(super) fn token_bucket(full_at: u64, limit: u64, full_after: PackedDuration) -> Self {
        match u32::try_from(limit) {
            Ok(low) => Self { at: full_at, low, extra: full_after.0, kind: Kind::TokenBucket },
            Err(_) => Self { kind: Kind::LargeTokenBucket, ..Self::fixed_window(full_at, limit) },
        }
    }

    /// The form in which a single node saves it. Stored data depends on this layout.
    #[inline]
    pub(crate) const fn to_bits(self) -> u128 {
        let [low, middle, high] = self.extra;
        let last = u32::from_le_bytes([low, middle, high, self.kind as u8]);
        (last as u128) << 96 | (self.low as u128) << 64 | self.at as u128
    }

    /// The inverse of [`Self::to_bits`]; `None` for an unknown algorithm.
    pub(crate) fn from_bits(bits: u128) -> Option<Self> {
        let [.., low, middle, high, kind] = bits.to_le_bytes();
        let kinds = [Kind::FixedWindow, Kind::TokenBucket, Kind::LargeTokenBucket];
        let kind = *kinds.get(usize::from(kind))?;
        Some(Self { at: bits as u64, low: (bits >> 64) as u32, extra: [low, middle, high], kind })
    }

    /// A window's hits, or a token bucket's limit.
    #[inline]
    pub(super) fn number(&self) -> u64 {
        let [low, middle, high] = if self.kind == Kind::TokenBucket { [0; 3] } else { self.extra };
        u64::from(u32::from_le_bytes([low, middle, high, 0])) << 32 | u64::from(self.low)
    }

    /// Time from a token bucket's last request until `at`; zero if not tracked.
    #[inline]
    pub(super) fn full_after(&self) -> PackedDuration {
        PackedDuration(if self.kind == Kind::TokenBucket { self.extra } else { [0; 3] })
    }

    /// Notes the time of a token bucket's request, in nanoseconds.
    #[inline]
    pub(super) fn record_request(&mut self, now: u64) {
        if self.kind == Kind::TokenBucket {
            self.extra = PackedDuration::from_nanos(self.at.saturating_sub(now)).0;
        }
    }
}

/// A duration in three bytes, rounded down by less than one part in 100 000. Zero if not tracked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PackedDuration([u8; 3]);

impl PackedDuration {
    pub(super) fn from_nanos(nanos: u64) -> Self {
        let shift = (u64::BITS - nanos.leading_zeros()).saturating_sub(MANTISSA_BITS);
        let [low, middle, high, ..] =
            ((nanos >> shift) | u64::from(shift << MANTISSA_BITS)).to_le_bytes();
        Self([low, middle, high])
    }

    pub(super) fn as_nanos(self) -> u64 {
        let [low, middle, high] = self.0;
        let bits = u32::from_le_bytes([low, middle, high, 0]);
        u64::from(bits % (1 << MANTISSA_BITS)) << (bits >> MANTISSA_BITS)
    }
}

/// The algorithm of a [`Compact`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// A [`FixedWindow`](super::FixedWindow).
    FixedWindow,
    /// A [`TokenBucket`](super::TokenBucket).
    TokenBucket,
    /// A token bucket whose limit needs more than 32 bits.
    LargeTokenBucket,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn packed_duration_rounds_down_slightly(nanos in any::<u64>(), shift in 0..64_u32) {
            let nanos = nanos >> shift;
            let unpacked = PackedDuration::from_nanos(nanos).as_nanos();
            prop_assert!(unpacked <= nanos && nanos - unpacked <= nanos / 100_000, "{nanos}: {unpacked}");
        }
    }
}
