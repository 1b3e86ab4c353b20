//! One measurement: a period of load, and its cost per process.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_benches::outcome::Outcome;
use tollgate_benches::usage;

use super::nodes::{NAMES, Node};
use super::status::ClusterViews;

/// Statistics by name.
pub(crate) type Stats = BTreeMap<String, f64>;

/// The names of figures that the table shows.
pub(crate) mod name {
    pub(crate) const RATE: &str = "decisions_per_second";
    pub(crate) const P50: &str = "p50_ms";
    pub(crate) const P99: &str = "p99_ms";
    pub(crate) const P999: &str = "p999_ms";
    /// Summed over the servers of the reading.
    pub(crate) const CPU: &str = "cpu_us_per_decision";
    pub(crate) const DRIVER_CPU: &str = "driver_cpu_us_per_decision";
    /// Summed over the servers of the reading.
    pub(crate) const RSS: &str = "rss_mib";
    /// Groups called per decision.
    pub(crate) const PARTS: &str = "groups_per_decision";
    pub(crate) const BATCH: &str = "calls_per_batch";
    pub(crate) const ENTRIES: &str = "entries_per_decision";
    pub(crate) const FAILED: &str = "failed_calls";
    pub(crate) const ELECTIONS: &str = "elections";
}

/// Measures what `load` costs the nodes. Any denial fails the measurement.
pub(crate) async fn measure(
    nodes: &[Node],
    load: impl Future<Output = anyhow::Result<Outcome>>,
) -> anyhow::Result<Stats> {
    let views = if nodes.len() > 1 { Some(ClusterViews::fetch(nodes).await?) } else { None };
    let (cpu, driver_cpu) = cpu_times(nodes)?;
    let outcome = load.await?;
    let (cpu_after, driver_cpu_after) = cpu_times(nodes)?;
    ensure!(outcome.over + outcome.other == 0, "{} answers were not OK", outcome.over);
    let completed = outcome.completed();
    let first_error = || outcome.first_failure.clone().unwrap_or_default();
    ensure!(completed > 0, "no call was answered; the first failed with: {}", first_error());
    if outcome.failed > 0 {
        eprintln!(
            "{} of {completed} calls failed, the first with: {}",
            outcome.failed,
            first_error()
        );
    }
    let each = |after: Duration, before: Duration| {
        after.saturating_sub(before).as_secs_f64() * 1e6 / completed as f64
    };
    let millis = |quantile| outcome.latency.value_at_quantile(quantile) as f64 / 1e6;
    let cpu: Vec<f64> = cpu_after.iter().zip(&cpu).map(|(after, one)| each(*after, *one)).collect();
    let rss = nodes.iter().map(|node| usage::resident_bytes(node.process.pid()));
    let rss = rss.map(|bytes| Ok(bytes? as f64 / f64::from(1 << 20)));
    let rss = rss.collect::<anyhow::Result<Vec<_>>>()?;
    let mut stats = vec![
        (name::RATE.to_owned(), outcome.per_second()),
        (name::P50.to_owned(), millis(0.5)),
        (name::P99.to_owned(), millis(0.99)),
        (name::P999.to_owned(), millis(0.999)),
        (name::CPU.to_owned(), cpu.iter().sum()),
        (name::DRIVER_CPU.to_owned(), each(driver_cpu_after, driver_cpu)),
        (name::RSS.to_owned(), rss.iter().sum()),
        (name::FAILED.to_owned(), outcome.failed as f64),
    ];
    if let Some(before) = views {
        for (node, (cpu, rss)) in NAMES.iter().zip(cpu.iter().zip(&rss)) {
            stats.push((node_stat_name(name::CPU, node), *cpu));
            stats.push((node_stat_name(name::RSS, node), *rss));
        }
        stats.extend(log_stats(&before, &ClusterViews::fetch(nodes).await?, completed as f64));
    }
    Ok(stats.into_iter().collect())
}

/// The name of a figure of one node.
pub(crate) fn node_stat_name(name: &str, node: &str) -> String {
    format!("{name}_of_{node}")
}

fn cpu_times(nodes: &[Node]) -> anyhow::Result<(Vec<Duration>, Duration)> {
    let of_nodes = nodes.iter().map(|node| usage::cpu_time(node.process.pid()));
    let of_nodes = of_nodes.collect::<Result<_, _>>().context("the CPU time of a node")?;
    Ok((of_nodes, usage::cpu_time(std::process::id())?))
}

/// Log statistics per decision.
fn log_stats(before: &ClusterViews, after: &ClusterViews, decisions: f64) -> Vec<(String, f64)> {
    let calls = delta(before, after, |views| views.gateway_total(|gateway| gateway.calls));
    let batches = delta(before, after, |views| views.gateway_total(|gateway| gateway.batches));
    let terms = |views: &ClusterViews| views.per_group(|group| group.term).iter().sum();
    vec![
        (name::PARTS.to_owned(), calls / decisions),
        (name::BATCH.to_owned(), calls / batches.max(1.0)),
        (name::ENTRIES.to_owned(), delta(before, after, entries) / decisions),
        (name::ELECTIONS.to_owned(), delta(before, after, terms)),
    ]
}

/// Entries that majorities have, over all groups of counters.
pub(crate) fn entries(views: &ClusterViews) -> u64 {
    views.per_group(|group| group.committed_index).iter().sum()
}

/// How much a number grew.
pub(crate) fn delta(
    before: &ClusterViews,
    after: &ClusterViews,
    number: impl Fn(&ClusterViews) -> u64,
) -> f64 {
    number(after).saturating_sub(number(before)) as f64
}
