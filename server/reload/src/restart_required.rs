//! Detects changes to settings that take effect only after a restart.

use tollgate_config::{Config, Listeners};
use tollgate_listen::tls::Tls;

/// Pairs each key with whether its field differs.
macro_rules! differing {
    ($old:expr, $new:expr, $($key:literal: $($field:ident).+,)+) => {
        [$(($key, $old.$($field).+ != $new.$($field).+)),+]
    };
}

/// The restart-only keys that differ between the startup configuration and a new one.
pub(super) fn keys(started: &Config, new: &Config) -> Vec<&'static str> {
    let mut new = without_cluster_changes(started, new);
    undo_access_changes(&started.listeners, &mut new.listeners);
    let new = &new;
    let values = differing!(
        started, new,
        "node.workers": node.workers,
        "node.require_data": node.requires_data,
        "node.shutdown_delay": node.drain_notice,
        "node.drain_timeout": node.drain_timeout,
        "listeners.grpc.address": listeners.decide,
        "listeners.grpc.socket": listeners.decide_socket,
        "listeners.grpc.tls": listeners.decide_tls,
        "listeners.grpc.max_connection_age": listeners.decide_age.max,
        "listeners.grpc.max_connection_age_grace": listeners.decide_age.grace,
        "listeners.http.tls": listeners.http_tls,
        "listeners.http.address": listeners.http,
        "listeners.admin.address": listeners.admin,
        "listeners.grpc.lease_from": listeners.lease_from,
        "listeners.http.forward_auth.certificate_header": listeners.certificate_header,
        "listeners.admin.hosts": listeners.admin_hosts,
        "listeners.edge.address": listeners.edge,
        "listeners.edge.tls": listeners.edge_listener.tls,
        "listeners.edge.proxy_protocol": listeners.edge_listener.proxy_protocol,
        "listeners.edge.redirect_to_https": listeners.edge_listener.to_https,
        "listeners.edge.additional_addresses": listeners.edge_others,
        "listeners.edge.decision_token": listeners.edge_token,
        "listeners.edge.max_header_size": listeners.edge_connection.head_bytes_max,
        "listeners.edge.access_log": listeners.edge_connection.log,
        "bounds.max_descriptors": bounds.descriptors_max,
        "bounds.max_entries": bounds.entries_max,
        "bounds.max_key_size": bounds.key_bytes_max,
        "bounds.max_value_size": bounds.value_bytes_max,
        "bounds.max_domain_size": bounds.domain_bytes_max,
        "bounds.max_message_size": bounds.message_bytes_max,
        "bounds.max_in_flight_size": bounds.in_flight_bytes_max,
        "cluster.max_feature_level": feature_level_max,
        "counter_store.max_counters": ledger.keys_max,
        "counter_store.max_size": ledger.bytes_max,
        "counter_store.max_durable_counters": ledger.durable_max,
        "counter_store.max_reservations": ledger.reservations_max,
        "counter_store.anonymous_reservations_percent": ledger.anonymous.percent,
        "counter_store.max_anonymous_hold": ledger.anonymous.hold_max,
        "ratelimit.xds": uses_xds,
        "telemetry.log_format": telemetry.log_format,
        "telemetry.log_level": telemetry.log_level,
        "telemetry.statsd": telemetry.statsd,
        "telemetry.ratelimit_prometheus": telemetry.ratelimit_prometheus,
    );
    let values = values.into_iter().chain(cluster_values(started, new));
    let mut keys: Vec<_> = values.filter(|(_, differs)| *differs).map(|(key, _)| key).collect();
    keys.dedup();
    // The xDS client does not keep its resources, so it cannot merge them again.
    if started.uses_xds && started.merge_domains != new.merge_domains {
        keys.push("ratelimit.merge_domains");
    }
    // A section with a key that the list above lacks is named as a whole.
    for (section, differs) in sections(started, new) {
        let is_named = |key: &&str| key.split('.').next() == Some(section);
        if differs && !keys.iter().any(is_named) {
            keys.push(section);
        }
    }
    keys
}

/// Running members learn of a new one when it joins, and agree on the layout and on the capacity.
fn without_cluster_changes(started: &Config, new: &Config) -> Config {
    let mut new = new.clone();
    if let (Some(old), Some(cluster)) = (&started.cluster, &mut new.cluster) {
        cluster.members.retain(|name, _| old.members.contains_key(name));
        cluster.layout = old.layout.clone();
        (new.ledger.keys_max, new.ledger.bytes_max) =
            (started.ledger.keys_max, started.ledger.bytes_max);
    }
    new
}

/// Whether each key of `cluster` differs, if both configurations have one.
fn cluster_values(started: &Config, new: &Config) -> impl Iterator<Item = (&'static str, bool)> {
    started.cluster.iter().zip(&new.cluster).flat_map(|(started, new)| {
        differing!(
            started, new,
            "cluster.members": members,
            "cluster.auto_join": auto_join,
            "cluster.secret": secret,
            "cluster.secret": second_secret,
            "cluster.tls": tls,
            "cluster.tls.plaintext": plaintext,
            "cluster.listen": listen,
            "cluster.heartbeat_interval": timers.heartbeat,
            "cluster.election_timeout": timers.election,
            "cluster.preferred_leaders": preferred_leaders,
        )
    })
}

/// Whether each section differs.
fn sections(started: &Config, new: &Config) -> [(&'static str, bool); 7] {
    let has_other_default = started.default_data != new.default_data;
    [
        ("node", started.node != new.node || started.cluster.is_none() && has_other_default),
        ("listeners", started.listeners != new.listeners),
        ("bounds", started.bounds != new.bounds),
        ("counter_store", started.ledger != new.ledger),
        (
            "cluster",
            started.cluster != new.cluster || started.cluster.is_some() && has_other_default,
        ),
        ("agent", started.agent != new.agent),
        ("telemetry", started.telemetry != new.telemetry),
    ]
}

/// Restores the settings of the listeners that a reload applies.
fn undo_access_changes(started: &Listeners, new: &mut Listeners) {
    new.decide_anonymous = started.decide_anonymous;
    new.decide_allow_from.clone_from(&started.decide_allow_from);
    undo_tls_changes(started.decide_tls.as_ref(), new.decide_tls.as_mut());
    new.http_anonymous = started.http_anonymous;
    new.http_allow_from.clone_from(&started.http_allow_from);
    undo_tls_changes(started.http_tls.as_ref(), new.http_tls.as_mut());
    new.admin_roles.clone_from(&started.admin_roles);
    new.admin_allow_from.clone_from(&started.admin_allow_from);
    undo_tls_changes(started.admin_tls.as_ref(), new.admin_tls.as_mut());
    let others = new.edge_others.iter_mut().map(|(_, edge)| edge);
    let edges = std::iter::once(&mut new.edge_listener).chain(others);
    for (edge, (_, started)) in edges.zip(started.edges()) {
        edge.allow_from.clone_from(&started.allow_from);
        undo_tls_changes(started.tls.as_ref(), edge.tls.as_mut());
    }
}

/// A reload applies everything but turning TLS or ACME on or off.
fn undo_tls_changes(started: Option<&Tls>, new: Option<&mut Tls>) {
    if let (Some(started), Some(new)) = (started, new)
        && started.managed == new.managed
    {
        new.clone_from(started);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn config(text: &str) -> Config {
        Config::parse("t.yaml", text, Path::new("")).unwrap()
    }

    #[test]
    fn changed_restart_keys_are_listed() {
        let started = config("node: {workers: 1}");
        let new = config(
            "node: {workers: 2}
listeners: {http: {address: '127.0.0.1:9'}, grpc: {address: '127.0.0.1:8081', anonymous: false}}
bounds: {max_entries: 3}
counter_store: {max_counters: 1000}
telemetry: {log_format: json}",
        );
        let expected = [
            "node.workers",
            "listeners.http.address",
            "bounds.max_entries",
            "counter_store.max_counters",
            "telemetry.log_format",
        ];
        assert_eq!(keys(&started, &new), expected);
    }

    #[test]
    fn only_added_members_need_no_restart() {
        let cluster = |ports: &[u16]| {
            let member = |(name, port)| format!("{name}: {{address: '127.0.0.1:{port}'}}");
            let members = ('a'..).zip(ports).map(member).collect::<Vec<_>>().join(", ");
            let dir = tempfile::tempdir().unwrap();
            std::fs::write(dir.path().join("secret"), "0123456789abcdef".repeat(2)).unwrap();
            let text = format!("cluster: {{secret: '${{file:secret}}', members: {{{members}}}}}");
            Config::parse("t.yaml", &text, dir.path()).unwrap()
        };
        let started = cluster(&[1, 2, 3]);
        assert_eq!(keys(&started, &cluster(&[1, 2, 3, 4, 5])), [""; 0]);
        assert_eq!(keys(&started, &cluster(&[1, 2, 9])), ["cluster.members"]);
    }

    #[test]
    fn turning_the_default_directory_off_needs_a_restart() {
        assert_eq!(keys(&config(""), &config("node: {data_dir: off}")), ["node"]);
    }

    #[test]
    fn xds_settings_need_a_restart() {
        let merging = config("ratelimit: {xds: true, merge_domains: true}");
        assert_eq!(keys(&config(""), &merging), ["ratelimit.xds"]);
        assert_eq!(keys(&config("ratelimit: {xds: true}"), &merging), ["ratelimit.merge_domains"]);
    }

    #[test]
    fn limits_need_no_restart() {
        let limits = "limits: {demo: {by: [], limit: 1, window: 1s}}";
        assert_eq!(keys(&config(""), &config(limits)), [""; 0]);
    }

    #[test]
    fn roles_of_certificates_need_no_restart() {
        let started = config("");
        let mut new = config("");
        let san = tollgate_listen::tls::San::parse("ops.test").unwrap();
        let role = tollgate_admin_api::role::Role::Viewer;
        new.listeners.admin_roles.push(tollgate_config::CertificateRole { san, role });
        assert_eq!(keys(&started, &new), [""; 0]);
        new.listeners.tokens_file = Some("tokens.json".into());
        assert_eq!(keys(&started, &new), ["listeners"]);
    }
}
