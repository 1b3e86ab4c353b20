//! `tollgate test`: runs files of tests against a configuration.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use clap::Args;
use serde::{Deserialize, Serialize};
use tollgate_config::{Issue, Issues};
use tollgate_core::text::counted;
use tollgate_offline::OfflineConfig;
use tollgate_offline::suite::{Failure, Suite, TestResult, junit};

use crate::error::{CliError, CliResult};
use crate::exit::{Cause, Exit};
use crate::offline;
use crate::output::{JsonOutput, Output, Style, Tone, sanitize};

const AFTER_HELP: &str = "\
The tests run in this process, on a clock that they move themselves. They need
no node, port, secret or upstream. Each test starts with unused counters.

The command exits with 1 if a test fails or none ran, and with 3 if a file is
invalid. `docs/guides/test-a-file.md` describes the format:

  - name: the sixth login is denied
    steps:
      - {request: POST /login, repeat: 5, expect: allowed}
      - {request: POST /login, expect: {status: 429, limit: login}}
      - {after: 15m, request: POST /login, expect: allowed}

Examples:
  tollgate test
  tollgate test --config gateway.yaml tests/ --junit results.xml
  tollgate test --run login";

const HELP_COMMAND: &str = "tollgate test --help";

/// Unreached routes that the table names.
const ROUTES_SHOWN: usize = 20;

/// Arguments of `tollgate test`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct TestArgs {
    /// Files of tests, or directories of them [default: `tollgate.test.yaml` for `tollgate.yaml`]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Configuration file
    #[arg(short, long, value_name = "FILE", default_value = "tollgate.yaml")]
    config: PathBuf,
    /// Run only the tests whose names contain this text
    #[arg(long, value_name = "TEXT")]
    run: Option<String>,
    /// Also write the results to this file as JUnit XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
}

/// The result, as `-o json` prints it.
#[derive(Serialize, Deserialize)]
struct Results {
    passed: usize,
    failed: usize,
    tests: Vec<TestResult>,
    /// Empty with `--run`.
    unreached_routes: Vec<String>,
}

impl TestArgs {
    pub(super) fn run(&self) -> CliResult {
        self.output.refuse_csv()?;
        let (files, issues) = self.find_files();
        offline::check_target(self.junit.as_deref(), &self.config, files.iter(), HELP_COMMAND)?;
        // A CI system must not find the report of an earlier run.
        if let Some(path) = &self.junit {
            offline::write_file(path, &junit(&[self.invalid_input()]), HELP_COMMAND)?;
        }
        let config = offline::load(&self.config, self.output)?;
        let suites = self.load_suites(&config, &files, issues)?;
        let (filter, mut reached) = (self.run.as_deref().unwrap_or_default(), BTreeSet::new());
        let tests: Vec<_> =
            suites.iter().flat_map(|suite| suite.run(filter, &mut reached)).collect();
        if let Some(path) = &self.junit {
            offline::write_file(path, &junit(&tests), HELP_COMMAND)?;
        }
        if tests.is_empty() {
            let message = match &self.run {
                Some(text) => format!("no test ran, because no name contains `{}`", sanitize(text)),
                None => "no test ran, because the files have none".to_owned(),
            };
            return Err(CliError::new(Cause::Other, message, HELP_COMMAND));
        }
        let unreached =
            config.route_ids().into_iter().filter(|id| self.run.is_none() && !reached.contains(id));
        let failed = tests.iter().filter(|test| !test.failures.is_empty()).count();
        let unreached_routes = unreached.map(|id| id.to_string()).collect();
        let results = Results { passed: tests.len() - failed, failed, tests, unreached_routes };
        self.output.print(&JsonOutput::from_value(&results)?, failed_names, text)?;
        Ok(if failed == 0 { Exit::Success } else { Exit::Failed })
    }

    /// The result in the JUnit report of a run that ends before its first test.
    fn invalid_input(&self) -> TestResult {
        let message = "a file is invalid; the output of `tollgate test` has its errors".to_owned();
        TestResult {
            name: "the files are valid".to_owned(),
            file: self.config.to_string_lossy().into_owned(),
            line: 1,
            failures: vec![Failure { line: 1, message }],
        }
    }

    fn find_files(&self) -> (Vec<PathBuf>, Issues) {
        let (mut files, mut issues) = (Vec::new(), Issues::default());
        let default = [self.config.with_extension("test.yaml")];
        for path in if self.files.is_empty() { &default } else { &*self.files } {
            match files_at(path) {
                Ok(found) => files.extend(found),
                Err(error) => {
                    let message = format!("cannot read the directory: {error}");
                    issues.push(Issue::with_file(&path.to_string_lossy(), message));
                }
            }
        }
        (files, issues)
    }

    /// Reads all files before any test runs.
    fn load_suites(
        &self,
        config: &Rc<OfflineConfig>,
        files: &[PathBuf],
        mut issues: Issues,
    ) -> Result<Vec<Suite>, CliError> {
        let mut suites = Vec::new();
        for file in files {
            match Suite::load(config, file) {
                // Beside other files, nothing else would show that it was emptied.
                Ok(suite) if files.len() > 1 && suite.request_count() == 0 => {
                    issues.push(Issue::with_file(&file.to_string_lossy(), "the file has no test"));
                }
                Ok(suite) => suites.push(suite),
                Err(report) => issues.extend(report),
            }
        }
        match issues.into_report() {
            Some(report) => Err(offline::refuse(&report, self.output, HELP_COMMAND.to_owned())),
            None => Ok(suites),
        }
    }
}

/// The file itself, or the YAML and JSON files in a directory and below it.
fn files_at(path: &Path) -> std::io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in path.read_dir()? {
        let (entry, extensions) = (entry?, ["yaml", "yml", "json"]);
        let path = entry.path();
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        } else if entry.file_type()?.is_dir() {
            files.extend(files_at(&path)?);
        } else if path
            .extension()
            .is_some_and(|own| extensions.iter().any(|it| own.eq_ignore_ascii_case(it)))
        {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

fn failed_names(results: &Results) -> Vec<String> {
    let failed = results.tests.iter().filter(|test| !test.failures.is_empty());
    failed.map(|test| test.name.clone()).collect()
}

fn text(results: &Results, style: &Style) -> String {
    let mut text = String::new();
    // Writing to a string does not fail.
    for test in results.tests.iter().filter(|test| style.wide || !test.failures.is_empty()) {
        let (tone, word) =
            if test.failures.is_empty() { (Tone::Good, "ok  ") } else { (Tone::Bad, "FAIL") };
        let _ = writeln!(text, "{} {}", style.tone(tone, word.to_owned()), sanitize(&test.name));
        for failure in &test.failures {
            let _ = writeln!(
                text,
                "  {}:{}: {}",
                sanitize(&test.file),
                failure.line,
                sanitize(&failure.message)
            );
        }
    }
    let routes = &results.unreached_routes;
    if !routes.is_empty() {
        let shown = if style.wide { routes.len() } else { routes.len().min(ROUTES_SHOWN) };
        let more = if shown < routes.len() { ", …; `-o wide` lists all" } else { "" };
        let (count, names) = (counted(routes.len(), "route"), routes[..shown].join(", "));
        let _ = writeln!(text, "no test reached {count}: {}{more}", sanitize(&names));
    }
    let _ = writeln!(text, "{} passed, {} failed", results.passed, results.failed);
    text
}
