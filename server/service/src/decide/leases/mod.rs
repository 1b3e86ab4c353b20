//! Leases in a node or an agent: it holds slices for its own decisions, and grants them to others.
//!
//! `spend.rs` decides from the slices of `holder.rs`, `renewer.rs` keeps them filled, `grant.rs`
//! serves other holders, and `report.rs` updates the metrics. The protocol is
//! [`tollgate_core::lease`].

mod grant;
mod holder;
mod remaining;
mod renewer;
mod report;
mod spend;

pub(crate) use grant::LeaseRequest;
pub(super) use holder::LeaseHolder;
pub(super) use remaining::add_slices_to_remaining;
pub use report::is_silent;
