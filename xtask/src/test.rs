//! `cargo xtask test`: builds and runs the tests that need no counterpart but Envoy.
//!
//! The tests start real processes; they find them through the environment that is set here and
//! never search for them. Arguments go to `cargo test` as they are.

use std::cmp::Reverse;
use std::io::{IsTerminal as _, Write as _};
use std::panic::resume_unwind;
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{iter, thread};

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::process::{self, cargo};
use crate::programs::{self, Program};
use crate::skips::Skip;
use crate::stages::{self, Phase};
use crate::workspace::Workspace;
use crate::{failures, setup, skips, test_tools};

/// The variable from which property tests take their seed.
const SEED: &str = "PROPTEST_RNG_SEED";

/// If no test of the suites ends for this long, one of them hangs.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(300);

/// The tests of one run, and the results of its build stages.
pub(crate) struct Tests<'a> {
    workspace: &'a Workspace,
    variables: OnceLock<Vec<test_tools::Variable>>,
    suites: OnceLock<Program>,
    /// All other test programs.
    units: OnceLock<Vec<Program>>,
}

/// Runs the tests and then lists what they skipped.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<()> {
    if let Some(downloads) = setup::downloads(workspace)? {
        eprintln!("xtask: besides the crates of Cargo.lock, {downloads}");
    }
    let tests = Tests::new(workspace);
    if !args.is_empty() {
        skips::clear(workspace)?;
        tests.install_tools()?;
        programs::build(&["--bins", "--examples"])?;
        let outcome = tests.cargo_test(args);
        skips::print(&skips::read(workspace)?);
        return outcome;
    }
    let build = Phase { foreground: &[("build", &|| tests.build_suites())], background: &[] };
    let processes = Phase {
        foreground: &[("suites", &|| tests.run_suites())],
        background: &[("unit-build", &|| tests.build_units())],
    };
    let units = Phase {
        foreground: &[("unit", &|| tests.run_units())],
        background: &[
            ("doctests", &|| tests.cargo_test(&["--doc".into()]).map(|()| None)),
            ("interop", &|| Ok(Some("`cargo xtask interop` tests the other counterparts".into()))),
            ("released", &|| Ok(Some("`cargo xtask released` tests earlier versions".into()))),
        ],
    };
    stages::run(workspace, &[build, processes, units])
}

impl<'a> Tests<'a> {
    pub(crate) const fn new(workspace: &'a Workspace) -> Self {
        Self {
            workspace,
            variables: OnceLock::new(),
            suites: OnceLock::new(),
            units: OnceLock::new(),
        }
    }

    /// Builds the suites, and installs the tools meanwhile.
    pub(crate) fn build_suites(&self) -> Result<Option<String>> {
        thread::scope(|scope| {
            let tools = scope.spawn(|| self.install_tools());
            let _ = self.suites.set(programs::build_suites()?);
            tools.join().unwrap_or_else(|panic| resume_unwind(panic)).map(|()| None)
        })
    }

    pub(crate) fn suites(&self) -> Result<&Program> {
        self.suites.get().context("the suites are not built")
    }

    pub(crate) fn run_suites(&self) -> Result<Option<String>> {
        let suites = self.with_tools(self.suites()?.command(self.workspace));
        run_quoting_failures(suites, SILENCE_MAX)?;
        // Neither verb would ever run such a test.
        for Skip { name, reason } in skips::read(self.workspace)? {
            ensure!(!reason.contains("xtask interop"), "{name}: {reason}; mark it with #[ignore]");
        }
        Ok(None)
    }

    pub(crate) fn build_units(&self) -> Result<Option<String>> {
        let mut units = programs::build(&["--tests"])?;
        // The largest tend to run longest, and would end the run on one core.
        units.sort_by_cached_key(|program| Reverse(program.bytes()));
        let _ = self.units.set(units);
        Ok(None)
    }

    /// Runs the programs two at a time: most end with one long test, which uses one core.
    pub(crate) fn run_units(&self) -> Result<Option<String>> {
        let units = self.units.get().context("the unit tests are not built")?;
        let next = AtomicUsize::new(0);
        let work = || -> String {
            iter::from_fn(|| units.get(next.fetch_add(1, Ordering::Relaxed)))
                .filter(|program| program.name != programs::SUITES)
                .filter_map(|program| Some(format!("\n{:#}", self.run_unit(program).err()?)))
                .collect()
        };
        let failures = thread::scope(|scope| {
            let other = scope.spawn(work);
            work() + &other.join().unwrap_or_else(|panic| resume_unwind(panic))
        });
        ensure!(failures.is_empty(), "{failures}");
        Ok(None)
    }

    pub(crate) fn cargo_test(&self, args: &[String]) -> Result<()> {
        let mut tests = self.with_tools(cargo());
        tests.args(["test", "--locked"]).args((!picks_packages(args)).then_some("--workspace"));
        tests.args(args).env("TOLLGATE_BIN", programs::binary(self.workspace, "debug", "tollgate"));
        // A pipe would take a terminal's colours away.
        if std::io::stdout().is_terminal() {
            process::run(&mut tests)
        } else {
            // Cargo prints nothing to stdout while it builds.
            run_quoting_failures(tests, Duration::MAX)
        }
    }

    /// Prints the program's output at its end, so that it does not mix with another's.
    fn run_unit(&self, program: &Program) -> Result<()> {
        let name = &program.name;
        eprintln!("xtask: testing {name}");
        let output = self.with_tools(program.command(self.workspace)).output();
        let output = output.with_context(|| format!("cannot start the tests of {name}"))?;
        let printed = String::from_utf8_lossy(&output.stdout);
        std::io::stderr().write_all(&output.stderr)?;
        print!("xtask: results of {name}:{printed}");
        let status = output.status;
        ensure!(status.success(), "{name} failed ({status}){}", failures::summarize(&printed));
        Ok(())
    }

    pub(crate) fn install_tools(&self) -> Result<()> {
        let _ = self.variables.set(test_tools::basic(self.workspace)?);
        Ok(())
    }

    pub(crate) fn with_tools(&self, mut command: Command) -> Command {
        command.env("TOLLGATE_SKIP_LOG", skips::log(self.workspace));
        // With random cases, a commit could fail for a fault that has nothing to do with it.
        command.env(SEED, std::env::var_os(SEED).unwrap_or_else(|| "1".into()));
        // Otherwise Python compiles each module at every start, or writes into the source tree.
        command.env("PYTHONPYCACHEPREFIX", self.workspace.target.join("tools/pycache"));
        command.env_remove("PYTHONDONTWRITEBYTECODE");
        command.envs(self.variables.get().into_iter().flatten().cloned());
        command
    }
}

/// The error repeats the output of the failed tests, which later output may have buried.
pub(crate) fn run_quoting_failures(mut tests: Command, silence_max: Duration) -> Result<()> {
    let (outcome, output) = process::run_tee(&mut tests, silence_max)?;
    outcome.map_err(|error| anyhow!("{error:#}{}", failures::summarize(&output)))
}

/// `-p` and `--workspace` contradict each other, and the narrower one wins.
fn picks_packages(args: &[String]) -> bool {
    let for_cargo = args.iter().take_while(|arg| *arg != "--");
    for_cargo.into_iter().any(|arg| arg.starts_with("-p") || arg.starts_with("--package"))
}

#[cfg(test)]
mod tests {
    use super::picks_packages;

    #[test]
    fn only_cargos_own_arguments_pick_packages() {
        let picks = |line: &str| {
            let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
            picks_packages(&args)
        };
        assert!(picks("-p tollgate-core"));
        assert!(picks("name --package=tollgate-core"));
        assert!(!picks("name -- -p"));
    }
}
