//! Tests of the exposure warnings.

use std::path::Path;

use super::*;
use crate::Config;

fn listeners(text: &str) -> Listeners {
    let text = format!("listeners: {{{text}}}");
    Config::parse("t.yaml", &text, Path::new("")).unwrap().listeners
}

#[test]
fn open_variables_get_a_warning() {
    let open = |name: &str, value: &str| {
        let settings = crate::environment::read(|key| (key == name).then(|| value.to_owned()));
        let open = settings.unwrap().config.listeners.open_to_all(Remedy::Environment);
        open.into_iter().map(|(listener, _)| listener).collect::<Vec<_>>()
    };
    assert_eq!(open("PORT", "80"), ["grpc", "http"]);
    assert_eq!(open("HOST", "127.0.0.1"), ["grpc"]);
    assert_eq!(open("GRPC_UDS", "rls.sock"), ["http"]);
    assert_eq!(open("TOLLGATE_ALLOW_FROM", "10.0.0.0/8"), [""; 0]);
}

#[test]
fn a_node_without_callers_serves_nobody() {
    let off = "grpc: {address: off}, http: {address: off}";
    assert!(listeners(off).serves_nobody());
    assert!(!listeners(&format!("{off}, edge: {{address: '127.0.0.1:1'}}")).serves_nobody());
    assert!(!listeners("grpc: {address: off, socket: s}, http: {address: off}").serves_nobody());
    assert!(!listeners("").serves_nobody());
}
