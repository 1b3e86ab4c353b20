//! Response compatibility: every field that an older client knows is still there, with the same
//! type.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::schema::{kinds, resolve_ref};
use super::upgrade_steps::Break;

/// Maximum nesting: some schemas are recursive.
const DEPTH_MAX: usize = 12;

/// The properties of a field that a program may rely on.
#[derive(Debug, Default)]
struct Field {
    kinds: BTreeSet<String>,
    /// Present in every answer, or at least in one of several forms of it.
    is_required: bool,
}

/// A response's fields by path.
type Fields = BTreeMap<String, Field>;

/// The first schema's field guarantees that the second breaks. Each schema is paired with its
/// document.
pub(super) fn breaking_changes(
    old: &Value,
    in_then: &Value,
    new: &Value,
    in_now: &Value,
) -> Vec<Break> {
    let (mut old_fields, mut new_fields) = (Fields::new(), Fields::new());
    collect(old, in_then, "", &mut old_fields);
    collect(new, in_now, "", &mut new_fields);
    let mut breaks = Vec::new();
    let mut gone: Vec<&str> = Vec::new();
    for (location, field) in &old_fields {
        let mut report = |problem: &str| {
            let name = location.trim_start_matches('.');
            breaks.push(Break::of(name, format!("{location} {problem}")));
        };
        let Some(new) = new_fields.get(location) else {
            // The step for a field covers its content too.
            if !gone.iter().any(|outer| is_inside(location, outer)) {
                report("is gone");
                gone.push(location);
            }
            continue;
        };
        if field.is_required && !new.is_required {
            report("may be left out now");
        }
        let others: Vec<_> = new.kinds.difference(&field.kinds).collect();
        if !others.is_empty() {
            report(&format!("may be {others:?} now, was {:?}", field.kinds));
        }
    }
    breaks
}

fn is_inside(location: &str, outer: &str) -> bool {
    location.strip_prefix(outer).is_some_and(|rest| rest.starts_with(['.', '[']))
}

fn collect(schema: &Value, document: &Value, location: &str, fields: &mut Fields) {
    if location.matches(['.', '[']).count() > DEPTH_MAX {
        return;
    }
    let schema = resolve_ref(document, schema);
    let field = fields.entry(location.to_owned()).or_default();
    field.kinds.extend(kinds(schema).into_iter().map(str::to_owned));
    for key in ["oneOf", "anyOf", "allOf"] {
        for one in schema[key].as_array().into_iter().flatten() {
            collect(one, document, location, fields);
        }
    }
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let location = format!("{location}.{name}");
        collect(property, document, &location, fields);
        let required = schema["required"].as_array().into_iter().flatten();
        if let Some(field) = fields.get_mut(&location) {
            field.is_required |= required.into_iter().any(|one| one == name);
        }
    }
    for (key, step) in [("items", "[]"), ("additionalProperties", ".*")] {
        if let Some(inner) = schema.get(key).filter(|inner| inner.is_object()) {
            collect(inner, document, &format!("{location}{step}"), fields);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changed_field_guarantees_are_reported() {
        let schema_with = |field: Value, required: &[&str]| {
            let key = json!({"type": "object", "properties": {"id": field}, "required": required});
            json!({"type": "array", "items": {"$ref": "#/key"}, "key": key})
        };
        let old = schema_with(json!({"type": "string"}), &["id"]);
        for (new, expected) in [
            (schema_with(json!({"type": "string"}), &["id", "name"]), None),
            (schema_with(json!({"type": "string"}), &[]), Some("[].id may be left out now")),
            (
                schema_with(json!({"type": ["string", "null"]}), &["id"]),
                Some("[].id may be [\"null\"] now"),
            ),
            (json!({"type": "array", "items": {"type": "object"}}), Some("[].id is gone")),
        ] {
            let found = breaking_changes(&old, &old, &new, &new);
            assert_eq!(found.is_empty(), expected.is_none(), "{found:?}");
            if let Some(expected) = expected {
                assert!(found[0].description.starts_with(expected), "{found:?}");
                assert_eq!(found[0].names, ["[].id"]);
            }
        }
    }
}
