//! Configuration diagnostics: issues with positions, and the report that collects them.
//!
//! A report never stops at the first issue, so that a file is corrected once. It is bounded, and
//! what it prints is one line an issue whatever the file contains. It knows nothing about what may
//! be wrong.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use tollgate_core::plan::is_unprintable;
use tollgate_core::text::counted;

use super::suggest::did_you_mean;

/// Issues that a report shows: more than a person corrects before trying again.
pub const ISSUES_MAX: usize = 100;

/// Issues stored while reading, so that the report shows the first in file order rather than the
/// first found. Bounds the memory a hostile file can use.
const ISSUES_STORED_MAX: usize = 1_000;

/// Characters of a file's own text that a message repeats.
const EXCERPT_CHARS_MAX: usize = 60;

/// The most bytes of a peer's text in a message: more than any human-chosen name.
const SHORT_BYTES_MAX: usize = 512;

/// One diagnostic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issue {
    /// The file, as it was named.
    pub source: Arc<str>,
    /// The line, from 1; zero if the issue is about the file as a whole.
    pub line: u32,
    /// The column in characters, from 1; zero with a line of zero.
    pub column: u32,
    /// The key path, such as `limits.login.window`; may be empty.
    pub path: String,
    /// The description of the problem.
    pub message: String,
    /// A suggested fix.
    pub help: Option<String>,
    /// The file's text, from which the line is quoted.
    pub(crate) text: SourceText,
}

impl Issue {
    /// An issue with a file as a whole, such as that it cannot be read.
    pub fn with_file(source: &str, message: impl Into<String>) -> Self {
        Self {
            source: source.into(),
            line: 0,
            column: 0,
            path: String::new(),
            message: message.into(),
            help: None,
            text: SourceText::default(),
        }
    }

    /// The issue and its hint as one line, for a log or a status.
    pub fn to_line(&self) -> String {
        self.to_string().replacen("\n    help: ", "; help: ", 1)
    }

    /// The same issue with a hint.
    #[must_use]
    pub fn with_help(self, help: impl Into<String>) -> Self {
        Self { help: Some(help.into()), ..self }
    }

    /// Adds a "did you mean" hint if one of `candidates` is close to `word`.
    pub(crate) fn with_suggestion<'a>(
        self,
        word: &str,
        candidates: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        Self { help: did_you_mean(word, candidates), ..self }
    }
}

impl fmt::Display for Issue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", OneLine(&self.source))?;
        if self.line > 0 {
            write!(f, "{}:{}:", self.line, self.column)?;
        }
        if !self.path.is_empty() {
            write!(f, " {}:", OneLine(&self.path))?;
        }
        write!(f, " {}", OneLine(&self.message))?;
        match &self.help {
            Some(help) => write!(f, "\n    help: {}", OneLine(help)),
            None => Ok(()),
        }
    }
}

/// The text of a file, if it may be quoted. It may hold secrets, so `Debug` omits it.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct SourceText(Option<Arc<str>>);

impl SourceText {
    pub(crate) fn new(text: &str) -> Self {
        Self(Some(text.into()))
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        self.0.as_deref()
    }
}

tollgate_core::partial_debug!(SourceText, "SourceText(..)");

/// Everything that is wrong: at least one issue, by file and position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    issues: Vec<Issue>,
    omitted: usize,
    is_partial: bool,
}

impl Report {
    /// The first [`ISSUES_MAX`] issues: files in the order in which they were read, then by
    /// position.
    pub fn issues(&self) -> &[Issue] {
        &self.issues
    }

    /// The same report with every issue changed.
    pub(crate) fn map(self, change: impl FnMut(Issue) -> Issue) -> Self {
        Self { issues: self.issues.into_iter().map(change).collect(), ..self }
    }

    /// Changes or drops each issue.
    pub(crate) fn filter_map(self, change: impl FnMut(Issue) -> Option<Issue>) -> Self {
        Self { issues: self.issues.into_iter().filter_map(change).collect(), ..self }
    }

    /// Attaches the text of the one file that all issues are about.
    pub(crate) fn with_text(self, text: &SourceText) -> Self {
        self.map(|issue| Issue { text: text.clone(), ..issue })
    }

    /// The number of errors as a phrase, such as "2 errors".
    pub fn error_count(&self) -> String {
        let errors = counted(self.issues.len() + self.omitted, "error");
        if self.is_partial { format!("at least {errors}") } else { errors }
    }

    /// The number of issues that the report leaves out.
    pub fn omitted(&self) -> usize {
        self.omitted
    }
}

impl From<Issue> for Report {
    fn from(issue: Issue) -> Self {
        Self { issues: vec![issue], omitted: 0, is_partial: false }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, issue) in self.issues.iter().enumerate() {
            let line_break = if index == 0 { "" } else { "\n" };
            write!(f, "{line_break}{issue}")?;
        }
        match (self.omitted, self.is_partial) {
            (0, false) => Ok(()),
            (omitted, false) => write!(f, "\nand {}", counted(omitted, "more error")),
            (0, true) => f.write_str("\nand possibly more errors"),
            (omitted, true) => write!(f, "\nand at least {}", counted(omitted, "more error")),
        }
    }
}

impl std::error::Error for Report {}

/// Collects issues for a report; may be empty.
#[derive(Clone, Debug, Default)]
pub struct Issues {
    stored: Vec<Issue>,
    omitted: usize,
    is_partial: bool,
}

impl Issues {
    /// Adds one issue.
    pub fn push(&mut self, issue: Issue) {
        self.push_with(|| issue);
    }

    /// Builds the issue only if it will be stored: a hostile file may hold a million.
    pub fn push_with(&mut self, make: impl FnOnce() -> Issue) {
        if self.stored.len() < ISSUES_STORED_MAX {
            self.stored.push(make());
        } else {
            self.omitted += 1;
        }
    }

    /// Notes that validation stopped early.
    pub fn mark_partial(&mut self) {
        self.is_partial = true;
    }

    /// Whether further issues are only counted.
    fn is_full(&self) -> bool {
        self.stored.len() >= ISSUES_STORED_MAX
    }

    /// Adds an issue unless its position has one already, of which it would be a consequence.
    pub(crate) fn push_once(&mut self, issue: Issue) {
        let same = |old: &Issue| {
            (old.line, old.column) == (issue.line, issue.column) && old.source == issue.source
        };
        // Skip the search when full, or a hostile file could trigger one per byte.
        if self.is_full() || !self.stored.iter().any(same) {
            self.push(issue);
        }
    }

    /// Filters the issues after the first `count`.
    pub(crate) fn retain_after(&mut self, count: usize, keep: impl FnMut(&Issue) -> bool) {
        let mut tail = self.stored.split_off(count.min(self.stored.len()));
        tail.retain(keep);
        self.stored.append(&mut tail);
    }

    /// Adds all issues of a report.
    pub fn extend(&mut self, report: Report) {
        self.omitted += report.omitted;
        self.is_partial |= report.is_partial;
        for issue in report.issues {
            self.push(issue);
        }
    }

    /// The issues collected so far.
    pub fn as_slice(&self) -> &[Issue] {
        &self.stored
    }

    /// `value` if nothing is wrong.
    pub(crate) fn into_result<T>(self, value: T) -> Result<T, Report> {
        match self.into_report() {
            None => Ok(value),
            Some(report) => Err(report),
        }
    }

    /// The issues as warnings. If there are too many, a last one counts the rest.
    pub(crate) fn into_warnings(self) -> Vec<Issue> {
        let Some(Report { mut issues, omitted, .. }) = self.into_report() else {
            return Vec::new();
        };
        if let Some(last) = issues.last().filter(|_| omitted > 0) {
            let message = format!("{} not shown", counted(omitted, "more warning"));
            issues.push(Issue::with_file(&last.source, message));
        }
        issues
    }

    /// The report, if anything is wrong.
    pub fn into_report(self) -> Option<Report> {
        let Self { stored: mut issues, mut omitted, is_partial } = self;
        if issues.is_empty() {
            return None;
        }
        let mut rank_of = HashMap::new();
        for issue in &issues {
            let next = rank_of.len();
            rank_of.entry(Arc::clone(&issue.source)).or_insert(next);
        }
        issues.sort_by_key(|issue| (rank_of.get(&issue.source).copied(), issue.line, issue.column));
        // Every use of a YAML anchor repeats the anchor's errors, at the anchor's position.
        let mut seen = HashSet::new();
        issues.retain(|Issue { source, line, column, message, .. }| {
            *line == 0 || seen.insert((Arc::clone(source), *line, *column, message.clone()))
        });
        omitted += issues.len().saturating_sub(ISSUES_MAX);
        issues.truncate(ISSUES_MAX);
        Some(Report { issues, omitted, is_partial })
    }
}

/// `text`, cut where it is too long to repeat in a message.
pub fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Truncates a peer's text for use in messages.
pub fn truncate(text: &str) -> String {
    if text.len() <= SHORT_BYTES_MAX {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(SHORT_BYTES_MAX)])
}

/// Displays text with line breaks and control characters replaced.
pub(crate) struct OneLine<'a>(pub(crate) &'a str);

impl fmt::Display for OneLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, part) in self.0.split(is_unprintable).enumerate() {
            if index > 0 {
                f.write_str("\u{fffd}")?;
            }
            f.write_str(part)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn issue(source: &str, line: u32, column: u32) -> Issue {
        Issue { line, column, ..Issue::with_file(source, format!("wrong at {line}:{column}")) }
    }

    fn report(all: impl IntoIterator<Item = Issue>) -> Report {
        let mut issues = Issues::default();
        for one in all {
            issues.push(one);
        }
        issues.into_report().unwrap()
    }

    #[test]
    fn issue_shows_position_and_hint() {
        let issue = Issue { path: "limits.login.window".to_owned(), ..issue("a.yaml", 3, 9) }
            .with_help("write `60s`");
        let expected = "a.yaml:3:9: limits.login.window: wrong at 3:9\n    help: write `60s`";
        assert_eq!(issue.to_string(), expected);
        assert_eq!(Issue::with_file("a.yaml", "is a folder").to_string(), "a.yaml: is a folder");
    }

    #[test]
    fn control_characters_are_replaced() {
        let rendered = Issue::with_file("a\u{1b}[2J", "found `x\ny`").to_string();
        assert_eq!(rendered, "a\u{fffd}[2J: found `x\u{fffd}y`");
    }

    #[test]
    fn issues_sort_by_file_then_position() {
        let all = [issue("b", 2, 1), issue("a", 1, 1), issue("b", 1, 5), issue("b", 1, 2)];
        let report = report(all);
        let positions: Vec<_> =
            report.issues().iter().map(|i| (&*i.source, i.line, i.column)).collect();
        assert_eq!(positions, [("b", 1, 2), ("b", 1, 5), ("b", 2, 1), ("a", 1, 1)]);
    }

    #[test]
    fn report_is_bounded_and_counts_omitted() {
        let report = report((0..2_500).map(|line| issue("a", 2_500 - line, 1)));
        assert_eq!((report.issues().len(), report.omitted()), (100, 2_400));
        assert!(report.to_string().lines().last().unwrap().contains(" 2400 "));
        let mut issues = Issues::default();
        issues.push(issue("a", 1, 1));
        issues.mark_partial();
        let report = issues.into_report().unwrap();
        assert_eq!((report.issues().len(), report.to_string().lines().count()), (1, 2));
    }

    #[test]
    fn duplicate_position_keeps_first_issue() {
        let mut issues = Issues::default();
        issues.push_once(issue("a", 1, 1));
        issues.push_once(issue("a", 1, 1));
        issues.push_once(issue("b", 1, 1));
        assert_eq!(issues.as_slice().len(), 2);
    }

    #[test]
    fn an_excerpt_is_cut_between_characters() {
        assert_eq!(excerpt("short"), "short");
        assert_eq!(excerpt(&"ä".repeat(61)), format!("{}…", "ä".repeat(60)));
        assert_eq!(truncate(&"ä".repeat(256)), "ä".repeat(256));
        assert_eq!(truncate(&format!("a{}", "ä".repeat(256))), format!("a{}…", "ä".repeat(255)));
    }
}
