//! Spells schemas so that code generators understand them. No change affects which values are valid.
//!
//! `tests/clients/generators/` runs the generators.

use schemars::Schema;
use serde_json::{Map, Value, json};

/// Adapts one of the document's named schemas.
pub(super) fn adapt(name: &str, schema: &mut Value) {
    let Value::Object(schema) = schema else { return };
    // oapi-codegen uses these names for its HTTP client and its operations' results.
    if name == "Client" || name.ends_with("Response") {
        schema.insert("x-go-name".to_owned(), format!("{name}Body").into());
    }
    // openapi-python-client also gives one variable the names of a class and of its field.
    let mut fields = schema.get("properties").and_then(Value::as_object).into_iter().flatten();
    if name == "Client" || fields.any(|(it, _)| it.replace('_', "").eq_ignore_ascii_case(name)) {
        schema.insert("title".to_owned(), format!("{name}Body").into());
    }
    // Generators would make a union of untyped objects. Only validators read `then`.
    if schema.contains_key("properties")
        && let Some(alternatives) = schema.remove("oneOf")
    {
        schema.insert("if".to_owned(), json!({"type": "object"}));
        schema.insert("then".to_owned(), json!({"oneOf": alternatives}));
    }
    merge_constants(schema);
}

/// Turns a choice of string constants into an `enum`, which Go can compare with a string.
fn merge_constants(schema: &mut Map<String, Value>) -> Option<()> {
    let mut description = schema.get("description")?.as_str()?.to_owned();
    let mut values = Vec::new();
    for variant in schema.get("oneOf")?.as_array()? {
        let value = variant["const"].as_str()?;
        description.extend([" `", value, "`: ", variant["description"].as_str()?]);
        values.push(value.to_owned());
    }
    schema.remove("oneOf");
    schema.insert("type".to_owned(), "string".into());
    schema.insert("enum".to_owned(), values.into());
    schema.insert("description".to_owned(), description.into());
    Some(())
}

/// Keeps generated clients from sending a field that their caller did not set. openapi-typescript
/// requires a field that has a `default`, and oapi-codegen sends null for a nullable one.
pub(super) fn omit_unset_fields(schema: &mut Schema) {
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    let Some(Value::Object(properties)) = schema.get_mut("properties") else { return };
    for (name, property) in properties {
        if let Value::Object(property) = property
            && !required.contains(&json!(name))
        {
            property.retain(|keyword, _| keyword != "default");
            property.insert("x-omitempty".to_owned(), true.into());
        }
    }
}
