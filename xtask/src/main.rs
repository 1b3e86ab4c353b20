//! `cargo xtask`: the entry point for this workspace's checks, tests, benchmarks and packaging.
//!
//! This file only dispatches; each verb has its own module and is described in the help text.
//! Nothing here is shipped, and no other crate depends on it.

mod arrows;
mod bench;
mod build_time;
mod chart;
mod ci;
mod clients;
mod collector;
mod dist;
mod e2e;
mod failures;
mod fix;
mod fuzz;
mod generated;
mod grafana;
mod help;
mod install;
mod interop;
mod lint;
mod llm;
mod macos;
mod notices;
mod process;
mod programs;
mod released;
mod setup;
mod sim;
mod skips;
mod soak;
mod stages;
mod stopwatch;
mod test;
mod test_tools;
mod tidy;
mod workspace;

use std::process::ExitCode;

use anyhow::Result;

use crate::workspace::Workspace;

/// The exit status for an invalid command line.
const EXIT_USAGE: u8 = 2;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let verb = args.first().map_or("--help", String::as_str);
    let rest = args.get(1..).unwrap_or_default();
    match dispatch(verb, rest) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("xtask: error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn dispatch(verb: &str, rest: &[String]) -> Result<ExitCode> {
    if matches!(verb, "-h" | "--help" | "help") {
        print!("{}", help::TEXT);
        return Ok(ExitCode::SUCCESS);
    }
    let takes_args = matches!(
        verb,
        "test"
            | "interop"
            | "bench"
            | "fuzz"
            | "sim"
            | "soak"
            | "tidy"
            | "dist"
            | "install-test"
            | "llm"
            | "e2e"
    );
    if let (false, Some(extra)) = (takes_args, rest.first()) {
        return Ok(usage(&format!("`{verb}` takes no argument, found `{extra}`")));
    }
    let workspace = Workspace::read()?;
    match verb {
        "ci" => ci::run(&workspace)?,
        "fix" => fix::run(&workspace)?,
        "codegen" => generated::all(&workspace)?,
        // `--no-build` is from when tidy built the server; scripts may still pass it.
        "tidy" if rest.iter().all(|flag| flag == "--no-build") => tidy::run(&workspace)?,
        "tidy" => return Ok(usage("`tidy` takes no argument")),
        "lint" => lint::run(&workspace)?,
        "arrows" => arrows::run(&workspace)?,
        "notices" => print!("{}", notices::text(&workspace)?),
        "dist" => return dist::run(&workspace, rest),
        "e2e" => return e2e::run(&workspace, rest),
        "install-test" => return install::run(&workspace, rest),
        "test" => test::run(&workspace, rest)?,
        "interop" => interop::run(&workspace, rest)?,
        "released" => released::run(&workspace)?,
        "macos" => macos::run(&workspace)?,
        "collector" => collector::run(&workspace)?,
        "llm" if rest.is_empty() => llm::run(&workspace)?,
        "llm" if rest == ["--record"] => llm::record(&workspace)?,
        "llm" => return Ok(usage("`llm` takes only `--record`")),
        "setup" => println!("{}", setup::envoy(&workspace)?.display()),
        "bench" => return bench::run(&workspace, rest),
        "fuzz" => return fuzz::run(&workspace, rest),
        "sim" => return sim::run(&workspace, rest),
        "soak" => return soak::run(&workspace, rest),
        _ => return Ok(usage(&format!("unknown verb `{verb}`"))),
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints a usage error and returns its exit status.
pub(crate) fn usage(problem: &str) -> ExitCode {
    eprintln!("xtask: {problem}; see `cargo xtask --help`");
    ExitCode::from(EXIT_USAGE)
}
