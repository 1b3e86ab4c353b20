//! Compares what a step observed with the parts that its scenario names.

use serde_json::Value;

/// A line for each part of `expected` that `found` lacks.
///
/// An object may have further members, and a list further elements unless none is expected. `null`
/// stands for an absent value, `"*"` for any other, and `"*TEXT"` for a string that contains TEXT.
pub(super) fn mismatches(path: &str, expected: &Value, found: &Value) -> Vec<String> {
    let is_match = match (expected, found) {
        (Value::Object(members), _) => {
            let lines = members.iter().flat_map(|(name, value)| {
                mismatches(&format!("{path}.{name}"), value, &found[name])
            });
            return lines.collect();
        }
        (Value::Array(wanted), Value::Array(all)) if !wanted.is_empty() && !all.is_empty() => {
            return wanted.iter().flat_map(|one| of_closest(path, one, all)).collect();
        }
        (Value::String(pattern), _) if pattern == "*" => !found.is_null(),
        (Value::String(pattern), Value::String(text)) if pattern.starts_with('*') => {
            text.contains(&pattern[1..])
        }
        _ => expected == found,
    };
    if is_match { Vec::new() } else { vec![format!("{path}: expected {expected}, found {found}")] }
}

/// The mismatches of the element that is most like `expected`. Rows are told apart by `limit`.
fn of_closest(path: &str, expected: &Value, all: &[Value]) -> Vec<String> {
    let compared =
        all.iter().map(|it| (it["limit"] != expected["limit"], mismatches(path, expected, it)));
    let closest =
        compared.min_by_key(|(is_other, lines)| (!lines.is_empty(), *is_other, lines.len()));
    closest.map(|(_, lines)| lines).unwrap_or_default()
}

#[test]
fn every_differing_part_is_reported() {
    use serde_json::json;
    let found = json!({"a": 1, "b": [{"c": 2, "d": 3}], "e": "text"});
    let same = json!({"a": "*", "b": [{"c": 2}], "e": "*ex", "f": null});
    assert!(mismatches("", &same, &found).is_empty());
    let other = json!({"a": null, "b": [{"c": 3}], "e": "*y", "f": "*", "g": {"h": 1}});
    assert_eq!(mismatches("", &other, &found).len(), 5);
    assert_eq!(mismatches("", &json!({"b": []}), &found).len(), 1);
}
