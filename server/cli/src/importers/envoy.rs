//! Where a filter stands in a file of Envoy's.

use serde_json::Value;

/// Mappings and lists inside each other that are looked into. Documents are bounded more narrowly.
const DEPTH_MAX: usize = 64;

/// The configuration of the first `jwt_authn`: the mapping that has providers and rules.
pub(super) fn filter(tree: &Value) -> Option<&Value> {
    find(tree, DEPTH_MAX)
}

fn find(value: &Value, depth: usize) -> Option<&Value> {
    let depth = depth.checked_sub(1)?;
    match value {
        Value::Object(fields) => {
            let of_it = ["rules", "requirement_map", "requirementMap"];
            let has_rules = of_it.iter().any(|name| fields.contains_key(*name));
            let is_it = has_rules && fields.get("providers").is_some_and(Value::is_object);
            if is_it { Some(value) } else { fields.values().find_map(|inner| find(inner, depth)) }
        }
        Value::Array(elements) => elements.iter().find_map(|inner| find(inner, depth)),
        _ => None,
    }
}
