//! Requires every metric to be in docs/reference/metrics.md. That page is generated, so this finds
//! the metrics that its generator misses.
//!
//! Looks at string literals in the `metrics` module of each crate under server/. Names that are
//! assembled at run time are not detected.

use super::Finding;
use super::tree::Tree;

const PREFIXES: [&str; 2] = ["tollgate_", "ratelimit_"];
const DOCUMENT: &str = "docs/reference/metrics.md";
const ADVICE: &str =
    "use `declare_metrics!` in a module that `TOPICS` lists, and run `cargo xtask codegen`";

/// Reports undocumented metrics.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let document = tree.find(DOCUMENT).map_or("", |file| file.text.as_str());
    let documented: Vec<&str> =
        document.split(|c: char| c != '_' && !c.is_alphanumeric()).collect();
    let mut findings = Vec::new();
    for (file, code) in tree.rust().filter(|(file, _)| is_metrics_module(&file.path)) {
        for literal in &code.strings {
            let name = literal.text.as_str();
            if is_metric(name) && !documented.contains(&name) {
                let message = format!("metric {name} is not in {DOCUMENT}: {ADVICE}");
                findings.push(Finding::new(&file.path, literal.line, message));
            }
        }
    }
    findings
}

fn is_metrics_module(path: &str) -> bool {
    let module = path.split_once("/src/").map_or("", |(_, module)| module);
    path.starts_with("server/") && (module == "metrics.rs" || module.starts_with("metrics/"))
}

fn is_metric(name: &str) -> bool {
    let rest = PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix));
    let is_plain = |c: char| c == '_' || c.is_ascii_lowercase() || c.is_ascii_digit();
    rest.is_some_and(|rest| !rest.is_empty() && rest.chars().all(is_plain) && !rest.ends_with('_'))
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::tidy::tree::{SourceFile, Tree};

    #[test]
    fn undocumented_metrics_are_reported() {
        let source = "const A: &str = \"tollgate_checks\";\nconst B: &str = \"tollgate_checks_total\";\n\
                      // \"tollgate_x\"\nconst C: &str = \"ratelimit_over\";\nconst D: &str = \"tollgate_\";\n";
        let lines = |path: &str, document: &str| -> Vec<usize> {
            let files = vec![
                SourceFile::new(path, source.to_owned()),
                SourceFile::new("docs/reference/metrics.md", document.to_owned()),
            ];
            check(&Tree { files }).into_iter().map(|finding| finding.line).collect()
        };
        assert_eq!(lines("server/src/metrics.rs", "`tollgate_checks_total`: all"), [1, 4]);
        assert_eq!(lines("server/src/metrics/names.rs", "tollgate_checks ratelimit_over"), [2]);
        assert_eq!(lines("server/telemetry/src/metrics/mod.rs", ""), [1, 2, 4]);
        assert!(lines("core/src/metrics.rs", "").is_empty());
    }
}
