//! JSON templates with request variables in their strings.

use std::sync::Arc;

use serde_json::Value;
use tollgate_core::route::PathPattern;
use tollgate_json::{Json, quote};

use super::{ErrorField, Piece, Scope, TemplateError, TemplateVars, TextTemplate};

/// A JSON value with placeholders. Missing values render as `null`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonTemplate(Form);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    /// The same for every request.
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
        let mut names = Vec::new();
        self.0.identity(&mut names);
        names
    }

    /// The value for one request.
    pub(crate) fn render(&self, vars: &TemplateVars<'_>) -> Json<'static> {
        Json::from_serialized(self.text(vars))
    }

    /// The same as text.
    pub(crate) fn text(&self, vars: &TemplateVars<'_>) -> String {
        let mut text = String::new();
        self.0.write(Some(vars), &mut text);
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
        let is_fixed = template.write(None, &mut text);
        Ok(if is_fixed { Self::Fixed(text.into()) } else { template })
    }

    fn identity(&self, names: &mut Vec<Arc<str>>) {
        match self {
            Self::Fixed(_) => {}
            Self::Dynamic(text) => names.extend(text.identity().cloned()),
            Self::List(all) => all.iter().for_each(|value| value.identity(names)),
            Self::Object(all) => all.iter().for_each(|(_, value)| value.identity(names)),
        }
    }

    /// Renders the value; false if it needs request variables and has none.
    fn write(&self, vars: Option<&TemplateVars<'_>>, text: &mut String) -> bool {
        let mut is_complete = true;
        match self {
            Self::Fixed(fixed) => text.push_str(fixed),
            Self::Dynamic(template) => match vars {
                Some(vars) => text.push_str(&render_string(template, vars)),
                None => is_complete = false,
            },
            Self::List(all) => {
                for (at, value) in all.iter().enumerate() {
                    text.push_str(if at == 0 { "[" } else { "," });
                    is_complete &= value.write(vars, text);
                }
                text.push_str(if all.is_empty() { "[]" } else { "]" });
            }
            Self::Object(all) => {
                for (at, (name, value)) in all.iter().enumerate() {
                    text.push_str(if at == 0 { "{" } else { "," });
                    text.push_str(name);
                    text.push(':');
                    is_complete &= value.write(vars, text);
                }
                text.push_str(if all.is_empty() { "{}" } else { "}" });
            }
        }
        is_complete
    }
}

/// A string; the status of an error and its body keep their types where they stand alone.
fn render_string(template: &TextTemplate, vars: &TemplateVars<'_>) -> String {
    let value = template.render(vars);
    match (template.pieces(), value) {
        ([Piece::ErrorField(ErrorField::Status | ErrorField::Body)], Some(typed)) => typed,
        (_, value) => value.map_or_else(|| "null".to_owned(), |text| quote(&text)),
    }
}
