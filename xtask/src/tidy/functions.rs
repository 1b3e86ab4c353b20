//! Limits functions to 70 lines, from `fn` to the closing brace.
//!
//! Clippy's `too_many_lines` is weaker: it ignores the signature, comments and blank lines.

use super::Finding;
use super::code::Function;
use super::tree::Tree;

const LINES_MAX: usize = 70;

/// Reports functions that are too long.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, code) in tree.rust() {
        for Function { name, line, length } in &code.functions {
            if *length > LINES_MAX {
                let message =
                    format!("fn {name} has {length} lines; at most {LINES_MAX}: split it up");
                findings.push(Finding::new(&file.path, *line, message));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::tidy::code::Code;
    use crate::tidy::tree::{SourceFile, Tree};

    fn functions(source: &str) -> Vec<(String, usize, usize)> {
        let code = Code::new(source);
        code.functions.into_iter().map(|entry| (entry.name, entry.line, entry.length)).collect()
    }

    #[test]
    fn length_includes_signature_and_comments() {
        let source = "/// Doc.\n#[inline]\npub fn a(\n    x: u8,\n) -> u8 {\n    // }\n    x\n}\n";
        assert_eq!(functions(source), [("a".to_owned(), 3, 6)]);
    }

    #[test]
    fn braces_in_signatures_are_ignored() {
        let source = "fn a<const N: usize>(f: fn(u8) -> u8) -> Ring<{ N + 1 }, fn() -> u8>\nwhere\n\
                      [u8; N]: Sized,\n{\n\"}\";\n'}';\n}\ntrait T { fn b(x: [u8; 2]); fn c() {} }";
        assert_eq!(functions(source), [("a".to_owned(), 1, 7), ("c".to_owned(), 8, 1)]);
    }

    #[test]
    fn nested_and_macro_functions_count() {
        let source =
            "fn a() {\nasync fn b() {\n}\n}\nmacro_rules! m { ($n:ident) => { fn $n() {\n} } }";
        let expected = [("a", 1, 4), ("b", 2, 2), ("n", 5, 2)];
        assert_eq!(
            functions(source),
            expected.map(|(name, at, lines)| (name.to_owned(), at, lines))
        );
    }

    #[test]
    fn limit_is_seventy_lines() {
        let long = |lines: usize| format!("fn a() {{\n{}}}\n", "x;\n".repeat(lines - 2));
        let findings =
            |lines| check(&Tree { files: vec![SourceFile::new("a.rs", long(lines))] }).len();
        assert_eq!((findings(70), findings(71)), (0, 1));
    }
}
