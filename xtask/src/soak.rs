//! `cargo xtask soak [--minutes N | --handovers N] [--durability memory|os|disk] [--seed N]`: three
//! real nodes under load and faults, or while their groups change leaders, for long.
//!
//! The soak is a test of the suites, so that it has their harness and a short one runs with them;
//! this builds it and says for how long. What must hold is in `tests/suites/cluster/soak.rs`.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};

use crate::workspace::Workspace;
use crate::{programs, usage};

/// The default duration.
const MINUTES: u64 = 10;
/// A week.
const MINUTES_MAX: u64 = 7 * 24 * 60;

const DURABILITIES: [&str; 3] = ["memory", "os", "disk"];

const TEST: &str = "cluster::soak::cluster_survives_seeded_faults";
const HANDOVERS_TEST: &str = "cluster::handover::no_call_fails_while_leaders_change";

/// The parsed arguments.
#[derive(Debug, PartialEq)]
struct Options {
    minutes: u64,
    /// Rolling restarts, each with five transfers, in the place of faults.
    handovers: Option<u64>,
    durability: String,
    /// Random if unset.
    seed: Option<u64>,
}

/// Runs the soak that `args` describe.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode> {
    let Options { minutes, handovers, durability, seed } = match parse_args(args) {
        Ok(options) => options,
        Err(problem) => return Ok(usage(&problem)),
    };
    let seed = seed.unwrap_or_else(|| RandomState::new().build_hasher().finish());
    let mut soak = programs::build_suites()?.command(workspace);
    let test = if handovers.is_some() { HANDOVERS_TEST } else { TEST };
    soak.args(["--quiet", test, "--exact", "--nocapture"])
        .env("TOLLGATE_SEED", seed.to_string())
        .env("TOLLGATE_SOAK_SECONDS", (minutes * 60).to_string())
        .env("TOLLGATE_SOAK_DURABILITY", &durability);
    let again = match handovers {
        Some(handovers) => {
            soak.env("TOLLGATE_HANDOVER_ROUNDS", handovers.to_string());
            format!("cargo xtask soak --durability {durability} --handovers {handovers}")
        }
        None => {
            println!("xtask: {minutes} minutes");
            format!("cargo xtask soak --durability {durability} --seed {seed}")
        }
    };
    println!("xtask: `{again}`");
    if !soak.status().context("the soak does not start")?.success() {
        bail!("what broke is above; the same faults come again with `{again}`");
    }
    Ok(ExitCode::SUCCESS)
}

fn parse_args(args: &[String]) -> Result<Options, String> {
    let durability = DURABILITIES[0].to_owned();
    let mut options = Options { minutes: MINUTES, handovers: None, durability, seed: None };
    for pair in args.chunks(2) {
        let [arg, value] = pair else { return Err(format!("`{}` needs a value", pair[0])) };
        let number =
            || value.parse::<u64>().map_err(|_| format!("{arg} needs a number, found `{value}`"));
        match arg.as_str() {
            "--minutes" => options.minutes = number()?,
            "--handovers" => options.handovers = Some(number()?),
            "--seed" => options.seed = Some(number()?),
            "--durability" => options.durability.clone_from(value),
            other => return Err(format!("`soak` does not take `{other}`")),
        }
    }
    if !(1..=MINUTES_MAX).contains(&options.minutes) {
        return Err(format!("--minutes is a number from 1 to {MINUTES_MAX}"));
    }
    if !DURABILITIES.contains(&options.durability.as_str()) {
        return Err(format!("--durability is one of {}", DURABILITIES.join(", ")));
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::{MINUTES, Options, parse_args};

    fn parse(line: &str) -> Result<Options, String> {
        parse_args(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn arguments_set_duration_and_durability() {
        let all = |minutes, handovers, durability: &str, seed| {
            Ok(Options { minutes, handovers, durability: durability.to_owned(), seed })
        };
        assert_eq!(parse(""), all(MINUTES, None, "memory", None));
        assert_eq!(parse("--handovers 20"), all(MINUTES, Some(20), "memory", None));
        assert_eq!(parse("--minutes 3 --durability disk --seed 9"), all(3, None, "disk", Some(9)));
        for invalid in ["--minutes", "--minutes 0", "--seed x", "--durability none", "7 8"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
