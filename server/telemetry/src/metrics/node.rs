//! What alerts need to know of a node: its capacity, its clock, and the telemetry that it lost.

use metrics::{counter, describe_counter, describe_gauge, gauge};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

const LEDGER_INFO: &str = "tollgate_ledger_info";
const KEYS_MAX: &str = "tollgate_ledger_keys_max";
const BYTES_MAX: &str = "tollgate_ledger_bytes_max";
const TIME: &str = "tollgate_time_seconds";
const DROPPED: &str = "tollgate_telemetry_dropped_total";
const EXPORTS: &str = "tollgate_otlp_exports_total";

/// Shows the kind of the node's ledger, and how much it may hold.
pub fn set_ledger_info(is_replicated: bool, keys_max: usize, bytes_max: usize) {
    gauge!(LEDGER_INFO, "kind" => if is_replicated { "replicated" } else { "local" }).set(1.0);
    gauge!(KEYS_MAX).set(keys_max as f64);
    gauge!(BYTES_MAX).set(bytes_max as f64);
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

pub(super) fn describe() {
    describe_gauge!(LEDGER_INFO, "Whether the ledger is local or replicated; always 1.");
    describe_gauge!(KEYS_MAX, "Keys that the ledger may hold.");
    describe_gauge!(BYTES_MAX, "Bytes that the ledger's keys may account for.");
    describe_gauge!(TIME, "The node's wall clock, in seconds since the UNIX epoch.");
    describe_counter!(DROPPED, "Samples, events and spans that were lost, by kind.");
    describe_counter!(EXPORTS, "Exports over OTLP, by signal and outcome.");
}
