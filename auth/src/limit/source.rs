//! Reads a value to count by from a header, parameter, cookie, path, body, claim or expression.
//!
//! An upstream may read any occurrence of a repeated name, so all of them must agree.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_core::mcp;
use tollgate_core::path::{PathOptions, normalize};
use tollgate_core::query::Syntax;
use tollgate_core::request_body::{BODY_KEY, FORM_KEY};
use tollgate_core::route::{Match, PathPattern};

use super::canonical::{canonical, label};
use super::input::LimitInput;
use crate::body::{self, BodyError};
use crate::policy::EvaluationError;
use crate::{AuthRequest, Expression, HeaderSource, cookies};

/// Standard headers whose one value often has commas.
const COMMA_HEADERS: [&str; 6] =
    ["accept", "accept-encoding", "accept-language", "authorization", "referer", "user-agent"];

/// Where a value comes from, and how it is compared.
#[derive(Clone, Debug, PartialEq)]
pub struct ValueSource {
    /// The value's place.
    pub location: Location,
    /// Whether different spellings count apart.
    pub is_exact: bool,
    /// Whether the value may be a credential, and is therefore hashed.
    pub is_secret: bool,
}

/// A place in a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Location {
    /// A header, by its name in lower case.
    Header(Box<str>),
    /// A query parameter.
    Query(Box<str>),
    /// A cookie.
    Cookie(Box<str>),
    /// The whole path.
    Path,
    /// A parameter of the path.
    Capture {
        /// The parameter's name.
        name: Box<str>,
        /// The route's patterns, by precedence.
        patterns: Arc<[PathPattern]>,
    },
    /// A claim of the JWT.
    Claim(HeaderSource),
    /// A member of the JSON body or a field of a form, by its context key.
    Body(Arc<str>),
    /// The result of an expression.
    Expression(Arc<Expression>),
}

/// Why a request has no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueFault {
    /// The value is absent or empty.
    Missing,
    /// The name occurs with different values.
    Ambiguous,
    /// The path is unreadable, or the expression failed.
    Invalid,
    /// The proxy cannot supply the value.
    Unavailable,
    /// The body is unreadable, or was not supplied.
    Body(BodyError),
}

impl ValueSource {
    /// Whether the value is known before routing and authentication.
    pub(super) fn is_pre_auth(&self) -> bool {
        match &self.location {
            Location::Header(_) | Location::Query(_) | Location::Cookie(_) | Location::Path => true,
            Location::Capture { .. } | Location::Claim(_) | Location::Body(_) => false,
            Location::Expression(expression) => {
                !expression.inputs().has_identity && !expression.inputs().has_body
            }
        }
    }

    /// Whether clients choose the value freely, on the route with `matches` or before routing.
    pub(super) fn is_client_controlled(&self, matches: Option<&Match>) -> bool {
        match &self.location {
            Location::Claim(_) => false,
            Location::Path => !matches.is_some_and(|matches| matches.path.is_literal()),
            Location::Expression(expression) => {
                let inputs = expression.inputs();
                inputs.has_parameters || inputs.has_target || inputs.has_body
            }
            _ => true,
        }
    }

    /// The value's place as a client knows it. Expressions are the operator's own.
    pub(super) fn describe(&self) -> String {
        match &self.location {
            Location::Header(name) => format!("the header `{name}`"),
            Location::Query(name) => format!("the query parameter `{name}`"),
            Location::Cookie(name) => format!("the cookie `{name}`"),
            Location::Path => "the path".to_owned(),
            Location::Capture { name, .. } => format!("the path parameter `{name}`"),
            Location::Claim(_) => "a claim of the JWT".to_owned(),
            Location::Body(key) => match key.strip_prefix(FORM_KEY) {
                Some(name) => format!("the form field `{name}`"),
                None => format!("`{}` in the JSON body", &key[BODY_KEY.len()..]),
            },
            Location::Expression(_) => "a value that a rate limit needs".to_owned(),
        }
    }

    /// The request's value, as a counter's label has it.
    pub(super) fn value<'a>(&'a self, input: &LimitInput<'a>) -> Result<Cow<'a, str>, ValueFault> {
        let request = input.request;
        let in_query =
            |name| request.parameters().values_read_as(name, Syntax::Lenient).map(Cow::Borrowed);
        let value = match &self.location {
            Location::Header(name) => self.header(request, name)?,
            Location::Query(name) => self.agreed(in_query(name))?,
            Location::Cookie(name) => {
                self.agreed(cookies::read_as(&request.headers, name).map(Cow::Borrowed))?
            }
            Location::Path => {
                let path = input.path().ok_or(ValueFault::Invalid)?;
                self.whole_path(path.matched()).into()
            }
            Location::Capture { name, patterns } => {
                let path = input.path().ok_or(ValueFault::Invalid)?;
                let pattern = patterns.iter().find(|pattern| pattern.matches(path.matched()));
                if pattern.is_none() && (request.normalized.is_some() || request.is_from_code()) {
                    // The path only resembles the route's.
                    return Err(ValueFault::Invalid);
                }
                let captured = pattern.and_then(|pattern| pattern.capture(name, path.matched()));
                self.spelling(captured.unwrap_or_default().to_owned().into())
            }
            // The issuer has signed it, so the client cannot respell it.
            Location::Claim(claim) => claim.plain(input.identity).unwrap_or_default(),
            Location::Body(key) => {
                let all: Vec<String> = body::entry(request, key).map_err(ValueFault::Body)?;
                // Rack, PHP and Go look for a form's field in the query too.
                let field = key.strip_prefix(FORM_KEY).into_iter();
                self.agreed(all.into_iter().map(Cow::Owned).chain(field.flat_map(in_query)))?
            }
            Location::Expression(expression) => self.evaluate(expression, input)?,
        };
        if value.is_empty() { Err(ValueFault::Missing) } else { Ok(label(value, self.is_secret)) }
    }

    /// What a request with this value here would count as.
    pub(super) fn counted<'a>(&self, value: &'a str) -> Cow<'a, str> {
        let value = match &self.location {
            _ if value.is_empty() => return value.into(),
            Location::Path => match normalize(value, PathOptions::default()) {
                Ok(path) if !self.is_exact => self.whole_path(path.matched()).into(),
                _ => self.whole_path(value).into(),
            },
            _ if self.is_client_controlled(None) => self.spelling(value.into()),
            _ => value.into(),
        };
        if value.is_empty() { value } else { label(value, self.is_secret) }
    }

    /// Proxies join repeated lines with commas, and upstreams split them again (RFC 9110 §5.3).
    fn header<'a>(
        &self,
        request: &AuthRequest<'a>,
        name: &str,
    ) -> Result<Cow<'a, str>, ValueFault> {
        // CGI and its heirs read `_` as `-`, and some do so with all punctuation.
        let dash = |byte: u8| if byte.is_ascii_alphanumeric() { byte } else { b'-' };
        let is_named = |sent: &str| {
            sent.len() == name.len()
                && (sent == name || sent.bytes().map(dash).eq(name.bytes().map(dash)))
        };
        let lines = request.headers.iter().filter(|(sent, _)| is_named(sent));
        let is_list = || !self.is_exact && !COMMA_HEADERS.contains(&name);
        let members = lines.flat_map(|(_, line)| line.split(|byte| *byte == b',' && is_list()));
        let values = members.map(String::from_utf8_lossy);
        if name.starts_with("mcp-") {
            let decoded: Option<Vec<_>> = values.map(|value| mcp::decode(name, value)).collect();
            return self.agreed(decoded.ok_or(ValueFault::Invalid)?.into_iter());
        }
        self.agreed(values)
    }

    /// Servers differ in whether they ignore repeated and trailing slashes.
    fn whole_path(&self, path: &str) -> String {
        if self.is_exact {
            return path.to_owned();
        }
        let segments = path.split('/').map(|segment| canonical(segment.into()));
        let segments: Vec<_> = segments.filter(|segment| !segment.is_empty()).collect();
        format!("/{}", segments.join("/"))
    }

    fn evaluate<'a>(
        &self,
        expression: &Expression,
        input: &LimitInput<'_>,
    ) -> Result<Cow<'a, str>, ValueFault> {
        match input.evaluate(|context| expression.text(context)).into_iter().next() {
            Some(Ok(text)) if self.is_client_controlled(None) => Ok(self.spelling(text.into())),
            Some(Ok(text)) => Ok(text.into()),
            Some(Err(EvaluationError::Missing)) => Err(ValueFault::Missing),
            Some(Err(EvaluationError::Invalid)) | None => Err(ValueFault::Invalid),
        }
    }

    /// The value of all occurrences; empty if there is none.
    fn agreed<'a>(
        &self,
        occurrences: impl Iterator<Item = Cow<'a, str>>,
    ) -> Result<Cow<'a, str>, ValueFault> {
        let mut first = None;
        for value in occurrences.map(|value| self.spelling(value)) {
            match &first {
                None => first = Some(value),
                Some(first) if *first != value => return Err(ValueFault::Ambiguous),
                Some(_) => {}
            }
        }
        Ok(first.unwrap_or_default())
    }

    fn spelling<'a>(&self, value: Cow<'a, str>) -> Cow<'a, str> {
        if self.is_exact { value } else { canonical(value) }
    }
}
