//! The operation that a request applies to a bucket: consume, peek or refund.

/// What a descriptor does to the bucket it meets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Charge {
    /// Spends this many hits. Zero looks without spending.
    Hits(u64),
    /// Gives this many hits back.
    Refund(u64),
}
