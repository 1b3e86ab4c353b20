//! A group's open reservations, in copy-on-write partitions.

use std::sync::Arc;

use super::RestoreError;
use crate::key::ReservationId;
use crate::reservation::{CapacityError, PARTS_MEAN_MAX, Reservation, Reservations};
use crate::time::Now;

/// Number of partitions. A write during a view copies one.
pub const CELLS: usize = 64;

/// The reservation table, bounded as a whole.
#[derive(Clone, Debug)]
pub(super) struct OpenReservations {
    cells: Vec<Arc<Reservations<()>>>,
    count: usize,
    /// Their total weight: see [`PARTS_MEAN_MAX`].
    parts: usize,
    capacity: usize,
    expired: u64,
}

impl Default for OpenReservations {
    fn default() -> Self {
        // The bound is enforced here, so cells are unbounded.
        let cell = Arc::new(Reservations::new(usize::MAX));
        Self { cells: vec![cell; CELLS], count: 0, parts: 0, capacity: 0, expired: 0 }
    }
}

impl OpenReservations {
    /// How many may be open from now on.
    pub(super) fn set_capacity(&mut self, capacity: usize) {
        self.capacity = capacity;
    }

    /// Checks capacity for one more reservation of this weight.
    pub(super) fn admit(&self, parts: usize) -> Result<(), CapacityError> {
        let parts_max = self.capacity.saturating_mul(PARTS_MEAN_MAX);
        let fits = self.count < self.capacity && self.parts.saturating_add(parts) <= parts_max;
        if fits { Ok(()) } else { Err(CapacityError) }
    }

    /// Whether the id is present, expired or not.
    pub(super) fn contains(&self, id: ReservationId) -> bool {
        self.cell_of(id).is_some_and(|cell| cell.contains(id))
    }

    /// Inserts a reservation with a unique id.
    pub(super) fn insert(&mut self, reservation: Reservation) {
        let parts = reservation.weight();
        let Some(cell) = self.cell_mut(reservation.id) else { return };
        cell.insert(reservation, ());
        self.count += 1;
        self.parts += parts;
    }

    /// Looks up an unexpired reservation.
    pub(super) fn find(&self, id: ReservationId, now: Now) -> Option<&Reservation> {
        self.cell_of(id)?.get(id, now)
    }

    /// Takes out one that was settled or released.
    pub(super) fn take(&mut self, id: ReservationId) -> Option<Reservation> {
        let (taken, ()) = self.cell_mut(id)?.take(id)?;
        self.count -= 1;
        self.parts = self.parts.saturating_sub(taken.weight());
        Some(taken)
    }

    /// Removes one and counts it as expired.
    pub(super) fn take_expired(&mut self, id: ReservationId) -> Option<Reservation> {
        let taken = self.take(id)?;
        self.expired += 1;
        Some(taken)
    }

    /// The id of one that has expired by `now`.
    pub(super) fn next_expired(&self, now: Now) -> Option<ReservationId> {
        let next = |cell: &Arc<Reservations<()>>| cell.next_expiry();
        self.cells.iter().filter_map(next).find(|hold| hold.end <= now.log).map(|hold| hold.id)
    }

    /// All of them, in a fixed order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Reservation> {
        self.cells.iter().flat_map(|cell| cell.iter().map(|(reservation, ())| reservation))
    }

    /// Those of one part, in a fixed order.
    pub(super) fn cell(&self, at: usize) -> impl Iterator<Item = &Reservation> {
        let all = self.cells.get(at).into_iter();
        all.flat_map(|cell| cell.iter().map(|(reservation, ())| reservation))
    }

    /// How many there are.
    pub(super) fn len(&self) -> usize {
        self.count
    }

    /// The part of the capacity that is used, by number or by weight.
    pub(super) fn used(&self) -> usize {
        self.count.max(self.parts.div_ceil(PARTS_MEAN_MAX))
    }

    /// How many expired without commit or cancellation.
    pub(super) fn expired(&self) -> u64 {
        self.expired
    }

    /// Restores the table.
    pub(super) fn from_parts(
        all: Vec<Reservation>,
        capacity: usize,
        expired: u64,
    ) -> Result<Self, RestoreError> {
        let mut open = Self { capacity, expired, ..Self::default() };
        for reservation in all {
            if open.contains(reservation.id) {
                return Err(RestoreError::Duplicate);
            }
            open.insert(reservation);
        }
        Ok(open)
    }

    fn cell_of(&self, id: ReservationId) -> Option<&Reservations<()>> {
        self.cells.get(index(id)).map(|cell| &**cell)
    }

    fn cell_mut(&mut self, id: ReservationId) -> Option<&mut Reservations<()>> {
        self.cells.get_mut(index(id)).map(Arc::make_mut)
    }
}

/// Ids are keyed hashes, so callers cannot pick a partition.
fn index(id: ReservationId) -> usize {
    (id.high() % CELLS as u64) as usize
}
