//! `tollgate salvage`: writes a backup of what is intact in damaged data directories.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use tollgate_core::time::Clock;
use tollgate_raft::backup::{DirReader, ReadNodeCounters, Source};
use tollgate_raft::snapshot::BlockingExecutor;
use tollgate_runtime::clock::SystemClock;

use super::{BackupFile, Summary, failed, is_stdio};
use crate::error::{CliError, CliResult, next};
use crate::exit::{Cause, Exit};
use crate::output::{print_err, print_out, sanitize};

const AFTER_HELP: &str = "\
The command reads a stopped single node's directory, or those of a cluster's
stopped members, and changes nothing in them. It lists what is lost, and exits
with 0 if it has written a backup. Restoring that backup accepts the loss.

Examples:
  tollgate salvage data --output salvaged.backup
  tollgate salvage data/a data/b data/c --output salvaged.backup
  tollgate serve --config tollgate.yaml --recover-from salvaged.backup";

/// Arguments of `tollgate salvage`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub struct SalvageArgs {
    /// Data directories or snapshots of one node or cluster
    #[arg(value_name = "DIR", required = true)]
    dirs: Vec<PathBuf>,
    /// The backup to write; `-` is standard output
    #[arg(long, value_name = "FILE")]
    output: PathBuf,
}

impl SalvageArgs {
    /// Runs the command with the server's reader of a single node's counters.
    ///
    /// # Errors
    /// Nothing can be salvaged, or the backup cannot be written.
    pub fn run(&self, read_node: ReadNodeCounters) -> CliResult {
        let unusable =
            |reason: String| CliError::new(Cause::Other, sanitize(&reason), next::OWN_HELP);
        let mut output = BackupFile::create(&self.output)?;
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::start());
        let now = clock.wall();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| unusable(error.to_string()))?;
        let reader = DirReader::open(&self.dirs, true, clock, BlockingExecutor::Inline);
        let backup =
            runtime.block_on(reader.map_err(unusable)?.read(read_node)).map_err(unusable)?;
        let losses: Vec<_> = backup.losses.iter().map(|loss| sanitize(loss)).collect();
        let manifest = Source::from(backup).write(now, &mut output);
        let manifest = manifest.map_err(|error| failed("write", &self.output, error))?;
        output.finish().map_err(|error| failed("write", &self.output, error))?;
        let saved = Summary::new(&self.output, manifest).text("Saved");
        let report = match losses.is_empty() {
            true => format!("{saved}\nFound no damage"),
            false => format!("{saved}\nDamaged or lost:\n  {}", losses.join("\n  ")),
        };
        match is_stdio(&self.output) {
            true => print_err(&report),
            false => print_out(&(report + "\n"))?,
        }
        Ok(Exit::Success)
    }
}
