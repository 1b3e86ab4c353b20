//! Hit counters of one limit, which live as long as the process.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_utils::CachePadded;
use tollgate_core::hit_stats::HitStats;
use tollgate_runtime::log_throttle::LogThrottle;

use crate::sampler::Sampler;

/// Hits of one limit since the process started, on cache lines of their own: cores that count for
/// different limits do not wait for each other.
#[derive(Debug, Default)]
pub struct HitCounters {
    total: AtomicU64,
    within: AtomicU64,
    near: AtomicU64,
    over: AtomicU64,
    shadow: AtomicU64,
    refunded: AtomicU64,
}

/// A limit's name and counters.
#[derive(Debug)]
pub struct LimitStats {
    pub(crate) domain: Box<str>,
    /// The limit's name: domain and levels, joined with dots.
    pub name: Arc<str>,
    /// The levels of its name, which may hold dots themselves.
    pub(crate) levels: Box<[String]>,
    /// The limit's hit counters.
    pub counters: CachePadded<HitCounters>,
    /// Pick its charges for the node's recent activity: those within it, and those over it.
    pub(crate) samplers: [Sampler; 2],
    /// Selects the dropped charges to log.
    pub dropped_charges: LogThrottle,
}

impl HitCounters {
    /// Adds one operation's hits, and returns how many of its kind, over or within, came before it.
    /// Relaxed ordering suffices: the counters are read independently.
    #[inline]
    pub fn add(&self, tally: &HitStats) -> u64 {
        let add = |counter: &AtomicU64, hits: u64| {
            if hits > 0 { counter.fetch_add(hits, Ordering::Relaxed) } else { 0 }
        };
        add(&self.total, tally.total);
        add(&self.near, tally.near);
        add(&self.shadow, tally.shadow);
        add(&self.refunded, tally.refunded);
        add(&self.within, tally.within).wrapping_add(add(&self.over, tally.over))
    }

    /// The current counts.
    pub fn read(&self) -> HitStats {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        HitStats {
            total: read(&self.total),
            within: read(&self.within),
            near: read(&self.near),
            over: read(&self.over),
            shadow: read(&self.shadow),
            refunded: read(&self.refunded),
        }
    }
}
