//! Finds the `jwt_authn` filter in an Envoy configuration.

use serde_json::Value;

/// Maximum search depth. Documents have a tighter bound.
const DEPTH_MAX: usize = 64;

/// The configuration of the first `jwt_authn`: the mapping that has providers and rules.
pub(super) fn find_filter(tree: &Value) -> Option<&Value> {
    find(tree, DEPTH_MAX)
}

fn find(value: &Value, depth: usize) -> Option<&Value> {
    let depth = depth.checked_sub(1)?;
    match value {
        Value::Object(fields) => {
            let rule_keys = ["rules", "requirement_map", "requirementMap"];
            let has_rules = rule_keys.iter().any(|name| fields.contains_key(*name));
            let is_filter = has_rules && fields.get("providers").is_some_and(Value::is_object);
            if is_filter {
                Some(value)
            } else {
                fields.values().find_map(|inner| find(inner, depth))
            }
        }
        Value::Array(elements) => elements.iter().find_map(|inner| find(inner, depth)),
        _ => None,
    }
}
