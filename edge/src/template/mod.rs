//! Texts with something of a request in them: `{client_ip} on {route}`.

mod header;
mod json;

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use http::StatusCode;
use tollgate_core::query::decoded;
use tollgate_core::route::PathPattern;
use tollgate_json::{Json, Pointer};

pub use self::header::Template;
pub use self::json::JsonTemplate;
use crate::asked::Asked;
use crate::rewrite::of_path;

/// A text, with places for what is known of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextTemplate(Vec<Piece>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    Text(Box<str>),
    Known(Known),
    /// What stood in the path in the place of a name, as it was sent.
    Captured(Box<str>),
    /// The same without its encoding.
    Decoded(Box<str>),
    /// `identity.…` or `claims.…`: whoever decides knows it.
    Identity(Arc<str>),
    /// A parameter of the query.
    Query(Box<str>),
    /// A part of what an earlier leg answered.
    Leg {
        leg: usize,
        at: Pointer,
    },
    /// Of an answer that is an error.
    OfError(OfError),
}

/// What is known of every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Known {
    ClientIp,
    Host,
    Method,
    Path,
    RequestId,
    Route,
    Scheme,
}

const KNOWN: [(&str, Known); 7] = [
    ("client_ip", Known::ClientIp),
    ("host", Known::Host),
    ("method", Known::Method),
    ("path", Known::Path),
    ("request_id", Known::RequestId),
    ("route", Known::Route),
    ("scheme", Known::Scheme),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OfError {
    Status,
    Reason,
    Error,
    Message,
    Body,
}

const OF_ERRORS: [(&str, OfError); 5] = [
    ("status", OfError::Status),
    ("reason", OfError::Reason),
    ("error", OfError::Error),
    ("message", OfError::Message),
    ("body", OfError::Body),
];

/// Where a text stands, which says what it may name.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// In a header.
    Header,
    /// In a body or a query.
    Body,
    /// In the target of a leg, behind these other legs.
    Leg(&'a [Arc<str>]),
    /// In an answer that is an error.
    Error,
}

/// Why a text is no template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BadTemplate {
    /// No header can have it as a value.
    Text,
    /// `{` without `}`.
    Open,
    /// There is nothing of that name; and what there is.
    Unknown(String, String),
}

impl fmt::Display for BadTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text => f.write_str("no header can have such a value"),
            Self::Open => f.write_str("`{` has no `}`; write `{{` for the character itself"),
            Self::Unknown(name, known) => {
                write!(f, "`{{{name}}}` is none of {known}, nor `{{:NAME}}` of the route's path")
            }
        }
    }
}

impl Scope<'_> {
    /// What stands for `name`.
    fn piece(self, name: &str, pattern: &PathPattern) -> Option<Piece> {
        if let Some(captured) = name.strip_prefix(':') {
            let piece = match self {
                Self::Header => Piece::Captured(captured.into()),
                _ => Piece::Decoded(captured.into()),
            };
            return pattern.has_name(captured).then_some(piece);
        }
        if let Some((_, known)) = KNOWN.iter().find(|(known, _)| *known == name) {
            return Some(Piece::Known(*known));
        }
        let of_error = || OF_ERRORS.iter().find(|(known, _)| *known == name);
        match (self, name.split_once('.')) {
            (Self::Header, _) => None,
            (Self::Error, _) => of_error().map(|(_, part)| Piece::OfError(*part)),
            (_, Some(("identity" | "claims", rest))) if !rest.is_empty() => {
                Some(Piece::Identity(name.into()))
            }
            (_, Some(("query", rest))) if !rest.is_empty() => Some(Piece::Query(rest.into())),
            (Self::Leg(legs), Some(("legs", rest))) => {
                let (leg, rest) = rest.split_once('.')?;
                let leg = legs.iter().position(|known| **known == *leg)?;
                let at = Pointer::of(rest.split('.').map(str::to_owned)).ok()?;
                Some(Piece::Leg { leg, at })
            }
            _ => None,
        }
    }

    /// For people, what a text may name.
    fn known(self) -> String {
        let mut known: Vec<_> = KNOWN.iter().map(|(name, _)| *name).collect();
        if matches!(self, Self::Body | Self::Leg(_)) {
            known.extend(["identity.user", "claims.NAME", "query.NAME"]);
        }
        if matches!(self, Self::Error) {
            known.extend(OF_ERRORS.map(|(name, _)| name));
        }
        let mut known: Vec<_> = known.into_iter().map(|name| format!("`{{{name}}}`")).collect();
        if let Self::Leg(legs) = self {
            known.extend(legs.iter().map(|leg| format!("`{{legs.{leg}.KEY}}`")));
        }
        known.join(", ")
    }
}

/// What is known of one request.
#[derive(Clone, Copy)]
pub(crate) struct Facts<'a> {
    pub(crate) asked: &'a Asked<'a>,
    /// Who it is, as far as the route's texts name it.
    pub(crate) identity: &'a [(Arc<str>, Box<str>)],
    /// Parameters of the query that showed a credential.
    pub(crate) hidden: &'a [String],
    /// What earlier legs answered.
    pub(crate) legs: &'a [Option<&'a str>],
    pub(crate) error: Option<&'a ErrorFacts>,
}

/// What is known of an error.
#[derive(Debug)]
pub(crate) struct ErrorFacts {
    pub(crate) status: StatusCode,
    /// A word for programs.
    pub(crate) error: String,
    /// For people.
    pub(crate) message: String,
    /// As it came, if that is JSON.
    pub(crate) body: String,
}

impl<'a> Facts<'a> {
    /// What is known before anybody has looked at who it is.
    pub(crate) fn of(asked: &'a Asked<'a>) -> Self {
        Self { asked, identity: &[], hidden: &[], legs: &[], error: None }
    }

    fn parameter(&self, name: &str) -> Option<Cow<'a, str>> {
        let all = self.asked.path.query.unwrap_or_default().split('&');
        let mut all = all.map(|parameter| parameter.split_once('=').unwrap_or((parameter, "")));
        let is_hidden = self.hidden.iter().any(|hidden| decoded(hidden) == name);
        let found = all.find(|(known, _)| decoded(known) == name).filter(|_| !is_hidden);
        found.map(|(_, value)| decoded(value))
    }
}

/// Its name, as it stands in braces.
impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Known(known) => {
                let mut names = KNOWN.iter().filter(|(_, other)| other == known);
                names.try_for_each(|(name, _)| f.write_str(name))
            }
            Self::Captured(name) | Self::Decoded(name) => write!(f, ":{name}"),
            Self::Identity(name) => f.write_str(name),
            Self::Query(name) => write!(f, "query.{name}"),
            Self::Leg { at, .. } => write!(f, "legs.…{}", at.to_string().replace('/', ".")),
            Self::OfError(_) => f.write_str("error"),
        }
    }
}

impl Piece {
    /// Whether its value is the client's own choice.
    pub(crate) const fn is_of_client(&self) -> bool {
        !matches!(self, Self::Identity(_) | Self::Leg { .. })
    }

    /// Nothing, if the request has nothing of the kind.
    pub(crate) fn value<'a>(&'a self, facts: &Facts<'a>) -> Option<Cow<'a, str>> {
        let asked = facts.asked;
        Some(match self {
            Self::Text(plain) => Cow::Borrowed(plain),
            Self::Known(Known::ClientIp) => asked.client?.to_string().into(),
            Self::Known(Known::Host) => asked.host.into(),
            Self::Known(Known::Method) => asked.method.as_str().into(),
            Self::Known(Known::Path) => asked.path.matched().into(),
            Self::Known(Known::RequestId) => asked.id.to_str().ok()?.into(),
            Self::Known(Known::Route) => Cow::Borrowed(asked.route_id),
            Self::Known(Known::Scheme) => asked.from.scheme().into(),
            Self::Captured(name) => asked.matches.path.capture(name, asked.path.matched())?.into(),
            Self::Decoded(name) => of_path(asked.matches.path.capture(name, asked.path.matched())?),
            Self::Identity(name) => {
                let (_, value) = facts.identity.iter().find(|(known, _)| known == name)?;
                Cow::Borrowed(&**value)
            }
            Self::Query(name) => facts.parameter(name)?,
            Self::Leg { leg, at } => {
                Json::checked((*facts.legs.get(*leg)?)?).text(at).ok()??.into()
            }
            Self::OfError(part) => {
                let error = facts.error?;
                match part {
                    OfError::Status => error.status.as_str().into(),
                    OfError::Reason => error.status.canonical_reason().unwrap_or("Error").into(),
                    OfError::Error => Cow::Borrowed(&error.error),
                    OfError::Message => Cow::Borrowed(&error.message),
                    OfError::Body => Cow::Borrowed(&error.body),
                }
            }
        })
    }
}

impl TextTemplate {
    /// Reads a text for requests whose paths fit `pattern`.
    ///
    /// # Errors
    /// [`BadTemplate`].
    pub fn parse(text: &str, pattern: &PathPattern, scope: Scope<'_>) -> Result<Self, BadTemplate> {
        let (mut pieces, mut plain, mut rest) = (Vec::new(), String::new(), text);
        while let Some((before, behind)) = rest.split_once('{') {
            plain.push_str(before);
            if let Some(behind) = behind.strip_prefix('{') {
                plain.push('{');
                rest = behind;
                continue;
            }
            let (name, behind) = behind.split_once('}').ok_or(BadTemplate::Open)?;
            let piece = scope.piece(name, pattern);
            let piece = piece.ok_or_else(|| BadTemplate::Unknown(name.into(), scope.known()))?;
            if !plain.is_empty() {
                pieces.push(Piece::Text(std::mem::take(&mut plain).into()));
            }
            pieces.push(piece);
            rest = behind;
        }
        plain.push_str(rest);
        if !plain.is_empty() {
            pieces.push(Piece::Text(plain.into()));
        }
        Ok(Self(pieces))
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

    /// The text for one request; nothing, if something in it is missing there.
    pub(crate) fn of(&self, facts: &Facts<'_>) -> Option<String> {
        self.0.iter().map(|piece| piece.value(facts)).collect()
    }

    /// What it names of who somebody is.
    pub fn identity(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.iter().filter_map(|piece| match piece {
            Piece::Identity(name) => Some(name),
            _ => None,
        })
    }
}
