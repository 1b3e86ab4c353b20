//! Agents, standalone edges and the client choose among near, distant and draining nodes.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;
use tempfile::TempDir;
use tollgate_client::{Check, Client, Decide as _};
use tollgate_tests::agent::Agent;
use tollgate_tests::process::Signal;
use tollgate_tests::slow_link::SlowLink;
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, http};

use crate::client::lease_fixture::{TIMEOUT, builder, open_cluster};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

/// The nodes are no cluster and have different limits, so a response shows which one decided.
const NEAR: u64 = 1_000_000;
const FAR: u64 = 2_000_000;

fn check() -> Check {
    Check::limit("plan").value("ip", "192.0.2.1")
}

/// The upstream that all processes of a test name.
struct Fixture(Upstream);

impl Fixture {
    async fn start() -> anyhow::Result<Self> {
        Ok(Self(Upstream::start().await?))
    }

    /// The rollout makes an edge open its control stream.
    fn sections(&self, limit: u64) -> String {
        let upstream = self.0.address();
        format!(
            "limits: {{plan: {{by: [ip], limit: {limit}, window: 365d}}}}
routes: [{{id: all, auth: none, limits: [plan], upstream: {{service: old}}}}]
rollouts: {{next: {{routes: [all], from: old, to: new}}}}
upstreams:
  old: {{endpoints: ['{upstream}']}}
  new: {{endpoints: ['{upstream}']}}
"
        )
    }

    async fn node(&self, limit: u64, keys: &str) -> anyhow::Result<Tollgate> {
        let node = Tollgate::builder().decide(&format!("permissions: [agent, edge]{keys}"));
        node.shutdown_delay("10m").sections(&self.sections(limit)).start().await
    }

    async fn callers(
        &self,
        nodes: &[SocketAddr],
        agent_keys: &str,
        edge_keys: &str,
    ) -> anyhow::Result<Callers> {
        let sections = self.sections(1);
        let dir = config_dir_with(nodes[0], &sections)?;
        let (file, all) = (dir.path().join("edge.yaml"), nodes.iter().map(ToString::to_string));
        let (first, all) =
            (format!("[\"{}\"]", nodes[0]), format!("{:?}{edge_keys}", Vec::from_iter(all)));
        fs::write(&file, fs::read_to_string(&file)?.replace(&first, &all))?;
        let agent = Agent::start(dir.path(), "x", nodes, agent_keys, &sections);
        let (agent, edge) = tokio::try_join!(agent, StandaloneEdge::start(&dir, &[]))?;
        // Without retries, which would hide the agent's failures.
        let through_agent = builder(&[agent.address("decide")?]).attempts_max(1).build()?;
        Ok(Callers { client: builder(nodes).build()?, through_agent, agent, edge, dir })
    }
}

/// One caller of each kind.
struct Callers {
    client: Client,
    through_agent: Client,
    agent: Agent,
    edge: StandaloneEdge,
    dir: TempDir,
}

impl Callers {
    /// Makes a call with each caller, and returns the limits of the nodes that decided.
    async fn call(&self) -> anyhow::Result<[u64; 3]> {
        let check = check();
        let request = http::get(self.edge.address, "/", &[]);
        let (client, agent, edge) =
            tokio::join!(self.client.check(&check), self.through_agent.check(&check), request);
        let edge = edge?;
        ensure!(edge.status == 200, "{edge:?}");
        let edge = edge.header("x-ratelimit-remaining").and_then(|text| text.parse().ok());
        let remaining = [client?.remaining(), agent?.remaining(), edge];
        Ok(remaining.map(|left| left.unwrap_or(0).next_multiple_of(NEAR)))
    }

    /// Calls until only the node with this limit decides. No call may fail meanwhile.
    async fn wait_for_node(&self, limit: u64) -> anyhow::Result<()> {
        let mut streak = 0;
        wait::until("calls at one node", TIMEOUT, async || match self.call().await {
            Ok(limits) => {
                streak = if limits == [limit; 3] { streak + 1 } else { 0 };
                if streak == 6 { Probe::Ready(()) } else { Probe::NotYet(format!("{limits:?}")) }
            }
            Err(error) => Probe::Never(format!("{error:#}")),
        })
        .await
    }

    fn agent_status(&self) -> anyhow::Result<Value> {
        self.agent.run_json(&["status"])
    }

    fn edge_status(&self) -> anyhow::Result<Value> {
        let socket = self.dir.path().join("admin.sock");
        binary::run_json(binary::command()?.env(ADMIN_SOCKET_VARIABLE, socket), &["status"])
    }
}

/// Waits until one field of a status contains `text`.
async fn wait_status(
    status: impl Fn() -> anyhow::Result<Value>,
    pointer: &str,
    text: &str,
) -> anyhow::Result<()> {
    wait::until(text, TIMEOUT, async || match status() {
        Ok(status) if status.pointer(pointer).is_some_and(|it| it.to_string().contains(text)) => {
            Probe::Ready(())
        }
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_follow_nearest_serving_node() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    let (mut near, far) = tokio::try_join!(fixture.node(NEAR, ""), fixture.node(FAR, ""))?;
    let link = SlowLink::start(far.decide_addr(), Duration::from_millis(60)).await?;
    let callers = fixture.callers(&[link.address, near.decide_addr()], "", "").await?;
    callers.wait_for_node(NEAR).await?;

    near.process().signal(Signal::Terminate)?;
    callers.wait_for_node(FAR).await?;
    wait_status(|| far.run_json(&["status"]), "/edges", "name").await?;
    wait_status(|| callers.agent_status(), "/nodes/1/state", "not_serving").await?;
    wait_status(|| callers.edge_status(), "/nodes/1/in_use", "false").await?;

    near.kill()?;
    near.start_again().await?;
    callers.wait_for_node(NEAR).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn distant_callers_report_short_settings() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    let node = fixture.node(FAR, "").await?;
    // Longer than the timeouts of polls and health checks on a fast network.
    let link = SlowLink::start(node.decide_addr(), Duration::from_millis(550)).await?;
    let callers =
        fixture.callers(&[link.address], ", max_staleness: 1s", ", connect_timeout: 500ms").await?;
    ensure!(callers.call().await? == [FAR; 3]);
    http::wait_metric(callers.agent.address("admin")?, "tollgate_agent_connected 1", TIMEOUT)
        .await?;
    wait_status(|| callers.edge_status(), "/troubles", "upstreams.nodes.connect_timeout").await?;
    wait_status(|| callers.agent_status(), "/troubles", "agent.max_staleness").await?;
    ensure!(callers.agent_status()?["nodes"][0]["round_trip_seconds"].is_f64());
    let hurried = check().timeout(Duration::from_millis(500));
    ensure!(callers.through_agent.check(&hurried).await.is_err());
    wait_status(|| callers.agent_status(), "/troubles", "on_unavailable").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agent_resends_only_unprocessed_calls() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    let node = fixture.node(NEAR, ", max_connection_age: 50ms").await?;
    let agent =
        Agent::start(node.dir(), "x", &[node.decide_addr()], "", &fixture.sections(1)).await?;
    let client = builder(&[agent.address("decide")?]).attempts_max(1).build()?;
    let mut callers = tokio::task::JoinSet::new();
    for client in vec![client.clone(); 8] {
        callers.spawn(async move {
            for _ in 0..100 {
                ensure!(client.check(&check()).await?.allowed());
            }
            Ok(())
        });
    }
    callers.join_all().await.into_iter().collect::<anyhow::Result<()>>()?;
    ensure!(client.peek(&check().hits(0)).await?.remaining() == Some(NEAR - 800));
    Ok(())
}

/// The edge makes no call here, as if `on_unavailable` hid the member's failures.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_reports_being_cut_off() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    let (mut cluster, nodes) = open_cluster(&fixture.sections(1)).await?;
    let callers = fixture.callers(&nodes[..1], "", "").await?;
    wait_status(|| callers.edge_status(), "/nodes/0/state", "\"serving").await?;
    cluster.kill("b")?;
    cluster.kill("c")?;
    wait_status(|| callers.edge_status(), "/nodes/0/state", "failing").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_share_a_local_limit() -> anyhow::Result<()> {
    let sections = "limits: {plan: {by: [ip], limit: 12, window: 365d, on_unavailable: local}}\n";
    let mut node =
        Tollgate::builder().decide("permissions: [agent]").sections(sections).start().await?;
    let mut agents = Vec::new();
    for name in ["x", "y", "z"] {
        let agent = Agent::start(node.dir(), name, &[node.decide_addr()], "", sections).await?;
        http::wait_metric(agent.address("admin")?, "tollgate_agent_connected 1", TIMEOUT).await?;
        agents.push(agent);
    }
    node.kill()?;
    let client = builder(&[agents[2].address("decide")?]).build()?;
    for hit in 1..=5 {
        ensure!(client.check(&check()).await?.allowed() == (hit <= 4), "hit {hit}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_node_holds_no_request() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    let (mut near, far) = tokio::try_join!(fixture.node(NEAR, ""), fixture.node(FAR, ""))?;
    let link = SlowLink::start(far.decide_addr(), Duration::from_millis(60)).await?;
    // No attempt of the edge times out during the test.
    let callers =
        fixture.callers(&[link.address, near.decide_addr()], "", ", timeout: 10m").await?;
    wait_status(|| callers.edge_status(), "/nodes/0/state", "\"serving").await?;
    wait_status(|| callers.agent_status(), "/nodes/0/state", "\"serving").await?;
    callers.wait_for_node(NEAR).await?;
    near.process().signal(Signal::Stop)?;
    let check = check();
    let (edge, agent) = tokio::join!(
        http::get(callers.edge.address, "/", &[]),
        callers.through_agent.check(&check)
    );
    ensure!(edge?.status == 200 && agent?.allowed());
    Ok(())
}
