//! Three real replicas, resized as their leaders would.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use tollgate_core::command::{Call, ChargeOp};
use tollgate_core::key::Key;
use tollgate_core::replica::{Batch, Replica};
use tollgate_core::time::Now;

use super::*;
use crate::gateway::fixture::{each, hits, per_hour};
use crate::gateway::group_handle::summarize;

const BY_KEYS: GroupBounds =
    GroupBounds { keys_max: 8_000, bytes_max: 1 << 30, reservations_max: 100 };
/// Room for as many keys, of 48 bytes each.
const BY_BYTES: GroupBounds = GroupBounds { keys_max: 60_000, bytes_max: 8_000 * 48, ..BY_KEYS };
/// A limit that one hit exhausts, and one that it hardly uses.
const EXHAUSTED: u32 = 1;
const AMPLE: u32 = 100;
/// Another limit that one hit exhausts.
const ALSO_EXHAUSTED: u32 = 1_001;
/// The ways in which a limit's keys fall into the groups.
const SPREADS: [&[usize]; 5] = [&[0], &[1], &[0, 1], &[0, 0, 0, 1, 2], &[0, 1, 2]];
/// The store's keys, and the 2 % that may stay if only exhausted counters could be evicted.
const KEYS_MAX: usize = 24_480;

struct Store {
    part: GroupBounds,
    groups: [Replica; 3],
    added: u64,
}

impl Store {
    fn new(part: GroupBounds) -> Self {
        let mut store = Self { part, groups: Default::default(), added: 0 };
        (0..3).for_each(|group| store.apply(group, Command::SetBounds(part)));
        store
    }

    fn apply(&mut self, group: usize, command: Command) {
        let calls = vec![Call::new(command)];
        self.groups[group].apply(&Batch { at: Now::default(), session: None, calls });
    }

    fn tick(&mut self) {
        let summaries = self.groups.each_ref().map(summarize);
        let limits = self.groups.each_ref().map(Replica::usage_by_limit);
        for group in 0..3 {
            let (mut summaries, mut limits) = (summaries.clone(), limits.to_vec());
            summaries.swap(0, group);
            limits.swap(0, group);
            let is_due = summaries[0].usage.trims_due > 0;
            if let Some(command) = resize(self.part, &summaries, || limits, is_due) {
                self.apply(group, command);
            }
        }
    }

    /// Charges new keys of a limit to these groups in turn.
    fn add(&mut self, groups: &[usize], keys: usize, limit: u32) {
        for (number, &group) in groups.iter().cycle().take(keys).enumerate() {
            if number % 700 == 0 {
                self.tick();
            }
            self.added += 1;
            let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(self.added);
            let (key, domain) = (Key::from_halves(hash >> 32, hash), DomainTag(limit));
            let quota = per_hour(u64::from(limit % 1_000));
            let op = ChargeOp { key, domain, ..hits(0, quota, 1) };
            self.apply(group, each(vec![op]).command);
        }
        self.tick();
    }

    fn keys(&self) -> usize {
        self.groups.iter().map(|group| group.usage().keys).sum()
    }

    fn keys_of(&self, limit: u32) -> usize {
        self.groups.iter().flat_map(Replica::slots).filter(|slot| slot.domain.0 == limit).count()
    }

    fn stored(&self) -> BTreeSet<Key> {
        self.groups.iter().flat_map(Replica::slots).map(|slot| slot.key).collect()
    }

    fn refused(&self) -> u64 {
        self.groups.iter().map(|group| group.totals().stats.refused).sum()
    }

    /// The allocated cells, which take the memory.
    fn cells(&self) -> usize {
        let cells = |group: &Replica| -> usize {
            let view = group.view();
            (0..).map_while(|at| view.shard_snapshot(at)).map(|shard| shard.cells.len()).sum()
        };
        self.groups.iter().map(cells).sum()
    }
}

#[test]
fn store_with_room_evicts_nobody() {
    let tiny = GroupBounds { keys_max: 334, ..BY_KEYS };
    for (part, keys) in [(BY_KEYS, 15_000), (BY_BYTES, 15_000), (tiny, 600)] {
        for groups in [&[1][..], &[0, 2], &[0, 0, 0, 1], &[0, 1, 2]] {
            let mut store = Store::new(part);
            store.add(groups, keys, AMPLE);
            assert_eq!(store.keys(), keys, "{part:?} {groups:?}");
        }
    }
}

#[test]
fn moving_skew_keeps_the_total() {
    for (part, limit) in [(BY_KEYS, AMPLE), (BY_KEYS, EXHAUSTED), (BY_BYTES, AMPLE)] {
        let mut store = Store::new(part);
        for group in 0..3 {
            store.add(&[group], 26_000, limit);
            let (keys, cells) = (store.keys(), store.cells());
            assert!((23_000..=KEYS_MAX).contains(&keys), "{part:?} {limit} {group}: {keys}");
            assert!(cells < 40_000, "{part:?} {limit} {group}: {cells}");
            assert!(store.groups[group].usage().keys >= 17_000 / (group + 1));
        }
    }
}

#[test]
fn trimming_spares_smaller_limits() {
    let mut store = Store::new(BY_KEYS);
    store.add(&[0], 1_000, AMPLE);
    store.add(&[0], 22_000, EXHAUSTED);
    store.add(&[1, 2], 20_000, AMPLE);
    let small = store.groups[0].slots().filter(|slot| slot.domain == DomainTag(AMPLE));
    assert_eq!(small.count(), 1_000);
}

/// Every pair of spreads, with a flood that can evict itself and with one that cannot.
fn cases() -> impl Iterator<Item = (&'static [usize], &'static [usize], u32)> {
    let pairs = SPREADS.into_iter().flat_map(|one| SPREADS.map(|other| (one, other)));
    pairs.flat_map(|(one, other)| [AMPLE, ALSO_EXHAUSTED].map(|flood| (one, other, flood)))
}

#[test]
fn flood_spares_limit_within_its_share() {
    for (part, case) in [BY_KEYS, BY_KEYS, BY_BYTES].into_iter().cycle().zip(cases()) {
        let ((groups, flooded, flood), mut store) = (case, Store::new(part));
        store.add(groups, 8_000, EXHAUSTED);
        store.add(flooded, 30_000, flood);
        assert_eq!(store.keys_of(EXHAUSTED), 8_000, "{case:?}");
        assert!((23_000..=KEYS_MAX).contains(&store.keys()), "{case:?}: {}", store.keys());
    }
}

#[test]
fn small_shards_spare_a_small_limit() {
    // `keys_max` sets the number of shards, so each has room for only about 20 keys.
    let mut store =
        Store::new(GroupBounds { keys_max: 333_334, bytes_max: 16_000 * 48, ..BY_KEYS });
    store.add(&[0, 1, 2], 3_000, EXHAUSTED);
    for (groups, flood) in [&[0][..], &[0, 1, 2], &[2]].into_iter().zip(AMPLE..) {
        store.add(groups, 50_000, flood);
    }
    assert_eq!(store.keys_of(EXHAUSTED), 3_000);
}

#[test]
fn new_limit_gets_its_share() {
    for case in cases() {
        let ((groups, flooded, flood), mut store) = (case, Store::new(BY_KEYS));
        store.add(flooded, 40_000, flood);
        store.add(groups, 7_000, EXHAUSTED);
        // In shards this small, the flood can have too few provisional counters by chance.
        assert!(store.keys_of(EXHAUSTED) >= 6_800, "{case:?}: {}", store.keys_of(EXHAUSTED));
        assert!(store.keys() <= KEYS_MAX, "{case:?}: {}", store.keys());
    }
}

#[test]
fn two_floods_keep_the_bounds_and_lock_nobody_out() {
    for case in cases() {
        let ((groups, flooded, flood), mut store) = (case, Store::new(BY_KEYS));
        store.add(groups, 20_000, EXHAUSTED);
        for _ in 0..60 {
            store.add(flooded, 300, flood);
            store.add(groups, 300, EXHAUSTED);
        }
        let shares = [EXHAUSTED, flood].map(|limit| store.keys_of(limit));
        assert!(shares[0] > 11_000 && shares[1] > 500, "{case:?}: {shares:?}");
        assert!(store.keys() <= KEYS_MAX + 240, "{case:?}: {shares:?}");
        assert_eq!(store.refused(), 0, "{case:?}");
    }
}

#[test]
fn flood_spares_the_counters_before_it() {
    for groups in [&[0][..], &[0, 1], &[0, 1, 2]] {
        for flood in [EXHAUSTED, ALSO_EXHAUSTED, AMPLE] {
            let mut store = Store::new(BY_KEYS);
            store.add(groups, 15_000, EXHAUSTED);
            let earlier = store.stored();
            store.add(groups, 30_000, flood);
            assert!(store.keys() <= KEYS_MAX, "{groups:?} {flood}: {}", store.keys());
            // Shards of a hundred keys fill so unevenly that a trim can reach beyond the provisional.
            let lost = earlier.difference(&store.stored()).count();
            assert!(lost <= 30, "{groups:?} {flood}: {lost}");
            assert_eq!(store.refused(), 0, "{groups:?} {flood}");
        }
    }
}

#[test]
fn limit_in_one_group_weighs_less() {
    let mut store = Store::new(BY_KEYS);
    store.add(&[0], 20_000, AMPLE);
    store.tick();
    assert_eq!(store.groups[0].weights().of(DomainTag(AMPLE)), Weights::EVEN / 3);
}

#[test]
fn smallest_store_locks_nobody_out() {
    let mut store = Store::new(GroupBounds { keys_max: 334, ..BY_KEYS });
    store.add(&[0, 1, 2], 5_000, EXHAUSTED);
    assert_eq!(store.refused(), 0);
    // A smaller limit still finds room in shards that are beyond their bounds.
    store.add(&[0], 10, AMPLE);
    assert_eq!(store.groups[0].slots().filter(|slot| slot.domain.0 == AMPLE).count(), 10);
}

#[test]
fn repeated_first_bounds_change_nothing() {
    let mut store = Store::new(BY_KEYS);
    store.add(&[0], 9_000, AMPLE);
    store.apply(0, Command::SetBounds(BY_KEYS));
    assert!(store.groups[0].bounds().unwrap().keys_max >= 16_000);
}

#[test]
fn one_group_gets_all_reservations() {
    let bound = |own, other| {
        let used = Spread::new([own, 0, other].into_iter());
        Resource { part: 100, per_key: 1, used, limits: Vec::new() }.strict_bound()
    };
    let mut used = 0;
    for _ in 0..6 {
        assert!((300..303).contains(&(bound(used, 0) + 2 * bound(0, used))));
        used = bound(used, 0);
    }
    assert_eq!((used, bound(0, used)), (300, 0));
}
