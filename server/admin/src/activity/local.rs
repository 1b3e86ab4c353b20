//! The activity of this node and of the edges that are attached to it.

use std::time::Duration;

use tollgate_admin_api::view::{
    Activity, EdgeRow, EdgeStatus, KeyHits, LimitTraffic, NodeRow, RouteRow, TrafficRow,
};
use tollgate_core::decision::Modes;
use tollgate_core::plan::Label;
use tollgate_core::time::Monotonic;
use tollgate_service::edge_control::KnownEdge;
use tollgate_service::edge_control::upstream_status;
use tollgate_telemetry::activity::{self, ApiHistory, Collected, TopKey, TopKeys};
use tollgate_telemetry::time_format::rfc3339_millis;

use super::cursor::Cursor;
use super::query::{ActivityQuery, Topic};
use super::{counters, decisions, merge};
use crate::counters::{format_key, label_contains};
use crate::status::LocalNode;

/// An edge sends its status once a second; after this long without one it counts as silent.
const EDGE_SILENCE_MAX: Duration = Duration::from_millis(2_500);

/// Routes in an answer.
const ROUTES_MAX: usize = 1_000;

/// This node's answer, before [`merge::finish`].
pub(super) async fn activity(node: &LocalNode, query: &ActivityQuery) -> Activity {
    let ledger = match query.shows(Topic::Counters) {
        true => counters::read_watched(&node.decider).await,
        false => None,
    };
    let (recent, now) = (node.decider.activity(), node.decider.clock().monotonic());
    let mut all = Activity::default();
    let mut row = node_row(node, query);
    let is_narrow = !query.contains.is_empty() || !query.limit.is_empty();
    if query.shows(Topic::Decisions) && is_narrow {
        recent.focus();
    }
    recent.read(now, |collected| {
        row.changes = collected.changes;
        all.cursor = Cursor::new(node.instance, collected.newest).to_string();
        for topic in &query.topics {
            match topic {
                Topic::Traffic => all.traffic = traffic(collected),
                Topic::Limits | Topic::Top => {
                    all.limits = limits(collected, query, node.decider.active().responses.modes);
                }
                Topic::Counters => {
                    let near = |it| counters::near(&node.decider, it, collected, query);
                    all.counters = ledger.as_ref().map(near).unwrap_or_default();
                    let is_cut = ledger.is_none() || collected.watchlist.is_incomplete(now);
                    all.cut.extend(is_cut.then(|| "counters".into()));
                }
                Topic::Decisions => decisions::add_decisions(&mut all, node, collected, query),
                Topic::Events => all.events = decisions::events(node, collected, query),
                _ => {}
            }
        }
    });
    all.nodes.push(row);
    if query.shows(Topic::Upstreams) && node.listeners.address_of("edge").is_some() {
        let status = upstream_status(&node.decider.active().authorization.table, now);
        merge::add_upstreams(&mut all, seen_on(status, &node.name));
    }
    node.attached
        .known(now)
        .into_iter()
        .for_each(|edge| add_edge(&mut all, node, edge, query, now));
    all
}

fn node_row(node: &LocalNode, query: &ActivityQuery) -> NodeRow {
    let (config, dropped) = (node.config.snapshot(), node.decider.activity().dropped());
    let is_disconnected = config.server.as_ref().is_some_and(|server| !server.is_connected);
    let own = [
        (node.state.is_draining(), "the node is shutting down"),
        (
            config.loaded_at.is_none(),
            "the node cannot decide requests until a valid configuration is loaded",
        ),
        (config.error.is_some(), "the node rejected the latest configuration"),
        (is_disconnected, "the node is disconnected from its xDS server"),
    ];
    let own = own.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned());
    let is_detailed = query.shows(Topic::Status);
    let cluster = node.cluster.as_ref().filter(|_| is_detailed);
    NodeRow {
        name: node.name.clone(),
        error: None,
        config_hash: format!("{:016x}", config.hash),
        problems: own.chain(node.problems()).chain(node.config.stranded()).collect(),
        changes: 0,
        dropped: dropped.decisions + dropped.keys + dropped.events,
        status: is_detailed.then(|| Box::new(node.status())),
        cluster: cluster.map(|cluster| Box::new(cluster.view(false))),
    }
}

fn traffic(collected: &Collected) -> Vec<TrafficRow> {
    let row = |api: activity::Api| {
        let ApiHistory { allowed, denied, allowed_per_30s, denied_per_30s, errors, late, latency } =
            collected.history.of(api)?;
        let (api, latency_buckets) = (api.name().to_owned(), latency);
        let (p50_ms, p99_ms) = (None, None);
        Some(TrafficRow {
            api,
            allowed,
            denied,
            allowed_per_30s,
            denied_per_30s,
            errors,
            late,
            latency_buckets,
            p50_ms,
            p99_ms,
        })
    };
    activity::Api::ALL.into_iter().filter_map(row).collect()
}

fn limits(collected: &Collected, query: &ActivityQuery, modes: Modes) -> Vec<LimitTraffic> {
    let mut matching: Vec<_> =
        collected.limits.iter().filter(|(name, _)| name.contains(&query.limit)).collect();
    matching
        .sort_by_cached_key(|(_, limit)| merge::busiest(limit.over.total(), limit.hits.total()));
    let with_keys = if query.shows(Topic::Top) { query.rows } else { 0 };
    let rows = matching.into_iter().enumerate().map(|(rank, (name, limit))| {
        let top = |keys| if rank < with_keys { top_keys(keys, query) } else { Vec::new() };
        LimitTraffic {
            limit: name.to_owned(),
            hits: limit.hits.total(),
            over: limit.over.total(),
            shadow: limit.is_shadow || modes.shadow,
            crossings: limit.crossings.total(),
            top_hits: top(&limit.top_hits),
            top_over: top(&limit.top_over),
        }
    });
    rows.collect()
}

/// Twice as many as are shown, since another node may rank them differently.
fn top_keys(keys: &TopKeys, query: &ActivityQuery) -> Vec<KeyHits> {
    let row = |one: &TopKey| KeyHits {
        key: format_key(one.key),
        label: Label::printable(&one.label),
        hits: one.hits.total(),
    };
    let matching = keys.ranked().filter(|one| label_contains(&one.label, &query.contains));
    matching.take(2 * query.keys).map(row).collect()
}

fn add_edge(
    all: &mut Activity,
    node: &LocalNode,
    edge: KnownEdge,
    query: &ActivityQuery,
    now: Monotonic,
) {
    let KnownEdge { info, status, updated, closed_at } = edge;
    let is_silent = now.since(updated) > EDGE_SILENCE_MAX;
    let error = if closed_at.is_some() {
        Some("the standalone edge disconnected from this node")
    } else if is_silent {
        Some("the edge stopped reporting its status")
    } else {
        None
    };
    let status = status.filter(|_| error.is_none() && query.shows(Topic::Upstreams));
    if let Some(Ok(status)) = status.map(|json| serde_json::from_slice(&json)) {
        merge::add_upstreams(all, seen_on(status, &format!("edge {}", info.name)));
    }
    all.edges.push(EdgeRow {
        id: format!("{:016x}", info.instance),
        name: info.name,
        version: info.version,
        node: node.name.clone(),
        since: rfc3339_millis(info.since),
        closed_at: closed_at.map(rfc3339_millis),
        error: error.map(str::to_owned),
    });
}

fn seen_on(mut status: EdgeStatus, name: &str) -> EdgeStatus {
    status.endpoints.iter_mut().for_each(|row| row.on = vec![name.to_owned()]);
    status.breakers.iter_mut().for_each(|row| row.on = vec![name.to_owned()]);
    status
}

/// Adds the configured routes, each with every way to match it.
pub(super) fn add_routes(all: &mut Activity, node: &LocalNode) {
    let active = node.decider.active();
    let routes = active.authorization.table.routes.iter().take(ROUTES_MAX + 1);
    let authorizer = &active.authorization.authorizer;
    let rows = routes.map(|(matches, route)| RouteRow {
        id: route.id.to_string(),
        path: matches.path.to_string(),
        methods: matches.methods.iter().map(ToString::to_string).collect(),
        action: route.action.describe(),
        auth: authorizer.describe_access(&route.id),
        limits: authorizer.limits(&route.id).iter().map(|limit| limit.name.to_string()).collect(),
    });
    all.routes = rows.collect();
    merge::truncate(&mut all.routes, ROUTES_MAX, "routes", &mut all.cut);
}
