//! The last minute of each limit: hits, denials, crossings and top keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::sample::KeySample;
use super::top_keys::TopKeys;
use super::window::Window;

/// Limits that are tracked at once. The sampling budget bounds their keys.
const LIMITS_MAX: usize = 1_024;

/// The limits that had hits in the last minute, by name.
#[derive(Debug, Default)]
pub struct LimitTable(BTreeMap<Arc<str>, LimitActivity>);

/// The last minute of one limit.
#[derive(Debug, Default)]
pub struct LimitActivity {
    /// All hits.
    pub hits: Window,
    /// Hits that were over the limit.
    pub over: Window,
    /// Whether the limit lets excess hits pass.
    pub is_shadow: bool,
    /// How often a counter reached the near-limit threshold.
    pub crossings: Window,
    /// The keys with the most hits.
    pub top_hits: TopKeys,
    /// The keys with the most hits over the limit.
    pub top_over: TopKeys,
}

impl LimitTable {
    /// Every limit, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &LimitActivity)> {
        self.0.iter().map(|(name, activity)| (&**name, activity))
    }

    /// Counts a sample; false if there is no room for its limit.
    pub(super) fn add(&mut self, sample: &KeySample) -> bool {
        if self.0.len() >= LIMITS_MAX && !self.0.contains_key(&sample.limit) {
            return false;
        }
        let limit = self.0.entry(Arc::clone(&sample.limit)).or_default();
        limit.is_shadow = sample.is_shadow;
        limit.crossings.add(sample.crossings);
        if sample.hits == 0 {
            return true;
        }
        limit.hits.add(sample.hits);
        limit.top_hits.add(sample.key, &sample.label, sample.hits);
        if sample.is_over {
            limit.over.add(sample.hits);
            limit.top_over.add(sample.key, &sample.label, sample.hits);
        }
        true
    }

    pub(super) fn rotate(&mut self) {
        self.0.retain(|_, limit| {
            let LimitActivity { hits, over, crossings, top_hits, top_over, .. } = limit;
            [&mut *hits, over, crossings].into_iter().for_each(Window::rotate);
            [top_hits, top_over].into_iter().for_each(TopKeys::rotate);
            hits.total() > 0
        });
    }
}
