//! Negative cache of unknown key IDs, so that each costs one fetch.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a key ID stays unknown, unless a new set has it.
const TTL: Duration = Duration::from_secs(30);
/// Bounds the cache, since anybody can invent key IDs.
const NAMES_MAX: usize = 1000;

/// Key IDs with their expiry times.
#[derive(Debug, Default)]
pub(super) struct NegativeCache(Mutex<HashMap<Box<str>, Instant>>);

impl NegativeCache {
    /// Whether a recent fetch lacked this key ID.
    pub(super) fn contains(&self, kid: &str, now: Instant) -> bool {
        self.0.lock().get(kid).is_some_and(|until| now < *until)
    }

    /// Records that a fetch lacked this key ID.
    pub(super) fn insert(&self, kid: &str, now: Instant) {
        let mut names = self.0.lock();
        if names.len() >= NAMES_MAX {
            names.retain(|_, until| now < *until);
        }
        if names.len() < NAMES_MAX {
            names.insert(kid.into(), now + TTL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::clock;
    use super::*;

    /// J17.
    #[test]
    fn entries_expire_and_are_bounded() {
        let (unknown, now) = (NegativeCache::default(), clock::now());
        for index in 0..=NAMES_MAX {
            unknown.insert(&index.to_string(), now);
        }
        assert!(unknown.contains("0", now));
        assert!(!unknown.contains("1000", now), "one too many");
        assert!(!unknown.contains("0", now + TTL));
        unknown.insert("1000", now + TTL);
        assert_eq!(unknown.0.lock().len(), 1);
    }
}
