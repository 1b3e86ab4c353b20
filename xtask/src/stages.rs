//! Runs the stages of `ci` and `test` in two lanes, so that tests which wait for timers leave no
//! core idle.
//!
//! A failing stage ends its lane and the later phases. The table of minutes and the list of skips
//! are always printed, so no gap hides behind a green line.

use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

use anyhow::Result;

use crate::skips::{self, Skip};
use crate::stopwatch::Stopwatch;
use crate::workspace::Workspace;

/// The highest nice value.
const LOWEST_PRIORITY: i32 = 19;

/// A name, and the work. `Ok(Some(reason))` means that the stage cannot run on this machine.
pub(crate) type Stage<'a> = (&'static str, &'a (dyn Fn() -> Result<Option<String>> + Sync));

/// Two lanes that run at the same time. The next phase starts when both have passed.
pub(crate) struct Phase<'a> {
    /// Tests with deadlines. They never call cargo while the background holds its lock.
    pub(crate) foreground: &'a [Stage<'a>],
    /// Work that needs only CPU time, and runs at the lowest priority.
    pub(crate) background: &'a [Stage<'a>],
}

enum Outcome {
    Ok,
    Failed(anyhow::Error),
    Skipped(String),
    NotRun,
}

struct Row {
    name: &'static str,
    minutes: Option<f64>,
    outcome: Outcome,
}

/// Runs the stages; fails with the first stage that fails.
pub(crate) fn run(workspace: &Workspace, phases: &[Phase<'_>]) -> Result<()> {
    skips::clear(workspace)?;
    let watch = Stopwatch::start();
    let mut skipped = Vec::new();
    let mut rows: Vec<Row> = Vec::new();
    for phase in phases {
        let has_failed = rows.iter().any(|row| matches!(row.outcome, Outcome::Failed(_)));
        thread::scope(|scope| {
            let background = scope.spawn(|| {
                // On Linux this applies to the calling thread and the processes that it starts.
                let _ = rustix::process::setpriority_process(None, LOWEST_PRIORITY);
                run_stages(phase.background, has_failed)
            });
            rows.extend(run_stages(phase.foreground, has_failed));
            rows.extend(background.join().unwrap_or_else(|panic| resume_unwind(panic)));
        });
    }
    print!("{}", table(&rows, minutes(watch.read())));
    let mut failure = None;
    for Row { name, outcome, .. } in rows {
        match outcome {
            Outcome::Failed(error) => {
                failure.get_or_insert(error.context(format!("stage {name} failed")));
            }
            Outcome::Skipped(reason) => skipped.push(Skip { name: name.into(), reason }),
            Outcome::Ok | Outcome::NotRun => {}
        }
    }
    skipped.extend(skips::read(workspace)?);
    skips::print(&skipped);
    failure.map_or(Ok(()), Err)
}

/// Runs the stages in order, and none after a failure.
fn run_stages(stages: &[Stage<'_>], mut has_failed: bool) -> Vec<Row> {
    let run = |&(name, run): &Stage<'_>| {
        if has_failed {
            return Row { name, minutes: None, outcome: Outcome::NotRun };
        }
        eprintln!("xtask: stage {name}");
        let watch = Stopwatch::start();
        let outcome = match run() {
            Ok(None) => Outcome::Ok,
            Ok(Some(reason)) => {
                eprintln!("xtask: {name} is left out: {reason}");
                Outcome::Skipped(reason)
            }
            Err(error) => {
                // The error is printed last, below the table.
                eprintln!("xtask: stage {name} failed");
                has_failed = true;
                Outcome::Failed(error)
            }
        };
        Row { name, minutes: Some(minutes(watch.read())), outcome }
    };
    stages.iter().map(run).collect()
}

fn minutes(duration: Duration) -> f64 {
    duration.as_secs_f64() / 60.0
}

/// `total` is less than the sum of the rows, because stages overlap.
fn table(rows: &[Row], total: f64) -> String {
    let mut table = format!("\n{:<11}{:>8}  result\n", "stage", "minutes");
    for Row { name, minutes, outcome } in rows {
        let minutes = minutes.map_or_else(|| "-".to_owned(), |minutes| format!("{minutes:.2}"));
        let outcome = match outcome {
            Outcome::Ok => "ok",
            Outcome::Failed(_) => "FAILED",
            Outcome::Skipped(_) => "left out",
            Outcome::NotRun => "not run",
        };
        table.push_str(&format!("{name:<11}{minutes:>8}  {outcome}\n"));
    }
    table.push_str(&format!("{:<11}{total:>8.2}\n", "all"));
    table
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::{Outcome, Row, Stage, run_stages, table};

    #[test]
    fn no_stage_runs_after_a_failure() {
        let stages: [Stage<'_>; 3] =
            [("a", &|| Ok(None)), ("b", &|| Err(anyhow!(""))), ("c", &|| Ok(None))];
        let outcomes = |has_failed| -> Vec<_> {
            run_stages(&stages, has_failed).into_iter().map(|row| row.outcome).collect()
        };
        assert!(matches!(outcomes(false)[..], [Outcome::Ok, Outcome::Failed(_), Outcome::NotRun]));
        assert!(outcomes(true).iter().all(|outcome| matches!(outcome, Outcome::NotRun)));
    }

    #[test]
    fn table_lists_stages_and_total() {
        let rows = [
            Row { name: "fmt", minutes: Some(0.25), outcome: Outcome::Failed(anyhow!("")) },
            Row { name: "test", minutes: None, outcome: Outcome::NotRun },
        ];
        let expected = "\nstage       minutes  result\nfmt            0.25  FAILED\n\
                        test              -  not run\nall            0.25\n";
        assert_eq!(table(&rows, 0.25), expected);
    }
}
