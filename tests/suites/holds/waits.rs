//! Requests wait for slots on every way in, in order, while another member frees them.

use std::net::SocketAddr;

use anyhow::ensure;
use tokio::net::TcpStream;
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::envoy::{Envoy, binary_or_skip};
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::ext_proc::Recipe;
use super::model::Model;
use super::proxies::recipe;
use super::{STREAM, TIMEOUT, open, read_until, remaining, send, status, wait_remaining};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

fn sections(model: SocketAddr) -> String {
    format!(
        "limits:
  calls: {{limit: 1000, window: 365d}}
  slots: {{concurrent: 1, wait: 30s}}
routes: [{{id: work, auth: none, limits: [calls, slots], upstream: model}}]
upstreams:
  model: {{endpoints: ['{model}']}}
"
    )
}

async fn wait_waiters(admin: SocketAddr, count: u64) -> anyhow::Result<()> {
    wait::until(&format!("{count} waiters"), TIMEOUT, async || {
        let metrics = http::get(admin, "/metrics", &[]).await;
        match metrics.map(|it| it.metric("tollgate_slot_waiters")) {
            Ok(Some(found)) if found == count => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

struct Members {
    model: Model,
    cluster: Cluster,
}

impl Members {
    async fn start() -> anyhow::Result<Self> {
        let model = Model::start().await?;
        let cluster = Cluster::start_with_options(ClusterOptions {
            limits: LIMITS,
            sections: &sections(model.address),
            listeners: "  edge: {address: '127.0.0.1:0'}\n",
            decide_keys: ", permissions: [agent]",
            ..ClusterOptions::default()
        })
        .await?;
        wait_level(&cluster, NEW).await?;
        Ok(Self { model, cluster })
    }

    /// Three requests queue at `proxy`, in the process with this admin listener. The first leaves.
    async fn expect_turns(&self, proxy: SocketAddr, admin: SocketAddr) -> anyhow::Result<()> {
        let other = &self.cluster.nodes()[2];
        let node = other.addresses().http;
        let before = remaining(node, "calls").await?;
        let (code, _running) = open(other.edge_addr()?, "/").await?;
        ensure!(code == 200, "{code}");
        let mut waiters: Vec<TcpStream> = Vec::new();
        for count in 1..=3 {
            waiters.push(send(proxy, "/", "wait").await?);
            wait_waiters(admin, count).await?;
        }
        waiters.remove(0);
        for (waiter, count) in waiters.iter_mut().zip([2, 1]) {
            wait_waiters(admin, count).await?;
            self.model.finish();
            ensure!(status(waiter).await? == 200);
            ensure!(self.model.seen.lock().last_body == STREAM.as_bytes());
        }
        self.model.finish();
        for _ in 0..20 {
            let mut next = send(proxy, "/", "json").await?;
            ensure!(status(&mut next).await? == 200);
            read_until(&mut next, None).await?;
        }
        wait_remaining(node, "slots", 1, TIMEOUT).await?;
        ensure!(before - remaining(node, "calls").await? == 23);
        ensure!(self.model.seen.lock().peak == 1);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_take_turns_at_edges() -> anyhow::Result<()> {
    let members = Members::start().await?;
    let (member, sections) = (&members.cluster.nodes()[0], sections(members.model.address));
    let (node, dir) = (member.addresses(), tempfile::tempdir()?);
    members.expect_turns(member.edge_addr()?, node.admin).await?;
    let agent = Agent::start(dir.path(), "x", &[node.decide], "", &sections).await?;
    let of_agent = (agent.address("decide")?, agent.address("admin")?);
    for (decider, admin) in [(node.decide, node.admin), of_agent] {
        let dir = config_dir_with(decider, &sections)?;
        let edge = StandaloneEdge::start(&dir, &[]).await?;
        members.expect_turns(edge.address, admin).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_take_turns_behind_envoy() -> anyhow::Result<()> {
    let Some(binary) = binary_or_skip("holds::waits::requests_take_turns_behind_envoy")? else {
        return Ok(());
    };
    let members = Members::start().await?;
    let (node, model) = (members.cluster.nodes()[0].addresses(), members.model.address);
    let ext_proc = Recipe::new(&[node.decide], model)?.start().await?;
    members.expect_turns(ext_proc.address(), node.admin).await?;
    let text = recipe(node.decide, model).replace("key: authorization", "key: unused");
    let ext_authz = Envoy::start_text(&binary, &text, &[]).await?;
    members.expect_turns(ext_authz.address(), node.admin).await
}

#[tokio::test]
async fn no_waiter_outlasts_caller_or_node() -> anyhow::Result<()> {
    let model = Model::start().await?;
    let node = Tollgate::builder().node("drain_timeout: 2s").http("permissions: [authorize]");
    let mut node = node.edge("").sections(&sections(model.address)).start().await?;
    let reserve = r#"{"subject": {"limit": {"name": "slots"}}, "hold_for_seconds": 300}"#;
    ensure!(http::post(node.http_addr(), "/v1/reserve", &[], reserve).await?.status == 200);
    let numbered = r#", "attempt": {"session": "0123456789abcdef", "sequence": 1, "oldest": 1}"#;
    for (headers, more) in [(&[("tollgate-timeout-ms", "200")][..], ""), (&[], numbered)] {
        let body = format!(r#"{{"route": "work", "can_hold": true{more}}}"#);
        let call = http::post(node.http_addr(), "/v1/authorize", headers, body);
        let response = tokio::time::timeout(TIMEOUT, call).await??;
        let decision: serde_json::Value = serde_json::from_slice(&response.body)?;
        ensure!(decision["response"]["status"] == 429, "{decision}");
    }
    let denied = r#"tollgate_slot_waits_total{name="slots",result="denied"} 2"#;
    http::wait_metric(node.admin_addr(), denied, TIMEOUT).await?;
    let mut waiter = send(node.edge_addr()?, "/", "json").await?;
    wait_waiters(node.admin_addr(), 1).await?;
    node.stop().await?;
    ensure!(status(&mut waiter).await? == 429);
    Ok(())
}

#[tokio::test]
async fn blocked_waiter_is_never_forwarded() -> anyhow::Result<()> {
    let model = Model::start().await?;
    let node = Tollgate::builder().node("data_dir: data").edge("");
    let node = node.sections(&sections(model.address)).start().await?;
    let (_, _running) = open(node.edge_addr()?, "/").await?;
    let mut waiter = send(node.edge_addr()?, "/", "json").await?;
    wait_waiters(node.admin_addr(), 1).await?;
    node.run_json(&["blocks", "create", "--ip", "127.0.0.1", "--reason", "test"])?;
    model.finish();
    ensure!(status(&mut waiter).await? == 403);
    ensure!(remaining(node.http_addr(), "calls").await? == 999);
    Ok(())
}
