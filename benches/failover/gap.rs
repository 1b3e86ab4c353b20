//! Measures the longest gap between responses during a cluster event.

use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tollgate_client::{Check, Client, Decide as _};
use tollgate_tests::cluster::{Cluster, NAMES};

use crate::load::clock::Stopwatch;
use crate::load::report::Report;
use crate::load::runner;

/// Callers of each node that stays.
const CALLERS: usize = 4;

/// How long a caller waits: longer than any election.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long the load runs before and after the event.
const BEFORE: Duration = Duration::from_millis(100);
const AFTER: Duration = Duration::from_millis(1_500);

/// An event in the group that counts the calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    LeaderKilled,
    Transferred,
    FollowerKilled,
    FollowerFrozen,
}

impl Event {
    pub(crate) const ALL: [Self; 4] =
        [Self::LeaderKilled, Self::Transferred, Self::FollowerKilled, Self::FollowerFrozen];

    pub(crate) const fn description(self) -> &'static str {
        match self {
            Self::LeaderKilled => "the group's leader is killed",
            Self::Transferred => "the group is handed on",
            Self::FollowerKilled => "another node is killed",
            Self::FollowerFrozen => "another node is frozen",
        }
    }
}

/// The times of responses, and the number of calls without one.
#[derive(Debug, Default)]
struct CallLog {
    responses: Vec<Duration>,
    failed: usize,
}

/// Repeats the event, restarting killed nodes in between.
pub(crate) async fn measure(
    cluster: &mut Cluster,
    binary: &str,
    event: Event,
    rounds: NonZeroU32,
    report: &mut Report,
) -> anyhow::Result<()> {
    let (mut gaps, mut failed) = (Vec::new(), 0);
    for round in runner::rounds(event.description(), rounds) {
        let group = group_of_calls(cluster).await?;
        let leader = name(&cluster.leader(group, "").await?)?;
        // Each in turn, because only one of them gets entries at once.
        let mut others = NAMES.into_iter().filter(|name| *name != leader).cycle();
        let other = others.nth(round as usize / 2).context("no other")?;
        let victim = match event {
            Event::LeaderKilled => Some(leader),
            Event::FollowerKilled | Event::FollowerFrozen => Some(other),
            Event::Transferred => None,
        };
        let (log, clock) = (Arc::new(Mutex::new(CallLog::default())), Stopwatch::start());
        let mut callers = callers(cluster, victim, &log, clock)?;
        tokio::time::sleep(BEFORE).await;
        let happened = clock.elapsed();
        match victim {
            Some(victim) if event == Event::FollowerFrozen => cluster.node(victim)?.pause()?,
            Some(victim) => cluster.kill(victim)?,
            None => {
                let node = cluster.nodes().first().context("no node")?;
                node.run_json(&["cluster", "transfer", &group.to_string(), other])?;
            }
        }
        tokio::time::sleep(AFTER).await;
        callers.shutdown().await;
        let log = std::mem::take(&mut *log.lock().unwrap_or_else(PoisonError::into_inner));
        gaps.push(longest_gap(&log.responses, happened));
        failed += log.failed;
        match victim {
            Some(victim) if event == Event::FollowerFrozen => {
                cluster.node(victim)?.resume()?;
                cluster.wait_healthy().await?;
            }
            Some(victim) => cluster.start_again(victim).await?,
            None => cluster.wait_healthy().await?,
        }
    }
    gaps.sort_unstable();
    let at = |part: f64| millis(gaps[((gaps.len() - 1) as f64 * part).round() as usize]);
    report
        .row("time without decisions", &[("event", event.description()), ("binary", binary)])
        .median("p50 ms", at(0.5))
        .median("p99 ms", at(0.99))
        .median("max ms", at(1.0))
        .median("failed calls", failed as f64);
    Ok(())
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}

fn name(reported: &str) -> anyhow::Result<&'static str> {
    NAMES.into_iter().find(|name| *name == reported).context("an unknown leader")
}

/// The longest time between two answers of which the later one came after `happened`.
fn longest_gap(responses: &[Duration], happened: Duration) -> Duration {
    let mut responses = responses.to_vec();
    responses.sort_unstable();
    let pairs = responses.windows(2).filter(|pair| pair[1] >= happened);
    pairs.map(|pair| pair[1] - pair[0]).max().unwrap_or(AFTER)
}

/// The group that the calls are charged in: the one whose log grows by one.
async fn group_of_calls(cluster: &Cluster) -> anyhow::Result<u64> {
    let node = cluster.nodes().first().context("no node")?;
    let keys = || -> anyhow::Result<Vec<(u64, u64)>> {
        let status = node.status()?;
        let groups = status["groups"].as_array().context("no groups")?;
        let keys = groups.iter().map(|one| (one["group"].as_u64(), one["keys"].as_u64()));
        Ok(keys.map(|(group, keys)| (group.unwrap_or(0), keys.unwrap_or(0))).collect())
    };
    let _ = client(node)?.check(&check()).await?;
    let found = keys()?.into_iter().find(|(_, keys)| *keys > 0);
    found.map(|(group, _)| group).context("no group has the key")
}

fn check() -> Check {
    Check::limit("many").value("client", "everybody")
}

fn client(node: &tollgate_tests::cluster::Node) -> anyhow::Result<Client> {
    let endpoint = format!("http://{}", node.addresses().decide);
    Ok(Client::builder().endpoint(endpoint).timeout(TIMEOUT).attempts_max(1).build()?)
}

/// Starts callers on every node except the one to be killed.
fn callers(
    cluster: &Cluster,
    victim: Option<&str>,
    log: &Arc<Mutex<CallLog>>,
    clock: Stopwatch,
) -> anyhow::Result<JoinSet<()>> {
    let mut callers = JoinSet::new();
    for node in cluster.nodes().iter().filter(|node| Some(node.name()) != victim) {
        let client = client(node)?;
        for _ in 0..CALLERS {
            let (client, log) = (client.clone(), Arc::clone(log));
            callers.spawn(async move {
                loop {
                    let response = client.check(&check()).await;
                    let mut log = log.lock().unwrap_or_else(PoisonError::into_inner);
                    match response {
                        Ok(_) => log.responses.push(clock.elapsed()),
                        Err(_) => log.failed += 1,
                    }
                }
            });
        }
    }
    Ok(callers)
}
