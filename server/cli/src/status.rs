//! `tollgate status`: a running node's status.

use std::time::Duration;

use clap::Args;
use tollgate_admin_api::op;
use tollgate_admin_api::view::{
    AcmeView, ConfigView, EdgeView, LedgerView, ListenerView, MemberView, NodeView,
    RouteMismatchView, ServerView, ServiceView, Status, TlsView,
};
use tollgate_core::text::counted;

use super::client::{AdminClient, Watch};
use super::cluster_status::milliseconds;
use super::duration;
use super::error::CliResult;
use super::exit::Exit;
use super::output::{Style, Tone, human_count, human_size, human_time, sanitize};

const AFTER_HELP: &str = "\
The output covers the version, cluster problems, listeners, certificates,
configuration, upstreams, standalone edges and the counter store. It includes
the configuration's warnings, and the reason if the newest configuration was
rejected. `-o name` prints the names of the listeners.

Without `--exit-code` or `--wait`, the command exits with 0 whenever the node
responds. If `--wait` times out, it exits with 10, or with 5 if the node never
responded.

Examples:
  tollgate status
  tollgate status --watch=5s
  tollgate status --wait --timeout 30s       wait for a starting node
  tollgate status --exit-code -o name        for scripts
  tollgate status -o json | jq .config.hash  compare the nodes' configurations
  tollgate status --socket /run/tollgate.sock
  tollgate status --endpoint http://127.0.0.1:6070 --token-file FILE";

/// Arguments of `tollgate status`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct StatusArgs {
    /// Exit with 10 if the node is not ready
    #[arg(long, conflicts_with = "watch")]
    exit_code: bool,
    /// Wait until the node is running and ready
    #[arg(long, conflicts_with = "watch")]
    wait: bool,
    /// Maximum time for `--wait`, up to `1d`
    #[arg(long, value_name = "TIME", default_value = "1m", requires = "wait")]
    #[arg(value_parser = parse_timeout)]
    timeout: Duration,
    #[command(flatten)]
    watch: Watch,
    #[command(flatten)]
    reach: AdminClient,
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    duration::parse_within(text, Duration::from_millis(1)..=Duration::from_secs(86_400))
}

impl StatusArgs {
    pub(super) fn run(&self) -> CliResult {
        let status = if self.wait {
            let is_ready = |status: &Status| status.ready;
            let response = self.reach.with_probe(true).session()?.wait_for(
                &op::Status {},
                self.timeout,
                is_ready,
            )?;
            self.reach.print(&response, names, text)?;
            response.read()?
        } else {
            self.reach.with_probe(self.exit_code).show(self.watch, &op::Status {}, names, text)?
        };
        Ok(if self.exit_code && !status.ready { Exit::Unhealthy } else { Exit::Success })
    }
}

fn names(status: &Status) -> Vec<String> {
    status.listeners.iter().map(|listener| listener.name.clone()).collect()
}

fn acme_lines(acme: &AcmeView, style: &Style) -> Vec<String> {
    let AcmeView { hosts, missing_hosts, renew_at, error, retry_at } = acme;
    let at = |what: &str, time: &Option<String>| {
        time.as_ref().map(|time| format!("; {what} at {}", sanitize(time))).unwrap_or_default()
    };
    let mut lines =
        vec![format!("ACME for {}{}", sanitize(&hosts.join(", ")), at("renewal", renew_at))];
    if !missing_hosts.is_empty() && renew_at.is_some() {
        let hosts = sanitize(&missing_hosts.join(", "));
        lines.push(format!("{} {hosts}", style.tone(Tone::Bad, "No certificate for")));
    }
    lines.extend(error.iter().map(|error| {
        let word = style.tone(Tone::Bad, "ACME failed");
        format!("{word}{}: {}", at("next attempt", retry_at), sanitize(error))
    }));
    lines
}

fn listener_text(listener: &ListenerView, width: usize, style: &Style) -> String {
    let ListenerView { name, address, connections, connections_max, tls } = listener;
    let (name, address) =
        (sanitize(if name == "decide" { "grpc" } else { name }), sanitize(address));
    let open = human_count(*connections as u64);
    let connections = match connections_max {
        Some(max) => format!("{open} of {} connections", human_count(*max as u64)),
        None => counted(open, "connection"),
    };
    let tls = tls.as_ref().map_or("\n".into(), |tls| format!(", {}", tls_text(tls, width, style)));
    format!("  {name:<width$}  {address}  {connections}{tls}")
}

fn tls_text(tls: &TlsView, width: usize, style: &Style) -> String {
    let TlsView { not_after, is_expired, refused, acme } = tls;
    let expiry =
        if *is_expired { style.tone(Tone::Bad, "EXPIRED at") } else { "expires".to_owned() };
    let mut text = match &**not_after {
        "" => format!("TLS, {}\n", style.tone(Tone::Bad, "no certificate yet")),
        time => format!("TLS, certificate {expiry} {}\n", sanitize(time)),
    };
    for line in acme.iter().flat_map(|acme| acme_lines(acme, style)) {
        text.push_str(&format!("  {:width$}  {line}\n", ""));
    }
    if let Some(why) = refused {
        let (word, why) = (style.tone(Tone::Bad, "Certificate reload failed"), sanitize(why));
        let name = format!("{:width$}", "");
        text.push_str(&format!("  {name}  {word}; the previous certificate stays active: {why}\n"));
    }
    text
}

fn server_text(server: &ServerView, is_loaded: bool, style: &Style) -> String {
    let state = if server.connected {
        "connected".to_owned()
    } else {
        style.tone(Tone::Bad, "disconnected")
    };
    let since = server.since.as_ref().map(|since| format!(" since {since}")).unwrap_or_default();
    let why = server.failure.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    let mut text = format!("  xDS server {state}{}\n", sanitize(&format!("{since}{why}")));
    if !is_loaded {
        text.push_str("  No limits received from the xDS server yet; rate-limit checks fail\n");
    }
    text
}

fn mismatch_text(one: &RouteMismatchView, style: &Style) -> String {
    let RouteMismatchView { edge, route, requests, last_at } = one;
    let (word, requests) =
        (style.tone(Tone::Bad, "differs"), counted(human_count(*requests), "request"));
    let (edge, route, last_at) = (sanitize(edge), sanitize(route), sanitize(last_at));
    format!(
        "route     {route} {word} between this node and edge {edge}: {requests} affected, most \
         recently at {last_at}\n"
    )
}

fn failing_text(service: &ServiceView, style: &Style) -> String {
    let ServiceView { name, route, breaker, servers, out, panic } = service;
    let name = sanitize(name);
    if let Some(route) = route {
        let state = breaker.as_deref().unwrap_or("open").replace('_', " ");
        let (route, open) = (sanitize(route), style.tone(Tone::Bad, sanitize(&state)));
        return format!("upstream  {name}: the circuit breaker of route {route} is {open}\n");
    }
    let list = out.iter().map(|one| match &*one.state {
        "down" => format!("{}, health check failing", one.endpoint),
        state => format!("{}, circuit {}", one.endpoint, state.replace('_', " ")),
    });
    let (list, word) =
        (sanitize(&list.collect::<Vec<_>>().join("; ")), style.tone(Tone::Bad, "ejected"));
    let after = if *panic {
        "; panic mode: too few endpoints are healthy, so all receive requests"
    } else {
        ""
    };
    format!("upstream  {name}: {} of {servers} endpoints {word} ({list}){after}\n", out.len())
}

fn node_text(node: &NodeView, style: &Style) -> String {
    let tone = if node.state == "serving" { Tone::Good } else { Tone::Bad };
    let state = style.tone(tone, sanitize(&node.state.replace('_', " ")));
    let round_trip = round_trip_text(node.round_trip_seconds);
    let in_use = if node.in_use { ", in use" } else { "" };
    format!("node      {}: {state}{round_trip}{in_use}\n", sanitize(&node.address))
}

fn member_text(member: &MemberView, style: &Style) -> String {
    let state = member.state.replace('_', " ");
    let state = style.tone(if state == "up" { Tone::Good } else { Tone::Bad }, sanitize(&state));
    format!(
        "member    {}: {state}{}\n",
        sanitize(&member.name),
        round_trip_text(member.round_trip_seconds)
    )
}

fn round_trip_text(seconds: Option<f64>) -> String {
    seconds.map(|seconds| format!(", round trip {}", milliseconds(seconds))).unwrap_or_default()
}

fn counters_text(store: &LedgerView) -> String {
    let [count, count_max] = [store.keys, store.keys_max].map(|count| human_count(count as u64));
    let [size, size_max] = [store.bytes, store.bytes_max].map(|bytes| human_size(bytes as u64));
    let evicted = human_count(store.evicted.saturating_add(store.evicted_over_limit));
    let exhausted = match store.evicted_over_limit {
        0 => String::new(),
        count => format!(" ({} while over their limit)", human_count(count)),
    };
    let [durable, durable_max] =
        [store.durable, store.durable_max].map(|count| human_count(count as u64));
    let durable = match store.durable {
        0 => String::new(),
        _ => format!(
            "durable   {durable} of {durable_max}, {}\n",
            human_size(store.durable_bytes as u64)
        ),
    };
    format!(
        "counters  {count} of {count_max}, {size} of {size_max}; {evicted} evicted{exhausted}; \
         {} rejected\n{durable}",
        human_count(store.refused)
    )
}

/// Describes the state after a refused configuration. With xDS, only the invalid parts are refused.
fn after_refusal(config: &ConfigView) -> &'static str {
    match (&config.loaded_at, &config.server) {
        (None, _) => "all requests fail until the configuration is valid",
        (Some(_), None) => "the previous configuration stays active",
        (Some(_), Some(_)) => "only the valid parts of the xDS update were applied",
    }
}

fn text(status: &Status, style: &Style) -> String {
    let Status { config, ledger, .. } = status;
    let state = match (status.ready, status.draining) {
        (_, true) => style.tone(Tone::Bad, "draining"),
        (true, false) => style.tone(Tone::Good, "ready"),
        (false, false) => style.tone(Tone::Bad, "not ready"),
    };
    let mut text = format!(
        "tollgate {} is {state}, uptime {} (PID {})\n",
        sanitize(&status.version),
        human_time(status.uptime_seconds),
        status.pid
    );
    for problem in &status.troubles {
        text.push_str(&format!("  {}\n", sanitize(problem)));
    }
    let names = status.listeners.iter().map(|listener| sanitize(&listener.name).chars().count());
    let width = names.max().unwrap_or(0);
    for listener in &status.listeners {
        text.push_str(&listener_text(listener, width, style));
    }
    if let Some(tls) = &status.peer_certificate {
        text.push_str(&format!("  {:width$}  {}", "peer", tls_text(tls, width, style)));
    }
    if config.loaded_at.is_none() && config.failure.is_none() && config.server.is_none() {
        // It waits for its cluster: nothing decides or counts yet.
        return text;
    }
    let loaded = match &config.loaded_at {
        Some(at) => format!("hash {}, loaded {at}", config.hash),
        None => "not loaded".to_owned(),
    };
    text.push_str(&format!(
        "config    {}: {}, {}, {}\n",
        sanitize(&config.source),
        counted(config.domains, "domain"),
        counted(config.limits, "limit"),
        sanitize(&loaded)
    ));
    if let Some(server) = &config.server {
        text.push_str(&server_text(server, config.loaded_at.is_some(), style));
    }
    if let Some(failure) = &config.failure {
        let at = sanitize(config.failed_at.as_deref().unwrap_or("-"));
        let then = after_refusal(config);
        let word = if config.loaded_at.is_some() { "Reload failed" } else { "Load failed" };
        text.push_str(&format!("  {} at {at}; {then}:\n", style.tone(Tone::Bad, word)));
        failure.lines().for_each(|line| text.push_str(&format!("  {}\n", sanitize(line))));
    }
    for warning in &config.warnings {
        text.push_str(&format!("  {} {}\n", style.tone(Tone::Bad, "warning:"), sanitize(warning)));
    }
    status.route_mismatches.iter().for_each(|one| text.push_str(&mismatch_text(one, style)));
    status.failing_services.iter().for_each(|one| text.push_str(&failing_text(one, style)));
    for EdgeView { name, version, since } in &status.edges {
        let line = format!("edge      {name}, version {version}, connected since {since}");
        text.push_str(&(sanitize(&line) + "\n"));
    }
    text.extend(status.members.iter().map(|member| member_text(member, style)));
    status.nodes.iter().for_each(|node| text.push_str(&node_text(node, style)));
    if !status.agent_nodes.is_empty() {
        let nodes = sanitize(&status.agent_nodes.join(", "));
        text.push_str(&format!("agent     forwards to the nodes {nodes}\n"));
    } else if status.nodes.is_empty() {
        // Otherwise this is a standalone edge, which has no counters.
        text.push_str(&counters_text(ledger));
    }
    text
}

#[cfg(test)]
mod tests {
    use tollgate_admin_api::view::ServerOutView;

    use super::*;

    fn assert_has(text: &str, values: &[&str]) {
        assert!(values.iter().all(|value| text.contains(value)), "{values:?}: {text}");
    }

    #[test]
    fn listener_snapshot() {
        let mut listener = ListenerView {
            name: "http".to_owned(),
            address: "[::]:1".to_owned(),
            connections: 2,
            connections_max: Some(9),
            tls: None,
        };
        assert_eq!(
            listener_text(&listener, 6, &Style::default()),
            "  http    [::]:1  2 of 9 connections\n"
        );
        let (not_after, refused) = ("2026".to_owned(), Some("a\x1bb".to_owned()));
        listener.tls = Some(TlsView { not_after, is_expired: true, refused, acme: None });
        let text = listener_text(&listener, 6, &Style::default());
        assert_eq!(
            text,
            "  http    [::]:1  2 of 9 connections, TLS, certificate EXPIRED at 2026\n          \
             Certificate reload failed; the previous certificate stays active: a\u{fffd}b\n"
        );
    }

    #[test]
    fn route_mismatch_names_route_and_edge() {
        let (edge, route) = ("pod-1".to_owned(), "orders".to_owned());
        let one = RouteMismatchView { edge, route, requests: 2, last_at: "2026".to_owned() };
        assert_has(&mismatch_text(&one, &Style::default()), &["orders", "pod-1", " 2 ", "2026"]);
    }

    #[test]
    fn failing_services_list_their_servers() {
        let server = |endpoint: &str, state: &str| ServerOutView {
            endpoint: endpoint.to_owned(),
            state: state.to_owned(),
            openings: 1,
        };
        let out = vec![server("10.0.0.1:80", "half_open"), server("10.0.0.2:80", "down")];
        let service = ServiceView {
            name: "shop".to_owned(),
            route: None,
            breaker: None,
            servers: 3,
            out,
            panic: true,
        };
        let text = |service: &ServiceView| failing_text(service, &Style::default());
        assert_has(&text(&service), &["shop", "2 of 3", "10.0.0.1:80", "half open", "10.0.0.2:80"]);
        assert_ne!(text(&service), text(&ServiceView { panic: false, ..service.clone() }));
        let route = Some("orders".to_owned());
        assert_has(&text(&ServiceView { route, ..service }), &["orders", "shop", "open"]);
    }

    #[test]
    fn xds_disconnect_shows_reason_and_effect() {
        let (since, failure) = (Some("1970".to_owned()), Some("no route".to_owned()));
        let lost = ServerView { connected: false, since, failure };
        let text =
            |server: &ServerView, is_loaded| server_text(server, is_loaded, &Style::default());
        assert_has(&text(&lost, true), &[" disconnected", "1970", "no route"]);
        assert_eq!([true, false].map(|is_loaded| text(&lost, is_loaded).lines().count()), [1, 2]);
        let serving = ServerView { connected: true, failure: None, ..lost };
        assert_has(&text(&serving, true), &[" connected", "1970"]);
        let mut config = ConfigView { server: Some(serving), ..ConfigView::default() };
        let unloaded = after_refusal(&config);
        config.loaded_at = Some("1970".to_owned());
        let partial = after_refusal(&config);
        config.server = None;
        assert!(unloaded != partial && ![unloaded, partial].contains(&after_refusal(&config)));
    }
}
