//! The section `listeners`: sockets, TLS and ages.

use std::fs;

use ipnet::IpNet;
use tollgate_admin_api::role::{Permission, PermissionSet, Role};
use tollgate_edge::{ClientFrom, HttpsRedirect};
use tollgate_listen::drain::ConnectionAge;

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

fn read(text: &str) -> Result<Config, Vec<String>> {
    let dir = cert_dir();
    let config = Config::parse("t.yaml", text, dir.path());
    let line = |issue: &Issue| format!("{}: {}", issue.path, issue.message);
    config.map_err(|report| report.issues().iter().map(line).collect())
}

#[test]
fn tls_names_files_beside_the_configuration() {
    let dir = cert_dir();
    let text = "listeners: {decide: {tls: {cert: cert.pem, key: key.pem, client_ca: ca.pem, \
                client_auth: require, client_sans: [envoy.infra, 'spiffe://t/envoy']}}}";
    let config = Config::parse("t.yaml", text, dir.path()).unwrap();
    let tls = config.listeners.decide_tls.unwrap();
    assert_eq!(tls.pair.cert, dir.path().join("cert.pem"));
    let clients = tls.clients.unwrap();
    assert_eq!((clients.auth, clients.names.len()), (tollgate_listen::tls::ClientAuth::Require, 2));
    assert_eq!(config.listeners.http_tls, None);
}

#[test]
fn incomplete_tls_names_missing_key() {
    for (tls, expected) in [
        ("cert: cert.pem", "cert: goes with `key`, which is not set"),
        ("key: key.pem", "key: goes with `cert`, which is not set"),
        ("client_ca: ca.pem", "client_ca: goes with `cert`, which is not set"),
        ("others: [{cert: cert.pem, key: key.pem}]", "others: goes with `cert`, which is not set"),
        ("client_auth: require", "client_auth: goes with `client_ca`, which is not set"),
        ("client_sans: [a]", "client_sans: goes with `client_ca`, which is not set"),
    ] {
        let errors = read(&format!("listeners: {{http: {{tls: {{{tls}}}}}}}")).unwrap_err();
        assert_eq!(errors, [format!("listeners.http.tls.{expected}")]);
    }
    let text = "listeners: {decide: {tls: {cert: cert.pem, key: key.pem, client_ca: ca.pem, \
                client_sans: [a, 10.0.0.1]}}}";
    let expected =
        "listeners.decide.tls.client_sans[1]: expected a DNS name or a URI, found \"10.0.0.1\"";
    assert_eq!(read(text).unwrap_err(), [expected]);
}

#[test]
fn invalid_tls_file_names_its_key() {
    for (tls, key) in [
        ("cert: none.pem, key: key.pem", "cert"),
        ("cert: other.pem, key: key.pem", "cert"),
        ("cert: cert.pem, key: other.pem", "key"),
        ("cert: cert.pem, key: key.pem, client_ca: other.pem", "client_ca"),
    ] {
        let errors = read(&format!("listeners: {{decide: {{tls: {{{tls}}}}}}}")).unwrap_err();
        assert_eq!(errors.len(), 1, "{errors:?}");
        assert!(errors[0].starts_with(&format!("listeners.decide.tls.{key}: /")), "{errors:?}");
    }
}

#[test]
fn socket_frees_the_decide_address() {
    let text = "listeners: {decide: {socket: rls.sock}, http: {address: '[::]:8081'}}";
    let socket = read(text).unwrap().listeners.decide_socket.unwrap();
    assert!(socket.is_absolute() && socket.ends_with("rls.sock"));
    let long = "a".repeat(108);
    let errors = read(&format!("listeners: {{decide: {{socket: /{long}}}}}")).unwrap_err();
    let expected = "listeners.decide.socket: expected at most 107 bytes, found ";
    assert!(errors.len() == 1 && errors[0].starts_with(expected), "{errors:?}");
}

#[test]
fn connection_ages_are_optional_and_bounded() {
    let ages = |max: &str, grace: &str| {
        read(&format!(
            "listeners: {{decide: {{max_connection_age: {max}, max_connection_age_grace: {grace}}}}}"
        ))
    };
    let age = ages("1h", "0s").unwrap().listeners.decide_age;
    assert_eq!(age, ConnectionAge { max: Some(Duration::from_secs(3_600)), grace: None });
    assert_eq!(ages("366d", "366d").unwrap_err().len(), 2);
    let errors = read("node: {drain_notice: 11m}").unwrap_err();
    assert_eq!(errors, ["node.drain_notice: expected 0s to 10m, found 11m"]);
}

#[test]
fn roles_and_permissions_are_validated() {
    let dir = cert_dir();
    let text = "listeners: {decide: {permissions: [refund, reset]}, admin: {tokens_file: t.json, \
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
        ("roles: [{san: a.b, role: admin}]", "roles: goes with `tls.client_ca`, which is not set"),
        (
            "tls: {cert: cert.pem, key: key.pem, client_ca: ca.pem}, roles: [{san: 10.0.0.1, role: admin}]",
            "roles[0].san: expected a DNS name or a URI, found \"10.0.0.1\"",
        ),
    ] {
        let errors = read(&format!("listeners: {{admin: {{{admin}}}}}")).unwrap_err();
        assert_eq!(errors, [format!("listeners.admin.{expected}")]);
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
        ("trusted_proxies: [10.0.0.0/8]", ClientFrom::Any),
        (
            "trusted_proxies: [10.0.0.1], client_address_from: x_forwarded_for",
            ClientFrom::XForwardedFor,
        ),
        ("trusted_proxies: [10.0.0.1], client_address_from: forwarded", ClientFrom::Forwarded),
    ] {
        let config = read(keys).unwrap();
        let proxies = &config.authorization.table.proxies;
        assert_eq!((proxies.trusted.len(), proxies.client_from), (1, client_from), "{keys}");
    }
    let expected =
        "listeners.edge.client_address_from: goes with `trusted_proxies`, which is not set";
    assert_eq!(read("client_address_from: forwarded").unwrap_err(), [expected]);
}

#[test]
fn extra_edge_addresses_have_own_settings() {
    let text = "listeners: {edge: {address: '[::]:8443', tls: {cert: cert.pem, key: key.pem}, \
                trusted_proxies: [10.0.0.0/8], others: [\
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
    let others = |one: &str| format!("address: '[::]:8000', others: [{one}]");
    for (edge, expected) in [
        (
            "others: [{address: '[::]:8000'}]".into(),
            "others: goes with `address`, which is not set",
        ),
        (
            others("{address: '127.0.0.1:8000'}"),
            "others[0].address: 127.0.0.1:8000 is taken by listener `edge`, which has [::]:8000",
        ),
        (
            others("{address: '[::]:1'}, {address: '[::]:1'}"),
            "others[1].address: [::]:1 is taken by listener `edge.others[0]`, which has [::]:1",
        ),
        (
            others("{address: '[::]:8080'}"),
            "others[0].address: [::]:8080 is taken by listener `http`, which has [::]:8080",
        ),
        (
            others("{address: '[::]:1', tls: {cert: cert.pem}}"),
            "others[0].tls.cert: goes with `key`, which is not set",
        ),
        (
            others("{address: '[::]:1', proxy_protocol: true}"),
            "others[0].proxy_protocol: goes with `trusted_proxies`, which is not set",
        ),
        (
            others("{address: '[::]:1', trusted_proxies: [a]}"),
            "others[0].trusted_proxies[0]: expected an address or a network, as `10.0.0.0/8`, found \"a\"",
        ),
        (
            others("{address: '[::]:1', https_port: 443}"),
            "others[0].https_port: goes with `redirect_to_https`, which is not set",
        ),
        (
            others("{address: '[::]:1', redirect_to_https: true, https_port: 65536}"),
            "others[0].https_port: expected 0 to 65535, found 65536",
        ),
        (
            format!("address: '[::]:1', redirect_to_https: true, {tls}"),
            "redirect_to_https: is for an address without `tls`; this one has it",
        ),
        (others(&"{address: '[::]:0'}, ".repeat(16)), "others: expected at most 15, found 16"),
        (
            "address: '[::]:1', access_log: a.log, access_log_mode: '0440'".to_owned(),
            "access_log_mode: expected octal digits from \"600\" to \"666\", found \"0440\"",
        ),
        (
            "address: '[::]:1', access_log: stdout, access_log_mode: '640'".to_owned(),
            "access_log_mode: is for a file, and `access_log` names none",
        ),
    ] {
        let errors = read(&format!("listeners: {{edge: {{{edge}}}}}")).unwrap_err();
        assert_eq!(errors, [format!("listeners.edge.{expected}")]);
    }
}

#[test]
fn listeners_can_be_off_or_restricted() {
    let at = read("listeners: {decide: {address: off}, http: {allow_from: [10.0.0.0/8]}}");
    let at = at.unwrap().listeners;
    assert_eq!((at.decide, at.http), (None, "[::]:8080".parse().ok()));
    let networks = ["10.0.0.0/8".parse::<IpNet>().unwrap()];
    assert_eq!((&at.http_allow_from[..], &at.decide_allow_from[..]), (&networks[..], &[][..]));
    assert_eq!(read("listeners: {edge: {address: off}}").unwrap().listeners.edge, None);
    // A disabled listener conflicts with no address.
    assert!(read("listeners: {decide: {address: off}, http: {address: '[::]:8081'}}").is_ok());
    let errors =
        read("listeners: {admin: {address: off}, decide: {allow_from: [ten]}}").unwrap_err();
    let expected = [
        "listeners.admin.address: expected an IP address and a port, found \"off\"",
        "listeners.decide.allow_from[0]: expected an address or a network, as `10.0.0.0/8`, \
         found \"ten\"",
    ];
    assert_eq!(errors, expected);
}

#[test]
fn extra_edge_addresses_inherit_allowlist() {
    let text = "listeners: {edge: {address: '[::]:1', allow_from: [10.0.0.0/8], others: [\
                {address: '[::]:2'}, {address: '[::]:3', allow_from: []}]}}";
    let listeners = read(text).unwrap().listeners;
    let counts: Vec<_> = listeners.edges().map(|(_, it)| it.allow_from.len()).collect();
    assert_eq!(counts, [1, 1, 0]);
}

#[test]
fn invalid_off_value_gets_help() {
    for listener in ["admin: {address: off}", "http: {address: OFF}"] {
        let text = format!("listeners: {{{listener}}}");
        let report = Config::parse("t.yaml", &text, Path::new("")).unwrap_err();
        let help = report.issues()[0].help.as_deref().unwrap_or_default();
        assert!(help.starts_with("`off`, in lower case, is for decide"), "{listener}: {help}");
    }
}
