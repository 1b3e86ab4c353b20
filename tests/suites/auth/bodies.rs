//! Rules that read the request's body, at the edge and behind a real Envoy.

mod envoy;
mod generate;
mod mcp;
mod parsers;
mod queues;
mod recipes;
mod screening;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use serde_json::{Value, json};
use tollgate_tests::envoy::{Envoy, binary_or_skip};
use tollgate_tests::envoy_authz::ExtAuthz;
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::tollgate::Tollgate;

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

const JSON: (&str, &str) = ("content-type", "application/json");
const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");

/// A node with an edge, and an Envoy that asks it. Both forward to the upstream `shop`.
struct Gateways {
    node: Tollgate,
    envoy: Envoy,
    issuer: Issuer,
}

impl Gateways {
    /// `None` if the test `name` is skipped.
    async fn start(
        name: &str,
        upstream: SocketAddr,
        sections: &str,
    ) -> anyhow::Result<Option<Self>> {
        let settings = json!({"max_request_bytes": 4 << 20, "pack_as_bytes": true});
        Self::with_settings(name, upstream, sections, Some(settings)).await
    }

    async fn with_settings(
        name: &str,
        upstream: SocketAddr,
        sections: &str,
        with_request_body: Option<Value>,
    ) -> anyhow::Result<Option<Self>> {
        let Some(binary) = binary_or_skip(name)? else { return Ok(None) };
        let issuer = Issuer::new("k1")?;
        let sections = format!(
            "upstreams: {{shop: {{endpoints: ['{upstream}']}}}}
providers:
  keys: {{api_key: {{}}}}
  corp: {{jwt: {{issuer: '{ISSUER}', audiences: [{AUDIENCE}], keys: {{file: keys.json}},
    claims: {{client_prefix: ''}}}}}}
{sections}"
        );
        let node = Tollgate::builder().file("keys.json", &issuer.keys()?.to_string());
        let node = node.node("data_dir: data").sections(&sections).edge("").start().await?;
        let bootstrap = Bootstrap::new(node.decide_addr(), upstream, "none").with_timeout(TIMEOUT);
        let bootstrap = bootstrap.ext_authz(ExtAuthz { with_request_body, ..ExtAuthz::default() });
        let envoy = Envoy::start(&binary, &bootstrap).await?;
        Ok(Some(Self { node, envoy, issuer }))
    }

    /// The addresses of the edge and of Envoy.
    fn fronts(&self) -> anyhow::Result<[SocketAddr; 2]> {
        Ok([self.node.edge_addr()?, self.envoy.address()])
    }

    fn key(&self, client: &str, more: &[&str]) -> anyhow::Result<String> {
        let created = self.node.run_json(&[&["keys", "create", "--client", client], more].concat());
        Ok(created?["key"].as_str().context("no key")?.to_owned())
    }
}

fn source(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("suites/auth/bodies").join(file)
}
