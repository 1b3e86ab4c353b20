//! A node's metrics for alerts: its capacity, its clock, and the telemetry that it lost.

use metrics::{counter, gauge};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use crate::declare_metrics;

declare_metrics! {
    /// Counter store information in labels. Always 1; absent on a standalone edge.
    LEDGER_INFO: Gauge = "tollgate_ledger_info" { kind: "`local` (single node), `replicated` (cluster)" };
    /// The value of `counter_store.max_counters`, or more counters than `max_size` holds.
    KEYS_MAX: Gauge = "tollgate_ledger_keys_max";
    /// The value of `counter_store.max_size`.
    BYTES_MAX: Gauge = "tollgate_ledger_bytes_max";
    /// Free space on the data directory's volume.
    DISK_AVAILABLE: Gauge = "tollgate_disk_available_bytes";
    /// The free space that a compaction may need. Alert if less is available.
    DISK_NEEDED: Gauge = "tollgate_disk_needed_bytes";
    /// The node's wall clock, in seconds since the UNIX epoch.
    TIME: Gauge = "tollgate_time_seconds";
    /// Dashboard samples dropped because their queue was full, and spans or data points that the
    /// collector did not accept.
    DROPPED: Counter = "tollgate_telemetry_dropped_total" {
        kind: "`decisions`, `keys`, `events`, `spans`, `data_points`",
    };
    /// Exports to the OTLP collector.
    EXPORTS: Counter = "tollgate_otlp_exports_total" {
        signal: "`traces`, `metrics`",
        result: "`ok`, `failed`",
    };
}

/// Shows the kind of the node's counter store, and how much it may hold.
pub fn set_ledger_info(is_replicated: bool, keys_max: usize, bytes_max: usize) {
    gauge!(LEDGER_INFO, "kind" => if is_replicated { "replicated" } else { "local" }).set(1.0);
    gauge!(KEYS_MAX).set(keys_max as f64);
    gauge!(BYTES_MAX).set(bytes_max as f64);
}

/// Shows the bytes that the data directory's volume has free, and those that it should have.
pub fn set_disk_space(available: u64, needed: u64) {
    gauge!(DISK_AVAILABLE).set(available as f64);
    gauge!(DISK_NEEDED).set(needed as f64);
}

/// Shows the wall clock; call it just before rendering.
pub fn set_time(now: Wall) {
    gauge!(TIME).set(now.as_nanos() as f64 / NANOS_PER_SECOND as f64);
}

/// Shows how many samples or spans of one kind were lost since the start.
pub fn set_dropped(kind: &'static str, total: u64) {
    counter!(DROPPED, "kind" => kind).absolute(total);
}

/// Counts `count` exports of a signal over OTLP.
pub fn count_exports(signal: &'static str, is_ok: bool, count: u64) {
    let result = if is_ok { "ok" } else { "failed" };
    counter!(EXPORTS, "signal" => signal, "result" => result).increment(count);
}
