//! Header value templates.

use std::sync::Arc;

use http::HeaderValue;
use percent_encoding::{AsciiSet, utf8_percent_encode};
use tollgate_core::route::PathPattern;

use super::{Builtin, Piece, Scope, TemplateError, TemplateVars, TextTemplate};
use crate::header_value::value;

/// Separators of list members and parameters in a header (RFC 9110 §5.6) that a normalized path may
/// contain.
const FIELD_SEPARATORS: &AsciiSet = &AsciiSet::EMPTY.add(b',').add(b';');

/// Also those of a URL's query.
const QUERY_SEPARATORS: &AsciiSet = &FIELD_SEPARATORS.add(b'&').add(b'=').add(b'+');

/// A header value with placeholders for request variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeaderTemplate(Form);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    /// A value without variables.
    Fixed(HeaderValue),
    Dynamic(TextTemplate),
    Sensitive(SensitiveTemplate),
}

/// A template whose fixed text holds a secret.
#[derive(Clone, PartialEq, Eq)]
struct SensitiveTemplate(TextTemplate);

tollgate_core::partial_debug!(SensitiveTemplate, "Sensitive");

/// A value that is the same for every request.
impl From<HeaderValue> for HeaderTemplate {
    fn from(value: HeaderValue) -> Self {
        Self(Form::Fixed(value))
    }
}

impl HeaderTemplate {
    /// Reads a value for requests whose paths fit `pattern`, behind the earlier `legs`.
    ///
    /// # Errors
    /// [`TemplateError`].
    pub fn parse(
        text: &str,
        pattern: &PathPattern,
        legs: &[Arc<str>],
    ) -> Result<Self, TemplateError> {
        HeaderValue::from_bytes(text.as_bytes()).map_err(|_| TemplateError::Text)?;
        let template = TextTemplate::parse(text, pattern, Scope::Header(legs))?;
        let fixed = template.fixed().map(value);
        Ok(Self(fixed.map_or(Form::Dynamic(template), Form::Fixed)))
    }

    /// Marks the value as a secret, which keeps it out of debug output and of HTTP/2's compression
    /// table (RFC 7541, 7.1.3).
    #[must_use]
    pub fn into_sensitive(self) -> Self {
        Self(match self.0 {
            Form::Fixed(mut value) => {
                value.set_sensitive(true);
                Form::Fixed(value)
            }
            Form::Dynamic(template) => Form::Sensitive(SensitiveTemplate(template)),
            sensitive @ Form::Sensitive(_) => sensitive,
        })
    }

    /// The value, if it is the same for every request.
    pub const fn fixed(&self) -> Option<&HeaderValue> {
        if let Form::Fixed(value) = &self.0 { Some(value) } else { None }
    }

    /// Whether the value holds a secret.
    pub(crate) fn is_sensitive(&self) -> bool {
        match &self.0 {
            Form::Fixed(value) => value.is_sensitive(),
            Form::Dynamic(_) => false,
            Form::Sensitive(_) => true,
        }
    }

    /// Whether the template inserts a value that identifies the caller.
    pub(crate) fn is_personal(&self) -> bool {
        match &self.0 {
            Form::Fixed(_) => false,
            Form::Dynamic(template) | Form::Sensitive(SensitiveTemplate(template)) => {
                template.is_personal()
            }
        }
    }

    /// The text and the variables; none if the value is fixed.
    pub(crate) fn pieces(&self) -> &[Piece] {
        match &self.0 {
            Form::Fixed(_) => &[],
            Form::Dynamic(template) | Form::Sensitive(SensitiveTemplate(template)) => {
                template.pieces()
            }
        }
    }

    /// The value for one request.
    pub(crate) fn render(&self, vars: &TemplateVars<'_>) -> HeaderValue {
        let template = match &self.0 {
            Form::Fixed(value) => return value.clone(),
            Form::Dynamic(template) | Form::Sensitive(SensitiveTemplate(template)) => template,
        };
        let mut text = String::new();
        // Missing values render as empty.
        for piece in template.pieces() {
            let part = piece.value(vars).unwrap_or_default();
            let is_path = matches!(piece, Piece::Captured(_) | Piece::Builtin(Builtin::Path));
            // Amid other text, the client's path must not add a list member or a parameter.
            if is_path && template.pieces().len() > 1 {
                let set = if text.contains('?') { QUERY_SEPARATORS } else { FIELD_SEPARATORS };
                text.extend(utf8_percent_encode(&part, set));
            } else {
                text.push_str(&part);
            }
        }
        let mut rendered = value(&text);
        rendered.set_sensitive(matches!(self.0, Form::Sensitive(_)));
        rendered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_template_fails_to_parse() {
        let pattern = PathPattern::parse("/users/:id").unwrap();
        let parse = |text| HeaderTemplate::parse(text, &pattern, &[]);
        assert_eq!(parse("a\nb"), Err(TemplateError::Text));
        assert_eq!(parse("{route"), Err(TemplateError::Unclosed));
        for text in ["{user}", "{:name}", "{identity.user}", "{status}"] {
            let (parsed, name) = (parse(text), text.trim_matches(['{', '}']));
            assert!(
                matches!(parsed, Err(TemplateError::Unknown(unknown, _)) if unknown == name),
                "{text}"
            );
        }
        assert_eq!(parse("{{a}"), Ok(HeaderTemplate(Form::Fixed(HeaderValue::from_static("{a}")))));
        assert!(parse("{:id} of {host}").is_ok());
    }
}
