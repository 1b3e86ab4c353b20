//! Values of headers with something of the request in them.

use http::HeaderValue;
use tollgate_core::route::PathPattern;

use super::{BadTemplate, Facts, Scope, TextTemplate};
use crate::asked::Asked;
use crate::header_value::value;

/// A value, with places for what is known of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template(Form);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    /// The same for every request.
    Fixed(HeaderValue),
    Made(TextTemplate),
}

/// A value that is the same for every request.
impl From<HeaderValue> for Template {
    fn from(value: HeaderValue) -> Self {
        Self(Form::Fixed(value))
    }
}

impl Template {
    /// Reads a value for requests whose paths fit `pattern`.
    ///
    /// # Errors
    /// [`BadTemplate`].
    pub fn parse(text: &str, pattern: &PathPattern) -> Result<Self, BadTemplate> {
        HeaderValue::from_str(text).map_err(|_| BadTemplate::Text)?;
        let made = TextTemplate::parse(text, pattern, Scope::Header)?;
        let fixed = made.fixed().map(value);
        Ok(Self(fixed.map_or(Form::Made(made), Form::Fixed)))
    }

    /// The value for one request.
    pub(crate) fn of(&self, asked: &Asked<'_>) -> HeaderValue {
        let made = match &self.0 {
            Form::Fixed(value) => return value.clone(),
            Form::Made(made) => made,
        };
        let facts = Facts::of(asked);
        let mut text = String::new();
        // What is not there is empty.
        made.pieces().iter().for_each(|piece| text.extend(piece.value(&facts)));
        value(&text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_can_be_no_value_is_told_when_it_is_read() {
        let pattern = PathPattern::parse("/users/:id").unwrap();
        let parse = |text| Template::parse(text, &pattern);
        assert_eq!(parse("a\nb"), Err(BadTemplate::Text));
        assert_eq!(parse("{route"), Err(BadTemplate::Open));
        for text in ["{user}", "{:name}", "{identity.user}", "{status}"] {
            let (parsed, name) = (parse(text), text.trim_matches(['{', '}']));
            assert!(
                matches!(parsed, Err(BadTemplate::Unknown(wrong, _)) if wrong == name),
                "{text}"
            );
        }
        assert_eq!(parse("{{a}"), Ok(Template(Form::Fixed(HeaderValue::from_static("{a}")))));
        assert!(parse("{:id} of {host}").is_ok());
    }
}
