//! Tests of `mode` and of the section `agent`.

use tollgate_admin_api::role::PermissionSet;

use crate::validate::testing::{assert_issues, errors_in};
use crate::*;

fn read(text: &str) -> Result<Config, String> {
    Config::parse("t.yaml", text, Path::new("")).map_err(|report| report.to_string())
}

#[test]
fn lease_errors_name_position_and_cause() {
    for (text, expected) in [
        ("limits: {a: {rate: 5/50ms, mode: auto}}", "1:34: limits.a.mode: 100ms"),
        ("limits: {a: {rate: 5/s, initial_state: exhausted, mode: leased}}", "1:57: limits.a.mode"),
        ("limits: {a: {rate: 5/s, mode: fast}}", "limits.a.mode: fast, `leased`"),
        ("agent: {address: '0.0.0.0:8081'}", "1:18: agent.address: `0.0.0.0:8081`"),
        ("agent: {http: {address: '[::]:8080'}}", "agent.http.address: `[::]:8080`"),
        ("agent: {http: {address: '127.0.0.1:8081'}}", "agent.http.address: `grpc`"),
        ("agent: {nodes: [tollgate]}", "agent.nodes[0]"),
        ("agent: {token: tg_secret}", "agent.token: `${file:PATH}`, `${env:NAME}`"),
        ("listeners: {grpc: {lease_from: [office]}}", "listeners.grpc.lease_from[0]"),
    ] {
        assert_issues(&errors_in(text), &[expected]);
    }
}

#[test]
fn only_agents_need_their_token() {
    let config = read("agent: {nodes: ['http://a:1'], token: '${file:missing}'}").unwrap();
    assert!(config.agent.token.is_err());
}

#[test]
fn agent_ignores_the_nodes_listeners() {
    let text = "listeners: {grpc: {permissions: [reset]}, edge: {address: '[::]:8000'}}";
    let listeners = read(text).unwrap().for_agent().listeners;
    assert_eq!(listeners.decide, Some(([127, 0, 0, 1], 8081).into()));
    assert_eq!((listeners.http, listeners.edge), (None, None));
    assert_eq!(listeners.decide_permissions, PermissionSet::NONE);
}
