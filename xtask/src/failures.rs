//! Extracts the output of failed tests from `cargo test`.
//!
//! In a run of many minutes their messages stand far above the last line, and a log that is cut in
//! the middle loses them. So the error that ends the run repeats them.

/// Lines that are repeated from the start of a test's error, where its cause stands.
const HEAD_LINES: usize = 10;

/// Lines that are repeated from the end of a test's output.
const TAIL_LINES: usize = 20;

/// Failed tests whose lines are repeated, at most.
const TESTS_MAX: usize = 20;

/// The sections `---- NAME stdout ----` of this output, shortened and indented, and the tests that
/// never ended; empty if no test failed.
pub(crate) fn summarize(output: &str) -> String {
    let mut sections: Vec<(&str, Vec<&str>)> = Vec::new();
    let mut is_inside = false;
    for line in output.lines() {
        let name = line.strip_prefix("---- ").and_then(|rest| rest.strip_suffix(" ----"));
        if let Some(name) = name {
            let name = name.strip_suffix(" stdout").unwrap_or(name);
            sections.push((name, Vec::new()));
            is_inside = true;
        } else if line == "failures:" || line.starts_with("test result: ") {
            is_inside = false;
        } else if let (true, Some((_, lines))) = (is_inside, sections.last_mut()) {
            lines.push(line);
        }
    }
    sections.extend(unfinished(output).map(|name| (name, vec!["the test did not end"])));
    sections.iter().take(TESTS_MAX).map(|(name, lines)| section(name, lines)).collect()
}

/// The tests that were reported as slow, and have no result.
fn unfinished(output: &str) -> impl Iterator<Item = &str> {
    let tests = output.lines().filter_map(|line| line.strip_prefix("test "));
    let slow = tests.filter_map(|line| Some(line.split_once(" has been running for over")?.0));
    slow.filter(move |name| !output.contains(&format!("test {name} ... ")))
}

fn section(name: &str, lines: &[&str]) -> String {
    let mut lines = without_backtraces(lines);
    let tail = lines.split_off(lines.len().saturating_sub(TAIL_LINES));
    // The logs of the test's processes come before its error.
    let is_error = |line: &&str| line.starts_with("Error: ") || line.contains(" panicked at ");
    let error = lines.iter().position(is_error).unwrap_or(lines.len());
    let mut head = lines.split_off(error);
    if head.len() > HEAD_LINES {
        head.truncate(HEAD_LINES);
        head.push("[…]");
    }
    let quoted: String = head.iter().chain(&tail).map(|line| format!("\n    {line}")).collect();
    format!("\n  {name}{quoted}")
}

/// The lines that are neither blank nor in a backtrace, which names little but the test runner.
fn without_backtraces<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    let mut is_backtrace = false;
    let is_useful = |line: &&str| {
        is_backtrace =
            line.eq_ignore_ascii_case("stack backtrace:") || is_backtrace && line.starts_with(' ');
        !is_backtrace && !line.trim().is_empty()
    };
    lines.iter().copied().filter(is_useful).collect()
}

#[cfg(test)]
mod tests {
    use super::{TAIL_LINES, summarize};

    #[test]
    fn test_that_never_ended_is_named() {
        let slow = "has been running for over 60 seconds";
        let output = format!("test a {slow}\ntest b {slow}\ntest a ... ok\n");
        assert_eq!(summarize(&output), "\n  b\n    the test did not end");
    }

    #[test]
    fn failed_tests_are_quoted_in_short() {
        let long: String = (0..=TAIL_LINES).map(|line| format!("line {line}\n")).collect();
        let output = format!(
            "test a::good ... ok\ntest a::bad ... FAILED\ntest b ... FAILED\n\nfailures:\n\n\
             ---- a::bad stdout ----\nError: no leader\n\n---- b stdout ----\n{long}\n\n\
             failures:\n    a::bad\n    b\n\ntest result: FAILED. 1 passed; 2 failed\n"
        );
        let quoted = summarize(&output);
        assert!(
            quoted.starts_with("\n  a::bad\n    Error: no leader\n  b\n    line 1\n"),
            "{quoted}"
        );
        assert!(quoted.ends_with(&format!("line {TAIL_LINES}")), "{quoted}");
        assert_eq!(summarize("test a::good ... ok\n\ntest result: ok. 1 passed\n"), "");
    }

    #[test]
    fn long_error_keeps_its_cause() {
        let page: String = (0..100).map(|line| format!("metric {line}\n")).collect();
        let frames: String = (0..30).map(|frame| format!("  {frame}: runner\n")).collect();
        let output = format!(
            "---- a stdout ----\nnode log\nError: no leader\n{page}\nStack backtrace:\n{frames}\n"
        );
        let quoted = summarize(&output);
        assert!(quoted.starts_with("\n  a\n    Error: no leader\n    metric 0\n"), "{quoted}");
        assert!(quoted.contains("metric 8\n    […]\n    metric 80\n"), "{quoted}");
        assert!(quoted.ends_with("metric 99"), "{quoted}");
    }
}
