//! JSON templates with request variables in their strings.

use std::borrow::Cow;
use std::sync::Arc;

use serde_json::Value;
use tollgate_core::route::PathPattern;
use tollgate_json::{Json, quote};

use super::escape::{percent_encode, unsafe_position};
use super::{Builtin, ErrorField, Escape, Piece, Scope, TemplateError, TemplateVars, TextTemplate};

/// A JSON value with placeholders. Missing values render as `null`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonTemplate(Form);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    /// A value without variables.
    Fixed(Box<str>),
    Dynamic(TextTemplate),
    List(Vec<Self>),
    Object(Vec<(Box<str>, Self)>),
}

impl JsonTemplate {
    /// Reads a value for requests whose paths fit `pattern`.
    ///
    /// # Errors
    /// [`TemplateError`], of one of its strings.
    pub fn parse(
        value: &Value,
        pattern: &PathPattern,
        scope: Scope<'_>,
    ) -> Result<Self, TemplateError> {
        Form::parse(value, pattern, scope).map(Self)
    }

    /// The identity attributes that it uses.
    pub fn identity(&self) -> Vec<Arc<str>> {
        self.0.strings().into_iter().flat_map(TextTemplate::identity).cloned().collect()
    }

    /// The text and the variables of the strings that have placeholders.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.0.strings().into_iter().flat_map(TextTemplate::pieces)
    }

    /// The first reference to an earlier leg that has no value.
    pub(crate) fn missing_leg(&self, vars: &TemplateVars<'_>) -> Option<&Piece> {
        self.0.strings().into_iter().find_map(|template| match template.pieces() {
            [piece @ Piece::Leg { .. }] => piece.leg_json(vars).is_none().then_some(piece),
            all => {
                all.iter().find(|it| matches!(it, Piece::Leg { .. }) && it.value(vars).is_none())
            }
        })
    }

    /// Whether the template inserts a value that identifies the caller.
    pub(crate) fn is_personal(&self) -> bool {
        self.0.strings().into_iter().any(TextTemplate::is_personal)
    }

    /// Whether the template inserts text that a client or an upstream chooses.
    pub fn has_foreign_text(&self) -> bool {
        self.pieces().any(is_foreign_text)
    }

    /// Where the template, read as HTML, has such text in a place that escaping does not protect.
    pub(crate) fn unsafe_markup(&self) -> Option<&'static str> {
        self.0.strings().into_iter().find_map(|template| {
            (0..template.pieces().len()).find_map(|at| unsafe_piece(template.pieces(), at))
        })
    }

    /// The value for one request.
    pub(crate) fn render(&self, vars: &TemplateVars<'_>) -> Json<'static> {
        Json::from_serialized(self.text(vars, Escape::Json))
    }

    /// Renders the template as text. In a format other than JSON, a template that is one string is
    /// the document itself and has no quotes.
    pub(crate) fn text(&self, vars: &TemplateVars<'_>, escape: Escape) -> String {
        match &self.0 {
            Form::Dynamic(template) if escape != Escape::Json => {
                return values(template, vars, escape).flatten().collect();
            }
            Form::Fixed(fixed) if escape != Escape::Json => {
                return serde_json::from_str(fixed).unwrap_or_else(|_| fixed.to_string());
            }
            _ => {}
        }
        let mut text = String::new();
        self.0.write(Some(vars), escape, &mut text);
        text
    }
}

impl Form {
    fn parse(
        value: &Value,
        pattern: &PathPattern,
        scope: Scope<'_>,
    ) -> Result<Self, TemplateError> {
        let parse = |value| Self::parse(value, pattern, scope);
        let template = match value {
            Value::String(text) => {
                let template = TextTemplate::parse(text, pattern, scope)?;
                return Ok(match template.fixed() {
                    Some(fixed) => Self::Fixed(quote(fixed).into()),
                    None => Self::Dynamic(template),
                });
            }
            Value::Array(all) => Self::List(all.iter().map(parse).collect::<Result<_, _>>()?),
            Value::Object(all) => {
                let member = |(name, value): (&String, _)| Ok((quote(name).into(), parse(value)?));
                Self::Object(all.iter().map(member).collect::<Result<_, _>>()?)
            }
            scalar => Self::Fixed(scalar.to_string().into()),
        };
        let mut text = String::new();
        let is_fixed = template.write(None, Escape::Json, &mut text);
        Ok(if is_fixed { Self::Fixed(text.into()) } else { template })
    }

    /// The strings that have placeholders.
    fn strings(&self) -> Vec<&TextTemplate> {
        match self {
            Self::Fixed(_) => Vec::new(),
            Self::Dynamic(text) => vec![text],
            Self::List(all) => all.iter().flat_map(Self::strings).collect(),
            Self::Object(all) => all.iter().flat_map(|(_, value)| value.strings()).collect(),
        }
    }

    /// Renders the value; false if it needs request variables and has none.
    fn write(&self, vars: Option<&TemplateVars<'_>>, escape: Escape, text: &mut String) -> bool {
        let mut is_complete = true;
        match self {
            Self::Fixed(fixed) => text.push_str(fixed),
            Self::Dynamic(template) => match vars {
                Some(vars) => text.push_str(&render_string(template, vars, escape)),
                None => is_complete = false,
            },
            Self::List(all) => {
                for (at, value) in all.iter().enumerate() {
                    text.push_str(if at == 0 { "[" } else { "," });
                    is_complete &= value.write(vars, escape, text);
                }
                text.push_str(if all.is_empty() { "[]" } else { "]" });
            }
            Self::Object(all) => {
                for (at, (name, value)) in all.iter().enumerate() {
                    text.push_str(if at == 0 { "{" } else { "," });
                    text.push_str(name);
                    text.push(':');
                    is_complete &= value.write(vars, escape, text);
                }
                text.push_str(if all.is_empty() { "{}" } else { "}" });
            }
        }
        is_complete
    }
}

/// A string. A leg's value, an error's numbers and its body keep their types where they stand alone.
fn render_string(template: &TextTemplate, vars: &TemplateVars<'_>, escape: Escape) -> String {
    if let [piece @ Piece::Leg { .. }] = template.pieces() {
        return piece.leg_json(vars).unwrap_or_else(|| "null".to_owned());
    }
    let value: Option<String> = values(template, vars, escape).collect();
    match (template.pieces(), value) {
        (
            [Piece::ErrorField(ErrorField::Status | ErrorField::Body | ErrorField::RetryAfter)],
            Some(typed),
        ) => typed,
        (_, value) => value.map_or_else(|| "null".to_owned(), |text| quote(&text)),
    }
}

/// The fixed text and the escaped values of a string, in order; `None` for a missing value.
fn values<'a>(
    template: &'a TextTemplate,
    vars: &TemplateVars<'a>,
    escape: Escape,
) -> impl Iterator<Item = Option<Cow<'a, str>>> {
    template.pieces().iter().enumerate().map(move |(at, piece)| {
        let value = piece.value(vars)?;
        Some(if matches!(piece, Piece::Text(_)) {
            value
        } else if escape == Escape::MarkupWithCode && unsafe_piece(template.pieces(), at).is_some()
        {
            percent_encode(&value, *piece == Piece::Builtin(Builtin::Path)).into()
        } else {
            escape.apply(value)
        })
    })
}

/// Where this piece stands in the markup, if it is foreign text that entities do not protect there.
fn unsafe_piece(pieces: &[Piece], at: usize) -> Option<&'static str> {
    pieces.get(at).filter(|piece| is_foreign_text(piece))?;
    let before = pieces.iter().take(at);
    let before = before.map(|piece| if let Piece::Text(text) = piece { &**text } else { "x" });
    unsafe_position(&before.collect::<String>())
}

const fn is_foreign_text(piece: &Piece) -> bool {
    !matches!(
        piece,
        Piece::Text(_)
            | Piece::Builtin(
                Builtin::ClientIp | Builtin::RequestId | Builtin::Route | Builtin::Scheme
            )
            | Piece::ErrorField(ErrorField::Status | ErrorField::Reason | ErrorField::RetryAfter)
    )
}
