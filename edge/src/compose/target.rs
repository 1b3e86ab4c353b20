//! What a leg asks its service for: `/users/{identity.user}?page={query.page}`.

use http::StatusCode;
use percent_encoding::{AsciiSet, utf8_percent_encode};
use tollgate_core::path::{Tolerated, canonical};

use crate::failure::Failure;
use crate::leg_template::LegTarget;
use crate::rewrite::{ENCODED, UNCLEAR};
use crate::template::{Facts, Piece, TextTemplate};

/// What is encoded in a segment: all but what may stand there as it is (RFC 3986 §3.3). `;` has a meaning for some.
const SEGMENT: &AsciiSet = &ENCODED
    .remove(b'!')
    .remove(b'$')
    .remove(b'&')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')')
    .remove(b'*')
    .remove(b'+')
    .remove(b',')
    .remove(b'=')
    .remove(b':')
    .remove(b'@');

/// Why a leg has nothing to ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoTarget {
    /// A list of what to ask for is empty.
    Nothing,
    /// This request lacks a value.
    Missing(String),
    /// The path could be read in several ways: by a value that the client has sent, or by another one.
    Unclear { is_of_client: bool },
}

impl NoTarget {
    /// What that is for a client, and for the log; nothing, if it is no failure.
    pub(super) fn failure(self) -> Option<(Failure, String)> {
        let message = "the upstream request cannot be built: a value is missing";
        let missing = Failure::new(StatusCode::BAD_GATEWAY, "missing_value", message);
        Some(match self {
            Self::Nothing => return None,
            Self::Missing(name) => (missing, format!("there is no {{{name}}}")),
            Self::Unclear { is_of_client } => {
                let status = if is_of_client { UNCLEAR.status } else { StatusCode::BAD_GATEWAY };
                let cause = "a value cannot be a segment of a path: put it into the query";
                (Failure { status, ..UNCLEAR }, cause.to_owned())
            }
        })
    }
}

impl LegTarget {
    /// What is asked for. A value is one segment of the path, or one value of the query, whatever is in it.
    pub(crate) fn of(&self, facts: &Facts<'_>, tolerated: Tolerated) -> Result<String, NoTarget> {
        let mut target = String::with_capacity(self.text.len() + 32);
        for part in &self.path {
            target.push('/');
            if let Some(fixed) = part.fixed() {
                target.push_str(fixed);
                continue;
            }
            target.extend(utf8_percent_encode(&value_of(part, facts)?, SEGMENT));
        }
        let mut pieces = self.path.iter().flat_map(TextTemplate::pieces);
        let is_of_client = pieces.all(Piece::is_of_client);
        let path = canonical(&target, tolerated);
        let path = path.ok().filter(|path| !path.has_moved);
        let path = path.ok_or(NoTarget::Unclear { is_of_client })?;
        let mut target = path.path.into_owned();
        let mut before = '?';
        for (name, value) in &self.query {
            // A client may leave out what it is free to set.
            let is_free = |piece: &Piece| matches!(piece, Piece::Query(_) | Piece::Text(_));
            let value = if value.pieces().iter().all(is_free) {
                let Some(value) = value.of(facts) else { continue };
                value
            } else {
                value_of(value, facts)?
            };
            target.push(std::mem::replace(&mut before, '&'));
            target.extend(utf8_percent_encode(name, ENCODED));
            target.push('=');
            target.extend(utf8_percent_encode(&value, ENCODED));
        }
        Ok(target)
    }
}

/// A text whose values are all there: without one, a service would answer about everybody.
fn value_of(text: &TextTemplate, facts: &Facts<'_>) -> Result<String, NoTarget> {
    let mut value = String::new();
    for piece in text.pieces() {
        match (piece, piece.value(facts)) {
            (_, None) => return Err(NoTarget::Missing(piece.to_string())),
            (Piece::Leg { .. }, Some(part)) if part.is_empty() => return Err(NoTarget::Nothing),
            (_, Some(part)) if part.is_empty() => {
                return Err(NoTarget::Missing(piece.to_string()));
            }
            (_, Some(part)) => value.push_str(&part),
        }
    }
    Ok(value)
}
