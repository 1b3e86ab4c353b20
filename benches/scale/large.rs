//! The memory of a large store, and what a member's return to it costs the callers of the others.

use std::time::Duration;

use tollgate_tests::cluster::Cluster;
use tollgate_tests::startup;
use tollgate_tests::wait::{self, Probe};

use super::members::{Load, stored_keys};
use super::{Arguments, options, pids};
use crate::failover::rejoin::fill;
use crate::load::callers::Pace;
use crate::load::clock::Stopwatch;
use crate::load::report::Report;
use crate::load::{runner, usage};

/// The calls per second that go on meanwhile.
const RATE: u64 = 1_000;

/// Enough callers that none is late for a call that is due.
const CALLERS: usize = 256;

/// Longer than a member needs to return.
const RETURN_MAX: Duration = Duration::from_secs(30);

pub(super) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with_options(options(2)).await?;
    let title = format!("{} counters on three members", arguments.keys);
    fill(&cluster, arguments.keys).await?;
    for (node, pid) in cluster.nodes().iter().zip(pids(&cluster)) {
        let bytes = usage::resident_bytes(pid)? as f64 / stored_keys(node)? as f64;
        report.row(&title, &[]).range("resident bytes/counter", bytes);
    }
    let load = Load::open(&cluster.nodes()[..2]).await?;
    let pace = |time| Pace::OpenLoop { per_second: RATE, time };
    // The first return shows how long the others take, so that no calm time hides a slow one.
    let mut length = RETURN_MAX;
    for round in std::iter::once(None).chain(runner::rounds("rejoin", arguments.rounds).map(Some)) {
        let calm = load.run(CALLERS, pace(arguments.seconds)).await?.latency_ms(0.99);
        cluster.kill("c")?;
        // Not measured: the election is the subject of `bench failover`.
        tokio::time::sleep(arguments.seconds).await;
        let started = Stopwatch::start();
        let process = cluster.launch("c")?;
        let ready = wait::until("a ready member", RETURN_MAX, async || {
            match startup::events(&process, "ready").is_empty() {
                true => Probe::NotYet(String::new()),
                false => Probe::Ready(started.elapsed()),
            }
        });
        let (outcome, took) = tokio::try_join!(load.run(CALLERS, pace(length)), ready)?;
        cluster.rejoin("c", process).await?;
        length = took;
        if round.is_some() {
            report
                .row(&title, &[])
                .range("seconds to rejoin", took.as_secs_f64())
                .median("calm p99 ms", calm)
                .median("p99 ms meanwhile", outcome.latency_ms(0.99))
                .range("÷ calm", outcome.latency_ms(0.99) / calm);
        }
    }
    Ok(())
}
