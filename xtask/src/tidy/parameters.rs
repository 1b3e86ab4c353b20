//! Rejects tuple patterns as function parameters: they hide unrelated arguments in an unnamed type.
//!
//! Closures and trait implementations are exempt, because they do not choose their signatures.

use super::Finding;
use super::tree::Tree;

/// Reports every tuple parameter.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, code) in tree.rust() {
        for parameter in &code.tuple_parameters {
            let name = &parameter.text;
            let message = format!("fn {name} takes a tuple: use separate parameters or a struct");
            findings.push(Finding::new(&file.path, parameter.line, message));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::tidy::tree::{SourceFile, Tree};

    fn lines(text: &str) -> Vec<usize> {
        let findings = check(&Tree { files: vec![SourceFile::new("a.rs", text.to_owned())] });
        findings.into_iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn tuple_parameters_are_rejected() {
        let text = "fn a((x, y): P) {}\nimpl A { fn b(&self, &(x, y): &P) {} }\n\
                    trait T { fn c(all @ (x, y): P) {} }";
        assert_eq!(lines(text), [1, 2, 3]);
    }

    #[test]
    fn closures_and_trait_impls_pass() {
        let text = "fn a(Id(x): Id, pair: (u8, u8), (): ()) { b(|(x, y): P| x) }\n\
                    impl From<P> for A { fn from((x, y): P) -> A {\nfn nested((x, y): P) {} } }";
        assert_eq!(lines(text), [3]);
    }
}
