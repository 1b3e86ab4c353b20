//! Each documented default, written out, means what its absence means.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Deserialize as _;
use serde_json::Value;

use super::reference_tests::{Description, keys, sections};
use super::tests::{EXAMPLE, json_of, schema_value};
use crate::Config;
use crate::quantity::HumanDuration;

/// Has the mapping of each key whose default applies only after decoding.
const BASE: &str = "
limits:
  name: {by: [ip], limit: 5, window: week}
  tokens: {by: [ip], rate: 100/s}
providers:
  name:
    jwt: {issuer: 'https://a.example', audiences: [a]}
upstreams:
  name: {endpoints: ['a.example:80']}
routes:
  - id: a
    auth: name
    limits: [{name: name}, {name: tokens, cost: 'response.status < 400 ? 1 : 0'}]
    compose: {requests: [{name: a, service: name, path: /a}]}
";

/// The documented default, unless it is described in words or is another key's value.
fn documented(schema: &Value) -> Option<Value> {
    let text = Description::of(schema).default;
    if let Some(code) = text.strip_prefix('`').and_then(|text| text.strip_suffix('`')) {
        let is_key =
            ["listeners.", "cluster.", "route_defaults."].iter().any(|it| code.starts_with(it));
        return (!is_key && !code.contains('`')).then(|| json_of(code));
    }
    let is_number = text.starts_with(|c: char| c.is_ascii_digit()) && !text.contains(' ');
    (is_number || matches!(text, "true" | "false")).then(|| json_of(&text.replace(',', "")))
}

/// Whether two values decode alike, as `36h` and `1d12h` do.
fn is_same(one: &Value, other: &Value) -> bool {
    let duration = |value: &Value| HumanDuration::deserialize(value).ok().map(|parsed| parsed.0);
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => one.as_f64() == other.as_f64(),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(a, b)| is_same(a, b))
        }
        _ => one == other || duration(one).is_some_and(|one| Some(one) == duration(other)),
    }
}

/// The fields of a validated configuration, without the hashes of the routes' text.
fn validated(file: &Value) -> Result<Vec<String>, String> {
    let config = Config::parse("a.yaml", &file.to_string(), Path::new(""));
    let config = config.map_err(|report| report.to_string())?;
    let config = Config { warnings: Vec::new(), deployment_warnings: Vec::new(), ..config };
    let text = format!("{config:?}").replace(&format!("{:?}", config.authorization.version), "");
    Ok(text.split(", ").filter(|part| !part.contains("\"1-")).map(str::to_owned).collect())
}

/// The outcome of writing a key into [`BASE`]; `None` if that lacks the section.
fn write_out(section: &str, key: &str, value: &Value) -> Option<Result<(), String>> {
    let mut file = json_of(BASE);
    let before = validated(&file).unwrap();
    let mut pointer = format!("/{}", section.to_lowercase().replace("[]", ".0").replace('.', "/"));
    if key == "reserve" {
        pointer = pointer.replace("limits/0", "limits/1");
    }
    file.pointer_mut(&pointer)?[key] = value.clone();
    Some(validated(&file).and_then(|after| match before.iter().zip(&after).find(|(a, b)| a != b) {
        Some((before, after)) => Err(format!("`{before}` becomes `{after}`")),
        None => Ok(()),
    }))
}

#[test]
fn documented_defaults_change_nothing() {
    let root = schema_value();
    let mut wrong = Vec::new();
    // By description, because several sections can have the same key.
    let mut tested = BTreeSet::new();
    let mut untested = BTreeSet::new();
    for (section, mapping) in sections("", &root).into_iter().chain([(String::new(), &root)]) {
        for (key, schema) in keys(mapping) {
            let decoded = &schema["default"];
            let Some(value) = documented(schema) else {
                // An empty text stands for a behaviour, which is described in words.
                let is_value = decoded.is_number() || decoded.is_boolean() || decoded.is_string();
                if is_value && decoded != "" && decoded != Description::of(schema).default {
                    wrong.push(format!("{section}.{key}: the default is {decoded}"));
                }
                continue;
            };
            if is_same(&value, decoded) {
                continue;
            }
            let description = schema["description"].as_str();
            if let Some(result) = write_out(&section, key, &value) {
                tested.insert(description);
                wrong.extend(result.err().map(|why| format!("{section}.{key}: {value}: {why}")));
            } else {
                untested.insert(description);
            }
        }
    }
    wrong.extend(untested.difference(&tested).map(|it| format!("wrong, or not in `BASE`: {it:?}")));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn example_provider_has_the_defaults() {
    let root = schema_value();
    let schema = &root["properties"]["providers"]["additionalProperties"]["properties"]["jwt"];
    let example = &json_of(EXAMPLE)["providers"]["corp"]["jwt"];
    for (key, schema) in keys(schema) {
        assert!(documented(schema).is_none_or(|value| is_same(&value, &example[key])), "{key}");
    }
}

#[test]
fn wrong_default_is_noticed() {
    for key in ["types", "required_claims"] {
        assert!(write_out("providers.NAME.jwt", key, &json_of("[exp]")).unwrap().is_err());
    }
}
