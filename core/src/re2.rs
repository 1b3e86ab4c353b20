//! Compiles every regular expression that users write.
//!
//! Users bring their patterns from CEL, Envoy and Go, which have RE2's syntax. There `\d`, `\s`, `\w`
//! and `\b` are ASCII, whereas the `regex` crate extends them to Unicode.

use std::convert::Infallible;

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, AssertionKind, Ast, ClassPerl, ClassPerlKind, ClassSetItem, Span};

/// Compiles a pattern into at most `bytes_max` bytes.
///
/// # Errors
/// The cause in one line, without the pattern.
pub fn compile(pattern: &str, bytes_max: usize) -> Result<Regex, String> {
    let built = RegexBuilder::new(&rewrite(pattern, false)?).size_limit(bytes_max).build();
    built.map_err(|error| {
        // Earlier lines mark the position.
        let text = error.to_string();
        text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
    })
}

/// The pattern with both cases of each literal letter. Unlike `(?i)`, this leaves `[A-Z]` alone,
/// whose author tells the cases apart.
pub(crate) fn fold_literals(pattern: &str) -> Option<String> {
    rewrite(pattern, true).ok()
}

fn rewrite(pattern: &str, folds_literals: bool) -> Result<String, String> {
    let tree = Parser::new().parse(pattern).map_err(|error| error.kind().to_string())?;
    let rewriter = Rewriter { pattern, folds_literals, output: String::new(), copied: 0 };
    let Ok(output) = ast::visit(&tree, rewriter);
    Ok(output)
}

struct Rewriter<'a> {
    pattern: &'a str,
    folds_literals: bool,
    output: String,
    /// The bytes of `pattern` that `output` stands for.
    copied: usize,
}

impl Rewriter<'_> {
    fn replace(&mut self, span: Span, text: &str) {
        self.output.extend([&self.pattern[self.copied..span.start.offset], text]);
        self.copied = span.end.offset;
    }

    fn replace_class(&mut self, class: &ClassPerl) {
        let members = match class.kind {
            ClassPerlKind::Digit => "0-9",
            ClassPerlKind::Space => r"\t\n\f\r\x20",
            ClassPerlKind::Word => "0-9A-Za-z_",
        };
        let negation = if class.negated { "^" } else { "" };
        self.replace(class.span, &format!("[{negation}{members}]"));
    }
}

impl ast::Visitor for Rewriter<'_> {
    type Output = String;
    type Err = Infallible;

    fn finish(self) -> Result<String, Infallible> {
        Ok(self.output + &self.pattern[self.copied..])
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), Infallible> {
        match node {
            Ast::ClassPerl(class) => self.replace_class(class),
            Ast::Assertion(it) if it.kind == AssertionKind::WordBoundary => {
                self.replace(it.span, r"(?-u:\b)");
            }
            Ast::Assertion(it) if it.kind == AssertionKind::NotWordBoundary => {
                self.replace(it.span, r"(?-u:\B)");
            }
            Ast::Literal(it) if self.folds_literals && it.c.is_ascii_alphabetic() => {
                self.replace(it.span, &format!("(?i-u:{})", it.c));
            }
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        if let ClassSetItem::Perl(class) = item {
            self.replace_class(class);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn perl_classes_are_ascii() {
        for (pattern, matching, other) in [
            (r"^\d+$", "42", "٤٢"),
            (r"^[\w-]{3,64}$", "a-b_9", "äbc"),
            (r"^[^\W\d]$", "a", "é"),
            (r"^\D\S\W$", "٤\u{a0}é", "4 a"),
            (r"(?x)^ \s $", " ", "\u{b}"),
            (r"a\b", "aé", "ab"),
            (r"a\B", "ab", "aé"),
            (r"^\\d.\pL$", r"\déé", "1éé"),
        ] {
            let regex = compile(pattern, 256 << 10).unwrap();
            assert!(regex.is_match(matching) && !regex.is_match(other), "{pattern}");
        }
        assert!(compile("(", 1 << 10).is_err() && compile("a{999}", 1 << 10).is_err());
    }
}
