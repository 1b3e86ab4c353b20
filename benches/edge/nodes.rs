//! Tollgate nodes: with an edge, or as the decision service of another proxy.

use std::env;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use tempfile::TempDir;
use tollgate_benches::node;
use tollgate_benches::process::ServerProcess;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::proxy::{Proxy, file};
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;

/// Starts nodes that trust one issuer and have the same limits.
pub(crate) struct NodeLauncher {
    binary: PathBuf,
    /// What their configurations have in common.
    sections: String,
}

/// A node that another proxy calls. Killed on drop.
pub(crate) struct DecisionNode {
    process: ServerProcess,
    _dir: TempDir,
}

impl NodeLauncher {
    /// Of this binary, or the one that was built beside this program.
    pub(crate) fn new(binary: Option<&Path>, issuer: &Issuer) -> anyhow::Result<Self> {
        let own = env::current_exe().context("the path of this program")?;
        let binary = binary.map_or_else(|| own.with_file_name("tollgate"), Path::to_owned);
        let keys = issuer.keys()?;
        let sections = format!(
            "node: {{workers: 1, drain_notice: 0s}}
providers:
  corp: {{jwt: {{issuer: \"{ISSUER}\", audiences: [{AUDIENCE}], keys: {{inline: '{keys}'}}}}}}
limits:
  plan: {{by: [client], rate: 1000000/s}}
  per-ip: {{by: [ip], rate: 4000000000/m, algorithm: fixed_window}}
  all: {{rate: 4000000000/m, algorithm: fixed_window}}
  none: {{limit: 0, window: 365d}}
authorization: {{log: none}}
"
        );
        Ok(Self { binary, sections })
    }

    /// Starts one with an edge, and `routes` beside those of all. `access_log` is a file beside its
    /// configuration; empty: it writes none.
    pub(crate) async fn edge(
        &self,
        upstream: SocketAddr,
        access_log: &str,
        routes: &str,
    ) -> anyhow::Result<Proxy> {
        let prepare = |dir: &TempDir, at: SocketAddr| {
            let text = self.edge_config(at, upstream, access_log) + routes;
            Ok(vec!["serve".into(), "-c".into(), file(dir, "tollgate.yaml", &text)?])
        };
        Proxy::start(&self.binary, prepare).await
    }

    /// The configuration of a node whose edge listens there.
    pub(crate) fn edge_config(
        &self,
        at: SocketAddr,
        upstream: SocketAddr,
        access_log: &str,
    ) -> String {
        let sections = &self.sections;
        format!(
            "{sections}listeners:
  decide: {{address: \"127.0.0.1:0\"}}
  http: {{address: \"127.0.0.1:0\"}}
  admin: {{address: \"127.0.0.1:0\"}}
  edge: {{address: \"{at}\", access_log: \"{access_log}\"}}
telemetry: {{log_format: json}}
upstreams:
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
        )
    }

    /// The Tollgate binary.
    pub(crate) fn binary(&self) -> &Path {
        &self.binary
    }

    /// Starts a node that is called twice per request: for authorization and for rate limits.
    pub(crate) fn decision_node(&self) -> anyhow::Result<DecisionNode> {
        let dir = tempfile::tempdir()?;
        let text = format!(
            "{}listeners:
  decide: {{address: \"127.0.0.1:0\"}}
  http: {{address: \"127.0.0.1:0\"}}
  admin: {{address: \"127.0.0.1:0\"}}
telemetry: {{log_format: json}}
routes:
  - {{id: open, match: {{path: /open/*}}, require: none}}
  - {{id: orders, match: {{path: /orders/*}}, require: corp}}
",
            self.sections
        );
        let config = file(&dir, "tollgate.yaml", &text)?;
        let mut command = node::command(&self.binary, Path::new(&config));
        command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
        Ok(DecisionNode { process: node::launch(command)?, _dir: dir })
    }
}

impl DecisionNode {
    /// Its decide listener.
    pub(crate) fn address(&self) -> SocketAddr {
        self.process.address()
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.pid()
    }
}
