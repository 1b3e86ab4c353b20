//! Converts the value of a claim to text.

use std::borrow::Cow;

use serde_json::{Number, Value};
use tollgate_core::descriptor::HITS_MAX;

/// From 2^53 on, a floating-point number stands for several integers.
const EXACT_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// Why a claim that is present cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[expect(missing_docs, reason = "the texts say it")]
pub enum ValueError {
    #[error("the claim is a boolean, not a string or number")]
    Boolean,
    #[error("the claim is an object, not a string or number")]
    Object,
    #[error("the claim is an array with more than one element")]
    Several,
    #[error("the claim is an array that contains an object or an array")]
    Nested,
    #[error("the claim is a floating-point number that is too large to be exact")]
    Inexact,
    #[error("the email address is not verified, according to `email_verified`")]
    Unverified,
    #[error("the claim is not a whole number from 0 to 2^53")]
    NotHits,
    #[error("the name starts with another provider's `user_prefix` or `client_prefix`")]
    ForeignPrefix,
}

/// Issuers write an unset attribute as `null` or `""` (OpenID Connect Core §5.3.2).
pub(crate) fn is_absent(value: &Value) -> bool {
    value.is_null() || value.as_str() == Some("")
}

/// A string, number or boolean as text.
pub(crate) fn scalar(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(text.as_str().into()),
        Value::Bool(flag) => Some(if *flag { "true" } else { "false" }.into()),
        Value::Number(number) => Some(exact(number).unwrap_or_else(|| number.to_string()).into()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// The one text that identifies somebody; `None` if the value is absent. Different values never
/// give the same text, except for the spellings of one: `42`, `42.0`, `"42"` and `[42]`.
pub(crate) fn key_text(value: &Value) -> Result<Option<Cow<'_, str>>, ValueError> {
    match value {
        Value::Null | Value::String(_) => Ok(scalar(value).filter(|text| !text.is_empty())),
        Value::Number(number) => Ok(Some(exact(number).ok_or(ValueError::Inexact)?.into())),
        Value::Bool(_) => Err(ValueError::Boolean),
        Value::Object(_) => Err(ValueError::Object),
        // Directories deliver every attribute as a list.
        Value::Array(elements) => match elements.as_slice() {
            [] => Ok(None),
            [only] => key_text(only),
            _ => Err(ValueError::Several),
        },
    }
}

/// A number of hits, in any spelling that [`key_text`] accepts; `None` if the value is absent.
pub(crate) fn hits(value: &Value) -> Result<Option<u64>, ValueError> {
    let Some(text) = key_text(value)? else { return Ok(None) };
    text.parse().ok().filter(|hits| *hits <= HITS_MAX).map(Some).ok_or(ValueError::NotHits)
}

/// The elements of an array that are not absent, or a scalar as the only element.
pub(crate) fn list(value: &Value) -> Result<Vec<Box<str>>, ValueError> {
    let (elements, error) = match value {
        Value::Array(elements) => (elements.as_slice(), ValueError::Nested),
        one => (std::slice::from_ref(one), ValueError::Object),
    };
    let present = elements.iter().filter(|element| !is_absent(element));
    present.map(|element| scalar(element).map(Box::from).ok_or(error)).collect()
}

/// A number without an exponent or trailing zeros, unless parsing has rounded it.
fn exact(number: &Number) -> Option<String> {
    match number.as_f64().filter(|_| number.is_f64()) {
        None => Some(number.to_string()),
        // Adding zero turns -0 into 0.
        Some(float) => (float.abs() < EXACT_MAX).then(|| (float + 0.0).to_string()),
    }
}
