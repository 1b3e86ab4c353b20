//! A cluster spends exactly an allowance and the credits beyond it, or refuses the keys that it lacks.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::http::post;
use tollgate_tests::wait::{self, Probe};

use super::{TIMEOUT, items, used, words};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};

const KEYS: &str = "  data_dir: data
  durability: os
  groups: 2
  heartbeat_interval: 60ms
  election_timeout: 400ms
";

/// The shared rate is in another group than some of the clients.
const SECTIONS: &str = "providers: {keys: {api_key: {}}}
limits:
  yearly: {by: [client], limit: 1000, window: year, metered: true}
  credits: {by: [client], limit: 0, window: never, status: 402}
  shared: {limit: 1000000, window: 365d}
routes: [{id: api, auth: keys, limits: [shared, {name: yearly, else: credits, cost: 3}]}]
";

const CALLERS: u64 = 200;

/// With the allowance, they pay for 600 requests. Two of those straddle a boundary.
const TOP_UPS: [&str; 2] = ["500 --id bought", "300 --id trial --expires 30d"];

async fn start(keys: &str, sections: &str) -> anyhow::Result<Cluster> {
    let http_keys = ", permissions: [authorize]";
    let options =
        ClusterOptions { keys, limits: LIMITS, sections, http_keys, ..Default::default() };
    Cluster::start_with_options(options).await
}

fn addresses(cluster: &Cluster) -> Vec<SocketAddr> {
    cluster.nodes().iter().map(|node| node.addresses().http).collect()
}

/// Repeats one call on the members in turn, as the clients do, and returns whether it is allowed.
async fn authorize(
    members: &RefCell<Vec<SocketAddr>>,
    call: &Value,
    first: u64,
) -> anyhow::Result<bool> {
    let turn = Cell::new(first as usize);
    wait::until("a decision", TIMEOUT * 2, async || {
        let at = turn.replace(turn.get() + 1);
        let address = members.borrow()[at % NAMES.len()];
        let mut call = call.clone();
        // Without it, a cached denial may answer a call whose first attempt was charged.
        call["attempt"]["is_retry"] = (at > first as usize).into();
        let response = post(address, "/v1/authorize", &[], call.to_string()).await;
        let body = response.ok().and_then(|it| serde_json::from_slice::<Value>(&it.body).ok());
        match body.as_ref().and_then(|body| body["response"]["status"].as_u64()) {
            Some(200) => Probe::Ready(true),
            Some(402) => Probe::Ready(false),
            _ => Probe::NotYet(format!("{body:?}")),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_kills_change_no_total() -> anyhow::Result<()> {
    let mut cluster = start(KEYS, SECTIONS).await?;
    wait_level(&cluster, NEW).await?;
    let key = cluster.run_json("a", &words("keys create --client acme"))?["key"].take();
    for top_up in TOP_UPS {
        cluster.run_json("a", &words(&format!("credits add credits {top_up} --client acme")))?;
    }
    let (members, allowed) = (RefCell::new(addresses(&cluster)), Cell::new(0_u64));
    let callers = try_join_all((1..=CALLERS).map(async |caller| {
        for sequence in 1.. {
            let session = format!("{caller:016x}");
            let attempt = json!({"session": session, "sequence": sequence, "oldest": sequence});
            let call = json!({"route": "api", "headers": {"x-api-key": key}, "attempt": attempt});
            if !authorize(&members, &call, caller).await? {
                break;
            }
            allowed.set(allowed.get() + 1);
        }
        anyhow::Ok(())
    }));
    let kills = async {
        for (group, after) in [(1, 20), (2, 300)] {
            wait::until("allowed requests", TIMEOUT, async || match allowed.get() {
                count if count >= after => Probe::Ready(()),
                count => Probe::NotYet(count.to_string()),
            })
            .await?;
            let leader = cluster.leader(group, "").await?;
            let name = NAMES.into_iter().find(|name| *name == leader).context("no such member")?;
            cluster.kill(name)?;
            cluster.start_again(name).await?;
            members.replace(addresses(&cluster));
        }
        anyhow::Ok(())
    };
    tokio::try_join!(callers, kills)?;
    let report = async |command| {
        wait::until(command, TIMEOUT, async || match cluster.run_json("a", &words(command)) {
            Ok(report) => Probe::Ready(report),
            Err(error) => Probe::NotYet(error.to_string()),
        })
        .await
    };
    let (totals, balances) =
        (report("usage --period all").await?, report("usage --balances").await?);
    let credits = &items(&balances, "balances")?[0];
    ensure!(allowed.get() == 600, "{} requests were allowed: {totals} {balances}", allowed.get());
    ensure!(
        used(&totals)? == 1_000 && credits["spent"] == 800 && credits["balance"] == 0,
        "{totals} {balances}"
    );
    Ok(())
}
