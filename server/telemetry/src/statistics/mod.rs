//! What the node counts of its work, once, and the forms in which it tells: `/metrics`, the
//! reference service's Prometheus names, statsd, `/stats`.
//!
//! Counting allocates nothing and takes no lock, except for names that requests choose. Figures
//! live as long as the process and never go back, whatever a reload changes. Nothing here decides.

mod calls;
mod exposition;
mod figures;
mod histogram;
mod ledger;
mod legs;
mod names;
mod own;
mod ratelimit_prometheus;
mod reference_names;
mod route_mismatches;
pub mod statsd;
mod unknown_domains;

use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) use self::calls::{CallTotals, Calls};
pub use self::calls::{Measured, Stopwatch, Timed};
use self::exposition::Page;
pub use self::figures::LimitFigures;
pub use self::ledger::Totals;
pub use self::legs::LegName;
use self::legs::Legs;
pub use self::names::{Names, Origin};
pub use self::ratelimit_prometheus::TimeUnit;
pub use self::reference_names::Loads;
pub use self::route_mismatches::RouteMismatch;
use self::route_mismatches::RouteMismatches;
use self::unknown_domains::UnknownDomains;

/// Everything that is counted.
#[derive(Debug, Default)]
pub struct Statistics {
    /// Hits, by limit.
    pub limits: Names,
    /// Descriptors in domains that are not configured.
    pub unknown_domains: UnknownDomains,
    /// Requests on routes of which an edge apart has a version that is not known here.
    pub route_mismatches: RouteMismatches,
    /// Calls of Envoy's rate limits, over gRPC.
    pub rls: Calls,
    /// Calls over HTTP.
    pub json: Calls,
    /// Calls of Envoy's external authorization, over gRPC.
    pub authorization: Calls,
    /// Calls of the native API, over gRPC and HTTP.
    pub native: Calls,
    /// Requests of the edge, until their answers began.
    pub edge: Calls,
    /// Their legs.
    pub legs: Legs,
    shadowed: AtomicU64,
    service_errors: AtomicU64,
    store_errors: AtomicU64,
}

impl Statistics {
    /// What `/metrics` says beside what the process's recorder renders.
    pub(crate) fn metrics(&self) -> String {
        let mut page = Page::default();
        own::write(&mut page, self);
        page.into_text()
    }

    /// The reference service's Prometheus names.
    pub fn ratelimit_metrics(&self, loads: Loads, unit: TimeUnit) -> String {
        let mut page = Page::default();
        ratelimit_prometheus::write(&mut page, self, loads, unit);
        page.into_text()
    }

    /// The reference service's counters, as lines `name: value`.
    pub fn lines(&self, loads: Loads) -> String {
        let mut text = String::new();
        for (name, count) in reference_names::others(self, loads) {
            text.push_str(&format!("{name}: {count}\n"));
        }
        for limit in self.limits.all() {
            let prefix = reference_names::prefix_of(&limit);
            for (last, count) in reference_names::counters_of(&limit) {
                text.push_str(&format!("{prefix}.{last}: {count}\n"));
            }
        }
        text
    }

    /// Counts a request that was over and passes only because the whole node is in shadow mode.
    pub fn count_shadowed(&self) {
        self.shadowed.fetch_add(1, Ordering::Relaxed);
    }

    /// Requests that passed only because the whole node is in shadow mode.
    pub(crate) fn shadowed(&self) -> u64 {
        self.shadowed.load(Ordering::Relaxed)
    }

    /// Counts a call that failed for its request, a missing configuration or lack of memory.
    pub fn count_service_error(&self) {
        self.service_errors.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a call that failed because the ledger was full or unavailable.
    pub fn count_store_error(&self) {
        self.store_errors.fetch_add(1, Ordering::Relaxed);
    }

    /// Calls without a decision because of what was asked, or for want of a configuration or of
    /// memory for what was sent.
    pub(crate) fn service_errors(&self) -> u64 {
        self.service_errors.load(Ordering::Relaxed)
    }

    /// Calls without a decision because the ledger was full or out of reach: the reference's errors of
    /// its backend.
    pub(crate) fn store_errors(&self) -> u64 {
        self.store_errors.load(Ordering::Relaxed)
    }
}
