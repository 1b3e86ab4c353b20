//! Adds the other accepted spellings to the schema, and compares the result with the loader.

use std::path::Path;

use schemars::Schema;
use schemars::transform::{RecursiveTransform, Transform as _};
use serde_json::{Value, json};

use super::tests::{json_of, schema_value};
use crate::Config;
use crate::spelling::{EXTENSION_PREFIX, aliases};

/// The schema that editors get.
pub(super) fn published() -> Value {
    let mut schema = Schema::try_from(schema_value()).unwrap();
    RecursiveTransform(widen_value).transform(&mut schema);
    let mut schema = schema.to_value();
    let documented = schema.clone();
    for (patterns, names) in aliases::KEYS {
        for pointer in patterns.iter().flat_map(|pattern| pointers(&documented, pattern)) {
            for (alias, name) in *names {
                add_alias(schema.pointer_mut(&pointer).unwrap(), &pointer, alias, name);
            }
        }
    }
    for (pattern, _) in aliases::SHORT_FORMS {
        // One entry can stand for a list, too.
        for pattern in std::iter::once(*pattern).chain(pattern.strip_suffix(".*")) {
            let pointer = &pointers(&documented, pattern)[0];
            allow_string(&mut schema.pointer_mut(pointer).unwrap()["type"]);
        }
    }
    schema["patternProperties"] = json!({format!("^{EXTENSION_PREFIX}"): true});
    schema
}

/// The JSON pointers of the schemas that a pattern of the alias tables leads to.
fn pointers(schema: &Value, pattern: &str) -> Vec<String> {
    let mut found = vec![String::new()];
    for step in pattern.split_terminator('.') {
        let children = |parent: &String| {
            let keys =
                schema.pointer(parent).unwrap()["properties"].as_object().into_iter().flatten();
            let named = keys.filter(|(key, _)| step == "*" || step == *key);
            let any = ["items", "additionalProperties"].into_iter().filter(|_| step == "*");
            let named = named.map(|(key, _)| format!("{parent}/properties/{key}"));
            named.chain(any.map(|key| format!("{parent}/{key}"))).collect::<Vec<_>>()
        };
        found = found.iter().flat_map(children).collect();
        found.retain(|pointer| schema.pointer(pointer).is_some_and(Value::is_object));
    }
    assert!(!found.is_empty(), "the schema has no `{pattern}`");
    found
}

fn add_alias(mapping: &mut Value, pointer: &str, alias: &str, name: &str) {
    let keys = &mut mapping["properties"];
    assert!(keys[name].is_object() && keys.get(alias).is_none(), "{pointer}: {alias}, {name}");
    // Editors would warn of `deprecated`; `doNotSuggest` only keeps the alias out of completions.
    keys[alias] = json!({
        "$ref": format!("#{pointer}/properties/{name}"),
        "description": format!("Alias of `{name}`."),
        "doNotSuggest": true,
    });
    mapping["dependentSchemas"][name] = json!({"properties": {alias: false}});
    let required = mapping.get_mut("required").and_then(Value::as_array_mut);
    if let Some(required) = required.filter(|required| required.contains(&name.into())) {
        required.retain(|key| key != name);
        assert!(mapping.get("anyOf").is_none(), "{pointer}");
        mapping["anyOf"] = json!([{"required": [name]}, {"required": [alias]}]);
    }
}

/// Allows the aliases of an enum's values, and one string in place of a list.
fn widen_value(schema: &mut Schema) {
    if let Some(Value::Array(choices)) = schema.get_mut("oneOf") {
        for (alias, name) in aliases::VALUES {
            if choices.iter().any(|choice| choice["const"] == *name) {
                choices.push(json!({"const": alias, "doNotSuggest": true}));
            }
        }
    }
    if schema
        .get("items")
        .is_some_and(|items| items["type"] == "string" || items["oneOf"].is_array())
    {
        allow_string(schema.get_mut("type").unwrap());
        schema.insert("pattern".to_owned(), r"^[^,\s]+$".into());
    }
}

fn allow_string(kinds: &mut Value) {
    match kinds {
        Value::Array(kinds) => kinds.push("string".into()),
        kind => *kind = json!([kind.take(), "string"]),
    }
}

#[test]
fn listen_addresses_are_keys() {
    let schema = schema_value();
    for pointer in aliases::LISTEN_ADDRESSES.iter().flat_map(|pattern| pointers(&schema, pattern)) {
        assert_eq!(schema.pointer(&pointer).unwrap()["type"], "string", "{pointer}");
    }
}

#[test]
fn schema_and_loader_agree_on_spellings() {
    let validator = jsonschema::draft202012::new(&published()).unwrap();
    for (text, is_valid) in [
        ("ledger: {keys_max: 5000, max_size: 100mb}", true),
        ("ledger: {keys_max: 0}", false),
        ("ledger: {keys_max: 5000, max_counters: 5000}", false),
        ("ledger: {}\ncounter_store: {}", false),
        ("routes: [{id: a, require: none, upstream: shop}]", true),
        ("routes: [{id: a, auth: none, match: {methods: GET}}]", true),
        ("routes: [{id: a, auth: none, scopes: 'a b'}]", false),
        ("routes: [{id: a, auth: none, require: none}]", false),
        ("routes: [{id: a, auth: none, x-a: 1}]", false),
        ("limits: {a: {rate: 10r/min, cold_start: spent}}", true),
        ("limits: {a: {rate: 10/day}}", false),
        ("limits: {a: {rate: 1/s}}\nroutes: [{id: a, auth: none, limits: a}]", true),
        ("route_defaults: {auth: none}\nroutes: [{id: a, match: {path: [/a, /b]}}]", true),
        ("x-any: {thing: [1]}", true),
    ] {
        let text =
            format!("upstreams: {{shop: {{endpoints: 'http://a', balance: fastest}}}}\n{text}");
        let config = Config::parse("a.yaml", &text, Path::new(""));
        assert_eq!(
            (config.is_ok(), validator.is_valid(&json_of(&text))),
            (is_valid, is_valid),
            "{text}"
        );
    }
}
