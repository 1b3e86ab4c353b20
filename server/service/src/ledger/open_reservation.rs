//! An open reservation as operators see it.

use tollgate_core::key::Key;
use tollgate_core::replica::Replica;
use tollgate_core::reservation::Reservation;
use tollgate_core::time::Now;

/// An open reservation, or the part of it that one group holds.
pub struct OpenReservation<'a> {
    /// The reservation.
    pub reservation: &'a Reservation,
    /// The current time of its ledger.
    pub now: Now,
    pub(crate) held: &'a dyn Fn(Key) -> u64,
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
