//! The operation that a request applies to a bucket: consume, peek or refund.

/// The largest limit and the largest cost. JSON parsers read every number up to it exactly.
pub const HITS_MAX: u64 = 1 << 53;

/// What a descriptor does to its bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Charge {
    /// Spends this many hits. Zero is a peek.
    Hits(u64),
    /// Gives this many hits back.
    Refund(u64),
}
