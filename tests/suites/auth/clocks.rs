//! One wrong clock lets no expired credential in and lifts no block, on a member or in an agent.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::fault_injector::{FaultInjector, Faults};
use tollgate_tests::http::get;
use tollgate_tests::issuer::now;
use tollgate_tests::upstream::without_responses;

use super::blocks::{Door, SECTIONS, wait_status};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};

async fn start(faults: FaultInjector) -> anyhow::Result<Cluster> {
    // This route's limit applies only from the next hour on.
    let sections = format!(
        "{SECTIONS}  - {{id: peak, match: {{path: /peak}}, auth: none, limits: [peak], \
         direct_response: {{body: peak}}}}\n\
         limits: {{peak: {{by: [ip], rate: 100/s, when: 'request.time > {}'}}}}\n",
        now() + 3_600
    );
    let options = ClusterOptions {
        keys: "  data_dir: data\n  durability: os\n",
        limits: LIMITS,
        sections: &sections,
        listeners: "  edge: {address: '127.0.0.1:0'}\n",
        decide_keys: ", permissions: [agent, lease]",
        faults: Some(faults),
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with_options(options).await?;
    wait_level(&cluster, NEW).await?;
    Ok(cluster)
}

fn set_clock(cluster: &Cluster, name: &str, hours_ahead: i64) -> anyhow::Result<()> {
    cluster.faults()?.set(name, Faults { wall_seconds: hours_ahead * 3_600, ..Faults::default() })
}

fn run(cluster: &Cluster, words: &str) -> anyhow::Result<Value> {
    cluster.run_json("a", &Vec::from_iter(words.split(' ')))
}

fn create_key(cluster: &Cluster, client: &str, lifetime: &str) -> anyhow::Result<String> {
    let created = run(cluster, &format!("keys create --client {client} --expires {lifetime}"))?;
    Ok(created["key"].as_str().context("no key")?.to_owned())
}

/// The `Authorization` header of an admin token that lasts an hour.
fn create_token(cluster: &Cluster) -> anyhow::Result<String> {
    let created = run(cluster, "admin token create --name t --role viewer --expires 1h")?;
    Ok(format!("Bearer {}", created["token"].as_str().context("no token")?))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_wrong_clock_ends_no_block_or_credential() -> anyhow::Result<()> {
    let name = "auth::clocks::one_wrong_clock_ends_no_block_or_credential";
    let Some(faults) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let cluster = start(faults).await?;
    let key = create_key(&cluster, "acme", "1h")?;
    let bearer = create_token(&cluster)?;
    run(&cluster, "blocks create --client acme --reason test --for 1h")?;
    set_clock(&cluster, "a", 24)?;

    let a = &cluster.nodes()[0];
    ensure!(Door::Edge(a.edge_addr()?).status("/keys", ("x-api-key", &key)).await? == 403);
    let status = get(a.addresses().admin, "/v1/status", &[("authorization", &bearer)]).await?;
    ensure!(status.text().contains("this machine's clock"), "{}", status.text());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clocks_without_a_majority_open_no_route() -> anyhow::Result<()> {
    let name = "auth::clocks::clocks_without_a_majority_open_no_route";
    let Some(faults) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let mut cluster = start(faults).await?;
    let expired = create_key(&cluster, "brief", "1h")?;
    let valid = create_key(&cluster, "acme", "9h")?;
    let blocked = create_key(&cluster, "blocked", "9h")?;
    let bearer = create_token(&cluster)?;
    run(&cluster, "blocks create --client blocked --reason test --for 1h")?;

    // The outage lasts two hours, but not by the clocks of `b` and the agent.
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    ["a", "c"].into_iter().try_for_each(|name| set_clock(&cluster, name, 2))?;
    cluster.start_all_again(&["a", "b"]).await?;
    let a = cluster.node("a")?.addresses();
    let (admin, decide) = (a.admin, a.decide);
    let http = ", http: {address: '127.0.0.1:0', forward_auth: {proxies: [127.0.0.1]}}";
    let agent =
        Agent::start(cluster.dir(), "x", &[decide], http, &without_responses(SECTIONS)).await?;
    let doors = &[
        Door::Edge(cluster.node("a")?.edge_addr()?),
        Door::Edge(cluster.node("b")?.edge_addr()?),
        Door::ForwardAuth(agent.address("http")?),
    ];
    wait_status(doors, "/keys", &valid, 200).await?;
    for door in doors {
        for (key, expected) in [(&expired, 503), (&blocked, 403)] {
            let status = door.status("/keys", ("x-api-key", key)).await?;
            ensure!(status == expected, "{status} instead of {expected} at {door:?}");
        }
    }
    ensure!(doors[0].status("/peak", ("accept", "*/*")).await? == 503);
    ensure!(get(admin, "/v1/status", &[("authorization", &bearer)]).await?.status == 401);
    ensure!(run(&cluster, "status")?.to_string().contains("the clocks disagree"));
    let created = run(&cluster, "blocks create --client acme --reason test --for 1h")?;
    ensure!(created.to_string().contains("may end late"), "{created}");

    cluster.start_all_again(&["c"]).await?;
    wait_status(doors, "/keys", &expired, 401).await?;
    wait_status(doors, "/keys", &blocked, 200).await?;
    wait_status(doors, "/keys", &valid, 403).await?;
    wait_status(&doors[..1], "/peak", "", 200).await?;
    ensure!(agent.run_json(&["status"])?.to_string().contains("this machine's clock"));
    Ok(())
}
