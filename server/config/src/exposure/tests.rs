//! Tests of the exposure warnings.

use std::path::Path;

use super::*;
use crate::Config;

fn listeners(text: &str) -> Listeners {
    let text = format!("listeners: {{{text}}}");
    Config::parse("t.yaml", &text, Path::new("")).unwrap().listeners
}

/// The listeners that are warned of.
fn open(text: &str) -> Vec<&'static str> {
    let open = listeners(text).open_to_all(Remedy::File).into_iter();
    open.map(|(name, _)| name).collect()
}

#[test]
fn listeners_that_everybody_reaches_are_named() {
    for (text, expected) in [
        ("", &["grpc", "http"][..]),
        ("grpc: {address: '127.0.0.1:1'}, http: {address: '[::1]:1'}", &[]),
        ("grpc: {address: '[::ffff:127.0.0.1]:1'}, http: {address: '10.0.0.1:1'}", &["http"]),
        ("grpc: {allow_from: [10.0.0.0/8]}, http: {address: off}", &[]),
        ("grpc: {anonymous: false}", &["http"]),
        ("grpc: {socket: rls.sock}", &["http"]),
        ("grpc: {address: off}, http: {allow_from: ['0.0.0.0/0', '::/0']}", &[]),
    ] {
        assert_eq!(open(text), expected, "{text}");
    }
}

#[test]
fn only_required_certificates_close_listener() {
    let dir = tempfile::tempdir().unwrap();
    let generated = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    std::fs::write(dir.path().join("cert"), generated.cert.pem()).unwrap();
    std::fs::write(dir.path().join("key"), generated.signing_key.serialize_pem()).unwrap();
    for (clients, is_open) in [
        ("", true),
        (", client_ca: cert", true),
        (", client_ca: cert, client_auth: require", false),
    ] {
        let tls = format!("{{cert: cert, key: key{clients}}}");
        let text = format!("listeners: {{grpc: {{tls: {tls}}}, http: {{address: off}}}}");
        let config = Config::parse("t.yaml", &text, dir.path()).unwrap();
        let open = config.listeners.open_to_all(Remedy::File);
        assert_eq!(!open.is_empty(), is_open, "{clients}");
    }
}

#[test]
fn warning_is_one_line_with_remedy() {
    let at = listeners("http: {address: off}");
    for (remedy, key) in
        [(Remedy::File, "listeners.grpc"), (Remedy::Environment, "TOLLGATE_ALLOW_FROM")]
    {
        let open = at.open_to_all(remedy);
        let [(_, text)] = &open[..] else { panic!("{open:?}") };
        assert!(text.contains("[::]:8081") && text.contains(key), "{text}");
        assert!(!text.contains('\n') && !text.contains("  "), "{text}");
    }
}

#[test]
fn a_node_without_callers_serves_nobody() {
    let off = "grpc: {address: off}, http: {address: off}";
    assert!(listeners(off).serves_nobody());
    assert!(!listeners(&format!("{off}, edge: {{address: '127.0.0.1:1'}}")).serves_nobody());
    assert!(!listeners("grpc: {address: off, socket: s}, http: {address: off}").serves_nobody());
    assert!(!listeners("").serves_nobody());
}

#[test]
fn billed_limit_beyond_loopback_is_reported() {
    let count = |limit: &str, rest: &str| {
        let text = format!("limits: {{a: {{by: [client], limit: 1, {limit}}}}}\n{rest}");
        let warnings = Config::parse("t.yaml", &text, Path::new("")).unwrap().warnings;
        warnings.iter().filter(|it| it.message.contains("anonymous")).count()
    };
    for (listeners, expected) in [
        ("", 2),
        ("grpc: {allow_from: [10.0.0.0/8]}, http: {allow_from: [127.0.0.0/8, '::1']}", 1),
        ("grpc: {anonymous: false}, http: {anonymous: true}", 1),
        ("grpc: {socket: s}, http: {address: '127.0.0.1:1'}", 0),
        ("grpc: {address: off}, http: {anonymous: false}", 0),
    ] {
        let node = format!("node: {{data_dir: d}}\nlisteners: {{{listeners}}}");
        assert_eq!(count("window: never", &node), expected, "{listeners}");
        assert_eq!(count("window: month, metered: true", &node), expected, "{listeners}");
        assert_eq!(count("window: month", &node), 0, "{listeners}");
    }
    assert_eq!(count("window: never", "agent: {nodes: ['127.0.0.1:1']}"), 0);
}
