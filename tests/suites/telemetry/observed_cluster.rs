//! Fixture: three nodes with edges, a limit, routes and a rollout, for what operators see of them.

use std::fs;

use tempfile::{NamedTempFile, TempDir};
use tollgate_tests::certificates::TestCa;
use tollgate_tests::cluster::{Cluster, ClusterOptions, SECRET};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::upstream::Upstream;

use crate::edge::standalone::StandaloneEdge;

/// The domain `api` allows each `user` 3 hits.
const LIMITS: &str =
    "domain: api\ndescriptors: [{key: user, rate_limit: {unit: year, requests_per_unit: 3}}]";

pub(crate) struct ObservedCluster {
    pub(crate) cluster: Cluster,
    pub(crate) shop: Upstream,
    sections: String,
    _next: Upstream,
    /// A server of `flaky` that takes no connection.
    _gone: HeldPort,
    _secret: NamedTempFile,
}

impl ObservedCluster {
    /// Starts it, with TLS between the nodes if there is a CA.
    pub(crate) async fn start(ca: Option<&TestCa>) -> anyhow::Result<Self> {
        let (shop, next, gone) =
            (Upstream::start().await?, Upstream::start().await?, HeldPort::any()?);
        shop.set_body("[]");
        let secret = NamedTempFile::new()?;
        fs::write(&secret, "whsec_".to_owned() + &"A".repeat(32))?;
        let sections = format!(
            "limits: {{plan: {{by: [client], rate: 1000/m}}}}
providers: {{keys: {{api_key: {{}}}}}}
webhooks: {{idle: {{url: 'http://{shop}', secret: '${{file:{}}}', events: usage.window_closed, insecure_http: true, private_networks: true}}}}
upstreams:
  shop: {{endpoints: ['{shop}']}}
  next: {{endpoints: ['{}']}}
  flaky: {{endpoints: ['{shop}', '{}'], load_balancing: round_robin, circuit_breaker: {{consecutive_failures: 3, open_time: 1s, max_open_time: 1s}}}}
routes:
  - {{id: orders, match: {{path: /orders}}, auth: none, upstream: {{service: shop, sticky: none}}}}
  - {{id: flaky, match: {{path: /flaky}}, auth: none, upstream: {{service: flaky, circuit_breaker: {{open_time: 1s}}}}}}
  - {{id: account, match: {{path: /account}}, auth: keys, limits: [plan], upstream: {{service: shop}}}}
  - {{id: home, match: {{path: /home}}, auth: none, compose: {{requests: [{{name: news, service: shop, path: /news}}]}}}}
rollouts: {{orders-2: {{routes: [orders], from: shop, to: next, steps: [50, 75, 100], interval: 1h}}}}",
            secret.path().display(),
            next.address(),
            gone.address()?,
            shop = shop.address(),
        );
        let listeners = "  edge: {address: \"127.0.0.1:0\"}\n";
        // A browser or a scrape beside it must not cause an election.
        let keys = "  heartbeat_interval: 100ms\n  election_timeout: 500ms\n";
        let options = ClusterOptions {
            keys,
            limits: LIMITS,
            sections: &sections,
            listeners,
            ca,
            ..Default::default()
        };
        let cluster = Cluster::start_with_options(options).await?;
        Ok(Self { cluster, shop, sections, _next: next, _gone: gone, _secret: secret })
    }

    /// Starts a standalone edge that attaches to the node at this index.
    pub(crate) async fn start_edge(
        &self,
        node: usize,
    ) -> anyhow::Result<(StandaloneEdge, TempDir)> {
        let (dir, decide) = (tempfile::tempdir()?, self.cluster.nodes()[node].addresses().decide);
        let nodes = format!("upstreams:\n  nodes: {{endpoints: ['{decide}'], protocol: http2}}\n");
        let config = format!(
            "listeners: {{admin: {{address: '127.0.0.1:0'}}, edge: {{address: '127.0.0.1:0', decision_service: nodes}}}}
cluster:
  secret: '${{file:secret}}'
  members: {{a: {{address: '127.0.0.1:1'}}, b: {{address: '127.0.0.1:2'}}, c: {{address: '127.0.0.1:3'}}}}
telemetry: {{log_format: json}}
{}",
            self.sections.replace("upstreams:\n", &nodes)
        );
        fs::write(dir.path().join("secret"), SECRET)?;
        fs::write(dir.path().join("edge.yaml"), config)?;
        Ok((StandaloneEdge::start(&dir, &[]).await?, dir))
    }
}
