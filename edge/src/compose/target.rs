//! A leg's target template: `/users/{identity.user}?page={query.page}`.

use http::StatusCode;
use percent_encoding::utf8_percent_encode;
use tollgate_core::path::{PathOptions, normalize};

use crate::codes;
use crate::failure::EdgeError;
use crate::leg_template::LegTarget;
use crate::rewrite::{AMBIGUOUS_TARGET, ENCODED};
use crate::template::{Piece, TemplateVars, TextTemplate};

/// The longest target that `http::Uri` holds.
const TARGET_BYTES_MAX: usize = u16::MAX as usize - 1;

const MISSING_VALUE: EdgeError = EdgeError::new(
    codes::MISSING_VALUE,
    "cannot build the upstream request: a required value is missing",
);

/// Why a leg's target cannot be rendered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RenderError {
    /// A referenced list is empty.
    EmptyList,
    /// This request lacks a value.
    Missing(Piece),
    /// The client repeats a parameter that can have only one value.
    Repeated(Piece),
    /// The path could be read in several ways: by a value that the client has sent, or by another
    /// one.
    Ambiguous { from_client: bool },
    /// The target exceeds [`TARGET_BYTES_MAX`].
    TooLong { from_client: bool },
}

impl RenderError {
    /// The client error and log message; `None` if this is not a failure.
    pub(super) fn failure(self) -> Option<(EdgeError, String)> {
        let blame =
            |from_client, status| if from_client { status } else { StatusCode::BAD_GATEWAY };
        Some(match self {
            Self::EmptyList => return None,
            Self::Missing(piece) => {
                let status = match piece {
                    Piece::Identity(_) => StatusCode::FORBIDDEN,
                    _ => blame(piece.is_client_input(), MISSING_VALUE.status),
                };
                (
                    EdgeError { status, ..MISSING_VALUE },
                    format!(
                        "the variable `{{{piece}}}` in the subrequest is missing, empty or unusable"
                    ),
                )
            }
            Self::Repeated(piece) => {
                let message =
                    "a query parameter is repeated, but this route accepts only one value";
                (
                    EdgeError { message, ..AMBIGUOUS_TARGET },
                    format!(
                        "the variable `{{{piece}}}` in the subrequest's URL has multiple values"
                    ),
                )
            }
            Self::Ambiguous { from_client } => {
                let status = blame(from_client, AMBIGUOUS_TARGET.status);
                let cause = "a variable in the subrequest's path has an unsafe value, such as \
                             `..` or text with `/`, `;` or a control character; pass it as a \
                             query parameter instead";
                (EdgeError { status, ..AMBIGUOUS_TARGET }, cause.to_owned())
            }
            Self::TooLong { from_client } => {
                let status = blame(from_client, StatusCode::URI_TOO_LONG);
                let message = "cannot build the upstream request: the URL is too long";
                let cause =
                    format!("the subrequest's path and query exceed {TARGET_BYTES_MAX} bytes");
                (EdgeError { status, message, ..AMBIGUOUS_TARGET }, cause)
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
        let value = |piece: &Piece| segment_value(piece, vars);
        let Some(mut target) = self.render_path(tolerated, value)? else {
            // The client is at fault if the path is valid without its values.
            let without_client =
                |piece: &Piece| if piece.is_client_input() { Ok("x".into()) } else { value(piece) };
            let from_client = self.render_path(tolerated, without_client)?.is_some();
            return Err(RenderError::Ambiguous { from_client });
        };
        let mut before = '?';
        for (name, template) in &self.query {
            for value in parameter_values(template, vars)? {
                target.push(std::mem::replace(&mut before, '&'));
                target.extend(utf8_percent_encode(name, ENCODED));
                target.extend(["=", &value]);
                self.check_length(&target, vars)?;
            }
        }
        self.check_length(&target, vars)?;
        Ok(target)
    }

    /// The path with each piece's `value`; `None` if it is ambiguous.
    fn render_path(
        &self,
        tolerated: PathOptions,
        value: impl Fn(&Piece) -> Result<String, RenderError>,
    ) -> Result<Option<String>, RenderError> {
        let mut path = String::with_capacity(self.text.len() + 32);
        for segment in &self.path {
            path.push('/');
            match segment.fixed() {
                Some(fixed) => path.push_str(fixed),
                None => {
                    for piece in segment.pieces() {
                        path.push_str(&value(piece)?);
                    }
                }
            }
        }
        let path = normalize(&path, tolerated).ok().filter(|path| !path.segments_changed);
        Ok(path.map(|path| path.path.into_owned()))
    }

    fn check_length(&self, target: &str, vars: &TemplateVars<'_>) -> Result<(), RenderError> {
        if target.len() <= TARGET_BYTES_MAX {
            return Ok(());
        }
        let others = self.pieces().filter(|piece| !piece.is_client_input());
        let length: usize = others.flat_map(|it| it.query_values(vars)).map(|it| it.len()).sum();
        Err(RenderError::TooLong { from_client: length < TARGET_BYTES_MAX / 2 })
    }
}

fn segment_value(piece: &Piece, vars: &TemplateVars<'_>) -> Result<String, RenderError> {
    let mut values = piece.segment_values(vars);
    require(piece, &values)?;
    values.dedup();
    let [value] = values.try_into().map_err(|_| RenderError::Repeated(piece.clone()))?;
    Ok(value)
}

/// The values of one query parameter: one for each time that the client sends the template's
/// `{query.NAME}`.
fn parameter_values(
    template: &TextTemplate,
    vars: &TemplateVars<'_>,
) -> Result<impl Iterator<Item = String>, RenderError> {
    let pieces = template.pieces();
    let all: Vec<_> = pieces.iter().map(|piece| piece.query_values(vars)).collect();
    // The client's own query parameters are optional.
    if !pieces.iter().all(|piece| matches!(piece, Piece::Query(_) | Piece::Text(_))) {
        pieces.iter().zip(&all).try_for_each(|(piece, values)| require(piece, values))?;
    }
    let mut repeated = pieces.iter().zip(&all).filter(|(_, values)| values.len() > 1);
    let count = match (repeated.next(), repeated.next()) {
        _ if all.iter().any(Vec::is_empty) => 0,
        (_, Some((piece, _))) => return Err(RenderError::Repeated(piece.clone())),
        (first, None) => first.map_or(1, |(_, values)| values.len()),
    };
    Ok((0..count).map(move |at| {
        let values = all.iter().filter_map(|values| values.get(at).or(values.first()));
        values.map(String::as_str).collect()
    }))
}

/// Requires a value that is not empty: without one, a service might return everybody's data.
fn require(piece: &Piece, values: &[String]) -> Result<(), RenderError> {
    let has_empty = values.iter().any(String::is_empty);
    match piece {
        Piece::Leg { .. } if has_empty => Err(RenderError::EmptyList),
        _ if has_empty || values.is_empty() => Err(RenderError::Missing(piece.clone())),
        _ => Ok(()),
    }
}
