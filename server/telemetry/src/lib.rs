//! Metrics and statistics, exported to Prometheus and statsd.

pub mod guard;
pub mod instant;
pub mod metrics;
pub mod statistics;
