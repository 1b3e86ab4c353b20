//! An index of one Rust file: everything the checks need, with line numbers.
//!
//! `items` reads the syntax tree. `tokens` reads the token stream, which also covers macro bodies.
//! Both inputs are dropped afterwards, so only one file's syntax tree is in memory at a time.

mod items;
mod tokens;

use std::ops::RangeInclusive;

use proc_macro2::{Span, TokenStream};

/// The index of one file. Line numbers start at 1.
#[derive(Default)]
pub(crate) struct Code {
    /// The first syntax error. If there is one, the rest of the index is incomplete.
    pub(crate) error: Option<Located>,
    /// Identifiers and keywords.
    pub(crate) identifiers: Vec<Located>,
    /// Names of called functions and methods.
    pub(crate) calls: Vec<Located>,
    /// Values of string literals, excluding doc comments.
    pub(crate) strings: Vec<Located>,
    /// Paths in `include!`.
    pub(crate) included_sources: Vec<Located>,
    /// Paths in `include_str!` and `include_bytes!`.
    pub(crate) included_data: Vec<Located>,
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) modules: Vec<Module>,
    /// Tuple patterns in parameters outside trait implementations, each with its function's name.
    pub(crate) tuple_parameters: Vec<Located>,
    test_lines: Vec<RangeInclusive<usize>>,
}

/// A piece of text and the line on which it starts.
pub(crate) struct Located {
    pub(crate) text: String,
    pub(crate) line: usize,
}

/// An outer or inner attribute.
pub(crate) struct Attribute {
    pub(crate) line: usize,
    pub(crate) is_inner: bool,
    /// The text between the brackets, without whitespace and literals.
    pub(crate) content: String,
}

/// A `mod name;` declaration.
pub(crate) struct Module {
    pub(crate) name: String,
    pub(crate) line: usize,
    /// The enclosing inline modules, outermost first.
    pub(crate) parents: Vec<String>,
    /// The value of `#[path]`.
    pub(crate) path: Option<String>,
}

impl Code {
    pub(crate) fn new(source: &str) -> Self {
        let mut code = Self::default();
        code.error = code.index(source).err().map(|error| Located::new(&error, error.span()));
        code
    }

    fn index(&mut self, source: &str) -> syn::Result<()> {
        let stream: TokenStream = source.parse()?;
        tokens::index(stream.clone(), self);
        items::index(&syn::parse2(stream)?, self);
        Ok(())
    }

    /// Whether the line is compiled only under `cfg(test)`.
    pub(crate) fn is_test(&self, line: usize) -> bool {
        self.test_lines.iter().any(|lines| lines.contains(&line))
    }
}

impl Located {
    fn new(text: &impl ToString, span: Span) -> Self {
        Self { text: text.to_string(), line: span.start().line }
    }
}

#[cfg(test)]
mod tests {
    use super::{Code, Located};

    fn pairs(list: &[Located]) -> Vec<(usize, &str)> {
        list.iter().map(|entry| (entry.line, entry.text.as_str())).collect()
    }

    #[test]
    fn identifiers_exclude_comments_and_literals() {
        let code =
            Code::new("mod a;\n// mod b;\n/* { /* \" */ } */\n/// c\nm!(\"mod d\", '{', x);");
        assert_eq!(pairs(&code.identifiers), [(1, "mod"), (1, "a"), (5, "m"), (5, "x")]);
    }

    #[test]
    fn string_literals_keep_their_values() {
        let code = Code::new("/// doc\nm!(\"x\\\"y\",\nr#\"z\"w\"#, b\"q\", '\"', 1);");
        assert_eq!(pairs(&code.strings), [(2, "x\"y"), (3, "z\"w"), (3, "q")]);
    }

    #[test]
    fn raw_identifiers_are_not_keywords() {
        let code = Code::new("m! { r#fn a() {} r#mod b; }");
        assert!(code.modules.is_empty());
    }

    #[test]
    fn cfg_test_covers_one_item() {
        let source = "fn a() {}\n#[cfg(test)]\n#[path = \"t.rs\"]\nmod t { fn b() {} }\n\
                      #[cfg(all(test, unix))]\nuse z;\n#[cfg(not(test))]\nfn c() {\n\
                      #[cfg(test)]\nd();\ne();\n}";
        let code = Code::new(source);
        let lines: Vec<_> = (1..=12).filter(|line| code.is_test(*line)).collect();
        assert_eq!(lines, [2, 3, 4, 5, 6, 9, 10]);
    }

    #[test]
    fn inner_cfg_test_covers_whole_file() {
        assert!(Code::new("//! A.\n#![cfg(test)]\nfn a() {}").is_test(3));
    }

    #[test]
    fn syntax_errors_are_reported() {
        for source in ["\"a", "r#\"a", "'", "'\\", "/* a", "b'", "r#", "'é", "\"\\", "{ a"] {
            assert!(Code::new(source).error.is_some(), "{source}");
        }
        assert_eq!(Code::new("fn a() {}\nlet b;").error.unwrap().line, 2);
    }
}
