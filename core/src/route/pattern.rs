//! Patterns of paths.

use std::cmp::Reverse;
use std::fmt;

use super::Expression;
use super::segment::Segment;
use crate::path::Canonical;

/// Segments of a pattern, at most.
const SEGMENTS_MAX: usize = 64;

/// Paths that a route is for: segment by segment, so that `/orders` never fits `/orders2`, or by an
/// expression.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PathPattern(Pattern);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Pattern {
    Segments { segments: Vec<Segment>, is_prefix: bool },
    Form(Expression),
}

/// Why a pattern is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadPattern {
    /// It does not begin with `/`.
    NoSlash,
    /// No request could ever have such a path.
    NotCanonical,
    /// `:` without a name, or a name twice; names have letters, digits and `_`.
    Name,
    /// Behind a name stands a kind that there is not.
    Kind,
    /// `*` stands elsewhere than as the last segment.
    Star,
    /// More than 64 segments.
    TooLong,
    /// What stands behind `~` is no expression, or a very large one.
    Expression,
}

impl fmt::Display for BadPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoSlash => "a path begins with `/`",
            Self::NotCanonical => {
                "no request has such a path: leave out `.`, `..`, empty segments and queries, write \
                 `:id` for a segment of any text, and encode brackets that are meant (`{` is `%7B`)"
            }
            Self::Name => {
                "`:` is followed by a name of letters, digits and `_`, and each name only once"
            }
            Self::Kind => "a segment is `:name`, `:name(int)`, `:name(uuid)` or `:name(slug)`",
            Self::Star => "`*` can only be the last segment: all that is below",
            Self::TooLong => "a path has at most 64 segments",
            Self::Expression => "`~` is followed by a regular expression for the whole path",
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
    /// Reads a pattern: `/orders` is this path, with or without a slash at its end; `/users/:id` has any
    /// segment in the place of `:id`, and `/users/:id(int)` a number; `/static/*` is `/static` and all below;
    /// `~/a/[0-9]+` is an expression. `/a+b` and `/a%2Bb` are the same pattern.
    ///
    /// # Errors
    /// [`BadPattern`].
    pub fn parse(text: &str) -> Result<Self, BadPattern> {
        if let Some(expression) = text.strip_prefix('~') {
            let expression = Expression::of_paths(expression).ok_or(BadPattern::Expression)?;
            return Ok(Self(Pattern::Form(expression)));
        }
        let rest = text.strip_prefix('/').ok_or(BadPattern::NoSlash)?;
        let (rest, is_prefix) = match rest.strip_suffix('*') {
            Some("") => ("", true),
            Some(above) => (above.strip_suffix('/').ok_or(BadPattern::Star)?, true),
            None => (rest.strip_suffix('/').unwrap_or(rest), false),
        };
        let mut segments = Vec::new();
        for segment in rest.split('/').filter(|_| !rest.is_empty()) {
            let segment = Segment::parse(segment)?;
            let is_known =
                |name: &str| segments.iter().any(|one: &Segment| one.name() == Some(name));
            if segment.name().is_some_and(is_known) {
                return Err(BadPattern::Name);
            }
            segments.push(segment);
        }
        if segments.len() > SEGMENTS_MAX {
            return Err(BadPattern::TooLong);
        }
        Ok(Self(Pattern::Segments { segments, is_prefix }))
    }

    /// Whether a path is meant, as [`Canonical::matched`] has it.
    pub fn fits(&self, path: &str) -> bool {
        match &self.0 {
            Pattern::Segments { segments: wanted, is_prefix } => {
                let mut rest = segments(path);
                let fits = |one: &Segment| rest.next().is_some_and(|found| one.fits(found));
                wanted.iter().all(fits) && (*is_prefix || rest.next().is_none())
            }
            Pattern::Form(expression) => expression.fits(path),
        }
    }

    /// What stands in the place of a name, as the upstream gets it, of a path that fits.
    pub fn capture_sent<'a>(&self, name: &str, path: &'a Canonical<'_>) -> Option<&'a str> {
        match &self.0 {
            // Both forms of a path have the same segments.
            Pattern::Segments { .. } => self.capture(name, &path.path),
            Pattern::Form(expression) => {
                expression.place(name, path.matched()).map(|part| path.sent(part))
            }
        }
    }

    /// The same as [`Canonical::matched`] has it: one text for one value, however it was encoded.
    pub fn capture<'a>(&self, name: &str, path: &'a str) -> Option<&'a str> {
        match &self.0 {
            Pattern::Segments { segments: wanted, .. } => {
                let mut both = wanted.iter().zip(segments(path));
                both.find_map(|(one, found)| (one.name() == Some(name)).then_some(found))
            }
            Pattern::Form(expression) => path.get(expression.place(name, path)?),
        }
    }

    /// Whether it has such a name.
    pub fn has_name(&self, name: &str) -> bool {
        match &self.0 {
            Pattern::Segments { segments, .. } => {
                segments.iter().any(|segment| segment.name() == Some(name))
            }
            Pattern::Form(expression) => expression.names().any(|known| known == name),
        }
    }

    /// Whether it ends with `*`.
    pub const fn has_rest(&self) -> bool {
        matches!(self.0, Pattern::Segments { is_prefix: true, .. })
    }

    /// What stands in the place of `*`, of a path that fits, with the slash before it; empty, if there is
    /// nothing.
    pub fn rest<'a>(&self, path: &'a str) -> &'a str {
        let Pattern::Segments { segments, .. } = &self.0 else { return "" };
        let mut slashes = path.match_indices('/').skip(segments.len());
        slashes.next().map_or("", |(at, _)| &path[at..])
    }

    /// In the order in which patterns are asked: exact ones, then those that say more.
    pub(super) fn order(&self) -> (u8, Reverse<usize>, Vec<u8>) {
        match &self.0 {
            Pattern::Segments { segments, is_prefix } => {
                let class = match (is_prefix, segments.is_empty()) {
                    (false, _) => 0,
                    (true, false) => 1,
                    (true, true) => 3,
                };
                (class, Reverse(segments.len()), segments.iter().map(Segment::weight).collect())
            }
            Pattern::Form(_) => (2, Reverse(0), Vec::new()),
        }
    }

    /// The first segment, if it is always the same one.
    pub(super) fn first(&self) -> Option<&str> {
        match &self.0 {
            Pattern::Segments { segments, .. } => match segments.first() {
                Some(Segment::Literal(literal)) => Some(literal),
                _ => None,
            },
            Pattern::Form(_) => None,
        }
    }

    /// The same without what names are called.
    pub(super) fn shape(&self) -> Self {
        match &self.0 {
            Pattern::Segments { segments, is_prefix } => Self(Pattern::Segments {
                segments: segments.iter().map(Segment::shape).collect(),
                is_prefix: *is_prefix,
            }),
            Pattern::Form(_) => self.clone(),
        }
    }
}

/// The segments of a path; one slash at its end makes no other path.
pub(super) fn segments(path: &str) -> impl Iterator<Item = &str> {
    // What stands before the first slash is none: nothing, but for `*`.
    path.strip_suffix('/').unwrap_or(path).split('/').skip(usize::from(path != "*"))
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
            Pattern::Form(expression) => write!(f, "~{expression}"),
        }
    }
}
