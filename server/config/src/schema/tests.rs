//! The schema, its committed copy, and the example that shows every key.

use std::collections::BTreeSet;
use std::path::Path;

use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform as _};
use serde_json::Value;
use tollgate_testing::generated::assert_current;

use super::range_tests::describe_range;
use super::spelling_tests::published;
use crate::raw::RawConfig;
use crate::{Config, document};

pub(super) const EXAMPLE: &str = include_str!("../../../../docs/reference/config.example.yaml");

/// The schema with only the documented spellings.
pub(super) fn schema_value() -> Value {
    let generator = SchemaSettings::draft2020_12().into_generator();
    let mut schema = generator.into_root_schema_for::<RawConfig>();
    RecursiveTransform(unwrap_lines).transform(&mut schema);
    RecursiveTransform(describe_range).transform(&mut schema);
    schema.to_value()
}

/// Joins the lines of each paragraph, because editors would display the line breaks.
fn unwrap_lines(schema: &mut Schema) {
    if let Some(Value::String(text)) = schema.get_mut("description") {
        let paragraphs: Vec<_> = text.split("\n\n").map(|lines| lines.replace('\n', " ")).collect();
        *text = paragraphs.join("\n\n");
    }
}

pub(super) fn json_of(text: &str) -> Value {
    document::parse("a.yaml", text).unwrap().root.to_json()
}

/// The path of every property, with `*` for a name that is free.
fn properties(schema: &Value, path: &str, all: &mut BTreeSet<String>) {
    let named = schema["properties"].as_object().into_iter().flatten();
    for (name, property) in named {
        let path = format!("{path}.{name}");
        properties(property, &path, all);
        all.insert(path);
    }
    if schema["additionalProperties"].is_object() {
        properties(&schema["additionalProperties"], &format!("{path}.*"), all);
    }
}

/// Whether the value has something at a path of [`properties`].
fn mentions(value: &Value, steps: &[&str]) -> bool {
    match steps.split_first() {
        None => true,
        Some((&"*", rest)) => {
            value.as_object().is_some_and(|map| map.values().any(|value| mentions(value, rest)))
        }
        Some((name, rest)) => value.get(name).is_some_and(|value| mentions(value, rest)),
    }
}

#[test]
fn generated_file_is_current() {
    assert_current("docs/reference/tollgate.schema.json", &format!("{:#}\n", published()));
}

#[test]
fn objects_are_closed_and_properties_described() {
    fn check(schema: &Value, path: &str) {
        if schema["type"] == "object" {
            assert!(!schema["additionalProperties"].is_null(), "{path} is open");
        }
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            let path = format!("{path}.{name}");
            assert!(property["description"].is_string(), "{path} is not explained");
            check(property, &path);
        }
        if schema["additionalProperties"].is_object() {
            check(&schema["additionalProperties"], &format!("{path}.*"));
        }
    }
    let schema = schema_value();
    assert_eq!(schema["$schema"], "https://json-schema.org/draft/2020-12/schema");
    assert_eq!(schema["title"], "tollgate.yaml");
    check(&schema, "");
    let mut all = BTreeSet::new();
    properties(&schema, "", &mut all);
    assert!(
        all.contains(".limits.*.window") && all.contains(".listeners.admin.address"),
        "{all:?}"
    );
}

#[test]
fn example_is_valid_against_the_schema() {
    let config = Config::parse("config.example.yaml", EXAMPLE, Path::new(""));
    let config = config.unwrap_or_else(|report| panic!("{report}"));
    assert_eq!(config.limits.nodes().len(), 3);
    let validator = jsonschema::draft202012::new(&published()).unwrap();
    let errors: Vec<_> =
        validator.iter_errors(&json_of(EXAMPLE)).map(|error| error.to_string()).collect();
    assert_eq!(errors, [""; 0]);
}

#[test]
fn example_lists_every_property_with_default() {
    let example = json_of(EXAMPLE);
    let mut all = BTreeSet::new();
    properties(&schema_value(), "", &mut all);
    for path in &all {
        // Members, webhooks and introspection need a secret, and the others have no value that means
        // their default: only configuration.md has them.
        if [
            ".cluster.members.*.",
            ".webhooks.*.",
            ".retired_prefixes.*.",
            ".limits.*.week_start",
            ".limits.*.rollover",
            ".limits.*.max_values",
            ".cluster.election",
            ".cluster.replicas",
            ".counter_store.max_counters",
            ".agent.tls",
            ".route_defaults.cors.",
            ".route_defaults.error_format.",
            ".route_defaults.compression.",
            ".providers.*.introspection",
            ".providers.*.http",
            ".routes.*.upstream.sticky_cookie.",
            ".routes.*.compose.requests.*.join.",
            ".routes.*.compose.requests.*.request_body.",
        ]
        .iter()
        .any(|prefix| path.starts_with(prefix))
            || path.contains(".tls.acme.")
        {
            continue;
        }
        let steps: Vec<_> = path.split('.').skip(1).collect();
        assert!(mentions(&example, &steps), "docs/reference/config.example.yaml lacks `{path}`");
    }
    let mut defaults = serde_json::to_value(RawConfig::default()).unwrap();
    // Defaults of nothing at all would show nothing.
    for section in
        ["limits", "providers", "requirements", "tiers", "routes", "upstreams", "rollouts"]
    {
        defaults[section] = example[section].clone();
    }
    // The default depends on `replicas`, so it applies after parsing.
    defaults["cluster"]["groups"] = crate::cluster::GROUPS_DEFAULT.into();
    // No number means its default, so the example leaves it out.
    defaults["counter_store"].as_object_mut().unwrap().remove("max_counters");
    // An empty guard is an error, so the example spells out what the default allows.
    defaults["route_defaults"]["allow_from"] = serde_json::json!(["0.0.0.0/0", "::/0"]);
    defaults["route_defaults"]["allow"] = "true".into();
    assert_eq!(example, defaults);
}

#[test]
fn schema_and_loader_reject_alike() {
    let validator = jsonschema::draft202012::new(&published()).unwrap();
    for text in [
        "nodes: {}",
        "node: {workers: 1025}",
        "node: {workers: -1}",
        "listeners: {http: {port: 80}}",
        "bounds: {max_entries: 0}",
        "counter_store: {max_size: 1M}",
        "counter_store: {max_size: 5}",
        "telemetry: {log_level: loud}",
        "limits: {a: {by: []}}",
        "limits: {a: {limit: 9007199254740993, window: 1s}}",
        "limits: {a: {limit: 1, window: 60}}",
        "limits: {a: {limit: 1, window: 1w}}",
        "limits: {a: {limit: 1, window: 1s, algorithm: other}}",
        "limits: {a: {limit: 1}}",
        "limits: {a: {rate: 600}}",
        "limits: {a: {rate: 600/month}}",
        "limits: {a: {rate: 600/m, limit: 1}}",
        "limits: {a: {rate: 600/m, limit: 1, window: 1s}}",
        "limits: {a: {rate: 600/m, burst: 0}}",
        "limits: {a: {rate: 600/m, penalty: {}}}",
        "providers: {a: {}}",
        "providers: {a: {jwt: {audiences: [x]}}}",
        "routes: [{id: a, auth: none, paths: []}]",
        "tiers: {pro: {plan: -1}}",
        "authorization: {log: some}",
        "ratelimit: {near_limit_ratio: 0}",
        "ratelimit: {near_limit_ratio: 1.5}",
        "ratelimit: {response_headers: draft}",
    ] {
        assert!(Config::parse("a.yaml", text, Path::new("")).is_err(), "{text}");
        assert!(!validator.is_valid(&json_of(text)), "{text}");
    }
    for text in [
        "counter_store: {max_size: 1GiB}",
        "limits: {a: {limit: 1, window: 1m30s}}",
        "limits: {a: {rate: 600/m, burst: 60}}",
        "limits: {a: {rate: 100/15s}}",
        "ratelimit: {near_limit_ratio: 1}",
        "{}",
    ] {
        assert!(validator.is_valid(&json_of(text)), "{text}");
    }
}
