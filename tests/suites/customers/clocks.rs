//! Wrong clocks: one member's decides nothing, and an operator repairs a time that ran ahead.

use std::net::SocketAddr;

use anyhow::ensure;
use serde_json::{Value, json};
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::fault_injector::{FaultInjector, Faults};
use tollgate_tests::http::post;
use tollgate_tests::issuer::now;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::{TIMEOUT, check, items, words};
use crate::cluster::LIMITS;
use crate::cluster::consistency::expect_equal_replicas;
use crate::cluster::feature_levels::{NEW, wait_level};

const SECTIONS: &str = "limits:
  monthly: {by: [client], limit: 1000, window: month, metered: true}
  tokens: {by: [client], limit: 0, window: never}
  brief: {by: [client], limit: 1, window: 1s}";

/// The true time of these tests: noon on 15 July 2030.
const JULY: i64 = 1_910_347_200;

/// Enough that every group has some.
pub(super) const CLIENTS: usize = 24;

fn set_clocks(faults: &FaultInjector, days_ahead: [i64; 3]) -> anyhow::Result<()> {
    static STARTED: std::sync::LazyLock<u64> = std::sync::LazyLock::new(now);
    for (name, days) in NAMES.into_iter().zip(days_ahead) {
        faults.variables(name)?;
        let wall_seconds = JULY - STARTED.cast_signed() + days * 86_400;
        faults.set(name, Faults { wall_seconds, ..Faults::default() })?;
    }
    Ok(())
}

async fn start(faults: FaultInjector, days_ahead: [i64; 3]) -> anyhow::Result<Cluster> {
    set_clocks(&faults, days_ahead)?;
    let options = ClusterOptions {
        keys: "  data_dir: data\n  durability: os\n",
        limits: LIMITS,
        sections: SECTIONS,
        faults: Some(faults),
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with_options(options).await?;
    wait_level(&cluster, NEW).await?;
    Ok(cluster)
}

async fn restart(cluster: &mut Cluster, days_ahead: [i64; 3]) -> anyhow::Result<()> {
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    set_clocks(cluster.faults()?, days_ahead)?;
    cluster.start_all_again(&NAMES).await
}

/// Charges each client exactly once, also during an election.
pub(super) async fn charge_all(http: SocketAddr, round: u64) -> anyhow::Result<()> {
    for number in 0..CLIENTS {
        let limit = json!({"name": "monthly", "values": {"client": format!("c{number}")}});
        let key = format!("{round}-{number}");
        let body = json!({"subject": {"limit": limit}, "idempotency_key": key}).to_string();
        wait::until("a charge", TIMEOUT, async || {
            match post(http, "/v1/check", &[], body.clone()).await.map(|it| it.status) {
                Ok(status) if status == 200 => Probe::Ready(()),
                other => Probe::NotYet(format!("{other:?}")),
            }
        })
        .await?;
    }
    Ok(())
}

/// Checks that every client has these hits, all in July, which is open.
fn expect_july(export: &Value, hits: u64) -> anyhow::Result<()> {
    let is_right = |total: &Value| {
        total["date"] == "2030-07-01"
            && total["end"].as_str().is_some_and(|end| end.starts_with("2030-08-01"))
            && total["closed"] == false
            && total["used"] == hits
    };
    let totals = items(export, "totals")?;
    ensure!(totals.len() == CLIENTS && totals.iter().all(is_right), "{export}");
    Ok(())
}

fn export(cluster: &Cluster, name: &str) -> anyhow::Result<Value> {
    cluster.run_json(name, &words("usage --period all"))
}

async fn wait_brief_window(http: SocketAddr) -> anyhow::Result<()> {
    wait::until("a new window", TIMEOUT, async || match check(http, ["brief", "a"], 1).await {
        Ok(200) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_wrong_clock_decides_nothing() -> anyhow::Result<()> {
    let name = "customers::clocks::one_wrong_clock_decides_nothing";
    let Some(faults) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let mut cluster = start(faults, [40, 0, 0]).await?;
    charge_all(cluster.node("a")?.addresses().http, 1).await?;
    expect_july(&export(&cluster, "a")?, 1)?;
    for name in NAMES {
        let status = cluster.run_json(name, &["status"])?.to_string();
        ensure!(status.contains("the majority's reads") == (name == "a"), "{status}");
    }
    cluster.run_json("b", &words("blocks create --ip 192.0.2.1 --reason test --for 1d"))?;
    ensure!(items(&cluster.run_json("a", &words("blocks list"))?, "blocks")?.len() == 1);

    restart(&mut cluster, [40, 0, -400]).await?;
    charge_all(cluster.node("c")?.addresses().http, 2).await?;
    expect_july(&export(&cluster, "a")?, 2)?;

    // The member that restores a backup is alone with its clock, until the others join.
    let backup = cluster.dir().join("copy");
    cluster.run_json("a", &["cluster", "snapshot", &backup.display().to_string()])?;
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    std::fs::remove_dir_all(cluster.dir().join("data"))?;
    set_clocks(cluster.faults()?, [40, 0, 0])?;
    cluster.start_recovered("a", &backup).await?;
    charge_all(cluster.node("a")?.addresses().http, 3).await?;
    // It still knows that its time is a guess after a restart.
    cluster.kill("a")?;
    cluster.start_all_again(&["a"]).await?;
    charge_all(cluster.node("a")?.addresses().http, 4).await?;
    cluster.start_all_again(&["b", "c"]).await?;
    wait::until("the majority's time", TIMEOUT, async || {
        match export(&cluster, "b").and_then(|export| expect_july(&export, 4)) {
            Ok(()) if cluster.dir().join("data/a/time-guess").exists() => {
                Probe::NotYet("the guess is still stored".into())
            }
            Ok(()) => Probe::Ready(()),
            Err(error) => Probe::NotYet(error.to_string()),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_clock_bills_no_past_month() -> anyhow::Result<()> {
    let name = "customers::clocks::slow_clock_bills_no_past_month";
    let Some(faults) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let mut cluster = start(faults, [-20; 3]).await?;
    charge_all(cluster.node("a")?.addresses().http, 0).await?;
    // The outage lasts from June into July, but not by the clock of `a`.
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    set_clocks(cluster.faults()?, [-20, 0, 0])?;
    cluster.start_all_again(&["a", "b"]).await?;
    for name in ["a", "b"] {
        let http = cluster.node(name)?.addresses().http;
        wait_brief_window(http).await?;
        ensure!(check(http, ["monthly", "c0"], 1).await? == 503);
    }
    // Neither depends on the other to know that the time is a guess.
    ensure!(
        ["a", "b"].iter().all(|it| cluster.dir().join("data").join(it).join("time-guess").exists())
    );
    // This member has guessed nothing itself, and is ready before the repair.
    cluster.start_all_again(&["c"]).await?;
    charge_all(cluster.node("c")?.addresses().http, 1).await?;
    let export = export(&cluster, "c")?;
    let totals = items(&export, "totals")?;
    ensure!(totals.len() == 2 * CLIENTS && totals.iter().all(|it| it["used"] == 1), "{export}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_returns_from_the_future() -> anyhow::Result<()> {
    let name = "customers::clocks::cluster_returns_from_the_future";
    let Some(faults) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let mut cluster = start(faults, [0; 3]).await?;
    charge_all(cluster.node("a")?.addresses().http, 1).await?;
    restart(&mut cluster, [40; 3]).await?;
    charge_all(cluster.node("b")?.addresses().http, 2).await?;
    let top_up = words("credits add tokens 10 --client acme --id p1");
    cluster.run_json("b", &top_up)?;
    restart(&mut cluster, [0; 3]).await?;
    ensure!(cluster.run_json("c", &["status"])?.to_string().contains("counters set-clock"));
    let preview = cluster.run_json("c", &words("counters set-clock --dry-run"))?;
    ensure!(preview["redated"] == CLIENTS + 1, "{preview}");
    ensure!(items(&export(&cluster, "a")?, "totals")?.len() == 2 * CLIENTS);

    wait_brief_window(cluster.node("a")?.addresses().http).await?;
    wait::until("the repair", TIMEOUT, async || {
        match cluster.run_json("c", &words("counters set-clock --yes")) {
            Ok(_) => Probe::Ready(()),
            Err(error) => Probe::NotYet(error.to_string()),
        }
    })
    .await?;
    expect_july(&export(&cluster, "a")?, 2)?;
    wait_brief_window(cluster.node("a")?.addresses().http).await?;
    restart(&mut cluster, [0; 3]).await?;
    charge_all(cluster.node("a")?.addresses().http, 3).await?;
    expect_july(&export(&cluster, "b")?, 3)?;
    ensure!(!cluster.run_json("c", &["status"])?.to_string().contains("counters set-clock"));
    let repeated = cluster.run_json("a", &top_up)?;
    ensure!(repeated["repeated"] == true && repeated["balance"] == 10, "{repeated}");
    expect_equal_replicas(&cluster).await
}

#[tokio::test]
async fn single_node_returns_from_the_future() -> anyhow::Result<()> {
    let name = "customers::clocks::single_node_returns_from_the_future";
    let Some(faults) = FaultInjector::or_skip(name)? else { return Ok(()) };
    set_clocks(&faults, [0; 3])?;
    let mut builder = Tollgate::builder().node("data_dir: data").sections(SECTIONS);
    for (name, path) in faults.variables("a")? {
        builder = builder.env(name, &path.to_string_lossy());
    }
    let mut node = builder.start().await?;
    charge_all(node.http_addr(), 1).await?;
    for (round, restarts_first) in [(2, false), (3, true)] {
        set_clocks(&faults, [400; 3])?;
        node.restart().await?;
        charge_all(node.http_addr(), round).await?;
        wait_brief_window(node.http_addr()).await?;
        set_clocks(&faults, [0; 3])?;
        if restarts_first {
            node.restart().await?;
        }
        for redated in [CLIENTS, 0] {
            let repair = node.run_json(&words("counters set-clock --yes"))?;
            ensure!(repair["redated"] == redated, "{repair}");
        }
        wait_brief_window(node.http_addr()).await?;
        node.kill()?;
        node.start_again().await?;
        expect_july(&node.run_json(&words("usage --period all"))?, round)?;
    }
    Ok(())
}
