//! Compact storage for buckets that consist of an instant and a number.
//!
//! Both such algorithms share it, so the enclosing enums can put their tags in the niche of
//! [`Kind`] and a bucket stays 16 bytes.

/// Mantissa bits of a [`PackedDuration`]; the higher bits are the exponent.
const MANTISSA_BITS: u32 = 18;

/// An instant, a number, and what they mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compact {
    /// Nanoseconds.
    pub(super) at: u64,
    pub(super) number: u32,
    /// Time from a token bucket's last request until `at`, if tracked.
    pub(super) full_after: PackedDuration,
    /// The algorithm.
    pub kind: Kind,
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
