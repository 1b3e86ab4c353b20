//! The processes of one deployment, and the configuration that they share.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::UnixStream;
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES, Node};
use tollgate_tests::envoy::{Envoy, binary_or_skip};
use tollgate_tests::envoy_authz::ExtAuthz;
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::http::send_over;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::startup::Addresses;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use super::ending::ModelServers;
use super::scenario::{data_dir, merge, read};
use crate::auth::session_service::SessionService;
use crate::cluster::feature_levels::{NEW, wait_level};
use crate::customers::receiver::Receiver;
use crate::edge::standalone::StandaloneEdge;
use crate::holds::ext_proc::Recipe;

/// The bound of every wait, sized for a busy machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// In each process's file, the shared sections follow this line.
const MARKER: &str = "# scenarios\n";

const PERMISSIONS: &str =
    "permissions: [agent, edge, refund, reset, inline_limits, tiers, authorize]";
const EDGE_KEYS: &str =
    "trusted_proxies: [127.0.0.1], client_address_from: x_forwarded_for, access_log: stdout";

/// No scenario loses a leader, so a busy machine should cause no election.
const CLUSTER_KEYS: &str = "  data_dir: data\n  durability: os\n  election_timeout: 500ms\n";

/// A column of the matrix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    /// A single node's edge.
    Node,
    /// The edges of three members in turn, with three Raft groups.
    Cluster,
    /// A standalone edge before a cluster.
    Edge,
    /// Envoy with ext_authz before a single node.
    Envoy,
    /// Envoy with ext_proc before a single node.
    ExtProc,
    /// Forward auth at the agent of a cluster.
    Agent,
    /// A service that calls `Authorize` at a cluster, each time at two members.
    Authorize,
    /// A single node's decision API, called with the values of each request.
    Api,
}

pub(super) struct Deployment {
    pub(super) kind: Kind,
    /// The shared sections, with `routes` as a mapping by ID.
    pub(super) config: Value,
    pub(super) issuer: Issuer,
    pub(super) upstream: Upstream,
    pub(super) models: ModelServers,
    pub(super) webhooks: Receiver,
    _sessions: SessionService,
    turn: usize,
    /// Read once, because the harness finds them in logs that keep growing.
    route_addresses: Vec<SocketAddr>,
    api_addresses: Vec<Addresses>,
    front: Front,
    nodes: Nodes,
    dir: TempDir,
}

enum Nodes {
    Single(Box<Tollgate>),
    Cluster(Box<Cluster>),
}

/// The process between the callers and the nodes.
enum Front {
    None,
    Edge(StandaloneEdge),
    Envoy(Envoy),
    Agent(Agent),
}

impl Deployment {
    pub(super) async fn start(kind: Kind, mut config: Value) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let issuer = Issuer::new("k1")?;
        let upstream = Upstream::start().await?;
        let keys = dir.path().join("keys.json");
        fs::write(&keys, issuer.keys()?.to_string())?;
        merge(&mut config, &read(&data_dir().join("base.yaml"))?);
        config["upstreams"]["origin"] = json!({"endpoints": [upstream.address()]});
        let models = ModelServers::start(&mut config).await?;
        let sessions = SessionService::start().await?;
        for provider in config["providers"].as_object_mut().context("no providers")?.values_mut() {
            if let Some(own) = provider.get_mut("jwt") {
                let mut jwt =
                    json!({"issuer": ISSUER, "audiences": [AUDIENCE], "keys": {"file": keys}});
                merge(&mut jwt, own);
                *own = jwt;
            }
            if let Some(http) = provider.get_mut("http") {
                http["url"] = json!(format!("http://{}/", sessions.address));
            }
        }
        let webhooks = Receiver::start(204).await?;
        let sections = format!("webhooks: {{all: {}}}\n{}", webhooks.settings(), render(&config));
        let nodes = Nodes::start(kind, &sections).await?;
        let mut this = Self {
            kind,
            config,
            issuer,
            upstream,
            models,
            webhooks,
            _sessions: sessions,
            turn: 0,
            route_addresses: Vec::new(),
            api_addresses: nodes.addresses(),
            front: Front::None,
            nodes,
            dir,
        };
        this.front = this.start_front().await?;
        this.route_addresses = this.find_route_addresses()?;
        if let Front::Agent(agent) = &this.front {
            let [decide, http, admin] = ["decide", "http", "admin"].map(|it| agent.address(it));
            this.api_addresses = vec![Addresses { decide: decide?, http: http?, admin: admin? }];
        }
        Ok(this)
    }

    async fn start_front(&self) -> anyhow::Result<Front> {
        let nodes = self.nodes.grpc_addresses();
        let sections = self.front_sections();
        Ok(match self.kind {
            Kind::Node | Kind::Cluster | Kind::Authorize | Kind::Api => Front::None,
            Kind::Edge => {
                let file = format!(
                    "listeners:\n  admin: {{address: '127.0.0.1:0'}}\n  \
                     edge: {{address: '127.0.0.1:0', decision_service: nodes, {EDGE_KEYS}}}\n\
                     telemetry: {{log_format: json}}\n{sections}"
                );
                fs::write(self.dir.path().join("edge.yaml"), file)?;
                Front::Edge(StandaloneEdge::start(&self.dir, &[]).await?)
            }
            Kind::Envoy | Kind::ExtProc => {
                Front::Envoy(start_envoy(self.kind, nodes[0], self.upstream.address()).await?)
            }
            Kind::Agent => {
                let keys = ", max_staleness: 0s, \
                            http: {address: '127.0.0.1:0', forward_auth: {proxies: [127.0.0.1]}}";
                Front::Agent(Agent::start(self.dir.path(), "agent", &nodes, keys, &sections).await?)
            }
        })
    }

    fn front_sections(&self) -> String {
        let mut config = self.config.clone();
        if self.kind == Kind::Edge {
            let nodes = self.nodes.grpc_addresses();
            config["upstreams"]["nodes"] = json!({"endpoints": nodes, "protocol": "http2"});
        }
        render(&config)
    }

    pub(super) fn node_count(&self) -> usize {
        self.nodes.addresses().len()
    }

    /// A new number, which also selects the next member of a cluster.
    pub(super) fn next_turn(&mut self) -> usize {
        self.turn += 1;
        self.turn
    }

    fn find_route_addresses(&self) -> anyhow::Result<Vec<SocketAddr>> {
        match (&self.front, &self.nodes) {
            (Front::Edge(edge), _) => Ok(vec![edge.address]),
            (Front::Envoy(envoy), _) => Ok(vec![envoy.address()]),
            (Front::Agent(agent), _) => Ok(vec![agent.address("http")?]),
            (Front::None, Nodes::Single(node)) => Ok(vec![node.edge_addr()?]),
            (Front::None, Nodes::Cluster(cluster)) => {
                cluster.nodes().iter().map(Node::edge_addr).collect()
            }
        }
    }

    /// The listener for requests on routes.
    pub(super) fn route_address(&self, turn: usize) -> SocketAddr {
        self.route_addresses[turn % self.route_addresses.len()]
    }

    /// The listeners for the decision API.
    pub(super) fn api_addresses(&self, turn: usize) -> Addresses {
        self.api_addresses[turn % self.api_addresses.len()]
    }

    /// Runs a command against a node. Returns its output, with the members `exit` and `stderr`.
    pub(super) fn run(&self, turn: usize, arguments: &[&str]) -> anyhow::Result<Value> {
        let mut command = match &self.nodes {
            Nodes::Single(node) => node.command_line()?,
            Nodes::Cluster(cluster) => cluster.command_line(NAMES[turn % NAMES.len()])?,
        };
        let output = command.args(arguments).args(["-o", "json"]).output()?;
        let mut printed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        printed["exit"] = output.status.code().into();
        printed["stderr"] = String::from_utf8_lossy(&output.stderr).into();
        Ok(printed)
    }

    /// Calls a node's admin API, which is much cheaper than a command. With a body, it is a `POST`.
    pub(super) async fn admin(
        &self,
        turn: usize,
        path: &str,
        body: Option<Value>,
    ) -> anyhow::Result<Value> {
        let socket = match &self.nodes {
            Nodes::Single(node) => node.dir().join("admin.sock"),
            Nodes::Cluster(cluster) => cluster.admin_socket(NAMES[turn % NAMES.len()]),
        };
        let stream = UnixStream::connect(socket).await?;
        let host = self.nodes.addresses()[turn % self.node_count()].admin;
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let body = body.as_ref().map(Value::to_string).unwrap_or_default();
        let headers = [("content-type", "application/json")];
        let response = send_over(stream, host, method, path, &headers, body.into()).await?;
        ensure!(response.status.is_success(), "{path}: {response:?}");
        Ok(serde_json::from_slice(&response.body)?)
    }

    /// The lines of all access logs so far.
    pub(super) fn access_log(&mut self) -> Vec<String> {
        match (&self.front, &mut self.nodes) {
            (Front::Edge(edge), _) => edge.process.stdout().all(),
            (_, Nodes::Single(node)) => node.process().stdout().all(),
            (_, Nodes::Cluster(cluster)) => {
                cluster.nodes().iter().flat_map(|node| node.process().stdout().all()).collect()
            }
        }
    }

    /// Kills the process that follows this turn's request. A single node starts again.
    pub(super) async fn kill_proxy(&mut self, turn: usize) -> anyhow::Result<()> {
        match (&mut self.front, &mut self.nodes) {
            (Front::Edge(edge), _) => edge.process.kill()?,
            (Front::Envoy(_), _) if self.kind == Kind::Envoy => self.models.envoy = None,
            (_, Nodes::Cluster(cluster)) => cluster.kill(NAMES[turn % NAMES.len()])?,
            (_, Nodes::Single(node)) => {
                node.kill()?;
                node.start_again().await?;
            }
        }
        Ok(())
    }

    pub(super) fn write_node_files(&self) -> anyhow::Result<()> {
        let files: Vec<PathBuf> = match &self.nodes {
            Nodes::Single(node) => vec![node.config_file()],
            Nodes::Cluster(cluster) => NAMES.map(|name| cluster.config_file(name)).into(),
        };
        files.iter().try_for_each(|file| replace_sections(file, &render(&self.config)))
    }

    pub(super) fn write_front_file(&self) -> anyhow::Result<()> {
        let name = match self.front {
            Front::Edge(_) => "edge.yaml",
            Front::Agent(_) => "agent.yaml",
            Front::None | Front::Envoy(_) => return Ok(()),
        };
        replace_sections(&self.dir.path().join(name), &self.front_sections())
    }
}

impl Nodes {
    async fn start(kind: Kind, sections: &str) -> anyhow::Result<Self> {
        if matches!(kind, Kind::Node | Kind::Envoy | Kind::ExtProc | Kind::Api) {
            let builder = Tollgate::builder().node("data_dir: data").edge(EDGE_KEYS);
            let builder = builder.decide(PERMISSIONS).http(PERMISSIONS).sections(sections);
            return Ok(Self::Single(Box::new(builder.start().await?)));
        }
        let permissions = &format!(", {PERMISSIONS}");
        let options = ClusterOptions {
            keys: CLUSTER_KEYS,
            limits: crate::cluster::LIMITS,
            sections,
            listeners: &format!("  edge: {{address: '127.0.0.1:0', {EDGE_KEYS}}}\n"),
            decide_keys: permissions,
            http_keys: permissions,
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start_with_options(options).await?;
        wait_level(&cluster, NEW).await?;
        Ok(Self::Cluster(Box::new(cluster)))
    }

    fn addresses(&self) -> Vec<Addresses> {
        match self {
            Self::Single(node) => vec![Addresses {
                decide: node.decide_addr(),
                http: node.http_addr(),
                admin: node.admin_addr(),
            }],
            Self::Cluster(cluster) => cluster.nodes().iter().map(Node::addresses).collect(),
        }
    }

    fn grpc_addresses(&self) -> Vec<SocketAddr> {
        self.addresses().iter().map(|node| node.decide).collect()
    }
}

/// Envoy reports a connection's address, so scenarios set theirs by the PROXY protocol.
async fn start_envoy(kind: Kind, node: SocketAddr, upstream: SocketAddr) -> anyhow::Result<Envoy> {
    let binary = binary_or_skip("matrix")?.context("no Envoy")?;
    let mut bootstrap = if kind == Kind::ExtProc {
        Recipe::new(&[node], upstream)?.0
    } else {
        let with_request_body =
            Some(json!({"max_request_bytes": 128 << 10, "pack_as_bytes": true}));
        let filter = ExtAuthz { with_request_body, ..ExtAuthz::default() };
        Bootstrap::new(node, upstream, "none").with_timeout(TIMEOUT).ext_authz(filter).json()
    };
    let filter =
        "type.googleapis.com/envoy.extensions.filters.listener.proxy_protocol.v3.ProxyProtocol";
    bootstrap["static_resources"]["listeners"][0]["listener_filters"] =
        json!([{"name": "proxy_protocol", "typed_config": {"@type": filter}}]);
    Envoy::start_text(&binary, &bootstrap.to_string(), &[]).await
}

/// The shared sections as text. By default, a route is public and forwards the path `/ID`.
fn render(config: &Value) -> String {
    let mut routes = Vec::new();
    for (id, own) in config["routes"].as_object().into_iter().flatten() {
        let path = format!("/{id}");
        let mut route = json!({"id": id, "match": {"path": path}, "auth": "none"});
        let answers = ["show_quotas", "compose", "direct_response", "redirect"];
        if answers.iter().all(|key| own.get(key).is_none()) {
            route["upstream"] = "origin".into();
        }
        merge(&mut route, own);
        routes.push(route);
    }
    let mut config = config.clone();
    config["routes"] = routes.into();
    for key in ["path_suffixes", "form_methods"] {
        let value = &mut config["authorization"][key];
        if value.is_null() {
            *value = false.into();
        }
    }
    let sections = config.as_object().into_iter().flatten();
    let lines: Vec<_> = sections.map(|(name, section)| format!("{name}: {section}\n")).collect();
    format!("{MARKER}{}", lines.concat())
}

fn replace_sections(file: &Path, sections: &str) -> anyhow::Result<()> {
    let text = fs::read_to_string(file)?;
    let (own, _) = text.split_once(MARKER).context("no marker")?;
    let temporary = file.with_extension("new");
    fs::write(&temporary, format!("{own}{sections}"))?;
    Ok(fs::rename(temporary, file)?)
}
