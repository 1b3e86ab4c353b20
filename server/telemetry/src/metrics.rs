//! Every metric that Tollgate exports, by name. `docs/metrics.md` explains them to operators. What
//! the hot path counts lives in [`crate::statistics`]; the rest is counted here.

mod authorization;
mod connections;
mod edge;
mod leases;
mod node;
mod process;
pub mod ratelimit;
mod traffic;

use metrics::{Counter, counter, describe_counter, describe_gauge, gauge};
use metrics_exporter_prometheus::PrometheusBuilder;
pub use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_core::limit::OnUnavailable;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_proto::rls::RateLimitResponse;
use tollgate_proto::rls::rate_limit_response::Code;

pub use self::authorization::{AuthCounters, count_unevaluated, set_registry};
pub use self::connections::{refused_peers, set_connections, set_connections_max};
pub use self::edge::{
    count_lost_lines, count_retries, count_undecided, edge_leg_requests, edge_requests,
};
pub use self::leases::{
    LimitLeases, count_renewals, set_agent_connected, set_limit_leases, set_slices,
};
pub use self::node::{count_exports, set_dropped, set_ledger_info, set_time};
pub(crate) use self::process::process;
pub use self::traffic::{
    EndpointGauges, RolloutGauges, count_verdict, rollout_requests, set_attached,
};
use crate::ledger::Totals;

/// Calls that panicked.
pub const PANICS: &str = "tollgate_call_panics_total";
const DECISIONS: &str = "tollgate_decisions_total";
const ERRORS: &str = "tollgate_decision_errors_total";
const UNAVAILABLE_ANSWERS: &str = "tollgate_unavailable_answers_total";
/// Requests that pass only because the whole node is in shadow mode.
pub(crate) const SHADOWED: &str = "tollgate_decisions_shadowed_total";
/// Hits of limits.
pub(crate) const LIMIT_HITS: &str = "tollgate_limit_hits_total";
/// Operations whose limit got no metrics of its own.
pub(crate) const LIMITS_OVERFLOWN: &str = "tollgate_limit_names_overflown_total";
/// Descriptors in domains that are not configured.
pub(crate) const UNKNOWN_DOMAIN: &str = "tollgate_unknown_domain_descriptors_total";
/// Requests from a standalone edge whose route version is unknown here.
pub(crate) const ROUTE_MISMATCHES: &str = "tollgate_route_mismatches_total";
/// Response latency.
pub(crate) const ANSWER_SECONDS: &str = "tollgate_answer_seconds";
pub(crate) const LEG_SECONDS: &str = "tollgate_edge_leg_seconds";
/// Responses sent after the caller's deadline.
pub(crate) const LATE: &str = "tollgate_late_answers_total";
/// Calls cancelled before their response.
pub(crate) const ABANDONED: &str = "tollgate_abandoned_calls_total";
const STATSD_FLUSHES: &str = "tollgate_statsd_flushes_total";
const COLD_STARTS: &str = "tollgate_cold_starts_total";
const KEYS: &str = "tollgate_ledger_keys";
const BYTES: &str = "tollgate_ledger_bytes";
const EXPIRED: &str = "tollgate_ledger_expired_total";
const EVICTED: &str = "tollgate_ledger_evicted_total";
const REFUSED: &str = "tollgate_ledger_refused_total";
const RESERVATIONS: &str = "tollgate_reservations";
const RESERVATIONS_ENDED: &str = "tollgate_reservations_ended_total";
const CALLS_REFUSED: &str = "tollgate_calls_refused_total";
const CONFIG_LOADS: &str = "tollgate_config_loads_total";
const CONFIG_SUCCESS: &str = "tollgate_config_last_reload_success";
const CONFIG_LOADED_AT: &str = "tollgate_config_last_success_timestamp_seconds";
const HANDSHAKE_FAILURES: &str = "tollgate_tls_handshake_failures_total";
const UNAUTHENTICATED: &str = "tollgate_unauthenticated_peers_total";
const TLS_RELOADS: &str = "tollgate_tls_reloads_total";
const TLS_SUCCESS: &str = "tollgate_tls_last_reload_success";
const TLS_NOT_AFTER: &str = "tollgate_tls_certificate_not_after_timestamp_seconds";
const CONFIG_HASH: &str = "tollgate_config_hash";
const XDS_CONNECTED: &str = "tollgate_xds_connected";
const XDS_RESPONSES: &str = "tollgate_xds_responses_total";
const XDS_REFUSED: &str = "tollgate_xds_domain_refused";
const XDS_MISSING: &str = "tollgate_xds_domains_missing_total";
const AUTH_FAILURES: &str = "tollgate_auth_failures_total";
const AUDIT_EVENTS: &str = "tollgate_audit_events_total";
const BUILD: &str = "tollgate_build_info";

/// Makes the process's recorder and returns what renders it. Metrics made before are lost, so this
/// comes first; a second call in one process keeps the first recorder.
pub fn install() -> PrometheusHandle {
    let recorder = PrometheusBuilder::new().build_recorder();
    let handle = recorder.handle();
    if metrics::set_global_recorder(recorder).is_ok() {
        describe();
        // Exported from the start, so that an alert on an increase sees the first one, too.
        counter!(PANICS).increment(0);
        counter!(COLD_STARTS).increment(0);
        counter!(CALLS_REFUSED, "reason" => "no_room").increment(0);
        for listener in ["decide", "http", "admin", "admin_socket"] {
            counter!(AUTH_FAILURES, "listener" => listener).increment(0);
        }
        gauge!(BUILD, "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    }
    handle
}

/// Initializes the statsd flush counters to zero.
pub(crate) fn init_statsd() {
    for result in ["ok", "failed"] {
        counter!(STATSD_FLUSHES, "result" => result).increment(0);
    }
}

/// Counts one flush to statsd.
pub(crate) fn count_statsd_flush(is_complete: bool) {
    let result = if is_complete { "ok" } else { "failed" };
    counter!(STATSD_FLUSHES, "result" => result).increment(1);
}

/// Initializes a replicated ledger's fallback counters to zero.
pub fn init_unavailable_answers() {
    use OnUnavailable::{Allow, Deny, Error, Local};
    for policy in [Error, Deny, Allow, Local] {
        counter!(UNAVAILABLE_ANSWERS, "answer" => policy.name()).increment(0);
    }
}

/// Counts a fallback response while the replicated ledger is unavailable.
pub fn count_unavailable_answer(policy: OnUnavailable) {
    counter!(UNAVAILABLE_ANSWERS, "answer" => policy.name()).increment(1);
}

/// Counts a cold start.
pub fn count_cold_start() {
    counter!(COLD_STARTS).increment(1);
}

/// Counts a call whose credentials were missing or wrong.
pub fn count_auth_failure(listener: &'static str) {
    counter!(AUTH_FAILURES, "listener" => listener).increment(1);
}

/// Counts an audit event.
pub fn count_audit_event(action: &'static str) {
    counter!(AUDIT_EVENTS, "action" => action).increment(1);
}

/// Counts a call refused because the in-flight memory budget is exhausted.
pub fn count_over_budget() {
    counter!(CALLS_REFUSED, "reason" => "no_room").increment(1);
}

/// Brings the gauges up to date; called before rendering.
pub(crate) fn set_ledger(totals: &Totals) {
    gauge!(KEYS).set(totals.keys as f64);
    gauge!(BYTES).set(totals.bytes as f64);
    counter!(EXPIRED).absolute(totals.stats.expired);
    counter!(EVICTED, "reason" => "full").absolute(totals.stats.evicted_live);
    counter!(EVICTED, "reason" => "over_limit").absolute(totals.stats.evicted_over_limit);
    counter!(REFUSED).absolute(totals.stats.refused);
    gauge!(RESERVATIONS).set(totals.reservations as f64);
    counter!(RESERVATIONS_ENDED).absolute(totals.reservations_expired);
}

/// A configuration has been applied. The counter comes last: scripts wait for it, and then read
/// the gauges.
pub fn config_accepted(at: Wall) {
    // Exported from the start, so that an alert on its increase works.
    counter!(CONFIG_LOADS, "result" => "failed").increment(0);
    gauge!(CONFIG_LOADED_AT).set((at.as_nanos() / NANOS_PER_SECOND) as f64);
    gauge!(CONFIG_SUCCESS).set(1.0);
    counter!(CONFIG_LOADS, "result" => "ok").increment(1);
}

/// A configuration has been refused.
pub fn config_rejected() {
    gauge!(CONFIG_SUCCESS).set(0.0);
    counter!(CONFIG_LOADS, "result" => "failed").increment(1);
}

/// The files match the active configuration again.
pub fn config_recovered() {
    gauge!(CONFIG_SUCCESS).set(1.0);
}

/// The counter of handshakes that failed on a listener.
pub fn handshake_failures(listener: &'static str) -> Counter {
    counter!(HANDSHAKE_FAILURES, "listener" => listener)
}

/// The counter of peers that presented no certificate where one is requested.
pub fn unauthenticated_peers(listener: &'static str) -> Counter {
    counter!(UNAUTHENTICATED, "listener" => listener)
}

/// A listener serves the certificate in its files, which expires at `not_after` (seconds since
/// 1970).
pub fn tls_loaded(listener: &'static str, not_after: i64) {
    counter!(TLS_RELOADS, "listener" => listener, "result" => "ok").increment(1);
    counter!(TLS_RELOADS, "listener" => listener, "result" => "failed").increment(0);
    gauge!(TLS_NOT_AFTER, "listener" => listener).set(not_after as f64);
    gauge!(TLS_SUCCESS, "listener" => listener).set(1.0);
}

/// A listener's certificate files are invalid.
pub fn tls_rejected(listener: &'static str) {
    counter!(TLS_RELOADS, "listener" => listener, "result" => "failed").increment(1);
    gauge!(TLS_SUCCESS, "listener" => listener).set(0.0);
}

/// The files match the served certificate again.
pub fn tls_recovered(listener: &'static str) {
    gauge!(TLS_SUCCESS, "listener" => listener).set(1.0);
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

/// The outcome of an xDS response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum XdsResponse {
    /// Applied in full.
    Accepted,
    /// Identical to the active configuration.
    Unchanged,
    /// Some of its domains were applied.
    Partial,
    /// None of its domains was applied.
    Rejected,
    /// Identical to one that was refused before.
    Repeated,
    /// Of a type that was not requested.
    UnknownType,
}

impl XdsResponse {
    const ALL: [Self; 6] = [
        Self::Accepted,
        Self::Unchanged,
        Self::Partial,
        Self::Rejected,
        Self::Repeated,
        Self::UnknownType,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Unchanged => "unchanged",
            Self::Partial => "partial",
            Self::Rejected => "rejected",
            Self::Repeated => "repeated",
            Self::UnknownType => "foreign",
        }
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

/// The counters of one API, looked up once.
#[derive(Clone, Debug)]
pub struct DecisionMetrics {
    api: &'static str,
    allowed: Counter,
    denied: Counter,
    bad_request: Counter,
    ledger_full: Counter,
    not_loaded: Counter,
}

impl DecisionMetrics {
    /// The counters of `api`.
    pub fn new(api: &'static str) -> Self {
        Self {
            api,
            allowed: counter!(DECISIONS, "api" => api, "verdict" => "allow"),
            denied: counter!(DECISIONS, "api" => api, "verdict" => "deny"),
            bad_request: counter!(ERRORS, "api" => api, "reason" => "bad_request"),
            ledger_full: counter!(ERRORS, "api" => api, "reason" => "ledger_full"),
            not_loaded: counter!(ERRORS, "api" => api, "reason" => "not_loaded"),
        }
    }

    /// Counts a response.
    pub fn count(&self, response: &RateLimitResponse) {
        match response.overall_code() {
            Code::Ok => self.allowed.increment(1),
            Code::OverLimit | Code::Unknown => self.denied.increment(1),
        }
    }

    /// Counts a decision.
    pub fn count_verdict(&self, is_allowed: bool) {
        if is_allowed { &self.allowed } else { &self.denied }.increment(1);
    }

    /// Counts a failed call by its reason, one of a small fixed set.
    pub fn count_failure(&self, reason: &'static str) {
        match reason {
            "bad_request" => self.bad_request.increment(1),
            "ledger_full" => self.ledger_full.increment(1),
            "not_loaded" => self.not_loaded.increment(1),
            _ => counter!(ERRORS, "api" => self.api, "reason" => reason).increment(1),
        }
    }
}

fn describe() {
    authorization::describe();
    connections::describe();
    edge::describe();
    leases::describe();
    node::describe();
    traffic::describe();
    describe_counter!(DECISIONS, "Requests decided, by API and verdict.");
    describe_counter!(ERRORS, "Requests that got no decision, by API and reason.");
    describe_counter!(
        UNAVAILABLE_ANSWERS,
        "Responses given while the replicated ledger was unavailable, by answer."
    );
    describe_counter!(PANICS, "Calls that panicked and were answered INTERNAL.");
    describe_counter!(STATSD_FLUSHES, "Flushes to statsd, by whether all data was accepted.");
    describe_counter!(COLD_STARTS, "Process starts with empty counters.");
    describe_gauge!(KEYS, "Keys in the ledger.");
    describe_gauge!(BYTES, "Bytes that the ledger's keys account for.");
    describe_counter!(EXPIRED, "Buckets freed after they expired.");
    describe_counter!(EVICTED, "Buckets evicted while still live, by reason.");
    describe_counter!(REFUSED, "Operations refused because the ledger was full.");
    describe_gauge!(RESERVATIONS, "Open reservations.");
    describe_counter!(
        RESERVATIONS_ENDED,
        "Reservations that expired without commit or cancellation."
    );
    describe_counter!(CALLS_REFUSED, "Calls refused before they were read.");
    describe_counter!(CONFIG_LOADS, "Configuration loads, by outcome.");
    describe_gauge!(CONFIG_SUCCESS, "1 if the newest configuration is active.");
    describe_gauge!(CONFIG_LOADED_AT, "When the active configuration was loaded.");
    describe_counter!(HANDSHAKE_FAILURES, "TLS handshakes that failed, by listener.");
    describe_counter!(
        UNAUTHENTICATED,
        "Peers that presented no certificate where one is requested."
    );
    describe_counter!(TLS_RELOADS, "Certificate loads, by outcome.");
    describe_gauge!(TLS_SUCCESS, "1 if the current certificate files are served.");
    describe_gauge!(TLS_NOT_AFTER, "When the served certificate expires.");
    describe_gauge!(CONFIG_HASH, "The leading bits of the active configuration's hash.");
    describe_gauge!(XDS_CONNECTED, "1 while there is a connection to the xDS server.");
    describe_counter!(XDS_RESPONSES, "Responses of the xDS server, by outcome.");
    describe_gauge!(XDS_REFUSED, "1 for a domain whose newest content was refused.");
    describe_counter!(XDS_MISSING, "Domains missing from a server's first response.");
    describe_counter!(AUTH_FAILURES, "Calls answered 401, by listener.");
    describe_counter!(AUDIT_EVENTS, "Administrative writes, by action.");
    describe_gauge!(BUILD, "The running version; always 1.");
}
