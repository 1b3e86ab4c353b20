//! Reservations: hits that are held until their real cost is known.
//!
//! The holds live, and expire, in the shards of the [`store`](crate::store); this module tracks
//! which reservation owns them. The table is bounded in reservations and parts, and drops expired
//! ones at the next sweep.

mod table;

use std::time::Duration;

pub use self::table::{PARTITIONS, Reservations};
use crate::bucket::Outcome;
use crate::decision::{LimitInfo, Modes, Status};
use crate::descriptor::Charge;
use crate::key::HoldKey;
pub use crate::key::{InvalidIdError, ReservationId};
use crate::operands::{ChargeOp, Combiner, HoldOp};
use crate::store::{Cost, Part};
use crate::time::{LogTime, Now};

/// Minimum TTL of a reservation.
pub const HOLD_MIN: Duration = Duration::from_secs(1);

/// Maximum TTL of a reservation: longer than any response is waited for, and short enough to
/// recover a crashed caller's holds.
pub const HOLD_MAX: Duration = Duration::from_secs(3_600);

/// Default TTL of a reservation.
pub const HOLD_DEFAULT: Duration = Duration::from_secs(60);

/// The time for which a slot or an admission lasts without a renewal. With the sweep and an
/// election, a dead holder's slots are free within 30 seconds.
pub const HOLD_TERM: Duration = Duration::from_secs(25);

/// The time for which a lapsed admission or a billed reservation waits for its costs: longer than
/// any outage or stream.
pub const LAPSED_TERM: Duration = Duration::from_secs(7 * 86_400);

/// The time for which a committed reservation recognizes a repeat, and an unbilled one waits for
/// its commit. It is below [`LAPSED_TERM`], so a full table drops these before any unpaid bill.
pub const ENDED_TERM: Duration = Duration::from_secs(86_400);

/// Part capacity of the table per unit of reservation capacity; a descriptor that matches no limit
/// counts as one. Most have one or two; without this bound requests of a hundred descriptors would
/// take a hundred times the memory.
pub const PARTS_MEAN_MAX: usize = 4;

/// An open reservation.
#[derive(Clone, Debug, PartialEq)]
pub struct Reservation {
    /// The id that its caller commits or cancels.
    pub id: ReservationId,
    /// When the reservation expires.
    pub expiry: LogTime,
    /// One part for each operation of its plan, in order.
    pub parts: Vec<Part>,
    /// Maps each descriptor of the request to a range of parts.
    pub combiner: Combiner,
    /// The commands that end it, and the effect of its expiry.
    pub kind: ReservationKind,
}

/// The origin and state of a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReservationKind {
    /// A [`Hold`](crate::command::Command::Hold) made it. Expiry frees its holds, and ends it.
    Api,
    /// Likewise, but expiry makes it [overdue](Self::Overdue).
    Committable,
    /// It has expired. It holds nothing, and only waits for its commit.
    Overdue,
    /// Its commit is billed. It holds nothing, and only recognizes a repeat of that commit.
    Committed {
        /// The hits that the commit has spent.
        charged: u64,
    },
    /// This group has admitted a route's request, but another may deny it, or the reply may be lost.
    /// Expiry frees its holds.
    Admitted,
    /// The holder has confirmed that the request runs. Expiry spends its estimates.
    Running,
    /// The admission has expired or was released. It holds nothing, and only waits for its costs.
    Lapsed {
        /// When its estimates were spent, if they were.
        charged_at: Option<Now>,
    },
}

impl Reservation {
    /// Builds a reservation from a command's holds and the outcomes of
    /// [`hold_all_or_none`](crate::store::hold_all_or_none).
    #[inline]
    pub fn from_holds(
        hold: HoldKey,
        holds: &[HoldOp],
        outcomes: &[Outcome],
        combiner: Combiner,
    ) -> Self {
        let part = |(hold, outcome)| part(hold, outcome, combiner.modes);
        let parts = holds.iter().zip(outcomes).map(part).collect();
        Self { id: hold.id, expiry: hold.end, parts, combiner, kind: ReservationKind::Api }
    }

    /// How many parts a reservation of these holds counts as.
    pub fn holds_weight(holds: &[HoldOp], combiner: &Combiner) -> usize {
        holds.len().max(combiner.items.len())
    }

    #[inline]
    pub(crate) fn weight(&self) -> usize {
        self.parts.len().max(self.combiner.items.len())
    }

    /// Whether its holds have ended.
    #[inline]
    pub const fn is_lapsed(&self) -> bool {
        use ReservationKind::{Committed, Lapsed, Overdue};
        matches!(self.kind, Lapsed { .. } | Overdue | Committed { .. })
    }

    /// Whether a route made it for a request.
    #[inline]
    pub const fn is_admission(&self) -> bool {
        use ReservationKind::{Admitted, Lapsed, Running};
        matches!(self.kind, Admitted | Running | Lapsed { .. })
    }

    /// Whether an earlier commit has ended it.
    pub const fn is_committed(&self) -> bool {
        matches!(self.kind, ReservationKind::Committed { .. })
    }

    /// Whether it still holds its hits at `now`.
    pub fn is_open(&self, now: LogTime) -> bool {
        self.expiry > now && !self.is_lapsed()
    }

    /// Whether a crash must not lose it, because a durable counter gets its cost.
    #[inline]
    pub fn is_durable(&self) -> bool {
        self.kind != ReservationKind::Api
            && self.parts.iter().any(|part| part.quota.is_durable() && part.quota.itemizes_totals())
    }

    /// The key of its holds in the store.
    #[inline]
    pub fn hold_key(&self) -> HoldKey {
        let end = if self.is_admission() { HoldKey::OPEN_END } else { self.expiry };
        HoldKey { end, id: self.id }
    }

    #[inline]
    fn expiry_key(&self) -> HoldKey {
        HoldKey { end: self.expiry, id: self.id }
    }

    /// The status of each descriptor, given the `outcomes` of the parts.
    pub fn statuses(&self, outcomes: &[Outcome]) -> Vec<Status<'_>> {
        self.combiner.statuses(&self.parts, outcomes)
    }
}

#[inline]
fn part(hold: &HoldOp, outcome: &Outcome, modes: Modes) -> Part {
    let ChargeOp { key, quota, charge, domain, shadow, quota_mode, .. } = hold.op;
    let hits = match charge {
        Charge::Hits(hits) => hits,
        Charge::Refund(_) => 0,
    };
    Part {
        key,
        quota,
        domain,
        text: hold.op.text.clone(),
        tier: hold.op.tier.clone(),
        thresholds: hold.op.thresholds.clone(),
        cost: match hold.is_fixed {
            _ if quota.is_concurrent() => Cost::Fixed(0),
            true => Cost::Fixed(hits),
            false => Cost::Variable,
        },
        is_held: hits > 0 && !outcome.over,
        // Quota-mode limits may be over although the request passed; those are not enforced.
        is_enforced: !shadow && !modes.shadow && !outcome.over,
        name: hold.name.clone(),
        shadow,
        quota_mode,
    }
}

impl<'a> From<&'a Part> for LimitInfo<'a> {
    fn from(part: &'a Part) -> Self {
        let Part { quota, name, shadow, quota_mode, .. } = part;
        let (shadow, quota_mode) = (*shadow, *quota_mode);
        Self { quota: *quota, name: name.as_ref(), shadow, quota_mode, is_hidden: false }
    }
}
