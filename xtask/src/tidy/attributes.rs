//! Requires a `//!` comment at the top of each module, and rejects file-wide lint overrides.
//!
//! Lints are configured once, in the workspace's Cargo.toml. An exception is an `#[expect]` with a
//! reason on a single item. Warnings become errors in CI only, never in the source.

use super::Finding;
use super::code::{Attribute, Code};
use super::tree::{SourceFile, Tree};

/// Reports missing module comments and file-wide lint overrides.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, code) in tree.rust() {
        findings.extend(missing_header(file));
        findings.extend(lint_overrides(file, code));
    }
    findings
}

fn missing_header(file: &SourceFile) -> Option<Finding> {
    let is_required = file.path.split('/').rev().skip(1).any(|folder| folder == "src")
        || file.path.starts_with("tests/")
        || file.path.starts_with("benches/");
    (is_required && !file.text.starts_with("//!")).then(|| {
        let message = "must start with `//!`: what this is, why, and what it does not do";
        Finding::new(&file.path, 1, message.into())
    })
}

fn lint_overrides(file: &SourceFile, code: &Code) -> Vec<Finding> {
    let violation = |Attribute { line, is_inner, content }: &Attribute| {
        let message = if content.contains("deny(warnings") {
            "never deny(warnings) in source: `cargo xtask ci` makes warnings errors"
        } else if *is_inner && sets_level(content, "allow") {
            "no blanket allow: put `#[expect(lint, reason = ...)]` on the one item"
        } else {
            return None;
        };
        Some(Finding::new(&file.path, *line, message.into()))
    };
    code.attributes.iter().filter_map(violation).collect()
}

/// Whether an attribute sets this lint level, directly or through `cfg_attr`.
fn sets_level(content: &str, level: &str) -> bool {
    let call = format!("{level}(");
    content.starts_with(&call) || content.contains(&format!(",{call}"))
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::tidy::tree::{SourceFile, Tree};

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let findings = check(&Tree { files: vec![SourceFile::new(path, text.to_owned())] });
        findings.into_iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn modules_need_a_doc_comment() {
        for path in ["core/src/a/b.rs", "tests/harness/lib.rs", "benches/rls/main.rs"] {
            assert_eq!(lines(path, "use a;\n"), [1], "{path}");
            assert!(lines(path, "//! A.\nuse a;\n").is_empty(), "{path}");
        }
        assert!(lines("core/build.rs", "fn main() {}").is_empty());
    }

    #[test]
    fn blanket_lint_overrides_are_rejected() {
        let blanket = "//! A.\n#![allow(dead_code)]\n#![cfg_attr(test, allow(unused))]\n";
        assert_eq!(lines("core/src/a.rs", blanket), [2, 3]);
        let item = "//! A.\n#[allow(dead_code)]\nfn a() {}\n// #![allow(x)]\n";
        assert!(lines("core/src/a.rs", item).is_empty());
        assert_eq!(lines("core/src/a.rs", "//! A.\n#![deny(warnings)]\n"), [2]);
        assert!(lines("core/src/a.rs", "//! A.\n#![deny(missing_docs)]\n").is_empty());
    }
}
