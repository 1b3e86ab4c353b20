//! Savepoints for rolling back a charge within the same step.

use super::cold_start::SlotOrigin;
use super::shard::Shard;
use super::slots::Slot;
use crate::bucket::Bucket;
use crate::key::Key;

/// A bucket as it was before a charge that may have to be rolled back.
#[derive(Clone, Debug)]
pub struct Savepoint {
    key: Key,
    state: Option<State>,
}

/// The fields of a slot that charges modify.
#[derive(Clone, Debug)]
pub(super) struct State {
    bucket: Bucket,
    fill: u8,
    origin: SlotOrigin,
}

impl From<&Slot> for State {
    fn from(slot: &Slot) -> Self {
        Self { bucket: slot.bucket.clone(), fill: slot.fill, origin: slot.origin }
    }
}

impl Savepoint {
    /// The bucket's key.
    pub fn key(&self) -> Key {
        self.key
    }
}

impl Shard {
    /// Saves the state that [`Self::restore`] needs to undo every charge of `key` made since.
    pub fn save(&self, key: Key) -> Savepoint {
        let slot = self.find(key).and_then(|at| self.slots.at(at));
        let durable = || {
            let bucket = self.accounts.get(key)?.bucket.clone();
            Some(State { bucket, fill: 0, origin: SlotOrigin::default() })
        };
        Savepoint { key, state: slot.map(State::from).or_else(durable) }
    }

    /// Restores the saved bucket.
    pub fn restore(&mut self, saved: Savepoint) {
        let Some(at) = self.find(saved.key) else {
            return self.restore_account(saved.key, saved.state.map(|state| state.bucket));
        };
        let Some(state) = saved.state else { return self.remove(at) };
        self.restore_state(at, state);
    }

    /// Restores the slot at `at`.
    pub(super) fn restore_state(&mut self, at: u16, State { bucket, fill, origin }: State) {
        let Some(slot) = self.slots.at_mut(at) else { return };
        let (before, after, domain) = (slot.bucket.heap_bytes(), bucket.heap_bytes(), slot.domain);
        slot.bucket = bucket;
        (slot.fill, slot.origin) = (fill, origin);
        self.resize(at, domain, before, after);
    }
}
