//! A client's record admits only its providers, and backups carry it with its counters.

use anyhow::ensure;
use serde_json::json;
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::http::get;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::tollgate::Tollgate;

use super::{check, used, words};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};

const SECTIONS: &str = "limits:
  yearly: {by: [client], limit: 0, window: year, metered: true}
  tokens: {by: [client], limit: 0, window: never}
tiers: {pro: {yearly: 100000}}
routes:
  - {id: api, auth: any, limits: [yearly], direct_response: {body: ok}}
";

const KEYS: &str = "providers: {any: {api_key: {}}}\n";

const DURABLE: &str = "  data_dir: data\n  durability: os\n";

#[tokio::test]
async fn only_listed_providers_claim_a_client() -> anyhow::Result<()> {
    let issuer = Issuer::new("k")?;
    let providers = format!(
        "providers:
  keys: {{api_key: {{}}}}
  corp: {{jwt: {{issuer: '{ISSUER}', audiences: [{AUDIENCE}], claims: {{client_prefix: ''}}, keys: {{inline: '{}'}}}}}}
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
