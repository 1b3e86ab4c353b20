//! Schemas: whatever an earlier one allows is still allowed.
//!
//! Two schemas may say the same in many ways, so that they are not compared. The earlier one is taken at its word
//! instead: each key by itself, with every value that it names, has to pass the one of today.

use anyhow::{anyhow, ensure};
use jsonschema::Validator;
use serde_json::{Map, Value, json};
use tollgate_tests::binary;
use tollgate_tests::released::versions;

/// Schemas within schemas: some refer to themselves.
const DEPTH_MAX: u32 = 16;

/// The most of a value that a message repeats.
const SHOWN_CHARS: usize = 160;

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn every_key_and_value_is_allowed() -> anyhow::Result<()> {
    let output = binary::command()?.arg("schema").output()?;
    let today: Value = serde_json::from_slice(&output.stdout)?;
    for version in versions()? {
        let file = "tollgate.schema.json";
        let earlier: Value = serde_json::from_str(&version.text(file)?)?;
        version.expect_kept(file, &refused(&earlier, &earlier, &today, &today)?)?;
    }
    Ok(())
}

/// What the second schema refuses of that which the first one allows. Beside each stands the document that it
/// belongs to.
pub(super) fn refused(
    then: &Value,
    in_then: &Value,
    now: &Value,
    in_now: &Value,
) -> anyhow::Result<Vec<String>> {
    let (earlier, today) = (validator(then, in_then)?, validator(now, in_now)?);
    let mut named = named(in_then, then, 0);
    named.retain(|value| earlier.is_valid(value));
    ensure!(!named.is_empty(), "no value is known that {then} allows");
    let refused = named.iter().filter_map(|value| {
        let error = today.iter_errors(value).next()?;
        let shown: String = value.to_string().chars().take(SHOWN_CHARS).collect();
        Some(format!("{}: {error}, in {shown}", error.instance_path()))
    });
    let mut refused: Vec<_> = refused.collect();
    refused.dedup();
    Ok(refused)
}

/// A schema on its own, with what it may refer to.
fn validator(schema: &Value, document: &Value) -> anyhow::Result<Validator> {
    let mut schema = schema.clone();
    if let (Some(schema), Some(components)) = (schema.as_object_mut(), document.get("components")) {
        schema.insert("components".to_owned(), components.clone());
    }
    jsonschema::draft202012::new(&schema).map_err(|error| anyhow!("{error}: {schema}"))
}

/// What a schema refers to, if it does.
pub(super) fn resolved<'a>(document: &'a Value, schema: &'a Value) -> &'a Value {
    let place = schema["$ref"].as_str().and_then(|place| place.strip_prefix('#'));
    place.and_then(|place| document.pointer(place)).unwrap_or(schema)
}

/// Values that a schema names: constants, bounds and examples; of an object each key by itself, beside those that it
/// needs. Some may be wrong, where keys depend on each other.
fn named(document: &Value, schema: &Value, depth: u32) -> Vec<Value> {
    let schema = resolved(document, schema);
    if depth > DEPTH_MAX {
        return Vec::new();
    }
    if let Some(value) = schema.get("const") {
        return vec![value.clone()];
    }
    if let Some(values) = schema["enum"].as_array() {
        return values.clone();
    }
    for key in ["oneOf", "anyOf"] {
        if let Some(alternatives) = schema[key].as_array() {
            let mut rest = schema.clone();
            if let Some(rest) = rest.as_object_mut() {
                rest.remove(key);
            }
            let all = alternatives.iter().map(|one| joined(&rest, resolved(document, one)));
            return all.flat_map(|one| named(document, &one, depth + 1)).collect();
        }
    }
    let mut values = schema["examples"].as_array().cloned().unwrap_or_default();
    values.extend(schema.get("default").cloned());
    for bound in ["minimum", "maximum"] {
        values.extend(schema.get(bound).cloned());
    }
    for kind in kinds(schema) {
        match kind {
            "null" => values.push(Value::Null),
            "boolean" => values.extend([json!(true), json!(false)]),
            "integer" | "number" => values.push(json!(1)),
            "string" => {
                values.extend(["0123456789abcdef0123456789abcdef", "a", "1"].map(Value::from));
            }
            "array" => {
                values.push(json!([]));
                let items = named(document, &schema["items"], depth + 1);
                values.extend(items.into_iter().map(|item| json!([item])));
            }
            _ => values.extend(objects(document, schema, depth)),
        }
    }
    values
}

fn objects(document: &Value, schema: &Value, depth: u32) -> Vec<Value> {
    let mut needed = Map::new();
    let required = schema["required"].as_array().into_iter().flatten();
    for name in required.filter_map(Value::as_str) {
        let values = named(document, &schema["properties"][name], depth + 1);
        needed.extend(values.into_iter().next().map(|value| (name.to_owned(), value)));
    }
    let properties = schema["properties"].as_object().into_iter().flatten();
    let any = schema.get("additionalProperties").filter(|any| any.is_object());
    let any = any.map(|any| ("a", any));
    let mut objects = vec![Value::Object(needed.clone())];
    for (name, schema) in properties.map(|(name, schema)| (name.as_str(), schema)).chain(any) {
        for value in named(document, schema, depth + 1) {
            let mut object = needed.clone();
            object.insert(name.to_owned(), value);
            objects.push(Value::Object(object));
        }
    }
    objects
}

/// The types that a schema names.
pub(super) fn kinds(schema: &Value) -> Vec<&str> {
    match &schema["type"] {
        Value::Array(kinds) => kinds.iter().filter_map(Value::as_str).collect(),
        kind => kind.as_str().into_iter().collect(),
    }
}

/// Both at once, as far as one schema can say it.
fn joined(one: &Value, other: &Value) -> Value {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => {
            let mut all = one.clone();
            for (key, value) in other {
                let both = all.get(key).map(|own| joined(own, value));
                all.insert(key.clone(), both.unwrap_or_else(|| value.clone()));
            }
            Value::Object(all)
        }
        (Value::Array(one), Value::Array(other)) => {
            Value::Array([one.clone(), other.clone()].concat())
        }
        _ => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many values the second schema refuses.
    fn count(then: &Value, now: &Value) -> usize {
        refused(then, then, now, now).unwrap().len()
    }

    #[test]
    fn a_narrower_schema_refuses_and_a_wider_one_does_not() {
        let of = |properties: Value| json!({"type": "object", "additionalProperties": false, "properties": properties});
        let then = of(json!({
            "mode": {"oneOf": [{"const": "on"}, {"const": "off"}]},
            "workers": {"type": "integer", "minimum": 0, "maximum": 1024},
            "wait": {"type": "string", "pattern": "^[0-9]+s$", "examples": ["15s"]},
        }));
        assert_eq!(count(&then, &then), 0);
        for (key, wider, narrower) in [
            ("mode", json!({"enum": ["on", "off", "auto"]}), json!({"const": "on"})),
            (
                "workers",
                json!({"type": ["integer", "string"]}),
                json!({"type": "integer", "maximum": 64}),
            ),
            (
                "wait",
                json!({"type": "string", "pattern": "^([0-9]+s|off)$"}),
                json!({"pattern": "^[0-9]+ms$"}),
            ),
        ] {
            for (schema, is_refused) in [(wider, false), (narrower, true)] {
                let mut now = then.clone();
                now["properties"][key] = schema;
                assert_eq!(count(&then, &now) > 0, is_refused, "{now}");
            }
            let mut now = then.clone();
            now["properties"].as_object_mut().unwrap().remove(key);
            assert!(count(&then, &now) > 0, "without {key}");
        }
    }

    #[test]
    fn keys_that_need_others_are_tried_with_them() {
        let alternatives = json!([
            {"required": ["rate"], "properties": {"window": false}},
            {"required": ["limit", "window"], "properties": {"rate": false}},
        ]);
        let number = json!({"type": "integer"});
        let then = json!({
            "type": "object", "oneOf": alternatives,
            "properties": {"rate": number, "limit": number, "window": number, "burst": number},
        });
        let mut now = then.clone();
        now["properties"]["window"] = json!({"type": "integer", "minimum": 2});
        assert!(count(&then, &now) > 0);
        assert_eq!(count(&then, &then), 0);
    }
}
