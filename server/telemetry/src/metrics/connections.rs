//! Connection metrics, by listener.

use metrics::{Counter, counter, describe_counter, describe_gauge, gauge};

const CONNECTIONS: &str = "tollgate_connections";
const CONNECTIONS_MAX: &str = "tollgate_connections_max";
const NOT_ALLOWED: &str = "tollgate_connections_not_allowed_total";

/// Brings the count of open connections of a listener up to date.
pub fn set_connections(listener: &'static str, open: usize) {
    gauge!(CONNECTIONS, "listener" => listener).set(open as f64);
}

/// How many connections a listener may have open.
pub fn set_connections_max(listener: &'static str, max: usize) {
    gauge!(CONNECTIONS_MAX, "listener" => listener).set(max as f64);
}

/// Counts connections refused by a listener's `allow_from`.
pub fn refused_peers(listener: &'static str) -> Counter {
    counter!(NOT_ALLOWED, "listener" => listener)
}

/// Registers the metrics' descriptions.
pub(super) fn describe() {
    describe_gauge!(CONNECTIONS, "Open connections, by listener.");
    describe_gauge!(CONNECTIONS_MAX, "Connections that may be open, by listener.");
    describe_counter!(NOT_ALLOWED, "Connections closed because of `allow_from`, by listener.");
}
