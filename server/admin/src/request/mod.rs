//! The parts of a request that all resources share: query, body, page size and write options.

mod query;

use serde::Deserialize;
use tollgate_admin_api::query::parse_key;
use tollgate_core::key::Key;
use tollgate_registry::access::Actor;
use tollgate_service::decision_api::json::Object;

pub(crate) use self::query::Query;
use crate::error::{ApiError, ApiResult};

/// The default page size.
pub(crate) const ROWS_DEFAULT: usize = 100;

/// The default length of a top list.
pub(crate) const TOP_ROWS_DEFAULT: usize = 20;

/// Rows of one page or top list.
pub(crate) const ROWS_MAX: usize = 1_000;

/// The options of every call that changes something.
#[derive(Clone, Copy)]
pub(crate) struct Write<'a> {
    /// The caller, for the audit event.
    pub(crate) actor: &'a Actor,
    /// Validates the call and returns its result, without a change or an audit event.
    pub(crate) dry_run: bool,
}

/// An empty field counts as absent.
pub(crate) fn non_empty<T: AsRef<str>>(text: T) -> Option<T> {
    (!text.as_ref().is_empty()).then_some(text)
}

/// Decodes a name in a path, where `+` is no space.
pub(crate) fn parse_name(text: &str) -> ApiResult<String> {
    query::decode(&text.replace('+', "%2B")).ok_or_else(|| {
        ApiError::bad_request(format!("invalid name `{text}`: expected percent-encoded UTF-8"))
    })
}

pub(crate) fn parse_counter_key(text: &str) -> ApiResult<Key> {
    parse_key(text).ok_or_else(|| {
        ApiError::bad_request(format!(
            "invalid counter key `{text}`: expected 32 hexadecimal digits"
        ))
    })
}

/// Parses a JSON object; an error ends with `shape`, which lists the valid fields.
pub(crate) fn parse_body<'a, T: Deserialize<'a>>(body: &'a [u8], shape: &str) -> ApiResult<T> {
    // An empty body means all defaults.
    let body = if body.is_empty() { b"{}" } else { body };
    let read = serde_json::from_slice::<Object<T>>(body);
    // Never echo the offending value: it may be a key.
    read.map(|Object(request)| request).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        let reason = if error.is_data() { redact(&error) } else { "malformed JSON".to_owned() };
        let message = format!("invalid request body at line {line}, column {column}: {reason}");
        // For an unknown field, serde lists the valid ones.
        ApiError::bad_request(match reason.starts_with("unknown field") {
            true => message,
            false => format!("{message}; the body accepts {shape}"),
        })
    })
}

/// The error's text without the value it quotes.
fn redact(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let end = text.find(" at line ").unwrap_or(text.len());
    match text[..end].split_once("string \"") {
        Some((before, rest)) => {
            let after = rest.rsplit_once('"').map_or("", |(_, after)| after);
            format!("{before}string (redacted){after}")
        }
        None => text[..end].to_owned(),
    }
}
