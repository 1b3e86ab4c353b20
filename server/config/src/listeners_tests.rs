//! The section `listeners`: sockets, TLS and ages.

use std::fs;

use tollgate_api::role::{Permission, Role};
use tollgate_edge::ClientFrom;

use super::*;

/// A folder with a certificate, its key and an authority.
fn folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    for (name, text) in [
        ("cert.pem", made.cert.pem()),
        ("key.pem", made.signing_key.serialize_pem()),
        ("ca.pem", made.cert.pem()),
        ("other.pem", "nothing".to_owned()),
    ] {
        fs::write(folder.path().join(name), text).unwrap();
    }
    folder
}

fn read(text: &str) -> Result<Config, Vec<String>> {
    let folder = folder();
    let config = Config::parse("t.yaml", text, folder.path());
    let line = |issue: &Issue| format!("{}: {}", issue.path, issue.message);
    config.map_err(|report| report.issues().iter().map(line).collect())
}

#[test]
fn tls_names_files_beside_the_configuration() {
    let folder = folder();
    let text = "listeners: {decide: {tls: {cert: cert.pem, key: key.pem, client_ca: ca.pem, \
                client_auth: require, client_sans: [envoy.infra, 'spiffe://t/envoy']}}}";
    let config = Config::parse("t.yaml", text, folder.path()).unwrap();
    let tls = config.listeners.decide_tls.unwrap();
    assert_eq!(tls.pair.cert, folder.path().join("cert.pem"));
    let clients = tls.clients.unwrap();
    assert_eq!((clients.auth, clients.names.len()), (tollgate_listen::tls::ClientAuth::Require, 2));
    assert_eq!(config.listeners.http_tls, None);
}

#[test]
fn what_is_half_said_is_told_with_its_key() {
    for (tls, expected) in [
        ("cert: cert.pem", "cert: goes with `key`, which is not set"),
        ("key: key.pem", "key: goes with `cert`, which is not set"),
        ("client_ca: ca.pem", "client_ca: goes with `cert`, which is not set"),
        ("client_auth: require", "client_auth: goes with `client_ca`, which is not set"),
        ("client_sans: [a]", "client_sans: goes with `client_ca`, which is not set"),
    ] {
        let wrong = read(&format!("listeners: {{http: {{tls: {{{tls}}}}}}}")).unwrap_err();
        assert_eq!(wrong, [format!("listeners.http.tls.{expected}")]);
    }
    let text = "listeners: {decide: {tls: {cert: cert.pem, key: key.pem, client_ca: ca.pem, \
                client_sans: [a, 10.0.0.1]}}}";
    let expected =
        "listeners.decide.tls.client_sans[1]: expected a DNS name or a URI, found \"10.0.0.1\"";
    assert_eq!(read(text).unwrap_err(), [expected]);
}

#[test]
fn files_that_are_wrong_are_told_with_their_key() {
    for (tls, key) in [
        ("cert: none.pem, key: key.pem", "cert"),
        ("cert: other.pem, key: key.pem", "cert"),
        ("cert: cert.pem, key: other.pem", "key"),
        ("cert: cert.pem, key: key.pem, client_ca: other.pem", "client_ca"),
    ] {
        let wrong = read(&format!("listeners: {{decide: {{tls: {{{tls}}}}}}}")).unwrap_err();
        assert_eq!(wrong.len(), 1, "{wrong:?}");
        assert!(wrong[0].starts_with(&format!("listeners.decide.tls.{key}: /")), "{wrong:?}");
    }
}

#[test]
fn a_socket_stands_in_for_the_address_which_others_may_have_then() {
    let text = "listeners: {decide: {socket: rls.sock}, http: {address: '[::]:8081'}}";
    let socket = read(text).unwrap().listeners.decide_socket.unwrap();
    assert!(socket.is_absolute() && socket.ends_with("rls.sock"));
    let long = "a".repeat(108);
    let wrong = read(&format!("listeners: {{decide: {{socket: /{long}}}}}")).unwrap_err();
    let expected = "listeners.decide.socket: expected at most 107 bytes, found ";
    assert!(wrong.len() == 1 && wrong[0].starts_with(expected), "{wrong:?}");
}

#[test]
fn ages_may_have_no_end_and_no_length_beyond_the_range() {
    let ages = |max: &str, grace: &str| {
        read(&format!(
            "listeners: {{decide: {{max_connection_age: {max}, max_connection_age_grace: {grace}}}}}"
        ))
    };
    let age = ages("1h", "0s").unwrap().listeners.decide_age;
    assert_eq!(age, Age { max: Some(Duration::from_secs(3_600)), grace: None });
    assert_eq!(ages("366d", "366d").unwrap_err().len(), 2);
    let wrong = read("node: {drain_notice: 11m}").unwrap_err();
    assert_eq!(wrong, ["node.drain_notice: expected 0s to 10m, found 11m"]);
}

#[test]
fn roles_and_permissions_are_read_and_what_is_half_said_is_told() {
    let folder = folder();
    let text = "listeners: {decide: {permissions: [refund, reset]}, admin: {tokens_file: t.json, \
                tls: {cert: cert.pem, key: key.pem, client_ca: ca.pem}, \
                roles: [{san: '*.ops.test', role: operator}]}}";
    let config = Config::parse("t.yaml", text, folder.path()).unwrap();
    let at = &config.listeners;
    assert!(at.decide_permissions.iter().eq([Permission::Refund, Permission::Reset]));
    assert_eq!(at.http_permissions, PermissionSet::NONE);
    assert_eq!(at.tokens_file, Some(folder.path().join("t.json")));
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
        let wrong = read(&format!("listeners: {{admin: {{{admin}}}}}")).unwrap_err();
        assert_eq!(wrong, [format!("listeners.admin.{expected}")]);
    }
    for wrong in ["admin: {roles: [{san: a.b, role: root}]}", "http: {permissions: [all]}"] {
        assert!(read(&format!("listeners: {{{wrong}}}")).is_err(), "{wrong}");
    }
}

#[test]
fn an_open_admin_listener_is_warned_of() {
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
fn a_header_of_trusted_proxies_names_the_client() {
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
    let wrong = "listeners.edge.client_address_from: goes with `trusted_proxies`, which is not set";
    assert_eq!(read("client_address_from: forwarded").unwrap_err(), [wrong]);
}

#[test]
fn further_edge_addresses_have_settings_of_their_own() {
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
    assert_eq!(all.map(|it| it.proxied.clone()), proxied);
    let own = [None, None, None, networks("192.0.2.1/32")];
    assert_eq!(all.map(|it| it.trusted_proxies.clone().map(|own| own.trusted)), own);
    let to_https = Some(ToHttps { port: Some(443), ..ToHttps::default() });
    assert_eq!(all.map(|it| it.to_https), [None, to_https, None, None]);
}

#[test]
fn what_edge_addresses_cannot_have_is_told_where_it_stands() {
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
        let wrong = read(&format!("listeners: {{edge: {{{edge}}}}}")).unwrap_err();
        assert_eq!(wrong, [format!("listeners.edge.{expected}")]);
    }
}

#[test]
fn listeners_can_be_off_or_for_some_networks() {
    let at = read("listeners: {decide: {address: off}, http: {allow_from: [10.0.0.0/8]}}");
    let at = at.unwrap().listeners;
    assert_eq!((at.decide, at.http), (None, "[::]:8080".parse().ok()));
    let networks = ["10.0.0.0/8".parse::<IpNet>().unwrap()];
    assert_eq!((&at.http_allow_from[..], &at.decide_allow_from[..]), (&networks[..], &[][..]));
    assert_eq!(read("listeners: {edge: {address: off}}").unwrap().listeners.edge, None);
    // An address that is off takes nobody's.
    assert!(read("listeners: {decide: {address: off}, http: {address: '[::]:8081'}}").is_ok());
    let wrong =
        read("listeners: {admin: {address: off}, decide: {allow_from: [ten]}}").unwrap_err();
    let expected = [
        "listeners.admin.address: expected an IP address and a port, found \"off\"",
        "listeners.decide.allow_from[0]: expected an address or a network, as `10.0.0.0/8`, \
         found \"ten\"",
    ];
    assert_eq!(wrong, expected);
}

#[test]
fn further_edge_addresses_let_in_whom_the_first_one_does() {
    let text = "listeners: {edge: {address: '[::]:1', allow_from: [10.0.0.0/8], others: [\
                {address: '[::]:2'}, {address: '[::]:3', allow_from: []}]}}";
    let listeners = read(text).unwrap().listeners;
    let counts: Vec<_> = listeners.edges().map(|(_, it)| it.allow_from.len()).collect();
    assert_eq!(counts, [1, 1, 0]);
}

#[test]
fn a_listener_that_cannot_be_off_has_help() {
    for listener in ["admin: {address: off}", "http: {address: OFF}"] {
        let text = format!("listeners: {{{listener}}}");
        let report = Config::parse("t.yaml", &text, Path::new("")).unwrap_err();
        let help = report.issues()[0].help.as_deref().unwrap_or_default();
        assert!(help.starts_with("`off`, in lower case, is for decide"), "{listener}: {help}");
    }
}
