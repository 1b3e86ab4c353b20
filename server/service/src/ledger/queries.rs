//! Reads a ledger's state: on this node, and in copies from the members that have the other groups.
//! An agent has none.
//!
//! Reports are current and complete, or fail. They read copies, which a move cannot take away.

use std::cell::Cell;
use std::collections::BTreeSet;

use futures_util::future::{join_all, try_join_all};
use tollgate_core::bucket::Bucket;
use tollgate_core::descriptor::Entry;
use tollgate_core::key::{HoldKey, Key, ReservationId};
use tollgate_core::limit::NAMED_DOMAIN;
use tollgate_core::plan::Operation;
use tollgate_core::replica::{Replica, Selection};
use tollgate_core::reservation::Reservation;
use tollgate_core::store::{KeyRange, Leases, Part, Shard, Slot};
use tollgate_core::time::Now;
use tollgate_telemetry::statistics::Totals;

use super::{Backend, Groups, Ledger, LedgerError, ReplicatedStore};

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

/// Some or all of a ledger's counters.
pub struct LedgerView<'a> {
    ledger: &'a Ledger,
    /// The groups that are read on this node.
    own: Groups,
    /// The selected parts of other groups.
    copies: Vec<Replica>,
}

impl Ledger {
    /// The counters on this node, without waiting. In a cluster, those may be only some.
    #[inline]
    pub fn own(&self) -> LedgerView<'_> {
        LedgerView { ledger: self, own: self.own_groups(), copies: Vec::new() }
    }

    /// The counters on this node, and the selected part of all others. They may lag, so this is not
    /// for reports of durable counters.
    ///
    /// # Errors
    /// [`LedgerError`] if no replica of some group responds.
    pub async fn read(&self, selection: Selection) -> Result<LedgerView<'_>, LedgerError> {
        self.read_groups(Groups::ALL, selection).await
    }

    /// Like [`Self::read`], for keys in these groups.
    ///
    /// # Errors
    /// As for [`Self::read`].
    pub async fn read_keys(
        &self,
        groups: Groups,
        keys: impl IntoIterator<Item = Key>,
    ) -> Result<LedgerView<'_>, LedgerError> {
        let keys: BTreeSet<_> = keys.into_iter().collect();
        let groups = if keys.is_empty() { Groups::NONE } else { groups };
        self.read_groups(groups, Selection::Keys(keys)).await
    }

    /// The current state of one counter, whose group is unknown.
    ///
    /// # Errors
    /// [`LedgerError`] if it may be in a group that cannot be read.
    pub async fn read_counter(&self, key: Key) -> Result<LedgerView<'_>, LedgerError> {
        let Backend::Replicated(store) = &self.backend else { return Ok(self.own()) };
        let selection = Selection::Keys([key].into());
        let reads = (0..store.group_count()).map(|it| read_current(&**store, it, &selection));
        let mut copies = join_all(Vec::from_iter(reads)).await;
        if copies.iter().flatten().any(|copy| copy.slot(key).is_some()) {
            copies.retain(Result::is_ok);
        }
        Ok(self.view_of(copies.into_iter().collect::<Result<_, _>>()?))
    }

    /// The current state of the operations' counters.
    ///
    /// # Errors
    /// [`LedgerError`] if one of their groups cannot be read.
    pub async fn read_operations(
        &self,
        operations: &[Operation<'_>],
    ) -> Result<LedgerView<'_>, LedgerError> {
        let Backend::Replicated(store) = &self.backend else { return Ok(self.own()) };
        let groups: Groups =
            operations.iter().map(|it| store.group_of(it.slot(&self.secret))).collect();
        let selection = Selection::Keys(operations.iter().map(|it| it.key).collect());
        let reads = Vec::from_iter(groups.iter().map(|it| read_current(&**store, it, &selection)));
        Ok(self.view_of(try_join_all(reads).await?))
    }

    /// Visits the current counters of these groups, one group at a time, because all of them may not
    /// fit into this node's memory.
    ///
    /// # Errors
    /// [`LedgerError`] if one of them cannot be read.
    pub async fn scan(
        &self,
        groups: Groups,
        mut visit: impl FnMut(&LedgerView<'_>),
    ) -> Result<(), LedgerError> {
        let Backend::Replicated(store) = &self.backend else {
            visit(&self.own());
            return Ok(());
        };
        store.catch_up(groups).await?;
        for group in 0..store.group_count() {
            if groups.contains(group) {
                let copy = store.copy(group, Selection::All).await?;
                visit(&self.view_of(vec![copy]));
            }
        }
        Ok(())
    }

    /// The group with the counters of named limits whose first value is this one.
    pub fn group_of(&self, first: Entry<'_>) -> usize {
        let Backend::Replicated(store) = &self.backend else { return 0 };
        store.group_of(self.secret.hash_slot(NAMED_DOMAIN, Some(first)))
    }

    /// This node's ID in its cluster; 0 without one.
    pub(crate) fn member(&self) -> u64 {
        let Backend::Replicated(store) = &self.backend else { return 0 };
        store.member()
    }

    /// The member that leads an operation's group, in a cluster.
    pub(crate) fn leader_of(&self, operation: &Operation<'_>) -> Option<u64> {
        let Backend::Replicated(store) = &self.backend else { return None };
        store.leader_of(operation.slot(&self.secret))
    }

    async fn read_groups(
        &self,
        groups: Groups,
        selection: Selection,
    ) -> Result<LedgerView<'_>, LedgerError> {
        let view = self.own();
        let Backend::Replicated(store) = &self.backend else { return Ok(view) };
        let others = view.own.complement().iter().filter(|group| groups.contains(*group));
        let reads: Vec<_> = others.map(|it| store.copy(it, selection.clone())).collect();
        Ok(LedgerView { copies: try_join_all(reads).await?, ..view })
    }

    const fn view_of(&self, copies: Vec<Replica>) -> LedgerView<'_> {
        LedgerView { ledger: self, own: Groups::NONE, copies }
    }

    /// The groups that need no other member.
    #[inline]
    pub fn own_groups(&self) -> Groups {
        match &self.backend {
            Backend::Replicated(store) => store.remote_groups().complement(),
            Backend::Local(_) | Backend::Agent(_) => Groups::ALL,
        }
    }

    pub(super) fn group_count(&self) -> usize {
        let Backend::Replicated(store) = &self.backend else { return 1 };
        store.group_count()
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

impl LedgerView<'_> {
    /// Visits the slots in `range` with their current time, one shard at a time in a fixed order.
    /// `visit` may narrow the range for later shards. A local ledger uses the given time; each
    /// replica has a clock of its own.
    pub fn visit(
        &self,
        local_now: Now,
        range: &Cell<KeyRange>,
        mut visit: impl FnMut(&Slot<'_>, Now),
    ) {
        let mut scan =
            |shard: &Shard, now| shard.visit_range(range.get(), &mut |slot| visit(slot, now));
        match &self.ledger.backend {
            Backend::Local(local) => local.visit_shards(|shard| scan(shard, local_now)),
            Backend::Replicated(store) => self.visit_copies(&**store, &mut |replica| {
                for shard in (0..).map_while(|at| replica.shard(at)) {
                    scan(shard, replica.latest());
                }
            }),
            Backend::Agent(_) => {}
        }
    }

    /// Visits the leases of each shard, with its time as in [`Self::visit`].
    pub fn visit_leases(&self, local_now: Now, visit: &mut dyn FnMut(&Leases, Now)) {
        match &self.ledger.backend {
            Backend::Local(local) => local.visit_shards(|shard| visit(shard.leases(), local_now)),
            Backend::Replicated(store) => {
                self.any_replica(&**store, &mut |replica| {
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
        match &self.ledger.backend {
            Backend::Local(local) => local.visit_reservations(self.ledger.local_now(), visit),
            // Copies make the next writes slower.
            Backend::Replicated(store)
                if !self.any_replica(&**store, &mut |it| it.reservations().next().is_some()) => {}
            Backend::Replicated(store) => self.visit_copies(&**store, &mut |replica| {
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
        match &self.ledger.backend {
            Backend::Local(local) => local.read(key, |it| Some(it.slot(key)?.bucket.clone()))?,
            Backend::Replicated(store) => self.find(&**store, |replica| replica.bucket(key)),
            Backend::Agent(_) => None,
        }
    }

    /// Hits that reservations hold of a key.
    pub fn held(&self, key: Key, local_now: Now) -> u64 {
        let held = match &self.ledger.backend {
            Backend::Local(local) => local.read(key, |shard| shard.held(key, local_now).reserved()),
            Backend::Replicated(store) => self.find(&**store, |replica| {
                Some(replica.held(key).reserved()).filter(|held| *held > 0)
            }),
            Backend::Agent(_) => None,
        };
        held.unwrap_or(0)
    }

    /// Up to `max` reservations that hold hits of a key, earliest expiry first. Admissions, which sort
    /// last, are left out: their IDs are secret.
    pub fn holders(&self, key: Key, max: usize, local_now: Now) -> Vec<ReservationId> {
        let admission = |id: &ReservationId| HoldKey { end: HoldKey::OPEN_END, id: *id };
        let holders = match &self.ledger.backend {
            Backend::Local(local) => local.read(key, |shard| {
                let ids = shard.holders(key, local_now).take(max);
                ids.filter(|id| shard.held_by(key, admission(id), local_now) == 0).collect()
            }),
            Backend::Replicated(store) => self.find(&**store, |replica| {
                let ids = replica.holders(key).take(max);
                let ids = ids.filter(|id| replica.held_by(key, admission(id)) == 0);
                Some(Vec::from_iter(ids)).filter(|ids| !ids.is_empty())
            }),
            Backend::Agent(_) => None,
        };
        holders.unwrap_or_default()
    }

    fn any_replica(
        &self,
        store: &dyn ReplicatedStore,
        test: &mut dyn FnMut(&Replica) -> bool,
    ) -> bool {
        store.any_replica(self.own, test) || self.copies.iter().any(test)
    }

    fn visit_copies(&self, store: &dyn ReplicatedStore, visit: &mut dyn FnMut(&Replica)) {
        store.visit_copies(self.own, visit);
        self.copies.iter().for_each(visit);
    }

    /// The first result from any replica.
    fn find<T>(
        &self,
        store: &dyn ReplicatedStore,
        read: impl Fn(&Replica) -> Option<T>,
    ) -> Option<T> {
        let mut found = None;
        self.any_replica(store, &mut |replica| {
            found = read(replica);
            found.is_some()
        });
        found
    }
}

/// A copy of a group that has every call that was answered before.
async fn read_current(
    store: &dyn ReplicatedStore,
    group: usize,
    selection: &Selection,
) -> Result<Replica, LedgerError> {
    store.catch_up(Groups::from_iter([group])).await?;
    store.copy(group, selection.clone()).await
}
