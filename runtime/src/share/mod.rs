//! HOT PATH: gives each caller its share of a bounded resource, by [one rule](tollgate_core::share).
//!
//! A [`Pool`] refuses what is beyond a caller's share, and [`Turns`] makes it wait. Neither takes
//! anything back, so a request that has its resources never loses them to another.

mod caller_id;
mod pool;
#[cfg(test)]
mod tests;
mod turns;

pub use self::caller_id::CallerId;
pub use self::pool::{Permit, Pool, ShortageError};
pub use self::turns::{Turn, Turns};
