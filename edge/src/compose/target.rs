//! A leg's target template: `/users/{identity.user}?page={query.page}`.

use http::StatusCode;
use percent_encoding::{AsciiSet, utf8_percent_encode};
use tollgate_core::path::{PathOptions, normalize};

use crate::failure::EdgeError;
use crate::leg_template::LegTarget;
use crate::rewrite::{AMBIGUOUS_TARGET, ENCODED};
use crate::template::{Piece, TemplateVars, TextTemplate};

/// What is encoded in a segment: all but what may stand there as it is (RFC 3986 §3.3). `;` has a
/// meaning for some.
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

/// Why a leg's target cannot be rendered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RenderError {
    /// A referenced list is empty.
    EmptyList,
    /// This request lacks a value.
    Missing(String),
    /// The path could be read in several ways: by a value that the client has sent, or by another
    /// one.
    Ambiguous { from_client: bool },
}

impl RenderError {
    /// The client error and log message; `None` if this is not a failure.
    pub(super) fn failure(self) -> Option<(EdgeError, String)> {
        let message = "the upstream request cannot be built: a value is missing";
        // Error: A leg's request needs a value that the client's request or an earlier leg did not
        // supply.
        let missing = EdgeError::new(StatusCode::BAD_GATEWAY, "missing_value", message);
        Some(match self {
            Self::EmptyList => return None,
            Self::Missing(name) => (missing, format!("there is no {{{name}}}")),
            Self::Ambiguous { from_client } => {
                let status =
                    if from_client { AMBIGUOUS_TARGET.status } else { StatusCode::BAD_GATEWAY };
                let cause = "a value cannot be a segment of a path: put it into the query";
                (EdgeError { status, ..AMBIGUOUS_TARGET }, cause.to_owned())
            }
        })
    }
}

impl LegTarget {
    /// Renders the target. A value is one segment of the path, or one value of the query, whatever
    /// is in it.
    pub(crate) fn render(
        &self,
        vars: &TemplateVars<'_>,
        tolerated: PathOptions,
    ) -> Result<String, RenderError> {
        let mut target = String::with_capacity(self.text.len() + 32);
        for part in &self.path {
            target.push('/');
            if let Some(fixed) = part.fixed() {
                target.push_str(fixed);
                continue;
            }
            target.extend(utf8_percent_encode(&render_required(part, vars)?, SEGMENT));
        }
        let mut pieces = self.path.iter().flat_map(TextTemplate::pieces);
        let from_client = pieces.all(Piece::is_client_input);
        let path = normalize(&target, tolerated);
        let path = path.ok().filter(|path| !path.segments_changed);
        let path = path.ok_or(RenderError::Ambiguous { from_client })?;
        let mut target = path.path.into_owned();
        let mut before = '?';
        for (name, value) in &self.query {
            // The client's own query parameters are optional.
            let is_optional = |piece: &Piece| matches!(piece, Piece::Query(_) | Piece::Text(_));
            let value = if value.pieces().iter().all(is_optional) {
                let Some(value) = value.render(vars) else { continue };
                value
            } else {
                render_required(value, vars)?
            };
            target.push(std::mem::replace(&mut before, '&'));
            target.extend(utf8_percent_encode(name, ENCODED));
            target.push('=');
            target.extend(utf8_percent_encode(&value, ENCODED));
        }
        Ok(target)
    }
}

/// Renders a template, requiring every value: without one, a service might return everybody's data.
fn render_required(text: &TextTemplate, vars: &TemplateVars<'_>) -> Result<String, RenderError> {
    let mut value = String::new();
    for piece in text.pieces() {
        match (piece, piece.value(vars)) {
            (_, None) => return Err(RenderError::Missing(piece.to_string())),
            (Piece::Leg { .. }, Some(part)) if part.is_empty() => {
                return Err(RenderError::EmptyList);
            }
            (_, Some(part)) if part.is_empty() => {
                return Err(RenderError::Missing(piece.to_string()));
            }
            (_, Some(part)) => value.push_str(&part),
        }
    }
    Ok(value)
}
