//! Leadership transfers under callers with short deadlines: every call must be answered.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::Check;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::history::{History, Outcome};

use crate::cluster::LIMITS;
use crate::cluster::callers::{BackgroundLoad, Callers, TIMEOUT};
use crate::cluster::faults::hits;
use crate::cluster::rejoin::durability_keys;

/// Rounds and durability; `cargo xtask soak --handovers` sets both.
const ROUNDS_VARIABLE: &str = "TOLLGATE_HANDOVER_ROUNDS";
const DURABILITY_VARIABLE: &str = "TOLLGATE_SOAK_DURABILITY";

/// Transfers of a round: five for each restart of all nodes.
const TRANSFERS: usize = 5;

/// Callers of all nodes together.
const CALLERS: usize = 64;

/// How long each caller waits in a soak, which has the machine for itself; beside other tests, as
/// long as any caller.
const DEADLINE: Duration = Duration::from_secs(1);

/// Calls between two changes.
const CALLS: usize = 200;

/// Never spent, so that every call is counted.
const SECTIONS: &str = "limits:\n  orders: {by: [client], limit: 100000000, window: 365d}\n";

fn start_load(cluster: &Cluster, except: &str) -> anyhow::Result<BackgroundLoad> {
    let nodes = cluster.nodes().iter().filter(|node| node.name() != except).count();
    let is_soak = std::env::var_os(ROUNDS_VARIABLE).is_some();
    let deadline = if is_soak { DEADLINE } else { TIMEOUT };
    let callers = Callers::with_timeout(cluster, except, CALLERS / nodes, deadline)?;
    Ok(callers.in_background(|| Check::limit("orders").value("client", "everybody")))
}

/// The number of counted calls; an error if any had no answer.
async fn all_answered(load: BackgroundLoad, what: &str) -> anyhow::Result<usize> {
    let history: History = load.stop().await?;
    let [unknown, not_done] =
        [Outcome::Unknown, Outcome::NotExecuted].map(|outcome| history.count(outcome));
    let calls = history.calls.len();
    let slowest = history.calls.iter().map(|call| call.ended.saturating_sub(call.sent)).max();
    println!("{what}: {calls} calls, the slowest in {:?}", slowest.unwrap_or_default());
    ensure!(unknown + not_done == 0, "{what}: {unknown} unknown, {not_done} not done of {calls}");
    Ok(history.count(Outcome::Allowed))
}

async fn restart_each(cluster: &mut Cluster) -> anyhow::Result<usize> {
    let mut allowed = 0;
    for name in NAMES {
        let callers = start_load(cluster, name)?;
        callers.wait_calls(CALLS).await?;
        cluster.stop(name).await?;
        callers.wait_calls(CALLS).await?;
        cluster.start_again(name).await?;
        callers.wait_calls(CALLS).await?;
        allowed += all_answered(callers, &format!("restart of {name}")).await?;
    }
    Ok(allowed)
}

async fn transfer(cluster: &Cluster, number: usize) -> anyhow::Result<()> {
    let node = cluster.nodes().first().context("no node")?;
    let leader = node.leader(1)?;
    let others = NAMES.iter().filter(|name| leader.as_deref() != Some(name));
    let to = others.cycle().nth(number).context("no other")?;
    cluster.transfer(1, to).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_call_fails_while_leaders_change() -> anyhow::Result<()> {
    let rounds = std::env::var(ROUNDS_VARIABLE).ok().map(|text| text.parse()).transpose()?;
    let durability = std::env::var(DURABILITY_VARIABLE).unwrap_or_else(|_| "memory".to_owned());
    let keys = if durability == "memory" { String::new() } else { durability_keys(&durability) };
    let plan = ClusterOptions {
        keys: &keys,
        limits: LIMITS,
        sections: SECTIONS,
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with_options(plan).await?;
    let mut allowed = 0;
    for round in 0..rounds.unwrap_or(1_usize) {
        let callers = start_load(&cluster, "nobody")?;
        for number in 0..TRANSFERS {
            transfer(&cluster, number).await?;
            callers.wait_calls(CALLS).await?;
        }
        allowed += all_answered(callers, &format!("round {round}: {TRANSFERS} transfers")).await?;
        allowed += restart_each(&mut cluster).await?;
    }
    let counted = hits(&cluster, "orders")?;
    ensure!(counted == allowed, "{counted} counted of {allowed} allowed");
    Ok(())
}
