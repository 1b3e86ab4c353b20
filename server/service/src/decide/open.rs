//! Open reservations as operators see them: who holds what, and until when.

use tollgate_core::key::{Key, ReservationId};
use tollgate_core::replica::Replica;
use tollgate_core::reservation::Reservation;
use tollgate_core::time::Now;

use super::{Decider, Ledger, LocalLedger, Origin};

/// Reservations that are looked at before others have the record: a look at millions delays nobody.
const SEEN_AT_ONCE: usize = 256;

/// An open reservation, or the part of it that one group holds.
pub struct OpenReservation<'a> {
    /// What is known of it.
    pub reservation: &'a Reservation,
    /// The time that counts for it.
    pub now: Now,
    held: &'a dyn Fn(Key) -> u64,
}

impl OpenReservation<'_> {
    /// Hits that it holds of the bucket of one of its parts.
    pub fn held(&self, key: Key) -> u64 {
        (self.held)(key)
    }

    /// Shows every one that a replica knows to `visit`.
    pub fn each_of(replica: &Replica, visit: &mut dyn FnMut(&OpenReservation<'_>)) {
        let now = replica.latest();
        for reservation in replica.reservations() {
            let held = |key| replica.held_by(key, reservation.hold());
            visit(&OpenReservation { reservation, now, held: &held });
        }
    }
}

impl Decider {
    /// Shows every open reservation to `visit`; of a replicated ledger those that this node knows,
    /// and one that several groups hold once for each. What `visit` calls must not ask for
    /// reservations.
    pub fn visit_reservations(&self, mut visit: impl FnMut(&OpenReservation<'_>)) {
        match &self.ledger {
            Ledger::Local(ledger) => self.visit_own(ledger, visit),
            Ledger::Replicated(ledger) => ledger.reservations(&mut visit),
        }
    }

    /// The address whose caller without credentials made a reservation on this node.
    pub fn origin_of(&self, id: ReservationId) -> Option<Origin> {
        self.origins.of(id)
    }

    fn visit_own(&self, ledger: &LocalLedger, mut visit: impl FnMut(&OpenReservation<'_>)) {
        let (now, mut after) = (self.own_now(), None);
        loop {
            let reservations = self.reservations.lock();
            let mut seen = 0;
            for (reservation, _) in reservations.after(after).take(SEEN_AT_ONCE) {
                (seen, after) = (seen + 1, Some(reservation.id));
                if reservation.end > now.log {
                    let held = |key| ledger.held_by(key, reservation.hold(), now);
                    visit(&OpenReservation { reservation, now, held: &held });
                }
            }
            if seen < SEEN_AT_ONCE {
                return;
            }
        }
    }
}
