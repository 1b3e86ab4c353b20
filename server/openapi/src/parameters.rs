//! Reads the types of an operation's path parameters, by which some servers route.

use std::collections::BTreeMap;

use crate::document::Document;
use crate::node::Node;
use crate::operation::Operation;
use crate::target::{Target, parameter_name};

/// Parameters of one path item or operation that are read.
const PARAMETERS_MAX: usize = 256;

/// The operation's requests with only numbers and UUIDs where it takes those; `None` if it has no
/// such parameter.
pub(crate) fn typed_target(operation: &Operation, document: &mut Document<'_>) -> Option<Target> {
    let mut kinds = BTreeMap::new();
    for owner in [&operation.path_item, &operation.node] {
        let list = owner.get("parameters").map_or(&[][..], Node::items);
        for parameter in list.iter().take(PARAMETERS_MAX) {
            // An import needs no parameter, so it also works without the files that have them.
            let Ok(parameter) = document.resolve(parameter, "a parameter") else { continue };
            if parameter.str_at("in") == Some("path")
                && let Some(name) = parameter.str_at("name")
            {
                let segment = format!(":{}", parameter_name(name, &mut Vec::new()));
                kinds.insert(segment, kind(&parameter, document));
            }
        }
    }
    let add_kinds = |path: &String| {
        let typed = path.split('/').map(|segment| match kinds.get(segment) {
            Some(Some(kind)) => format!("{segment}({kind})"),
            _ => segment.to_owned(),
        });
        typed.collect::<Vec<_>>().join("/")
    };
    let target = &operation.target;
    let path = add_kinds(&target.path);
    if path == target.path {
        return None;
    }
    let other_paths = target.other_paths.iter().map(add_kinds).collect();
    Some(Target { path, other_paths, ..target.clone() })
}

/// The kind that a route's `path` has for the parameter's values.
fn kind(parameter: &Node, document: &mut Document<'_>) -> Option<&'static str> {
    // In Swagger 2.0, the parameter is its own schema.
    let schema = document.resolve(parameter.get("schema").unwrap_or(parameter), "a schema").ok()?;
    if schema.strings_at("type") == ["integer"] {
        Some("int")
    } else if schema.str_at("format").is_some_and(|format| format.starts_with("uuid")) {
        Some("uuid")
    } else {
        None
    }
}
