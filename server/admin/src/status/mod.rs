//! Node status: `/v1/status` as JSON, `/stats` as lines of text.

mod listeners;
mod nodes;

use std::sync::Arc;
use std::time::Duration;

use tollgate_admin_api::view::{
    ConfigView, EdgeView, LedgerView, RouteMismatchView, ServerView, Status,
};
use tollgate_core::time::Monotonic;
use tollgate_listen::state::HealthState;
use tollgate_registry::Registry;
use tollgate_registry::access::AccessControl;
use tollgate_reload::{ConfigStatus, ServerState};
use tollgate_service::decide::Decider;
use tollgate_service::edge_control::{AttachedEdges, EdgeInfo};
use tollgate_telemetry::statistics::RouteMismatch;
use tollgate_telemetry::time_format;

pub use self::listeners::{ListenerInfo, ListenerRegistry};
use crate::cluster::ClusterAdmin;
use crate::{upstreams, warnings};

/// How far the counters' clock may be from the machine's without a warning.
const CALENDAR_SHIFT_MAX: Duration = Duration::from_secs(60);

/// The process that serves the API, and the sources of its status.
pub(crate) struct LocalNode {
    pub(crate) name: String,
    /// Differs on each start.
    pub(crate) instance: u64,
    pub(crate) started: Monotonic,
    pub(crate) decider: Arc<Decider>,
    pub(crate) ledger: tollgate_config::Ledger,
    pub(crate) state: HealthState,
    pub(crate) config: ConfigStatus,
    pub(crate) registry: Arc<Registry>,
    pub(crate) cluster: Option<Arc<dyn ClusterAdmin>>,
    pub(crate) attached: Arc<AttachedEdges>,
    pub(crate) listeners: ListenerRegistry,
    pub(crate) access: Arc<AccessControl>,
}

impl LocalNode {
    pub(crate) fn status(&self) -> Status {
        let (config, totals) = (self.config.snapshot(), self.decider.totals());
        let active = self.decider.active();
        let uptime = self.decider.clock().monotonic().since(self.started);
        let mismatches = &self.decider.statistics().route_mismatches;
        let mismatches = mismatches.recent(self.decider.clock().wall());
        let bounds = self.cluster.as_ref().and_then(|cluster| cluster.store_bounds());
        let (keys_max, bytes_max) = bounds.unwrap_or((self.ledger.keys_max, self.ledger.bytes_max));
        let refusal = self.access.refusal_warning();
        Status {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            pid: std::process::id(),
            uptime_seconds: time_format::seconds(uptime),
            ready: self.state.is_ready()
                && !self.state.is_draining()
                && !self.state.is_removed()
                && !self.state.is_out_of_sync()
                && active.is_loaded(),
            draining: self.state.is_draining(),
            troubles: self.problems(),
            listeners: self.listeners.views(self.decider.clock().wall()),
            peer_certificate: self.listeners.peer_certificate(self.decider.clock().wall()),
            config: ConfigView {
                source: config.source.clone(),
                hash: format!("{:016x}", config.hash),
                loaded_at: config.loaded_at.map(time_format::rfc3339),
                loads_ok: config.loads_ok,
                loads_failed: config.loads_failed,
                failed_at: config.error.as_ref().map(|error| time_format::rfc3339(error.at)),
                failure: config.error.as_ref().map(|error| error.report.clone()),
                warnings: config.warnings.iter().cloned().chain(refusal).collect(),
                domains: active.limits.domains().len(),
                limits: tollgate_config::distinct_limits(&active.limits).len(),
                server: config.server.as_ref().map(server),
            },
            route_mismatches: mismatches.iter().map(mismatch).collect(),
            failing_services: upstreams::failing(
                &active.authorization.table,
                self.decider.clock().monotonic(),
            ),
            edges: self.attached.list().into_iter().map(edge).collect(),
            agent_nodes: nodes::of_agent(&self.decider),
            members: self.cluster.as_ref().map(|it| it.view(false).members).unwrap_or_default(),
            nodes: nodes::views(&self.decider),
            ledger: LedgerView {
                keys: totals.keys,
                keys_max,
                bytes: totals.bytes,
                bytes_max,
                expired: totals.stats.expired,
                evicted: totals.stats.evicted_live,
                evicted_over_limit: totals.stats.evicted_over_limit,
                refused: totals.stats.refused,
                durable: totals.durable,
                durable_max: self.ledger.durable_max,
                durable_bytes: totals.durable_bytes,
            },
        }
    }

    /// Problems between this node or agent and its cluster, or with a single node's disk.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if let Some(cluster) = &self.cluster {
            problems.extend(cluster.view(false).troubles);
        } else {
            let fault = self.registry.disk_fault().or_else(|| self.decider.ledger().disk_fault());
            if let Some(error) = fault {
                problems.push(format!("this node cannot write to its data directory: {error}"));
            }
            problems.extend(nodes::problems(&self.decider));
        }
        problems.extend(self.full_durable_counters());
        problems.extend(self.shifted_calendar());
        problems.extend(self.wrong_clock());
        problems.extend(self.decider.config().lag_messages());
        problems
    }

    /// The counters' clock ignores steps of the machine's, which would move a bill's boundaries.
    fn shifted_calendar(&self) -> Option<String> {
        let active = self.decider.snapshot();
        let mut quotas = active.authorization.named.iter().filter_map(|limit| limit.quota);
        if self.decider.nodes().is_some() || !quotas.any(|quota| quota.is_long_term()) {
            return None;
        }
        let ledger = self.decider.ledger();
        let wall = match ledger.agreed_time() {
            Ok(wall) => wall,
            Err(error) => return Some(error.to_string()),
        };
        let own = ledger.farthest_time(wall);
        let whose = if self.cluster.is_some() { "the majority's" } else { "this machine's" };
        (own.abs_diff(wall) > CALENDAR_SHIFT_MAX).then(|| {
            format!(
                "calendar windows follow a clock that reads {}, but {whose} reads {}; if that is \
                 right, run `tollgate counters set-clock`",
                time_format::rfc3339(own),
                time_format::rfc3339(wall)
            )
        })
    }

    /// An overruled clock matters too: it still checks TLS certificates and dates the logs.
    fn wrong_clock(&self) -> Option<String> {
        if let Some(doubt) = warnings::clocks(&self.decider, "requests that depend on it fail") {
            return Some(doubt);
        }
        let agreed = self.decider.ledger().wall();
        let own = self.decider.clock().wall();
        (own.abs_diff(agreed) > CALENDAR_SHIFT_MAX).then(|| {
            format!(
                "this machine's clock reads {}, but the majority's reads {}; correct it",
                time_format::rfc3339(own),
                time_format::rfc3339(agreed)
            )
        })
    }

    fn full_durable_counters(&self) -> Option<String> {
        self.decider.is_durable_full().then(|| {
            "requests that need a new durable counter fail; raise \
             `counter_store.max_durable_counters`, or run `tollgate counters purge`"
                .to_owned()
        })
    }

    /// The lines of `/stats`; `rendered` are all metrics as text.
    pub(crate) fn stats(&self, rendered: &str) -> String {
        let own = stats(&self.status(), rendered);
        own + &self.decider.statistics().lines(self.config.snapshot().loads())
    }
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

/// Lines `name: value`. What only the recorder counts is read from what it renders.
fn stats(status: &Status, rendered: &str) -> String {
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
