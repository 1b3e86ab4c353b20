//! The operation that a request applies to a bucket: consume, peek or refund.

/// What a descriptor does to its bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Charge {
    /// Spends this many hits. Zero is a peek.
    Hits(u64),
    /// Gives this many hits back.
    Refund(u64),
}
