//! A single node's durable counters: crashes, restarts, the bound, reloads and a full disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tollgate_tests::fault_injector::{Disk, FaultInjector, Faults};
use tollgate_tests::http::{get, post};
use tollgate_tests::tollgate::{Builder, Tollgate};
use tollgate_tests::wait::{self, Probe};

use super::{TIMEOUT, call, check, items, used, words};

const SECTIONS: &str = "limits:
  yearly: {by: [client], limit: 1000000, window: year, metered: true}
  tokens: {by: [client], limit: 0, window: never, status: 402}
  plain: {by: [client], limit: 5, window: 365d}
routes:
  - {id: open, auth: none, limits: [yearly], direct_response: {body: ok}}";

fn builder() -> Builder {
    Tollgate::builder().node("data_dir: data").sections(SECTIONS)
}

fn export(node: &Tollgate) -> anyhow::Result<u64> {
    used(&node.run_json(&words("usage --period all"))?)
}

async fn wait_status(node: &Tollgate, counter: [&str; 2], status: u16) -> anyhow::Result<()> {
    wait::until(&format!("{status} for {counter:?}"), TIMEOUT, async || {
        match check(node.http_addr(), counter, 1).await {
            Ok(found) if found == status => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_loses_no_acknowledged_hit() -> anyhow::Result<()> {
    const CALLERS: u64 = 8;
    let (mut node, allowed) = (builder().start().await?, Arc::new(AtomicU64::new(0)));
    for round in 1..=3 {
        let mut callers = JoinSet::new();
        for number in 0..CALLERS {
            let (http, allowed, client) =
                (node.http_addr(), Arc::clone(&allowed), format!("c{}", number % 3));
            callers.spawn(async move {
                while let Ok(200) = check(http, ["yearly", &client], 1).await {
                    allowed.fetch_add(1, SeqCst);
                }
            });
        }
        wait::until("hits", TIMEOUT, async || match allowed.load(SeqCst) {
            count if count >= 300 * round => Probe::Ready(()),
            count => Probe::NotYet(count.to_string()),
        })
        .await?;
        node.kill()?;
        callers.join_all().await;
        node.start_again().await?;
        // Each caller had one call without an answer.
        let (total, allowed) = (export(&node)?, allowed.load(SeqCst));
        ensure!((allowed..=allowed + CALLERS * round).contains(&total), "{total} for {allowed}");
    }
    Ok(())
}

#[tokio::test]
async fn kill_keeps_bans_and_long_windows() -> anyhow::Result<()> {
    let sections = "limits:
  banned: {by: [client], rate: 1/s, penalty: {min: 1d}}
  daily: {by: [client], rate: 1/d}";
    let mut node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    let file = node.dir().join("data/counters/lasting");
    let wait_saved = async |client: &str| {
        wait::until("the saved counter", TIMEOUT, async || match std::fs::read(&file) {
            Ok(bytes) if String::from_utf8_lossy(&bytes).contains(client) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        })
        .await
    };
    for limit in ["banned", "daily"] {
        while check(node.http_addr(), [limit, "acme"], 1).await? == 200 {}
    }
    // The second save begins after the first has ended, and so after those hits.
    for marker in ["first-marker", "second-marker"] {
        check(node.http_addr(), ["daily", marker], 1).await?;
        wait_saved(marker).await?;
    }
    node.kill()?;
    node.start_again().await?;
    for limit in ["banned", "daily"] {
        ensure!(check(node.http_addr(), [limit, "acme"], 1).await? == 429, "{limit}");
    }
    Ok(())
}

#[tokio::test]
async fn commit_counts_once_across_kills() -> anyhow::Result<()> {
    let mut node = builder().start().await?;
    let reserved = call(node.http_addr(), "/v1/reserve", ["yearly", "acme"], 50, &[]).await?;
    let reservation = serde_json::from_slice::<Value>(&reserved.body)?["reservation"].take();
    let commit = json!({"reservation": reservation, "hits": 37}).to_string();
    for is_repeat in [false, true, true] {
        node.kill()?;
        node.start_again().await?;
        node.restart().await?;
        let response = post(node.http_addr(), "/v1/commit", &[], commit.clone()).await?;
        let body: Value = serde_json::from_slice(&response.body)?;
        ensure!(body["charged"] == 37 && body["repeated"] == is_repeat, "{body}");
        ensure!(export(&node)? == 37);
    }
    Ok(())
}

#[tokio::test]
async fn unmarked_repeat_counts_once_across_a_kill() -> anyhow::Result<()> {
    let sections = "limits: {yearly: {limit: 9, window: year, metered: true}}
routes: [{id: open, auth: none, limits: [yearly]}]";
    let builder = Tollgate::builder().node("data_dir: data").sections(sections);
    let mut node = builder.http("anonymous: true, permissions: [authorize]").start().await?;
    let attempt = |sequence| {
        let attempt = json!({"session": "0123456789abcdef", "sequence": sequence, "oldest": 1});
        json!({"route": "open", "attempt": attempt}).to_string()
    };
    post(node.http_addr(), "/v1/authorize", &[], attempt(1)).await?;
    ensure!(export(&node)? == 1);
    node.kill()?;
    node.start_again().await?;
    for (sequence, total) in [(1, 1), (2, 2)] {
        post(node.http_addr(), "/v1/authorize", &[], attempt(sequence)).await?;
        ensure!(export(&node)? == total);
    }
    Ok(())
}

#[tokio::test]
async fn restart_keeps_counters_reservations_and_top_ups() -> anyhow::Result<()> {
    let mut node = builder().start().await?;
    let top_up = words("credits add tokens 10 --client acme --id p1");
    node.run_json(&top_up)?;
    ensure!(check(node.http_addr(), ["plain", "acme"], 5).await? == 200);
    let reserved = call(node.http_addr(), "/v1/reserve", ["tokens", "acme"], 6, &[]).await?;
    let reservation = serde_json::from_slice::<Value>(&reserved.body)?["reservation"].take();
    node.restart().await?;
    let http = node.http_addr();
    ensure!(
        [check(http, ["plain", "acme"], 1).await?, check(http, ["tokens", "acme"], 5).await?]
            == [429; 2]
    );
    let commit = json!({"reservation": reservation, "hits": 4}).to_string();
    ensure!(post(http, "/v1/commit", &[], commit).await?.status == 200);
    node.kill()?;
    node.start_again().await?;
    let repeated = node.run_json(&top_up)?;
    ensure!(repeated["repeated"] == true && repeated["balance"] == 6, "{repeated}");
    ensure!(node.run_json(&words("credits add tokens 11 --client acme --id p1")).is_err());
    Ok(())
}

#[tokio::test]
async fn dry_run_knows_earlier_top_ups() -> anyhow::Result<()> {
    let node = builder().start().await?;
    let add = |rest: &str| node.run_json(&words(&format!("credits add tokens {rest} --client a")));
    add("10 --id p1")?;
    for (id, repeated, balance) in [("p2", false, 20), ("p1", true, 10)] {
        let found = add(&format!("10 --id {id} --dry-run"))?;
        ensure!(found["repeated"] == repeated && found["balance"] == balance, "{found}");
    }
    ensure!(add("11 --id p1 --dry-run").is_err());
    Ok(())
}

#[tokio::test]
async fn empty_or_repeated_selector_is_refused() -> anyhow::Result<()> {
    let node = builder().start().await?;
    // The node refuses the first, and the command line the others.
    for (code, line) in [
        (1, "credits add tokens 1 --id p --client a --value client=b"),
        (2, "credits add tokens 1 --id p --value client=a --value client=b"),
        (2, "usage --period="),
        (2, "usage --period all --client="),
        (2, "usage --period all --limit="),
    ] {
        let output = node.command_line()?.args(words(line)).output()?;
        ensure!(output.status.code() == Some(code), "{line}: {output:?}");
    }
    ensure!(node.run_json(&["status"])?["ledger"]["durable"] == 0);
    Ok(())
}

#[tokio::test]
async fn bound_refuses_new_counters_and_strangers_take_none() -> anyhow::Result<()> {
    let node =
        builder().sections("counter_store: {max_durable_counters: 2}").edge("").start().await?;
    ensure!(get(node.edge_addr()?, "/", &[]).await?.status == 200);
    ensure!(check(node.http_addr(), ["tokens", "nobody"], 1).await? == 429);
    for client in ["a", "b"] {
        wait_status(&node, ["yearly", client], 200).await?;
    }
    node.wait_events("durable_counters_full", 1).await?;
    for (counter, status) in [(["yearly", "c"], 503), (["yearly", "a"], 200), (["plain", "c"], 200)]
    {
        ensure!(check(node.http_addr(), counter, 1).await? == status, "{counter:?}");
    }
    ensure!(node.run_json(&words("counters purge --client b --yes"))?["deleted"] == 1);
    wait_status(&node, ["yearly", "c"], 200).await
}

#[tokio::test]
async fn reload_orphans_nothing_without_confirmation() -> anyhow::Result<()> {
    let node = builder().start().await?;
    node.run_json(&words("credits add tokens 10 --client acme --id p1"))?;
    let original = std::fs::read_to_string(node.config_file())?;
    let renamed = original.replace("  tokens:", "  coins:");
    node.replace_config(&renamed)?;
    let rejected = node.wait_events("config_rejected", 1).await?;
    ensure!(rejected[0]["first"].to_string().contains("retired_limits: [tokens]"), "{rejected:?}");
    node.replace_config(&format!("{renamed}\nretired_limits: [tokens]\n"))?;
    wait_status(&node, ["coins", "acme"], 429).await?;
    node.replace_config(&original)?;
    wait_status(&node, ["tokens", "acme"], 200).await
}

#[tokio::test]
async fn export_has_pages_and_safe_cells() -> anyhow::Result<()> {
    let node = builder().start().await?;
    for number in 0..1_100 {
        check(node.http_addr(), ["yearly", &format!("=c{number}")], 2).await?;
    }
    let counters = node.run_json(&words("counters find --limit 1"))?;
    let key = items(&counters, "counters")?[0]["key"].as_str().context("no key")?;
    node.run_json(&["counters", "reset", key, "--yes"])?;
    ensure!(export(&node)? == 2_200);
    let csv = String::from_utf8(
        node.command_line()?.args(words("usage --period all -o csv")).output()?.stdout,
    )?;
    ensure!(csv.lines().filter(|line| line.starts_with("'=c")).count() == 1_100, "{csv}");
    Ok(())
}

#[tokio::test]
async fn failing_disk_refuses_durable_hits_until_it_recovers() -> anyhow::Result<()> {
    let name = "customers::single_node::failing_disk_refuses_durable_hits_until_it_recovers";
    let Some(faults) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let variables = faults.variables("node")?;
    let builder =
        variables.iter().fold(builder(), |it, (name, path)| it.env(name, &path.to_string_lossy()));
    let mut node = builder.start().await?;
    for disk in [Disk::Full, Disk::SyncFails] {
        wait_status(&node, ["yearly", "a"], 200).await?;
        faults.set("node", Faults { disk, ..Faults::default() })?;
        wait_status(&node, ["yearly", "a"], 503).await?;
        ensure!(check(node.http_addr(), ["plain", "a"], 1).await? == 200);
        faults.set("node", Faults::default())?;
    }
    wait_status(&node, ["yearly", "a"], 200).await?;
    let before = export(&node)?;
    node.kill()?;
    node.start_again().await?;
    ensure!(export(&node)? == before);
    Ok(())
}

#[tokio::test]
async fn estimate_is_not_cut_to_the_starting_balance() -> anyhow::Result<()> {
    let sections = "limits: {tokens: {by: [client], limit: 0, window: never, status: 402}}
providers: {keys: {api_key: {}}}
upstreams: {api: {endpoints: ['127.0.0.1:1']}}
routes: [{id: api, auth: keys, upstream: api, limits: [{name: tokens, usage: 'header:x-cost', reserve: 50}]}]";
    let node =
        Tollgate::builder().node("data_dir: data").sections(sections).edge("").start().await?;
    let created = node.run_json(&words("keys create --client acme"))?;
    let key = [("x-api-key", created["key"].as_str().context("no key")?)];
    node.run_json(&words("credits add tokens 49 --client acme --id 1"))?;
    let response = get(node.edge_addr()?, "/", &key).await?;
    ensure!(response.status == 402, "{response:?}");
    node.run_json(&words("credits remove tokens 60 --client acme --id 2"))?;
    let usage = node.run_json(&words("usage --client acme"))?;
    ensure!(usage["limits"][0]["debt"] == 11, "{usage}");
    Ok(())
}
