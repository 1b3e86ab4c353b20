//! Open reservations as operators see them: who holds what, and until when.

use tollgate_core::key::ReservationId;

use super::{Decider, Origin};
use crate::ledger::{Ledger, LocalLedger, OpenReservation};

/// Reservations visited per lock acquisition, so that listing millions blocks nobody.
const VISIT_BATCH: usize = 256;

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
