//! Per-limit accounting of a shard's keys and bytes. A slot refers to its limit by a small id.
//!
//! A tag identifies a share: one limit, all caller-supplied limits, or a domain in logs of earlier
//! versions.

use std::fmt;

use hashbrown::HashTable;

use super::weights::Weights;
use crate::key::DomainTag;

/// A tag's number in its shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ShareId(u16);

impl ShareId {
    pub(super) fn number(self) -> u16 {
        self.0
    }
}

/// How many numbers there are: more than a shard has keys, so that there always is a free one.
const NUMBERS: usize = 1 << 16;

/// A resource that a shard can run out of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    Keys,
    Bytes,
}

/// The usage of each share in a shard.
#[derive(Clone, Default)]
pub(super) struct Shares {
    all: Vec<Usage>,
    /// The number of each tag. Nothing depends on its order.
    index: HashTable<u16>,
    /// No lower number is free.
    free_from: usize,
    /// A group sets its weights before each change of the shard, so snapshots of shards omit them.
    pub(super) weights: Weights,
}

/// Omits the lookup index.
impl fmt::Debug for Shares {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.all).finish()
    }
}

/// The keys and bytes of one share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) tag: DomainTag,
    pub(crate) keys: usize,
    pub(crate) bytes: usize,
}

impl Usage {
    const fn empty(tag: DomainTag) -> Self {
        Self { tag, keys: 0, bytes: 0 }
    }

    const fn get(&self, resource: Resource) -> usize {
        match resource {
            Resource::Keys => self.keys,
            Resource::Bytes => self.bytes,
        }
    }
}

impl Shares {
    /// Counts one more key of a tag. A new one gets the lowest number that is free.
    pub(super) fn add(&mut self, tag: DomainTag) -> ShareId {
        let number = self.lookup(tag).unwrap_or_else(|| self.take_number(tag));
        if let Some(usage) = self.all.get_mut(usize::from(number)) {
            usage.keys += 1;
        }
        ShareId(number)
    }

    fn take_number(&mut self, tag: DomainTag) -> u16 {
        let rest = self.all.iter().skip(self.free_from);
        let free = rest.take_while(|usage| usage.keys > 0).count();
        let at = (self.free_from + free).min(NUMBERS - 1);
        self.free_from = at + 1;
        let number = at as u16;
        match self.all.get_mut(at) {
            Some(usage) => {
                let before = std::mem::replace(usage, Usage::empty(tag)).tag;
                if let Ok(entry) = self.index.find_entry(hash(before), |&other| other == number) {
                    entry.remove();
                }
            }
            None => self.all.push(Usage::empty(tag)),
        }
        self.add_to_index(tag, number);
        number
    }

    /// Creates empty shares for these tags, in id order. `None` if there are too many.
    pub(super) fn from_tags(tags: Vec<DomainTag>) -> Option<Self> {
        if tags.len() > NUMBERS {
            return None;
        }
        let mut domains = Self::default();
        for (at, tag) in tags.into_iter().enumerate() {
            domains.all.push(Usage::empty(tag));
            if domains.lookup(tag).is_none() {
                domains.add_to_index(tag, at as u16);
            }
        }
        Some(domains)
    }

    /// All tags by their numbers, those that hold nothing too.
    pub(super) fn tags(&self) -> impl Iterator<Item = DomainTag> {
        self.all.iter().map(|usage| usage.tag)
    }

    /// How many ids were assigned.
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Counts one more key of the tag of this number, if it was given.
    pub(super) fn add_to(&mut self, number: u16) -> Option<ShareId> {
        self.all.get_mut(usize::from(number))?.keys += 1;
        Some(ShareId(number))
    }

    /// Counts one key less.
    pub(super) fn remove(&mut self, number: ShareId) {
        let at = usize::from(number.0);
        if let Some(usage) = self.all.get_mut(at) {
            usage.keys = usage.keys.saturating_sub(1);
            if usage.keys == 0 {
                self.free_from = self.free_from.min(at);
            }
        }
    }

    /// Accounts for a key's change in size.
    pub(super) fn resize(&mut self, number: ShareId, before: usize, after: usize) {
        if let Some(usage) = self.all.get_mut(usize::from(number.0)) {
            usage.bytes = (usage.bytes + after).saturating_sub(before);
        }
    }

    /// The tag of this number.
    pub(super) fn tag(&self, number: ShareId) -> DomainTag {
        self.all.get(usize::from(number.0)).map_or(DomainTag(0), |usage| usage.tag)
    }

    /// A share's use of a resource.
    pub(super) fn used(&self, number: ShareId, resource: Resource) -> usize {
        self.all.get(usize::from(number.0)).map_or(0, |usage| usage.get(resource))
    }

    /// The usage of the tag of this number, times its weight.
    pub(super) fn weighted(&self, number: ShareId, resource: Resource) -> u64 {
        self.weigh(self.tag(number), self.used(number, resource))
    }

    /// An amount times the weight of a tag.
    pub(super) fn weigh(&self, tag: DomainTag, amount: usize) -> u64 {
        (amount as u64).saturating_mul(self.weights.of(tag).into())
    }

    /// The largest weighted usage of any tag. Scans all of them, so use it only on a full shard.
    pub(super) fn largest(&self, resource: Resource) -> u64 {
        self.all.iter().map(|usage| self.weigh(usage.tag, usage.get(resource))).max().unwrap_or(0)
    }

    /// The tags that hold keys, with their usage.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Usage> {
        self.all.iter().filter(|usage| usage.keys > 0)
    }

    /// The numbers of the tags that hold keys.
    pub(super) fn ids(&self) -> impl Iterator<Item = ShareId> {
        let in_use = self.all.iter().enumerate().filter(|(_, usage)| usage.keys > 0);
        in_use.map(|(at, _)| ShareId(at as u16))
    }

    /// The number of this tag, if it holds keys.
    pub(super) fn number(&self, tag: DomainTag) -> Option<ShareId> {
        let number = ShareId(self.lookup(tag)?);
        (self.used(number, Resource::Keys) > 0).then_some(number)
    }

    /// Tags that hold keys.
    pub(super) fn count(&self) -> usize {
        self.iter().count()
    }

    /// The tag's current id, or its last one if not reassigned.
    fn lookup(&self, tag: DomainTag) -> Option<u16> {
        let same = |number: &u16| self.all.get(usize::from(*number)).is_some_and(|h| h.tag == tag);
        self.index.find(hash(tag), same).copied()
    }

    fn add_to_index(&mut self, tag: DomainTag, number: u16) {
        let all = &self.all;
        let rehash = |number: &u16| all.get(usize::from(*number)).map_or(0, |h| hash(h.tag));
        self.index.insert_unique(hash(tag), number, rehash);
    }
}

/// A tag is a hash already; a table takes the lowest and the highest bits of one.
fn hash(DomainTag(tag): DomainTag) -> u64 {
    u64::from(tag) << 32 | u64::from(tag)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn empty_share_ids_are_reused() {
        let mut domains = Shares::default();
        let (a, b) = (domains.add(DomainTag(7)), domains.add(DomainTag(8)));
        assert_eq!(domains.add(DomainTag(7)), a);
        let keys = |domains: &Shares, number| domains.used(number, Resource::Keys);
        assert_eq!((keys(&domains, a), keys(&domains, b), domains.count()), (2, 1, 2));
        domains.remove(b);
        domains.resize(a, 0, 100);
        domains.resize(a, 40, 10);
        let bytes = |number| domains.used(number, Resource::Bytes);
        assert_eq!((bytes(a), bytes(b)), (70, 0));
        assert_eq!(domains.largest(Resource::Bytes), 70 * u64::from(Weights::EVEN));
        assert_eq!((domains.number(DomainTag(8)), domains.count()), (None, 1));
        assert_eq!(domains.add(DomainTag(9)), b);
        assert_eq!((domains.tag(b), domains.number(DomainTag(8))), (DomainTag(9), None));
    }

    /// How earlier versions assign ids, by linear search. Ids are stored in snapshots.
    fn linear_search(all: &mut Vec<(u32, usize)>, tag: u32) -> usize {
        let existing = all.iter().position(|(other, _)| *other == tag);
        let at = existing.or_else(|| all.iter().position(|(_, keys)| *keys == 0));
        let at = at.unwrap_or(all.len());
        match all.get_mut(at) {
            Some((other, keys)) => (*other, *keys) = (tag, *keys + 1),
            None => all.push((tag, 1)),
        }
        at
    }

    proptest! {
        #[test]
        fn index_agrees_with_linear_search(
            steps in proptest::collection::vec((0..12_u32, 0..3_u8), 1..200)
        ) {
            let (mut domains, mut model) = (Shares::default(), Vec::new());
            for (tag, step) in steps {
                if step > 0 {
                    let number = domains.add(DomainTag(tag));
                    prop_assert_eq!(usize::from(number.number()), linear_search(&mut model, tag));
                } else if let Some(number) = domains.number(DomainTag(tag)) {
                    domains.remove(number);
                    model[usize::from(number.number())].1 -= 1;
                }
                let numbered: Vec<_> = domains.tags().map(|DomainTag(tag)| tag).collect();
                let expected: Vec<_> = model.iter().map(|(tag, _)| *tag).collect();
                prop_assert_eq!(numbered, expected);
            }
        }
    }
}
