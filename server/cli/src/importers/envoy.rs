//! Finds the `jwt_authn` filter in an Envoy configuration.

use serde_json::Value;

use super::Field;

/// Maximum search depth. Documents have a tighter bound.
const DEPTH_MAX: usize = 64;

/// Where a file configures `jwt_authn`.
#[derive(Default)]
pub(super) struct Found<'a> {
    /// The mappings that have providers and rules.
    pub(super) filters: Vec<&'a Value>,
    /// The number of routes and virtual hosts with their own settings for the filter.
    pub(super) route_overrides: usize,
}

pub(super) fn find(tree: &Value) -> Found<'_> {
    let mut found = Found::default();
    found.visit(tree, DEPTH_MAX);
    found
}

impl<'a> Found<'a> {
    fn visit(&mut self, value: &'a Value, depth: usize) {
        let Some(depth) = depth.checked_sub(1) else { return };
        let is_override = |(name, config): &(&str, Field<'_>)| {
            [*name, config.get("@type").text().unwrap_or_default()]
                .iter()
                .any(|it| it.contains("jwt_authn"))
        };
        let overrides = Field::new(value).get("typed_per_filter_config").entries();
        self.route_overrides += overrides.filter(is_override).count();
        match value {
            Value::Object(fields) => {
                let rule_keys = ["rules", "requirement_map", "requirementMap"];
                let has_rules = rule_keys.iter().any(|name| fields.contains_key(*name));
                if has_rules && fields.get("providers").is_some_and(Value::is_object) {
                    self.filters.push(value);
                } else {
                    fields.values().for_each(|inner| self.visit(inner, depth));
                }
            }
            Value::Array(elements) => elements.iter().for_each(|inner| self.visit(inner, depth)),
            _ => {}
        }
    }
}
