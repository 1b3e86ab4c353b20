//! Finds the changes to listeners that take access away, but that only a restart applies.
//!
//! A reload with such a change is refused. Accepted, it would report a closed listener that is
//! still open, or apply the laxer rules of a loopback address to a socket on all interfaces.

use std::net::SocketAddr;

use tollgate_config::{EdgeListenerConfig, Listeners, Telemetry};

/// The keys with which `new` takes away access that the `running` listeners would go on granting.
pub(super) fn keys(running: &Listeners, new: &Listeners) -> Vec<String> {
    let mut keys = Vec::new();
    let mut check = |listener: &str, changes: &[(&str, bool)]| {
        for (key, _) in changes.iter().filter(|(_, is_tighter)| *is_tighter) {
            keys.push(format!("listeners.{listener}.{key}"));
        }
    };
    if running.decide.is_some() || running.decide_socket.is_some() {
        check("grpc", &grpc_changes(running, new));
    }
    if running.http.is_some() {
        check("http", &http_changes(running, new));
    }
    check("admin", &admin_changes(running, new));
    let mut new_edges = new.edges();
    for (index, (address, edge)) in running.edges().enumerate() {
        let name = match index.checked_sub(1) {
            None => "edge".to_owned(),
            Some(index) => format!("edge.additional_addresses[{index}]"),
        };
        let Some((new_address, new_edge)) = new_edges.next() else {
            check(&name, &[("address", true)]);
            continue;
        };
        check(&name, &[("address", narrows(Some(address), Some(new_address)))]);
        check(&name, &edge_changes(edge, new_edge));
    }
    keys
}

/// Whether the listener for the reference's metrics would reach fewer machines.
pub(super) fn closes_metrics(running: &Telemetry, new: &Telemetry) -> bool {
    let address = |it: &Telemetry| it.ratelimit_prometheus.as_ref().map(|page| page.address);
    narrows(address(running), address(new))
}

/// The key in `agent` from which an agent's listener has the setting `key`.
pub(super) fn agent_key(key: &str) -> String {
    match key {
        "listeners.grpc.permissions" => "agent.grant_leases".to_owned(),
        _ => key.replace("listeners.grpc.", "agent.").replace("listeners.", "agent."),
    }
}

fn grpc_changes(running: &Listeners, new: &Listeners) -> [(&'static str, bool); 5] {
    let on_tcp = running.decide_socket.is_none();
    let permissions = new.decide_permissions;
    [
        ("address", on_tcp && narrows(running.decide, new.decide)),
        ("socket", on_tcp != new.decide_socket.is_none()),
        ("tls", running.decide_tls.is_none() && new.decide_tls.is_some()),
        ("permissions", permissions.union(running.decide_permissions) != permissions),
        ("lease_from", lacks_any(&running.lease_from, &new.lease_from)),
    ]
}

fn http_changes(running: &Listeners, new: &Listeners) -> [(&'static str, bool); 6] {
    let permissions = new.http_permissions;
    let header = &running.certificate_header;
    [
        ("address", narrows(running.http, new.http)),
        ("tls", running.http_tls.is_none() && new.http_tls.is_some()),
        ("permissions", permissions.union(running.http_permissions) != permissions),
        ("forward_auth.proxies", lacks_any(&running.authorizing_proxies, &new.authorizing_proxies)),
        (
            "forward_auth.reserved_headers",
            running.passes_reserved_headers && !new.passes_reserved_headers,
        ),
        ("forward_auth.certificate_header", header.is_some() && *header != new.certificate_header),
    ]
}

fn admin_changes(running: &Listeners, new: &Listeners) -> [(&'static str, bool); 4] {
    [
        ("address", narrows(Some(running.admin), Some(new.admin))),
        ("tls", running.admin_tls.is_none() && new.admin_tls.is_some()),
        ("hosts", lacks_any(&running.admin_hosts, &new.admin_hosts)),
        ("tokens_file", running.tokens_file.is_some() && running.tokens_file != new.tokens_file),
    ]
}

fn edge_changes(
    running: &EdgeListenerConfig,
    new: &EdgeListenerConfig,
) -> [(&'static str, bool); 4] {
    let loses_proxy = match (&running.proxy_protocol, &new.proxy_protocol) {
        (Some(running), Some(new)) => lacks_any(running, new),
        _ => false,
    };
    let loses_trust = match (&running.trusted_proxies, &new.trusted_proxies) {
        (Some(running), Some(new)) => {
            lacks_any(&running.trusted, &new.trusted) || running.client_from != new.client_from
        }
        (None, None) => false,
        // The first address's list may be the shorter or the longer one.
        _ => true,
    };
    [
        ("tls", running.tls.is_none() && new.tls.is_some()),
        ("proxy_protocol", running.proxy_protocol.is_some() != new.proxy_protocol.is_some()),
        ("trusted_proxies", loses_proxy || loses_trust),
        ("redirect_to_https", running.to_https.is_none() && new.to_https.is_some()),
    ]
}

/// Whether the `running` socket would stay open to a machine for which `new` closes it.
fn narrows(running: Option<SocketAddr>, new: Option<SocketAddr>) -> bool {
    let Some(running) = running else { return false };
    let Some(new) = new else { return true };
    let is_local = running.ip().to_canonical().is_loopback();
    let keeps_machines = is_local || new.ip().is_unspecified() || new.ip() == running.ip();
    !keeps_machines || new.port() != running.port()
}

fn lacks_any<T: PartialEq>(running: &[T], new: &[T]) -> bool {
    running.iter().any(|entry| !new.contains(entry))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tollgate_config::Config;

    use super::*;

    fn tightened(running: &str, new: &str) -> String {
        let listeners = |text| {
            let text = format!("listeners: {{{text}}}");
            Config::parse("t.yaml", &text, Path::new("")).unwrap().listeners
        };
        keys(&listeners(running), &listeners(new)).join(" ").replace("listeners.", "")
    }

    #[test]
    fn only_withdrawn_access_is_named() {
        let two = "edge: {address: ':1', additional_addresses: [{address: ':2'}]}";
        for (running, new, expected) in [
            ("", "grpc: {address: off}", "grpc.address"),
            ("http: {anonymous: false}", "", "http.address"),
            ("", "grpc: {socket: s}", "grpc.socket"),
            ("grpc: {permissions: [reset]}", "", "grpc.permissions"),
            ("http: {forward_auth: {proxies: ['::1']}}", "", "http.forward_auth.proxies"),
            ("admin: {address: ':6070'}", "", "admin.address"),
            (two, "edge: {address: ':1'}", "edge.additional_addresses[0].address"),
            (two, "edge: {address: ':2'}", "edge.address edge.additional_addresses[0].address"),
        ] {
            assert_eq!(tightened(running, new), expected, "{running} to {new}");
        }
        for new in ["http: {anonymous: false}", "grpc: {permissions: [reset]}"] {
            assert_eq!(tightened("", new), "", "{new}");
        }
    }
}
