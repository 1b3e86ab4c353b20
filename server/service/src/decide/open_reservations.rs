//! Open reservations as operators see them: who holds what, and until when.

use tollgate_core::key::{Key, ReservationId};
use tollgate_core::replica::Replica;
use tollgate_core::reservation::Reservation;
use tollgate_core::time::Now;

use super::{Decider, Ledger, LocalLedger, Origin};

/// Reservations visited per lock acquisition, so that listing millions blocks nobody.
const VISIT_BATCH: usize = 256;

/// An open reservation, or the part of it that one group holds.
pub struct OpenReservation<'a> {
    /// The reservation.
    pub reservation: &'a Reservation,
    /// The current time of its ledger.
    pub now: Now,
    held: &'a dyn Fn(Key) -> u64,
}

impl OpenReservation<'_> {
    /// Hits that it holds of the bucket of one of its parts.
    pub fn held(&self, key: Key) -> u64 {
        (self.held)(key)
    }

    /// Visits every open reservation of a replica.
    pub fn visit_replica(replica: &Replica, visit: &mut dyn FnMut(&OpenReservation<'_>)) {
        let now = replica.latest();
        for reservation in replica.reservations() {
            let held = |key| replica.held_by(key, reservation.hold_key());
            visit(&OpenReservation { reservation, now, held: &held });
        }
    }
}

impl Decider {
    /// Visits every open reservation. On a replicated ledger it visits those this node knows, once
    /// per group that holds one. `visit` must not access reservations.
    pub fn visit_reservations(&self, mut visit: impl FnMut(&OpenReservation<'_>)) {
        match &self.ledger {
            Ledger::Local(ledger) => self.visit_local(ledger, visit),
            Ledger::Replicated(ledger) => ledger.reservations(&mut visit),
        }
    }

    /// The address whose caller without credentials made a reservation on this node.
    pub fn origin_of(&self, id: ReservationId) -> Option<Origin> {
        self.origins.origin_of(id)
    }

    fn visit_local(&self, ledger: &LocalLedger, mut visit: impl FnMut(&OpenReservation<'_>)) {
        let (now, mut after) = (self.local_now(), None);
        loop {
            let reservations = self.reservations.lock();
            let mut seen = 0;
            for (reservation, _) in reservations.iter_after(after).take(VISIT_BATCH) {
                (seen, after) = (seen + 1, Some(reservation.id));
                if reservation.expiry > now.log {
                    let held = |key| ledger.held_by(key, reservation.hold_key(), now);
                    visit(&OpenReservation { reservation, now, held: &held });
                }
            }
            if seen < VISIT_BATCH {
                return;
            }
        }
    }
}
