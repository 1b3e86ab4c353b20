//! The product's source files, and a search for code patterns that ignores layout and tests.
//!
//! A pattern is Rust text with three placeholders: `{code}` matches a word in lower case,
//! `{status}` matches a name or a number, and `…` skips to the text that follows it.

use anyhow::{Context as _, Result, anyhow};
use proc_macro2::{Delimiter, TokenStream, TokenTree};

use crate::tidy::code::Code;
use crate::tidy::tree::SourceFile;

/// All files that the pages are made from.
pub(super) struct Sources(Vec<Source>);

/// One Rust file.
pub(super) struct Source {
    pub(super) path: String,
    pub(super) text: String,
    pub(super) code: Code,
    pub(super) tokens: TokenStream,
    /// The tokens outside tests, without whitespace and comments.
    compact: String,
    /// The offset in `compact` and the line of each token.
    lines: Vec<(usize, usize)>,
}

/// A match of a pattern.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Match<'a> {
    pub(super) line: usize,
    pub(super) code: &'a str,
    pub(super) status: &'a str,
}

impl Sources {
    pub(super) fn new(files: Vec<SourceFile>) -> Result<Self> {
        let rust = files.into_iter().filter_map(|file| Some((file.path, file.text, file.code?)));
        let sources = rust.map(|(path, text, code)| Source::new(path, text, code));
        sources.collect::<Result<_>>().map(Self)
    }

    /// The files whose path starts with `prefix`.
    pub(super) fn under(&self, prefix: &str) -> impl Iterator<Item = &Source> {
        self.0.iter().filter(move |source| source.path.starts_with(prefix))
    }

    pub(super) fn file(&self, path: &str) -> Result<&Source> {
        let found = self.0.iter().find(|source| source.path == path);
        found.with_context(|| format!("{path} is gone: update its path in xtask/src/reference"))
    }

    #[cfg(test)]
    pub(super) fn of(path: &str, text: &str) -> Self {
        Self::new(vec![SourceFile::new(path, text.to_owned())]).unwrap()
    }
}

impl Source {
    fn new(path: String, text: String, code: Code) -> Result<Self> {
        let tokens: TokenStream =
            text.parse().map_err(|error| anyhow!("{path}: fix its syntax: {error}"))?;
        let (compact, lines) = (String::new(), Vec::new());
        let mut source = Self { path, text, code, tokens: tokens.clone(), compact, lines };
        source.flatten(tokens);
        Ok(source)
    }

    /// An error about a line of this file.
    pub(super) fn error(&self, line: usize, message: &str) -> anyhow::Error {
        anyhow!("{}:{line}: {message}", self.path)
    }

    /// Every match of `pattern`, in order.
    pub(super) fn find(&self, pattern: &str) -> Vec<Match<'_>> {
        let pattern = without_whitespace(pattern);
        let at = |(offset, line): &(usize, usize)| {
            match_start(&self.compact[*offset..], &pattern, *line)
        };
        self.lines.iter().filter_map(at).collect()
    }

    fn flatten(&mut self, tokens: TokenStream) {
        for token in tokens {
            let line = token.span().start().line;
            let TokenTree::Group(group) = token else {
                self.push(&token.to_string(), line);
                continue;
            };
            let (open, close) = match group.delimiter() {
                Delimiter::Parenthesis => ("(", ")"),
                Delimiter::Bracket => ("[", "]"),
                Delimiter::Brace | Delimiter::None => ("{", "}"),
            };
            self.push(open, line);
            self.flatten(group.stream());
            self.push(close, group.span().end().line);
        }
    }

    fn push(&mut self, token: &str, line: usize) {
        if !self.code.is_test(line) {
            self.lines.push((self.compact.len(), line));
            self.compact.push_str(token);
        }
    }
}

pub(super) fn without_whitespace(text: &str) -> String {
    text.split_whitespace().collect()
}

fn match_start<'a>(mut text: &'a str, mut pattern: &str, line: usize) -> Option<Match<'a>> {
    let mut found = Match { line, ..Match::default() };
    while let Some(next) = pattern.chars().next() {
        if let Some(rest) = pattern.strip_prefix("{code}") {
            (found.code, text) = split_word(text, |c| c.is_ascii_lowercase())?;
            pattern = rest;
        } else if let Some(rest) = pattern.strip_prefix("{status}") {
            (found.status, text) = split_word(text, |c| c.is_ascii_alphabetic())?;
            pattern = rest;
        } else if let Some(rest) = pattern.strip_prefix('…') {
            text = &text[text.find(rest.split(['{', '…']).next()?)?..];
            pattern = rest;
        } else {
            text = text.strip_prefix(next)?;
            pattern = &pattern[next.len_utf8()..];
        }
    }
    Some(found)
}

/// Splits off a non-empty word of letters, digits and underscores.
fn split_word(text: &str, is_letter: fn(char) -> bool) -> Option<(&str, &str)> {
    let end = text.find(|c: char| !(is_letter(c) || c.is_ascii_digit() || c == '_'))?;
    (end > 0).then(|| text.split_at(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_ignore_layout_and_tests() {
        let text = "fn a() {\nf(\nS::B, // c\n\"x_1\");\nf(S::B, \"no code\"); }\n\
                    #[cfg(test)]\nfn t() { f(S::C, \"y\"); }";
        let sources = Sources::of("a.rs", text);
        let found = sources.file("a.rs").unwrap().find(r#"f(S::{status}, "{code}""#);
        assert_eq!(found, [Match { line: 2, code: "x_1", status: "B" }]);
    }

    #[test]
    fn ellipsis_skips_to_following_text() {
        let sources = Sources::of("a.rs", "fn a() { S::A; } fn b() { x; S::B; S::C; }");
        assert_eq!(sources.file("a.rs").unwrap().find("fn b(… S::{status}")[0].status, "B");
    }

    #[test]
    fn missing_file_is_an_error() {
        let error = Sources::of("a.rs", "").file("b.rs").err().unwrap();
        assert!(error.to_string().starts_with("b.rs is gone"));
    }

    #[test]
    fn syntax_error_names_its_file() {
        let error = Sources::new(vec![SourceFile::new("a.rs", "{".into())]).err().unwrap();
        assert!(error.to_string().starts_with("a.rs: fix its syntax"));
    }
}
