//! `tollgate check`: validates configuration files.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tollgate_config::{FileKind, InspectHost, Issue, Report, Summary, check, ratelimit};

use super::error::{CliError, CliResult};
use super::exit::{Cause, Exit};
use super::output::{self, JsonOutput, Output, Style, Tone, sanitize};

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

/// Prints each file's summary or all its errors.
///
/// # Errors
/// If a file is invalid, or writing to standard output fails.
pub(super) fn run(files: &[PathBuf], output: Output, inspect_host: InspectHost) -> CliResult {
    let results = check(files, ratelimit::Options::default(), inspect_host);
    if output.is_human() {
        for (path, result) in &results {
            print_result(&path.display().to_string(), result, &output.style())?;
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
    let names: Vec<_> = files.iter().map(|path| path.display().to_string()).collect();
    let message = format!("{invalid} of {} not right: edit, and check again", results.len());
    let next = sanitize(&format!("tollgate check {}", names.join(" ")));
    Err(CliError::new(Cause::Configuration, message, next))
}

fn print_result(
    path: &str,
    result: &Result<Summary, Report>,
    style: &Style,
) -> Result<(), CliError> {
    match result {
        Ok(summary) => {
            for note in &summary.notes {
                output::print_err(&note.to_string());
            }
            let ok = style.tone(Tone::Good, "ok");
            output::print_out(&format!("{}: {ok}, {summary}\n", sanitize(path)))
        }
        Err(report) => {
            output::print_err(&report.to_string());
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
            view.notes = summary.notes.iter().map(IssueView::from).collect();
        }
        Err(report) => {
            view.issues = report.issues().iter().map(IssueView::from).collect();
            view.omitted = report.omitted();
        }
    }
    view
}
