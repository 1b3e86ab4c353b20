//! This process's part in canary rollouts.
//!
//! ```text
//! edges ───── stats ─────▶ nodes ─▶ a report a second ┐
//!                                                     ├─ records of group 0 ─▶ every node evaluates; the first
//! edges ◀─ newer epochs ── nodes ◀── one record ──────┘                        to write changes the record
//! ```
//!
//! There is no coordinator: the first node to write the next state wins, and the others find theirs
//! stale. So a rollout continues while a majority is up. The decision logic is in
//! `tollgate_core::traffic::rollout`.

mod command;
mod controller;
mod follow;
mod outage;
mod reconcile;
#[cfg(test)]
mod reconcile_tests;
#[cfg(test)]
mod tests;
mod verdicts;

pub use self::command::{ChangeError, RolloutCommand, phase};
pub use self::controller::{RolloutController, audit_change};
pub(crate) use self::follow::{RolloutFollower, collect_reports};
