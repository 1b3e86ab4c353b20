//! Policy compile errors, with position and hint.

use std::fmt;

use cel::common::ast::SourceInfo;

use super::binding::{DEPTH_MAX, LOOPS_MAX, NODES_MAX};
use super::calls::{FUNCTIONS, MACROS, METHODS};
use super::parsing::SOURCE_BYTES_MAX;
use super::variables::ROOTS;

/// Why an expression does not compile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyError {
    /// Line and column, from one; none if it is about the whole.
    position: Option<(usize, usize)>,
    kind: ErrorKind,
}

impl PolicyError {
    /// Line and column of what is wrong, both from one, in characters; none if it is the whole.
    pub fn position(&self) -> Option<(usize, usize)> {
        self.position
    }

    pub(super) fn at(line: usize, column: usize, kind: ErrorKind) -> Self {
        Self { position: Some((line, column)), kind }
    }

    /// An error at a node of the expression.
    pub(super) fn at_node(source: &SourceInfo, id: u64, kind: ErrorKind) -> Self {
        let position = source.offset_for(id).and_then(|(start, _)| {
            let before = source.source.get(..start as usize)?;
            let line = before.rfind('\n').map_or(before, |end| &before[end + 1..]);
            Some((before.matches('\n').count() + 1, line.chars().count() + 1))
        });
        Self { position, kind }
    }
}

impl From<ErrorKind> for PolicyError {
    fn from(kind: ErrorKind) -> Self {
        Self { position: None, kind }
    }
}

impl fmt::Display for PolicyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.position {
            Some((1, column)) => write!(f, "column {column}: {}", self.kind),
            Some((line, column)) => write!(f, "line {line}, column {column}: {}", self.kind),
            None => self.kind.fmt(f),
        }
    }
}

impl std::error::Error for PolicyError {}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ErrorKind {
    #[error("the expression has {0} bytes, at most {SOURCE_BYTES_MAX} may be")]
    TooLong(usize),
    #[error("{0}")]
    Syntax(String),
    #[error("the expression cannot be read: the parser gave up")]
    Parser,
    #[error(
        "more than {NODES_MAX} names, values and operators; many values are better put in a claim or in the context"
    )]
    TooLarge,
    #[error("nested deeper than {DEPTH_MAX} levels")]
    TooDeep,
    #[error("more than {LOOPS_MAX} loops inside each other")]
    Loops,
    #[error("unknown name `{0}`; there are {names}", names = roots())]
    Name(String),
    #[error("`{root}` has no `{field}`; it has {all}", all = list(fields))]
    Field { root: String, field: String, fields: &'static [&'static str] },
    #[error("`{0}` is no value by itself; say which of its fields is meant: {fields}", fields = list(.1))]
    Root(String, &'static [&'static str]),
    #[error("`{0}` is the name of a fact; the loop's variable needs another")]
    Shadows(String),
    #[error(
        "there is no function `{0}` that is called like this; there are {methods} behind a value and a dot, and {functions}",
        methods = list(&[MACROS, METHODS].concat()),
        functions = list(FUNCTIONS)
    )]
    Function(String),
    #[error("`map` is not here, because lists could grow; `exists`, `all` and `filter` are")]
    Map,
    #[error("types cannot be made here")]
    Struct,
    #[error("the pattern of `matches` must be a string literal")]
    Pattern,
    #[error("the pattern of `matches` is wrong: {0}")]
    Regex(String),
    #[error("names of headers are in lower case: `{}`", .0.to_ascii_lowercase())]
    UpperCase(String),
    #[error(
        "`{0}` has a list of values for each name, which never is a text: say `'text' in {0}['name']`"
    )]
    Values(&'static str),
    #[error("it gives a value of type {0}, never true or false")]
    NotBool(String),
    #[error("it can never be true or false: {0}")]
    AlwaysFails(String),
}

/// Texts of other libraries are cut: they may repeat the whole expression.
const EXCERPT_CHARS_MAX: usize = 200;

/// The first line of a library's error message.
pub(super) fn excerpt(text: &str) -> String {
    text.lines().next().unwrap_or_default().chars().take(EXCERPT_CHARS_MAX).collect()
}

fn roots() -> String {
    list(&ROOTS.map(|(root, _)| root))
}

fn list(names: &[&str]) -> String {
    names.join(", ")
}
