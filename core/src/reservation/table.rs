//! A ledger's open reservations, in copy-on-write partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::{PARTS_MEAN_MAX, Reservation};
use crate::key::{HoldKey, ReservationId};
use crate::time::Now;

/// Number of partitions. A write copies one while a clone of the table exists.
pub const PARTITIONS: usize = 64;

/// Lapsed entries that a partition keeps beyond its share, because ids spread unevenly.
const LAPSED_SPARE: usize = 128;

/// The table of reservations, bounded in number and in weight. The default has no capacity.
#[derive(Clone, Debug)]
pub struct Reservations {
    partitions: Vec<Arc<Partition>>,
    count: usize,
    /// The sum of the reservations' weights: see [`PARTS_MEAN_MAX`].
    weight: usize,
    capacity: usize,
    expired: u64,
}

#[derive(Clone, Debug, Default)]
struct Partition {
    by_id: BTreeMap<ReservationId, Reservation>,
    by_expiry: BTreeSet<HoldKey>,
    /// The lapsed admissions, which have a capacity of their own.
    lapsed: BTreeSet<HoldKey>,
    /// The overdue and the committed reservations. They have a capacity of their own too, so that
    /// callers of the decision API cannot displace the costs of routes.
    ended: BTreeSet<HoldKey>,
    /// The sum of their weights.
    ended_weight: usize,
}

impl Default for Reservations {
    fn default() -> Self {
        Self::new(0)
    }
}

impl Reservations {
    /// Creates a table for this many reservations and [`PARTS_MEAN_MAX`] times as many parts.
    pub fn new(capacity: usize) -> Self {
        let empty = Arc::new(Partition::default());
        Self { partitions: vec![empty; PARTITIONS], count: 0, weight: 0, capacity, expired: 0 }
    }

    /// Restores a table; `None` if an id occurs twice.
    pub fn restore(all: Vec<Reservation>, capacity: usize, expired: u64) -> Option<Self> {
        let mut table = Self { expired, ..Self::new(capacity) };
        for reservation in all {
            if table.get(reservation.id).is_some() {
                return None;
            }
            table.insert(reservation);
        }
        Some(table)
    }

    /// Changes the capacity. Open reservations stay.
    pub fn set_capacity(&mut self, capacity: usize) {
        self.capacity = capacity;
    }

    /// Whether one more reservation of this weight fits.
    #[inline]
    pub(crate) fn has_room(&self, weight: usize) -> bool {
        let weight_max = self.capacity.saturating_mul(PARTS_MEAN_MAX);
        self.count < self.capacity && self.weight.saturating_add(weight) <= weight_max
    }

    /// Inserts a reservation with a unique id.
    #[inline]
    pub(crate) fn insert(&mut self, reservation: Reservation) {
        let Some(partition) = self.partitions.get_mut(index(reservation.id)) else { return };
        let partition = Arc::make_mut(partition);
        if !reservation.is_lapsed() {
            self.count += 1;
            self.weight += reservation.weight();
        } else if reservation.is_admission() {
            partition.lapsed.insert(reservation.expiry_key());
        } else {
            partition.ended.insert(reservation.expiry_key());
            partition.ended_weight += reservation.weight();
        }
        partition.by_expiry.insert(reservation.expiry_key());
        partition.by_id.insert(reservation.id, reservation);
    }

    /// Inserts a lapsed admission. At the capacity, the oldest of its partition gives way.
    pub(crate) fn insert_lapsed(&mut self, admission: Reservation) {
        let max = self.capacity / PARTITIONS + LAPSED_SPARE;
        let full = self.partitions.get(index(admission.id)).filter(|it| it.lapsed.len() >= max);
        if let Some(&oldest) = full.and_then(|partition| partition.lapsed.first()) {
            self.take(oldest.id);
        }
        self.insert(admission);
    }

    /// Inserts an overdue or committed reservation. At the capacity, those of its partition that
    /// would end first give way, which can be the new one.
    pub(crate) fn insert_ended(&mut self, reservation: Reservation) {
        let max = self.capacity / PARTITIONS + LAPSED_SPARE;
        let at = index(reservation.id);
        self.insert(reservation);
        while let Some(partition) = self.partitions.get(at)
            && partition.ended_weight > max
            && let Some(&first) = partition.ended.first()
        {
            self.take(first.id);
        }
    }

    /// Looks up an unexpired reservation.
    pub(crate) fn find(&self, id: ReservationId, now: Now) -> Option<&Reservation> {
        self.get(id).filter(|reservation| reservation.is_open(now.log))
    }

    /// Removes a reservation that was committed or cancelled.
    #[inline]
    pub(crate) fn take(&mut self, id: ReservationId) -> Option<Reservation> {
        let partition = Arc::make_mut(self.partitions.get_mut(index(id))?);
        let taken = partition.by_id.remove(&id)?;
        partition.by_expiry.remove(&taken.expiry_key());
        if !taken.is_lapsed() {
            self.count -= 1;
            self.weight = self.weight.saturating_sub(taken.weight());
        } else if taken.is_admission() {
            partition.lapsed.remove(&taken.expiry_key());
        } else {
            partition.ended.remove(&taken.expiry_key());
            partition.ended_weight = partition.ended_weight.saturating_sub(taken.weight());
        }
        Some(taken)
    }

    /// Removes a reservation and counts it as expired.
    pub(crate) fn take_expired(&mut self, id: ReservationId) -> Option<Reservation> {
        self.take(id).inspect(|taken| self.expired += u64::from(!taken.is_lapsed()))
    }

    /// The id of a reservation that has expired by `now`.
    pub(crate) fn next_expired(&self, now: Now) -> Option<ReservationId> {
        let mut earliest = self.partitions.iter().filter_map(|one| one.by_expiry.first());
        earliest.find(|hold| hold.end <= now.log).map(|hold| hold.id)
    }

    /// The reservations that follow `after` in a fixed order; all of them for `None`.
    pub fn iter_after(&self, after: Option<ReservationId>) -> impl Iterator<Item = &Reservation> {
        let mut from = after;
        self.partitions.iter().skip(after.map_or(0, index)).flat_map(move |partition| {
            let from = from.take().map_or(Bound::Unbounded, Bound::Excluded);
            partition.by_id.range((from, Bound::Unbounded)).map(|(_, reservation)| reservation)
        })
    }

    /// The reservations of one partition, ordered by id.
    pub(crate) fn partition(&self, at: usize) -> impl Iterator<Item = &Reservation> {
        self.partitions.get(at).into_iter().flat_map(|partition| partition.by_id.values())
    }

    /// The number of reservations, including expired ones not yet swept.
    pub fn count(&self) -> usize {
        self.count
    }

    /// The part of the capacity that is used, by number or by weight.
    pub(crate) fn used(&self) -> usize {
        self.count.max(self.weight.div_ceil(PARTS_MEAN_MAX))
    }

    /// The number of reservations that expired without commit or cancellation.
    pub fn expired(&self) -> u64 {
        self.expired
    }

    /// Looks up a reservation, even if it has expired.
    #[inline]
    pub(crate) fn get(&self, id: ReservationId) -> Option<&Reservation> {
        self.partitions.get(index(id))?.by_id.get(&id)
    }
}

/// Ids are keyed hashes, so callers cannot pick a partition.
#[inline]
fn index(id: ReservationId) -> usize {
    (id.high() % PARTITIONS as u64) as usize
}

#[cfg(test)]
#[path = "table_tests.rs"]
mod tests;
