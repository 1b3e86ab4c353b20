//! Three real replicas, resized as their leaders would.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use tollgate_core::command::{Call, ChargeOp};
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::replica::{Batch, Replica};
use tollgate_core::time::Now;

use super::*;
use crate::gateway::fixture::{each, hits, per_hour};

const BY_KEYS: Bounds = Bounds { keys_max: 8_000, bytes_max: 1 << 30, reservations_max: 100 };
/// Room for as many keys, of 48 bytes each.
const BY_BYTES: Bounds = Bounds { keys_max: 60_000, bytes_max: 8_000 * 48, ..BY_KEYS };
/// A limit that one hit exhausts, and one that it hardly uses.
const EXHAUSTED: u32 = 1;
const AMPLE: u32 = 100;

struct Store {
    part: Bounds,
    groups: [Replica; 3],
    added: u64,
}

impl Store {
    fn new(part: Bounds) -> Self {
        let mut store = Self { part, groups: Default::default(), added: 0 };
        (0..3).for_each(|group| store.apply(group, Command::SetBounds(part)));
        store
    }

    fn apply(&mut self, group: usize, command: Command) {
        let calls = vec![Call { idempotency: None, command }];
        self.groups[group].apply(&Batch { at: Now::default(), session: None, calls });
    }

    fn tick(&mut self) {
        let all = self.groups.each_ref().map(Replica::usage);
        for (group, own) in all.into_iter().enumerate() {
            let others = [all[(group + 1) % 3], all[(group + 2) % 3]];
            let current = self.groups[group].bounds().unwrap();
            if let Some(command) = resize(self.part, current, own, &others, own.trims_due > 0) {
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
            let op = ChargeOp { key, domain, ..hits(0, per_hour(limit), 1) };
            self.apply(group, each(vec![op]).command);
        }
        self.tick();
    }

    fn keys(&self) -> usize {
        self.groups.iter().map(|group| group.usage().keys).sum()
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
    let tiny = Bounds { keys_max: 334, ..BY_KEYS };
    for (part, keys) in [(BY_KEYS, 20_000), (BY_BYTES, 20_000), (tiny, 600)] {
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
            assert!((23_000..26_500).contains(&keys), "{part:?} {limit} {group}: {keys}");
            assert!(cells < 40_000, "{part:?} {limit} {group}: {cells}");
            assert!(store.groups[group].usage().keys >= 23_000 / (group + 1));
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

#[test]
fn even_flood_reopens_no_counter() {
    let mut store = Store::new(Bounds { keys_max: 334, ..BY_KEYS });
    store.add(&[0, 1, 2], 5_000, EXHAUSTED);
    for stats in store.groups.iter().map(|group| group.totals().stats) {
        assert!(stats.refused > 0 && stats.evicted_over_limit == 0, "{stats:?}");
    }
    // A smaller limit still finds room in shards that are beyond their bounds.
    store.add(&[0], 10, AMPLE);
    assert_eq!(store.groups[0].slots().filter(|slot| slot.domain.0 == AMPLE).count(), 10);
}

#[test]
fn repeated_first_bounds_change_nothing() {
    let mut store = Store::new(BY_KEYS);
    store.tick();
    store.apply(0, Command::SetBounds(BY_KEYS));
    assert!(store.groups[0].bounds().unwrap().keys_max >= 24_000);
}

#[test]
fn one_group_gets_all_reservations() {
    let bound = |own, other| Resource { part: 100, own, others: vec![0, other] }.strict_bound();
    let mut used = 0;
    for _ in 0..6 {
        assert!((300..303).contains(&(bound(used, 0) + 2 * bound(0, used))));
        used = bound(used, 0);
    }
    assert_eq!((used, bound(0, used)), (300, 0));
}
