//! Pairs of limits, in which the second takes the hits that the first has no room for.
//!
//! The two charges are adjacent, and both name the whole cost. The ledger divides it, and reports
//! the pair in the first outcome:
//!
//! - `after` less `before` is the first limit's part of the cost.
//! - It is over only together with the second. `retry_after` is then that of the pair: zero if no
//!   wait helps, and [`Outcome::RUNNING_WAIT`](crate::bucket::Outcome::RUNNING_WAIT) if only the
//!   holds of other requests are in the way.

/// A charge's place in a pair of limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Overflow {
    /// A charge outside any pair.
    #[default]
    None,
    /// Takes the hits that fit. The next charge takes the rest.
    First,
    /// Takes the hits that the previous charge leaves.
    Second,
}

impl Overflow {
    /// Whether the charge is one of a pair.
    #[inline]
    pub const fn is_paired(self) -> bool {
        !matches!(self, Self::None)
    }

    /// The position of the other charge of the pair, if this one is `at`.
    pub const fn partner(self, at: usize) -> Option<usize> {
        match self {
            Self::None => None,
            Self::First => at.checked_add(1),
            Self::Second => at.checked_sub(1),
        }
    }
}
