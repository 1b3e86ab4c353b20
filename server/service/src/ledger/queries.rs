//! Reads a ledger's state on this node, without waiting. An agent has none.

use tollgate_core::bucket::Bucket;
use tollgate_core::key::{HoldKey, Key, ReservationId};
use tollgate_core::reservation::Reservation;
use tollgate_core::store::{Leases, Part, Slot};
use tollgate_core::time::Now;
use tollgate_telemetry::statistics::Totals;

use super::{Backend, Ledger};

/// An open reservation, or the part of it that one group holds.
pub struct OpenReservation<'a> {
    /// The reservation.
    pub reservation: &'a Reservation,
    /// The current time of its ledger.
    pub now: Now,
    pub(super) held: &'a dyn Fn(Key) -> u64,
}

impl OpenReservation<'_> {
    /// Each counter that it holds, with the hits. Parts that share a counter share its hold.
    pub fn holds(&self) -> impl Iterator<Item = (&Part, u64)> {
        let parts = || self.reservation.parts.iter().filter(|part| part.is_held);
        let first = parts()
            .enumerate()
            .filter(move |(at, part)| parts().take(*at).all(|it| it.key != part.key));
        first.map(|(_, part)| (part, (self.held)(part.key)))
    }
}

impl Ledger {
    /// Visits every slot with its current time, one shard at a time in a fixed order. A local
    /// ledger uses the given time; each replica has a clock of its own.
    pub fn visit(&self, local_now: Now, mut visit: impl FnMut(&Slot<'_>, Now)) {
        match &self.backend {
            Backend::Local(local) => {
                local.visit_shards(|shard| shard.slots().for_each(|slot| visit(&slot, local_now)));
            }
            Backend::Replicated(store) => store.visit_copies(&mut |replica| {
                replica.slots().for_each(|slot| visit(&slot, replica.latest()));
            }),
            Backend::Agent(_) => {}
        }
    }

    /// Visits the leases of each shard, with its time as in [`Self::visit`].
    pub fn visit_leases(&self, local_now: Now, visit: &mut dyn FnMut(&Leases, Now)) {
        match &self.backend {
            Backend::Local(local) => local.visit_shards(|shard| visit(shard.leases(), local_now)),
            Backend::Replicated(store) => {
                store.any_replica(&mut |replica| {
                    replica.leases().for_each(|leases| visit(leases, replica.latest()));
                    false
                });
            }
            Backend::Agent(_) => {}
        }
    }

    /// Visits every open reservation, once per group that holds a part of it. `visit` must not
    /// access reservations.
    pub fn visit_reservations(&self, mut visit: impl FnMut(&OpenReservation<'_>)) {
        match &self.backend {
            Backend::Local(local) => local.visit_reservations(self.local_now(), visit),
            // Copies make the next writes slower.
            Backend::Replicated(store)
                if !store.any_replica(&mut |it| it.reservations().next().is_some()) => {}
            Backend::Replicated(store) => store.visit_copies(&mut |replica| {
                for reservation in replica.reservations() {
                    let held = |key| replica.held_by(key, reservation.hold_key());
                    visit(&OpenReservation { reservation, now: replica.latest(), held: &held });
                }
            }),
            Backend::Agent(_) => {}
        }
    }

    /// A copy of a bucket.
    pub fn bucket(&self, key: Key) -> Option<Bucket> {
        match &self.backend {
            Backend::Local(local) => local.read(key, |it| Some(it.slot(key)?.bucket.clone()))?,
            Backend::Replicated(store) => store.find(|replica| replica.bucket(key)),
            Backend::Agent(_) => None,
        }
    }

    /// Hits that reservations hold of a key.
    pub fn held(&self, key: Key, local_now: Now) -> u64 {
        let held = match &self.backend {
            Backend::Local(local) => local.read(key, |shard| shard.held(key, local_now).reserved()),
            Backend::Replicated(store) => {
                store.find(|replica| Some(replica.held(key).reserved()).filter(|held| *held > 0))
            }
            Backend::Agent(_) => None,
        };
        held.unwrap_or(0)
    }

    /// Up to `max` reservations that hold hits of a key, earliest expiry first. Admissions, which sort
    /// last, are left out: their IDs are secret.
    pub fn holders(&self, key: Key, max: usize, local_now: Now) -> Vec<ReservationId> {
        let admission = |id: &ReservationId| HoldKey { end: HoldKey::OPEN_END, id: *id };
        let holders = match &self.backend {
            Backend::Local(local) => local.read(key, |shard| {
                let ids = shard.holders(key, local_now).take(max);
                ids.filter(|id| shard.held_by(key, admission(id), local_now) == 0).collect()
            }),
            Backend::Replicated(store) => store.find(|replica| {
                let ids = replica.holders(key).take(max);
                let ids = ids.filter(|id| replica.held_by(key, admission(id)) == 0);
                Some(Vec::from_iter(ids)).filter(|ids| !ids.is_empty())
            }),
            Backend::Agent(_) => None,
        };
        holders.unwrap_or_default()
    }

    /// Current gauges and counters.
    pub fn totals(&self) -> Totals {
        match &self.backend {
            Backend::Local(local) => local.totals(),
            Backend::Replicated(store) => store.totals(),
            Backend::Agent(_) => Totals::default(),
        }
    }
}
