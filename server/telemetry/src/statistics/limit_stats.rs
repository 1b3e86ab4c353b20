//! Hit counters of one limit, which live as long as the process.

use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_utils::CachePadded;
use tollgate_core::hit_stats::HitStats;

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
    /// Its domain.
    pub(crate) domain: Box<str>,
    /// Its name: domain and levels, joined with dots.
    pub name: Box<str>,
    /// The levels of its name, which may hold dots themselves.
    pub(crate) levels: Box<[String]>,
    /// What was counted.
    pub counters: CachePadded<HitCounters>,
}

impl HitCounters {
    /// Adds one operation's hits. Relaxed ordering suffices: the counters are read independently.
    pub fn add(&self, tally: &HitStats) {
        let add = |counter: &AtomicU64, hits: u64| {
            if hits > 0 {
                counter.fetch_add(hits, Ordering::Relaxed);
            }
        };
        add(&self.total, tally.total);
        add(&self.within, tally.within);
        add(&self.near, tally.near);
        add(&self.over, tally.over);
        add(&self.shadow, tally.shadow);
        add(&self.refunded, tally.refunded);
    }

    /// What was counted so far.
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
