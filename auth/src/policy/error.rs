//! Policy compile errors, with position and hint.

use std::fmt;
use std::ops::RangeInclusive;

use cel::common::ast::SourceInfo;

use super::binding::{DEPTH_MAX, LOOPS_MAX, NODES_MAX, POINTER_STEPS_MAX};
use super::calls::{FUNCTIONS, MACROS, METHODS};
use super::parsing::SOURCE_BYTES_MAX;
use super::strings;
use super::variables::{RESPONSE_ROOTS, ROOTS};

/// Why an expression does not compile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyError {
    /// Line and column, from one; none if it is about the whole.
    position: Option<(usize, usize)>,
    pub(super) kind: ErrorKind,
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
            Some((1, column)) => write!(f, "column {column} of the expression: {}", self.kind),
            Some((line, column)) => {
                write!(f, "line {line}, column {column} of the expression: {}", self.kind)
            }
            None => self.kind.fmt(f),
        }
    }
}

impl std::error::Error for PolicyError {}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ErrorKind {
    #[error("the expression must be at most {SOURCE_BYTES_MAX} bytes, found {0}")]
    TooLong(usize),
    #[error("{0}")]
    Syntax(String),
    #[error("cannot parse the CEL expression")]
    Parser,
    #[error(
        "the expression has more than {NODES_MAX} names, values and operators; move long lists of \
         values into a claim or into `context`"
    )]
    TooLarge,
    #[error("the expression is nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    #[error("loops such as `exists` and `all` are nested more than {LOOPS_MAX} levels deep")]
    Loops,
    #[error("unknown variable `{0}`; known variables: {names}", names = roots())]
    Name(String),
    #[error("`{root}` has no field `{field}`; known fields: {all}", all = list(fields))]
    Field { root: String, field: String, fields: &'static [&'static str] },
    #[error(
        "`{0}` cannot be used as a value; select one of its fields: {fields}", fields = list(.1)
    )]
    Root(String, &'static [&'static str]),
    #[error("loop variable `{0}` shadows a built-in variable; choose another name")]
    Shadows(String),
    #[error(
        "unknown function `{0}`, or wrong form of call; methods, called as `x.f()`: {methods}; \
         functions, called as `f(x)`: {functions}",
        methods = list(&[MACROS, METHODS, &strings::METHODS.map(|it| it.name)].concat()),
        functions = list(&[FUNCTIONS, &[strings::QUOTE]].concat())
    )]
    Function(String),
    #[error("`{name}` takes {counts}, found {found}", counts = arguments(takes))]
    Arguments { name: &'static str, takes: RangeInclusive<usize>, found: usize },
    #[error("the CEL macro `map` is not supported; use `exists`, `all` or `filter`")]
    Map,
    #[error("CEL message literals such as `Type{{field: 1}}` are not supported")]
    Struct,
    #[error("the pattern of `matches` must be a string literal")]
    Pattern,
    #[error("invalid regular expression in `matches`: {0}")]
    Regex(String),
    #[error("header names in an expression must be in lower case: write `{}`", .0.to_ascii_lowercase())]
    UpperCase(String),
    #[error(
        "`{0}` holds a list of values for each name, and a list never equals a string: write \
         `'text' in {0}['name']`"
    )]
    Values(&'static str),
    #[error("the expression must evaluate to {expected}, found type `{found}`")]
    WrongType { expected: &'static str, found: String },
    #[error(
        "`containsIP` must be called on `cidr` of a literal network, as in \
         `cidr('10.0.0.0/8').containsIP(request.source_ip)`"
    )]
    Network,
    #[error("the expression fails for every request: {0}")]
    AlwaysFails(String),
    #[error(
        "`response` and `usage` are known only when a request ends, so only `cost` can read them"
    )]
    TooEarly,
    #[error("`{0}` must be indexed by a string literal, as in `{0}['…']`")]
    Unnamed(&'static str),
    #[error("`{0}` is indexed by one JSON pointer: write `{0}['/{1}']`")]
    Pointer(&'static str, String),
    #[error(
        "a pointer into `request.body` has 1 to {POINTER_STEPS_MAX} names, each after one `/`, as \
         in `/params/name`"
    )]
    Member,
    #[error("a pointer with `*` always gives a list: write `size(request.body['{0}']) > 0`")]
    Wildcard(String),
}

/// Texts of other libraries are cut: they may repeat the whole expression.
const EXCERPT_CHARS_MAX: usize = 200;

/// The first line of a library's error message.
pub(super) fn excerpt(text: &str) -> String {
    text.lines().next().unwrap_or_default().chars().take(EXCERPT_CHARS_MAX).collect()
}

fn arguments(counts: &RangeInclusive<usize>) -> String {
    match (*counts.start(), *counts.end()) {
        (0, 0) => "no arguments".to_owned(),
        (1, 1) => "1 argument".to_owned(),
        (fewest, most) => format!("{fewest} or {most} arguments"),
    }
}

fn roots() -> String {
    let mut of_request = ROOTS.map(|(root, _)| root).to_vec();
    of_request.retain(|root| !RESPONSE_ROOTS.contains(root));
    format!("{}; in a `cost` also {}", list(&of_request), list(&RESPONSE_ROOTS))
}

fn list(names: &[&str]) -> String {
    format!("`{}`", names.join("`, `"))
}
