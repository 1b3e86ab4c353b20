//! Path patterns.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use super::segment::Segment;
use super::{AnchoredRegex, Spellings};
use crate::path::NormalizedPath;

/// Segments of a pattern, at most.
const SEGMENTS_MAX: usize = 64;

/// Matches paths by segment, so that `/orders` never matches `/orders2`, or by regex.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PathPattern(pub(super) Pattern);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Pattern {
    Segments { segments: Vec<Segment>, is_prefix: bool },
    Regex(AnchoredRegex),
}

/// Why a pattern is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternError {
    /// The pattern does not begin with `/`.
    NoSlash,
    /// No request could ever have such a path.
    NotCanonical,
    /// Brackets, which other gateways use for parameters and regular expressions.
    Brackets,
    /// The pattern has a query string.
    Query,
    /// `:` without a valid name; names have letters, digits and `_`.
    Name,
    /// Two parameters have the same name.
    DuplicateName,
    /// Unknown parameter type.
    Kind,
    /// `*` is not the last segment.
    Star,
    /// More than 64 segments.
    TooLong,
    /// The regex after `~` is invalid or too large.
    Regex,
}

impl fmt::Display for PatternError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoSlash => {
                "the path must start with `/`: write `/api` for an exact match, `/api/*` for a \
                 prefix, or `~/api/v[0-9]+/.*` for a regular expression"
            }
            Self::NotCanonical => {
                "the path can never match a request: remove `//`, `.` and `..` segments, `#`, \
                 backslashes and control characters, and write a literal `%` as `%25`; a regular \
                 expression must start with `~`"
            }
            Self::Brackets => {
                "unexpected bracket in the path: write a parameter as `/users/:id` or \
                 `/calls/{id}.json`, with text between two parameters; start a regular expression \
                 with `~`; or percent-encode a literal bracket (`{` is `%7B`)"
            }
            Self::Query => {
                "the path must not contain `?`: match query parameters with `match.query`, or \
                 start a regular expression with `~`"
            }
            Self::DuplicateName => "duplicate path parameter: give each `:name` a different name",
            Self::Name => {
                "invalid path parameter: expected a whole segment such as `:user_id`, or a part \
                 of one such as `{id}.json`, with only letters, digits and `_` in the name"
            }
            Self::Kind => {
                "unknown path parameter type: expected `:name`, `:name(int)`, `:name(uuid)` or \
                 `:name(slug)`; for other formats use a regular expression, such as \
                 `~/users/(?<name>[a-z]+)`"
            }
            Self::Star => {
                "`*` must be the whole last segment of the path: write `/api/*` for a prefix, \
                 `/api/:name/items` for any one segment, or a regular expression such as \
                 `~/.*[.]png`"
            }
            Self::TooLong => "the path must have at most 64 segments",
            Self::Regex => {
                "the regular expression after `~` is invalid or too large: expected RE2-style \
                 syntax (no lookaround or backreferences) that matches the whole path, such as \
                 `~/api/v[0-9]+/.*`; to ignore case, start with `~(?i)`"
            }
        })
    }
}

/// Every path.
impl Default for PathPattern {
    fn default() -> Self {
        Self(Pattern::Segments { segments: Vec::new(), is_prefix: true })
    }
}

impl PathPattern {
    /// Reads a pattern: `/orders` is this path, with or without a slash at its end; `/users/:id`
    /// has any segment in the place of `:id`, and `/users/:id(int)` a number; `/calls/{id}.json`
    /// has a parameter within a segment; `/static/*` is `/static` and all below; `~/a/[0-9]+` is an
    /// expression. `/a+b` and `/a%2Bb` are the same pattern.
    ///
    /// # Errors
    /// [`PatternError`].
    pub fn parse(text: &str) -> Result<Self, PatternError> {
        if let Some(expression) = text.strip_prefix('~') {
            let expression =
                AnchoredRegex::parse_for_paths(expression).ok_or(PatternError::Regex)?;
            return Ok(Self(Pattern::Regex(expression)));
        }
        let rest = text.strip_prefix('/').ok_or(PatternError::NoSlash)?;
        let (rest, is_prefix) = match rest.strip_suffix('*') {
            Some("") => ("", true),
            Some(above) => (above.strip_suffix('/').ok_or(PatternError::Star)?, true),
            None => (rest.strip_suffix('/').unwrap_or(rest), false),
        };
        let mut segments = Vec::new();
        let mut names = BTreeSet::new();
        for segment in rest.split('/').filter(|_| !rest.is_empty()) {
            let segment = Segment::parse(segment)?;
            if !segment.names().iter().all(|name| names.insert(name.clone())) {
                return Err(PatternError::DuplicateName);
            }
            segments.push(segment);
        }
        if segments.len() > SEGMENTS_MAX {
            return Err(PatternError::TooLong);
        }
        Ok(Self(Pattern::Segments { segments, is_prefix }))
    }

    /// Whether a path in the form of [`NormalizedPath::matched`] matches.
    pub fn matches(&self, path: &str) -> bool {
        match &self.0 {
            Pattern::Segments { segments: expected, is_prefix } => {
                let mut rest = segments(path);
                let matches = |one: &Segment| rest.next().is_some_and(|found| one.matches(found));
                expected.iter().all(matches) && (*is_prefix || rest.next().is_none())
            }
            Pattern::Regex(expression) => expression.is_match(path),
        }
    }

    /// A named capture of a matching path, encoded as it is forwarded.
    pub fn capture_forwarded<'a>(
        &self,
        name: &str,
        path: &'a NormalizedPath<'_>,
    ) -> Option<&'a str> {
        Some(path.forwarded_slice(self.capture_range(name, path.matched())?))
    }

    /// A named capture in the form of [`NormalizedPath::matched`], independent of its encoding.
    pub fn capture<'a>(&self, name: &str, path: &'a str) -> Option<&'a str> {
        path.get(self.capture_range(name, path)?)
    }

    fn capture_range(&self, name: &str, path: &str) -> Option<Range<usize>> {
        let expected = match &self.0 {
            Pattern::Segments { segments, .. } => segments,
            Pattern::Regex(expression) => return expression.capture_range(name, path),
        };
        let mut start = usize::from(path.starts_with('/'));
        for (one, found) in expected.iter().zip(segments(path)) {
            if let Some(part) = one.capture(name, found) {
                return Some(start + part.start..start + part.end);
            }
            start += found.len() + 1;
        }
        None
    }

    /// Whether the pattern defines this capture.
    pub fn has_name(&self, name: &str) -> bool {
        match &self.0 {
            Pattern::Segments { segments, .. } => {
                segments.iter().flat_map(Segment::names).any(|own| **own == *name)
            }
            Pattern::Regex(expression) => expression.names().any(|group| group == name),
        }
    }

    /// Whether the pattern matches only one path.
    pub fn is_literal(&self) -> bool {
        matches!(&self.0, Pattern::Segments { segments, is_prefix: false }
            if segments.iter().all(|segment| matches!(segment, Segment::Literal(_))))
    }

    /// Whether the pattern ends with `*`.
    pub const fn has_rest(&self) -> bool {
        matches!(self.0, Pattern::Segments { is_prefix: true, .. })
    }

    /// The part of a matching path covered by `*`, with its leading slash, or empty.
    pub fn rest<'a>(&self, path: &'a str) -> &'a str {
        let Pattern::Segments { segments, .. } = &self.0 else { return "" };
        let mut slashes = path.match_indices('/').skip(segments.len());
        slashes.next().map_or("", |(at, _)| &path[at..])
    }

    /// The sort key for matching: exact patterns first, then by specificity.
    pub fn precedence(&self) -> (u8, Reverse<usize>, Vec<u8>) {
        match &self.0 {
            Pattern::Segments { segments, is_prefix } => {
                let class = match (is_prefix, segments.is_empty()) {
                    (false, _) => 0,
                    (true, false) => 1,
                    (true, true) => 3,
                };
                (class, Reverse(segments.len()), segments.iter().map(Segment::rank).collect())
            }
            Pattern::Regex(_) => (2, Reverse(0), Vec::new()),
        }
    }

    /// The first segment, if it is a literal.
    pub(super) fn first(&self) -> Option<&str> {
        match &self.0 {
            Pattern::Segments { segments, .. } => match segments.first() {
                Some(Segment::Literal(literal)) => Some(literal),
                _ => None,
            },
            Pattern::Regex(_) => None,
        }
    }

    /// The pattern as a lenient upstream has it: typed parameters take other notations. Unless
    /// upstreams tell the cases apart, it is for paths in lower case.
    pub(super) fn lenient(&self, spellings: Spellings) -> Self {
        let folds_case = !spellings.is_case_sensitive;
        Self(match &self.0 {
            Pattern::Segments { segments, is_prefix } => Pattern::Segments {
                segments: segments.iter().map(|segment| segment.lenient(spellings)).collect(),
                is_prefix: *is_prefix,
            },
            Pattern::Regex(expression) if folds_case => Pattern::Regex(expression.fold_literals()),
            Pattern::Regex(_) => self.0.clone(),
        })
    }

    /// A path that matches leniently, with this pattern's spelling of the literal segments.
    pub(super) fn respell(&self, path: &str) -> String {
        let Pattern::Segments { segments, .. } = &self.0 else { return path.to_owned() };
        let mut parts: Vec<_> = path.split('/').collect();
        for (part, segment) in parts.iter_mut().skip(1).zip(segments) {
            if let Segment::Literal(literal) = segment {
                *part = literal;
            }
        }
        parts.join("/")
    }

    /// The pattern with parameter names erased.
    pub(super) fn shape(&self) -> Self {
        match &self.0 {
            Pattern::Segments { segments, is_prefix } => Self(Pattern::Segments {
                segments: segments.iter().map(Segment::shape).collect(),
                is_prefix: *is_prefix,
            }),
            Pattern::Regex(_) => self.clone(),
        }
    }
}

/// The segments of a path, ignoring one trailing slash.
pub(super) fn segments(path: &str) -> impl Iterator<Item = &str> {
    // Skip the empty part before the leading slash; `*` has none.
    let mut rest = match path {
        "*" => Some(path),
        _ => split_segment(path.strip_suffix('/').unwrap_or(path)).1,
    };
    std::iter::from_fn(move || {
        let segment;
        (segment, rest) = split_segment(rest?);
        Some(segment)
    })
}

/// The text before the first slash, and after it. Segments are too short to repay `str::split`.
fn split_segment(path: &str) -> (&str, Option<&str>) {
    match path.bytes().position(|byte| byte == b'/') {
        Some(at) => (&path[..at], Some(&path[at + 1..])),
        None => (path, None),
    }
}

impl fmt::Display for PathPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Pattern::Segments { segments, is_prefix } => {
                segments.iter().try_for_each(|segment| write!(f, "/{segment}"))?;
                match (is_prefix, segments.is_empty()) {
                    (true, _) => f.write_str("/*"),
                    (false, true) => f.write_str("/"),
                    (false, false) => Ok(()),
                }
            }
            Pattern::Regex(expression) => write!(f, "~{expression}"),
        }
    }
}
