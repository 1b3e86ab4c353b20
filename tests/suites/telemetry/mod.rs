//! Health checks, metrics and traces.

mod health;
pub(crate) mod metrics_reference;
pub(crate) mod observed_cluster;
mod otlp;
mod prometheus;
mod statistics;
