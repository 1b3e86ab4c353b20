//! The balance of load between a node's cores, by the number of connections.
//!
//! The driver takes a core for itself and gives every connection the same number of calls in
//! flight; what is read is the time that each core's thread was on a CPU.

use std::num::NonZeroUsize;
use std::time::Duration;

use anyhow::Context;

use super::cases::{self, Case, NAMES};
use crate::load::report::Report;
use crate::load::runner::rounds;
use crate::load::usage;
use crate::load::workload::Settings;

/// The name for `--case`.
pub(crate) const NAME: &str = "core-load";

/// Names of the threads that serve, as the runtime gives them.
const CORE: &str = "core-";

/// Balance needs at least two cores.
const CORES_MIN: NonZeroUsize = NonZeroUsize::MIN.saturating_add(1);

/// Measures every shape on a fresh server, because leftover connections would skew the next
/// measurement.
pub(crate) async fn measure(settings: &Settings, report: &mut Report) -> anyhow::Result<()> {
    let workload = Case::named(NAMES[0]).context("no case")?.workload;
    let cores = std::thread::available_parallelism()?.max(CORES_MIN);
    for round in rounds(NAME, settings.rounds) {
        for shape in settings.shapes() {
            let server = cases::node(cores).start(&settings.binary.path)?;
            let pool = workload.warm_up(&server, shape, round).await?;
            let before = usage::threads(server.pid(), CORE)?;
            pool.run(&workload.random(settings.length(), round)).await?.check(workload.expected)?;
            let threads = usage::threads(server.pid(), CORE)?.into_iter().zip(before);
            let mut spent: Vec<_> =
                threads.map(|((_, after), (_, before))| after.saturating_sub(before)).collect();
            // The other listeners' cores have the same names and nothing to do.
            spent.sort_unstable_by(|a, b| b.cmp(a));
            spent.truncate(cores.get());
            let row = report.row(NAME, &[("shape", &shape.to_string())]);
            row.median("cores", cores.get() as f64).range("busiest ÷ mean", max_to_mean(&spent));
        }
    }
    Ok(())
}

/// Ranges from 1, if all cores are equally busy, to their number, if one does everything.
fn max_to_mean(spent: &[Duration]) -> f64 {
    let most = spent.iter().max().map_or(0.0, Duration::as_secs_f64);
    let sum: f64 = spent.iter().map(Duration::as_secs_f64).sum();
    if sum > 0.0 { most * spent.len() as f64 / sum } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imbalance_ranges_up_to_core_count() {
        let millis =
            |all: &[u64]| all.iter().map(|n| Duration::from_millis(*n)).collect::<Vec<_>>();
        assert!((max_to_mean(&millis(&[5, 5])) - 1.0).abs() < 1e-9);
        assert!((max_to_mean(&millis(&[0, 8, 0, 0])) - 4.0).abs() < 1e-9);
        assert!(max_to_mean(&[]).abs() < 1e-9);
    }
}
