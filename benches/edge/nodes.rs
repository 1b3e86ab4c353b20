//! Tollgate nodes: with an edge, or as the decision service of another proxy.

use std::net::SocketAddr;
use std::num::NonZeroUsize;

use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};

use crate::load::node::{DECIDE, NodeSpec};

/// A node with an edge. `routes` come last, so that more can be appended. `access_log` is a file
/// beside the configuration, or empty for none.
pub(crate) fn edge(
    issuer: &Issuer,
    upstream: SocketAddr,
    access_log: &str,
) -> anyhow::Result<NodeSpec> {
    let edge = format!("{DECIDE}, edge: {{address: '127.0.0.1:0', access_log: '{access_log}'}}");
    let routes = format!(
        "upstreams:
  origin: {{endpoints: [\"{upstream}\"]}}
routes:
  - {{id: open, match: {{path: /open/*}}, require: none, upstream: {{service: origin}}}}
  - id: orders
    match: {{path: /orders/*}}
    require: corp
    limits: [plan, per-ip, all]
    upstream: {{service: origin}}
  - {{id: spent, match: {{path: /spent/*}}, require: none, limits: [none], upstream: {{service: origin}}}}
"
    );
    Ok(NodeSpec { listener: "edge", ..node(issuer, &edge, &routes)? })
}

/// A node with an edge whose two routes differ only in the key of their limit.
pub(crate) fn by_keys(upstream: SocketAddr) -> NodeSpec {
    let sections = format!(
        "upstreams: {{origin: {{endpoints: ['{upstream}']}}}}
limits:
  a: {{by: [ip], rate: 1000000/s}}
  b: {{by: ['header:x-tenant'], rate: 1000000/s}}
routes:
  - {{id: a, match: {{path: /a/*}}, auth: none, limits: [a], upstream: origin}}
  - {{id: b, match: {{path: /b/*}}, auth: none, limits: [b], upstream: origin}}
"
    );
    let edge = format!("{DECIDE}, edge: {{address: '127.0.0.1:0'}}");
    NodeSpec { listener: "edge", ..NodeSpec::new(NonZeroUsize::MIN, &edge, &sections) }
}

/// A node that a proxy calls twice per request: for authorization and for rate limits.
pub(crate) fn decision_node(issuer: &Issuer) -> anyhow::Result<NodeSpec> {
    let routes = "routes:
  - {id: open, match: {path: /open/*}, require: none}
  - {id: orders, match: {path: /orders/*}, require: corp}
";
    node(issuer, DECIDE, routes)
}

fn node(issuer: &Issuer, listeners: &str, routes: &str) -> anyhow::Result<NodeSpec> {
    let keys = issuer.keys()?;
    let sections = format!(
        "providers:
  corp: {{jwt: {{issuer: \"{ISSUER}\", audiences: [{AUDIENCE}], keys: {{inline: '{keys}'}}}}}}
limits:
  plan: {{by: [client], rate: 1000000/s}}
  per-ip: {{by: [ip], rate: 4000000000/m, algorithm: fixed_window}}
  all: {{rate: 4000000000/m, algorithm: fixed_window}}
  none: {{limit: 0, window: 365d}}
authorization: {{log: none}}
{routes}"
    );
    Ok(NodeSpec::new(NonZeroUsize::MIN, listeners, &sections))
}
