//! Adds the short forms to the schema, and compares the result with the loader.

use std::path::Path;

use schemars::Schema;
use schemars::transform::{RecursiveTransform, Transform as _};
use serde_json::{Value, json};

use super::tests::{json_of, schema_value};
use crate::Config;
use crate::spelling::{EXTENSION_PREFIX, LISTEN_ADDRESSES, SHORT_FORMS};

/// The schema that editors get.
pub(super) fn published() -> Value {
    let mut schema = Schema::try_from(schema_value()).unwrap();
    RecursiveTransform(widen_value).transform(&mut schema);
    let mut schema = schema.to_value();
    let documented = schema.clone();
    add_feature_level_max(&mut schema["properties"]["cluster"]);
    for (pattern, _) in SHORT_FORMS {
        // One entry can stand for a list, too.
        for pattern in std::iter::once(*pattern).chain(pattern.strip_suffix(".*")) {
            let pointer = &pointers(&documented, pattern)[0];
            allow_string(&mut schema.pointer_mut(pointer).unwrap()["type"]);
        }
    }
    schema["patternProperties"] = json!({format!("^{EXTENSION_PREFIX}"): true});
    schema
}

/// The JSON pointers of the schemas that a path with `*` leads to.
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

fn add_feature_level_max(cluster: &mut Value) {
    // Editors would warn of `deprecated`; `doNotSuggest` only keeps the key out of completions.
    cluster["properties"]["feature_level_max"] = json!({
        "$ref": "#/properties/cluster/properties/max_feature_level",
        "description": "The same as `max_feature_level`.",
        "doNotSuggest": true,
    });
    cluster["dependentSchemas"]["max_feature_level"] =
        json!({"properties": {"feature_level_max": false}});
}

/// Allows one string in place of a list.
fn widen_value(schema: &mut Schema) {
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
    for pointer in LISTEN_ADDRESSES.iter().flat_map(|pattern| pointers(&schema, pattern)) {
        assert_eq!(schema.pointer(&pointer).unwrap()["type"], "string", "{pointer}");
    }
}

#[test]
fn schema_and_loader_agree_on_spellings() {
    let validator = jsonschema::draft202012::new(&published()).unwrap();
    for (text, is_valid) in [
        ("counter_store: {max_counters: 5000, max_size: 100mb}", true),
        ("counter_store: {max_counters: 0}", false),
        ("node: {data_dir: d}\ncluster: {feature_level_max: 21}", true),
        ("node: {data_dir: d}\ncluster: {feature_level_max: 21, max_feature_level: 21}", false),
        ("routes: [{id: a, auth: none, upstream: shop}]", true),
        ("routes: [{id: a, auth: none, match: {methods: GET}}]", true),
        ("routes: [{id: a, auth: none, scopes: 'a b'}]", false),
        ("routes: [{id: a, require: none}]", false),
        ("routes: [{id: a, auth: none, x-a: 1}]", false),
        ("limits: {a: {rate: 10r/min, initial_state: exhausted}}", true),
        ("limits: {a: {rate: 10/day}}", false),
        ("limits: {a: {rate: 1/s}}\nroutes: [{id: a, auth: none, limits: a}]", true),
        ("route_defaults: {auth: none}\nroutes: [{id: a, match: {path: [/a, /b]}}]", true),
        ("x-any: {thing: [1]}", true),
    ] {
        let text = format!("upstreams: {{shop: {{endpoints: 'http://a'}}}}\n{text}");
        let config = Config::parse("a.yaml", &text, Path::new(""));
        assert_eq!(
            (config.is_ok(), validator.is_valid(&json_of(&text))),
            (is_valid, is_valid),
            "{text}"
        );
    }
}
