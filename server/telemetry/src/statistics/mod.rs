//! The node's stats and their export formats: `/metrics`, the reference service's Prometheus names,
//! statsd, `/stats`.
//!
//! Counting allocates nothing and takes no lock, except for names that requests choose. Counters
//! live as long as the process and never decrease, whatever a reload changes. Nothing here decides.

mod calls;
mod histogram;
mod legs;
mod limit_registry;
mod limit_stats;
mod prometheus;
mod ratelimit_prometheus;
mod reference_names;
mod route_mismatches;
pub mod statsd;
mod unknown_domains;

use std::sync::atomic::{AtomicU64, Ordering};

use metrics_exporter_prometheus::PrometheusHandle;
pub use tollgate_core::replica::Totals;

pub(crate) use self::calls::{CallStats, CallTotals};
pub use self::calls::{CallTimer, LatencyRecorder, Stopwatch};
pub(crate) use self::histogram::BOUNDS;
pub use self::legs::LegName;
use self::legs::LegStats;
pub use self::limit_registry::{LimitRegistry, Origin};
pub use self::limit_stats::LimitStats;
pub use self::ratelimit_prometheus::TimeUnit;
pub use self::reference_names::LoadCounts;
pub use self::route_mismatches::RouteMismatch;
use self::route_mismatches::RouteMismatches;
use self::unknown_domains::UnknownDomains;
use crate::metrics::exposition::Page;
use crate::metrics::{process, set_ledger};

/// Everything that is counted.
#[derive(Debug, Default)]
pub struct Statistics {
    /// Hits, by limit.
    pub limits: LimitRegistry,
    /// Descriptors in domains that are not configured.
    pub unknown_domains: UnknownDomains,
    /// Requests from standalone edges with a route version unknown here.
    pub route_mismatches: RouteMismatches,
    /// Calls of Envoy's rate limits, over gRPC.
    pub rls: CallStats,
    /// Calls over HTTP.
    pub json: CallStats,
    /// Calls of Envoy's external authorization, over gRPC.
    pub authorization: CallStats,
    /// Calls of the decision API, over gRPC and HTTP.
    pub decision_api: CallStats,
    /// Edge requests, timed until the response starts.
    pub edge: CallStats,
    /// The legs of composed routes.
    pub legs: LegStats,
    shadowed: AtomicU64,
    service_errors: AtomicU64,
    store_errors: AtomicU64,
}

impl Statistics {
    /// Renders `/metrics`, with the ledger's gauges up to date.
    pub fn render(&self, recorder: &PrometheusHandle, totals: &Totals) -> String {
        set_ledger(totals);
        recorder.run_upkeep();
        recorder.render() + &self.metrics() + &process()
    }

    /// The part of `/metrics` that the process's recorder does not render.
    pub(crate) fn metrics(&self) -> String {
        let mut page = Page::default();
        prometheus::write(&mut page, self);
        page.into_text()
    }

    /// The reference service's Prometheus names.
    pub fn ratelimit_metrics(&self, loads: LoadCounts, unit: TimeUnit) -> String {
        let mut page = Page::default();
        ratelimit_prometheus::write(&mut page, self, loads, unit);
        page.into_text()
    }

    /// The reference service's counters, as lines `name: value`.
    pub fn lines(&self, loads: LoadCounts) -> String {
        let mut text = String::new();
        for (name, count) in reference_names::global_counters(self, loads) {
            text.push_str(&format!("{name}: {count}\n"));
        }
        for limit in self.limits.all() {
            let prefix = reference_names::limit_prefix(&limit);
            for (last, count) in reference_names::limit_counters(&limit) {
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

    /// Calls that failed for an invalid request, or for lack of a configuration or of memory.
    pub(crate) fn service_errors(&self) -> u64 {
        self.service_errors.load(Ordering::Relaxed)
    }

    /// Calls without a decision because the ledger was full or unavailable: the reference's errors
    /// of its backend.
    pub(crate) fn store_errors(&self) -> u64 {
        self.store_errors.load(Ordering::Relaxed)
    }
}
