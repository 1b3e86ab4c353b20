//! Numbers one core's decisions, and knows which of them still wait for a node.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_core::command::DecisionTag;

/// Open decisions of one core. Some outlive their clients, so connections do not bound them.
const OPEN_MAX: usize = 65_536;

pub(crate) struct Session {
    pub(crate) id: u64,
    sequences: Mutex<Sequences>,
}

#[derive(Default)]
struct Sequences {
    last: u64,
    open: BTreeSet<u64>,
}

/// A decision whose reply the ledger keeps until this is dropped.
pub struct OpenDecision {
    session: Arc<Session>,
    sequence: u64,
}

impl Default for Session {
    fn default() -> Self {
        // The keys of this hash are from the operating system.
        Self { id: RandomState::new().hash_one(()), sequences: Mutex::default() }
    }
}

impl Session {
    pub(crate) fn open(self: &Arc<Self>) -> Option<OpenDecision> {
        let mut sequences = self.sequences.lock();
        if sequences.open.len() >= OPEN_MAX {
            return None;
        }
        sequences.last += 1;
        let sequence = sequences.last;
        sequences.open.insert(sequence);
        Some(OpenDecision { session: Arc::clone(self), sequence })
    }
}

impl OpenDecision {
    /// The tag of the first attempt.
    pub fn tag(&self) -> DecisionTag {
        let sequence = self.sequence;
        let oldest = self.session.sequences.lock().open.first().copied().unwrap_or(sequence);
        DecisionTag { session: self.session.id, sequence, oldest, ..DecisionTag::default() }
    }
}

impl Drop for OpenDecision {
    fn drop(&mut self) {
        self.session.sequences.lock().open.remove(&self.sequence);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_waits_for_the_slowest_decision() {
        let session = Arc::new(Session::default());
        let [first, second, third] = [(); 3].map(|()| session.open().unwrap());
        drop(second);
        assert_eq!((third.tag().sequence, third.tag().oldest), (3, 1));
        drop(first);
        assert_eq!(third.tag().oldest, 3);
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| session.open())).len(), OPEN_MAX - 1);
        assert_ne!(session.id, Session::default().id);
    }
}
