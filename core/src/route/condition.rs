//! Route conditions on headers, cookies and query parameters.

use std::borrow::Cow;
use std::fmt;

use super::AnchoredRegex;
use super::sent::Sent;
use crate::pairs::Pairs;
use crate::query::{Syntax, decode};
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
    pub(super) fn matches(&self, value: Option<&str>) -> bool {
        value.is_some_and(|value| self.value.matches(value))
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
        let value = headers.header_value(&self.name).and_then(|it| mcp::decode(&self.name, it));
        self.matches(value.as_deref())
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

    pub(super) fn query_fit(&self, sent: &Sent<'_>, folds_case: bool) -> Fit {
        match self.fit(sent.parameter(&self.name), sent.query(), Cow::Borrowed, folds_case) {
            Fit::Always if !sent.is_query_read() => Fit::Sometimes,
            fit => fit,
        }
    }

    pub(super) fn cookie_fit(&self, sent: &Sent<'_>, folds_case: bool) -> Fit {
        let read = |value| match str::trim(value) {
            value if self.value.matches(value) => Cow::Borrowed(value),
            value => decode(value.trim_matches('"')),
        };
        match self.fit(sent.cookie(&self.name, Syntax::Lenient), sent.cookies(), read, folds_case) {
            // Most upstreams read a comma as a part of the value.
            Fit::Always if !self.matches(sent.cookie(&self.name, Syntax::Strict)) => Fit::Sometimes,
            fit => fit,
        }
    }

    /// Routing reads the `first` value, and an upstream any of `all`, as `read` returns it.
    fn fit<'a>(
        &self,
        first: Option<&str>,
        all: &'a Pairs,
        read: impl Fn(&'a str) -> Cow<'a, str>,
        folds_case: bool,
    ) -> Fit {
        let is_routed = self.matches(first);
        let differs = |value: &str| match is_routed {
            true => !self.value.matches(value),
            false => self.resembles(value, folds_case),
        };
        let mut found = all.candidates(&self.name).filter(|it| it.is_found_by(Syntax::Lenient));
        // Values compare faster than names.
        if found.any(|it| differs(&read(it.value)) && it.is_read_as(&self.name)) {
            Fit::Sometimes
        } else if is_routed {
            Fit::Always
        } else {
            Fit::Never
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

/// The first cookie of a name, in the joined lines that [`HeaderLookup`] returns.
pub fn cookie<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    cookie::first(line, name, Syntax::Lenient)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::RouteRequest;

    #[derive(Debug)]
    struct Cookies(&'static str);

    impl HeaderLookup for Cookies {
        fn header_value(&self, _name: &str) -> Option<Cow<'_, str>> {
            Some(self.0.into())
        }
    }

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
            let request = RouteRequest { headers: &Cookies(line), ..RouteRequest::new("", "", "") };
            assert_eq!(condition.cookie_fit(&Sent::new(&request), false), expected, "{line}");
        }
    }
}
