//! The most frequent keys of a stream in bounded memory: Space-Saving (Metwally, Agrawal and El
//! Abbadi, 2005), over a window.

use tollgate_core::key::Key;

use super::window::Window;

/// Keys that are tracked. One with more than a 64th of the hits is always among them.
const KEYS_MAX: usize = 64;

/// The keys with the most hits.
#[derive(Debug, Default)]
pub struct TopKeys(Vec<TopKey>);

/// A tracked key.
#[derive(Debug)]
pub struct TopKey {
    /// The counter.
    pub key: Key,
    /// The key's label.
    pub label: Box<str>,
    /// The key's hits since tracking began, without those of the key that it replaced.
    pub hits: Window,
    /// The hits plus those inherited from the key that it replaced. The least is replaced next.
    rank: u64,
}

impl TopKeys {
    /// The keys, the most hits first.
    pub fn ranked(&self) -> impl Iterator<Item = &TopKey> {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_by_cached_key(|one| (u64::MAX - one.hits.total(), one.key));
        all.into_iter()
    }

    pub(super) fn add(&mut self, key: Key, label: &str, hits: u64) {
        let index = self.0.iter().position(|one| one.key == key);
        let index = index.unwrap_or_else(|| self.insert(key, label));
        if let Some(tracked) = self.0.get_mut(index) {
            tracked.hits.add(hits);
            tracked.rank = tracked.rank.saturating_add(hits);
        }
    }

    fn insert(&mut self, key: Key, label: &str) -> usize {
        let new = TopKey { key, label: label.into(), hits: Window::default(), rank: 0 };
        let is_full = self.0.len() >= KEYS_MAX;
        match self.0.iter_mut().enumerate().min_by_key(|(_, one)| one.rank) {
            Some((index, least)) if is_full => {
                *least = TopKey { rank: least.rank, ..new };
                index
            }
            _ => {
                self.0.push(new);
                self.0.len() - 1
            }
        }
    }

    pub(super) fn rotate(&mut self) {
        self.0.retain_mut(|one| {
            let inherited = one.rank.saturating_sub(one.hits.total());
            one.hits.rotate();
            // Inherited hits have no time, so they fade instead.
            one.rank = one.hits.total().saturating_add(inherited / 2);
            one.hits.total() > 0
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::super::window::SLOTS;
    use super::*;

    #[test]
    fn silent_keys_leave_after_a_minute() {
        let mut top = TopKeys::default();
        top.add(Key::from_halves(0, 1), "one", 5);
        (1..SLOTS).for_each(|_| top.rotate());
        assert_eq!(top.ranked().next().unwrap().hits.total(), 5);
        top.rotate();
        assert_eq!(top.ranked().count(), 0);
    }

    proptest! {
        #[test]
        fn heavy_keys_are_found_without_overcounting(
            stream in prop::collection::vec((prop_oneof![0_u64..4, 0_u64..1_000], 1_u64..9), 0..600),
        ) {
            let (mut top, mut exact) = (TopKeys::default(), HashMap::<u64, u64>::new());
            for (key, hits) in &stream {
                top.add(Key::from_halves(0, *key), "", *hits);
                *exact.entry(*key).or_default() += hits;
            }
            let error_max = exact.values().sum::<u64>() / KEYS_MAX as u64;
            let found: Vec<_> = top.ranked().collect();
            prop_assert!(found.len() <= KEYS_MAX);
            for (key, hits) in exact {
                let counted = found.iter().find(|one| one.key.low() == key);
                let counted = counted.map_or(0, |one| one.hits.total());
                prop_assert!(counted <= hits && hits - counted <= error_max, "{key}");
            }
        }
    }
}
