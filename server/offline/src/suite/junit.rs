//! Writes test results as JUnit XML, with one suite for each file.

use std::fmt::Write as _;

use super::TestResult;
use crate::markup::Escaped;

/// The XML document for these results, which are in the order of their files.
pub fn junit(results: &[TestResult]) -> String {
    let counts = |results: &[TestResult]| {
        let failures = results.iter().filter(|result| !result.failures.is_empty()).count();
        format!(r#"tests="{}" failures="{failures}" errors="0" time="0""#, results.len())
    };
    let mut xml = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    // Writing to a string does not fail.
    let _ = writeln!(xml, r#"<testsuites name="tollgate" {}>"#, counts(results));
    for suite in results.chunk_by(|one, next| one.file == next.file) {
        let file = Escaped(&suite[0].file);
        let _ = writeln!(xml, r#"  <testsuite name="{file}" {}>"#, counts(suite));
        for TestResult { name, line, failures, .. } in suite {
            let name = Escaped(name);
            let _ = write!(
                xml,
                r#"    <testcase name="{name}" classname="{file}" file="{file}" line="{line}" time="0">"#
            );
            if let Some(first) = failures.first() {
                let _ = write!(xml, r#"<failure message="{}">"#, Escaped(&first.message));
                for failure in failures {
                    let _ = writeln!(xml, "{file}:{}: {}", failure.line, Escaped(&failure.message));
                }
                xml.push_str("</failure>");
            }
            xml.push_str("</testcase>\n");
        }
        xml.push_str("  </testsuite>\n");
    }
    xml + "</testsuites>\n"
}
