//! Fuzzes request bodies: edits leave no removed or unlisted member, and rules read what a parser
//! reads.

use serde_json::Value;
use tollgate_auth::Headers;
use tollgate_edge::{BodyReader, RequestBody};
use tollgate_json::{Edits, Json, Pointer, trim};

const SECRET: &str = "secret";

/// Panics if a removed or unlisted member survives, unedited text changes, or the output is not
/// JSON. Also panics if a rule reads another value than `serde_json`.
pub fn body(data: &[u8]) {
    check_reader(data);
    let Some(text) = str::from_utf8(data).ok() else { return };
    let Ok(json) = Json::parse(text) else { return };
    assert_eq!(json.to_string().as_bytes(), trim(data));
    // Escapes may hold lone surrogates, which few parsers accept.
    if serde_json::from_str::<Value>(&json.to_string()).is_err() {
        return;
    }
    let pointers = |all: &[&str]| all.iter().filter_map(|one| Pointer::parse(one).ok()).collect();
    let removed = Edits::<()> { remove: pointers(&["/secret", "/*/secret"]), ..Edits::default() };
    if let Some(left) = apply_edits(&json, &removed) {
        let inner = left.as_object().into_iter().flat_map(|all| all.values());
        let inner = inner.chain(left.as_array().into_iter().flatten()).chain([&left]);
        assert!(inner.clone().all(|one| one.get(SECRET).is_none()), "{left}");
    }
    let allowlist = Edits::<()> { keep: pointers(&["/id", "/*/id"]), ..Edits::default() };
    if let Some(left) = apply_edits(&json, &allowlist) {
        let has_more =
            |one: &Value| one.as_object().is_some_and(|all| all.keys().any(|it| it != "id"));
        let is_filtered = match &left {
            Value::Object(all) => all.iter().all(|(name, one)| name == "id" || !has_more(one)),
            Value::Array(all) => !all.iter().any(has_more),
            other => other.is_null(),
        };
        assert!(is_filtered, "{left}");
    }
}

fn check_reader(data: &[u8]) {
    let keys = ["tollgate.member:/id", "tollgate.member:/*/id", "tollgate.form:id"];
    let Some(reader) = BodyReader::new(keys, None, None) else { return };
    let read = |content_type: &str| {
        let headers = Headers::by_line(vec![("content-type", content_type.as_bytes())]);
        let reading = reader.read("POST", &headers, RequestBody::Whole(data));
        assert!(reading.entries().all(|(_, entry)| entry.len() <= 32 << 10));
        serde_json::from_str::<Vec<Value>>(&reading.context[0].1).ok()
    };
    for form in ["application/x-www-form-urlencoded", "multipart/form-data; boundary=b"] {
        assert!(read(form).is_none() || data.is_empty());
    }
    let parsed = serde_json::from_slice::<Value>(data);
    if let (Some(found), Ok(parsed)) = (read("application/json"), parsed) {
        assert_eq!(found.len(), usize::from(parsed.get("id").is_some()));
        assert!(found.iter().all(|it| !it.is_string() || *it == parsed["id"]));
    }
}

/// Applies the edits and parses the result; `None` if it is too large.
fn apply_edits(json: &Json<'_>, edits: &Edits<()>) -> Option<Value> {
    let text = edits.apply(json.clone(), |()| Json::null()).ok()?.to_string();
    let read = serde_json::from_str(&text);
    assert!(read.is_ok(), "{text}");
    read.ok()
}
