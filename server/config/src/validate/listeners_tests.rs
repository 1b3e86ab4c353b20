//! The section `listeners`: sockets, TLS and ages.

use std::fs;

use ipnet::IpNet;
use tollgate_admin_api::role::{Permission, PermissionSet, Role};
use tollgate_edge::{ClientFrom, HttpsRedirect};
use tollgate_listen::drain::ConnectionAge;

use crate::validate::testing::{assert_issues, parse_in};
use crate::*;

/// A directory with a certificate, its key and a CA.
fn cert_dir() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let generated = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    for (name, text) in [
        ("cert.pem", generated.cert.pem()),
        ("key.pem", generated.signing_key.serialize_pem()),
        ("ca.pem", generated.cert.pem()),
        ("other.pem", "nothing".to_owned()),
    ] {
        fs::write(dir.path().join(name), text).unwrap();
    }
    dir
}

fn read(text: &str) -> Result<Config, Vec<Issue>> {
    let dir = cert_dir();
    parse_in(text, dir.path())
}

#[test]
fn tls_names_files_beside_the_configuration() {
    let dir = cert_dir();
    let text = "listeners: {grpc: {tls: {cert: cert.pem, key: key.pem, client_ca: ca.pem, \
                client_auth: require, client_sans: [envoy.infra, 'spiffe://t/envoy']}}}";
    let config = Config::parse("t.yaml", text, dir.path()).unwrap();
    let tls = config.listeners.decide_tls.unwrap();
    assert_eq!(tls.pair.unwrap().cert, dir.path().join("cert.pem"));
    let clients = tls.clients.unwrap();
    assert_eq!((clients.auth, clients.names.len()), (tollgate_listen::tls::ClientAuth::Require, 2));
    assert_eq!(config.listeners.http_tls, None);
}

#[test]
fn incomplete_tls_names_missing_key() {
    for (tls, expected) in [
        ("cert: cert.pem", "cert: `key`"),
        ("key: key.pem", "key: `cert`"),
        ("client_ca: ca.pem", "client_ca: `cert`"),
        ("certificates: [{cert: cert.pem, key: key.pem}]", "certificates: `cert`"),
        ("client_auth: require", "client_auth: `client_ca`"),
        ("client_sans: [a]", "client_sans: `client_ca`"),
    ] {
        let errors = read(&format!("listeners: {{http: {{tls: {{{tls}}}}}}}")).unwrap_err();
        assert_issues(&errors, &[format!("listeners.http.tls.{expected}")]);
    }
    let text = "listeners: {grpc: {tls: {cert: cert.pem, key: key.pem, client_ca: ca.pem, \
                client_sans: [a, 10.0.0.1]}}}";
    let expected = "listeners.grpc.tls.client_sans[1]: 10.0.0.1";
    assert_issues(&read(text).unwrap_err(), &[expected]);
}

#[test]
fn invalid_tls_file_names_its_key() {
    for (tls, key) in [
        ("cert: none.pem, key: key.pem", "cert"),
        ("cert: other.pem, key: key.pem", "cert"),
        ("cert: cert.pem, key: other.pem", "key"),
        ("cert: cert.pem, key: key.pem, client_ca: other.pem", "client_ca"),
    ] {
        let errors = read(&format!("listeners: {{grpc: {{tls: {{{tls}}}}}}}")).unwrap_err();
        let file = if tls.contains("none") { "none.pem" } else { "other.pem" };
        assert_issues(&errors, &[format!("listeners.grpc.tls.{key}: {file}")]);
    }
}

#[test]
fn socket_frees_the_decide_address() {
    let text = "listeners: {grpc: {socket: rls.sock}, http: {address: '127.0.0.1:8081'}}";
    let socket = read(text).unwrap().listeners.decide_socket.unwrap();
    assert!(socket.is_absolute() && socket.ends_with("rls.sock"));
    let long = "a".repeat(108);
    let errors = read(&format!("listeners: {{grpc: {{socket: /{long}}}}}")).unwrap_err();
    assert_issues(&errors, &["listeners.grpc.socket: 107, 109"]);
}

#[test]
fn connection_ages_are_optional_and_bounded() {
    let ages = |max: &str, grace: &str| {
        read(&format!(
            "listeners: {{grpc: {{max_connection_age: {max}, max_connection_age_grace: {grace}}}}}"
        ))
    };
    let age = ages("1h", "0s").unwrap().listeners.decide_age;
    assert_eq!(age, ConnectionAge { max: Some(Duration::from_secs(3_600)), grace: None });
    assert_eq!(ages("366d", "366d").unwrap_err().len(), 2);
    let errors = read("node: {shutdown_delay: 11m}").unwrap_err();
    assert_issues(&errors, &["node.shutdown_delay: 0s, 10m, 11m"]);
}

#[test]
fn roles_and_permissions_are_validated() {
    let dir = cert_dir();
    let text = "listeners: {grpc: {permissions: [refund, reset]}, admin: {tokens_file: t.json, \
                tls: {cert: cert.pem, key: key.pem, client_ca: ca.pem}, \
                roles: [{san: '*.ops.test', role: operator}]}}";
    let config = Config::parse("t.yaml", text, dir.path()).unwrap();
    let at = &config.listeners;
    assert!(at.decide_permissions.iter().eq([Permission::Refund, Permission::Reset]));
    assert_eq!(at.http_permissions, PermissionSet::NONE);
    assert_eq!(at.tokens_file, Some(dir.path().join("t.json")));
    let [rule] = &at.admin_roles[..] else { panic!("{at:?}") };
    assert_eq!((rule.san.to_string().as_str(), rule.role), ("*.ops.test", Role::Operator));
    assert!(at.admin_tls.is_some());

    for (admin, expected) in [
        ("roles: [{san: a.b, role: admin}]", "roles: `tls.client_ca`"),
        (
            "tls: {cert: cert.pem, key: key.pem, client_ca: ca.pem}, roles: [{san: 10.0.0.1, role: \
             admin}]",
            "roles[0].san: 10.0.0.1",
        ),
    ] {
        let errors = read(&format!("listeners: {{admin: {{{admin}}}}}")).unwrap_err();
        assert_issues(&errors, &[format!("listeners.admin.{expected}")]);
    }
    for invalid in ["admin: {roles: [{san: a.b, role: root}]}", "http: {permissions: [all]}"] {
        assert!(read(&format!("listeners: {{{invalid}}}")).is_err(), "{invalid}");
    }
}

#[test]
fn open_admin_listener_causes_warning() {
    for (admin, is_warned) in [
        ("address: '127.0.0.1:1'", false),
        ("address: '[::1]:1'", false),
        ("address: '[::ffff:127.0.0.1]:1'", false),
        ("address: '0.0.0.0:1'", true),
        ("address: '[::]:1'", true),
        ("address: '[::]:1', tls: {cert: cert.pem, key: key.pem}", false),
    ] {
        let config = read(&format!("listeners: {{admin: {{{admin}}}}}")).unwrap();
        assert_eq!(config.listeners.warning().is_some(), is_warned, "{admin}");
    }
}

#[test]
fn client_address_needs_trusted_proxies() {
    let read = |keys: &str| read(&format!("listeners: {{edge: {{{keys}}}}}"));
    for (keys, client_from) in [
        ("trusted_proxies: [10.0.0.0/8], client_address_from: any", ClientFrom::Any),
        (
            "trusted_proxies: [10.0.0.1], client_address_from: x_forwarded_for",
            ClientFrom::XForwardedFor,
        ),
        ("trusted_proxies: [10.0.0.1], client_address_from: forwarded", ClientFrom::Forwarded),
    ] {
        let config = read(keys).unwrap();
        let proxies = &config.authorization.table.proxies;
        assert_eq!((proxies.trusted.len(), &proxies.client_from), (1, &client_from), "{keys}");
    }
    let expected = "listeners.edge.client_address_from: `trusted_proxies`";
    assert_issues(&read("client_address_from: forwarded").unwrap_err(), &[expected]);
}

#[test]
fn trusted_proxies_need_their_header() {
    for keys in [
        "trusted_proxies: [10.0.0.1]",
        "additional_addresses: [{address: ':2', trusted_proxies: [10.0.0.1]}]",
    ] {
        let read = |more| read(&format!("listeners: {{edge: {{address: ':1', {keys}, {more}}}}}"));
        let expected = "listeners.edge.client_address_from: x_forwarded_for, forwarded";
        assert_issues(&read("").unwrap_err(), &[expected]);
        assert!(read("client_address_from: forwarded").is_ok(), "{keys}");
        assert!(read("client_address_header: X-Real-IP").is_ok(), "{keys}");
    }
}

#[test]
fn extra_edge_addresses_have_own_settings() {
    let text = "listeners: {edge: {address: '[::]:8443', tls: {cert: cert.pem, key: key.pem}, \
                trusted_proxies: [10.0.0.0/8], client_address_from: x_forwarded_for, \
                additional_addresses: [\
                {address: '[::]:8000', redirect_to_https: true, https_port: 443}, \
                {address: '127.0.0.1:8001', proxy_protocol: true}, \
                {address: '127.0.0.1:8002', proxy_protocol: true, trusted_proxies: [192.0.2.1]}]}}";
    let listeners = read(text).unwrap().listeners;
    let all: Vec<_> = listeners.edges().collect();
    let ports: Vec<_> = all.iter().map(|(address, _)| address.port()).collect();
    assert_eq!(ports, [8443, 8000, 8001, 8002]);
    let all = [0, 1, 2, 3].map(|at| all[at].1);
    assert_eq!(all.map(|it| it.tls.is_some()), [true, false, false, false]);
    let networks = |text: &str| Some(vec![text.parse::<IpNet>().unwrap()]);
    let proxied = [None, None, networks("10.0.0.0/8"), networks("192.0.2.1/32")];
    assert_eq!(all.map(|it| it.proxy_protocol.clone()), proxied);
    let own = [None, None, None, networks("192.0.2.1/32")];
    assert_eq!(all.map(|it| it.trusted_proxies.clone().map(|own| own.trusted)), own);
    let to_https = Some(HttpsRedirect { port: Some(443), ..HttpsRedirect::default() });
    assert_eq!(all.map(|it| it.to_https), [None, to_https, None, None]);
}

#[test]
fn edge_address_errors_have_paths() {
    let tls = "tls: {cert: cert.pem, key: key.pem}";
    let others = |one: &str| format!("address: '[::]:8000', additional_addresses: [{one}]");
    for (edge, expected) in [
        (
            "additional_addresses: [{address: '[::]:8000'}]".into(),
            "additional_addresses: `address`",
        ),
        (
            others("{address: '127.0.0.1:8000'}"),
            "additional_addresses[0].address: 127.0.0.1:8000, `edge`, [::]:8000",
        ),
        (
            others("{address: '[::]:1'}, {address: '[::]:1'}"),
            "additional_addresses[1].address: [::]:1, `edge.additional_addresses[0]`, [::]:1",
        ),
        (
            others("{address: '[::]:6070'}"),
            "additional_addresses[0].address: [::]:6070, `admin`, 127.0.0.1:6070",
        ),
        (
            others("{address: '[::]:1', tls: {cert: cert.pem}}"),
            "additional_addresses[0].tls.cert: `key`",
        ),
        (
            others("{address: '[::]:1', proxy_protocol: true}"),
            "additional_addresses[0].proxy_protocol: `trusted_proxies`",
        ),
        (
            others("{address: '[::]:1', trusted_proxies: [a]}")
                + ", client_address_from: forwarded",
            "additional_addresses[0].trusted_proxies[0]: a",
        ),
        (
            others("{address: '[::]:1', https_port: 443}"),
            "additional_addresses[0].https_port: `redirect_to_https`",
        ),
        (
            others("{address: '[::]:1', redirect_to_https: true, https_port: 65536}"),
            "additional_addresses[0].https_port: 0, 65535, 65536",
        ),
        (format!("address: '[::]:1', redirect_to_https: true, {tls}"), "redirect_to_https: `tls`"),
        (others(&"{address: '[::]:0'}, ".repeat(16)), "additional_addresses: 15, 16"),
        (
            "address: '[::]:1', access_log: a.log, access_log_mode: '0440'".to_owned(),
            "access_log_mode: `0440`",
        ),
        (
            "address: '[::]:1', access_log: stdout, access_log_mode: '640'".to_owned(),
            "access_log_mode: `access_log`",
        ),
    ] {
        let errors = read(&format!("listeners: {{edge: {{{edge}}}}}")).unwrap_err();
        assert_issues(&errors, &[format!("listeners.edge.{expected}")]);
    }
}

#[test]
fn listeners_can_be_off_or_restricted() {
    let at = read("listeners: {grpc: {address: off}, http: {allow_from: [10.0.0.0/8]}}");
    let at = at.unwrap().listeners;
    assert_eq!((at.decide, at.http), (None, "[::]:8080".parse().ok()));
    let networks = ["10.0.0.0/8".parse::<IpNet>().unwrap()];
    assert_eq!((&at.http_allow_from[..], &at.decide_allow_from[..]), (&networks[..], &[][..]));
    assert_eq!(read("listeners: {edge: {address: off}}").unwrap().listeners.edge, None);
    // A disabled listener conflicts with no address.
    assert!(read("listeners: {grpc: {address: off}, http: {address: '127.0.0.1:8081'}}").is_ok());
    let errors = read("listeners: {admin: {address: off}, grpc: {allow_from: [ten]}}").unwrap_err();
    let expected = ["listeners.admin.address: off", "listeners.grpc.allow_from[0]: ten"];
    assert_issues(&errors, &expected);
}

#[test]
fn extra_edge_addresses_inherit_allowlist() {
    let text = "listeners: {edge: {address: '[::]:1', allow_from: [10.0.0.0/8], \
                additional_addresses: [{address: '[::]:2'}, \
                {address: '[::]:3', allow_from: ['::/0', 0.0.0.0/0]}]}}";
    let listeners = read(text).unwrap().listeners;
    let counts: Vec<_> = listeners.edges().map(|(_, it)| it.allow_from.len()).collect();
    assert_eq!(counts, [1, 1, 2]);
}

#[test]
fn empty_allowlist_opens_no_listener() {
    for name in ["edge", "admin"] {
        let text =
            |address| format!("listeners: {{{name}: {{address: '{address}', allow_from: []}}}}");
        assert_issues(&read(&text(":1")).unwrap_err(), &[format!("listeners.{name}.allow_from")]);
        read(&text("127.0.0.1:1")).unwrap();
    }
}

#[test]
fn invalid_off_value_gets_help() {
    for listener in ["admin: {address: off}", "http: {address: OFF}"] {
        let text = format!("listeners: {{{listener}}}");
        let report = Config::parse("t.yaml", &text, Path::new("")).unwrap_err();
        let help = report.issues()[0].help.as_deref().unwrap_or_default();
        assert!(help.contains("`off`") && help.contains("`admin`"), "{listener}: {help}");
    }
}
