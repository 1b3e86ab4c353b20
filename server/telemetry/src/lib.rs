//! Metrics and statistics, exported to Prometheus and statsd.

pub mod catch_panic;
mod ledger;
pub mod metrics;
pub mod statistics;
pub mod subscriber;
pub mod time_format;
