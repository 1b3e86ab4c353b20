//! Keeps copies of the best slots of a scan, in bounded memory.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use tollgate_core::bucket::Bucket;
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::store::Slot;
use tollgate_core::time::Now;
use tollgate_service::snapshot::ActiveConfig;

/// Copies of the slots with the least ranks, at most a given number.
pub(crate) struct TopK {
    max: usize,
    heap: BinaryHeap<Ranked>,
}

/// What slots are ordered by: unique, because keys are.
pub(crate) type Rank = (u64, Key);

struct Ranked {
    rank: Rank,
    copy: SlotCopy,
}

/// A slot outside its shard's lock.
pub(crate) struct SlotCopy {
    pub(crate) key: Key,
    bucket: Bucket,
    pub(crate) text: Box<str>,
    domain: DomainTag,
    fill: u8,
    /// When it was copied.
    pub(crate) now: Now,
}

impl SlotCopy {
    pub(crate) fn new(slot: &Slot<'_>, now: Now) -> Self {
        let Slot { key, bucket, text, domain, fill } = *slot;
        Self { key, bucket: bucket.clone(), text: text.into(), domain, fill, now }
    }

    /// The slot that a configured limit would create for this label.
    pub(crate) fn fresh(active: &ActiveConfig, key: Key, label: &str, now: Now) -> Option<Self> {
        active.with_operation(key, label, |operation| {
            let (bucket, domain) = (Bucket::new(&operation.quota, now), operation.domain);
            Self { key, bucket, text: label.into(), domain, fill: 0, now }
        })
    }

    pub(crate) fn slot(&self) -> Slot<'_> {
        let Self { key, bucket, text, domain, fill, .. } = self;
        Slot { key: *key, bucket, text, domain: *domain, fill: *fill }
    }
}

impl TopK {
    pub(crate) fn new(max: usize) -> Self {
        Self { max, heap: BinaryHeap::new() }
    }

    pub(crate) fn admits(&self, rank: Rank) -> bool {
        self.heap.len() < self.max || self.heap.peek().is_some_and(|worst| rank < worst.rank)
    }

    pub(crate) fn offer(&mut self, rank: Rank, slot: &Slot<'_>, now: Now) {
        if !self.admits(rank) {
            return;
        }
        if self.heap.len() >= self.max {
            self.heap.pop();
        }
        self.heap.push(Ranked { rank, copy: SlotCopy::new(slot, now) });
    }

    pub(crate) fn into_copies(self) -> Vec<SlotCopy> {
        self.heap.into_sorted_vec().into_iter().map(|ranked| ranked.copy).collect()
    }
}

impl Ord for Ranked {
    fn cmp(&self, other: &Self) -> Ordering {
        self.rank.cmp(&other.rank)
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Self) -> bool {
        self.rank == other.rank
    }
}

impl Eq for Ranked {}
