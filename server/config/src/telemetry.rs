//! Validated logging and metrics configuration.

use std::net::SocketAddr;

use tollgate_telemetry::statistics::TimeUnit;
pub use tollgate_telemetry::statistics::statsd::{Protocol, Statsd};

pub use super::raw::{LogFormat, LogLevel};

/// Logging and metrics settings.
#[derive(Clone, Debug, PartialEq)]
pub struct Telemetry {
    /// The form of log lines.
    pub log_format: LogFormat,
    /// The least severe events that are logged.
    pub log_level: LogLevel,
    /// Where metrics are pushed, if anywhere.
    pub statsd: Option<Statsd>,
    /// Where the reference's Prometheus names are served, if anywhere.
    pub ratelimit_prometheus: Option<RatelimitPrometheus>,
}

/// The listener of the reference's Prometheus names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RatelimitPrometheus {
    /// The listener's address, which overlaps no other.
    pub address: SocketAddr,
    /// The path of its one page; begins with a slash.
    pub path: String,
    /// The unit of times.
    pub unit: TimeUnit,
}
