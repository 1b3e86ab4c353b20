//! Self-contained commands for a ledger, and their replies.
//!
//! A command carries everything that its reply depends on besides state and time: the keys, their
//! quotas, and how the outcomes combine. It names no configuration, so replicas whose files differ
//! still agree. [`ledger`](crate::ledger) executes them.

use std::time::Duration;

use crate::bill::{BillId, BillTag};
use crate::bucket::Outcome;
pub use crate::decision::DescriptorMatch;
use crate::decision::Modes;
pub use crate::group_bounds::GroupBounds;
use crate::key::{Fingerprint, Key, ReservationId};
pub use crate::key::{HashSlot, SLOTS};
use crate::lease::Grant;
use crate::limit::Quota;
pub use crate::operands::{
    AccountAction, AccountUpdate, ChargeOp, Combiner, FinalCost, HoldAction, HoldOp, HoldUpdate,
    LeaseOp, all_allow, slot_of_label,
};
use crate::plan::Plan;
use crate::reservation::Reservation;
use crate::store::{Balance, Part, SettleOutcome, Weights};
use crate::time::Now;

/// How the charges of a request depend on each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Atomicity {
    /// Each is charged separately, in order. A full store stops the command at that point.
    Independent,
    /// All are charged whatever their outcomes are, or none if there is no capacity for one of
    /// them.
    All,
    /// All are charged if the request passes, else none.
    AllOrNone(Combiner),
}

impl Atomicity {
    /// The atomicity of a check of `plan`.
    #[inline]
    pub fn for_plan(plan: &Plan<'_>, modes: Modes) -> Self {
        if plan.is_atomic() {
            Self::AllOrNone(plan.combiner(modes))
        } else if plan.is_late {
            Self::All
        } else {
            Self::Independent
        }
    }

    /// Whether charges with these outcomes stay charged.
    pub fn keeps(&self, charges: &[ChargeOp], outcomes: &[Outcome]) -> bool {
        match self {
            Self::Independent | Self::All => true,
            Self::AllOrNone(combiner) => combiner.passes(charges, outcomes),
        }
    }
}

/// A ledger operation. All keys of a command belong to the group that executes it.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Charges of a request; refunds too. Returns [`Reply::Outcomes`].
    Charge {
        /// In the request's order.
        charges: Vec<ChargeOp>,
        /// How the charges depend on each other.
        atomicity: Atomicity,
    },
    /// A dry run of [`Command::Charge`]. Returns [`Reply::Previewed`].
    Preview {
        /// In the request's order.
        charges: Vec<ChargeOp>,
        /// How the charges depend on each other.
        atomicity: Atomicity,
    },
    /// Rolls back a charge admitted at `charged_at`, never leaving more capacity than if it had not
    /// been made. Returns [`Reply::Done`].
    RollBack {
        /// The charges as they were made.
        charges: Vec<ChargeOp>,
        /// When the charges were executed.
        charged_at: Now,
    },
    /// Like [`Command::RollBack`], but each charge depends only on its own counter.
    Undo {
        /// The charges as they were made.
        charges: Vec<ChargeOp>,
        /// The hits that each of them found.
        before: Vec<u64>,
        /// When the charges were executed.
        charged_at: Now,
    },
    /// Refunds the charges of these bills, and refuses their later calls: [`Reply::Voided`].
    Void {
        /// Every group gets all of them.
        ids: Vec<BillId>,
    },
    /// Takes the call's idempotency key for a request that other groups execute. Returns
    /// [`Reply::Done`].
    Claim,
    /// Frees the call's idempotency key, because its request has failed in another group. Returns
    /// [`Reply::Done`], or [`CommandError::Conflict`] unless the request had the key.
    Forget,
    /// Hits that a node refused from its denial cache: they spend nothing, and count as one early
    /// hit of each penalised bucket. Returns [`Reply::Done`].
    Penalize {
        /// The charges that were refused.
        charges: Vec<ChargeOp>,
    },
    /// Holds the hits of all limits or of none: [`Reply::Held`].
    Hold {
        /// A unique id chosen by the sender.
        id: ReservationId,
        /// How long, from the time of execution.
        hold_for: Duration,
        /// In the request's order.
        holds: Vec<HoldOp>,
        /// Whether the request passes.
        combiner: Combiner,
        /// Whether a [`Command::Settle`] still counts after the holds have expired.
        accepts_late_commit: bool,
    },
    /// Lists a reservation's parts: [`Reply::Described`].
    Describe {
        /// The reservation.
        id: ReservationId,
    },
    /// Spends what a reservation needed and frees the rest: [`Reply::Settled`].
    Settle {
        /// The reservation.
        id: ReservationId,
        /// The actual cost.
        hits: u64,
        /// The current quotas of its parts, where known.
        quotas: Vec<(Key, Quota)>,
    },
    /// Frees all that a reservation held: [`Reply::Settled`].
    Release {
        /// The reservation.
        id: ReservationId,
    },
    /// Postpones a reservation's expiry: [`Reply::Done`].
    Extend {
        /// The reservation.
        id: ReservationId,
        /// The least time that it lasts, from the time of execution.
        hold_for: Duration,
    },
    /// Admits a route's request: holds its slots and estimates and charges its rates, or does
    /// nothing unless [`all_allow`]. Returns [`Reply::Held`], with the outcomes of the holds first.
    /// The holds expire unspent after [`HOLD_TERM`](crate::reservation::HOLD_TERM), unless they are
    /// renewed.
    Admit {
        /// A unique id. The holder chooses it, so that it can cancel after a lost reply.
        id: ReservationId,
        /// Slots and estimates.
        holds: Vec<HoldOp>,
        /// Costs that are known.
        charges: Vec<ChargeOp>,
    },
    /// Renews, settles or cancels admissions: [`Reply::Updated`].
    UpdateHolds {
        /// Each is executed by itself.
        updates: Vec<HoldUpdate>,
    },
    /// Opens, renews or returns leases: [`Reply::Granted`].
    Renew {
        /// Each is executed by itself.
        leases: Vec<LeaseOp>,
    },
    /// Resets buckets: [`Reply::Reset`].
    Reset {
        /// The buckets, each once.
        keys: Vec<Key>,
        /// Whether a later refund of an earlier charge returns the top-ups that have paid it.
        keeps_refunds: bool,
    },
    /// Adds credits, or takes them away: [`Reply::ToppedUp`].
    TopUp {
        /// The counter; its charge is ignored.
        op: Box<ChargeOp>,
        /// The change; its time is ignored. A counter applies each ID once.
        grant: crate::bucket::Grant,
    },
    /// Acknowledges notices, or redates or deletes durable counters. Returns [`Reply::Done`].
    UpdateAccounts {
        /// A group ignores those of other groups' counters.
        updates: Vec<AccountUpdate>,
    },
    /// Sets a group's capacity. The first command of every group; a repeated one has no effect,
    /// so that it cannot undo a [`Command::Resize`]. Returns [`Reply::Done`].
    SetBounds(GroupBounds),
    /// Changes a group's capacity, and trims the next few shards to it. Returns [`Reply::Done`].
    Resize {
        /// The new capacity.
        bounds: GroupBounds,
        /// Whether exhausted counters are evicted too, after all others of their limit.
        evicts_exhausted: bool,
        /// The new weights of the limits; none below feature level 8.
        weights: Weights,
    },
    /// Advances time, expiring buckets, holds, leases and replies. Returns [`Reply::Done`].
    Tick,
    /// Steps epoch time to that of its batch, even backward. It is the batch's only command. Returns
    /// [`Reply::Done`].
    SetClock,
}

impl Command {
    /// Whether it may clear a durable counter. A rollback tells the cleared charges by their time,
    /// so a ledger must give every later charge a later time.
    pub fn may_clear(&self) -> bool {
        match self {
            Self::Charge { charges, .. } => {
                charges.iter().any(|op| op.quota.may_be_cleared_by(op.charge))
            }
            Self::UpdateAccounts { updates } => {
                updates.iter().any(|it| it.action == AccountAction::Delete)
            }
            _ => matches!(self, Self::Reset { .. }),
        }
    }
}

/// Identifies a repeated command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Idempotency {
    /// The caller's key: see [`IdempotencyKey`](crate::idempotency::IdempotencyKey).
    pub key: Box<str>,
    /// The fingerprint of the request.
    pub fingerprint: Fingerprint,
}

/// Identifies a decision of an edge or an agent across its attempts, so that it counts once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DecisionTag {
    /// Random for each core of a sender.
    pub session: u64,
    /// Counts the session's decisions.
    pub sequence: u64,
    /// The lowest sequence that the session still waits for.
    pub oldest: u64,
    /// Tells the sets of limits of one authorization apart.
    pub step: u8,
    /// Tells the calls apart that one set needs in one group.
    pub part: u8,
    /// Whether an earlier attempt may have been executed.
    pub is_retry: bool,
}

/// A command as stored in the log.
#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    /// If set, the command is executed only once for this key.
    pub idempotency: Option<Idempotency>,
    /// If set, the command is executed only once for this decision.
    pub decision: Option<DecisionTag>,
    /// If set, the command's billed hits go on this bill, or its rollback redeems this receipt.
    pub bill: Option<BillTag>,
    /// The command.
    pub command: Command,
}

impl Call {
    /// A call that is executed each time that it is made.
    pub const fn new(command: Command) -> Self {
        Self { idempotency: None, decision: None, bill: None, command }
    }

    /// Whether the call reads or changes bills.
    #[inline]
    pub const fn uses_bills(&self) -> bool {
        self.bill.is_some() || matches!(self.command, Command::Void { .. })
    }

    /// Whether the ledger may have the reply to an earlier attempt.
    #[inline]
    pub fn may_repeat(&self) -> bool {
        self.idempotency.is_some() || self.decision.is_some_and(|tag| tag.is_retry)
    }
}

/// The result of a command. Each [`Command`] documents its reply; any may return [`Reply::Failed`].
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// One for each charge, in order.
    Outcomes(Vec<Outcome>),
    /// The result of a dry run.
    Previewed {
        /// A peek at each bucket.
        peeked: Vec<Outcome>,
        /// The outcomes the charges would have.
        outcomes: Vec<Outcome>,
    },
    /// One for each charge, in order.
    Held {
        /// The reservation's id; the original one for a repeated command.
        id: ReservationId,
        /// The outcome of each charge.
        outcomes: Vec<Outcome>,
        /// Whether the request passed; it holds nothing otherwise.
        is_held: bool,
    },
    /// The parts of a reservation.
    Described(Vec<Part>),
    /// A reservation was settled and closed.
    Settled {
        /// The outcome of the settlement.
        settled: SettleOutcome,
        /// Needed to report its descriptors' statuses.
        reservation: Box<Reservation>,
    },
    /// The bucket of each key as it was, with its text; absent where there was none.
    Reset(Vec<Option<(crate::bucket::Bucket, Box<str>)>>),
    /// A grant for each lease, in order; absent where its renewal was overtaken or got no answer.
    Granted(Vec<Option<Grant>>),
    /// A result for each update, in order.
    Updated(Vec<UpdateResult>),
    /// The balance after a top-up.
    ToppedUp(Balance),
    /// The counters that got hits back.
    Voided(Vec<Key>),
    /// Success without a result.
    Done,
    /// The command was not executed.
    Failed(CommandError),
}

/// The result of a [`HoldUpdate`].
#[derive(Clone, Debug, PartialEq)]
pub enum UpdateResult {
    /// The update took effect. If it ended the admission, these are its budgets, each with its
    /// final cost and outcome.
    Applied(Vec<(Part, Outcome)>),
    /// The admission has ended, or never began.
    Unknown,
    /// The store is full, or a group did not reply. The holder must repeat the update.
    Failed,
}

impl UpdateResult {
    /// The budgets that the update has settled.
    pub fn budgets(&self) -> &[(Part, Outcome)] {
        if let Self::Applied(budgets) = self { budgets } else { &[] }
    }
}

/// Why a command was not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// No capacity for a bucket. If charges are independent, the earlier ones were applied.
    #[error("the counter store is full")]
    Full,
    /// The reservation table is full.
    #[error("too many open reservations")]
    ReservationsFull,
    /// No open reservation has this id.
    #[error("no open reservation has this ID")]
    UnknownReservation,
    /// The idempotency key, or a top-up's ID, was used for another request.
    #[error("the idempotency key was already used for a different request")]
    Conflict,
    /// The idempotency cache is full.
    #[error("the idempotency key cache is full")]
    IdempotencyFull,
    /// The group does not know its bounds yet.
    #[error("the Raft group is not initialized yet")]
    NotReady,
    /// The command was resent after its reply was dropped.
    #[error("the result of the retried command is no longer cached")]
    ReplyExpired,
    /// The command cannot be read, or contradicts itself.
    #[error("the counter store received a malformed command")]
    Malformed,
    /// Earlier replies in the batch used up the size budget. A retry gets the budget of another
    /// batch.
    #[error("the batch's responses exceed the size limit; retry the command")]
    RepliesFull,
}
