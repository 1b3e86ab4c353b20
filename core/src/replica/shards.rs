//! A group's copy-on-write shards.

use std::sync::Arc;

use super::RestoreError;
use crate::command::Bounds;
use crate::key::Key;
use crate::store::{self, Shard};
use crate::time::Now;

/// Keys of a full shard. A shard that a view holds is copied whole with the first charge after it,
/// so small ones keep that charge short.
const KEYS_PER_SHARD: usize = 1_024;

/// The fewest shards: what a charge copies stays small in a small group.
const SHARDS_MIN: usize = 64;

/// The most shards: memory that an empty group takes.
const SHARDS_MAX: usize = 16_384;

/// Ticks per full sweep. Each tick sweeps whole shards, so an open view causes few copies.
const SWEEP_TICKS: usize = 30;

/// The shards; none before the group knows its bounds.
#[derive(Clone, Debug, Default)]
pub(super) struct Shards {
    all: Vec<Arc<Shard>>,
    /// The next one that is swept.
    hand: usize,
}

impl Shards {
    /// Sets the total capacity. The first call creates the shards and marks the group's start time.
    pub(super) fn set_bounds(&mut self, bounds: Bounds, now: Now) {
        if self.all.is_empty() {
            let required = bounds.keys_max.div_ceil(KEYS_PER_SHARD).clamp(SHARDS_MIN, SHARDS_MAX);
            let count = required.next_power_of_two();
            let empty = Arc::new(Shard::starting_at(now, shard_bounds(bounds, count)));
            self.all = vec![empty; count];
            return;
        }
        let shard_bounds = shard_bounds(bounds, self.all.len());
        for shard in &mut self.all {
            Arc::make_mut(shard).set_bounds(shard_bounds);
        }
    }

    /// The shard of `key`. The low half of a key hashes inside its shard, so the high half chooses.
    pub(super) fn for_key(&self, key: Key) -> Option<&Shard> {
        self.all.get(self.index(key)?).map(|shard| &**shard)
    }

    /// The shard at an index.
    pub(super) fn at(&self, at: usize) -> Option<&Shard> {
        self.all.get(at).map(|shard| &**shard)
    }

    /// All of them.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Shard> {
        self.all.iter().map(|shard| &**shard)
    }

    /// How many there are.
    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    /// The next one to be swept.
    pub(super) fn hand(&self) -> usize {
        self.hand
    }

    /// Settles all expired leases, and frees expired buckets in the next few shards.
    pub(super) fn sweep(&mut self, now: Now) {
        for shard in self.all.iter_mut().filter(|shard| shard.has_expired_leases(now)) {
            Arc::make_mut(shard).expire_leases(now);
        }
        let count = self.all.len();
        for _ in 0..count.div_ceil(SWEEP_TICKS) {
            let Some(shard) = self.all.get_mut(self.hand) else { return };
            self.hand = (self.hand + 1) % count;
            // Avoid copying a shard with nothing expired.
            if shard.has_expired(now) {
                let cells = shard.cell_count();
                Arc::make_mut(shard).sweep(cells, now);
            }
        }
    }

    /// Assembles a complete set of restored shards.
    pub(super) fn from_parts(all: Vec<Arc<Shard>>, hand: usize) -> Result<Self, RestoreError> {
        let count = all.len();
        let is_in_range = count.is_power_of_two() && (SHARDS_MIN..=SHARDS_MAX).contains(&count);
        let is_valid = count == 0 || is_in_range;
        if !is_valid || hand >= count.max(1) {
            return Err(RestoreError::Shards { found: count });
        }
        Ok(Self { all, hand })
    }

    fn index(&self, key: Key) -> Option<usize> {
        usize::try_from(key.high() % u64::try_from(self.all.len()).ok()?.max(1)).ok()
    }
}

impl store::Shards for Shards {
    fn shard(&mut self, key: Key) -> Option<&mut Shard> {
        let at = self.index(key)?;
        self.all.get_mut(at).map(Arc::make_mut)
    }
}

fn shard_bounds(bounds: Bounds, count: usize) -> store::Bounds {
    store::Bounds {
        keys_max: bounds.keys_max.div_ceil(count.max(1)),
        bytes_max: bounds.bytes_max.div_ceil(count.max(1)),
    }
}
