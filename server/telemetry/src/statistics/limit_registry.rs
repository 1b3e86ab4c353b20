//! The registry of per-limit stats, bounded in cardinality and bytes across requests and reloads.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;

use super::limit_stats::{HitCounters, LimitStats};

/// Most request-chosen names (`detailed_metric`, `value_to_metric`, a limit in the request) with
/// their own stats; later ones share one name. Each is five series.
const REQUEST_NAMES_MAX: usize = 2_000;

/// Bytes of such a name; a longer one counts under the shared name. More than a path and an address
/// take, and 2 MiB for all of them.
const REQUEST_NAME_BYTES_MAX: usize = 1_024;

/// Most configured names across all reloads, since stats are never removed.
const CONFIGURED_NAMES_MAX: usize = 50_000;

/// Bytes of all names.
const NAME_BYTES_MAX: usize = 64 << 20;

/// The name that all others share.
pub(crate) const OTHER: &str = "_other";

/// The source of a limit's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The operator.
    Configuration,
    /// A client.
    Request,
}

/// Stats by limit name.
#[derive(Debug)]
pub struct LimitRegistry {
    index: RwLock<Index>,
    other: Arc<LimitStats>,
    overflowed: AtomicU64,
}

impl Default for LimitRegistry {
    fn default() -> Self {
        let other = Arc::new(new_stats(OTHER, OTHER, vec![OTHER.to_owned()]));
        Self { index: RwLock::default(), other, overflowed: AtomicU64::new(0) }
    }
}

#[derive(Debug, Default)]
struct Index {
    /// By domain and name, as a domain may hold dots.
    by_name: HashMap<Box<str>, HashMap<Box<str>, Arc<LimitStats>>>,
    /// Append-only, so an index identifies a limit.
    all: Vec<Arc<LimitStats>>,
    from_requests: usize,
    bytes: usize,
}

impl LimitRegistry {
    /// The stats of the limit `name` in `domain`; `levels` is called on its first hit.
    pub fn get_or_insert(
        &self,
        origin: Origin,
        domain: &str,
        name: &str,
        levels: impl FnOnce() -> Vec<String>,
    ) -> Arc<LimitStats> {
        let found = self.index.read().find(domain, name);
        let stats = found.or_else(|| self.index.write().add(origin, domain, name, levels));
        stats.unwrap_or_else(|| self.other())
    }

    /// The shared stats, then every limit's in insertion order. Indices are stable.
    pub(crate) fn in_order(&self) -> Vec<Arc<LimitStats>> {
        let mut all = vec![Arc::clone(&self.other)];
        all.extend(self.index.read().all.iter().cloned());
        all
    }

    /// Every limit's stats; the shared ones only if used.
    pub fn all(&self) -> Vec<Arc<LimitStats>> {
        let mut all = self.in_order();
        if self.overflowed() == 0 {
            all.remove(0);
        }
        all
    }

    /// Operations that were counted under the shared name.
    pub(crate) fn overflowed(&self) -> u64 {
        self.overflowed.load(Ordering::Relaxed)
    }

    fn other(&self) -> Arc<LimitStats> {
        self.overflowed.fetch_add(1, Ordering::Relaxed);
        Arc::clone(&self.other)
    }
}

impl Index {
    fn find(&self, domain: &str, name: &str) -> Option<Arc<LimitStats>> {
        self.by_name.get(domain)?.get(name).cloned()
    }

    /// `None` at capacity.
    fn add(
        &mut self,
        origin: Origin,
        domain: &str,
        name: &str,
        levels: impl FnOnce() -> Vec<String>,
    ) -> Option<Arc<LimitStats>> {
        // Another thread may have come first.
        if let Some(found) = self.find(domain, name) {
            return Some(found);
        }
        let from_config = self.all.len() - self.from_requests;
        let has_capacity = match origin {
            Origin::Configuration => from_config < CONFIGURED_NAMES_MAX,
            Origin::Request => {
                self.from_requests < REQUEST_NAMES_MAX && name.len() <= REQUEST_NAME_BYTES_MAX
            }
        };
        let bytes = self.bytes.saturating_add(name.len());
        if !has_capacity || bytes > NAME_BYTES_MAX {
            return None;
        }
        self.bytes = bytes;
        self.from_requests += usize::from(origin == Origin::Request);
        let stats = Arc::new(new_stats(domain, name, levels()));
        self.all.push(Arc::clone(&stats));
        let names = self.by_name.entry(domain.into()).or_default();
        names.insert(name.into(), Arc::clone(&stats));
        Some(stats)
    }
}

fn new_stats(domain: &str, name: &str, levels: Vec<String>) -> LimitStats {
    LimitStats {
        domain: domain.into(),
        name: name.into(),
        levels: levels.into(),
        counters: HitCounters::default().into(),
        samplers: Default::default(),
        dropped_charges: Default::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lookup(names: &LimitRegistry, origin: Origin, name: &str) -> Arc<LimitStats> {
        names.get_or_insert(origin, "d", name, || vec![name.to_owned()])
    }

    #[test]
    fn stats_are_stable_and_domain_scoped() {
        let names = LimitRegistry::default();
        let first = lookup(&names, Origin::Configuration, "d.k");
        assert!(Arc::ptr_eq(&first, &lookup(&names, Origin::Configuration, "d.k")));
        assert!(Arc::ptr_eq(&first, &lookup(&names, Origin::Request, "d.k")));
        let dotted = names.get_or_insert(Origin::Configuration, "d.k", "d.k", Vec::new);
        assert!(!Arc::ptr_eq(&first, &dotted));
        assert_eq!((names.all().len(), names.overflowed()), (2, 0));
    }

    #[test]
    fn request_names_are_bounded_separately() {
        let names = LimitRegistry::default();
        for number in 0..REQUEST_NAMES_MAX + 30 {
            lookup(&names, Origin::Request, &format!("d.k_{number}"));
        }
        assert_eq!((names.all().len(), names.overflowed()), (REQUEST_NAMES_MAX + 1, 30));
        assert_eq!(&*lookup(&names, Origin::Request, "d.late").name, OTHER);
        assert_eq!(&*lookup(&names, Origin::Request, "d.k_7").name, "d.k_7");
        assert_eq!(&*lookup(&names, Origin::Configuration, "d.configured").name, "d.configured");
    }

    #[test]
    fn long_request_name_counts_as_other() {
        let names = LimitRegistry::default();
        assert_eq!(&*lookup(&names, Origin::Request, &"x".repeat(1_025)).name, OTHER);
        assert_eq!(lookup(&names, Origin::Request, &"x".repeat(1_024)).name.len(), 1_024);
    }

    #[test]
    fn configured_names_are_bounded_across_reloads() {
        let names = LimitRegistry::default();
        for number in 0..CONFIGURED_NAMES_MAX + 2 {
            lookup(&names, Origin::Configuration, &number.to_string());
        }
        assert_eq!((names.all().len(), names.overflowed()), (CONFIGURED_NAMES_MAX + 1, 2));
    }
}
