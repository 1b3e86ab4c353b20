//! Finds the request in a record, whatever has wrapped it: colors, a prefix, or a collector's JSON.

use serde_json::Value;

use super::entry::{Entry, SkipError};
use super::json::JsonParser;
use super::text;

/// The members in which collectors put what a server has logged: Docker and Fluent Bit, journald,
/// CloudWatch, Filebeat and Vector, and Google Cloud.
const PAYLOADS: [&str; 5] = ["log", "MESSAGE", "message", "textPayload", "jsonPayload"];

/// Layers of JSON around one request.
const LAYERS_MAX: usize = 4;

const ESCAPE: u8 = 0x1b;

/// Parses a record. Each is recognized by itself, so a file may mix formats.
pub(super) fn parse(record: &str, json: &mut JsonParser) -> Result<Entry, SkipError> {
    parse_text(record, json, 0)
}

fn parse_text(record: &str, json: &mut JsonParser, layers: usize) -> Result<Entry, SkipError> {
    let plain;
    let mut record = record;
    if memchr::memchr(ESCAPE, record.as_bytes()).is_some() {
        plain = anstream::adapter::strip_str(record).to_string();
        record = plain.trim_ascii();
    }
    // Text comes first, because a line of text can end with JSON, such as the request's body.
    if !record.starts_with('{') {
        match text::parse(record) {
            Err(SkipError::Format) => record = find_object(record).ok_or(SkipError::Format)?,
            result => return result,
        }
    }
    let value: Value = serde_json::from_str(record).map_err(|_| SkipError::Json)?;
    parse_object(&value, json, layers)
}

fn parse_object(object: &Value, json: &mut JsonParser, layers: usize) -> Result<Entry, SkipError> {
    let result = json.parse(object);
    if !matches!(result, Err(SkipError::Fields)) || layers == LAYERS_MAX {
        return result;
    }
    let inner = match PAYLOADS.iter().find_map(|name| object.get(name)) {
        Some(Value::String(line)) => parse_text(line.trim_ascii(), json, layers + 1),
        Some(payload @ Value::Object(_)) => parse_object(payload, json, layers + 1),
        // journald writes a message with control characters, such as colors, as a list of bytes.
        Some(list @ Value::Array(_)) => {
            let Ok(bytes) = serde_json::from_value::<Vec<u8>>(list.clone()) else { return result };
            parse_text(String::from_utf8_lossy(&bytes).trim_ascii(), json, layers + 1)
        }
        _ => return result,
    };
    // A server's own JSON often has a `message` too, and then its user needs to hear of `--field`.
    if matches!(inner, Err(SkipError::Format)) && object.get("stream").is_none() {
        return result;
    }
    inner
}

/// The rest of a line from the start of its first JSON object.
fn find_object(line: &str) -> Option<&str> {
    let mut braces = memchr::memchr_iter(b'{', line.as_bytes());
    let start = braces.find(|at| line[at + 1..].trim_ascii_start().starts_with('"'))?;
    Some(&line[start..])
}
