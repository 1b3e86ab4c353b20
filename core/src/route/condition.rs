//! Route conditions on headers, cookies and query parameters.

use std::borrow::Cow;
use std::fmt;

use super::AnchoredRegex;
use crate::query::{Syntax, decode, values, values_read_as};
use crate::{cookie, mcp};

/// Beside `Accept*`, the headers in which ordinary clients send commas.
const LIST_HEADERS: [&str; 7] = [
    "cache-control",
    "connection",
    "forwarded",
    "sec-websocket-protocol",
    "user-agent",
    "via",
    "x-forwarded-for",
];

/// Express and PHP ignore the parameters after this many.
const PARAMETERS_READ: usize = 1000;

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

    /// Whether each value that meets `other` meets this condition.
    pub(super) fn includes(&self, other: &Self) -> bool {
        self.name == other.name
            && match &other.value {
                ValueMatch::Exact(text) => self.value.matches(text),
                other => self.value == ValueMatch::Any || self.value == *other,
            }
    }

    pub(super) fn matches_header(&self, headers: &dyn HeaderLookup) -> bool {
        self.matches(headers.header_value(&self.name).and_then(|it| mcp::decode(&self.name, it)))
    }

    /// An upstream may read one line of a repeated header, or a name with `_` for `-`.
    pub(super) fn header_fit(&self, headers: &dyn HeaderLookup, folds_case: bool) -> Fit {
        if self.matches_header(headers) {
            return Fit::Always;
        }
        let is_match = |value: &str| {
            let decoded = mcp::decode(&self.name, value.trim().into());
            let Some(value) = decoded else { return true };
            // MCP's servers compare numbers by value, and `.` does not match a decoded line break.
            let as_parameter = || match value.parse::<f64>() {
                Ok(number) => number.to_string(),
                Err(_) => value.replace('\n', " "),
            };
            self.resembles(&value, folds_case)
                || self.name.starts_with("mcp-") && self.resembles(&as_parameter(), folds_case)
        };
        let is_list = self.name.starts_with("accept") || LIST_HEADERS.contains(&&*self.name);
        let names = [&*self.name, &self.name.replace('-', "_")];
        let mut lines = names.into_iter().filter_map(|name| headers.header_value(name));
        let is_possible =
            lines.any(|line| is_match(&line) || !is_list && line.split(',').any(is_match));
        if is_possible { Fit::Sometimes } else { Fit::Never }
    }

    pub(super) fn query_fit(&self, query: &str, folds_case: bool) -> Fit {
        let is_read = query.matches('&').count() < PARAMETERS_READ;
        match self.fit(parameter(query, &self.name), values_read_as(query, &self.name), folds_case)
        {
            Fit::Always if !is_read => Fit::Sometimes,
            fit => fit,
        }
    }

    pub(super) fn cookie_fit(&self, line: &str, folds_case: bool) -> Fit {
        let sent = cookie::values_read_as(line.as_bytes(), &self.name, Syntax::Lenient);
        let values = sent.map(|value| match value {
            Cow::Borrowed(value) if self.value.matches(value.trim()) => value.trim().into(),
            Cow::Borrowed(value) => decode(value.trim().trim_matches('"')),
            // Only invalid UTF-8 is copied.
            copied => copied,
        });
        let first = |syntax| cookie::first(line, &self.name, syntax).map(Cow::Borrowed);
        match self.fit(first(Syntax::Lenient), values, folds_case) {
            // Most upstreams read a comma as a part of the value.
            Fit::Always if line.contains(',') && !self.matches(first(Syntax::Strict)) => {
                Fit::Sometimes
            }
            fit => fit,
        }
    }

    /// Routing reads the `first` value, and an upstream any of `all`.
    fn fit<'a>(
        &self,
        first: Option<Cow<'a, str>>,
        mut all: impl Iterator<Item = Cow<'a, str>>,
        folds_case: bool,
    ) -> Fit {
        match self.matches(first) {
            true if all.all(|value| self.value.matches(&value)) => Fit::Always,
            false if !all.any(|value| self.resembles(&value, folds_case)) => Fit::Never,
            _ => Fit::Sometimes,
        }
    }

    fn resembles(&self, value: &str, folds_case: bool) -> bool {
        match &self.value {
            _ if self.value.matches(value) => true,
            ValueMatch::Exact(text) => folds_case && text.eq_ignore_ascii_case(value),
            other => folds_case && other.matches(&value.to_ascii_lowercase()),
        }
    }
}

/// Whether a request meets a condition, over all the ways in which upstreams read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fit {
    Never,
    Sometimes,
    Always,
}

/// The first value of a query parameter, decoded.
pub(super) fn parameter<'a>(query: &'a str, name: &str) -> Option<Cow<'a, str>> {
    values(query, name).next().map(decode)
}

/// The first cookie of a name, in the joined lines that [`HeaderLookup`] returns.
pub fn cookie<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    cookie::first(line, name, Syntax::Lenient)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_and_quotes_leave_doubt() {
        let condition = Condition { name: "mode".into(), value: ValueMatch::Exact("demo".into()) };
        for (line, expected) in [
            ("a=1,2; mode=demo", Fit::Always),
            ("a=1,mode=demo", Fit::Sometimes),
            ("mode=demo,live", Fit::Sometimes),
            ("mode=\"demo\"", Fit::Sometimes),
            ("mode=live", Fit::Never),
        ] {
            assert_eq!(condition.cookie_fit(line, false), expected, "{line}");
        }
    }
}
