//! Answers: a program that reads one of today finds every field that it knows, as it knows it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::schema::{kinds, resolved};

/// Schemas within schemas: some refer to themselves.
const DEPTH_MAX: usize = 12;

/// What a program may rely on of one field.
#[derive(Debug, Default)]
struct Field {
    kinds: BTreeSet<String>,
    /// In every answer, or at least in one of several forms of it.
    is_required: bool,
}

/// The fields of an answer by their places.
type Fields = BTreeMap<String, Field>;

/// What the second schema no longer promises of the first one's fields. Beside each stands the document that it
/// belongs to.
pub(super) fn lacking(then: &Value, in_then: &Value, now: &Value, in_now: &Value) -> Vec<String> {
    let (mut earlier, mut today) = (Fields::new(), Fields::new());
    collect(then, in_then, "", &mut earlier);
    collect(now, in_now, "", &mut today);
    let mut lacking = Vec::new();
    for (place, field) in &earlier {
        let Some(now) = today.get(place) else {
            lacking.push(format!("{place} is gone"));
            continue;
        };
        if field.is_required && !now.is_required {
            lacking.push(format!("{place} may be left out now"));
        }
        let others: Vec<_> = now.kinds.difference(&field.kinds).collect();
        if !others.is_empty() {
            lacking.push(format!("{place} may be {others:?} now, was {:?}", field.kinds));
        }
    }
    lacking
}

fn collect(schema: &Value, document: &Value, place: &str, fields: &mut Fields) {
    if place.matches(['.', '[']).count() > DEPTH_MAX {
        return;
    }
    let schema = resolved(document, schema);
    let field = fields.entry(place.to_owned()).or_default();
    field.kinds.extend(kinds(schema).into_iter().map(str::to_owned));
    for key in ["oneOf", "anyOf", "allOf"] {
        for one in schema[key].as_array().into_iter().flatten() {
            collect(one, document, place, fields);
        }
    }
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let place = format!("{place}.{name}");
        collect(property, document, &place, fields);
        let required = schema["required"].as_array().into_iter().flatten();
        if let Some(field) = fields.get_mut(&place) {
            field.is_required |= required.into_iter().any(|one| one == name);
        }
    }
    for (key, step) in [("items", "[]"), ("additionalProperties", ".*")] {
        if let Some(inner) = schema.get(key).filter(|inner| inner.is_object()) {
            collect(inner, document, &format!("{place}{step}"), fields);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_field_that_changes_its_promise_is_named() {
        let of = |field: Value, required: &[&str]| {
            let key = json!({"type": "object", "properties": {"id": field}, "required": required});
            json!({"type": "array", "items": {"$ref": "#/key"}, "key": key})
        };
        let then = of(json!({"type": "string"}), &["id"]);
        for (now, lacks) in [
            (of(json!({"type": "string"}), &["id", "name"]), None),
            (of(json!({"type": "string"}), &[]), Some("[].id may be left out now")),
            (of(json!({"type": ["string", "null"]}), &["id"]), Some("[].id may be [\"null\"] now")),
            (json!({"type": "array", "items": {"type": "object"}}), Some("[].id is gone")),
        ] {
            let found = lacking(&then, &then, &now, &now);
            assert_eq!(found.is_empty(), lacks.is_none(), "{found:?}");
            assert!(lacks.is_none_or(|lacks| found[0].starts_with(lacks)), "{found:?}");
        }
    }
}
