//! Compares the document with the routing tables and its committed copy.

use std::collections::BTreeSet;

use tollgate_admin_api::op::endpoints;
use tollgate_service::authorize_api::json as authorize;
use tollgate_service::decision_api::json::PATHS;
use tollgate_testing::generated::assert_current;

use super::*;

fn value() -> Value {
    serde_json::to_value(document()).unwrap()
}

/// Every operation, by method and path.
fn operations(document: &Value) -> Vec<(String, &Value)> {
    let paths = document["paths"].as_object().unwrap();
    let all = paths.iter().flat_map(|(path, item)| {
        item.as_object()
            .unwrap()
            .iter()
            .map(move |(method, one)| (format!("{} {path}", method.to_uppercase()), one))
    });
    all.collect()
}

#[test]
fn generated_file_is_current() {
    assert_current("docs/reference/openapi.yaml", &yaml().unwrap());
}

#[test]
fn document_matches_the_routing_tables() {
    let open =
        |path: &str| path.replace("KEY", "{key}").replace("ID", "{id}").replace("NAME", "{name}");
    let mut tables: BTreeSet<String> =
        endpoints().map(|verb| format!("{} {}", verb.method, open(verb.path))).collect();
    tables.extend(authorize::PATHS.iter().map(|(path, _)| format!("POST {path}")));
    tables.extend(PATHS.iter().map(|(path, _)| format!("POST {path}")));
    tables.extend(plain::PLAIN.iter().map(|row| format!("GET {}", row.0)));
    let document = value();
    let found: BTreeSet<_> = operations(&document).into_iter().map(|(name, _)| name).collect();
    assert_eq!(found, tables);
    assert_eq!(
        tables.len(),
        endpoints().count() + PATHS.len() + authorize::PATHS.len() + plain::PLAIN.len()
    );
}

#[test]
fn ids_are_unique_and_errors_uniform() {
    let document = value();
    let mut names = BTreeSet::new();
    for (at, operation) in operations(&document) {
        assert!(names.insert(operation["operationId"].as_str().unwrap()), "{at}");
        assert!(operation["summary"].as_str().unwrap().ends_with('.'), "{at}");
        let is_text = plain::PLAIN.iter().any(|row| at == format!("GET {}", row.0));
        for (status, response) in operation["responses"].as_object().unwrap() {
            let is_denial = status == "429" && at != "POST /v1/extend";
            let is_error = !is_text && status != "200" && !is_denial;
            let schema = &response["content"]["application/json"]["schema"]["$ref"];
            assert_eq!(schema == "#/components/schemas/Error", is_error, "{at} {status}");
        }
    }
    for (id, _) in descriptions::OPERATIONS {
        assert!(names.contains(id), "{id} is described, but is not an operation");
    }
}

#[test]
fn privileged_operations_require_a_token() {
    let document = value();
    let bearer = json!([{ "bearer": [] }]);
    for (at, operation) in operations(&document) {
        let is_admin = endpoints().any(|verb| at.ends_with(&path_of(verb.path)));
        let needs = is_admin
            || ["/v1/refund", "/v1/reset", "/v1/authorize"].iter().any(|it| at.contains(it));
        // A caller that may only check limits can abandon its own checks.
        assert_eq!(operation["security"] == bearer, needs && !at.ends_with("/abandon"), "{at}");
    }
}

#[test]
fn errors_sharing_a_status_are_described() {
    let document = value();
    let unavailable = |operation: &Value| {
        operation["responses"]["503"]["description"].as_str().unwrap_or_default().to_owned()
    };
    for (at, operation) in operations(&document) {
        let checks_token = operation["responses"]["401"].is_object();
        assert_eq!(unavailable(operation).contains("`stale_tokens`"), checks_token, "{at}");
    }
    let words = unavailable(&document["paths"]["/v1/keys"]["post"]);
    for word in ["`no_room`", "`not_loaded`", "`no_leader`", "`removed`"] {
        assert!(words.contains(word), "{word} in {words}");
    }
}

fn path_of(path: &str) -> String {
    let open = path.replace("KEY", "{key}").replace("ID", "{id}").replace("NAME", "{name}");
    format!(" {open}")
}

#[test]
fn references_resolve_and_have_descriptions() {
    fn references(value: &Value, found: &mut Vec<String>) {
        match value {
            Value::Object(all) => {
                found.extend(all.get("$ref").and_then(Value::as_str).map(str::to_owned));
                all.values().for_each(|value| references(value, found));
            }
            Value::Array(all) => all.iter().for_each(|value| references(value, found)),
            _ => {}
        }
    }
    let document = value();
    let schemas = document["components"]["schemas"].as_object().unwrap();
    let mut found = Vec::new();
    references(&document, &mut found);
    assert!(found.len() > 50, "{}", found.len());
    for reference in &found {
        let pointer = reference.strip_prefix('#').unwrap();
        assert!(document.pointer(pointer).is_some(), "{reference}");
    }
    for (name, schema) in schemas {
        assert!(schema["description"].is_string(), "{name}");
        // A second type of the same name would be called so.
        assert!(!name.ends_with(|c: char| c.is_ascii_digit()), "{name}");
        let properties = schema["properties"].as_object().into_iter().flatten();
        for (property, schema) in properties {
            assert!(schema["description"].is_string(), "{name}.{property}");
        }
    }
}

#[test]
fn request_and_response_names_differ() {
    let mut schemas = Schemas::new();
    decisions::operations(&mut schemas);
    admin::operations(&mut schemas);
    assert_eq!(schemas.shared(), Vec::<String>::new());
}

#[test]
fn generators_omit_unset_request_fields() {
    let document = value();
    for name in ["ClientChange", "ApiKeyChange", "ApiKeyRotation", "CreditsRequest"] {
        let properties = document["components"]["schemas"][name]["properties"].as_object().unwrap();
        for (field, schema) in properties {
            assert!(schema.get("default").is_none(), "{name}.{field}");
            assert_eq!(schema["x-omitempty"], true, "{name}.{field}");
        }
    }
}
