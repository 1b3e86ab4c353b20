//! Bounded counts of requested domains that are not configured. They are mostly typos, so they are
//! reported by name.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use dashmap::{DashMap, Entry};
use tollgate_core::descriptor::INLINE_DOMAIN;

use super::limit_registry::OTHER;

/// Domains with a count of their own; whatever comes later shares one.
const DOMAINS_MAX: usize = 100;

/// How often descriptors named a domain that is not configured.
#[derive(Debug, Default)]
pub struct UnknownDomains {
    counts: DashMap<Box<str>, AtomicU64>,
    /// Domains that have a count of their own. `DashMap::len` would lock every shard.
    named: AtomicUsize,
}

impl UnknownDomains {
    /// Counts the descriptors of one request; those of inline limits are of no domain.
    pub fn count(&self, domain: &str, descriptors: u64) {
        if domain == INLINE_DOMAIN {
            return;
        }
        if self.add(domain, descriptors) {
            return;
        }
        let name = if self.admit(domain) { domain } else { OTHER };
        if !self.add(name, descriptors) {
            self.counts.entry(name.into()).or_default().fetch_add(descriptors, Relaxed);
        }
    }

    /// Adds to an existing count under a shared lock; false if the domain has none.
    fn add(&self, domain: &str, descriptors: u64) -> bool {
        self.counts.get(domain).map(|count| count.fetch_add(descriptors, Relaxed)).is_some()
    }

    /// Gives the domain a count of its own, unless `DOMAINS_MAX` others have one.
    fn admit(&self, domain: &str) -> bool {
        if self.named.load(Relaxed) >= DOMAINS_MAX {
            return false;
        }
        let Entry::Vacant(entry) = self.counts.entry(domain.into()) else { return true };
        let is_admitted = self.named.fetch_add(1, Relaxed) < DOMAINS_MAX;
        if is_admitted {
            entry.insert(AtomicU64::new(0));
        }
        is_admitted
    }

    /// The count for each domain, by name.
    pub(crate) fn all(&self) -> Vec<(Box<str>, u64)> {
        let mut all: Vec<_> =
            self.counts.iter().map(|count| (count.key().clone(), count.load(Relaxed))).collect();
        all.sort();
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_domains_are_capped() {
        let domains = UnknownDomains::default();
        for number in 0..150_u64 {
            domains.count(&format!("d{number}"), 2);
        }
        domains.count("d0", 1);
        let all = domains.all();
        assert_eq!(all.len(), DOMAINS_MAX + 1);
        let count_of = |name: &str| all.iter().find(|(found, _)| &**found == name).map(|(_, n)| *n);
        assert_eq!(
            (count_of("d0"), count_of("d99"), count_of("d100"), count_of(OTHER)),
            (Some(3), Some(2), None, Some(100))
        );
    }
}
