//! `tollgate status`: a running node's status.

use std::time::Duration;

use clap::Args;
use tollgate_admin_api::view::{
    ConfigView, EdgeView, ListenerView, MemberView, NodeView, RouteMismatchView, ServerView,
    ServiceView, Status, TlsView,
};

use super::client::{AdminClient, Watch};
use super::cluster_status::milliseconds;
use super::duration;
use super::error::CliResult;
use super::exit::Exit;
use super::output::{Style, Tone, human_time, sanitize};

const TARGET: &str = "/v1/status";

const AFTER_HELP: &str = "\
The output covers the version, cluster problems, listeners, certificates,
configuration, upstreams, standalone edges and the ledger. It includes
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
    #[arg(long, value_name = "LENGTH", default_value = "1m", requires = "wait", value_parser = parse_timeout)]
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
            let response = self.reach.session()?.wait_for(TARGET, self.timeout, is_ready)?;
            self.reach.print(&response, names, text)?;
            response.read()?
        } else {
            self.reach.show(self.watch, TARGET, names, text)?
        };
        Ok(if self.exit_code && !status.ready { Exit::Unhealthy } else { Exit::Success })
    }
}

fn names(status: &Status) -> Vec<String> {
    status.listeners.iter().map(|listener| listener.name.clone()).collect()
}

fn listener_text(listener: &ListenerView, width: usize, style: &Style) -> String {
    let ListenerView { name, address, connections, connections_max, tls } = listener;
    let (name, address) = (sanitize(name), sanitize(address));
    let max = connections_max.map(|max| format!(" of {max}")).unwrap_or_default();
    let mut text = format!("  {name:<width$}  {address}  {connections}{max} connections");
    let Some(TlsView { not_after, is_expired, refused }) = tls else { return text + "\n" };
    let expiry = if *is_expired { style.tone(Tone::Bad, "EXPIRED at") } else { "ends".to_owned() };
    text.push_str(&format!(", TLS, certificate {expiry} {}\n", sanitize(not_after)));
    if let Some(why) = refused {
        let (word, why) = (style.tone(Tone::Bad, "REFUSED"), sanitize(why));
        let name = format!("{:width$}", "");
        text.push_str(&format!("  {name}  {word}, the older certificate goes on: {why}\n"));
    }
    text
}

fn server_text(server: &ServerView, is_loaded: bool, style: &Style) -> String {
    let state = if server.connected {
        "connected".to_owned()
    } else {
        style.tone(Tone::Bad, "NOT CONNECTED")
    };
    let since = server.since.as_ref().map(|since| format!(" since {since}")).unwrap_or_default();
    let why = server.failure.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    let mut text = format!("  server {state}{}\n", sanitize(&format!("{since}{why}")));
    if !is_loaded {
        text.push_str("  no limits received yet; calls that need them fail\n");
    }
    text
}

fn mismatch_text(one: &RouteMismatchView, style: &Style) -> String {
    let RouteMismatchView { edge, route, requests, last_at } = one;
    let (word, requests) =
        (style.tone(Tone::Bad, "DIFFERS"), pluralize(*requests as usize, "request"));
    let (edge, route, last_at) = (sanitize(edge), sanitize(route), sanitize(last_at));
    format!(
        "  route {route} {word} in the file of edge {edge}: {requests}, the last at {last_at}\n"
    )
}

fn failing_text(service: &ServiceView, style: &Style) -> String {
    let ServiceView { name, route, breaker, servers, out, panic } = service;
    let name = sanitize(name);
    if let Some(route) = route {
        let state = breaker.as_deref().unwrap_or("open").replace('_', " ").to_uppercase();
        let (route, open) = (sanitize(route), style.tone(Tone::Bad, sanitize(&state)));
        return format!("  the breaker of route {route} to service {name} is {open}\n");
    }
    let list = out.iter().map(|one| format!("{} {}", one.endpoint, one.state.replace('_', " ")));
    let (list, word) =
        (sanitize(&list.collect::<Vec<_>>().join(", ")), style.tone(Tone::Bad, "OUT"));
    let after = if *panic { "; as most are, all get requests" } else { "" };
    format!("  service {name}: {} of {servers} servers {word}: {list}{after}\n", out.len())
}

fn node_text(node: &NodeView, style: &Style) -> String {
    let tone = if node.state == "serving" { Tone::Good } else { Tone::Bad };
    let state = style.tone(tone, sanitize(&node.state.replace('_', " ")));
    let round_trip = round_trip_text(node.round_trip_seconds);
    let in_use = if node.in_use { ", in use" } else { "" };
    format!("node    {}: {state}{round_trip}{in_use}\n", sanitize(&node.address))
}

fn member_text(member: &MemberView, style: &Style) -> String {
    let state = member.state.as_deref().unwrap_or_default().replace('_', " ");
    let state = style.tone(if state == "up" { Tone::Good } else { Tone::Bad }, sanitize(&state));
    format!(
        "member  {}: {state}{}\n",
        sanitize(&member.name),
        round_trip_text(member.round_trip_seconds)
    )
}

fn round_trip_text(seconds: Option<f64>) -> String {
    seconds.map(|seconds| format!(", round trip {}", milliseconds(seconds))).unwrap_or_default()
}

fn pluralize(number: usize, what: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {what}{plural}")
}

/// Describes the state after a refused configuration. With xDS, only the invalid parts are refused.
fn after_refusal(config: &ConfigView) -> &'static str {
    match (&config.loaded_at, &config.server) {
        (None, _) => "no call is answered until it is right",
        (Some(_), None) => "the older configuration goes on",
        (Some(_), Some(_)) => "the rest follows the server",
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
        "tollgate {} is {state}, for {} (process {})\n",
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
    if config.loaded_at.is_none() && config.failure.is_none() && config.server.is_none() {
        // It waits for its cluster: nothing decides or counts yet.
        return text;
    }
    text.push_str(&format!(
        "config  {}: {}, {}, hash {}, since {}\n",
        sanitize(&config.source),
        pluralize(config.domains, "domain"),
        pluralize(config.limits, "limit"),
        sanitize(config.loaded_at.as_ref().map_or("-", |_| &config.hash)),
        sanitize(config.loaded_at.as_deref().unwrap_or("never"))
    ));
    if let Some(server) = &config.server {
        text.push_str(&server_text(server, config.loaded_at.is_some(), style));
    }
    if let Some(failure) = &config.failure {
        let at = sanitize(config.failed_at.as_deref().unwrap_or("-"));
        let then = after_refusal(config);
        let word = style.tone(Tone::Bad, "REFUSED");
        text.push_str(&format!("  {word} at {at}, {then}:\n"));
        failure.lines().for_each(|line| text.push_str(&format!("  {}\n", sanitize(line))));
    }
    for warning in &config.warnings {
        text.push_str(&format!("  {} {}\n", style.tone(Tone::Bad, "WARNING"), sanitize(warning)));
    }
    status.route_mismatches.iter().for_each(|one| text.push_str(&mismatch_text(one, style)));
    status.failing_services.iter().for_each(|one| text.push_str(&failing_text(one, style)));
    for EdgeView { name, version, since } in &status.edges {
        let line = format!("edge    {name}, version {version}, attached since {since}");
        text.push_str(&(sanitize(&line) + "\n"));
    }
    text.extend(status.members.iter().map(|member| member_text(member, style)));
    status.nodes.iter().for_each(|node| text.push_str(&node_text(node, style)));
    if !status.agent_nodes.is_empty() {
        return text + &format!("agent   of {}\n", sanitize(&status.agent_nodes.join(", ")));
    }
    text.push_str(&format!(
        "ledger  {} of {} keys, {} of {} bytes; evicted {} live, {} over limit; refused {}\n",
        ledger.keys,
        ledger.keys_max,
        ledger.bytes,
        ledger.bytes_max,
        ledger.evicted,
        ledger.evicted_over_limit,
        ledger.refused
    ));
    text
}

#[cfg(test)]
mod tests {
    use tollgate_admin_api::view::ServerOutView;

    use super::*;

    #[test]
    fn listener_shows_bound_and_certificate_errors() {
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
        listener.tls = Some(TlsView { not_after, is_expired: true, refused });
        let text = listener_text(&listener, 6, &Style::default());
        assert!(text.contains(", TLS, certificate EXPIRED at 2026\n"), "{text}");
        assert!(text.ends_with("REFUSED, the older certificate goes on: a\u{fffd}b\n"), "{text}");
    }

    #[test]
    fn route_mismatch_names_route_and_edge() {
        let (edge, route) = ("pod-1".to_owned(), "orders".to_owned());
        let one = RouteMismatchView { edge, route, requests: 2, last_at: "2026".to_owned() };
        assert_eq!(
            mismatch_text(&one, &Style::default()),
            "  route orders DIFFERS in the file of edge pod-1: 2 requests, the last at 2026\n"
        );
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
        assert_eq!(
            failing_text(&service, &Style::default()),
            "  service shop: 2 of 3 servers OUT: 10.0.0.1:80 half open, 10.0.0.2:80 down; as most are, all get requests\n"
        );
        let route = Some("orders".to_owned());
        assert_eq!(
            failing_text(&ServiceView { route, ..service }, &Style::default()),
            "  the breaker of route orders to service shop is OPEN\n"
        );
    }

    #[test]
    fn xds_disconnect_shows_reason_and_effect() {
        let (since, failure) = (Some("1970".to_owned()), Some("no route".to_owned()));
        let lost = ServerView { connected: false, since, failure };
        assert_eq!(
            server_text(&lost, true, &Style::default()),
            "  server NOT CONNECTED since 1970: no route\n"
        );
        assert!(server_text(&lost, false, &Style::default()).contains("no limits received"));
        let serving = ServerView { connected: true, failure: None, ..lost };
        assert_eq!(
            server_text(&serving, true, &Style::default()),
            "  server connected since 1970\n"
        );
        let mut config = ConfigView { server: Some(serving), ..ConfigView::default() };
        assert_eq!(after_refusal(&config), "no call is answered until it is right");
        config.loaded_at = Some("1970".to_owned());
        assert_eq!(after_refusal(&config), "the rest follows the server");
        config.server = None;
        assert_eq!(after_refusal(&config), "the older configuration goes on");
        assert_eq!(
            (pluralize(1, "limit"), pluralize(0, "limit")),
            ("1 limit".into(), "0 limits".into())
        );
    }
}
