//! Compares the segments of two path patterns as sets of values.

use percent_encoding::percent_decode_str;
use tollgate_core::route::PathPattern;

/// Stands for a parameter's value. No path has it, so only a parameter can match it.
const ANY_VALUE: &str = "\0";

/// One segment of a pattern that the import has written.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    /// The segment as the pattern has it.
    pub(crate) written: String,
    pub(crate) values: Values,
}

/// The values that a segment matches.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Values {
    Literal(String),
    /// The decoded text before each parameter, and after the last.
    Template(Vec<String>),
    /// A parameter of this kind, such as `int`.
    Typed(String),
    Any,
}

impl Segment {
    pub(crate) fn parse(written: &str) -> Self {
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let values = if let Some(name) = written.strip_prefix(':') {
            match name.strip_suffix(')').and_then(|name| name.split_once('(')) {
                Some((_, kind)) => Values::Typed(kind.to_owned()),
                None => Values::Any,
            }
        } else if written.contains('{') {
            Values::Template(written.split(['{', '}']).step_by(2).map(decode).collect())
        } else {
            Values::Literal(decode(written))
        };
        Self { written: written.to_owned(), values }
    }

    /// The names of its parameters.
    pub(crate) fn names(&self) -> Vec<&str> {
        match self.written.strip_prefix(':') {
            Some(parameter) => parameter.split('(').take(1).collect(),
            None => self.written.split(['{', '}']).skip(1).step_by(2).collect(),
        }
    }

    /// The segment with the name of each parameter replaced.
    pub(crate) fn renamed(&self, rename: &mut impl FnMut(&str) -> String) -> String {
        if let Some(parameter) = self.written.strip_prefix(':') {
            let (name, kind) = parameter.split_at(parameter.find('(').unwrap_or(parameter.len()));
            return format!(":{}{kind}", rename(name));
        }
        let mut renamed = String::new();
        for (index, part) in self.written.split(['{', '}']).enumerate() {
            if index % 2 == 0 {
                renamed.push_str(part);
            } else {
                renamed.extend(["{", &rename(part), "}"]);
            }
        }
        renamed
    }
}

impl Values {
    /// The values that end as these do, whatever comes before their last parameter.
    pub(crate) fn with_any_start(&self) -> Self {
        let Self::Template(texts) = self else { return self.clone() };
        match ends(texts) {
            (_, "") => Self::Any,
            (_, end) => Self::Template(vec![String::new(), end.to_owned()]),
        }
    }

    /// Whether these values include all of `other`.
    pub(crate) fn contains(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Any, _) => true,
            (Self::Template(texts), Self::Literal(text)) => matches(texts, text),
            (Self::Template(texts), Self::Template(others)) => {
                matches(texts, &others.join(ANY_VALUE))
            }
            (Self::Typed(kind), Self::Literal(text)) => {
                let pattern = PathPattern::parse(&format!("/:value({kind})"));
                pattern.is_ok_and(|pattern| pattern.matches(&format!("/{text}")))
            }
            _ => self == other,
        }
    }

    /// Whether the two may share a value, although neither contains the other.
    pub(crate) fn crosses(&self, other: &Self) -> bool {
        let overlaps = match (self, other) {
            // Between its two ends, a parameter takes whatever the other template needs.
            (Self::Template(own), Self::Template(others)) => {
                let (own_start, own_end) = ends(own);
                let (start, end) = ends(others);
                (own_start.starts_with(start) || start.starts_with(own_start))
                    && (own_end.ends_with(end) || end.ends_with(own_end))
            }
            (Self::Template(texts), Self::Typed(_)) | (Self::Typed(_), Self::Template(texts)) => {
                texts.concat().bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
            }
            _ => false,
        };
        overlaps && !self.contains(other) && !other.contains(self)
    }
}

fn ends(texts: &[String]) -> (&str, &str) {
    (texts.first().map_or("", String::as_str), texts.last().map_or("", String::as_str))
}

/// Whether `value` has these texts, with at least one character between each two.
fn matches(texts: &[String], value: &str) -> bool {
    let [first, inner @ .., last] = texts else { return false };
    let middle = value.strip_prefix(first.as_str()).and_then(|it| it.strip_suffix(last.as_str()));
    let Some(mut rest) = middle else { return false };
    for text in inner {
        let mut characters = rest.chars();
        characters.next();
        let Some((_, after)) = characters.as_str().split_once(text.as_str()) else { return false };
        rest = after;
    }
    !rest.is_empty()
}
