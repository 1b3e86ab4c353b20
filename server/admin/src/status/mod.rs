//! Node status: `/v1/status` as JSON, `/stats` as lines of text.

mod nodes;

use parking_lot::Mutex;
use tollgate_admin_api::view::{
    ConfigView, EdgeView, LedgerView, ListenerView, RouteMismatchView, ServerView, Status, TlsView,
};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_listen::tls::{CertSnapshot, CertStatus};
use tollgate_reload::ServerState;
use tollgate_service::edge_control::EdgeInfo;
use tollgate_telemetry::statistics::RouteMismatch;
use tollgate_telemetry::time_format;

use crate::api::Api;
use crate::upstreams;

/// The listeners and their open connections, as their tasks report them.
#[derive(Debug, Default)]
pub struct ListenerRegistry(Mutex<Vec<ListenerInfo>>);

/// The reported state of a listener.
#[derive(Debug)]
pub struct ListenerInfo {
    /// Its name.
    pub name: &'static str,
    /// Where it listens.
    pub address: String,
    /// Connections that it may have open.
    pub connections_max: usize,
    /// Its certificate, if it has one.
    pub tls: Option<CertStatus>,
    /// Connections that it has.
    pub connections: usize,
}

impl ListenerRegistry {
    /// Registers a bound listener.
    pub fn add(&self, listener: ListenerInfo) {
        self.0.lock().push(listener);
    }

    /// Sets a listener's connection count.
    pub fn set_connections(&self, name: &str, connections: usize) {
        let mut all = self.0.lock();
        all.iter_mut().filter(|one| one.name == name).for_each(|one| one.connections = connections);
    }

    /// A listener's address, and whether it speaks TLS.
    pub(crate) fn address_of(&self, name: &str) -> Option<(String, bool)> {
        let all = self.0.lock();
        all.iter().find(|one| one.name == name).map(|one| (one.address.clone(), one.tls.is_some()))
    }

    fn views(&self, now: Wall) -> Vec<ListenerView> {
        let view = |listener: &ListenerInfo| ListenerView {
            name: listener.name.to_owned(),
            address: listener.address.clone(),
            connections: listener.connections,
            connections_max: Some(listener.connections_max),
            tls: listener.tls.as_ref().map(|tls| certificate(tls.snapshot(), now)),
        };
        self.0.lock().iter().map(view).collect()
    }
}

fn certificate(CertSnapshot { not_after, refused }: CertSnapshot, now: Wall) -> TlsView {
    // An expiry before 1970 reads as 1970.
    let expiry = u64::try_from(not_after).unwrap_or_default();
    let expiry = Wall::from_nanos(expiry.saturating_mul(NANOS_PER_SECOND));
    TlsView { not_after: time_format::rfc3339(expiry), is_expired: expiry <= now, refused }
}

fn server(state: &ServerState) -> ServerView {
    ServerView {
        connected: state.is_connected,
        since: state.since.map(time_format::rfc3339),
        failure: state.failure.clone(),
    }
}

fn mismatch(one: &RouteMismatch) -> RouteMismatchView {
    RouteMismatchView {
        edge: one.edge.to_string(),
        route: one.route.to_string(),
        requests: one.requests,
        last_at: time_format::rfc3339(one.last),
    }
}

fn edge(EdgeInfo { name, version, since, .. }: EdgeInfo) -> EdgeView {
    EdgeView { name, version, since: time_format::rfc3339(since) }
}

/// The state of the node.
pub(crate) fn status(api: &Api) -> Status {
    let (config, totals) = (api.config.snapshot(), api.decider.totals());
    let active = api.decider.active();
    let uptime = api.decider.clock().monotonic().since(api.started);
    let mismatches = &api.decider.statistics().route_mismatches;
    let mismatches = mismatches.recent(api.decider.clock().wall());
    Status {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        pid: std::process::id(),
        uptime_seconds: time_format::seconds(uptime),
        ready: api.state.is_ready()
            && !api.state.is_draining()
            && !api.state.is_removed()
            && !api.state.is_out_of_sync()
            && active.is_loaded(),
        draining: api.state.is_draining(),
        troubles: api.problems(),
        listeners: api.listeners.views(api.decider.clock().wall()),
        config: ConfigView {
            source: config.source.clone(),
            hash: format!("{:016x}", config.hash),
            loaded_at: config.loaded_at.map(time_format::rfc3339),
            loads_ok: config.loads_ok,
            loads_failed: config.loads_failed,
            failed_at: config.error.as_ref().map(|error| time_format::rfc3339(error.at)),
            failure: config.error.as_ref().map(|error| error.report.clone()),
            warnings: config.warnings.clone(),
            domains: active.limits.domains().len(),
            limits: active.limits.limit_count(),
            server: config.server.as_ref().map(server),
        },
        route_mismatches: mismatches.iter().map(mismatch).collect(),
        failing_services: upstreams::failing(
            &active.authorization.table,
            api.decider.clock().monotonic(),
        ),
        edges: api.attached.list().into_iter().map(edge).collect(),
        agent_nodes: api.agent_nodes(),
        members: api.cluster(false).map(|view| view.members).unwrap_or_default(),
        nodes: api.node_views(),
        ledger: LedgerView {
            keys: totals.keys,
            keys_max: api.ledger.keys_max,
            bytes: totals.bytes,
            bytes_max: api.ledger.bytes_max,
            expired: totals.stats.expired,
            evicted: totals.stats.evicted_live,
            evicted_over_limit: totals.stats.evicted_over_limit,
            refused: totals.stats.refused,
        },
    }
}

/// Lines `name: value`. What only the recorder counts is read from what it renders.
pub(crate) fn stats(status: &Status, rendered: &str) -> String {
    let Status { config, ledger, .. } = status;
    let mut text = String::new();
    let mut line = |name: &str, value: &dyn std::fmt::Display| {
        text.push_str(&format!("{name}: {value}\n"));
    };
    line("version", &status.version);
    line("pid", &status.pid);
    line("uptime_seconds", &(status.uptime_seconds as u64));
    line("decisions_allowed", &sum(rendered, "tollgate_decisions_total", "verdict=\"allow\""));
    line("decisions_denied", &sum(rendered, "tollgate_decisions_total", "verdict=\"deny\""));
    line("decision_errors", &sum(rendered, "tollgate_decision_errors_total", ""));
    line("ledger_keys", &ledger.keys);
    line("ledger_keys_max", &ledger.keys_max);
    line("ledger_bytes", &ledger.bytes);
    line("ledger_bytes_max", &ledger.bytes_max);
    line("ledger_expired", &ledger.expired);
    line("ledger_evicted", &ledger.evicted);
    line("ledger_evicted_over_limit", &ledger.evicted_over_limit);
    line("ledger_refused", &ledger.refused);
    line("config_source", &config.source);
    line("config_hash", &config.hash);
    line("config_loaded_at", &config.loaded_at.as_deref().unwrap_or("never"));
    line("config_loads_ok", &config.loads_ok);
    line("config_loads_failed", &config.loads_failed);
    line("config_failed_at", &config.failed_at.as_deref().unwrap_or("never"));
    line("config_domains", &config.domains);
    line("config_limits", &config.limits);
    if let Some(server) = &config.server {
        line("xds_connected", &u8::from(server.connected));
    }
    for listener in &status.listeners {
        line(&format!("connections_{}", listener.name), &listener.connections);
    }
    text
}

/// The sum of a metric's series that have `label` among their labels.
fn sum(rendered: &str, name: &str, label: &str) -> u64 {
    let series = rendered.lines().filter_map(|line| line.strip_prefix(name)?.rsplit_once(' '));
    let matching = series.filter(|(labels, _)| {
        (labels.is_empty() || labels.starts_with('{')) && labels.contains(label)
    });
    matching.filter_map(|(_, value)| value.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_expires_at_not_after() {
        let view = |seconds| {
            let certificate = CertSnapshot { not_after: 86_400, refused: None };
            super::certificate(certificate, Wall::from_nanos(seconds * NANOS_PER_SECOND))
        };
        assert_eq!(view(1).not_after, "1970-01-02T00:00:00Z");
        assert_eq!((view(86_399).is_expired, view(86_400).is_expired), (false, true));
    }

    #[test]
    fn metric_series_are_summed() {
        let rendered = "\
# TYPE a_total counter
a_total{api=\"x\",verdict=\"allow\"} 2
a_total{api=\"y\",verdict=\"allow\"} 3
a_total{api=\"x\",verdict=\"deny\"} 7
a_total_other{verdict=\"allow\"} 9
";
        assert_eq!(sum(rendered, "a_total", "verdict=\"allow\""), 5);
        assert_eq!(sum(rendered, "a_total", ""), 12);
        assert_eq!(sum(rendered, "b_total", ""), 0);
    }
}
