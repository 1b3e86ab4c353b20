//! `cargo xtask sim [--seeds N] [--from F] [--seed S] [--moves] [--leases] [--release]`: the
//! cluster, or the lease protocol, in simulation, seed after seed.
//!
//! Each simulation is a test of its crate, so that it reaches inside of it; this builds it once
//! and runs it in two processes at a time. A broken seed prints what happened and how to run it
//! again. It does not decide what must hold: that is `raft/src/sim/invariants`.

use std::process::{Child, Command, ExitCode};

use anyhow::{Context as _, Result, bail};

use crate::stopwatch::Stopwatch;
use crate::workspace::Workspace;
use crate::{programs, usage};

/// The default number of seeds: a minute's work.
const SEEDS: u64 = 200;
/// Seeds of `ci`: about a minute of CPU time.
const SEEDS_CI: u64 = 40;
/// More than a week's work.
const SEEDS_MAX: u64 = 1_000_000;

/// Runs at the same time. A run has one thread.
const PROCESSES: u64 = 2;

/// The test that runs the seeds that its environment names.
const TEST: &str = "sim::tests::seeds_break_nothing";

/// The same for leases, in tollgate-core.
const LEASES_TEST: &str = "lease::simulation_tests::faults_never_exceed_a_limit";

/// The parsed arguments.
#[derive(Debug, Default, PartialEq)]
struct Options {
    from: u64,
    seeds: u64,
    /// Runs one seed and prints all its events.
    is_single: bool,
    /// Simulates leases instead of the cluster.
    is_leases: bool,
    /// Counts only the seeds in which replicas move.
    is_moves: bool,
    /// Builds with optimizations and without debug assertions.
    is_release: bool,
}

/// Runs the seeds that `args` name.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode> {
    match parse_args(args) {
        Ok(options) => run_seeds(workspace, &options).map(|()| ExitCode::SUCCESS),
        Err(problem) => Ok(usage(&problem)),
    }
}

/// Runs the seeds for CI.
pub(crate) fn run_ci(workspace: &Workspace) -> Result<()> {
    run_seeds(workspace, &Options { from: 1, seeds: SEEDS_CI, ..Options::default() })
}

fn run_seeds(workspace: &Workspace, options: &Options) -> Result<()> {
    let package = if options.is_leases { "tollgate-core" } else { "tollgate-raft" };
    let program = match options.is_release {
        true => programs::build_optimized(package)?,
        false => programs::build_one(&["--tests"], &package.replace('-', "_"))?,
    };
    let watch = Stopwatch::start();
    let mut running = Vec::new();
    for (from, seeds) in shares(options) {
        running.push((from, seeds, start(program.command(workspace), from, seeds, options)?));
    }
    let mut broken = Vec::new();
    for (from, seeds, mut child) in running {
        if !child.wait().context("a simulation did not end")?.success() {
            broken.push(format!("{from} to {}", from + seeds - 1));
        }
    }
    let seconds = watch.read().as_secs_f64();
    let rate = options.seeds as f64 / seconds.max(0.001);
    println!("xtask: {} seeds in {seconds:.1} s, {rate:.1} a second", options.seeds);
    if !broken.is_empty() {
        let among = broken.join(", ");
        bail!("a seed of {among} is broken; what happened and how to run it again is above");
    }
    Ok(())
}

/// A part of the seeds for each process: where it begins, and how many.
fn shares(options: &Options) -> Vec<(u64, u64)> {
    let each = options.seeds.div_ceil(PROCESSES);
    let starts = (0..PROCESSES).map(|process| process * each);
    let shares =
        starts.map(|start| (options.from + start, each.min(options.seeds.saturating_sub(start))));
    shares.filter(|(_, seeds)| *seeds > 0).collect()
}

fn start(mut test: Command, from: u64, seeds: u64, options: &Options) -> Result<Child> {
    test.args([
        "--quiet",
        if options.is_leases { LEASES_TEST } else { TEST },
        "--exact",
        "--nocapture",
    ]);
    test.env("TOLLGATE_SIM_FROM", from.to_string()).env("TOLLGATE_SIM_SEEDS", seeds.to_string());
    if options.is_moves && !options.is_single {
        test.env("TOLLGATE_SIM_MOVES", "1");
    }
    if options.is_single {
        test.env("TOLLGATE_SIM_EVENTS", "1");
    }
    test.spawn().context("the simulation does not start")
}

fn parse_args(args: &[String]) -> Result<Options, String> {
    let mut options = Options { from: 1, seeds: SEEDS, ..Options::default() };
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let mut number = || {
            let value = args.next().ok_or(format!("{arg} needs a number"))?;
            value.parse::<u64>().map_err(|_| format!("{arg} needs a number, found `{value}`"))
        };
        match arg.as_str() {
            "--seeds" => options.seeds = number()?,
            "--from" => options.from = number()?,
            "--seed" => options = Options { from: number()?, seeds: 1, is_single: true, ..options },
            "--moves" => options.is_moves = true,
            "--leases" => options.is_leases = true,
            "--release" => options.is_release = true,
            other => return Err(format!("`sim` does not take `{other}`")),
        }
    }
    if !(1..=SEEDS_MAX).contains(&options.seeds) || options.from > u64::MAX - options.seeds {
        return Err(format!("--seeds is a number from 1 to {SEEDS_MAX}, beginning at --from"));
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::{Options, SEEDS, parse_args, shares};

    fn parse(line: &str) -> Result<Options, String> {
        parse_args(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn arguments_select_the_seeds() {
        let all =
            |from, seeds, is_single| Ok(Options { from, seeds, is_single, ..Options::default() });
        assert_eq!(parse(""), all(1, SEEDS, false));
        assert_eq!(parse("--seeds 10 --from 5"), all(5, 10, false));
        assert_eq!(parse("--seed 7"), all(7, 1, true));
        for invalid in ["--seeds", "--seeds x", "--seeds 0", "7", "--from 18446744073709551615"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn every_seed_is_run_once() {
        for seeds in 1..10 {
            let shares = shares(&Options { from: 3, seeds, ..Options::default() });
            let all: Vec<_> = shares.iter().flat_map(|(from, count)| *from..from + count).collect();
            assert_eq!(all, (3..3 + seeds).collect::<Vec<_>>());
        }
    }
}
