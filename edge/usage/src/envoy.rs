//! Reads the report that Envoy sends when a stream ends; see `deploy/examples/envoy-budgets`.
//!
//! | key | value |
//! |---|---|
//! | `sent` | `-` if no request was sent upstream; without the key, one may have been |
//! | `responded` | a number, if the upstream began to respond |
//! | `complete` | a number, if the upstream's response ended |
//! | `status` | the response's status; without `responded`, Envoy's own |
//! | `flags` | Envoy's response flags, which tell a failed upstream from a client that left |
//! | `bytes` | the length of the response's body so far |
//! | `header:NAME`, `trailer:NAME` | the field's value |
//! | `body:/POINTER` | the last value there, as JSON or bare text; an object covers its members |
//! | `done` | anything, if a chat stream sent `[DONE]` |
//! | `deltas` | the number of events with generated text |
//! | `last` | the last of these events: generated `text`, a `finish` reason, or only `usage`; or `json` |
//! | `metadata` | a JSON object of further entries |
//!
//! Envoy prints a missing value as `-`.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use tollgate_core::descriptor::Entry;
use tollgate_core::response::{Output, ResponseSelection, ResponseSummary, Usage, UsageFormat};

use crate::fields::parse_count;
use crate::tally::Tally;
use crate::tokenizer::Visitor as _;

/// Envoy's report has a key that means nothing here.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown descriptor key {key:?}: expected `hold`, `sent`, `responded`, `complete`, `status`, \
     `receipt`, `flags`, `bytes`, `done`, `deltas`, `last`, `metadata`, `body:/POINTER`, \
     `header:NAME` or `trailer:NAME`"
)]
pub struct UnknownKeyError {
    /// The key.
    pub key: String,
}

/// Envoy's flags for an upstream's timeout, closed connection, reset and protocol error.
const FAILURE_FLAGS: [&str; 4] = ["UT", "UC", "UR", "UPE"];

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
    let mut report = Report::default();
    // A report without `bytes` may follow any output.
    report.summary.output = Output::Opaque;
    for Entry { key, value } in entries {
        if key != "metadata" {
            report.add(selection, key, value)?;
            continue;
        }
        for (key, value) in serde_json::from_str::<Map<_, _>>(value).unwrap_or_default() {
            match value {
                Value::String(text) => report.add(selection, &key, &text)?,
                other => report.add(selection, &key, &other.to_string())?,
            }
        }
    }
    let Report { mut summary, parts, is_unsent, has_responded, events } = report;
    if !has_responded {
        // The status, headers and body are Envoy's own. A gRPC client gets its error with 200.
        let status = summary.status.filter(|it| *it >= 500).or(summary.has_failed.then_some(503));
        return Ok(ResponseSummary {
            reached_upstream: !is_unsent,
            has_failed: status.is_some(),
            status,
            ..ResponseSummary::default()
        });
    }
    summary.reached_upstream = true;
    summary.members = selection.pointers.iter().filter_map(|at| member(&parts, at)).collect();
    if selection.usage.is_some() {
        let has_error =
            parts.contains_key("/error") || status(&parts).is_some_and(|it| it == "failed");
        summary.has_failed |= has_error;
        summary.output = match events.deltas {
            1.. => Output::Text,
            0 if events.is_json && !has_error => Output::Opaque,
            0 => Output::None,
        };
    }
    summary.usage = selection.usage.and_then(|format| usage(&parts, format, &summary, &events));
    Ok(summary)
}

/// Whether Envoy's response flags say that the upstream has failed.
pub fn has_failure_flag(flags: &str) -> bool {
    flags.split(',').any(|it| FAILURE_FLAGS.contains(&it))
}

#[derive(Default)]
struct Report {
    summary: ResponseSummary,
    parts: Parts,
    is_unsent: bool,
    has_responded: bool,
    events: Events,
}

/// What the recipe's script saw of a stream. Envoy keeps only the last usage, so this tells whether
/// that usage covers the whole answer.
#[derive(Default)]
struct Events {
    deltas: u64,
    ends_with_text: bool,
    ends_with_usage: bool,
    /// The body began as a JSON document, and has no events.
    is_json: bool,
}

impl Report {
    fn add(
        &mut self,
        selection: &ResponseSelection,
        key: &str,
        value: &str,
    ) -> Result<(), UnknownKeyError> {
        let (summary, is_set) = (&mut self.summary, !matches!(value, "" | "-"));
        // Without the recipe's runtime flag, Envoy sends its format strings as they are.
        let is_number = value.parse::<u64>().is_ok();
        let select = |names: &[Box<str>], name: &str| {
            let name = names.iter().find(|selected| selected.eq_ignore_ascii_case(name))?;
            is_set.then(|| (name.clone(), value.to_owned()))
        };
        // CANCELLED and DEADLINE_EXCEEDED are the caller's doing.
        summary.has_failed |=
            key.ends_with(":grpc-status") && is_number && !matches!(value, "0" | "1" | "4");
        match (key, key.split_once(':')) {
            ("hold" | "receipt", _) => {}
            ("flags", _) => {
                summary.has_failed |= has_failure_flag(value);
            }
            ("bytes", _) => {
                summary.output = if value == "0" { Output::None } else { Output::Opaque }
            }
            ("sent", _) => self.is_unsent = !is_set,
            ("responded", _) => self.has_responded = is_number,
            ("complete", _) => summary.is_complete = is_number,
            ("done", _) => summary.is_done = is_set,
            ("deltas", _) => self.events.deltas = parse_count(value.as_bytes()).unwrap_or(0),
            ("last", _) => {
                self.events.ends_with_text = value == "text";
                self.events.ends_with_usage = value == "usage";
                self.events.is_json = value == "json";
            }
            // Envoy reports 0 if the client left before the headers.
            ("status", _) => summary.status = value.parse().ok().filter(|status| *status >= 100),
            (_, Some(("body", pointer))) if pointer.starts_with('/') => {
                let part = serde_json::from_str(value).unwrap_or_else(|_| value.into());
                self.parts.extend(is_set.then(|| (pointer.to_owned(), part)));
            }
            (_, Some(("header", name))) => summary.headers.extend(select(&selection.headers, name)),
            (_, Some(("trailer", name))) => {
                summary.trailers.extend(select(&selection.trailers, name));
            }
            _ => return Err(UnknownKeyError { key: key.to_owned() }),
        }
        Ok(())
    }
}

fn member(parts: &Parts, pointer: &str) -> Option<(Box<str>, String)> {
    let mut found = parts.iter().filter_map(|(at, part)| part.pointer(pointer.strip_prefix(at)?));
    let value = found.find(|value| value.is_number() || value.is_string() || value.is_boolean())?;
    Some((pointer.into(), value.to_string()))
}

fn status(parts: &Parts) -> Option<&Value> {
    ["/response/status", "/interaction/status", "/status"].iter().find_map(|at| parts.get(*at))
}

fn usage(
    parts: &Parts,
    format: UsageFormat,
    summary: &ResponseSummary,
    events: &Events,
) -> Option<Usage> {
    let (mut tally, has_ended) = (Tally::new(format), summary.has_whole_body());
    // `/message/usage` sorts before `/usage`, which is also their order in Anthropic's stream.
    for (pointer, part) in parts {
        // The usage of an interaction's step is older than that of its end.
        if pointer == "/usage" && parts.contains_key("/interaction/usage") {
            continue;
        }
        visit(&mut tally, pointer, part);
        tally.end_document();
    }
    let Some(seen) = tally.finish(has_ended) else {
        return (events.deltas > 0).then(|| Usage { output: events.deltas, ..Usage::default() });
    };
    let is_final = match format {
        UsageFormat::Anthropic => {
            member(parts, "/usage/output_tokens").is_some() && (has_ended || !events.ends_with_text)
        }
        UsageFormat::OpenAiEmbeddings | UsageFormat::GeminiEmbeddings => true,
        UsageFormat::Bedrock => seen.is_final,
        UsageFormat::OpenAiResponses | UsageFormat::GeminiInteractions => {
            status(parts).map_or(has_ended, |status| status != "queued" && status != "in_progress")
        }
        // These may be running counts, or zeros in every event.
        UsageFormat::OpenAiChat | UsageFormat::Gemini => {
            let is_placeholder = seen.output == 0 && events.deltas > 0 && !events.ends_with_usage;
            has_ended && !events.ends_with_text && !is_placeholder
        }
    };
    let output = if is_final { seen.output } else { seen.output.max(events.deltas) };
    Some(Usage { output, is_final, ..seen })
}

fn visit(tally: &mut Tally, pointer: &str, value: &Value) {
    match value {
        Value::Object(members) if tally.enter(pointer.as_bytes()) => {
            for (name, value) in members {
                visit(tally, &format!("{pointer}/{}", name.replace('/', "~1")), value);
            }
        }
        Value::Array(elements) if tally.enter(pointer.as_bytes()) => {
            for (index, value) in elements.iter().enumerate() {
                visit(tally, &format!("{pointer}/{index}"), value);
            }
        }
        _ => tally.scalar(pointer.as_bytes(), Some(value.to_string().as_bytes())),
    }
}
