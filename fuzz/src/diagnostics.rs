//! Checks that diagnostics point inside the file and are safe to print on a terminal.

use tollgate_config::{ISSUES_MAX, Issue, Report};

/// Panics if the report is empty, unbounded, points outside `text`, or breaks its lines.
pub(crate) fn assert_report(report: &Report, text: &str) {
    let issues = report.issues();
    assert!((1..=ISSUES_MAX).contains(&issues.len()), "{} issues", issues.len());
    let lines = lines(text);
    for issue in issues {
        assert_issue(issue, &lines);
    }
    let rendered = report.to_string();
    let helps = issues.iter().filter(|issue| issue.help.is_some()).count();
    let max = issues.len() + helps + 1;
    assert!(rendered.split('\n').count() <= max, "more than a line an issue: {rendered:?}");
}

/// Panics if the issue points outside the file or says nothing.
pub(crate) fn assert_issues(issues: &[Issue], text: &str) {
    let lines = lines(text);
    for issue in issues {
        assert_issue(issue, &lines);
    }
}

fn assert_issue(issue: &Issue, lines: &[usize]) {
    assert!(!issue.message.is_empty(), "{issue:?}");
    assert_eq!(issue.line == 0, issue.column == 0, "{issue:?}");
    if issue.line > 0 {
        let line = usize::try_from(issue.line).unwrap_or(usize::MAX);
        let length = lines.get(line - 1);
        let fits = length.is_some_and(|length| issue.column as usize <= length + 1);
        assert!(fits, "outside the file, whose line has {length:?} characters: {issue:?}");
    }
    let rendered = issue.to_string();
    let command = rendered.chars().find(|c| c.is_control() && *c != '\n');
    assert_eq!(command, None, "{issue:?}");
}

/// The characters of each line.
fn lines(text: &str) -> Vec<usize> {
    let text = text.replace("\r\n", "\n");
    text.split(['\n', '\r']).map(|line| line.chars().count()).collect()
}
