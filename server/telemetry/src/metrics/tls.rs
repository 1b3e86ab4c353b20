//! Metrics of TLS handshakes and certificates, by listener.

use metrics::{Counter, counter, gauge};

use crate::declare_metrics;

declare_metrics! {
    /// TLS handshakes that failed or timed out.
    HANDSHAKE_FAILURES: Counter = "tollgate_tls_handshake_failures_total" {
        listener: "`peer` is the cluster listener, and includes outgoing handshakes",
    };
    /// Connections accepted without a client certificate under `client_auth: request`.
    UNAUTHENTICATED: Counter = "tollgate_unauthenticated_peers_total" { listener: "" };
    /// Certificate loads, including the first.
    TLS_RELOADS: Counter = "tollgate_tls_reloads_total" { listener: "", result: "`ok`, `failed`" };
    /// 1 if the listener serves the current certificate files. Alert on 0.
    TLS_SUCCESS: Gauge = "tollgate_tls_last_reload_success" { listener: "" };
    /// The earliest expiry among the listener's certificates, in seconds since the UNIX epoch.
    TLS_NOT_AFTER: Gauge = "tollgate_tls_certificate_not_after_timestamp_seconds" { listener: "" };
    /// When the ACME certificate in use expires. Absent until there is one.
    ACME_NOT_AFTER: Gauge = "tollgate_acme_certificate_not_after_timestamp_seconds";
    /// When that certificate is due for renewal. Alert if this time is hours in the past.
    ACME_RENEWAL: Gauge = "tollgate_acme_renewal_timestamp_seconds";
    /// Hosts of `tls.acme` for which this process has no certificate.
    ACME_HOSTS_MISSING: Gauge = "tollgate_acme_hosts_missing";
    /// Failed attempts in a row to obtain or use the ACME certificate. `tollgate status` shows the
    /// last error.
    ACME_FAILURES: Gauge = "tollgate_acme_failures";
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

/// The state of the ACME certificate. Times are seconds since the UNIX epoch.
#[derive(Clone, Copy, Debug)]
pub struct AcmeGauges {
    /// When the certificate in use expires.
    pub not_after: Option<u64>,
    /// When it is renewed.
    pub renew_at: Option<u64>,
    /// The hosts that it lacks.
    pub hosts_missing: usize,
    /// Failed attempts in a row.
    pub failures: u32,
}

/// Publishes the state of the ACME certificate.
pub fn set_acme(state: &AcmeGauges) {
    state.not_after.into_iter().for_each(|time| gauge!(ACME_NOT_AFTER).set(time as f64));
    state.renew_at.into_iter().for_each(|time| gauge!(ACME_RENEWAL).set(time as f64));
    gauge!(ACME_HOSTS_MISSING).set(state.hosts_missing as f64);
    gauge!(ACME_FAILURES).set(state.failures);
}
