//! Request and response schemas. They differ: a field with a default is optional in one and always
//! present in the other.

use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform as _};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};
use tollgate_config::KeyQuotaText;

use super::generators;

/// Collects what operations refer to.
pub(super) struct Schemas {
    pub(super) request: SchemaGenerator,
    pub(super) response: SchemaGenerator,
}

impl Schemas {
    pub(super) fn new() -> Self {
        let settings = || {
            let mut settings = SchemaSettings::draft2020_12();
            settings.definitions_path = "/components/schemas".into();
            settings
        };
        Self {
            request: settings().into_generator(),
            response: settings().for_serialize().into_generator(),
        }
    }

    /// The schema of a request body.
    pub(super) fn request<T: JsonSchema>(&mut self) -> Value {
        self.request.subschema_for::<T>().to_value()
    }

    /// The schema of a response body.
    pub(super) fn response<T: JsonSchema>(&mut self) -> Value {
        self.response.subschema_for::<T>().to_value()
    }

    /// The description of a registered request type.
    pub(super) fn description<T: JsonSchema>(&self) -> String {
        let schema = self.request.definitions().get(&*T::schema_name());
        let text = schema.and_then(|schema| schema.get("description")).and_then(Value::as_str);
        text.unwrap_or_default().replace('\n', " ")
    }

    /// Names used by both a request and a response schema.
    #[cfg(test)]
    pub(super) fn shared(&self) -> Vec<String> {
        let response = self.response.definitions();
        self.request
            .definitions()
            .keys()
            .filter(|name| response.contains_key(*name))
            .cloned()
            .collect()
    }

    /// All that was referred to, by name.
    pub(super) fn into_definitions(mut self) -> Map<String, Value> {
        let mut all = self.request.take_definitions(true);
        for schema in all.values_mut() {
            if let Ok(schema) = <&mut Schema>::try_from(schema) {
                RecursiveTransform(generators::omit_unset_fields).transform(schema);
                RecursiveTransform(describe_quotas).transform(schema);
            }
        }
        all.extend(self.response.take_definitions(true));
        for schema in all.values_mut() {
            if let Ok(schema) = <&mut Schema>::try_from(schema) {
                RecursiveTransform(complete).transform(schema);
            }
        }
        all.iter_mut().for_each(|(name, schema)| generators::adapt(name, schema));
        all
    }
}

/// Gives the values of a map that is marked `x-quotas` the configuration's syntax of a quota.
fn describe_quotas(schema: &mut Schema) {
    if schema.remove("x-quotas").is_some()
        && let Some(values) = schema.get_mut("additionalProperties")
    {
        let quota = KeyQuotaText::json_schema(&mut SchemaGenerator::default()).to_value();
        for keyword in ["pattern", "examples"] {
            values[keyword] = quota[keyword].clone();
        }
    }
}

/// Adds bounds for integer formats and joins the lines of descriptions.
fn complete(schema: &mut Schema) {
    let max = match schema.get("format").and_then(Value::as_str) {
        Some("uint32") => Some(u64::from(u32::MAX)),
        Some("uint64" | "uint") => Some(u64::MAX),
        _ => None,
    };
    if let Some(max) = max {
        let schema = schema.ensure_object();
        schema.entry("maximum").or_insert_with(|| json!(max));
        schema.entry("minimum").or_insert_with(|| json!(0));
    }
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.replace('\n', " ");
    }
}
