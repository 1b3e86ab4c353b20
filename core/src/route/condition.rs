//! Route conditions on headers, cookies and query parameters.

use std::borrow::Cow;
use std::fmt;

use super::AnchoredRegex;
use crate::query::decode;

/// Headers of a request that is matched.
pub trait HeaderLookup: fmt::Debug {
    /// A header's value by lower-case name. Repeated headers are joined with commas.
    fn header_value(&self, name: &str) -> Option<Cow<'_, str>>;
}

/// A request without headers.
impl HeaderLookup for () {
    fn header_value(&self, _name: &str) -> Option<Cow<'_, str>> {
        None
    }
}

/// A condition on a value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ValueMatch {
    /// The value equals this text.
    Exact(Box<str>),
    /// Matches this regex.
    Regex(AnchoredRegex),
    /// Present with any value.
    Any,
}

/// A name and what its value has to be.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Condition {
    /// Case-sensitive; lower case for headers.
    pub name: Box<str>,
    /// The condition on the value.
    pub value: ValueMatch,
}

impl ValueMatch {
    /// Parses `*` as any value, `~EXPRESSION` as a regex, and anything else literally. Returns
    /// `None` for an invalid regex.
    pub fn parse(text: &str) -> Option<Self> {
        Some(match text.strip_prefix('~') {
            Some(expression) => Self::Regex(AnchoredRegex::parse(expression)?),
            None if text == "*" => Self::Any,
            None => Self::Exact(text.into()),
        })
    }

    fn matches(&self, value: &str) -> bool {
        match self {
            Self::Exact(text) => **text == *value,
            Self::Regex(expression) => expression.is_match(value),
            Self::Any => true,
        }
    }
}

impl Condition {
    pub(super) fn matches(&self, value: Option<Cow<'_, str>>) -> bool {
        value.is_some_and(|value| self.value.matches(&value))
    }
}

/// The first value of a query parameter, decoded.
pub(super) fn parameter<'a>(query: &'a str, name: &str) -> Option<Cow<'a, str>> {
    query.split('&').find_map(|parameter| {
        let (key, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        (decode(key) == name).then(|| decode(value))
    })
}

/// The first cookie of a name (RFC 6265 §4.2.1).
pub fn cookie<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split([';', ',']).find_map(|cookie| {
        let (key, value) = cookie.trim().split_once('=')?;
        (key == name).then_some(value)
    })
}
