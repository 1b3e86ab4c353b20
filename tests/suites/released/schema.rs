//! Schemas: whatever an earlier one allows is still allowed.
//!
//! Equivalent schemas can look different, so they are not compared directly. Instead, every value
//! that the old schema names, one key at a time, must pass the current one.

use std::collections::{BTreeSet, HashSet};

use anyhow::{anyhow, ensure};
use jsonschema::Validator;
use serde_json::{Map, Value, json};
use tollgate_tests::binary;
use tollgate_tests::released::versions;

use super::upgrade_steps::{Break, expect_steps};

/// Stands for any key of a map in the samples. It is valid as each kind of name.
const ANY_KEY: &str = "a";

/// Maximum nesting: some schemas are recursive.
const DEPTH_MAX: u32 = 16;

/// Maximum length of a value quoted in a message.
const EXCERPT_CHARS: usize = 160;

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn every_key_and_value_is_allowed() -> anyhow::Result<()> {
    let output = binary::command()?.arg("schema").output()?;
    let current: Value = serde_json::from_slice(&output.stdout)?;
    for version in versions()? {
        let file = "tollgate.schema.json";
        let earlier: Value = serde_json::from_str(&version.text(file)?)?;
        let breaks = newly_rejected("", &earlier, &earlier, &current, &current)?;
        expect_steps(&version, file, &breaks)?;
    }
    Ok(())
}

/// Keys and values that the first schema allows and the second rejects. Each schema is paired with
/// its document, and `root` is the name of the whole value, if it has one.
pub(super) fn newly_rejected(
    root: &str,
    old: &Value,
    old_doc: &Value,
    new: &Value,
    new_doc: &Value,
) -> anyhow::Result<Vec<Break>> {
    let earlier = validator(old, old_doc)?;
    let current = validator(new, new_doc)?;
    let mut samples = sample_values(old_doc, old, 0);
    samples.retain(|value| earlier.is_valid(value));
    ensure!(!samples.is_empty(), "no value is known that {old} allows");
    let mut allowed = HashSet::new();
    let mut rejected = Vec::new();
    for sample in &samples {
        if current.is_valid(sample) {
            allowed.extend(parts_of(root, sample));
        } else {
            rejected.push(sample);
        }
    }
    // A validator's error does not say which key of several alternatives is at fault. So the blame
    // goes to the outermost part that no allowed sample has.
    let mut breaks = BTreeSet::new();
    for sample in rejected {
        let parts = parts_of(root, sample);
        breaks.insert(match parts.iter().find(|part| !allowed.contains(*part)) {
            Some(Part::Key(key)) => Break::of(key, "the key is refused".to_owned()),
            Some(Part::Value(key, value)) => {
                Break::of_value(key, value, format!("the value {value} is refused"))
            }
            None => refused_combination(sample, &parts),
        });
    }
    Ok(Vec::from_iter(breaks))
}

/// A key of a sample, or a key's single value. Keys are paths, as the changelog writes them.
#[derive(PartialEq, Eq, Hash)]
enum Part<'a> {
    Key(String),
    Value(String, &'a Value),
}

/// All parts of a value, each key before its content.
fn parts_of<'a>(key: &str, value: &'a Value) -> Vec<Part<'a>> {
    let mut parts = Vec::new();
    match value {
        Value::Object(entries) if !entries.is_empty() => {
            for (name, inner) in entries {
                let name = if name == ANY_KEY { "NAME" } else { name };
                let key = if key.is_empty() { name.to_owned() } else { format!("{key}.{name}") };
                parts.push(Part::Key(key.clone()));
                parts.extend(parts_of(&key, inner));
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for item in items {
                parts.extend(parts_of(key, item));
            }
        }
        _ => parts.push(Part::Value(key.to_owned(), value)),
    }
    parts
}

/// Each part is allowed elsewhere, so a step may name any key that has a value here.
fn refused_combination(sample: &Value, parts: &[Part<'_>]) -> Break {
    let mut names = Vec::new();
    for part in parts {
        if let Part::Value(key, _) = part {
            names.push(key.clone());
        }
    }
    let excerpt: String = sample.to_string().chars().take(EXCERPT_CHARS).collect();
    Break { names, description: format!("this combination is refused: {excerpt}") }
}

/// A schema on its own, with what it may refer to.
fn validator(schema: &Value, document: &Value) -> anyhow::Result<Validator> {
    let mut schema = schema.clone();
    if let (Some(schema), Some(components)) = (schema.as_object_mut(), document.get("components")) {
        schema.insert("components".to_owned(), components.clone());
    }
    jsonschema::draft202012::new(&schema).map_err(|error| anyhow!("{error}: {schema}"))
}

/// Follows a schema's reference, if any.
pub(super) fn resolve_ref<'a>(document: &'a Value, schema: &'a Value) -> &'a Value {
    let location = schema["$ref"].as_str().and_then(|location| location.strip_prefix('#'));
    location.and_then(|location| document.pointer(location)).unwrap_or(schema)
}

/// Sample values of a schema: constants, bounds and examples; for an object, each key with the
/// required ones. Some may be invalid if keys depend on each other.
fn sample_values(document: &Value, schema: &Value, depth: u32) -> Vec<Value> {
    let schema = resolve_ref(document, schema);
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
            let all = alternatives.iter().map(|one| merge(&rest, resolve_ref(document, one)));
            return all.flat_map(|one| sample_values(document, &one, depth + 1)).collect();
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
                values
                    .extend(["0123456789abcdef0123456789abcdef", "a", "1", "1-a"].map(Value::from));
                // A pattern may list the words that it allows.
                let pattern = schema["pattern"].as_str().unwrap_or_default();
                let words = pattern.split(|c: char| !c.is_ascii_lowercase() && c != '_');
                values.extend(words.filter(|word| word.len() > 1).map(Value::from));
                // Or it may count characters, as in `[0-9a-f]{64}`.
                let lengths = pattern.split(['{', ',', '}']).filter_map(|part| part.parse().ok());
                values.extend(lengths.map(|length| Value::from("1".repeat(length))));
            }
            "array" => {
                values.push(json!([]));
                let items = sample_values(document, &schema["items"], depth + 1);
                values.extend(items.into_iter().map(|item| json!([item])));
            }
            _ => values.extend(sample_objects(document, schema, depth)),
        }
    }
    values
}

fn sample_objects(document: &Value, schema: &Value, depth: u32) -> Vec<Value> {
    let mut needed = Map::new();
    let required = schema["required"].as_array().into_iter().flatten();
    for name in required.filter_map(Value::as_str) {
        let values = sample_values(document, &schema["properties"][name], depth + 1);
        needed.extend(values.into_iter().next().map(|value| (name.to_owned(), value)));
    }
    let properties = schema["properties"].as_object().into_iter().flatten();
    let any = schema.get("additionalProperties").filter(|any| any.is_object());
    let any = any.map(|any| (ANY_KEY, any));
    let mut objects = vec![Value::Object(needed.clone())];
    for (name, schema) in properties.map(|(name, schema)| (name.as_str(), schema)).chain(any) {
        for value in sample_values(document, schema, depth + 1) {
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

/// Merges two schemas, as far as one can express both.
fn merge(one: &Value, other: &Value) -> Value {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => {
            let mut all = one.clone();
            for (key, value) in other {
                let both = all.get(key).map(|own| merge(own, value));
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
    fn count(old: &Value, new: &Value) -> usize {
        newly_rejected("", old, old, new, new).unwrap().len()
    }

    #[test]
    fn only_narrower_schemas_reject_values() {
        let object_with = |properties: Value| json!({"type": "object", "additionalProperties": false, "properties": properties});
        let old = object_with(json!({
            "mode": {"oneOf": [{"const": "on"}, {"const": "off"}]},
            "workers": {"type": "integer", "minimum": 0, "maximum": 1024},
            "wait": {"type": "string", "pattern": "^[0-9]+s$", "examples": ["15s"]},
        }));
        assert_eq!(count(&old, &old), 0);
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
                let mut new = old.clone();
                new["properties"][key] = schema;
                assert_eq!(count(&old, &new) > 0, is_refused, "{new}");
            }
            let mut new = old.clone();
            new["properties"].as_object_mut().unwrap().remove(key);
            assert!(count(&old, &new) > 0, "without {key}");
        }
    }

    #[test]
    fn break_names_what_is_at_fault() {
        let schema = |keys: Value| {
            let long = json!({"type": "object", "additionalProperties": false, "properties": keys});
            let upstream = json!({"anyOf": [{"type": "string"}, long]});
            json!({"type": "object", "additionalProperties": upstream})
        };
        let breaker = json!({"type": "object", "properties": {"failures": {"type": "integer"}}});
        let old = schema(json!({"breaker": breaker, "balance": {"enum": ["fastest", "random"]}}));
        let new = schema(json!({"balance": {"enum": ["random"]}}));
        let breaks = newly_rejected("upstreams", &old, &old, &new, &new).unwrap();
        let names: Vec<_> = breaks.iter().map(|broken| broken.names.join(" or ")).collect();
        let value = "upstreams.NAME.balance or upstreams.NAME.balance.fastest";
        assert_eq!(names, [value, "upstreams.NAME.breaker"]);
    }

    #[test]
    fn words_of_a_pattern_are_sampled() {
        let list =
            |words: &str| json!({"type": "string", "pattern": format!("^({words})(,({words}))*$")});
        let old = list("allow|deny|ext_authz");
        assert_eq!(count(&old, &list("allow|deny|ext_authz|error")), 0);
        assert_eq!(count(&old, &list("allow|deny")), 1);
    }

    #[test]
    fn lengths_in_a_pattern_are_sampled() {
        let hex =
            |length: &str| json!({"type": "string", "pattern": format!("^[0-9a-f]{{{length}}}$")});
        assert_eq!(count(&hex("64"), &hex("32,64")), 0);
        assert_eq!(count(&hex("32,64"), &hex("32")), 1);
    }

    #[test]
    fn dependent_keys_are_sampled_together() {
        let alternatives = json!([
            {"required": ["rate"], "properties": {"window": false}},
            {"required": ["limit", "window"], "properties": {"rate": false}},
        ]);
        let number = json!({"type": "integer"});
        let old = json!({
            "type": "object", "oneOf": alternatives,
            "properties": {"rate": number, "limit": number, "window": number, "burst": number},
        });
        let mut new = old.clone();
        new["properties"]["window"] = json!({"type": "integer", "minimum": 2});
        assert!(count(&old, &new) > 0);
        assert_eq!(count(&old, &old), 0);
    }
}
