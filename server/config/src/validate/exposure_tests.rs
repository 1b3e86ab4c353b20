//! Tests of who reaches the gRPC and HTTP listeners.

use std::fs;

use crate::validate::testing::{assert_issues, parse_in};
use crate::{Config, Issue};

const TLS: &str = "cert: cert.pem, key: key.pem, client_ca: cert.pem";

fn read(text: &str) -> Result<Config, Vec<Issue>> {
    let dir = tempfile::tempdir().unwrap();
    let generated = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    fs::write(dir.path().join("cert.pem"), generated.cert.pem()).unwrap();
    fs::write(dir.path().join("key.pem"), generated.signing_key.serialize_pem()).unwrap();
    fs::write(dir.path().join("secret"), "0123456789abcdef".repeat(2)).unwrap();
    parse_in(text, dir.path())
}

/// A cluster on three machines, whose first member has these listeners.
fn cluster(own: &str) -> String {
    format!(
        "cluster: {{secret: '${{file:secret}}', members: {{a: {{address: 'a:1', listeners: \
         {{{own}}}}}, b: {{address: 'b:1'}}, c: {{address: 'c:1'}}}}}}\n"
    )
}

#[test]
fn default_address_follows_the_callers() {
    let with_ca = format!("http: {{tls: {{{TLS}}}}}");
    for (listeners, expected) in [
        ("", Some("127.0.0.1:8080")),
        ("edge: {address: ':8000'}", None),
        ("edge: {address: ':8000'}, http: {permissions: [reset]}", Some("127.0.0.1:8080")),
        ("http: {forward_auth: {proxies: [127.0.0.1]}}", Some("127.0.0.1:8080")),
        ("http: {anonymous: false}", Some("[::]:8080")),
        ("http: {allow_from: [10.0.0.0/8]}", Some("[::]:8080")),
        (&with_ca, Some("[::]:8080")),
        ("http: {address: ':80', anonymous: true}", Some("[::]:80")),
    ] {
        let found = read(&format!("listeners: {{{listeners}}}")).unwrap().listeners.http;
        assert_eq!(found, expected.map(|it| it.parse().unwrap()), "{listeners}");
    }
}

#[test]
fn unstated_callers_are_refused() {
    for (listeners, expected) in [
        ("grpc: {address: ':1'}", "listeners.grpc.address: `[::]:1`"),
        ("http: {address: '10.0.0.1:1'}", "listeners.http.address: `10.0.0.1:1`"),
        ("http: {anonymous: true}", "listeners.http.address: `anonymous: true`"),
        ("http: {forward_auth: {proxies: [10.0.0.1]}}", "listeners.http.address: proxies"),
        ("grpc: {lease_from: [10.0.0.1]}", "listeners.grpc.address: `lease_from`"),
    ] {
        assert_issues(&read(&format!("listeners: {{{listeners}}}")).unwrap_err(), &[expected]);
    }
}

#[test]
fn member_addresses_follow_the_rule() {
    let open = cluster("grpc: '10.0.0.1:2'");
    assert_issues(&read(&open).unwrap_err(), &["cluster.members.a.listeners.grpc: 10.0.0.1:2"]);
    assert!(read(&(open + "listeners: {grpc: {anonymous: false}}")).is_ok());
}

#[test]
fn edges_and_agents_keep_their_nodes() {
    for callers in ["listeners: {edge: {address: ':8000'}}", "agent: {nodes: ['a:8081']}"] {
        let errors = read(&(cluster("") + callers)).unwrap_err();
        assert_issues(&errors, &["listeners.grpc.address: members"]);
    }
    let closed = cluster("") + "listeners: {edge: {address: ':8000'}, grpc: {anonymous: false}}";
    assert!(read(&closed).unwrap().authorization.table.decided_by.is_some());
}

#[test]
fn client_ca_closes_a_listener() {
    for (keys, is_anonymous) in [("", false), ("address: ':1', anonymous: true", true)] {
        let config = read(&format!("listeners: {{grpc: {{tls: {{{TLS}}}, {keys}}}}}")).unwrap();
        assert_eq!(config.listeners.decide_anonymous, is_anonymous, "{keys}");
    }
}

#[test]
fn ca_of_the_edge_is_refused() {
    let with = |grpc: String| {
        read(&format!("listeners: {{grpc: {{{grpc}}}, edge: {{address: ':1', tls: {{{TLS}}}}}}}"))
    };
    let errors = with(format!("tls: {{{TLS}}}")).unwrap_err();
    assert_issues(&errors, &["listeners.grpc.tls.client_ca: `grpc`"]);
    assert!(with(format!("tls: {{{TLS}, client_sans: [envoy.internal]}}")).is_ok());
    assert!(with(format!("anonymous: true, tls: {{{TLS}, client_auth: require}}")).is_ok());
}
