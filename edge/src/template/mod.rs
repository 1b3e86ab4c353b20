//! Templates with request variables: `{client_ip} on {route}`.

mod escape;
mod header;
mod json;
mod syntax;
mod url;

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use http::StatusCode;
use tollgate_core::query::{self, decode};
use tollgate_core::route::PathPattern;
use tollgate_json::{Json, Pointer};

pub(crate) use self::escape::Escape;
pub use self::header::HeaderTemplate;
pub use self::json::JsonTemplate;
pub(crate) use self::syntax::split_outside_claims;
use crate::request_context::RequestContext;
use crate::rewrite::decode_path;

/// A string with placeholders for request variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextTemplate(Vec<Piece>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    Text(Box<str>),
    Builtin(Builtin),
    /// A path capture, as sent.
    Captured(Box<str>),
    /// A percent-decoded path capture.
    Decoded(Box<str>),
    /// `identity.…` or `claims.…`: supplied by the decider.
    Identity(Arc<str>),
    /// A parameter of the query.
    Query(Box<str>),
    /// Part of an earlier leg's response.
    Leg {
        leg: usize,
        at: Pointer,
    },
    /// A field of an error response.
    ErrorField(ErrorField),
}

/// Variables available for every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Builtin {
    ClientIp,
    Host,
    Method,
    Path,
    RequestId,
    Route,
    Scheme,
}

const BUILTINS: [(&str, Builtin); 7] = [
    ("client_ip", Builtin::ClientIp),
    ("host", Builtin::Host),
    ("method", Builtin::Method),
    ("path", Builtin::Path),
    ("request_id", Builtin::RequestId),
    ("route", Builtin::Route),
    ("scheme", Builtin::Scheme),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorField {
    Status,
    Reason,
    Error,
    Message,
    Body,
    RetryAfter,
}

const ERROR_FIELDS: [(&str, ErrorField); 6] = [
    ("status", ErrorField::Status),
    ("reason", ErrorField::Reason),
    ("error", ErrorField::Error),
    ("message", ErrorField::Message),
    ("body", ErrorField::Body),
    ("retry_after", ErrorField::RetryAfter),
];

/// Where a template is used, which determines its variables.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// In a header, behind these legs.
    Header(&'a [Arc<str>]),
    /// In a body or a query.
    Body,
    /// In the target or body of a leg, behind these other legs.
    Leg(&'a [Arc<str>]),
    /// In an error response.
    Error,
}

/// Why a template is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TemplateError {
    /// No header can have it as a value.
    Text,
    /// `{` without `}`.
    Unclosed,
    /// An unknown variable, and the valid ones.
    Unknown(String, String),
}

impl fmt::Display for TemplateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text => f.write_str(
                "a header value must not contain line breaks or other control characters",
            ),
            Self::Unclosed => f.write_str(
                "unclosed `{` in the template; add `}`, or write `{{` for a literal `{`",
            ),
            Self::Unknown(name, _) if name.starts_with(':') => write!(
                f,
                "unknown path parameter `{{{name}}}`; capture it in `match.path` with a `{name}` \
                 segment or a named group"
            ),
            Self::Unknown(name, names) if name.starts_with("requests.") => {
                write!(
                    f,
                    "unknown template variable `{{{name}}}`: `{{requests.NAME.KEY}}` is only \
                     available in the `path`, `request_headers` and `request_body` of a subrequest \
                     listed after NAME; expected one of {names}"
                )
            }
            Self::Unknown(name, names) => {
                write!(
                    f,
                    "unknown template variable `{{{name}}}`: expected one of {names}, or \
                     `{{:NAME}}` for a parameter of `match.path`; write `{{{{` for a literal `{{`"
                )
            }
        }
    }
}

impl Scope<'_> {
    /// Resolves a variable name.
    fn piece(self, name: &str, pattern: &PathPattern) -> Option<Piece> {
        if let Some(captured) = name.strip_prefix(':') {
            let piece = match self {
                Self::Header(_) => Piece::Captured(captured.into()),
                _ => Piece::Decoded(captured.into()),
            };
            return pattern.has_name(captured).then_some(piece);
        }
        if let Some((_, key)) = BUILTINS.iter().find(|(key, _)| *key == name) {
            return Some(Piece::Builtin(*key));
        }
        let error_field = || ERROR_FIELDS.iter().find(|(key, _)| *key == name);
        match (self, name.split_once('.')) {
            (Self::Header(legs) | Self::Leg(legs), Some(("requests", rest))) => {
                let mut names = rest.split('.');
                let leg = names.next().and_then(|leg| legs.iter().position(|key| **key == *leg))?;
                Some(Piece::Leg { leg, at: Pointer::from_names(names.map(str::to_owned)).ok()? })
            }
            (Self::Header(_), _) => None,
            (Self::Error, _) => error_field().map(|(_, part)| Piece::ErrorField(*part)),
            _ if name.starts_with("claims[") => Some(Piece::Identity(name.into())),
            (_, Some(("identity" | "claims", rest))) if !rest.is_empty() => {
                Some(Piece::Identity(name.into()))
            }
            (_, Some(("query", rest))) if !rest.is_empty() => Some(Piece::Query(rest.into())),
            _ => None,
        }
    }

    /// Lists the available variables, for error messages.
    fn names(self) -> String {
        let mut names: Vec<_> = BUILTINS.iter().map(|(name, _)| *name).collect();
        if matches!(self, Self::Body | Self::Leg(_)) {
            names.extend(["identity.user", "claims.NAME", "query.NAME"]);
        }
        if matches!(self, Self::Error) {
            names.extend(ERROR_FIELDS.map(|(name, _)| name));
        }
        let mut names: Vec<_> = names.into_iter().map(|name| format!("`{{{name}}}`")).collect();
        if let Self::Header(legs) | Self::Leg(legs) = self {
            names.extend(legs.iter().map(|leg| format!("`{{requests.{leg}.KEY}}`")));
        }
        names.join(", ")
    }
}

/// The variable values of one request.
#[derive(Clone, Copy)]
pub(crate) struct TemplateVars<'a> {
    pub(crate) ctx: &'a RequestContext<'a>,
    /// The identity attributes that the route's templates use.
    pub(crate) identity: &'a [(Arc<str>, Box<str>)],
    /// Credential query parameters.
    pub(crate) stripped: &'a [String],
    /// The responses of earlier legs.
    pub(crate) legs: &'a [Option<&'a str>],
    pub(crate) error: Option<&'a ErrorVars>,
}

/// The variable values of an error.
#[derive(Debug)]
pub(crate) struct ErrorVars {
    pub(crate) status: StatusCode,
    /// The machine-readable code.
    pub(crate) error: String,
    /// The human-readable description.
    pub(crate) message: String,
    /// The original body, if it is JSON.
    pub(crate) body: String,
    /// The seconds in `Retry-After`.
    pub(crate) retry_after: Option<u64>,
}

impl<'a> TemplateVars<'a> {
    /// The values available before authentication.
    pub(crate) fn new(ctx: &'a RequestContext<'a>) -> Self {
        Self { ctx, identity: &[], stripped: &[], legs: &[], error: None }
    }

    /// The values of a query parameter, as the client sent them. A credential has none.
    fn parameters(&self, name: &str) -> impl Iterator<Item = &'a str> {
        let is_stripped = self.stripped.iter().any(|stripped| decode(stripped) == name);
        query::values(self.ctx.path.query.filter(|_| !is_stripped).unwrap_or_default(), name)
    }
}

/// Displays a variable's name as it is written in braces.
impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Builtin(key) => {
                let mut names = BUILTINS.iter().filter(|(_, other)| other == key);
                names.try_for_each(|(name, _)| f.write_str(name))
            }
            Self::Captured(name) | Self::Decoded(name) => write!(f, ":{name}"),
            Self::Identity(name) => f.write_str(name),
            Self::Query(name) => write!(f, "query.{name}"),
            Self::Leg { at, .. } => write!(f, "requests.…{}", at.to_string().replace('/', ".")),
            Self::ErrorField(_) => f.write_str("error"),
        }
    }
}

impl Piece {
    /// Whether the value comes from the client's request line or `Host`.
    pub(crate) const fn is_client_input(&self) -> bool {
        matches!(
            self,
            Self::Captured(_)
                | Self::Decoded(_)
                | Self::Query(_)
                | Self::Builtin(Builtin::Host | Builtin::Method | Builtin::Path)
        )
    }

    /// The part of an earlier leg's response, as JSON; `None` if it has none.
    pub(crate) fn leg_json(&self, vars: &TemplateVars<'_>) -> Option<String> {
        let Self::Leg { leg, at } = self else { return None };
        Json::from_validated((*vars.legs.get(*leg)?)?).select(at).ok()?
    }

    /// The value; `None` if the request lacks it.
    pub(crate) fn value<'a>(&'a self, vars: &TemplateVars<'a>) -> Option<Cow<'a, str>> {
        let ctx = vars.ctx;
        Some(match self {
            Self::Text(plain) => Cow::Borrowed(plain),
            Self::Builtin(Builtin::ClientIp) => ctx.client?.to_string().into(),
            Self::Builtin(Builtin::Host) => ctx.host.into(),
            Self::Builtin(Builtin::Method) => ctx.method.as_str().into(),
            Self::Builtin(Builtin::Path) => ctx.path.matched().into(),
            Self::Builtin(Builtin::RequestId) => ctx.id.to_str().ok()?.into(),
            Self::Builtin(Builtin::Route) => Cow::Borrowed(ctx.route_id),
            Self::Builtin(Builtin::Scheme) => ctx.downstream.scheme().into(),
            Self::Captured(name) => ctx.matches.path.capture(name, ctx.path.matched())?.into(),
            Self::Decoded(name) => decode_path(ctx.matches.path.capture(name, ctx.path.matched())?),
            Self::Identity(name) => {
                let (_, value) = vars.identity.iter().find(|(key, _)| key == name)?;
                Cow::Borrowed(&**value)
            }
            Self::Query(name) => decode(vars.parameters(name).next()?),
            Self::Leg { leg, at } => {
                Json::from_validated((*vars.legs.get(*leg)?)?).text(at).ok()??.into()
            }
            Self::ErrorField(part) => {
                let error = vars.error?;
                match part {
                    ErrorField::Status => error.status.as_str().into(),
                    ErrorField::Reason => error.status.canonical_reason().unwrap_or("Error").into(),
                    ErrorField::Error => Cow::Borrowed(&error.error),
                    ErrorField::Message => Cow::Borrowed(&error.message),
                    ErrorField::Body => Cow::Borrowed(&error.body),
                    ErrorField::RetryAfter => error.retry_after?.to_string().into(),
                }
            }
        })
    }
}

impl TextTemplate {
    /// Reads a text for requests whose paths fit `pattern`.
    ///
    /// # Errors
    /// [`TemplateError`].
    pub fn parse(
        text: &str,
        pattern: &PathPattern,
        scope: Scope<'_>,
    ) -> Result<Self, TemplateError> {
        let (mut pieces, mut plain, mut rest) = (Vec::new(), String::new(), text);
        while let Some((before, tail)) = rest.split_once('{') {
            plain.push_str(before);
            if let Some(tail) = tail.strip_prefix('{') {
                plain.push('{');
                rest = tail;
                continue;
            }
            let (name, tail) = syntax::split_placeholder(tail).ok_or(TemplateError::Unclosed)?;
            let piece = scope.piece(name, pattern);
            let piece = piece.ok_or_else(|| TemplateError::Unknown(name.into(), scope.names()))?;
            if !plain.is_empty() {
                pieces.push(Piece::Text(std::mem::take(&mut plain).into()));
            }
            pieces.push(piece);
            rest = tail;
        }
        plain.push_str(rest);
        if !plain.is_empty() {
            pieces.push(Piece::Text(plain.into()));
        }
        Ok(Self(pieces))
    }

    /// Percent-decodes the fixed text, for a template whose result is encoded as a whole.
    pub(crate) fn percent_decoded(mut self) -> Self {
        for piece in &mut self.0 {
            if let Piece::Text(text) = piece
                && let Ok(decoded) = percent_encoding::percent_decode_str(text).decode_utf8()
            {
                *text = decoded.into();
            }
        }
        self
    }

    /// The text, if it is the same for every request.
    pub(crate) fn fixed(&self) -> Option<&str> {
        match &*self.0 {
            [] => Some(""),
            [Piece::Text(plain)] => Some(plain),
            _ => None,
        }
    }

    pub(crate) fn pieces(&self) -> &[Piece] {
        &self.0
    }

    /// Whether the template inserts a value that identifies the caller.
    pub(crate) fn is_personal(&self) -> bool {
        self.0.iter().any(|it| matches!(it, Piece::Identity(_) | Piece::Builtin(Builtin::ClientIp)))
    }

    /// The identity attributes that it uses.
    pub fn identity(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.iter().filter_map(|piece| match piece {
            Piece::Identity(name) => Some(name),
            _ => None,
        })
    }
}
