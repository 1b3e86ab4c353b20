//! Numbers that have outgrown their released 32-bit fields.
//!
//! The old field saturates, and a new one has the number only then. So a message with small numbers
//! keeps its released bytes.

/// The value of the 32-bit field.
#[inline]
pub fn saturate(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// The values of the 32-bit and the 64-bit field.
#[inline]
pub fn split(number: u64) -> (u32, u64) {
    u32::try_from(number).map_or((u32::MAX, number), |small| (small, 0))
}

/// The number in a pair of fields.
#[inline]
pub fn join(small: u32, large: u64) -> u64 {
    large.max(small.into())
}
