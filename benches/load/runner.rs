//! Runs a driver: its timeout, its rounds and the printing of its report.
//!
//! A round measures every server once. A slow period of the machine then affects all of them, and
//! cancels out of ratios that are taken within the round.

use std::hint::black_box;
use std::num::{NonZeroU32, NonZeroU64};
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use super::clock::Stopwatch;
use super::machine::Machine;
use super::report::Report;

/// Below this, connecting dominates; above it, a machine slowdown fits into one reading.
const READING_TIME: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_secs(60);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Print one JSON object; the tables go to standard error.
    #[arg(long, global = true)]
    json: bool,
    /// Seconds after which the whole run fails.
    #[arg(long, global = true, default_value = "1800", value_name = "SECONDS")]
    timeout: NonZeroU64,
}

/// Runs a driver and prints its report. After a failure, it prints the figures measured so far.
pub(crate) async fn run(
    options: &Options,
    driver: impl AsyncFnOnce(&mut Report) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    if cfg!(debug_assertions) {
        eprintln!("a debug build: good for trying this out, not for figures");
    }
    // Read first: afterwards the load average includes this run itself.
    let machine = Machine::read();
    let mut report = Report::default();
    let time_max = Duration::from_secs(options.timeout.get());
    // A shell's background job ignores SIGINT, and so would the servers that it starts. With a
    // handler installed before the driver runs, they get the signal's default action instead.
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;
    // Dropping the driver kills its servers.
    let result = tokio::select! {
        result = driver(&mut report) => result,
        () = tokio::time::sleep(time_max) => Err(anyhow!("not done after {time_max:?}: see --timeout")),
        _ = interrupted.recv() => Err(anyhow!("interrupted")),
        _ = terminated.recv() => Err(anyhow!("terminated")),
    };
    let text = format!("{machine}\nmedians over the rounds, some with (min-max)\n{report}");
    if options.json {
        eprint!("{text}");
        let mut object = report.to_json();
        object["machine"] = json!(machine);
        object["error"] = json!(result.as_ref().err().map(|error| format!("{error:#}")));
        println!("{object}");
    } else {
        print!("{text}");
    }
    result
}

/// Counts the rounds from zero, and prints the progress.
pub(crate) fn rounds(name: &str, count: NonZeroU32) -> impl Iterator<Item = u32> {
    (0..count.get()).inspect(move |round| eprintln!("{name}: round {} of {count}", round + 1))
}

/// Measures each side once, and returns the results in the order of `sides`. Each round starts with
/// another side, because going first or last may be an advantage.
pub(crate) async fn in_turn<S, T>(
    round: u32,
    sides: &[S],
    mut measure: impl AsyncFnMut(&S) -> anyhow::Result<T>,
) -> anyhow::Result<Vec<T>> {
    let first = round as usize % sides.len().max(1);
    let mut results = Vec::new();
    for side in sides[first..].iter().chain(&sides[..first]) {
        results.push(measure(side).await?);
    }
    results.rotate_right(first);
    Ok(results)
}

/// Nanoseconds per call in the fastest of many batches. A batch should take about a millisecond, so
/// that some run uninterrupted.
pub(crate) fn fastest_nanos<T>(batch: u32, mut call: impl FnMut() -> T) -> f64 {
    let batches = (0..1_000).map(|_| mean_nanos(0..batch, |_| call()));
    batches.fold(f64::INFINITY, f64::min)
}

/// Nanoseconds per call, over one call for each input.
pub(crate) fn mean_nanos<I: ExactSizeIterator, T>(
    inputs: I,
    mut call: impl FnMut(I::Item) -> T,
) -> f64 {
    let (count, stopwatch) = (inputs.len().max(1), Stopwatch::start());
    for input in inputs {
        black_box(call(input));
    }
    stopwatch.elapsed().as_secs_f64() * 1e9 / count as f64
}

/// Whether the `--case` arguments select this case. Without any, all cases run.
pub(crate) fn is_selected(cases: &[String], name: &str) -> bool {
    cases.is_empty() || cases.iter().any(|case| case == name)
}

/// Parses the length of a reading.
pub(crate) fn seconds(text: &str) -> anyhow::Result<Duration> {
    let time = Duration::try_from_secs_f64(text.parse()?)?;
    ensure!(READING_TIME.contains(&time), "not between 0.05 and 60 seconds");
    Ok(time)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[tokio::test]
    async fn children_end_on_signals() {
        let options = Options { json: false, timeout: NonZeroU64::new(600).unwrap() };
        let driver = async |_: &mut Report| {
            for script in ["kill -INT $$", "kill -TERM $$"] {
                ensure!(!Command::new("sh").args(["-c", script]).status()?.success(), "{script}");
            }
            Ok(())
        };
        run(&options, driver).await.unwrap();
    }

    #[test]
    fn ignored_signals_are_not_inherited() {
        let mut shell = Command::new("sh");
        shell.args(["-c", "trap '' INT TERM; exec \"$0\" children_end_on_signals"]);
        let output = shell.arg(std::env::current_exe().unwrap()).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
    }

    #[tokio::test]
    async fn turns_rotate_but_results_do_not() {
        let mut turns = 0..;
        let results = in_turn(4, &['a', 'b', 'c'], async |side| Ok((*side, turns.next().unwrap())));
        assert_eq!(results.await.unwrap(), [('a', 2), ('b', 0), ('c', 1)]);
    }
}
