//! Rollouts of new versions, as this process takes part in them.
//!
//! ```text
//! edges ─ what they saw ─▶ nodes ─▶ a report a second ┐
//!                                                     ├─ records of group 0 ─▶ every node judges; the first one
//! edges ◀─ newer epochs ── nodes ◀── one record ──────┘                        to write changes the record
//! ```
//!
//! Nobody leads: whichever node writes the next state first has decided, and the others see that theirs is of the
//! past. So a rollout goes on as long as a majority of the cluster is there. What is decided is for
//! `tollgate_core::traffic::rollout`.

mod change;
mod follow;
mod judge;
#[cfg(test)]
mod tests;

pub use self::change::{ChangeError, Wanted, phase};
pub(crate) use self::follow::{Follower, seen};
pub use self::judge::{Judge, tell};
