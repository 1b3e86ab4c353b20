//! What is wrong with an expression, where, and what would be right.

use std::fmt;

use cel::common::ast::SourceInfo;

use super::binding::{DEPTH_MAX, LOOPS_MAX, NODES_MAX};
use super::calls::{FUNCTIONS, MACROS, METHODS};
use super::facts::ROOTS;
use super::parsing::SOURCE_BYTES_MAX;

/// Why an expression is no policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadPolicy {
    /// Line and column, from one; none if it is about the whole.
    place: Option<(usize, usize)>,
    wrong: Wrong,
}

impl BadPolicy {
    /// Line and column of what is wrong, both from one, in characters; none if it is the whole.
    pub fn place(&self) -> Option<(usize, usize)> {
        self.place
    }

    pub(super) fn at(line: usize, column: usize, wrong: Wrong) -> Self {
        Self { place: Some((line, column)), wrong }
    }

    /// Something wrong with a node of the expression.
    pub(super) fn of_node(source: &SourceInfo, id: u64, wrong: Wrong) -> Self {
        let place = source.offset_for(id).and_then(|(start, _)| {
            let before = source.source.get(..start as usize)?;
            let line = before.rfind('\n').map_or(before, |end| &before[end + 1..]);
            Some((before.matches('\n').count() + 1, line.chars().count() + 1))
        });
        Self { place, wrong }
    }
}

impl From<Wrong> for BadPolicy {
    fn from(wrong: Wrong) -> Self {
        Self { place: None, wrong }
    }
}

impl fmt::Display for BadPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.place {
            Some((1, column)) => write!(f, "column {column}: {}", self.wrong),
            Some((line, column)) => write!(f, "line {line}, column {column}: {}", self.wrong),
            None => self.wrong.fmt(f),
        }
    }
}

impl std::error::Error for BadPolicy {}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Wrong {
    #[error("the expression has {0} bytes, at most {SOURCE_BYTES_MAX} may be")]
    Long(usize),
    #[error("{0}")]
    Syntax(String),
    #[error("the expression cannot be read: the parser gave up")]
    Parser,
    #[error(
        "more than {NODES_MAX} names, values and operators; many values are better put in a claim or in the context"
    )]
    Large,
    #[error("nested deeper than {DEPTH_MAX} levels")]
    Deep,
    #[error("more than {LOOPS_MAX} loops inside each other")]
    Loops,
    #[error("unknown name `{0}`; there are {names}", names = roots())]
    Name(String),
    #[error("`{root}` has no `{field}`; it has {all}", all = list(fields))]
    Field { root: String, field: String, fields: &'static [&'static str] },
    #[error("`{0}` is no value by itself; say which of its fields is meant: {fields}", fields = list(.1))]
    Root(String, &'static [&'static str]),
    #[error("`{0}` is the name of a fact; the loop's variable needs another")]
    Taken(String),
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
    Never(String),
}

/// Texts of other libraries are cut: they may repeat the whole expression.
const FOREIGN_CHARS_MAX: usize = 200;

/// The first line of what another library says.
pub(super) fn foreign(text: &str) -> String {
    text.lines().next().unwrap_or_default().chars().take(FOREIGN_CHARS_MAX).collect()
}

fn roots() -> String {
    list(&ROOTS.map(|(root, _)| root))
}

fn list(names: &[&str]) -> String {
    names.join(", ")
}
