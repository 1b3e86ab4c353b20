//! Writes each key's range into its schema and its description.

use std::borrow::Cow;
use std::path::Path;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Value, json};

use super::reference_tests::{keys, sections};
use super::tests::schema_value;
use crate::Config;
use crate::raw::{Bounded, Quantity, Status, lengths};

/// Carries the text of a range from a type's schema to the description of its key.
const RANGE: &str = "x-range";

/// The constants of other crates that descriptions name, beside those of [`lengths`].
const FOREIGN: [(&str, u64); 6] = [
    ("HITS_MAX", tollgate_core::descriptor::HITS_MAX),
    ("LEGS_MAX", tollgate_edge::LEGS_MAX as u64),
    ("PEPPERS_MAX", tollgate_auth::PEPPERS_MAX as u64),
    ("REVOCATIONS_MAX", tollgate_auth::jwt::REVOCATIONS_MAX as u64),
    ("SECRET_BYTES_MIN", tollgate_raft::network::SECRET_BYTES_MIN as u64),
    ("SECRET_BYTES_MAX", tollgate_raft::network::SECRET_BYTES_MAX as u64),
];

impl<T, const MIN: u64, const MAX: u64, const D: u64> JsonSchema for Bounded<T, MIN, MAX, D>
where
    T: Quantity + Serialize + JsonSchema,
{
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        T::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        bounded_schema::<T>(generator, MIN, MAX)
    }
}

fn bounded_schema<T: Quantity + Serialize + JsonSchema>(
    generator: &mut SchemaGenerator,
    min: u64,
    max: u64,
) -> Schema {
    let mut schema = T::json_schema(generator);
    if schema.get("minimum").is_some() {
        schema.insert("minimum".into(), min.into());
        schema.insert("maximum".into(), max.into());
    }
    let [min, max] = [min, max].map(|bound| match json!(T::FROM_NUMBER(bound)) {
        Value::String(text) => text,
        _ => bound.to_string(),
    });
    let off = if T::schema_name() == "Timeout" { ", or `off`" } else { "" };
    schema.insert(RANGE.into(), format!("{min} to {max}{off}").into());
    schema
}

/// Ends a description's first paragraph with its type's range, and replaces each `{CONSTANT}`.
pub(super) fn describe_range(schema: &mut Schema) {
    let Some(schema) = schema.as_object_mut() else { return };
    let Some(Value::String(mut text)) = schema.get("description").cloned() else { return };
    if let Some(Value::String(range)) = schema.get(RANGE) {
        assert!(!text.contains("Range:"), "the type already has the range: {text}");
        text.insert_str(text.find("\n\n").unwrap_or(text.len()), &format!(" Range: {range}."));
        schema.retain(|key, _| key != RANGE);
        // An optional key is documented as absent, not as null.
        if schema["type"][1] == "null" {
            schema["type"] = schema["type"][0].take();
        }
    }
    if text.contains('{') {
        for (name, value) in lengths::ALL.iter().chain(&FOREIGN) {
            text = text.replace(&format!("{{{name}}}"), &value.to_string());
        }
        let status = Status::json_schema(&mut SchemaGenerator::default()).to_value();
        text = text.replace("{Status}", status[RANGE].as_str().unwrap());
    }
    schema["description"] = text.into();
}

#[test]
fn every_range_is_written_out() {
    let text = schema_value().to_string();
    for rest in [RANGE, "_MIN}", "_MAX}"] {
        assert!(!text.contains(rest), "{rest}");
    }
}

#[test]
fn loader_checks_the_schemas_maximums() {
    let root = schema_value();
    for (section, mapping) in sections("", &root) {
        // The keys of lists and named entries need further keys.
        if section.contains("[]") || section.contains("NAME") {
            continue;
        }
        for (key, schema) in keys(mapping) {
            let Some(max) = schema["maximum"].as_u64() else { continue };
            let path = format!("{section}.{key}");
            for value in [max, max + 1] {
                let mut file = path.rsplit('.').fold(json!(value), |it, key| json!({key: it}));
                file["listeners"]["edge"]["address"] = json!("127.0.0.1:1");
                file["routes"] = json!([{"id": "a", "auth": "none", "direct_response": {}}]);
                let report = Config::parse("a.yaml", &file.to_string(), Path::new("")).err();
                let report = report.map(|it| it.to_string()).unwrap_or_default();
                assert_eq!(
                    report.contains(&format!("`{key}` must be")),
                    value > max,
                    "{path}: {report}"
                );
            }
        }
    }
}
