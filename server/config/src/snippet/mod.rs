//! The source lines that diagnostics quote, with everything redacted that may be a secret.
//!
//! Diagnostics end up in logs and on open pages, and an invalid file may have a secret
//! anywhere. So text is hidden unless `policy` knows it to be harmless. Nothing is printed here.

mod policy;
mod redacted_file;
mod render;

use std::ops::Range;

use self::redacted_file::RedactedFile;
pub use self::render::Severity;
use crate::report::{Issue, Report};

/// Stands for hidden text.
const REDACTED: &str = "<redacted>";

/// An issue that is ready to be shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnnotatedIssue {
    /// The issue, whose message does not repeat a secret that the line hides.
    pub issue: Issue,
    /// Absent if the issue has no position, or the file is not one of ours.
    line: Option<SourceLine>,
}

/// A bounded, printable part of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SourceLine {
    /// The text, without secrets and comments.
    text: String,
    /// The bytes of the key or value at fault; empty at the end of the line.
    span: Range<usize>,
}

/// Finds the source line of each issue. No file is read again, since it may be a pipe.
pub fn annotate(issues: &[Issue]) -> Vec<AnnotatedIssue> {
    let mut annotated = Vec::new();
    for of_file in issues.chunk_by(|one, next| one.source == next.source) {
        let file = of_file.iter().find_map(|issue| issue.text.as_str()).map(RedactedFile::new);
        annotated.extend(of_file.iter().map(|issue| {
            let found = file.as_ref().and_then(|file| file.annotate(issue));
            found.unwrap_or_else(|| AnnotatedIssue { issue: issue.clone(), line: None })
        }));
    }
    annotated
}

/// Removes the secrets from issues before they leave this crate, so that no printer has to.
pub(crate) fn redact(issues: &[Issue]) -> Vec<Issue> {
    annotate(issues).into_iter().map(|one| one.issue).collect()
}

/// As [`redact`], for errors.
pub(crate) fn redact_report(report: Report) -> Report {
    let mut redacted = redact(report.issues()).into_iter();
    report.filter_map(|_| redacted.next())
}

#[cfg(test)]
mod tests;
