//! The operands of replicated commands: owned charges and holds, and how their outcomes combine.
//!
//! The store and reservations consume them, and commands return results of both, so they are
//! defined below all three. Their public path is in [`command`](crate::command).

mod combiner;
mod from_plan;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

pub use self::combiner::all_allow;
pub use self::from_plan::slot_of_label;
use crate::bucket::{Outcome, Redating};
use crate::decision::{DescriptorMatch, Modes};
use crate::descriptor::Charge;
use crate::key::{DomainTag, HashSlot, Key, ReservationId};
use crate::lease::Renewal;
use crate::limit::{Mode, Quota, Thresholds};
use crate::time::Wall;

/// One charge of one bucket.
#[derive(Clone, Debug, PartialEq)]
pub struct ChargeOp {
    /// The bucket's key.
    pub key: Key,
    /// The hash slot, which selects the Raft group.
    pub slot: HashSlot,
    /// The quota to enforce.
    pub quota: Quota,
    /// Hits to spend, peek or refund.
    pub charge: Charge,
    /// Whose share of the store a new bucket counts against.
    pub domain: DomainTag,
    /// The key's printable text.
    pub text: Box<str>,
    /// The caller's tier, for a metered counter.
    pub tier: Option<Arc<str>>,
    /// The limit's own thresholds, for a durable counter.
    pub thresholds: Option<Thresholds>,
    /// The limit's mode: see [`Limit::shadow`](crate::limit::Limit::shadow).
    pub shadow: bool,
    /// The limit's mode: see [`Limit::quota_mode`](crate::limit::Limit::quota_mode).
    pub quota_mode: bool,
}

impl ChargeOp {
    /// The charges as they were made, with the cost of each pair divided as in `outcomes`.
    pub fn as_charged<'a>(charges: &'a [Self], outcomes: &[Outcome]) -> Cow<'a, [Self]> {
        let mut all = Cow::Borrowed(charges);
        for (at, op) in charges.iter().enumerate().filter(|(_, op)| op.quota.overflow.is_paired()) {
            all.to_mut()[at].charge = Outcome::part_of(op.charge, &op.quota, at, outcomes);
        }
        all
    }
}

/// A charge that is held until its cost is known.
#[derive(Clone, Debug, PartialEq)]
pub struct HoldOp {
    /// The charge to hold; never a refund.
    pub op: ChargeOp,
    /// The cost is the held amount, whatever the commit reports.
    pub is_fixed: bool,
    /// The limit's name, if it has one.
    pub name: Option<Arc<str>>,
}

/// A holder's message about one admitted request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldUpdate {
    /// The admission's id. Its mask of groups only routes the update; without one, every group
    /// gets it.
    pub id: ReservationId,
    /// The change.
    pub action: HoldAction,
}

/// A change to an admitted request's holds. Each can be repeated safely.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HoldAction {
    /// The request is running: its holds last this much longer, and its estimates are spent if they
    /// expire.
    Renew(Duration),
    /// The request has ended with these costs. Any other limit is charged its estimate.
    Settle(Vec<FinalCost>),
    /// The request never ran, and spends nothing.
    Cancel,
}

/// The cost of an ended request in one limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalCost {
    /// The limit's name.
    pub limit: Arc<str>,
    /// The hits to charge.
    pub hits: u64,
    /// Whether the hits were estimated or approximated.
    pub is_estimated: bool,
}

impl FinalCost {
    /// A cost that the response has reported.
    pub fn measured(limit: &str, hits: u64) -> Self {
        Self { limit: limit.into(), hits, is_estimated: false }
    }
}

/// A change to a durable counter that needs no quota. It can be repeated safely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountUpdate {
    /// The counter's key.
    pub key: Key,
    /// The change.
    pub action: AccountAction,
}

/// A change to a durable counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountAction {
    /// Removes the notice of this time, whose delivery has ended.
    Acknowledge(Wall),
    /// Removes the counter with its balance and its history.
    Delete,
    /// Moves hits with a future date to the present.
    Redate(Redating),
}

/// The renewal of a lease on one bucket.
#[derive(Clone, Debug, PartialEq)]
pub struct LeaseOp {
    /// The bucket; its charge is ignored.
    pub op: ChargeOp,
    /// The limit's mode. [`Mode::Exact`] recalls the lease.
    pub mode: Mode,
    /// The holder's name, for operators.
    pub holder: Box<str>,
    /// The holder's message.
    pub renewal: Renewal,
}

/// How outcomes combine into the decision for a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Combiner {
    /// One for each descriptor.
    pub items: Vec<DescriptorMatch>,
    /// Modes of combining.
    pub modes: Modes,
    /// For each descriptor, the number of its [`QuotaGroup`](crate::decision::QuotaGroup). If this is
    /// empty, each quota descriptor is a group, even one without a limit.
    pub quota_groups: Vec<usize>,
}
