//! Copies of a part of a replica, for a member that has none.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use super::state::State;
use super::{Replica, View};
use crate::key::Key;
use crate::reservation::{Reservation, Reservations};
use crate::store::{Shard, ShardBounds};

/// The part of a replica that a reader needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// Everything.
    All,
    /// These counters, with their reservations and leases.
    Keys(BTreeSet<Key>),
    /// The durable counters of these shards.
    Accounts(Range<usize>),
    /// The durable counters that have notices.
    Notifying,
    /// The reservations and their holds.
    Reservations,
}

impl View {
    /// A copy that has at least the selected part, and the same shards and time.
    #[must_use]
    pub fn select(&self, selection: &Selection) -> Self {
        let empty = Arc::new(Shard::new(ShardBounds::default()));
        let source = &self.0.state;
        let used: BTreeSet<_> = match selection {
            Selection::Keys(keys) => {
                keys.iter().filter_map(|it| source.shards.index(*it)).collect()
            }
            _ => BTreeSet::new(),
        };
        let select = |at: usize, shard: &Shard| match selection {
            Selection::All => None,
            Selection::Keys(keys) => {
                used.contains(&at).then(|| shard.filtered(|key, _| keys.contains(&key)))
            }
            Selection::Accounts(range) => (range.contains(&at) && !shard.accounts().is_empty())
                .then(|| shard.with_accounts(shard.accounts().iter_after(None))),
            Selection::Notifying => (shard.accounts().notifying_count() > 0)
                .then(|| shard.with_accounts(shard.accounts().notifying_after(None))),
            Selection::Reservations => Some(shard.without_counters()),
        };
        let open = match selection {
            Selection::All => return self.clone(),
            Selection::Reservations => source.open.clone(),
            Selection::Keys(keys) if keys.iter().any(|key| self.holders(*key).next().is_some()) => {
                let holds =
                    |it: &&Reservation| it.parts.iter().any(|part| keys.contains(&part.key));
                let open = self.reservations().filter(holds).cloned().collect();
                let capacity = source.bounds.map_or(0, |bounds| bounds.reservations_max);
                Reservations::restore(open, capacity, 0).unwrap_or_default()
            }
            _ => Reservations::default(),
        };
        let shards = source
            .shards
            .map(|at, shard| select(at, shard).map_or_else(|| Arc::clone(&empty), Arc::new));
        let state = State { latest: source.latest, bounds: source.bounds, shards, open };
        Self(Replica { state, ..Replica::default() })
    }
}

#[cfg(test)]
#[path = "selection_tests.rs"]
mod tests;
