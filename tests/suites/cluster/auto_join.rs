//! A process that `cluster.members` does not list joins, leaves and rejoins by itself.

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::fault_injector::{FaultInjector, Faults};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{http, startup};

use crate::cluster::bootstrap::wait_logged;
use crate::cluster::rejoin::durability_keys;
use crate::cluster::{LIMITS, SECTIONS};

/// A name that is also this machine's address.
const UNLISTED: &str = "127.0.0.1";

const TIMEOUT: Duration = Duration::from_secs(30);

const CHECK: &str =
    r#"{"subject": {"limit": {"name": "costly", "values": {"client": "c"}}}, "hits": 400}"#;

/// Starts the listed members, and writes the file of an unlisted one with this peer port.
async fn start(port: &HeldPort, faults: Option<FaultInjector>) -> anyhow::Result<Cluster> {
    let auto_join = format!("  auto_join: {{address: \"{{name}}:{}\"}}\n", port.address()?.port());
    let keys = durability_keys("os") + &auto_join;
    let options = ClusterOptions {
        keys: &keys,
        limits: LIMITS,
        sections: SECTIONS,
        faults,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with_options(options).await?;
    let listed = cluster.config_for_another("a")?;
    let lines: Vec<_> = listed.lines().filter(|line| !line.starts_with("  listen:")).collect();
    fs::write(cluster.config_file(UNLISTED), lines.join("\n"))?;
    Ok(cluster)
}

/// Starts the unlisted node, and returns the status of its first check.
async fn join(cluster: &Cluster) -> anyhow::Result<(Process, u16)> {
    let mut process = cluster.launch(UNLISTED)?;
    let address = startup::ready(&mut process).await?.http;
    wait_member_count(cluster, NAMES.len() + 1).await?;
    Ok((process, http::post(address, "/v1/check", &[], CHECK).await?.status.as_u16()))
}

async fn wait_member_count(cluster: &Cluster, count: usize) -> anyhow::Result<()> {
    wait::until(&format!("{count} members"), TIMEOUT, async || {
        match cluster.run_json("a", &["cluster", "status"]) {
            Ok(status) if status["members"].as_array().map(Vec::len) == Some(count) => {
                Probe::Ready(())
            }
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unlisted_process_joins_and_leaves() -> anyhow::Result<()> {
    let port = HeldPort::any()?;
    let cluster = start(&port, None).await?;

    let (mut process, first) = join(&cluster).await?;
    process.signal(Signal::Terminate)?;
    ensure!(process.wait_exit(TIMEOUT).await?.success(), "{}", process.log_tail());
    wait_member_count(&cluster, NAMES.len()).await?;

    // A member that was removed while it hung exits, so that its supervisor starts it again.
    let (mut process, second) = join(&cluster).await?;
    process.signal(Signal::Stop)?;
    wait_member_count(&cluster, NAMES.len()).await?;
    process.signal(Signal::Continue)?;
    ensure!(process.wait_exit(TIMEOUT).await?.code() == Some(1), "{}", process.log_tail());
    ensure!(process.log_tail().contains("shutdown complete"), "{}", process.log_tail());

    let (_process, third) = join(&cluster).await?;
    ensure!([first, second, third] == [200, 200, 429], "{first}, {second}, {third}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_without_room_waits_unready() -> anyhow::Result<()> {
    let port = HeldPort::any()?;
    let cluster = start(&port, None).await?;
    let text = fs::read_to_string(cluster.config_file(UNLISTED))?;
    let port = port.address()?.port();
    let launch = |name: &'static str| {
        let listen = format!("  listen: \"{name}:{port}\"\n  auto_join:");
        fs::write(cluster.config_file(name), text.replace("  auto_join:", &listen))?;
        cluster.launch(name)
    };
    // The port is held only on 127.0.0.1, and other tests connect from 127.0.0.2 and .3.
    let mut members = [launch("127.0.9.2")?, launch("127.0.9.3")?];
    for member in &mut members {
        startup::ready(member).await?;
    }
    let mut sixth = launch("127.0.9.4")?;
    wait_logged(&sixth, "cluster_refused", "no room").await?;
    let alive = startup::events(&sixth, "alive");
    let admin = alive[0]["address"].as_str().unwrap_or_default().parse()?;
    ensure!(http::get(admin, "/livez", &[]).await?.status == 200);
    ensure!(http::get(admin, "/readyz", &[]).await?.status == 503);
    for member in &mut members {
        member.signal(Signal::Terminate)?;
        member.wait_exit(TIMEOUT).await?;
    }
    startup::ready(&mut sixth).await.map(drop)
}

fn wipe_listed(cluster: &mut Cluster) -> anyhow::Result<()> {
    for name in NAMES {
        cluster.kill(name)?;
        fs::remove_dir_all(cluster.dir().join("data").join(name))?;
    }
    Ok(())
}

async fn check(cluster: &mut Cluster, name: &str) -> anyhow::Result<u16> {
    let address = cluster.node(name)?.addresses().http;
    Ok(http::post(address, "/v1/check", &[], CHECK).await?.status.as_u16())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_member_fences_only_a_new_cluster() -> anyhow::Result<()> {
    let name = "cluster::auto_join::late_member_fences_only_a_new_cluster";
    let Some(faults) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let port = HeldPort::any()?;
    let mut cluster = start(&port, Some(faults)).await?;
    let (mut process, first) = join(&cluster).await?;
    // A report waits until its own member has every entry.
    cluster.run_json(UNLISTED, &["usage", "--period", "all"])?;
    wipe_listed(&mut cluster)?;
    process.kill()?;
    cluster.start_all_again(&NAMES).await?;

    let mut process = cluster.launch(UNLISTED)?;
    for name in NAMES {
        wait_logged(cluster.node(name)?.process(), "member_unready", "--recover-from").await?;
        ensure!(check(&mut cluster, name).await? == 503);
        ensure!(cluster.run_json(name, &["usage", "--period", "all"]).is_err());
        ensure!(cluster.run_json(name, &["keys", "list"]).is_err());
    }
    process.kill()?;

    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    let mut salvage = cluster.command_line("a")?;
    salvage
        .current_dir(cluster.dir().join("data"))
        .args(["salvage", "a", UNLISTED, "--output", "mixed"]);
    ensure!(String::from_utf8(salvage.output()?.stderr)?.contains("one cluster"));

    // The same cluster two days later, as if nobody had called.
    for name in NAMES {
        for file in ["claimants", "claimants.copy"] {
            fs::remove_file(cluster.dir().join("data").join(name).join(file))?;
        }
        cluster.faults()?.set(name, Faults { wall_seconds: 2 * 86_400, ..Faults::default() })?;
    }
    cluster.start_all_again(&NAMES).await?;
    let mut process = cluster.launch(UNLISTED)?;
    ensure!(!process.wait_exit(TIMEOUT).await?.success(), "{}", process.log_tail());
    ensure!(check(&mut cluster, "a").await? == 200);

    // Its files are whole, and a restore of them admits it after the listed members.
    wipe_listed(&mut cluster)?;
    for name in NAMES {
        cluster.faults()?.set(name, Faults::default())?;
    }
    cluster.start_recovered("a", &cluster.dir().join("data").join(UNLISTED)).await?;
    let early = cluster.launch(UNLISTED)?;
    wait_logged(&early, "cluster_joining", UNLISTED).await?;
    wait_member_count(&cluster, 1).await?;
    drop(early);
    cluster.start_all_again(&["b", "c"]).await?;
    let (_process, second) = join(&cluster).await?;
    let third = check(&mut cluster, "b").await?;
    ensure!([first, second, third] == [200, 200, 429], "{first}, {second}, {third}");
    Ok(())
}
