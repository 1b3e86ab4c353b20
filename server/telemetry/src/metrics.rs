//! Declares and records the metrics. `docs/reference/metrics.md` is generated from the
//! declarations. The hot path's counters live in [`crate::statistics`].

mod authorization;
pub mod catalog;
mod config;
mod connections;
mod customers;
mod edge;
pub(crate) mod exposition;
mod holds;
mod leases;
mod node;
mod process;
pub mod ratelimit;
mod tls;
mod traffic;

use metrics::{Counter, counter, gauge};
use metrics_exporter_prometheus::PrometheusBuilder;
pub use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_core::limit::OnUnavailable;
use tollgate_core::replica::Totals;
use tollgate_proto::rls::RateLimitResponse;
use tollgate_proto::rls::rate_limit_response::Code;

pub use self::authorization::{AuthCounters, count_unevaluated, set_registry};
pub use self::config::{
    XdsResponse, config_accepted, config_rejected, count_xds_missing, count_xds_response,
    init_config, init_xds, set_config_file_hash, set_config_hash, set_config_success,
    set_xds_connected, set_xds_domain_refused,
};
pub use self::connections::{refused_peers, set_connections, set_connections_max};
pub use self::customers::{count_dropped_events, count_webhook_attempts, set_durable_max};
pub(crate) use self::edge::{LEG_SECONDS, ROUTE_MISMATCHES};
pub use self::edge::{
    count_lost_lines, count_mirrored, count_queued, count_retries, count_undecided,
    edge_leg_requests, edge_requests,
};
pub use self::holds::{
    HeldLimit, HoldGauges, count_debt, count_dropped_hits, count_estimated, count_lost_hold,
    count_settlement, count_slot_wait, set_slot_waiters,
};
pub use self::leases::{
    LimitLeases, count_renewals, set_agent_connected, set_limit_leases, set_slices,
};
pub use self::node::{count_exports, set_disk_space, set_dropped, set_ledger_info, set_time};
pub(crate) use self::process::process;
pub use self::process::process_cpu_seconds;
pub use self::tls::{
    AcmeGauges, handshake_failures, set_acme, tls_loaded, tls_recovered, tls_rejected,
    unauthenticated_peers,
};
pub use self::traffic::{
    EndpointGauges, RolloutGauges, count_verdict, rollout_requests, set_attached,
};
use crate::declare_metrics;

/// This crate's metrics by topic.
pub const TOPICS: [(&str, &[catalog::Metric]); 13] = [
    ("Decisions and counters", METRICS),
    ("Authorization", authorization::METRICS),
    ("Edge", edge::METRICS),
    ("Circuit breakers and rollouts", traffic::METRICS),
    ("Concurrency and budgets", holds::METRICS),
    ("Durable counters and webhooks", customers::METRICS),
    ("Leases", leases::METRICS),
    ("Connections", connections::METRICS),
    ("TLS", tls::METRICS),
    ("Configuration", config::METRICS),
    ("Node", node::METRICS),
    ("Process", process::METRICS),
    ("Names of envoyproxy/ratelimit", ratelimit::METRICS),
];

declare_metrics! {
    /// Rate-limit requests that got a decision. Each check of a batch or stream counts, and so does
    /// each reservation.
    DECISIONS: Counter = "tollgate_decisions_total" {
        api: "`rls`, `json`, `native`",
        verdict: "`allow`, `deny`",
    };
    /// Rate-limit requests that got no decision.
    ERRORS: Counter = "tollgate_decision_errors_total" {
        api: "",
        reason: "the [error's code](errors.md#decision-api-errors)",
    };
    /// Times that `on_unavailable` was applied because the cluster was unavailable. `error` is
    /// counted per request, and the other results per limit. Alert on any increase.
    UNAVAILABLE_ANSWERS: Counter = "tollgate_unavailable_answers_total" {
        answer: "`error`, `deny`, `allow`, `local`",
    };
    /// Requests allowed only because of `ratelimit.shadow_mode`.
    pub(crate) SHADOWED: Counter = "tollgate_decisions_shadowed_total";
    /// Hits of each limit. `near` is part of `within`, and `shadow_over` is part of `over`.
    pub(crate) LIMIT_HITS: Counter = "tollgate_limit_hits_total" {
        domain: "",
        limit: "the limit's path, such as `api.user`",
        outcome: "`within`, `near`, `over`, `shadow_over`, `refunded`",
    };
    /// Operations reported with the `limit` label `_other` because there are more than 50,000
    /// configured names or 2,000 names that contain request values.
    pub(crate) LIMITS_OVERFLOWN: Counter = "tollgate_limit_names_overflown_total";
    /// Descriptors in domains that are not configured, usually a misspelling.
    pub(crate) UNKNOWN_DOMAIN: Counter = "tollgate_unknown_domain_descriptors_total" {
        domain: "domains after the first 100 are reported as `_other`",
    };
    /// Time from request headers to response headers. At the edge, this includes the upstream's
    /// time. Buckets range from 10 µs to 1 s.
    pub(crate) ANSWER_SECONDS: Histogram = "tollgate_answer_seconds" {
        api: "`rls`, `json`, `native`, `ext_authz`, `edge`",
    };
    /// Responses sent after the caller's `grpc-timeout`. The caller has probably applied its
    /// failure mode.
    pub(crate) LATE: Counter = "tollgate_late_answers_total" { api: "`rls`, `native`" };
    /// Calls that their caller cancelled before the response.
    pub(crate) ABANDONED: Counter = "tollgate_abandoned_calls_total" { api: "" };
    /// Requests rejected because in-flight requests had reached `bounds.max_in_flight_size`.
    CALLS_REFUSED: Counter = "tollgate_calls_refused_total" { reason: "`no_room`" };
    /// Calls that panicked and returned `INTERNAL`. Any increase is a defect.
    pub PANICS: Counter = "tollgate_call_panics_total";
    /// 1 if this node started with empty counters. In a cluster only the first leader counts it.
    COLD_STARTS: Counter = "tollgate_cold_starts_total";
    /// Counters in the counter store.
    KEYS: Gauge = "tollgate_ledger_keys";
    /// Memory used by the counter store, in bytes, including its index and labels.
    BYTES: Gauge = "tollgate_ledger_bytes";
    /// Counters freed after they expired.
    EXPIRED: Counter = "tollgate_ledger_expired_total";
    /// Active counters evicted from a full counter store.
    EVICTED: Counter = "tollgate_ledger_evicted_total" {
        reason: "`full`, `over_limit` (the counter was exhausted)",
    };
    /// Operations rejected because the counter store was full and could evict nothing.
    REFUSED: Counter = "tollgate_ledger_refused_total";
    /// Open reservations.
    RESERVATIONS: Gauge = "tollgate_reservations";
    /// Reservations that expired without a commit or cancellation.
    RESERVATIONS_ENDED: Counter = "tollgate_reservations_ended_total";
    /// Calls that got 401 because an admin token or certificate was missing or invalid.
    AUTH_FAILURES: Counter = "tollgate_auth_failures_total" {
        listener: "`decide`, `http`, `admin`, `admin_socket`, `in_process`",
    };
    /// Administrative writes. Each also logs an `audit` event.
    AUDIT_EVENTS: Counter = "tollgate_audit_events_total" {
        action: "the `action` field of the [`audit` event](events.md)",
    };
    /// Flushes to StatsD.
    STATSD_FLUSHES: Counter = "tollgate_statsd_flushes_total" { result: "`ok`, `failed`" };
    /// Build information in labels. Always 1.
    BUILD: Gauge = "tollgate_build_info" { version: "" };
}

/// Makes the process's recorder and returns what renders it. Metrics made before are lost, so this
/// comes first; a second call in one process keeps the first recorder.
pub fn install() -> PrometheusHandle {
    let recorder = PrometheusBuilder::new().build_recorder();
    let handle = recorder.handle();
    if metrics::set_global_recorder(recorder).is_ok() {
        TOPICS.iter().for_each(|(_, metrics)| catalog::describe(metrics));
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

/// Initializes a replicated counter store's fallback counters to zero.
pub fn init_unavailable_answers() {
    use OnUnavailable::{Allow, Deny, Error, Local};
    for policy in [Error, Deny, Allow, Local] {
        counter!(UNAVAILABLE_ANSWERS, "answer" => policy.name()).increment(0);
    }
}

/// Counts a fallback response while the replicated counter store is unavailable.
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
    customers::set_durable(totals);
    gauge!(KEYS).set(totals.keys as f64);
    gauge!(BYTES).set(totals.bytes as f64);
    counter!(EXPIRED).absolute(totals.stats.expired);
    counter!(EVICTED, "reason" => "full").absolute(totals.stats.evicted_live);
    counter!(EVICTED, "reason" => "over_limit").absolute(totals.stats.evicted_over_limit);
    counter!(REFUSED).absolute(totals.stats.refused);
    gauge!(RESERVATIONS).set(totals.reservations as f64);
    counter!(RESERVATIONS_ENDED).absolute(totals.reservations_expired);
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
        self.count_verdict(response.overall_code() == Code::Ok);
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

/// The declaration of one of this crate's metrics.
fn declared(name: &str) -> Option<&'static catalog::Metric> {
    TOPICS.iter().flat_map(|(_, metrics)| *metrics).find(|metric| metric.name == name)
}
