//! Clusters with `cluster.replicas`: members come and go, and replicas move.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tollgate_client::{Check, Decide as _};
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES, Node, SPARES};
use tollgate_tests::fault_injector::{Disk, FaultInjector, Faults};
use tollgate_tests::history::Outcome;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::LIMITS;
use crate::cluster::callers::{BackgroundLoad, Callers, node_client};
use crate::cluster::rejoin::durability_keys;

/// `wide` is never reached, so its counters have every hit. `narrow` is reached at once.
const SECTIONS: &str = "
counter_store: {max_counters: 60000}
limits:
  wide: {by: [client], limit: 1000000, window: 365d}
  narrow: {by: [client], limit: 5, window: 365d}
  slots: {by: [client], concurrent: 1}
";

/// Needs a data directory.
const METERED: &str = "  monthly: {by: [client], limit: 1000, window: month, metered: true}\n";

/// Enough that every group has some.
const CLIENTS: usize = 60;

/// The deadline of a call.
const DEADLINE: Duration = Duration::from_secs(2);

const TIMEOUT: Duration = Duration::from_secs(30);

/// Nine debug builds share a machine, so the default election timeout would expire for nothing.
const TIMERS: &str = "  heartbeat_interval: 60ms\n  election_timeout: 400ms\n";

async fn start(keys: &str, limits: &str) -> anyhow::Result<Cluster> {
    let (keys, sections) = (&format!("{TIMERS}{keys}"), &format!("{SECTIONS}{limits}"));
    let options = ClusterOptions { keys, limits: LIMITS, sections, ..Default::default() };
    let cluster =
        Cluster::start_with_options(ClusterOptions { has_spares: true, workers: 2, ..options })
            .await?;
    cluster.wait_balanced().await?;
    Ok(cluster)
}

fn check(limit: &str, client: usize) -> Check {
    Check::limit(limit).value("client", format!("client-{client}"))
}

/// Charges the clients in turn, at every node but `except`. Also returns the number of calls.
fn load(
    cluster: &Cluster,
    except: &str,
    limit: &'static str,
) -> anyhow::Result<(BackgroundLoad, Arc<AtomicUsize>)> {
    let calls = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&calls);
    let next = move || check(limit, count.fetch_add(1, Ordering::Relaxed) % CLIENTS);
    Ok((Callers::with_timeout(cluster, except, 1, DEADLINE)?.in_background(next), calls))
}

/// Charges each client once.
async fn charge_all(node: &Node, limit: &str) -> anyhow::Result<()> {
    let client = node_client(node)?;
    for number in 0..CLIENTS {
        ensure!(client.check(&check(limit, number)).await?.allowed(), "{limit} of {number}");
    }
    Ok(())
}

/// Waits until `node` finds the counters that `calls` calls in turn leave.
async fn expect_counters(node: &Node, limit: &str, calls: usize) -> anyhow::Result<()> {
    let mut expected: Vec<_> =
        (0..CLIENTS).map(|number| Some((calls + number) as u64 / CLIENTS as u64)).collect();
    expected.sort_unstable();
    // A follower's copy may lag for a moment.
    wait::until(&format!("{calls} hits at {}", node.name()), TIMEOUT, async || {
        let found = node.run_json(&["counters", "find", limit]).unwrap_or_default();
        let counters = found["counters"].as_array().into_iter().flatten();
        let mut hits: Vec<_> = counters.map(|counter| counter["hits"].as_u64()).collect();
        hits.sort_unstable();
        if hits == expected { Probe::Ready(()) } else { Probe::NotYet(format!("{hits:?}")) }
    })
    .await
}

/// Waits until the output of a command has all these parts.
pub(super) async fn wait_for(node: &Node, command: &[&str], parts: &[&str]) -> anyhow::Result<()> {
    wait::until(&parts.join(", "), TIMEOUT, async || match node.run_json(command) {
        Ok(seen) if parts.iter().all(|it| seen.to_string().contains(it)) => Probe::Ready(()),
        seen => Probe::NotYet(format!("{seen:?}")),
    })
    .await
}

/// The number of counter groups that each member stores.
fn shares(status: &Value) -> BTreeMap<&str, usize> {
    let groups = status["groups"].as_array().into_iter().flatten().skip(1);
    let names = groups.flat_map(|group| group["replicas"].as_array().into_iter().flatten());
    let mut shares = BTreeMap::new();
    names.filter_map(Value::as_str).for_each(|name| *shares.entry(name).or_default() += 1);
    shares
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn growing_to_nine_and_back_fails_no_call() -> anyhow::Result<()> {
    let mut cluster = start("", "").await?;
    let ((wide, calls), (narrow, _)) = (load(&cluster, "", "wide")?, load(&cluster, "", "narrow")?);
    wide.wait_calls(CLIENTS).await?;

    cluster.grow(&SPARES).await?;
    let status = cluster.node("a")?.status()?;
    ensure!(shares(&status).into_values().eq([2; 9]), "{status}");
    ensure!(status["layout"]["survives_zone_loss"] == true, "{status}");
    wide.wait_calls(CLIENTS).await?;

    for name in SPARES {
        cluster.node("a")?.remove_member(name).await?;
        cluster.stop(name).await?;
    }
    cluster.wait_members(&NAMES).await?;
    cluster.wait_balanced().await?;
    let (wide, narrow) = (wide.stop().await?, narrow.stop().await?);

    let calls = calls.load(Ordering::Relaxed);
    ensure!(wide.count(Outcome::Allowed) == calls, "{} of {calls}", wide.count(Outcome::Allowed));
    let [allowed, denied] = [Outcome::Allowed, Outcome::Denied].map(|it| narrow.count(it));
    ensure!(
        (allowed, allowed + denied) == (5 * CLIENTS, narrow.calls.len()),
        "{allowed}, {denied}"
    );
    for node in cluster.nodes() {
        expect_counters(node, "wide", calls).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_zone_fails_no_call_and_is_replaced() -> anyhow::Result<()> {
    let mut cluster = start("  replace_after: 3s\n", "").await?;
    charge_all(cluster.node("a")?, "wide").await?;
    cluster.grow(&SPARES).await?;
    for name in ["a", "d", "g"] {
        cluster.kill(name)?;
    }
    for group in 0..=6 {
        wait::until("a leader in another zone", TIMEOUT, async || {
            let leaders = cluster.nodes().iter().map(|node| node.leader(group).ok().flatten());
            let leaders: Vec<_> = leaders.collect();
            let is_up = |name: &str| cluster.nodes().iter().any(|node| node.name() == name);
            match leaders.iter().all(|it| it.as_deref().is_some_and(is_up)) {
                true => Probe::Ready(()),
                false => Probe::NotYet(format!("group {group}: {leaders:?}")),
            }
        })
        .await?;
    }
    let (wide, calls) = load(&cluster, "", "wide")?;
    cluster.wait_balanced().await?;
    wide.wait_calls(CLIENTS).await?;
    let (wide, calls) = (wide.stop().await?, calls.load(Ordering::Relaxed));
    ensure!(wide.count(Outcome::Allowed) == calls, "{} of {calls}", wide.count(Outcome::Allowed));
    expect_counters(cluster.node("i")?, "wide", CLIENTS + calls).await?;

    let status = cluster.node("b")?.status()?;
    let mut groups = status["groups"].as_array().context("no groups")?.iter().skip(1);
    ensure!(groups.all(|group| group["failures_tolerated"] == 1), "{status}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holds_and_history_move_and_any_member_reports_them() -> anyhow::Result<()> {
    let mut cluster = start(&durability_keys("os"), METERED).await?;
    let client = node_client(cluster.node("a")?)?;
    let mut reservations = Vec::new();
    for number in 0..CLIENTS {
        let slot = check("slots", number).hold_for(Duration::from_secs(300));
        reservations.push(client.reserve(&slot).await?);
    }
    charge_all(cluster.node("a")?, "monthly").await?;

    cluster.grow(&SPARES[..3]).await?;
    for node in cluster.nodes() {
        let status = node.status()?;
        let groups = status["groups"].as_array().context("no groups")?;
        ensure!(groups.iter().filter(|it| it["state"] == "remote").count() == 3, "{status}");
        let usage = node.run_json(&["usage", "--period", "all"])?.to_string();
        ensure!(usage.matches("client-").count() == CLIENTS, "{}: {usage}", node.name());
        let listed = node.run_json(&["reservations", "list"])?;
        ensure!(listed["reservations"].as_array().map(Vec::len) == Some(CLIENTS), "{listed}");
    }
    let client = node_client(cluster.node("f")?)?;
    for number in 0..CLIENTS {
        let second = client.reserve(&check("slots", number)).await?;
        ensure!(!second.allowed(), "the slot of {number} was lost");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_group_stops_only_itself_and_status_says_so() -> anyhow::Result<()> {
    let mut cluster = start("", "").await?;
    let removal = cluster.node("a")?.run_json(&["cluster", "remove", "c", "--dry-run"])?;
    ensure!(removal.to_string().contains("only 2 of 3 replicas"), "{removal}");
    cluster.grow(&SPARES[..2]).await?;
    let status = cluster.node("c")?.status()?;
    let groups = status["groups"].as_array().context("no groups")?.iter().skip(1);
    let mut replicas = groups.filter_map(|group| group["replicas"].as_array());
    let replicas = replicas.next().context("no replicas")?.iter().filter_map(Value::as_str);
    let lost: Vec<_> = replicas.filter(|name| *name != "c").take(2).collect();
    lost.iter().try_for_each(|name| cluster.kill(name))?;

    // The leader of group 0 may not know yet. The command must not wait for ever then.
    let node = &*cluster.node("c")?;
    let remove = || format!("{:?}", node.run_json(&["cluster", "remove", lost[0], "--yes"]));
    let early = remove();
    ensure!(early.contains("has no leader"), "{early}");
    wait_for(node, &["cluster", "status"], &["Raft group 1 has lost its quorum"]).await?;
    ensure!(node.status()?["layout"]["survives_zone_loss"] == false, "{}", node.status()?);
    wait::until("a refused removal", TIMEOUT, async || match remove() {
        refusal if refusal.contains("its replica cannot move") => Probe::Ready(()),
        other => Probe::NotYet(other),
    })
    .await?;
    ensure!(node.run_json(&["status"])?["ready"] == true, "{}", node.process().log_tail());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hanging_disk_is_replaced_until_it_works() -> anyhow::Result<()> {
    let name = "cluster::scaling::hanging_disk_is_replaced_until_it_works";
    let Some(faults) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let mut cluster = Cluster::start_with_options(ClusterOptions {
        keys: &format!("{TIMERS}{}  groups: 2\n  replace_after: 2s\n", durability_keys("disk")),
        limits: LIMITS,
        sections: SECTIONS,
        has_spares: true,
        faults: Some(faults),
        ..ClusterOptions::default()
    })
    .await?;
    cluster.grow(&["d"]).await?;
    charge_all(cluster.node("b")?, "wide").await?;
    // `a` is the usual leader of group 0, which plans the moves.
    for disk in [Disk::Hangs, Disk::Healthy] {
        cluster.faults()?.set("a", Faults { disk, ..Faults::default() })?;
        wait::until(&format!("the moves after {disk:?}"), 2 * TIMEOUT, async || {
            let status = cluster.run_json("b", &["cluster", "status"]).unwrap_or_default();
            let is_settled = status["layout"]["moving"] == 0 && status["layout"]["moves_left"] == 0;
            match is_settled && shares(&status).contains_key("a") == (disk == Disk::Healthy) {
                true => Probe::Ready(()),
                false => Probe::NotYet(status.to_string()),
            }
        })
        .await?;
    }
    expect_counters(cluster.node("a")?, "wide", CLIENTS).await
}

#[test]
fn zone_from_the_environment_is_validated() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let members = NAMES.map(|name| format!("{name}: {{address: '{name}.internal:1'}}")).join(", ");
    let file = dir.path().join("tollgate.yaml");
    let secret = "secret: '${env:SECRET}'";
    std::fs::write(&file, format!("cluster: {{{secret}, replicas: 3, members: {{{members}}}}}"))?;
    for (zone, error) in [("east", None), ("", Some("is empty")), ("a b", Some("`a b`"))] {
        let mut check = tollgate_tests::binary::command()?;
        check.env("SECRET", tollgate_tests::cluster::SECRET).env("TOLLGATE_ZONE", zone);
        let output = check.arg("check").arg(&file).output()?;
        let is_named = |error| String::from_utf8_lossy(&output.stderr).contains(error);
        ensure!(
            output.status.success() == error.is_none() && error.is_none_or(is_named),
            "{output:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_of_a_spread_cluster_restores_into_more_groups() -> anyhow::Result<()> {
    let mut cluster = start("", "").await?;
    charge_all(cluster.node("a")?, "wide").await?;
    cluster.grow(&SPARES[..3]).await?;
    let backup = cluster.dir().join("copy");
    cluster.node("e")?.run_json(&["cluster", "snapshot", &backup.display().to_string()])?;
    let file = cluster.dir().join("backup").display().to_string();
    let saved = cluster.node("e")?.run_json(&["backup", &file])?;
    let counters = ["durable_counters", "other_counters"].map(|it| saved[it].as_u64().unwrap_or(0));
    ensure!(counters[0] + counters[1] == CLIENTS as u64, "{saved}");
    for name in NAMES.iter().chain(&SPARES[..3]) {
        cluster.kill(name)?;
    }
    for name in NAMES {
        cluster.edit_config(name, "  members:\n", "  groups: 12\n  members:\n")?;
    }
    cluster.start_recovered("a", &backup).await?;
    cluster.start_all_again(&["b", "c"]).await?;
    cluster.wait_balanced().await?;
    let status = cluster.node("c")?.status()?;
    ensure!(status["groups"].as_array().map(Vec::len) == Some(13), "{status}");
    charge_all(cluster.node("b")?, "wide").await?;
    expect_counters(cluster.node("c")?, "wide", 2 * CLIENTS).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reload_applies_replicas_and_bounds_once_all_members_agree() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    charge_all(cluster.node("a")?, "wide").await?;
    let change = |cluster: &Cluster, name| {
        cluster.edit_config(name, "max_counters: 60000", "max_counters: 120000")?;
        cluster.edit_config(name, "  members:\n", "  replicas: 3\n  members:\n")
    };
    change(&cluster, "a")?;
    let pending = ["`cluster.replicas` is not in effect", "`counter_store` is not in effect"];
    wait_for(cluster.node("a")?, &["cluster", "status"], &pending).await?;
    ensure!(cluster.node("a")?.status()?["layout"].is_null(), "one member changed the layout");

    change(&cluster, "b")?;
    change(&cluster, "c")?;
    cluster.wait_balanced().await?;
    for node in cluster.nodes() {
        wait_for(node, &["status"], &[":120000"]).await?;
        ensure!(!node.status()?.to_string().contains("in effect"), "{}", node.status()?);
    }
    expect_counters(cluster.node("b")?, "wide", CLIENTS).await
}
