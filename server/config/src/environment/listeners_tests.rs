//! Tests of the listener variables and their errors.

use std::fs;

use super::*;
use crate::Report;
use crate::environment::settings::Settings;

/// A directory with a certificate, its key and a CA.
struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let generated = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
        fs::write(dir.path().join("cert"), generated.cert.pem()).unwrap();
        fs::write(dir.path().join("key"), generated.signing_key.serialize_pem()).unwrap();
        fs::write(dir.path().join("ca"), generated.cert.pem()).unwrap();
        Self(dir)
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Reads variables; a value that names one of the files stands for its path.
    fn read(&self, set: &[(&str, &str)]) -> Result<Settings, Report> {
        crate::environment::read(|name: &str| {
            let (_, value) = set.iter().find(|(key, _)| *key == name)?;
            let is_file = ["cert", "key", "ca", "none"].contains(value);
            Some(if is_file { self.path(value) } else { (*value).to_owned() })
        })
    }

    fn errors(&self, set: &[(&str, &str)]) -> Vec<String> {
        let report = self.read(set).unwrap_err();
        crate::environment::quoted_values(&report)
    }
}

const TLS_VARS: [(&str, &str); 3] = [(USE_TLS, "true"), (CERT, "cert"), (KEY, "key")];

#[test]
fn variables_configure_listener_tls() {
    let files = Files::new();
    let tls = |more: &[(&str, &str)]| {
        let set: Vec<_> = TLS_VARS.iter().chain(more).copied().collect();
        files.read(&set).unwrap().config.listeners.decide_tls.unwrap()
    };
    assert_eq!(tls(&[]).pair.unwrap().key, PathBuf::from(files.path("key")));
    assert_eq!(tls(&[]).clients, None);
    for (more, expected) in [
        (&[(CLIENT_CA, "ca")][..], ClientAuth::Require),
        (&[(SERVER_CA, "ca")], ClientAuth::Request),
        (&[(SERVER_CA, "ca"), (CLIENT_AUTH, "require")], ClientAuth::Require),
        (&[(CLIENT_CA, "ca"), (CLIENT_AUTH, "request")], ClientAuth::Request),
        (&[(CLIENT_CA, "ca"), (SERVER_CA, "none")], ClientAuth::Require),
    ] {
        assert_eq!(tls(more).clients.unwrap().auth, expected, "{more:?}");
    }
    let named = tls(&[(CLIENT_CA, "ca"), (CLIENT_SAN, "envoy.infra")]).clients.unwrap();
    assert_eq!(named.names, [San::parse("envoy.infra").unwrap()]);
    for off in ["false", "0"] {
        let set = [(USE_TLS, off), (CERT, "none"), (SERVER_CA, "none")];
        assert_eq!(files.read(&set).unwrap().config.listeners.decide_tls, None);
    }
}

#[test]
fn ineffective_client_auth_is_rejected() {
    let files = Files::new();
    let off = format!("{USE_TLS}=true");
    for name in [CLIENT_CA, CLIENT_SAN, CLIENT_AUTH] {
        assert_eq!(files.errors(&[(name, "ca")]), [format!("{name}: {off}")]);
    }
    for (name, value) in [(CLIENT_SAN, "envoy"), (CLIENT_AUTH, "require")] {
        let set: Vec<_> = TLS_VARS.into_iter().chain([(name, value)]).collect();
        let expected = format!("{name}: {CLIENT_CA} {SERVER_CA}");
        assert_eq!(files.errors(&set), [expected]);
    }
    let set: Vec<_> =
        TLS_VARS.into_iter().chain([(CLIENT_CA, "ca"), (CLIENT_SAN, "::1")]).collect();
    let expected = format!("{CLIENT_SAN}: ::1");
    assert_eq!(files.errors(&set), [expected]);
}

#[test]
fn file_errors_name_their_variable() {
    let files = Files::new();
    let needed = format!("{USE_TLS}=true");
    let expected = [format!("{CERT}: {needed}"), format!("{KEY}: {needed}")];
    assert_eq!(files.errors(&[(USE_TLS, "true")]), expected);
    for (set, name) in [
        ([(USE_TLS, "true"), (CERT, "none"), (KEY, "key"), (CLIENT_CA, "ca")], CERT),
        ([(USE_TLS, "true"), (CERT, "cert"), (KEY, "ca"), (CLIENT_CA, "cert")], KEY),
        ([(USE_TLS, "true"), (CERT, "cert"), (KEY, "key"), (CLIENT_CA, "none")], CLIENT_CA),
        ([(USE_TLS, "true"), (CERT, "cert"), (KEY, "key"), (SERVER_CA, "none")], SERVER_CA),
    ] {
        let errors = files.errors(&set);
        assert_eq!(errors.len(), 1, "{errors:?}");
        assert!(errors[0].starts_with(&format!("{name}: ")), "{errors:?}");
    }
}

#[test]
fn connection_ages_default_to_reference() {
    let files = Files::new();
    let age = |set: &[(&str, &str)]| {
        let age = files.read(set).unwrap().config.listeners.decide_age;
        [age.max, age.grace].map(|length| length.map(|length| length.as_millis()))
    };
    let (max, grace) = ("GRPC_MAX_CONNECTION_AGE", "GRPC_MAX_CONNECTION_AGE_GRACE");
    assert_eq!(age(&[]), [Some(86_400_000), Some(3_600_000)]);
    assert_eq!(age(&[(max, "1h30m"), (grace, "300ms")]), [Some(5_400_000), Some(300)]);
    assert_eq!(age(&[(max, "0"), (grace, "0s")]), [None, None]);
    let errors = files.errors(&[(max, "24"), (grace, "-1h"), ("TOLLGATE_DRAIN_NOTICE", "1h")]);
    assert_eq!(errors.len(), 3, "{errors:?}");
}

#[test]
fn unix_socket_replaces_the_port() {
    let files = Files::new();
    let set = [("GRPC_UDS", "/run/rls.sock"), ("GRPC_PORT", "8080")];
    let listeners = files.read(&set).unwrap().config.listeners;
    assert_eq!(listeners.decide_socket, Some(PathBuf::from("/run/rls.sock")));
    assert_eq!(files.read(&[("GRPC_UDS", "")]).unwrap().config.listeners.decide_socket, None);
}

#[test]
fn allow_from_restricts_caller_networks() {
    let files = Files::new();
    let listeners = files.read(&[(ALLOW_FROM, "10.0.0.0/8, 127.0.0.1,")]).unwrap().config.listeners;
    let expected = ["10.0.0.0/8", "127.0.0.1/32"].map(|network| network.parse().unwrap());
    assert_eq!(
        (&listeners.decide_allow_from[..], &listeners.http_allow_from[..]),
        (&expected[..], &expected[..])
    );
    assert!(listeners.admin_allow_from.is_empty());
    let listeners = files.read(&[(ALLOW_FROM, "")]).unwrap().config.listeners;
    assert!(listeners.http_allow_from.is_empty());
    let errors = files.errors(&[(ALLOW_FROM, "10.0.0.0/8;127.0.0.1")]);
    let expected = "TOLLGATE_ALLOW_FROM: 10.0.0.0/8;127.0.0.1";
    assert_eq!(errors, [expected]);
}
