//! A group's copy-on-write shards.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::Arc;

use super::{RestoreError, Usage};
use crate::command::GroupBounds;
use crate::key::{DomainTag, Key};
use crate::store::{self, Shard, Weights};
use crate::time::{Now, Wall};

/// Keys of a full shard. A shard that a view holds is copied whole with the first charge after it,
/// so small ones keep that charge short.
const KEYS_PER_SHARD: usize = 1_024;

/// Keys of a full shard after the bounds have grown, at most: half of its positions.
const GROWN_KEYS_PER_SHARD: usize = 32_768;
/// The fewest shards: what a charge copies stays small in a small group.
const SHARDS_MIN: usize = 64;

/// The most shards: memory that an empty group takes.
const SHARDS_MAX: usize = 16_384;

/// Ticks per full sweep. Each tick sweeps whole shards, so an open view causes few copies.
const SWEEP_TICKS: usize = 30;

/// Cells that one trim scans, so that it delays the group's calls by milliseconds only.
const TRIM_CELLS_MAX: usize = 65_536;

/// The shards; none before the group knows its bounds.
#[derive(Clone, Debug, Default)]
pub(super) struct Shards {
    all: Vec<Arc<Shard>>,
    /// The bounds of each shard. A shard takes them with its next change, so that new bounds copy
    /// neither empty shards nor those that a view holds.
    each: store::ShardBounds,
    /// The limits' weights, which a shard takes together with its bounds.
    pub(super) weights: Weights,
    /// The next one that is swept.
    hand: usize,
}

impl Shards {
    /// Sets the total capacity. The first call creates the shards and marks the group's start time.
    pub(super) fn set_bounds(&mut self, bounds: GroupBounds, now: Now) {
        if self.all.is_empty() {
            let count = shard_count(bounds.keys_max);
            let empty = Arc::new(Shard::starting_at(now, shard_bounds(bounds, count)));
            self.all = vec![empty; count];
        }
        self.each = shard_bounds(bounds, self.all.len());
    }

    /// Sweeps the next few shards, evicts what the group holds beyond its bounds, and frees unused
    /// memory.
    pub(super) fn trim(&mut self, evicts_exhausted: bool, now: Now) {
        let (count, mut usage, mut scanned) = (self.all.len(), self.usage(), 0);
        for _ in 0..count {
            let is_over = self.is_over(usage);
            let Some(shard) = self.all.get_mut(self.hand) else { return };
            self.hand = (self.hand + 1) % count;
            scanned += usize::from(shard.cell_count());
            if is_over || shard.is_sparse() || shard.has_expired(now) {
                let shard = make_mut(shard, self.each, &self.weights);
                let (keys, bytes) = (shard.keys(), shard.bytes());
                shard.sweep(shard.cell_count(), now);
                if is_over {
                    shard.trim(self.each, evicts_exhausted, now);
                }
                shard.compact();
                usage.keys -= keys - shard.keys();
                usage.bytes -= bytes - shard.bytes();
            }
            if scanned >= TRIM_CELLS_MAX {
                return;
            }
        }
    }

    pub(super) fn set_clock(&mut self, from: Wall, now: Now) {
        for shard in &mut self.all {
            Arc::make_mut(shard).set_clock(from, now);
        }
    }

    pub(super) fn usage(&self) -> Usage {
        let (mut usage, mut cells, mut sparse) = (Usage::default(), 0, 0);
        for shard in self.iter() {
            usage.keys += shard.keys();
            usage.bytes += shard.bytes();
            cells += usize::from(shard.cell_count());
            sparse += usize::from(shard.is_sparse());
        }
        if self.is_over(usage) || sparse > self.all.len() / 4 {
            usage.trims_due = cells.div_ceil(TRIM_CELLS_MAX);
        }
        usage
    }

    /// Estimates each limit's usage from the first shards. Keys are hashed, so these are a fair
    /// sample, and the cost does not grow with the store.
    pub(super) fn usage_by_limit(&self) -> BTreeMap<DomainTag, Usage> {
        let (mut limits, mut sample) = (BTreeMap::<_, Usage>::new(), Usage::default());
        for used in self.iter().take(SHARDS_MIN).flat_map(Shard::usage_by_limit) {
            for sum in [limits.entry(used.tag).or_default(), &mut sample] {
                sum.keys += used.keys;
                sum.bytes += used.bytes;
            }
        }
        let all = self.usage();
        let scale = |used: usize, all: usize, sample: usize| {
            (used as u128 * all as u128 / sample.max(1) as u128) as usize
        };
        for limit in limits.values_mut() {
            limit.keys = scale(limit.keys, all.keys, sample.keys);
            limit.bytes = scale(limit.bytes, all.bytes, sample.bytes);
        }
        limits
    }

    fn is_over(&self, usage: Usage) -> bool {
        usage.keys > self.each.keys_max.saturating_mul(self.all.len())
            || usage.bytes > self.each.bytes_max.saturating_mul(self.all.len())
    }

    /// The shard of `key`. The low half of a key hashes inside its shard, so the high half chooses.
    pub(super) fn for_key(&self, key: Key) -> Option<&Shard> {
        self.all.get(self.index(key)?).map(|shard| &**shard)
    }

    /// Loads the keys' slots into the processor's cache. A lookup is a chain of cache misses, and
    /// only in such short loops do the misses of different keys overlap.
    pub(super) fn prefetch(&self, keys: impl Iterator<Item = Key> + Clone) {
        let shards = keys.filter_map(|key| Some((self.for_key(key)?, key)));
        shards.clone().for_each(|(shard, key)| shard.prefetch_index(key));
        for (shard, key) in shards {
            black_box(shard.find(key));
        }
    }

    /// The shard at an index.
    pub(super) fn at(&self, at: usize) -> Option<&Shard> {
        self.all.get(at).map(|shard| &**shard)
    }

    /// All of them.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Shard> {
        self.all.iter().map(|shard| &**shard)
    }

    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    /// A copy in which `replace` has replaced each shard.
    pub(super) fn map(&self, replace: impl Fn(usize, &Shard) -> Arc<Shard>) -> Self {
        let all = self.iter().enumerate().map(|(at, shard)| replace(at, shard)).collect();
        Self { all, weights: self.weights.clone(), ..*self }
    }

    /// The next one to be swept.
    pub(super) fn hand(&self) -> usize {
        self.hand
    }

    /// Settles all expired leases, closes some windows, and frees expired buckets in the next few shards.
    pub(super) fn sweep(&mut self, now: Now) {
        for shard in self.all.iter_mut().filter(|shard| shard.has_expired_leases(now)) {
            make_mut(shard, self.each, &self.weights).expire_leases(now);
        }
        let mut budget = store::ACCOUNTS_PER_SWEEP;
        for shard in self.all.iter_mut().filter(|shard| shard.accounts().is_due(now.epoch)) {
            if budget > 0 {
                budget -= Arc::make_mut(shard).accounts_mut().sweep(budget, now.epoch);
            }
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
    pub(super) fn from_parts(
        all: Vec<Arc<Shard>>,
        bounds: Option<GroupBounds>,
        weights: Weights,
        hand: usize,
    ) -> Result<Self, RestoreError> {
        let count = all.len();
        let is_in_range = count.is_power_of_two() && (SHARDS_MIN..=SHARDS_MAX).contains(&count);
        let is_valid = count == 0 || is_in_range;
        if !is_valid || hand >= count.max(1) {
            return Err(RestoreError::Shards { found: count });
        }
        let each = bounds.map(|bounds| shard_bounds(bounds, count)).unwrap_or_default();
        Ok(Self { all, each, weights, hand })
    }

    pub(super) fn index(&self, key: Key) -> Option<usize> {
        usize::try_from(key.high() % u64::try_from(self.all.len()).ok()?.max(1)).ok()
    }
}

impl store::Shards for &mut Shards {
    fn shard(&mut self, key: Key) -> Option<&mut Shard> {
        let at = self.index(key)?;
        self.all.get_mut(at).map(|shard| make_mut(shard, self.each, &self.weights))
    }
}

#[inline]
fn make_mut<'a>(
    shard: &'a mut Arc<Shard>,
    bounds: store::ShardBounds,
    weights: &Weights,
) -> &'a mut Shard {
    let shard = Arc::make_mut(shard);
    shard.approach_bounds(bounds);
    shard.set_weights(weights);
    shard
}

/// The most keys that a group can grow to, which started with room for `first_keys_max`. It keeps
/// its shards, and each has 16-bit positions.
pub fn keys_ceiling(first_keys_max: usize) -> usize {
    shard_count(first_keys_max) * GROWN_KEYS_PER_SHARD
}

fn shard_count(keys_max: usize) -> usize {
    keys_max.div_ceil(KEYS_PER_SHARD).clamp(SHARDS_MIN, SHARDS_MAX).next_power_of_two()
}

fn shard_bounds(bounds: GroupBounds, count: usize) -> store::ShardBounds {
    store::ShardBounds {
        keys_max: bounds.keys_max.div_ceil(count.max(1)),
        bytes_max: bounds.bytes_max.div_ceil(count.max(1)),
    }
}
