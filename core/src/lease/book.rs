//! The grantor's side: the open leases on one bucket, and how large each may be.
//!
//! The book knows no bucket. Its owner says what is left, and spends what the book settles.

use std::time::Duration;

#[cfg(test)]
use super::defects::{self, Defect};
use super::{LeaseId, Renewal};
use crate::time::LogTime;

/// Leases on one bucket. Further holders have their hits decided exactly.
pub const HOLDERS_MAX: usize = 1_024;
/// No lease is granted while fewer hits than this are left for each holder.
const TAIL_PER_HOLDER: u64 = 4;

/// An open lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The lease's ID.
    pub id: LeaseId,
    /// The holder's name, for operators.
    pub holder: Box<str>,
    /// The number of its latest renewal.
    pub seq: u64,
    /// Hits that are set aside for it; never zero between operations.
    pub held: u64,
    /// The holder's latest total of admitted hits.
    pub spent: u64,
    /// The holder's latest total of returned hits.
    pub returned: u64,
    /// The time of its latest renewal.
    pub renewed_at: LogTime,
    /// When `held` counts as spent.
    pub expires_at: LogTime,
}

/// The leases on one bucket, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseBook {
    leases: Vec<Lease>,
}

/// The hits that a renewal reported since the previous one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settlement {
    /// Hits that the grantor must spend now.
    pub spent: u64,
    /// Hits that are free again.
    pub returned: u64,
}

/// The hits and the term that a grantor can lease.
#[derive(Clone, Copy, Debug)]
pub struct Offer {
    /// Unspent hits, leased ones included.
    pub left: u64,
    /// With fewer hits left, all leases are recalled, so that none strands at the end.
    pub tail: u64,
    /// How long a lease lasts from now.
    pub term: Duration,
}

impl LeaseBook {
    /// A book of these leases; `None` if there are too many or one is empty.
    pub fn from_leases(leases: Vec<Lease>) -> Option<Self> {
        let is_valid = leases.len() <= HOLDERS_MAX && leases.iter().all(|lease| lease.held > 0);
        is_valid.then_some(Self { leases })
    }

    /// The open leases.
    pub fn leases(&self) -> &[Lease] {
        &self.leases
    }

    /// Hits that all leases hold.
    pub fn held(&self) -> u64 {
        self.leases.iter().fold(0, |sum, lease| sum.saturating_add(lease.held))
    }

    /// Hits that one lease holds.
    pub fn held_by(&self, id: LeaseId) -> u64 {
        self.leases.iter().find(|lease| lease.id == id).map_or(0, |lease| lease.held)
    }

    /// Whether the term of one has ended.
    pub fn has_expired(&self, now: LogTime) -> bool {
        self.leases.iter().any(|lease| lease.expires_at <= now)
    }

    /// Removes the leases whose term has ended. The grantor must spend the returned hits.
    pub fn expire(&mut self, now: LogTime) -> u64 {
        let before = self.held();
        self.leases.retain(|lease| lease.expires_at > now);
        #[cfg(test)]
        if defects::is_planted(Defect::CreditOnExpiry) {
            return 0;
        }
        before - self.held()
    }

    /// Takes what a renewal reports out of its lease. `None` if a later one has overtaken it.
    ///
    /// An unknown lease settles nothing: either it is new, or all its hits were counted at its end.
    pub fn settle(&mut self, renewal: &Renewal) -> Option<Settlement> {
        let Some(lease) = self.leases.iter_mut().find(|lease| lease.id == renewal.id) else {
            return Some(Settlement::default());
        };
        if renewal.seq < lease.seq {
            return None;
        }
        let spent = renewal.spent.saturating_sub(lease.spent).min(lease.held);
        let returned = renewal.returned.saturating_sub(lease.returned).min(lease.held - spent);
        lease.held -= spent + returned;
        (lease.seq, lease.spent, lease.returned) = (renewal.seq, renewal.spent, renewal.returned);
        self.leases.retain(|lease| lease.held > 0);
        Some(Settlement { spent, returned })
    }

    /// Extends and tops up the lease of a settled renewal. Returns how many of its hits the holder
    /// may keep.
    ///
    /// A holder's share is half of what is left, divided among the holders. So callers without a
    /// lease find the other half, and a holder that dies takes little with it.
    pub fn grant(&mut self, renewal: &Renewal, holder: &str, offer: Offer, now: LogTime) -> u64 {
        let at = self.leases.iter().position(|lease| lease.id == renewal.id);
        let holders = (self.leases.len() + usize::from(at.is_none())) as u64;
        let is_tail = offer.left < offer.tail.max(TAIL_PER_HOLDER * holders);
        let share = if is_tail { 0 } else { offer.left / (2 * holders) };
        let (own, unleased) = (self.held_by(renewal.id), offer.left.saturating_sub(self.held()));
        let more = renewal.want.min(share).saturating_sub(own).min(unleased / 2);
        #[cfg(test)]
        let more = match defects::is_planted(Defect::NoDeduplication) {
            true => renewal.want.min(share).min(unleased / 2),
            false => more,
        };
        let (held, expires_at) = (own + more, now.plus(offer.term));
        let has_room = self.leases.len() < HOLDERS_MAX;
        match at.and_then(|at| self.leases.get_mut(at)) {
            Some(lease) => {
                (lease.held, lease.renewed_at) = (held, now);
                // The holder keeps its old deadline if this reply is lost.
                lease.expires_at = lease.expires_at.max(expires_at);
            }
            None if held > 0 && has_room => {
                let Renewal { id, seq, spent, returned, .. } = *renewal;
                let (holder, renewed_at) = (holder.into(), now);
                let lease =
                    Lease { id, holder, seq, held, spent, returned, renewed_at, expires_at };
                self.leases.push(lease);
            }
            None => return 0,
        }
        // Shares shrink all the time; recalling each small excess would cost a message.
        if held > share + share / 2 { share } else { held }
    }
}
