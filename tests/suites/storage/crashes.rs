//! What an honest single node leaves behind is never taken for damage.

use anyhow::Context as _;
use tollgate_tests::fault_injector::FaultInjector;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::seed::Seed;
use tollgate_tests::wait::{self, Probe};

use super::site::{Site, TIMEOUT, remove, stop};

/// More writes and syncs than a start, its compaction and a stop have.
const OPERATIONS: usize = 160;

#[tokio::test]
async fn kill_at_any_write_is_survived() -> anyhow::Result<()> {
    let Some(injector) = FaultInjector::or_skip("kill_at_any_write_is_survived")? else {
        return Ok(());
    };
    let site = Site::new(None)?;
    let node = &site.nodes[0];
    let processes = site.start(0).await?;
    node.sell(1).await?;
    stop(processes).await?;
    site.copy("data", "sold")?;
    let step = OPERATIONS.div_ceil(super::cases(10)?);
    let first = 1 + Seed::printed()?.below(step);
    for sales in [0, 1] {
        for operation in (first..).step_by(step) {
            match sales {
                0 => remove(&node.data)?,
                _ => site.copy("sold", "data")?,
            }
            let mut command = node.serve(None)?;
            command.envs(injector.variables("a")?).env("NODE_KILLED_AT", operation.to_string());
            let mut process = Process::start("killed", &mut command)?;
            wait::until("the start or the kill", TIMEOUT, async || match process.exited() {
                Ok(Some(_)) => Probe::Ready(()),
                _ => node.probe_sales(sales).await,
            })
            .await?;
            let _ = process.signal(Signal::Terminate);
            if process.wait_exit(TIMEOUT).await?.success() {
                break;
            }
            for _ in 0..2 {
                site.start(sales)
                    .await
                    .with_context(|| format!("killed at operation {operation}"))?;
            }
        }
    }
    Ok(())
}
