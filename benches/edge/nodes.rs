//! Tollgate nodes: with an edge, or as the decision service of another proxy.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;
use tollgate_auth::minted::MintedToken;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;

use crate::load::node::{DECIDE, NodeSpec};
use crate::load::process::ServerProcess;

/// A route that [`edge`] can be extended with.
pub(crate) const COMPOSED_ROUTE: &str = "  - id: composed
    match: {path: /composed}
    auth: none
    compose:
      requests:
        - {name: a, service: origin, path: /open/a}
        - {name: b, service: origin, path: /open/b}
        - {name: c, service: origin, path: /open/c}
";

/// A node with an edge that has these further `options`. `routes` come last, so that more can be
/// appended.
pub(crate) fn edge(
    issuer: &Issuer,
    upstream: SocketAddr,
    options: &str,
) -> anyhow::Result<NodeSpec> {
    let edge = format!("{DECIDE}, edge: {{address: '127.0.0.1:0', {options}}}");
    let routes = format!(
        "upstreams:
  origin: {{endpoints: [\"{upstream}\"]}}
routes:
  - {{id: open, match: {{path: /open/*}}, auth: none, upstream: {{service: origin}}}}
  - id: orders
    match: {{path: /orders/*}}
    auth: corp
    limits: [plan, per-ip, all]
    upstream: {{service: origin}}
  - {{id: keyed, match: {{path: /keyed/*}}, auth: keys, limits: [plan, per-ip, all], upstream: {{service: origin}}}}
  - {{id: spent, match: {{path: /spent/*}}, auth: none, limits: [rare], upstream: {{service: origin}}}}
"
    );
    Ok(NodeSpec { listener: "edge", ..node(issuer, &edge, &routes)? })
}

/// Creates an API key at a node.
pub(crate) fn create_key(binary: &Path, node: &ServerProcess) -> anyhow::Result<String> {
    let mut create = Command::new(binary);
    create.args(["keys", "create", "--client", "acme"]);
    let output = create.env(ADMIN_SOCKET_VARIABLE, node.admin_socket()).output()?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let key = printed.split_whitespace().find(|word| MintedToken::parse(word).is_some());
    let error = || format!("cannot create an API key: {}", String::from_utf8_lossy(&output.stderr));
    key.map(str::to_owned).with_context(error)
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
  - {id: open, match: {path: /open/*}, auth: none}
  - {id: orders, match: {path: /orders/*}, auth: corp}
";
    node(issuer, DECIDE, routes)
}

fn node(issuer: &Issuer, listeners: &str, routes: &str) -> anyhow::Result<NodeSpec> {
    let keys = issuer.keys()?;
    let sections = format!(
        "providers:
  corp: {{jwt: {{issuer: \"{ISSUER}\", audiences: [{AUDIENCE}], claims: {{client_prefix: ''}}, keys: {{inline: '{keys}'}}}}}}
  keys: {{api_key: {{}}}}
limits:
  plan: {{by: [client], rate: 1000000/s}}
  per-ip: {{by: [ip], rate: 4000000000/m, algorithm: fixed_window}}
  all: {{rate: 4000000000/m, algorithm: fixed_window}}
  rare: {{by: [ip], rate: 1/m}}
authorization: {{log: none}}
{routes}"
    );
    Ok(NodeSpec::new(NonZeroUsize::MIN, listeners, &sections))
}
