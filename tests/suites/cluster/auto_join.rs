//! A process that `cluster.members` does not list joins, leaves and rejoins by itself.

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{http, startup};

use crate::cluster::rejoin::durability_keys;
use crate::cluster::{LIMITS, SECTIONS};

/// A name that is also this machine's address.
const UNLISTED: &str = "127.0.0.1";

const TIMEOUT: Duration = Duration::from_secs(30);

const CHECK: &str =
    r#"{"subject": {"limit": {"name": "costly", "values": {"client": "c"}}}, "hits": 400}"#;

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
    let auto_join = format!("  auto_join: {{address: \"{{name}}:{}\"}}\n", port.address()?.port());
    let cluster =
        Cluster::start_with(&(durability_keys("os") + &auto_join), LIMITS, SECTIONS).await?;
    let listed = fs::read_to_string(cluster.config_file("a"))?;
    let lines: Vec<_> = listed.lines().filter(|line| !line.starts_with("  listen:")).collect();
    fs::write(cluster.config_file(UNLISTED), lines.join("\n"))?;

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
