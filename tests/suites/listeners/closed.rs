//! Listeners with `anonymous: false`, and Tollgate's own callers of them.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use ::http::Method;
use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use prost::Message as _;
use tollgate_client::{Check, Decide as _, Transport};
use tollgate_tests::agent::Agent;
use tollgate_tests::certificates::TestCa;
use tollgate_tests::cluster::{Cluster, ClusterOptions, SECRET};
use tollgate_tests::raw_grpc::{RawGrpc, framed};
use tollgate_tests::tollgate::{Builder, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{http, rls};
use tonic::Code;

use crate::client::lease_fixture::builder;
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const LIMITS: &str = "limits: {plan: {limit: 100, window: 365d}}\n";
const CHECK: &str = r#"{"subject": {"limit": {"name": "plan"}}}"#;
const RATE_LIMIT: &str = "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";

/// Shorter than a hold's term, so that expiry cannot hide a refused settlement.
const TIMEOUT: Duration = Duration::from_secs(18);

pub(crate) struct Token {
    pub(crate) text: String,
}

impl Token {
    pub(crate) fn revoke(&self, node: &Tollgate) -> anyhow::Result<()> {
        let id = self.text.split('_').nth(1).context("no ID")?;
        node.run_json(&["admin", "token", "revoke", id, "--yes"]).map(drop)
    }
}

/// `role` may be followed by further arguments.
pub(crate) fn create_token(node: &Tollgate, role: &str) -> anyhow::Result<Token> {
    let command = format!("admin token create --name test --role {role}");
    let created = node.run_json(&Vec::from_iter(command.split(' ')))?;
    Ok(Token { text: created["token"].as_str().context("no token")?.to_owned() })
}

/// An agent whose token may also refund.
pub(crate) async fn start_agent(node: &Tollgate, sections: &str) -> anyhow::Result<Agent> {
    let token = create_token(node, "caller --permission agent --permission refund")?;
    fs::write(node.dir().join("agent.token"), token.text)?;
    let keys = ", token: '${file:agent.token}'";
    Agent::start(node.dir(), "agent", &[node.decide_addr()], keys, sections).await
}

fn closed(sections: &str, keys: &str) -> Builder {
    let keys = format!("anonymous: false{keys}");
    Tollgate::builder().sections(sections).decide(&keys).http(&keys)
}

#[tokio::test]
async fn every_service_needs_a_callers_token() -> anyhow::Result<()> {
    let node = closed(LIMITS, ", permissions: [agent, edge, lease]").start().await?;
    let mut grpc = RawGrpc::connect(node.decide_addr()).await?;
    ensure!(grpc.call("/grpc.health.v1.Health/Check", &[]).await?.code == Code::Ok);
    ensure!(node.http_get("/healthcheck").await?.status == 200);
    let warnings = || anyhow::Ok(node.run_json(&["status"])?["config"]["warnings"].to_string());
    ensure!(!warnings()?.contains("refused"));

    let viewer = format!("Bearer {}", create_token(&node, "viewer")?.text);
    for (headers, code, status) in [
        (&[][..], Code::Unauthenticated, 401),
        (&[("authorization", "Bearer wrong")], Code::Unauthenticated, 401),
        (&[("x-tollgate-token", "")], Code::Unauthenticated, 401),
        (&[("authorization", &*viewer)], Code::PermissionDenied, 403),
    ] {
        for method in [
            "/tollgate.v1.Decisions/Commit",
            "/tollgate.v1.Decisions/CheckStream",
            "/tollgate.v1.Leases/Renew",
            "/tollgate.agent.v1.Agents/Decide",
            "/tollgate.edge.v1.Edges/Attach",
            "/tollgate.edge.v1.Checks/Exchange",
            "/tollgate.edge.v1.Holds/Update",
            "/any.other.Service/Call",
        ] {
            let mut call = grpc.open_with(method, headers)?;
            call.send(framed(&[])).await?;
            ensure!(call.finish().await?.code == code, "{method} {headers:?}");
        }
        let mut call = grpc.open_with(RATE_LIMIT, headers)?;
        call.send(framed(&[])).await?;
        ensure!(call.finish().await?.is_undecided_denial(), "{headers:?}");
        for path in ["/json", "/v1/check", "/v1/peek", "/v1/reserve", "/v1/commit"] {
            let response = http::post(node.http_addr(), path, headers, CHECK).await?;
            ensure!(response.status == status, "{path}: {response:?}");
        }
    }
    ensure!(warnings()?.contains("refused"));
    node.wait_events("auth_failed", 1).await?;

    let caller = format!("Bearer {}", create_token(&node, "caller")?.text);
    let headers = [("authorization", &*caller)];
    let response = http::post(node.http_addr(), "/v1/check", &headers, CHECK).await?;
    ensure!(response.text().contains(r#""remaining":99"#), "{response:?}");
    // There, the header is the end user's.
    ensure!(http::get(node.http_addr(), "/auth/forward", &headers).await?.status == 503);
    Ok(())
}

#[tokio::test]
async fn revocation_reaches_open_streams() -> anyhow::Result<()> {
    let node = closed(LIMITS, "").start().await?;
    for transport in [Transport::Calls, Transport::Stream] {
        let token = create_token(&node, "caller")?;
        let client = builder(&[node.decide_addr()]).transport(transport);
        let client = client.token(&token.text).build()?;
        let check = Check::limit("plan");
        client.reserve(&check).await?.commit(1).await?;
        ensure!(client.check(&check).await?.allowed());
        token.revoke(&node)?;
        for _ in 0..2 {
            let error = client.check(&check).await.err().context("the token still works")?;
            ensure!(error.word() == "unauthenticated" && !error.is_outage(), "{error:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn certificate_replaces_the_token() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let (server, client) = (ca.issue("localhost")?, ca.issue("proxy")?);
    let tls = "tls: {cert: cert, key: key, client_ca: ca}";
    let node = Tollgate::builder().sections(LIMITS).decide(tls).http(tls);
    let node = node.file("cert", &server.cert).file("key", &server.key).file("ca", &ca.pem());
    let node = node.start().await?;
    let message = rls::request("any", &[("a", "b")]).encode_to_vec();
    for (client, status) in [(Some(&client), 200), (None, 401)] {
        let stream = ca.connect_as(node.decide_addr(), "localhost", client, &[b"h2"]).await?;
        let mut grpc = RawGrpc::from_stream(stream, node.decide_addr()).await?;
        let response = grpc.call(RATE_LIMIT, &message).await?;
        ensure!(response.code == Code::Ok && response.is_undecided_denial() == client.is_none());
        let at = node.http_addr();
        let stream = ca.connect_as(at, "localhost", client, &[]).await?;
        let response = http::send_over(stream, at, Method::POST, "/v1/check", &[], CHECK.into());
        ensure!(response.await?.status == status);
    }
    Ok(())
}

#[tokio::test]
async fn agent_lends_admission_but_no_permission() -> anyhow::Result<()> {
    let node = closed(LIMITS, "").start().await?;
    let agent = start_agent(&node, LIMITS).await?;
    let client = builder(&[agent.address("decide")?]).build()?;
    let check = Check::limit("plan");
    ensure!(client.check(&check).await?.allowed());
    client.reserve(&check).await?.commit(1).await?;
    ensure!(client.refund(&check).await.is_err_and(|error| error.word() == "unauthenticated"));
    Ok(())
}

fn edge_sections(upstream: SocketAddr) -> String {
    format!(
        "limits: {{slots: {{by: [ip], concurrent: 1}}}}
routes:
  - {{id: held, match: {{path: /held}}, auth: none, limits: [slots], upstream: shop}}
  - {{id: open, match: {{path: /open}}, auth: none, on_unavailable: allow, upstream: shop}}
upstreams:
  shop: {{endpoints: ['{upstream}']}}
"
    )
}

/// Concurrent requests open a stream, and the one slot is free again only after a settlement.
async fn expect_served(edge: SocketAddr) -> anyhow::Result<()> {
    for _ in 0..2 {
        let responses = try_join_all((0..8).map(|_| http::get(edge, "/open", &[]))).await?;
        ensure!(responses.iter().all(|response| response.status == 200), "{responses:?}");
        wait::until("a free slot", TIMEOUT, async || match http::get(edge, "/held", &[]).await {
            Ok(response) if response.status == 200 => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
async fn edge_works_until_its_revocation() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let sections = edge_sections(upstream.address());
    let node = closed(&sections, "").start().await?;
    let token = create_token(&node, "caller --permission edge")?;
    let dir = config_dir_with(node.decide_addr(), &sections)?;
    fs::write(dir.path().join("token"), &token.text)?;
    let file = dir.path().join("edge.yaml");
    let keys = "decision_token: '${file:token}', decision_service";
    fs::write(&file, fs::read_to_string(&file)?.replace("decision_service", keys))?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    expect_served(edge.address).await?;
    ensure!(!format!("{:?}", upstream.take_last()?).contains(&token.text));
    token.revoke(&node)?;
    ensure!(http::get(edge.address, "/open", &[]).await?.status == 503);
    Ok(())
}

#[tokio::test]
async fn cluster_secret_admits_an_edge() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let sections = edge_sections(upstream.address());
    let options = ClusterOptions {
        limits: crate::cluster::LIMITS,
        sections: &sections,
        decide_keys: ", anonymous: false",
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with_options(options).await?;
    let node = &cluster.nodes()[0];
    let own = "cluster: {secret: '${file:secret}', members: {a: {address: '127.0.0.1:1'}, \
               b: {address: '127.0.0.1:2'}, c: {address: '127.0.0.1:3'}}}";
    for secret in [SECRET, "the secret of some other cluster of nodes"] {
        let dir = config_dir_with(node.addresses().decide, &format!("{own}\n{sections}"))?;
        fs::write(dir.path().join("secret"), secret)?;
        let edge = StandaloneEdge::start(&dir, &[]).await?;
        if secret == SECRET {
            expect_served(edge.address).await?;
            let status = node.run_json(&["status"])?;
            ensure!(!status["config"]["warnings"].to_string().contains("refused"), "{status}");
        } else {
            ensure!(http::get(edge.address, "/open", &[]).await?.status == 503);
        }
    }
    Ok(())
}
