//! A node's telemetry: metrics for Prometheus and statsd, samples of recent activity, spans, and
//! the log's output.

pub mod activity;
pub mod catch_panic;
pub mod events;
pub mod metrics;
mod sampler;
pub mod statistics;
pub mod subscriber;
pub mod time_format;
pub mod trace;
