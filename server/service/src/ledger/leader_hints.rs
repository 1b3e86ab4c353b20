//! Remembers which member leads the counters that an agent has charged lately.
//!
//! An agent cannot compute a counter's group, because it lacks the cluster's secret. A wrong hint
//! costs only the hop that a right one saves.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use tollgate_core::key::Key;

/// Counters that have a hint at once, in 128 KiB.
const HINTS: u64 = 1 << 14;

/// The bits of a hint that are those of the leader's random ID. The others are the key's.
const LEADER_BITS: u64 = 0xffff;

/// The leaders of recent counters, and a handle `C` to each member.
pub(crate) struct LeaderHints<C> {
    hints: Box<[AtomicU64]>,
    members: ArcSwap<Vec<(u64, C)>>,
    is_wanted: AtomicBool,
}

impl<C> Default for LeaderHints<C> {
    fn default() -> Self {
        let hints = (0..HINTS).map(|_| AtomicU64::new(0)).collect();
        Self { hints, members: ArcSwap::default(), is_wanted: AtomicBool::new(false) }
    }
}

impl<C: Clone> LeaderHints<C> {
    /// A counter's leader.
    pub(super) fn of(&self, key: Key) -> Option<C> {
        let hint = self.hints.get((key.high() % HINTS) as usize)?.load(Ordering::Relaxed);
        let members = self.members.load();
        members.iter().find(|(id, _)| hint == pack(key, *id)).map(|(_, it)| it.clone())
    }

    /// Records a counter's leader, unless that is 0.
    pub(super) fn learn(&self, key: Key, leader: u64) {
        if let Some(hint) = self.hints.get((key.high() % HINTS) as usize).filter(|_| leader != 0) {
            hint.store(pack(key, leader), Ordering::Relaxed);
            self.is_wanted.store(true, Ordering::Relaxed);
        }
    }

    /// Whether a leader was recorded since the last call.
    pub(crate) fn take_demand(&self) -> bool {
        self.is_wanted.swap(false, Ordering::Relaxed)
    }

    /// Replaces the members that may get calls.
    pub(crate) fn set_members(&self, members: Vec<(u64, C)>) {
        self.members.store(Arc::new(members));
    }
}

const fn pack(key: Key, leader: u64) -> u64 {
    key.low() & !LEADER_BITS | leader & LEADER_BITS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_needs_the_same_key_and_a_connected_leader() {
        let hints = LeaderHints::default();
        let (key, rival) = (Key::from_halves(1, 1 << 40), Key::from_halves(1 + HINTS, 2 << 40));
        hints.learn(key, 0);
        assert!(!hints.take_demand());
        hints.learn(key, 7);
        assert_eq!((hints.of(key), hints.take_demand()), (None, true));

        hints.set_members(vec![(7, "a"), (8, "b")]);
        assert_eq!((hints.of(key), hints.of(rival)), (Some("a"), None));
        hints.learn(rival, 8);
        assert_eq!((hints.of(key), hints.of(rival)), (None, Some("b")));
    }
}
