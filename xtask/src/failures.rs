//! Extracts the output of failed tests from `cargo test`.
//!
//! In a run of many minutes their messages stand far above the last line, and a log that is cut in
//! the middle loses them. So the error that ends the run repeats them.

/// Lines of a failed test that are repeated, at most; the last say what went wrong.
const LINES_MAX: usize = 30;

/// Failed tests whose lines are repeated, at most.
const TESTS_MAX: usize = 20;

/// The sections `---- NAME stdout ----` of this output, shortened and indented; empty if no test
/// failed.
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
    sections.iter().take(TESTS_MAX).map(|(name, lines)| section(name, lines)).collect()
}

fn section(name: &str, lines: &[&str]) -> String {
    let lines: Vec<_> = lines.iter().filter(|line| !line.trim().is_empty()).collect();
    let tail = &lines[lines.len().saturating_sub(LINES_MAX)..];
    let tail: String = tail.iter().map(|line| format!("\n    {line}")).collect();
    format!("\n  {name}{tail}")
}

#[cfg(test)]
mod tests {
    use super::{LINES_MAX, summarize};

    #[test]
    fn failed_tests_are_quoted_in_short() {
        let long: String = (0..=LINES_MAX).map(|line| format!("line {line}\n")).collect();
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
        assert!(quoted.ends_with(&format!("line {LINES_MAX}")), "{quoted}");
        assert_eq!(summarize("test a::good ... ok\n\ntest result: ok. 1 passed\n"), "");
    }
}
