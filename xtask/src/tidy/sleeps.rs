//! Rejects sleeps in tests, which should wait for an event or advance a manual clock.
//!
//! A fixed delay is either slow or flaky. A marker comment allows two exceptions: polling another
//! process with a deadline, and sleeping on a paused clock.

use super::Finding;
use super::code::Code;
use super::modules::Reachable;
use super::tree::{SourceFile, Tree};

/// Marks a sleep in a polling loop that has a deadline.
const POLL: &str = "// tidy: bounded poll";

/// Marks a sleep on a paused or simulated clock, which takes no real time.
const VIRTUAL: &str = "// tidy: virtual time";

/// Reports unmarked sleeps in test code.
pub(crate) fn check(tree: &Tree, reachable: &Reachable) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, code) in tree.rust() {
        let whole_file = is_test_file(&file.path) || reachable.is_test_only(&file.path);
        findings.extend(sleeps(file, code, whole_file));
    }
    findings
}

fn is_test_file(path: &str) -> bool {
    let mut parts = path.rsplit('/');
    parts.next().is_some_and(|name| name.ends_with("tests.rs")) || parts.any(|part| part == "tests")
}

fn sleeps(file: &SourceFile, code: &Code, whole_file: bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    for call in &code.calls {
        let (name, line) = (call.text.as_str(), call.line);
        if !matches!(name, "sleep" | "sleep_until") || !(whole_file || code.is_test(line)) {
            continue;
        }
        let text = file.text.lines().nth(line - 1).unwrap_or_default();
        if !text.contains(POLL) && !text.contains(VIRTUAL) {
            let message = format!(
                "a test must not {name}: wait for an event or move the clock by hand; \
                 a poll with a deadline says `{POLL}` on this line, one that moves \
                 a paused clock `{VIRTUAL}`"
            );
            findings.push(Finding::new(&file.path, line, message));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::{is_test_file, sleeps};
    use crate::tidy::tree::SourceFile;

    fn lines(text: &str, whole_file: bool) -> Vec<usize> {
        let file = SourceFile::new("a.rs", text.to_owned());
        let findings = sleeps(&file, file.code.as_ref().unwrap(), whole_file);
        findings.into_iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn qualified_sleep_calls_are_detected() {
        let text = "std::thread::sleep(d);\ntokio::time::sleep_until (i).await;\nsleep(d)\n\
                    fn sleep(d: Duration) {}\n// sleep(d)\n\"sleep(d)\";\nuse time::sleep;\n";
        assert_eq!(lines(text, true), [1, 2, 3]);
    }

    #[test]
    fn production_code_may_sleep() {
        let text = "fn a() { sleep(d) }\n#[cfg(test)]\nmod tests {\nfn b() { sleep(d) }\n}\n";
        assert_eq!(lines(text, false), [4]);
        assert!(is_test_file("tests/harness/lib.rs") && is_test_file("core/src/gcra_tests.rs"));
        assert!(!is_test_file("server/src/main.rs") && !is_test_file("core/src/latests/a.rs"));
    }

    #[test]
    fn marked_sleeps_are_accepted() {
        let text = "sleep(step); // tidy: bounded poll\nsleep(step); // tidy: because\n";
        assert_eq!(lines(text, true), [2]);
        assert_eq!(lines("sleep(step); // tidy: virtual time\n", true), [0; 0]);
    }
}
