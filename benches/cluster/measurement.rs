//! One measurement: a period of load, and its cost per process.

use anyhow::ensure;

use super::figures::Figures;
use super::nodes::NAMES;
use super::status::ClusterViews;
use crate::load::outcome::Outcome;
use crate::load::process::ServerProcess;
use crate::load::report::Summary;
use crate::load::usage;

/// Measures what `load` costs the nodes. Any denial fails the measurement.
pub(crate) async fn measure(
    nodes: &[ServerProcess],
    load: impl Future<Output = anyhow::Result<Outcome>>,
) -> anyhow::Result<Figures> {
    let views = if nodes.len() > 1 { Some(ClusterViews::fetch(nodes).await?) } else { None };
    let pids: Vec<_> = nodes.iter().map(ServerProcess::pid).collect();
    let driver = [std::process::id()];
    let ((outcome, cpu), driver_cpu) =
        usage::cpu_during(&driver, usage::cpu_during(&pids, load)).await?;
    ensure!(outcome.over + outcome.other == 0, "{} answers were not OK", outcome.over);
    let decisions = outcome.completed() as f64;
    if let Some(error) = &outcome.first_failure {
        eprintln!("{} calls failed, the first with: {error}", outcome.failed);
    }
    ensure!(decisions > 0.0, "no call was answered");
    let micros = |seconds: f64| seconds * 1e6 / decisions;
    let mut cluster = Vec::new();
    if let Some(before) = &views {
        for (at, node) in NAMES.iter().enumerate() {
            let resident = usage::resident_mib(&[pids[at]])?;
            cluster.push((format!("{node}: CPU µs"), micros(cpu[at]), Summary::Median));
            cluster.push((format!("{node}: MiB"), resident, Summary::Median));
        }
        let after = &ClusterViews::fetch(nodes).await?;
        let calls = delta(before, after, |views| views.gateway_total(|gateway| gateway.calls));
        let batches = delta(before, after, |views| views.gateway_total(|gateway| gateway.batches));
        let terms = |views: &ClusterViews| views.per_group(|group| group.term).iter().sum();
        cluster.extend([
            ("groups/decision".into(), calls / decisions, Summary::Median),
            ("calls/batch".into(), calls / batches.max(1.0), Summary::Median),
            ("entries/decision".into(), delta(before, after, entries) / decisions, Summary::Median),
            ("elections".into(), delta(before, after, terms), Summary::Max),
        ]);
    }
    Ok(Figures {
        per_second: outcome.per_second(),
        p50_ms: outcome.latency_ms(0.5),
        p99_ms: outcome.latency_ms(0.99),
        p999_ms: outcome.latency_ms(0.999),
        cpu_us: micros(cpu.iter().sum()),
        driver_cpu_us: micros(driver_cpu[0]),
        rss_mib: usage::resident_mib(&pids)?,
        failed_calls: outcome.failed as f64,
        cluster,
    })
}

/// Entries that majorities have, over all groups of counters.
pub(crate) fn entries(views: &ClusterViews) -> u64 {
    views.per_group(|group| group.committed_index).iter().sum()
}

/// The growth of a number between two views.
pub(crate) fn delta(
    before: &ClusterViews,
    after: &ClusterViews,
    number: impl Fn(&ClusterViews) -> u64,
) -> f64 {
    number(after).saturating_sub(number(before)) as f64
}
