//! The JSON Schema of `tollgate.yaml`, from which editors complete keys and show what they mean.
//!
//! It validates each key in isolation. Only `tollgate check` checks constraints between keys. A test
//! derives it from `raw/`, so the binary holds only the text. Error messages look keys up in it.

use std::collections::VecDeque;
use std::sync::LazyLock;

use serde_json::Value;

use crate::document::KeyPath;
use crate::suggest::letters;

/// The schema as pretty JSON that ends in a line break.
pub const SCHEMA: &str = include_str!("../../../../docs/reference/tollgate.schema.json");

/// More places than this do not help to find the right one.
const PATHS_MAX: usize = 4;

static PARSED: LazyLock<Value> = LazyLock::new(|| serde_json::from_str(SCHEMA).unwrap_or_default());

/// The description of a required key, without its notes and range.
pub(crate) fn summary(path: &KeyPath<'_>) -> Option<&'static str> {
    let schema = path.steps().into_iter().fold(&*PARSED, |schema, step| match step {
        KeyPath::Key(_, name) => {
            schema["properties"].get(name).unwrap_or(&schema["additionalProperties"])
        }
        _ => &schema["items"],
    });
    Some(schema["description"].as_str()?.split_once(". Required")?.0)
}

/// The innermost key of `path` that is not a name of the user's choice, and the section that holds
/// it, as the reference spells it. The top level is the empty string.
pub(crate) fn section_and_key(path: &KeyPath<'_>) -> (String, String) {
    let (mut schema, mut spelled) = (&*PARSED, String::new());
    let mut found = Default::default();
    for step in path.steps() {
        match step {
            KeyPath::Key(..) if schema["additionalProperties"].is_object() => {
                schema = &schema["additionalProperties"];
                spelled.push_str(".NAME");
            }
            KeyPath::Key(_, key) => {
                found = (spelled.trim_start_matches('.').to_owned(), (*key).to_owned());
                schema = &schema["properties"][key];
                spelled.extend([".", key]);
            }
            KeyPath::Root | KeyPath::Index(..) => {
                schema = &schema["items"];
                spelled.push_str("[]");
            }
        }
    }
    found
}

/// The outermost paths of the keys with this name, anywhere below `section`.
pub(crate) fn paths_of(name: &str, section: &str) -> Vec<String> {
    let name = letters(name);
    let is_named = |path: &String| path.rsplit('.').next().is_some_and(|key| letters(key) == name);
    let below = paths().into_iter().filter(|path| path.starts_with(section));
    below.filter(is_named).take(PATHS_MAX).collect()
}

/// The path of every documented key, breadth first, as the reference spells it.
pub(crate) fn paths() -> Vec<String> {
    let (mut paths, mut queue) = (Vec::new(), VecDeque::from([(String::new(), &*PARSED)]));
    while let Some((prefix, mapping)) = queue.pop_front() {
        let keys = mapping["properties"].as_object().into_iter().flatten();
        for (key, schema) in keys.filter(|(_, schema)| schema["$ref"].is_null()) {
            let path = format!("{prefix}{key}");
            queue.extend(
                section(schema).map(|(nested, suffix)| (format!("{path}{suffix}."), nested)),
            );
            paths.push(path);
        }
    }
    paths
}

/// The mapping that a key holds, directly or in a list or under free names, with its path's suffix.
fn section(schema: &Value) -> Option<(&Value, &'static str)> {
    let nested =
        [(schema, ""), (&schema["items"], "[]"), (&schema["additionalProperties"], ".NAME")];
    nested.into_iter().find(|(schema, _)| schema["properties"].is_object())
}

#[cfg(test)]
mod defaults_tests;

#[cfg(test)]
mod range_tests;

#[cfg(test)]
mod spelling_tests;

#[cfg(test)]
mod tests;

#[cfg(test)]
mod reference_tests;
