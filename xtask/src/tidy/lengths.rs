//! Limits Rust files to 400 lines.
//!
//! xtask/tidy-exceptions.txt lists exceptions, one path and limit per line. A limit well above the
//! file's length is itself reported, so the list cannot go stale.

use super::Finding;
use super::tree::{SourceFile, Tree};

/// The default limit.
const LINES_MAX: usize = 400;

/// The highest limit that an exception may set.
const LINES_MAX_LISTED: usize = 800;

/// How far an exception may exceed its file's length before it must be lowered.
const SLACK_MAX: usize = 20;

const LIST: &str = "xtask/tidy-exceptions.txt";

struct Exception<'a> {
    path: &'a str,
    allowed: usize,
    /// The line in the exception list.
    line: usize,
}

/// Reports files that are too long, and invalid or stale exceptions.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let list = tree.find(LIST).map_or("", |file| file.text.as_str());
    let (exceptions, mut findings) = parse(list);
    for (file, _) in tree.rust() {
        let exception = exceptions.iter().find(|exception| exception.path == file.path);
        let allowed = exception.map_or(LINES_MAX, |exception| exception.allowed);
        let lines = file.text.lines().count();
        if lines > allowed {
            let message = format!("{lines} lines, at most {allowed}: split it by topic");
            findings.push(Finding::new(&file.path, allowed + 1, message));
        }
    }
    let files = |path: &str| tree.find(path);
    findings.extend(
        exceptions.iter().filter_map(|exception| stale_exception(exception, files(exception.path))),
    );
    findings
}

fn stale_exception(exception: &Exception<'_>, file: Option<&SourceFile>) -> Option<Finding> {
    let Exception { path, allowed, line } = exception;
    let lines = file.map_or(0, |file| file.text.lines().count());
    let message = if lines <= LINES_MAX {
        format!("{path} needs no exception any more: remove this line")
    } else if *allowed > lines + SLACK_MAX {
        format!("{path} is down to {lines} lines: lower {allowed} to {lines}")
    } else {
        return None;
    };
    Some(Finding::new(LIST, *line, message))
}

fn parse(list: &str) -> (Vec<Exception<'_>>, Vec<Finding>) {
    let (mut exceptions, mut findings) = (Vec::new(), Vec::new());
    for (index, entry) in list.lines().enumerate() {
        let entry = entry.trim();
        if entry.is_empty() || entry.starts_with('#') {
            continue;
        }
        let line = index + 1;
        let parsed = entry.split_once(' ').and_then(|(path, allowed)| {
            Some(Exception { path, allowed: allowed.trim().parse().ok()?, line })
        });
        match parsed {
            Some(exception) if exception.allowed <= LINES_MAX_LISTED => exceptions.push(exception),
            Some(exception) => {
                let allowed = exception.allowed;
                let message =
                    format!("{allowed} lines exceeds the hard limit of {LINES_MAX_LISTED}");
                findings.push(Finding::new(LIST, line, message));
            }
            None => {
                let message = "expected a path, a space, and a number of lines".to_owned();
                findings.push(Finding::new(LIST, line, message));
            }
        }
    }
    (exceptions, findings)
}

#[cfg(test)]
mod tests {
    use super::{LIST, check};
    use crate::tidy::tree::{SourceFile, Tree};

    /// The locations of the findings for one file of this length and an exception list.
    fn locations(lines: usize, list: &str) -> Vec<(String, usize)> {
        let files = vec![
            SourceFile::new("a.rs", "x\n".repeat(lines)),
            SourceFile::new(LIST, list.to_owned()),
        ];
        let findings = check(&Tree { files });
        findings.into_iter().map(|finding| (finding.path, finding.line)).collect()
    }

    #[test]
    fn limit_is_four_hundred_lines() {
        assert!(locations(400, "").is_empty());
        assert_eq!(locations(401, ""), [("a.rs".to_owned(), 401)]);
    }

    #[test]
    fn exception_raises_the_limit() {
        assert!(locations(500, "# why\na.rs 500\n").is_empty());
        assert_eq!(locations(501, "a.rs 500"), [("a.rs".to_owned(), 501)]);
    }

    #[test]
    fn stale_exceptions_are_reported() {
        assert!(locations(480, "a.rs 500").is_empty());
        assert_eq!(locations(479, "a.rs 500"), [(LIST.to_owned(), 1)]);
        assert_eq!(locations(399, "a.rs 410"), [(LIST.to_owned(), 1)]);
        assert_eq!(locations(1, "gone.rs 410"), [(LIST.to_owned(), 1)]);
    }

    #[test]
    fn invalid_exceptions_are_reported() {
        let at = |path: &str, line| (path.to_owned(), line);
        assert_eq!(locations(801, "\na.rs 801"), [at(LIST, 2), at("a.rs", 401)]);
        assert_eq!(locations(1, "a.rs many"), [at(LIST, 1)]);
    }
}
