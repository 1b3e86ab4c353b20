//! `tollgate check`: validates configuration files.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tollgate_admin_api::op;
use tollgate_admin_api::view::{Dependencies, DependencyRow};
use tollgate_config::stranded::Finding;
use tollgate_config::{
    FileKind, InspectHost, Issue, Issues, Report, Summary, annotate, check, ratelimit,
};
use tollgate_core::text::counted;

use super::client::AdminClient;
use super::error::{CliError, CliResult};
use super::exit::{Cause, Exit};
use super::output::{self, Diagnostics, JsonOutput, Output, Tone, sanitize};

/// The results for all files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CheckReport {
    /// In the order in which they were named.
    pub(super) files: Vec<FileView>,
}

/// The result for one file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileView {
    /// The path as the user gave it.
    pub(super) path: String,
    /// Whether the file is valid.
    pub(super) ok: bool,
    /// `tollgate`, `ratelimit` or `ratelimit_folder`; absent where something is wrong.
    pub(super) kind: Option<String>,
    /// Domains; absent where something is wrong.
    pub(super) domains: Option<usize>,
    /// Limits; absent where something is wrong.
    pub(super) limits: Option<usize>,
    /// The same in a sentence.
    pub(super) summary: Option<String>,
    /// The warnings.
    pub(super) notes: Vec<IssueView>,
    /// The errors.
    pub(super) issues: Vec<IssueView>,
    /// How many more errors were omitted.
    pub(super) omitted: usize,
}

/// One diagnostic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct IssueView {
    /// The file.
    pub(super) source: String,
    /// The line, from 1; 0 for the file as a whole.
    pub(super) line: u32,
    /// The column in characters, from 1; 0 for the file as a whole.
    pub(super) column: u32,
    /// Where in the document, such as `limits.login.window`.
    pub(super) path: String,
    pub(super) message: String,
    /// A suggested fix.
    pub(super) help: Option<String>,
}

impl From<&Issue> for IssueView {
    fn from(issue: &Issue) -> Self {
        Self {
            source: issue.source.to_string(),
            line: issue.line,
            column: issue.column,
            path: issue.path.clone(),
            message: issue.message.clone(),
            help: issue.help.clone(),
        }
    }
}

/// The diagnostics for programs, without the secrets that a message may quote.
fn issue_views(issues: &[Issue]) -> Vec<IssueView> {
    annotate(issues).iter().map(|one| IssueView::from(&one.issue)).collect()
}

/// Prints each file's summary or all its errors.
///
/// # Errors
/// If a file is invalid, or writing to standard output fails.
pub(super) fn run(
    files: &[PathBuf],
    is_live: bool,
    node: &AdminClient,
    inspect_host: InspectHost,
) -> CliResult {
    let output = node.output;
    let mut results = check(files, ratelimit::Options::default(), inspect_host);
    if is_live || node.names_node() {
        let stored = node.call(&op::Dependencies {})?.read()?;
        for (path, result) in &mut results {
            if let Ok(summary) = result
                && let Some(report) = find_stranded(&path.display().to_string(), summary, &stored)
            {
                *result = Err(report);
            }
        }
    }
    if output.is_human() {
        for (path, result) in &results {
            print_result(&path.display().to_string(), result, output)?;
            if let Err(report) = result
                && results.len() > 1
            {
                output::print_err(&format!("error: {}\n", error_summary(path, report)));
            }
        }
    } else {
        let files = results.iter().map(|(path, result)| view(path.display().to_string(), result));
        let result = JsonOutput::from_value(&CheckReport { files: files.collect() })?;
        output.print(&result, names, |_: &CheckReport, _| String::new())?;
    }
    let invalid = results.iter().filter(|(_, result)| result.is_err()).count();
    if invalid == 0 {
        return Ok(Exit::Success);
    }
    let message = match &results[..] {
        [(path, Err(report))] => error_summary(path, report),
        all => format!("found errors in {invalid} of {}", counted(all.len(), "file")),
    };
    Err(CliError::new(Cause::Configuration, message, "tollgate check --help"))
}

/// Reports the data that a file would strand, and adds warnings for data that is stranded already
/// and for changes to running windows. Lost credits and peppers are always errors, because a node
/// without a baseline does not start.
fn find_stranded(path: &str, summary: &mut Summary, stored: &Dependencies) -> Option<Report> {
    let mut file = summary.definitions.take()?;
    file.has_tiers |= stored.has_tiers;
    let is_error =
        |row: &DependencyRow| !row.stranded || file.refusal_without_baseline(&row.on).is_some();
    let issues = |are_errors: bool| {
        let rows = stored.dependencies.iter().filter(|row| is_error(row) == are_errors);
        let findings = Finding::collect(rows, |on| file.unconfirmed_lack(on));
        findings.into_iter().map(|finding| Issue::with_file(path, finding.to_string()))
    };
    summary.notes.extend(issues(false));
    let changes = stored.running.iter().flat_map(|windows| file.changes_to(windows));
    summary.notes.extend(changes.map(|change| Issue::with_file(path, change)));
    let mut errors = Issues::default();
    for issue in issues(true) {
        errors.push(issue);
    }
    if stored.more {
        errors.push(Issue::with_file(path, "the node's data has too many distinct names to check"));
    }
    errors.into_report()
}

fn error_summary(path: &Path, report: &Report) -> String {
    sanitize(&format!("{} has {}", path.display(), report.error_count()))
}

fn print_result(
    path: &str,
    result: &Result<Summary, Report>,
    output: Output,
) -> Result<(), CliError> {
    match result {
        Ok(summary) => {
            Diagnostics::new(output).warnings(&summary.notes);
            let valid = output.style().tone(Tone::Good, "valid");
            output::print_out(&format!("{} is {valid}: {summary}\n", sanitize(path)))
        }
        Err(report) => {
            Diagnostics::new(output).errors(report);
            Ok(())
        }
    }
}

/// The invalid files.
fn names(checked: &CheckReport) -> Vec<String> {
    checked.files.iter().filter(|file| !file.ok).map(|file| file.path.clone()).collect()
}

fn view(path: String, result: &Result<Summary, Report>) -> FileView {
    let mut view = FileView {
        path,
        ok: result.is_ok(),
        kind: None,
        domains: None,
        limits: None,
        summary: None,
        notes: Vec::new(),
        issues: Vec::new(),
        omitted: 0,
    };
    match result {
        Ok(summary) => {
            let kind = match summary.kind {
                FileKind::Tollgate => "tollgate",
                FileKind::Ratelimit => "ratelimit",
                FileKind::RatelimitFolder => "ratelimit_folder",
            };
            view.kind = Some(kind.to_owned());
            view.domains = Some(summary.domains);
            view.limits = Some(summary.limits);
            view.summary = Some(summary.to_string());
            view.notes = issue_views(&summary.notes);
        }
        Err(report) => {
            view.issues = issue_views(report.issues());
            view.omitted = report.omitted();
        }
    }
    view
}
