//! Clusters of real processes: counting, membership and faults.

mod auto_join;
mod bans;
pub(crate) mod bootstrap;
pub(crate) mod callers;
pub(crate) mod consistency;
mod counting;
mod data_dirs;
mod deadlines;
mod diagnostics;
mod durable;
pub(crate) mod faults;
pub(crate) mod feature_levels;
mod handover;
mod host_faults;
mod leader;
mod ledger_skew;
mod members;
mod partitions;
pub(crate) mod rejoin;
mod reloads;
mod removed;
mod rotation;
mod scaling;
mod secret;
mod soak;
mod streams;
pub(crate) mod tls;

/// A year: a window that rolls over in the middle of a run admits twice.
pub(crate) const LIMITS: &str = "
domain: edge
descriptors:
  - {key: generic_key, value: shared, rate_limit: {unit: year, requests_per_unit: 50}}
  - {key: key, rate_limit: {unit: year, requests_per_unit: 200}}
";

/// The named limits of every test here.
pub(crate) const SECTIONS: &str = "
limits:
  shared: {by: [client], limit: 300, window: 365d}
  bucket: {by: [client], rate: 200/s, burst: 50}
  slide: {by: [client], limit: 100, window: 2s, algorithm: sliding_window}
  costly: {by: [client], limit: 1000, window: 365d}
";
