//! Metrics of configuration loads, from files and over xDS.

use metrics::{counter, gauge};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use crate::declare_metrics;

declare_metrics! {
    /// Configuration loads, including the first. Reloads of unchanged content are not counted.
    CONFIG_LOADS: Counter = "tollgate_config_loads_total" { result: "`ok`, `failed`" };
    /// 1 if the newest configuration is active, 0 if it was rejected.
    CONFIG_SUCCESS: Gauge = "tollgate_config_last_reload_success";
    /// Time at which the active configuration was loaded, in seconds since the UNIX epoch.
    CONFIG_LOADED_AT: Gauge = "tollgate_config_last_success_timestamp_seconds";
    /// The leading 53 bits of the active configuration's hash; equal on nodes with equal limits.
    CONFIG_HASH: Gauge = "tollgate_config_hash";
    /// The first 12 hexadecimal digits of the active main file's SHA-256, as an integer; 0 without
    /// a file.
    CONFIG_FILE_HASH: Gauge = "tollgate_config_file_hash";
    /// 1 while the node is connected to the xDS server.
    XDS_CONNECTED: Gauge = "tollgate_xds_connected";
    /// Responses of the xDS server.
    XDS_RESPONSES: Counter = "tollgate_xds_responses_total" {
        result: "`accepted`, `unchanged`, `partial` (some domains applied), `rejected`, \
            `repeated` (rejected before), `foreign` (another resource type)",
    };
    /// 1 while a domain's newest content, or one of its descriptors, is rejected.
    XDS_REFUSED: Gauge = "tollgate_xds_domain_refused" {
        domain: "domains after the first 100 are reported as `_other`",
    };
    /// Domains missing from the first response of a new xDS stream.
    XDS_MISSING: Counter = "tollgate_xds_domains_missing_total";
}

/// A configuration has been applied. The counter comes last: scripts wait for it, and then read
/// the gauges.
pub fn config_accepted(at: Wall) {
    // Exported from the start, so that an alert on its increase works.
    counter!(CONFIG_LOADS, "result" => "failed").increment(0);
    gauge!(CONFIG_LOADED_AT).set((at.as_nanos() / NANOS_PER_SECOND) as f64);
    counter!(CONFIG_LOADS, "result" => "ok").increment(1);
}

/// A configuration has been refused.
pub fn config_rejected() {
    counter!(CONFIG_LOADS, "result" => "failed").increment(1);
}

/// Exports whether the latest load of every source succeeded.
pub fn set_config_success(is_success: bool) {
    gauge!(CONFIG_SUCCESS).set(f64::from(is_success));
}

/// Initializes the metrics while the first configuration is pending from a server.
pub fn init_config() {
    for result in ["ok", "failed"] {
        counter!(CONFIG_LOADS, "result" => result).increment(0);
    }
    gauge!(CONFIG_SUCCESS).set(0.0);
}

/// Exports the active configuration's hash, truncated to what a gauge holds.
pub fn set_config_hash(hash: u64) {
    const GAUGE_BITS: u32 = 53;
    gauge!(CONFIG_HASH).set((hash >> (u64::BITS - GAUGE_BITS)) as f64);
}

/// Sets the hash of the active main file, which has 48 bits.
pub fn set_config_file_hash(hash: u64) {
    gauge!(CONFIG_FILE_HASH).set(hash as f64);
}

tollgate_core::named_enum! {
    /// The outcome of an xDS response.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum XdsResponse {
        /// Applied in full.
        Accepted = "accepted",
        /// Identical to the active configuration.
        Unchanged = "unchanged",
        /// Some of its domains were applied.
        Partial = "partial",
        /// None of its domains was applied.
        Rejected = "rejected",
        /// Identical to one that was refused before.
        Repeated = "repeated",
        /// The response has a type that was not requested.
        UnknownType = "foreign",
    }
}

/// Counts a response of the xDS server.
pub fn count_xds_response(result: XdsResponse) {
    counter!(XDS_RESPONSES, "result" => result.name()).increment(1);
}

/// Initializes the xDS metrics to zero.
pub fn init_xds() {
    set_xds_connected(false);
    for result in XdsResponse::ALL {
        counter!(XDS_RESPONSES, "result" => result.name()).increment(0);
    }
    count_xds_missing(0);
}

/// Counts domains that the first answer of a server lacked.
pub fn count_xds_missing(domains: usize) {
    counter!(XDS_MISSING).increment(domains as u64);
}

/// Shows whether there is a connection to the xDS server.
pub fn set_xds_connected(is_connected: bool) {
    gauge!(XDS_CONNECTED).set(if is_connected { 1.0 } else { 0.0 });
}

/// Shows whether a domain's newest content was refused. The caller bounds how many names there are.
pub fn set_xds_domain_refused(domain: &str, refused: u32) {
    gauge!(XDS_REFUSED, "domain" => domain.to_owned()).set(f64::from(refused));
}
