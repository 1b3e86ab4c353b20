//! The section `cluster`: members, their secret, and which of them a node is.

use std::fs;

use rcgen::ExtendedKeyUsagePurpose;
use tollgate_listen::tls::test_certs::TestCerts;

use crate::cluster::MemberError;
use crate::validate::testing::{assert_issues, is_match, parse_in};
use crate::*;

const MEMBERS: &str = "members: {a: {address: '10.0.0.1:7600'}, b: {address: 'node-b.internal:7600'}, \
                       c: {address: '[::1]:7602', listeners: {grpc: '127.0.0.1:9081'}}}";

fn read(text: &str) -> Result<Config, Vec<Issue>> {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("secret"), "0123456789abcdef\n").unwrap();
    fs::write(dir.path().join("short"), "0123456789abcde\n").unwrap();
    parse_in(text, dir.path())
}

fn errors(cluster: &str) -> Vec<Issue> {
    read(&format!("cluster: {{{cluster}}}")).unwrap_err()
}

#[test]
fn no_members_means_no_cluster() {
    assert_eq!(read("").unwrap().cluster, None);
    assert_eq!(read("cluster: {groups: 6}").unwrap().cluster, None);
    assert_issues(
        &errors("node: a, listen: '[::]:7600'"),
        &["cluster.node: `cluster.members`", "cluster.listen: `cluster.members`"],
    );
}

#[test]
fn members_and_local_member_are_parsed() {
    let text = format!("cluster: {{{MEMBERS}, secret: '${{file:secret}}', node: b}}");
    let config = read(&text).unwrap();
    let cluster = config.cluster.as_ref().unwrap();
    assert_eq!(cluster.secret.as_bytes(), b"0123456789abcdef");
    assert_eq!((cluster.groups, cluster.listen), (None, None));
    assert_eq!(
        (cluster.timers.heartbeat, cluster.timers.election),
        (Duration::from_millis(30), None)
    );
    assert_eq!(cluster.local_member(None).unwrap().1.address, "node-b.internal:7600");
    let (name, member) = cluster.local_member(Some("c")).unwrap();
    assert_eq!((name, member.port()), ("c", 7602));
    let listeners = member.listeners(&config.listeners);
    assert_eq!(listeners.decide, "127.0.0.1:9081".parse().ok());
    assert_eq!(listeners.http, config.listeners.http);
    let unknown = MemberError::Unknown { name: "d".to_owned(), members: "a, b, c".to_owned() };
    assert_eq!(cluster.local_member(Some("d")), Err(unknown));
}

#[test]
fn unnamed_node_error_lists_members() {
    let config = read(&format!("cluster: {{{MEMBERS}, secret: '${{file:secret}}'}}")).unwrap();
    let error = config.cluster.unwrap().local_member(None).unwrap_err();
    assert!(error.to_string().contains("a, b, c"), "{error}");
}

#[test]
fn secret_is_external_and_redacted() {
    for (secret, message) in [
        ("", "`cluster.secret`"),
        ("0123456789abcdef", "`${file:PATH}`, `${env:NAME}`"),
        ("${file:short}", "16, 1024, 15"),
        ("${env:TOLLGATE_NO_SUCH_VARIABLE}", "`TOLLGATE_NO_SUCH_VARIABLE`"),
    ] {
        let found = errors(&format!("{MEMBERS}, secret: '{secret}'"));
        assert_issues(&found, &[format!("cluster.secret: {message}")]);
    }
    let found = errors(&format!("{MEMBERS}, secret: '${{file:nothing}}'"));
    assert_issues(&found, &["cluster.secret: nothing"]);
    let config = read(&format!("cluster: {{{MEMBERS}, secret: '${{file:secret}}'}}")).unwrap();
    assert!(!format!("{config:?}").contains("0123456789abcdef"));
}

#[test]
fn member_errors_name_the_member() {
    let two = "members: {a: {address: '10.0.0.1:7600'}, b: {address: '10.0.0.2:7600'}}";
    assert_issues(
        &errors(&format!("{two}, secret: '${{file:secret}}'")),
        &["cluster.members: 3, 5, 2"],
    );
    let three = "members: {A: {address: '10.0.0.1:7600'}, b: {address: '10.0.0.1:7600'}, \
                 c: {address: '10.0.0.3', listeners: {http: here}}}";
    assert_issues(
        &errors(&format!("{three}, secret: '${{file:secret}}', node: d")),
        &[
            "cluster.members.A: `A`, 64",
            "cluster.members.b.address: `10.0.0.1:7600`",
            "cluster.members.c.address: 10.0.0.3",
            "cluster.members.c.listeners.http: here",
            "cluster.node: `d`",
        ],
    );
}

/// A section with `count` members.
fn with_members(count: usize, more: &str) -> String {
    let members = (0..count).map(|n| format!("m{n}: {{address: '10.0.0.{n}:7600'}}"));
    format!(
        "members: {{{}}}, secret: '${{file:secret}}', {more}",
        members.collect::<Vec<_>>().join(", ")
    )
}

#[test]
fn replicas_allow_up_to_fifteen_members() {
    for count in [3, 4, 9, 15] {
        let text =
            with_members(count, "replicas: 3, zone: east").replace("m1: {", "m1: {zone: west, ");
        let cluster = read(&format!("cluster: {{{text}}}")).unwrap().cluster.unwrap();
        assert_eq!((cluster.members.len(), cluster.layout.replicas), (count, Some(3)));
        assert_eq!((cluster.zone_of("m0"), cluster.zone_of("m1")), ("east", "west"));
    }
    for (count, more, expected) in [
        (7, "groups: 6", "cluster.members: 3, 5, 7"),
        (16, "replicas: 3", "cluster.members: 3, 15, 16"),
        (3, "replicas: 2", "cluster.replicas: 3, 5, 2"),
        (3, "zone: east", "cluster.zone: `cluster.replicas`"),
        (3, "replace_after: 5m", "cluster.replace_after: `cluster.replicas`"),
        (3, "replicas: 3, zone: 'a b'", "cluster.zone: `a b`"),
    ] {
        assert_issues(&errors(&with_members(count, more)), &[expected]);
    }
}

#[test]
fn name_validation_matches_raft() {
    for length in [1, 63, 64, 65] {
        let name = "n".repeat(length);
        let members = MEMBERS.replace("{a:", &format!("{{{name}:"));
        let read = read(&format!("cluster: {{{members}, secret: '${{file:secret}}'}}"));
        assert_eq!(read.is_ok(), tollgate_raft::meta::is_valid_name(&name), "{length}: {read:?}");
    }
}

#[test]
fn timers_leave_room_for_lost_heartbeats() {
    let rest = format!("{MEMBERS}, secret: '${{file:secret}}'");
    for (timers, message) in [
        ("heartbeat_interval: 1ms", "heartbeat_interval: 10ms, 5s, 1ms"),
        ("election_timeout: 2m", "election_timeout: 50ms, 1m, 2m"),
        ("preferred_leaders: [a, x]", "preferred_leaders[1]: `x`"),
        ("heartbeat_interval: 50ms, election_timeout: 100ms", "election_timeout: 3, 150ms, 100ms"),
    ] {
        assert_issues(&errors(&format!("{rest}, {timers}")), &[format!("cluster.{message}")]);
    }
    assert!(
        read(&format!("cluster: {{{rest}, heartbeat_interval: 50ms, election_timeout: 150ms}}"))
            .is_ok()
    );
}

#[test]
fn data_directory_means_durability() {
    use tollgate_raft::durable::Durability::{Disk, Memory, Os};
    let cluster = |more: &str| format!("{MEMBERS}, secret: '${{file:secret}}', {more}");
    let data = |more: &str| {
        let mut config = read(&format!("cluster: {{{}}}", cluster(more))).unwrap();
        config.store_by_default_in(std::path::Path::new("/default"));
        config.cluster.unwrap().data
    };
    for (keys, dir, durability) in [
        ("groups: 1", "default", Os),
        ("durability: disk", "default", Disk),
        ("data_dir: state", "state", Os),
        ("data_dir: ./off, durability: memory", "off", Memory),
    ] {
        let found = data(keys).unwrap();
        assert!(found.dir.ends_with(dir) && found.dir.is_absolute(), "{keys}");
        assert_eq!(found.durability, durability, "{keys}");
    }
    assert_eq!(data("data_dir: off"), None);
    let errors = errors(&cluster("data_dir: off, durability: os"));
    assert_issues(&errors, &["cluster.durability: `data_dir`"]);
}

/// The errors in `cluster.tls`, given certificates from two CAs.
fn tls_errors(tls: &str) -> Vec<Issue> {
    let (files, strangers) = (TestCerts::new(), TestCerts::new());
    files.copy(&strangers, "node", "stranger");
    files.issue_for("server", "node.test", vec![ExtendedKeyUsagePurpose::ServerAuth]);
    fs::write(files.path("secret"), "0123456789abcdef").unwrap();
    let text = format!("cluster: {{{MEMBERS}, secret: '${{file:secret}}', tls: {{{tls}}}}}");
    parse_in(&text, &files.path("")).err().unwrap_or_default()
}

#[test]
fn tls_needs_cert_key_and_ca() {
    assert_eq!(tls_errors(""), []);
    assert_eq!(tls_errors("cert: node.crt, key: node.key, ca: ca.pem"), []);

    for (tls, keys) in [
        ("cert: node.crt", &["key", "ca"][..]),
        ("cert: node.crt, key: node.key", &["ca"]),
        ("ca: ca.pem", &["cert", "key"]),
    ] {
        let found = tls_errors(tls);
        assert_eq!(found.len(), keys.len(), "{found:?}");
        for (issue, key) in found.iter().zip(keys) {
            assert_eq!((issue.line, &issue.path), (1, &format!("cluster.tls.{key}")));
        }
    }
    let orphaned = "cluster.tls: `cluster.members`";
    assert!(errors("tls: {cert: a, key: b, ca: c}").iter().any(|issue| is_match(issue, orphaned)));
}

#[test]
fn unusable_certificate_error_names_setting() {
    for (tls, message) in [
        ("cert: none.crt, key: node.key, ca: ca.pem", "cluster.tls.cert: none.crt"),
        ("cert: node.crt, key: stranger.key, ca: ca.pem", "cluster.tls.key: stranger.key"),
        ("cert: node.crt, key: node.key, ca: node.key", "cluster.tls.ca: node.key"),
        (
            "cert: stranger.crt, key: stranger.key, ca: ca.pem",
            "cluster.tls.cert: stranger.crt, ca.pem",
        ),
        ("cert: server.crt, key: server.key, ca: ca.pem", "cluster.tls.cert: server.crt, ca.pem"),
    ] {
        assert_issues(&tls_errors(tls), &[message]);
    }
}

#[test]
fn edge_skips_members_without_decide_listener() {
    let has_nodes = |decide: &str| {
        let members = "a: {address: 'a.internal:1'}, b: {address: 'b.internal:1'}, \
                       c: {address: 'c.internal:1'}";
        let text = format!(
            "cluster: {{members: {{{members}}}, secret: '${{file:secret}}'}}\n\
             listeners: {{grpc: {{address: {decide}, anonymous: false}}, edge: {{address: '127.0.0.1:1'}}}}"
        );
        read(&text).unwrap().authorization.table.decided_by.is_some()
    };
    assert_eq!((has_nodes("'[::]:8081'"), has_nodes("off")), (true, false));
}

#[test]
fn auto_join_gives_unlisted_nodes_an_address() {
    let cluster = format!("{MEMBERS}, secret: '${{file:secret}}'");
    let text = format!("cluster: {{{cluster}, node: e, auto_join: {{address: '{{name}}.a:76'}}}}");
    let parsed = read(&text).unwrap().cluster.unwrap();
    assert_eq!(parsed.local_member(None).unwrap().1.address, "e.a:76");
    assert_eq!(parsed.local_member(Some("a")).unwrap().1.address, "10.0.0.1:7600");
    for name in ["Node", "a_b", "a:1"] {
        assert_eq!(parsed.local_member(Some(name)), Err(MemberError::Invalid(name.to_owned())));
    }
    for (settings, expected) in [
        ("address: 'one.host:7600'", "cluster.auto_join.address: one.host"),
        ("address: '{name}'", "cluster.auto_join.address: {name}"),
        ("address: '{name}.{zone}:1'", "cluster.auto_join.address: {zone}"),
        ("address: '{name}:1', remove_after: 0s", "cluster.auto_join.remove_after: 0s"),
        ("remove_after: 5m", "cluster.auto_join.remove_after: `cluster.auto_join.address`"),
    ] {
        assert_issues(&errors(&format!("{cluster}, auto_join: {{{settings}}}")), &[expected]);
    }
    let alone = errors("auto_join: {address: '{name}:1'}");
    assert_issues(&alone, &["cluster.auto_join: `cluster.members`"]);
}

#[test]
fn settings_of_a_rotation_are_checked() {
    for (keys, expected) in [
        ("secret: []", "cluster.secret: 0"),
        ("secret: [S, S, S]", "cluster.secret: 3"),
        ("secret: [S, '${file:short}']", "cluster.secret[1]: 15"),
        ("secret: 1234567890123456", "cluster.secret"),
        ("secret: S, tls: {plaintext: accept}", "cluster.tls.plaintext: `cluster.tls.cert`"),
    ] {
        let keys = keys.replace('S', "'${file:secret}'");
        assert_issues(&errors(&format!("{MEMBERS}, {keys}")), &[expected]);
    }
}
