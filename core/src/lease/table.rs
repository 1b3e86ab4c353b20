//! A holder's slices, and which keys are hot enough to get one.
//!
//! Its owner supplies the hashes, the lock and the transport.

use std::time::Duration;

use hashbrown::HashTable;

use super::{LeaseId, Renewal, RoundTrip, Slice};
use crate::time::{LogTime, Monotonic};

/// A key is hot from this many requests in [`HEAT_PERIOD`]. Fewer cost less than their renewals.
const HOT_REQUESTS: u8 = 5;
const HEAT_PERIOD: Duration = Duration::from_secs(1);
/// Keys whose requests are counted at once.
const HEAT_CELLS: usize = 256;

/// A bounded table of slices, each with what it is a lease on.
#[derive(Debug)]
pub struct SliceTable<T> {
    entries: HashTable<SliceEntry<T>>,
    capacity: usize,
    next_id: LeaseId,
    /// Empty until the first request.
    heat: Vec<HeatCell>,
}

/// A slice and its subject.
#[derive(Debug)]
pub struct SliceEntry<T> {
    hash: u64,
    /// The subject of the lease.
    pub subject: T,
    /// The lease.
    pub slice: Slice,
}

/// Counts the requests of the key that dominates the cell (Boyer and Moore's majority vote).
#[derive(Clone, Copy, Debug, Default)]
struct HeatCell {
    hash: u64,
    until: Monotonic,
    requests: u8,
}

impl<T> SliceTable<T> {
    /// An empty table of at most `capacity` slices, whose ids count up from `first_id`.
    pub fn new(first_id: LeaseId, capacity: usize) -> Self {
        Self { entries: HashTable::new(), capacity, next_id: first_id, heat: Vec::new() }
    }

    /// The number of slices.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the table has no slices.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The slice of a subject.
    #[inline]
    pub fn find(&mut self, hash: u64, is_it: impl Fn(&T) -> bool) -> Option<&mut SliceEntry<T>> {
        self.entries.find_mut(hash, |entry| is_it(&entry.subject))
    }

    /// The slice of a lease.
    pub fn find_lease(&mut self, hash: u64, id: LeaseId) -> Option<&mut SliceEntry<T>> {
        self.entries.find_mut(hash, |entry| entry.slice.id() == id)
    }

    /// Counts a request for a key without a slice, and returns whether the key is hot.
    pub fn is_hot(&mut self, hash: u64, now: Monotonic) -> bool {
        self.heat.resize(HEAT_CELLS, HeatCell::default());
        // The low bits may have chosen this table.
        let Some(cell) = self.heat.get_mut((hash >> 32) as usize % HEAT_CELLS) else {
            return false;
        };
        if cell.requests == 0 || cell.until <= now {
            *cell = HeatCell { hash, until: now.plus(HEAT_PERIOD), requests: 0 };
        }
        let is_own = cell.hash == hash;
        cell.requests = if is_own { cell.requests.saturating_add(1) } else { cell.requests - 1 };
        is_own && cell.requests >= HOT_REQUESTS
    }

    /// Whether the table has no room for another slice.
    pub fn is_full(&self) -> bool {
        self.entries.len() >= self.capacity
    }

    /// Adds an empty slice for a subject that has none; `None` if the table is full.
    pub fn insert(&mut self, hash: u64, subject: T, now: Monotonic) -> Option<&mut SliceEntry<T>> {
        if self.is_full() {
            return None;
        }
        self.next_id.number += 1;
        let entry = SliceEntry { hash, subject, slice: Slice::new(self.next_id, now) };
        Some(self.entries.insert_unique(hash, entry, |entry| entry.hash).into_mut())
    }

    /// Drops closed slices, and starts the renewals that are due.
    pub fn renew_due(
        &mut self,
        round_trip: RoundTrip,
        now: Monotonic,
        mut send: impl FnMut(u64, &T, Renewal),
    ) {
        self.entries.retain(|SliceEntry { hash, subject, slice }| {
            if slice.is_closed(now) {
                return false;
            }
            if slice.is_due(now) {
                send(*hash, subject, slice.renew(round_trip, now));
            }
            true
        });
    }

    /// Ends the expired subleases of every slice: see [`Slice::expire_subleases`].
    pub fn expire_subleases(&mut self, now: LogTime) {
        self.entries.iter_mut().for_each(|entry| entry.slice.expire_subleases(now));
    }

    /// When the next renewal is due.
    pub fn next_renewal(&self) -> Option<Monotonic> {
        self.entries.iter().map(|entry| entry.slice.renew_at()).min()
    }

    /// Releases every slice: see [`Slice::release`].
    pub fn release_all(&mut self, now: Monotonic) {
        self.entries.iter_mut().for_each(|entry| entry.slice.release(now));
    }

    /// Releases every slice, and takes no more.
    pub fn close(&mut self, now: Monotonic) {
        self.capacity = 0;
        self.release_all(now);
    }
}
