//! The edge ends the open requests of a caller whose access is withdrawn, and no others.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context as _, ensure};
use http_body_util::{BodyExt as _, Empty};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tollgate_tests::agent::Agent;
use tollgate_tests::issuer::{self, AUDIENCE, ISSUER, Issuer};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::oidc_provider::{NOWHERE, OidcProvider, SECRET};
use super::stream_fixture::{StreamUpstream, TIMEOUT, connect_http2};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};
use crate::listeners::closed::create_token;

/// A request's route and kind, the command that ends it, and the logged reason. `NAME` is the key's
/// client and the token's user and ID.
const CASES: [[&str; 3]; 15] = [
    ["keys/socket", "keys revoke ID --yes", "revoked_key"],
    ["keys/events", "keys delete ID --yes", "unknown_key"],
    ["keys/flood", "keys rotate ID --overlap 0s", "unknown_key"],
    ["keys/upload", "keys suspend ID --yes", "suspended_key"],
    ["keys/early", "keys update ID --expires 1s", "expired_key"],
    ["keys/poll", "clients suspend NAME", "client_suspended"],
    ["both/socket", "blocks create --reason x --client NAME", "blocked"],
    ["both/events", "keys revoke ID --yes", "revoked_key"],
    ["users/events", "blocks create --reason x --user NAME --issuer ISSUER", "blocked"],
    ["users/socket", "revocations create --issuer ISSUER --token NAME", "revoked"],
    ["open/socket", "blocks create --reason x --ip ADDRESS", "blocked"],
    ["keys/socket", "keys rotate ID --overlap 1h", ""],
    ["keys/events", "keys update ID --allow-from 192.0.2.0/24", "key_network"],
    ["both/events", "keys update ID --allow-from ADDRESS", ""],
    ["staff/events", "keys update ID --role user", "policy"],
];

struct Fixture {
    node: Tollgate,
    upstream: StreamUpstream,
    issuer: Issuer,
    sections: String,
}

impl Fixture {
    async fn start() -> anyhow::Result<Self> {
        Self::start_with("permissions: [agent]").await
    }

    async fn start_with(grpc: &str) -> anyhow::Result<Self> {
        let issuer = Issuer::new("k1")?;
        let upstream = StreamUpstream::start().await?;
        let forward = "upstream: {service: api, timeout: off}";
        let sections = format!(
            "providers:
  keys: {{api_key: {{}}}}
  users: {{jwt: {{issuer: '{ISSUER}', audiences: [{AUDIENCE}], leeway: 0s, keys: {{file: keys.json}},
    claims: {{client_prefix: ''}}}}}}
requirements: {{both: {{all: [users, keys]}}}}
limits:
  plan: {{by: [client], limit: 4, window: 365d}}
  slots: {{by: [client], concurrent: 4}}
authorization: {{path_suffixes: false}}
routes:
  - {{id: keys, match: {{path: /keys/*}}, auth: keys, limits: [plan, slots], {forward}}}
  - {{id: both, match: {{path: /both/*}}, auth: both, {forward}}}
  - {{id: users, match: {{path: /users/*}}, auth: users, {forward}}}
  - {{id: brief, match: {{path: /brief/*}}, auth: users, close_on_token_expiry: true, {forward}}}
  - {{id: lasting, match: {{path: /lasting/*}}, auth: users, close_on_token_expiry: false, {forward}}}
  - {{id: staff, match: {{path: /staff/*}}, auth: keys, allow: \"'admin' in identity.roles\", {forward}}}
  - {{id: open, auth: none, {forward}}}
upstreams:
  api: {{endpoints: ['{}']}}
",
            upstream.address
        );
        let node = Tollgate::builder().file("keys.json", &issuer.keys()?.to_string());
        let node = node.node("data_dir: data").decide(grpc).sections(&sections);
        let node = node.edge("access_log: access.log").start().await?;
        Ok(Self { node, upstream, issuer, sections })
    }

    async fn edge(&self, decider: SocketAddr) -> anyhow::Result<(StandaloneEdge, TempDir)> {
        let dir = config_dir_with(decider, &self.sections)?;
        fs::copy(self.node.dir().join("keys.json"), dir.path().join("keys.json"))?;
        Ok((StandaloneEdge::start(&dir, &[]).await?, dir))
    }

    fn run(&self, command: &str) -> anyhow::Result<Value> {
        self.node.run_json(&command.replace("ISSUER", ISSUER).split(' ').collect::<Vec<_>>())
    }

    fn key(&self, client: &str) -> anyhow::Result<String> {
        let created = self.run(&format!("keys create --client {client} --role admin"))?;
        Ok(created["key"].as_str().context("no key")?.to_owned())
    }

    async fn open(&self, edge: SocketAddr, path: &str, lines: &str) -> anyhow::Result<TcpStream> {
        self.upstream.open(Ipv4Addr::LOCALHOST, edge, path, lines).await
    }

    async fn wait_logged(&self, path: &str, reason: &str) -> anyhow::Result<()> {
        wait::until(&format!("{reason} for {path}"), TIMEOUT, async || {
            let log = fs::read_to_string(self.node.dir().join("access.log")).unwrap_or_default();
            let mut lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let is_logged = lines.any(|it| {
                it["path"] == path && it["reason"] == reason && it["upstream_error"].is_null()
            });
            if is_logged { Probe::Ready(()) } else { Probe::NotYet(log) }
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn withdrawals_end_streams_at_every_edge() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    let agent =
        Agent::start(it.node.dir(), "x", &[it.node.decide_addr()], "", &it.sections).await?;
    let (of_node, _dir) = it.edge(it.node.decide_addr()).await?;
    let (of_agent, _dir) = it.edge(agent.address("decide")?).await?;
    let edges = [it.node.edge_addr()?, of_node.address, of_agent.address];
    let mut streams = Vec::new();
    let mut kept = Vec::new();
    for (number, [request, command, reason]) in (1..).zip(CASES) {
        let name = format!("c{number}");
        let from = Ipv4Addr::new(127, 0, 1, number);
        it.run(&format!("clients create {name}"))?;
        let key = it.key(&name)?;
        let token = it.issuer.token(&name, &json!({"jti": name, "azp": "web"}))?;
        let lines = format!("x-api-key: {key}\r\nauthorization: Bearer {token}\r\n");
        for (index, edge) in edges.into_iter().enumerate() {
            let path = format!("/{request}/{name}/{index}");
            streams.push((it.upstream.open(from, edge, &path, &lines).await?, reason));
            kept.extend(reason.is_empty().then_some(path));
        }
        let command = command.replace("NAME", &name).replace("ADDRESS", &from.to_string());
        it.run(&command.replace("ID", key.rsplit('_').nth(1).context("no ID")?))?;
    }
    // The last to open, so that the kept streams have had a recheck when these have ended.
    let key = it.key("last")?;
    let mut responses = Vec::new();
    for (index, edge) in edges.into_iter().enumerate() {
        let mut sender = connect_http2(edge).await?;
        kept.push(format!("/open/events/h2/{index}"));
        for request in ["keys/flood", "open/events"] {
            let request = http::Request::get(format!("http://a/{request}/h2/{index}"));
            let request = request.header("x-api-key", &key).body(Empty::new())?;
            responses.push(sender.send_request(request).await?);
        }
    }
    it.run("blocks create --reason x --client last")?;
    it.upstream.wait_open(&kept).await?;
    for (stream, _) in streams.iter_mut().filter(|(_, reason)| !reason.is_empty()) {
        let _ = timeout(TIMEOUT, tokio::io::copy(stream, &mut tokio::io::sink())).await?;
    }
    for response in responses.iter_mut().step_by(2) {
        ensure!(timeout(TIMEOUT, response.body_mut().collect()).await?.is_err());
    }
    for (number, [request, _, reason]) in (1..).zip(CASES).filter(|(_, case)| !case[2].is_empty()) {
        it.wait_logged(&format!("/{request}/c{number}/0"), reason).await?;
    }
    wait::until("only the kept streams' slots", TIMEOUT, async || {
        match it.run("reservations list") {
            Ok(list) if list["reservations"].as_array().map(Vec::len) == Some(edges.len()) => {
                Probe::Ready(())
            }
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await?;
    // The rechecks have left the fourth hit of the kept client.
    let lines = format!("x-api-key: {}\r\n", it.key("c12")?);
    it.open(edges[0], "/keys/events/fourth", &lines).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_survive_outage_and_expiry() -> anyhow::Result<()> {
    let mut it = Fixture::start().await?;
    let (edge, _dir) = it.edge(it.node.decide_addr()).await?;
    let key = it.key("acme")?;
    let token = it.issuer.token("ann", &json!({"exp": issuer::now() + 5}))?;
    let lines = format!("x-api-key: {key}\r\nauthorization: Bearer {token}\r\n");
    let paths = ["/keys/socket", "/lasting/socket", "/users/socket"];
    let mut streams = Vec::new();
    for path in paths {
        streams.push(it.open(edge.address, path, &lines).await?);
    }
    it.node.kill()?;
    it.upstream.wait_open(&paths[..2]).await?;
    it.node.start_again().await?;
    it.run("revocations create --issuer ISSUER --user ann")?;
    it.upstream.wait_open(&paths[..1]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expiry_ends_streams_but_not_uploads() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    let token = it.issuer.token("ann", &json!({"exp": issuer::now() + 5}))?;
    let lines = format!("authorization: Bearer {token}\r\n");
    let edge = it.node.edge_addr()?;
    let paths = ["/users/upload", "/lasting/events", "/users/events", "/brief/upload"];
    let mut streams = Vec::new();
    for path in paths {
        streams.push(it.open(edge, path, &lines).await?);
    }
    it.wait_logged("/users/events", "expired").await?;
    it.upstream.wait_open(&paths[..2]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_files_obey_the_newest_rules() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    let agent =
        Agent::start(it.node.dir(), "x", &[it.node.decide_addr()], "", &it.sections).await?;
    let (of_node, _dir) = it.edge(it.node.decide_addr()).await?;
    let (of_agent, _dir) = it.edge(agent.address("decide")?).await?;
    let edges = [it.node.edge_addr()?, of_node.address, of_agent.address];
    let token = format!("Bearer {}", it.issuer.token("ann", &json!({}))?);
    let lines = format!("authorization: {token}\r\n");
    let mut streams = Vec::new();
    for (index, edge) in edges.into_iter().enumerate() {
        for route in ["users", "brief"] {
            streams.push(it.open(edge, &format!("/{route}/events/{index}"), &lines).await?);
        }
    }
    // The provider and one route get new names, and the other route takes only API keys.
    let file = fs::read_to_string(it.node.config_file())?;
    let file = file.replace("/brief/*}, auth: users", "/brief/*}, auth: keys");
    it.node.replace_config(&file.replace("users", "people").replace("/people/", "/users/"))?;
    it.upstream.wait_open(&["/users/events/0", "/users/events/1", "/users/events/2"]).await?;
    for edge in edges {
        for (path, expected) in [("/users/early", 202), ("/brief/early", 401)] {
            let headers = [("authorization", &*token)];
            let status = tollgate_tests::http::get(edge, path, &headers).await?.status;
            ensure!(status == expected, "{path} at {edge}: {status}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closed_node_ends_streams_too() -> anyhow::Result<()> {
    let it = Fixture::start_with("anonymous: false").await?;
    let token = create_token(&it.node, "caller --permission edge")?;
    let dir = config_dir_with(it.node.decide_addr(), &it.sections)?;
    fs::copy(it.node.dir().join("keys.json"), dir.path().join("keys.json"))?;
    fs::write(dir.path().join("token"), &token.text)?;
    let file = dir.path().join("edge.yaml");
    let keys = "decision_token: '${file:token}', decision_service";
    fs::write(&file, fs::read_to_string(&file)?.replace("decision_service", keys))?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    let mut streams = Vec::new();
    for client in ["kept", "blocked"] {
        let lines = format!("x-api-key: {}\r\n", it.key(client)?);
        streams.push(it.open(edge.address, &format!("/keys/socket/{client}"), &lines).await?);
    }
    it.run("blocks create --reason x --client blocked")?;
    it.upstream.wait_open(&["/keys/socket/kept"]).await?;
    token.revoke(&it.node)?;
    it.upstream.wait_open(&[""; 0]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask interop` runs it"]
async fn revocation_at_the_issuer_ends_streams() -> anyhow::Result<()> {
    let name = "auth::open_streams::revocation_at_the_issuer_ends_streams";
    let Some(issuer) = OidcProvider::or_skip(name, NOWHERE).await? else { return Ok(()) };
    let upstream = StreamUpstream::start().await?;
    let sections = format!(
        "providers: {{first: {{{}}}}}
routes: [{{id: api, auth: first, upstream: {{service: api, timeout: off}}}}]
upstreams:
  api: {{endpoints: ['{}']}}
",
        issuer.introspection("audiences: ['https://api.example'], cache: 0s"),
        upstream.address
    );
    let node = Tollgate::builder().file("idp.secret", SECRET).edge("");
    let node = node.sections(&sections).start().await?;
    let dir = config_dir_with(node.decide_addr(), &sections)?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    let mut streams = Vec::new();
    for (index, edge) in [node.edge_addr()?, standalone.address].into_iter().enumerate() {
        for fate in ["kept", "revoked"] {
            let token = issuer.client_token("https://api.example").await?;
            let lines = format!("authorization: Bearer {token}\r\n");
            let path = format!("/{fate}/socket/{index}");
            streams.push(upstream.open(Ipv4Addr::LOCALHOST, edge, &path, &lines).await?);
            if fate == "revoked" {
                issuer.post("/token/revocation", format!("token={token}")).await?;
            }
        }
    }
    node.replace_config(&fs::read_to_string(node.config_file())?.replace("first", "renamed"))?;
    upstream.wait_open(&["/kept/socket/0", "/kept/socket/1"]).await
}
