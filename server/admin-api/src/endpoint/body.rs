//! Parses and writes the bodies of requests.

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Error, from_slice};

use super::InvalidRequestError;

/// The body of a request.
pub(crate) trait Body: Sized {
    fn parse(body: &[u8]) -> Result<Self, InvalidRequestError>;

    fn to_json(&self) -> serde_json::Result<String>;
}

/// A JSON object. An empty body means all defaults.
impl<T: Serialize + DeserializeOwned> Body for T {
    fn parse(body: &[u8]) -> Result<Self, InvalidRequestError> {
        let body = if body.is_empty() { b"{}" } else { body };
        match from_slice(body) {
            // serde also reads a struct from an array.
            Ok(parsed) if body.trim_ascii_start().starts_with(b"{") => Ok(parsed),
            result => Err(explain(body, result.err(), from_slice::<T>(br#"{"":0}"#).err())),
        }
    }

    fn to_json(&self) -> serde_json::Result<String> {
        serde_json::to_string(self)
    }
}

/// `unknown_field` is the error for such a field, in which serde lists the valid ones.
fn explain(body: &[u8], error: Option<Error>, unknown_field: Option<Error>) -> InvalidRequestError {
    let (line, column) = error.as_ref().map_or((1, 1), |error| (error.line(), error.column()));
    let reason = match error {
        _ if from_slice::<IgnoredAny>(body).is_err() => "malformed JSON".to_owned(),
        _ if !body.trim_ascii_start().starts_with(b"{") => "expected an object".to_owned(),
        Some(error) if !error.to_string().starts_with("expected value") => redact(&error),
        // The JSON is valid, so only an enum can miss a value.
        _ => "expected exactly one field".to_owned(),
    };
    let mut message = format!("invalid request body at line {line}, column {column}: {reason}");
    let listing = unknown_field.map(|error| redact(&error)).unwrap_or_default();
    if let Some((_, fields)) = listing.split_once("expected ")
        && !reason.ends_with(fields)
    {
        message +=
            &format!("; the body accepts {}", fields.replace("one of ", "").replace(" or", ","));
    }
    InvalidRequestError(message)
}

/// The error's text without the value that it quotes, which may be a secret.
fn redact(error: &Error) -> String {
    let text = error.to_string();
    let end = text.rfind(" at line ").unwrap_or(text.len());
    match text[..end].split_once("string \"") {
        Some((before, rest)) => {
            let after = rest.rsplit_once('"').map_or("", |(_, after)| after);
            format!("{before}string (redacted){after}")
        }
        None => text[..end].to_owned(),
    }
}
