//! The section `cluster`: members, their secret, and which of them a node is.

use std::fs;

use rcgen::ExtendedKeyUsagePurpose;
use tollgate_listen::tls::test_certs::TestCerts;

use crate::cluster::MemberError;
use crate::*;

const MEMBERS: &str = "members: {a: {address: '10.0.0.1:7600'}, b: {address: 'node-b.internal:7600'}, \
                       c: {address: '[::1]:7602', listeners: {decide: '127.0.0.1:9081'}}}";

fn read(text: &str) -> Result<Config, Vec<String>> {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("secret"), "0123456789abcdef\n").unwrap();
    fs::write(dir.path().join("short"), "0123456789abcde\n").unwrap();
    let config = Config::parse("t.yaml", text, dir.path());
    let line = |issue: &Issue| format!("{}: {}", issue.path, issue.message);
    config.map_err(|report| report.issues().iter().map(line).collect())
}

fn errors(cluster: &str) -> Vec<String> {
    read(&format!("cluster: {{{cluster}}}")).unwrap_err()
}

#[test]
fn no_members_means_no_cluster() {
    assert_eq!(read("").unwrap().cluster, None);
    assert_eq!(read("cluster: {groups: 6}").unwrap().cluster, None);
    assert_eq!(
        errors("node: a, listen: '[::]:7600'"),
        [
            "cluster.node: goes with `members`, of which there are none",
            "cluster.listen: goes with `members`, of which there are none"
        ]
    );
}

#[test]
fn members_and_local_member_are_parsed() {
    let text = format!("cluster: {{{MEMBERS}, secret: '${{file:secret}}', node: b}}");
    let config = read(&text).unwrap();
    let cluster = config.cluster.as_ref().unwrap();
    assert_eq!(cluster.secret.as_bytes(), b"0123456789abcdef");
    assert_eq!((cluster.groups, cluster.listen), (3, None));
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
    let expected = "which member of the cluster is this node? One of: a, b, c";
    assert_eq!(error.to_string(), expected);
}

#[test]
fn secret_is_external_and_redacted() {
    for (secret, message) in [
        ("", "members need a secret"),
        ("0123456789abcdef", "expected `${file:PATH}` or `${env:NAME}`"),
        ("${file:short}", "expected 16 to 1024 bytes, found 15"),
        ("${env:TOLLGATE_NO_SUCH_VARIABLE}", "the variable TOLLGATE_NO_SUCH_VARIABLE is not set"),
    ] {
        let found = errors(&format!("{MEMBERS}, secret: '{secret}'"));
        assert_eq!(found, [format!("cluster.secret: {message}")]);
    }
    let found = errors(&format!("{MEMBERS}, secret: '${{file:nothing}}'"));
    assert!(found[0].starts_with("cluster.secret: ") && found[0].contains("cannot be read"));
    let config = read(&format!("cluster: {{{MEMBERS}, secret: '${{file:secret}}'}}")).unwrap();
    assert!(!format!("{config:?}").contains("0123456789abcdef"));
}

#[test]
fn member_errors_name_the_member() {
    let two = "members: {a: {address: '10.0.0.1:7600'}, b: {address: '10.0.0.2:7600'}}";
    assert_eq!(
        errors(&format!("{two}, secret: '${{file:secret}}'")),
        ["cluster.members: expected 3 or 5 members, found 2"]
    );
    let three = "members: {A: {address: '10.0.0.1:7600'}, b: {address: '10.0.0.1:7600'}, \
                 c: {address: '10.0.0.3', listeners: {http: here}}}";
    assert_eq!(
        errors(&format!("{three}, secret: '${{file:secret}}', node: d")),
        [
            "cluster.members.A: a member's name is 1 to 64 of `a`-`z`, `0`-`9`, `.`, `_` and `-`",
            "cluster.members.b.address: another member has this address",
            "cluster.members.c.address: expected a name or an IP address, and a port, found \
             \"10.0.0.3\"",
            "cluster.members.c.listeners.http: expected an IP address and a port, found \"here\"",
            "cluster.node: `d` is none of `members`",
        ]
    );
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
        ("heartbeat: 1ms", "heartbeat: expected 10ms to 5s, found 1ms"),
        ("election: 2m", "election: expected 50ms to 1m, found 2m"),
        ("preferred_leaders: [a, x]", "preferred_leaders[1]: `x` is not in `cluster.members`"),
        (
            "heartbeat: 50ms, election: 100ms",
            "election: expected at least 3 heartbeats, 150ms, found 100ms",
        ),
    ] {
        assert_eq!(errors(&format!("{rest}, {timers}")), [format!("cluster.{message}")]);
    }
    assert!(read(&format!("cluster: {{{rest}, heartbeat: 50ms, election: 150ms}}")).is_ok());
}

#[test]
fn durability_requires_data_dir() {
    let cluster = |more: &str| format!("{MEMBERS}, secret: '${{file:secret}}', {more}");
    let data = |more: &str| {
        let config = read(&format!("cluster: {{{}}}", cluster(more))).unwrap();
        config.cluster.unwrap().data
    };
    assert_eq!(data("groups: 1"), None);
    let durable = data("durability: disk, data_dir: state").unwrap();
    assert_eq!(durable.durability, tollgate_raft::durable::Durability::Disk);
    assert!(durable.dir.ends_with("state") && durable.dir.is_absolute());
    assert_eq!(errors(&cluster("durability: os")), ["cluster.durability: needs `data_dir`"]);
    let beside = data("data_dir: state").unwrap();
    assert_eq!(beside.durability, tollgate_raft::durable::Durability::Memory);
}

/// The errors in `cluster.tls`, given certificates from two CAs.
fn tls_errors(tls: &str) -> Vec<String> {
    let (files, strangers) = (TestCerts::new(), TestCerts::new());
    files.copy(&strangers, "node", "stranger");
    files.issue_for("server", "node.test", vec![ExtendedKeyUsagePurpose::ServerAuth]);
    fs::write(files.path("secret"), "0123456789abcdef").unwrap();
    let text = format!("cluster: {{{MEMBERS}, secret: '${{file:secret}}', tls: {{{tls}}}}}");
    let Err(report) = Config::parse("t.yaml", &text, &files.path("")) else { return Vec::new() };
    let dir = files.path("").display().to_string();
    let line = |issue: &Issue| issue.to_string().replace(&dir, "");
    report.issues().iter().map(line).collect()
}

#[test]
fn tls_needs_cert_key_and_ca() {
    assert_eq!(tls_errors(""), [""; 0]);
    assert_eq!(tls_errors("cert: node.crt, key: node.key, ca: ca.pem"), [""; 0]);
    let together = "is not set; `cert`, `key` and `ca` go together";
    for (tls, keys) in [
        ("cert: node.crt", &["key", "ca"][..]),
        ("cert: node.crt, key: node.key", &["ca"]),
        ("ca: ca.pem", &["cert", "key"]),
    ] {
        let found = tls_errors(tls);
        assert_eq!(found.len(), keys.len(), "{found:?}");
        for (line, key) in found.iter().zip(keys) {
            assert!(line.starts_with("t.yaml:1:"), "{line}");
            assert!(line.ends_with(&format!(": cluster.tls.{key}: {together}")), "{line}");
        }
    }
    let orphaned = "cluster.tls: goes with `members`, of which there are none";
    assert!(errors("tls: {cert: a, key: b, ca: c}").contains(&orphaned.to_owned()));
}

#[test]
fn unusable_certificate_error_names_setting() {
    for (tls, message) in [
        ("cert: none.crt, key: node.key, ca: ca.pem", "cluster.tls.cert: none.crt: "),
        ("cert: node.crt, key: stranger.key, ca: ca.pem", "cluster.tls.key: stranger.key: is not"),
        ("cert: node.crt, key: node.key, ca: node.key", "cluster.tls.ca: node.key: holds no"),
        (
            "cert: stranger.crt, key: stranger.key, ca: ca.pem",
            "cluster.tls.cert: stranger.crt: is refused by members that trust ca.pem: ",
        ),
        (
            "cert: server.crt, key: server.key, ca: ca.pem",
            "cluster.tls.cert: server.crt: is refused by members that trust ca.pem: ",
        ),
    ] {
        let found = tls_errors(tls);
        assert!(found.len() == 1 && found[0].contains(message), "{tls}: {found:?}");
    }
}

#[test]
fn plaintext_remote_members_cause_warning() {
    let warning = |addresses: [&str; 3]| {
        let [a, b, c] = addresses;
        let members =
            format!("a: {{address: '{a}'}}, b: {{address: '{b}'}}, c: {{address: '{c}'}}");
        let text = format!("cluster: {{members: {{{members}}}, secret: '${{file:secret}}'}}");
        read(&text).unwrap().cluster.unwrap().warning()
    };
    assert_eq!(warning(["127.0.0.1:1", "[::1]:2", "localhost:3"]), None);
    let message = warning(["127.0.0.1:1", "[::1]:2", "c.internal:3"]).unwrap();
    assert!(message.contains("c.internal:3") && message.contains("set cluster.tls"), "{message}");
    assert!(warning(["127.0.0.1:1", "10.0.0.1:2", "localhost:3"]).is_some());
}

#[test]
fn edge_skips_members_without_decide_listener() {
    let has_nodes = |decide: &str| {
        let members = "a: {address: 'a.internal:1'}, b: {address: 'b.internal:1'}, \
                       c: {address: 'c.internal:1'}";
        let text = format!(
            "cluster: {{members: {{{members}}}, secret: '${{file:secret}}'}}\n\
             listeners: {{decide: {{address: {decide}}}, edge: {{address: '127.0.0.1:1'}}}}"
        );
        read(&text).unwrap().authorization.table.decided_by.is_some()
    };
    assert_eq!((has_nodes("'[::]:8081'"), has_nodes("off")), (true, false));
}
