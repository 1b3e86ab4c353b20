//! A client's record applies on every way in, and backups carry it with its counters.

use std::net::SocketAddr;

use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::http::{HttpResponse, get};
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::{TIMEOUT, call, check, used, words};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const SECTIONS: &str = "limits:
  yearly: {by: [client], limit: 0, window: year, metered: true}
  tokens: {by: [client], limit: 0, window: never}
tiers: {pro: {yearly: 100000}}
routes:
  - {id: quotas, match: {path: /rate_limit}, auth: any, show_quotas: true}
  - {id: api, auth: any, limits: [yearly], direct_response: {body: ok}}
";

const KEYS: &str = "providers: {any: {api_key: {}}}\n";

const DURABLE: &str = "  data_dir: data\n  durability: os\n";

#[derive(Clone, Copy, Debug)]
enum Door {
    Edge(SocketAddr),
    ForwardAuth(SocketAddr),
    DecisionApi(SocketAddr),
}

impl Door {
    async fn request(self, key: &str) -> anyhow::Result<HttpResponse> {
        let headers = [
            ("x-api-key", key),
            ("x-forwarded-method", "GET"),
            ("x-forwarded-host", "shop"),
            ("x-forwarded-uri", "/"),
        ];
        match self {
            Self::Edge(address) => get(address, "/", &headers[..1]).await,
            Self::ForwardAuth(address) => get(address, "/auth/forward", &headers).await,
            Self::DecisionApi(address) => {
                call(address, "/v1/check", ["yearly", "acme"], 1, &[]).await
            }
        }
    }
}

/// Waits until every door answers with the first status, or the decision API with the second.
async fn wait_status(doors: &[Door], key: &str, statuses: [u16; 2]) -> anyhow::Result<()> {
    for door in doors {
        let status = statuses[usize::from(matches!(door, Door::DecisionApi(_)))];
        wait::until(&format!("{status} at {door:?}"), TIMEOUT, async || {
            match door.request(key).await {
                Ok(response) if response.status == status => Probe::Ready(()),
                other => Probe::NotYet(format!("{other:?}")),
            }
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_applies_on_every_way_in() -> anyhow::Result<()> {
    let sections = &format!("{KEYS}{SECTIONS}");
    let options = ClusterOptions {
        keys: DURABLE,
        limits: LIMITS,
        sections,
        listeners: "  edge: {address: '127.0.0.1:0'}\n",
        decide_keys: ", permissions: [agent]",
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with_options(options).await?;
    wait_level(&cluster, NEW).await?;
    let [a, b, c] = cluster.nodes() else { bail!("not three nodes") };
    let dir = config_dir_with(b.addresses().decide, &format!("{sections}upstreams:\n"))?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    let http = ", http: {address: '127.0.0.1:0', forward_auth: {proxies: [127.0.0.1]}}";
    let agent = Agent::start(dir.path(), "x", &[c.addresses().decide], http, sections).await?;
    let doors = &[
        Door::Edge(b.edge_addr()?),
        Door::Edge(edge.address),
        Door::ForwardAuth(agent.address("http")?),
        Door::DecisionApi(agent.address("http")?),
        Door::DecisionApi(c.addresses().http),
    ];
    let created = a.run_json(&words("keys create --client acme"))?;
    let key = created["key"].as_str().context("no key")?;
    wait_status(doors, key, [429; 2]).await?;
    for (command, statuses) in [
        ("create acme --tier pro", [200; 2]),
        ("suspend acme", [403, 429]),
        ("resume acme", [200; 2]),
        ("set acme --limit yearly=1", [429; 2]),
        ("set acme --limit yearly=", [200; 2]),
        ("delete acme --yes", [429; 2]),
    ] {
        a.run_json(&words(&format!("clients {command}")))?;
        wait_status(doors, key, statuses).await.context(command)?;
    }
    let total = used(&b.run_json(&words("usage --period all"))?)?;
    for address in [b.edge_addr()?, edge.address, edge.address] {
        let own: Value = serde_json::from_slice(
            &get(address, "/rate_limit", &[("x-api-key", key)]).await?.body,
        )?;
        let yearly = &own["resources"]["yearly"];
        ensure!(
            yearly["used"] == total && yearly["history"][0]["used"] == total,
            "{own} for {total}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn only_listed_providers_claim_a_client() -> anyhow::Result<()> {
    let issuer = Issuer::new("k")?;
    let providers = format!(
        "providers:
  keys: {{api_key: {{}}}}
  corp: {{jwt: {{issuer: '{ISSUER}', audiences: [{AUDIENCE}], keys: {{inline: '{}'}}}}}}
requirements: {{any: {{any: [keys, corp]}}}}",
        issuer.keys()?
    );
    let node = Tollgate::builder().node("data_dir: data").sections(SECTIONS).sections(&providers);
    let node = node.edge("").start().await?;
    let token = format!("Bearer {}", issuer.token("ann", &json!({"azp": "acme"}))?);
    for (command, status) in
        [("create acme --tier pro", 403), ("set acme --provider keys,corp", 200)]
    {
        node.run_json(&words(&format!("clients {command}")))?;
        let response = get(node.edge_addr()?, "/", &[("authorization", &token)]).await?;
        ensure!(response.status == status, "{command}: {response:?}");
    }
    let trail = node.run_json(&words("clients show acme"))?["trail"].take();
    ensure!(trail[0]["detail"] == "providers=keys → providers=keys,corp", "{trail}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_carries_clients_blocks_credits_and_history() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(DURABLE, LIMITS, &format!("{KEYS}{SECTIONS}")).await?;
    wait_level(&cluster, NEW).await?;
    let top_up = "credits add tokens 10 --client acme --id p1";
    for command in [
        "clients create acme --tier pro --billing-day 9",
        "blocks create --client x --reason y",
        top_up,
    ] {
        cluster.run_json("a", &words(command))?;
    }
    let http = cluster.node("a")?.addresses().http;
    ensure!(
        [check(http, ["yearly", "acme"], 7).await?, check(http, ["tokens", "acme"], 3).await?]
            == [200; 2]
    );
    let state = |cluster: &Cluster| {
        let all = ["clients show acme", "blocks list", "usage --period all", top_up];
        all.into_iter()
            .map(|command| cluster.run_json("a", &words(command)))
            .collect::<anyhow::Result<Vec<_>>>()
    };
    let (before, backup) = (state(&cluster)?, cluster.dir().join("copy"));
    ensure!(used(&before[2])? == 7 && before[3]["balance"] == 7, "{before:?}");
    cluster.run_json("b", &["cluster", "snapshot", &backup.to_string_lossy()])?;
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    std::fs::remove_dir_all(cluster.dir().join("data"))?;
    cluster.start_recovered("a", &backup).await?;
    let after = state(&cluster)?;
    ensure!(after == before, "{after:#?} differs from {before:#?}");
    Ok(())
}
