//! Reads the report that Envoy sends when a stream ends; see `deploy/examples/envoy-budgets`.
//!
//! | key | value |
//! |---|---|
//! | `sent` | `-` if no request was sent upstream; without the key, one may have been |
//! | `responded` | anything, if the upstream began to respond |
//! | `complete` | anything, if the upstream's response ended |
//! | `status` | the response's status, which counts only with `responded` |
//! | `header:NAME`, `trailer:NAME` | the field's value |
//! | `body:/POINTER` | the last value there, as JSON or bare text; an object covers its members |
//! | `body` | a JSON object of such values by pointer, with `done` if the stream sent `[DONE]` |
//!
//! Envoy prints a missing value as `-`.

use std::collections::BTreeMap;

use serde_json::Value;
use tollgate_core::descriptor::Entry;
use tollgate_core::response::{ResponseSelection, ResponseSummary, Usage, UsageFormat};

use crate::tally::Tally;
use crate::tokenizer::Visitor as _;

/// Envoy's report has a key that means nothing here.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown descriptor key {key:?}: expected `hold`, `sent`, `responded`, `complete`, `status`, \
     `body`, `body:/POINTER`, `header:NAME` or `trailer:NAME`"
)]
pub struct UnknownKeyError {
    /// The key.
    pub key: String,
}

/// Parts of the body, by pointer.
type Parts = BTreeMap<String, Value>;

/// Builds a summary from the entries of all descriptors of Envoy's call.
///
/// # Errors
/// [`UnknownKeyError`].
pub fn summary_from_envoy<'a>(
    selection: &ResponseSelection,
    entries: impl Iterator<Item = Entry<'a>>,
) -> Result<ResponseSummary, UnknownKeyError> {
    let mut summary = ResponseSummary { reached_upstream: true, ..ResponseSummary::default() };
    let (mut was_sent, mut has_responded, mut parts) = (true, false, Parts::new());
    for Entry { key, value } in entries {
        let value = Some(value).filter(|value| !matches!(*value, "" | "-"));
        let select = |names: &[Box<str>], name: &str| {
            let name = names.iter().find(|selected| selected.eq_ignore_ascii_case(name))?;
            Some((name.clone(), value?.to_owned()))
        };
        match (key, key.split_once(':')) {
            ("hold", _) => {}
            ("sent", _) => was_sent = value.is_some(),
            ("responded", _) => has_responded = value.is_some(),
            ("complete", _) => summary.is_complete = value.is_some(),
            ("status", _) => summary.status = value.and_then(|value| value.parse().ok()),
            ("body", _) => {
                let object = value.and_then(|value| serde_json::from_str::<Parts>(value).ok());
                parts.extend(object.unwrap_or_default());
            }
            (_, Some(("body", pointer))) if pointer.starts_with('/') => {
                parts.extend(value.map(|value| (pointer.to_owned(), value.into())));
            }
            (_, Some(("header", name))) => summary.headers.extend(select(&selection.headers, name)),
            (_, Some(("trailer", name))) => {
                summary.trailers.extend(select(&selection.trailers, name));
            }
            _ => return Err(UnknownKeyError { key: key.to_owned() }),
        }
    }
    if !has_responded {
        // The status, headers and body are Envoy's own.
        return Ok(ResponseSummary { reached_upstream: was_sent, ..ResponseSummary::default() });
    }
    // Envoy reports 0 if the client left before the headers.
    summary.status = summary.status.filter(|status| *status >= 100);
    for part in parts.values_mut() {
        // Envoy's filters store objects as text.
        if let Some(parsed) = part.as_str().and_then(|text| serde_json::from_str(text).ok()) {
            *part = parsed;
        }
    }
    summary.members = selection.pointers.iter().filter_map(|at| member(&parts, at)).collect();
    summary.usage = selection.usage.and_then(|format| usage(&parts, format, summary.is_complete));
    Ok(summary)
}

fn member(parts: &Parts, pointer: &str) -> Option<(Box<str>, String)> {
    let mut found = parts.iter().filter_map(|(at, part)| part.pointer(pointer.strip_prefix(at)?));
    let value = found.find(|value| value.is_number() || value.is_string() || value.is_boolean())?;
    Some((pointer.into(), value.to_string()))
}

fn usage(parts: &Parts, format: UsageFormat, is_complete: bool) -> Option<Usage> {
    let mut tally = Tally::new(format);
    // `/message/usage` sorts before `/usage`, which is also their order in Anthropic's stream.
    parts.iter().for_each(|(pointer, part)| visit(&mut tally, pointer, part));
    let has = |pointer| member(parts, pointer).is_some();
    let is_final = match format {
        UsageFormat::Anthropic => has("/usage/output_tokens"),
        UsageFormat::OpenAiEmbeddings => true,
        UsageFormat::OpenAiResponses => {
            let status = parts.get("/response/status").or_else(|| parts.get("/status"));
            status.map_or(is_complete, |status| status != "queued" && status != "in_progress")
        }
        // These may be running counts. OpenAI's SDK can hang up at `[DONE]`, before the body's end.
        UsageFormat::OpenAiChat | UsageFormat::Gemini => is_complete || parts.contains_key("done"),
    };
    Some(Usage { is_final, ..tally.finish(is_complete)? })
}

fn visit(tally: &mut Tally, pointer: &str, value: &Value) {
    match value {
        Value::Object(members) if tally.enter(pointer.as_bytes()) => {
            for (name, value) in members {
                visit(tally, &format!("{pointer}/{}", name.replace('/', "~1")), value);
            }
        }
        _ => tally.scalar(pointer.as_bytes(), Some(value.to_string().as_bytes())),
    }
}
