//! The raw `telemetry` section.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::bounded::{HOUR, Integer, Millis, SECOND};
use crate::macros::section;

/// Logging and metrics export.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawTelemetry {
    /// Format of log lines. Default: `text`.
    pub(crate) log_format: LogFormat,
    /// Lowest severity that is logged. Audit events are always logged. Default: `info`.
    pub(crate) log_level: LogLevel,
    /// Pushes statistics to a statsd server, under the names that envoyproxy/ratelimit uses.
    ///
    /// Each limit reports `ratelimit.service.rate_limit.DOMAIN.KEY_VALUE.` followed by
    /// `total_hits`, `within_limit`, `near_limit`, `over_limit`, `shadow_mode` or
    /// `total_negative_hits`. Unknown domains report
    /// `ratelimit.service.rate_limit.DOMAIN.domain_not_found`.
    ///
    /// The node reports
    /// `ratelimit.service.{config_load_success,config_load_error,global_shadow_mode}`,
    /// `ratelimit.service.call.should_rate_limit.{service_error,redis_error}` and
    /// `ratelimit_server.ShouldRateLimit.{total_requests,response_time}`. `/stats` on the admin
    /// listener shows the same counters.
    ///
    /// `response_time` is a timer in milliseconds. It has one sample per histogram bucket, at the
    /// bucket's upper bound, with a sample rate that carries the count.
    pub(crate) statsd: RawStatsd,
    /// A separate Prometheus listener. It serves the metric names of envoyproxy/ratelimit, followed
    /// by everything in `/metrics`.
    pub(crate) ratelimit_prometheus: RawRatelimitPrometheus,
}

section! {
    /// Export to a statsd server.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawStatsd {
        /// Wire protocol. Default: `off`.
        pub(crate) protocol: RawStatsdProtocol = RawStatsdProtocol::Off,
        /// Host name or IP address of the server. A name is resolved again for each TCP connection
        /// or UDP flush. For `dogstatsd` it can also be a socket, such as
        /// `unix:///var/run/datadog/dsd.socket`. Default: `localhost`.
        pub(crate) host: String = "localhost".to_owned(),
        /// Port of the server. Default: 8125.
        pub(crate) port: Integer<1, 65_535, 8_125>,
        /// Time between flushes. Default: 10s.
        ///
        /// A flush sends only changes, up to 1 MiB; the rest follows in later flushes. Lines over 4
        /// KiB are dropped. The node flushes once more when it shuts down.
        ///
        /// Counts that cannot be sent are added to the next flush, and decisions never wait. An
        /// outage is logged once as `statsd_unreachable`, and retries back off to 30s.
        pub(crate) flush_interval: Millis<100, HOUR, { 10 * SECOND }>,
        /// Tags added to every metric. Plain statsd appends them to the name as `.__KEY=VALUE`.
        /// Default: none. Range: at most {STATSD_TAGS_MAX} entries.
        pub(crate) tags: BTreeMap<String, String>,
        /// Rules that rewrite a metric name into a new name and tags. The first matching rule
        /// applies. Only for `dogstatsd`. Default: none. Range: at most {STATSD_TAGS_MAX} entries.
        pub(crate) mogrifiers: Vec<RawMogrifier>,
    }
}

/// Wire protocol for statsd.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawStatsdProtocol {
    /// Nothing is sent.
    #[default]
    Off,
    /// Plain statsd over TCP.
    StatsdTcp,
    /// Plain statsd over UDP.
    StatsdUdp,
    /// Datadog's dogstatsd over UDP.
    Dogstatsd,
}

/// A rule that rewrites a metric name.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawMogrifier {
    /// Regular expression that matches the metric name. Required.
    pub(crate) pattern: String,
    /// New name. `$1`, `$2` and so on insert the pattern's groups. Required.
    pub(crate) name: String,
    /// Tags to add. Their values can also use the pattern's groups. Default: none.
    #[serde(default)]
    pub(crate) tags: BTreeMap<String, String>,
}

section! {
    /// A Prometheus listener with the metric names of envoyproxy/ratelimit.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawRatelimitPrometheus {
        /// IP address and port, such as `[::]:9090`. Without it, the listener is disabled. Default:
        /// none.
        pub(crate) address: String,
        /// URL path of the metrics. Default: `/metrics`.
        pub(crate) path: String = "/metrics".to_owned(),
        /// Unit of `ratelimit_service_response_time_seconds`, despite its name. Default: `seconds`.
        pub(crate) response_time: RawTimeUnit = RawTimeUnit::Seconds,
    }
}

/// Unit of a duration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawTimeUnit {
    /// Seconds.
    #[default]
    Seconds,
    /// Milliseconds, as in older versions of envoyproxy/ratelimit.
    Milliseconds,
}

/// Format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Lowest severity that is logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum LogLevel {
    /// Failures.
    Error,
    /// Possible problems.
    Warn,
    /// Normal operational events.
    #[default]
    Info,
    /// Details for debugging.
    Debug,
    /// All events.
    Trace,
}
