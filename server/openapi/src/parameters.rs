//! Reads the constraints of an operation's path parameters, by which some servers route.

use std::collections::BTreeMap;

use crate::document::Document;
use crate::node::Node;
use crate::operation::{Constraint, Operation};
use crate::segment::{Segment, Values};
use crate::target::{Target, parameter_name};

/// Parameters of one path item or operation that are read.
const PARAMETERS_MAX: usize = 256;

/// Schemas that only wrap another one. A cycle exceeds this.
const WRAPPERS_MAX: usize = 8;

/// The keywords that combine schemas.
const COMBINATIONS: [&str; 3] = ["allOf", "anyOf", "oneOf"];

/// The other keywords of JSON Schema that can reject a text or a number.
const ASSERTIONS: [&str; 14] = [
    "type",
    "format",
    "enum",
    "const",
    "pattern",
    "minLength",
    "maxLength",
    "minimum",
    "maximum",
    "exclusiveMinimum",
    "exclusiveMaximum",
    "multipleOf",
    "not",
    "if",
];

/// The constraints of the operation's path parameters, by their names in its route.
pub(crate) fn read(
    operation: &Operation,
    document: &mut Document<'_>,
) -> BTreeMap<String, Constraint> {
    let mut constraints = BTreeMap::new();
    if !operation.target.path.contains([':', '{']) {
        return constraints;
    }
    for owner in [&operation.path_item, &operation.node] {
        let list = owner.get("parameters").map_or(&[][..], Node::items);
        for parameter in list.iter().take(PARAMETERS_MAX) {
            // An import needs no parameter, so it also works without the files that have them.
            let Ok(parameter) = document.resolve(parameter, "a parameter") else { continue };
            if parameter.str_at("in") == Some("path")
                && let Some(name) = parameter.str_at("name")
            {
                let name = parameter_name(name, &mut Vec::new());
                // In Swagger 2.0, the parameter is its own schema.
                match constraint(parameter.get("schema").unwrap_or(&parameter), document) {
                    Some(constraint) => constraints.insert(name, constraint),
                    None => constraints.remove(&name),
                };
            }
        }
    }
    constraints
}

/// The operation's requests with only numbers and UUIDs where it takes those; `None` if it has no
/// such parameter.
pub(crate) fn typed_target(operation: &Operation) -> Option<Target> {
    let add_kinds = |path: &String| {
        let typed = path.split('/').map(|segment| {
            match segment.strip_prefix(':').and_then(|name| operation.constraints.get(name)) {
                Some(Constraint::Kind(kind)) => format!("{segment}({kind})"),
                _ => segment.to_owned(),
            }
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

/// The constraints in a segment of the operation's path that no route can check. Only a parameter
/// that fills its segment can have a kind.
pub(crate) fn unchecked<'a>(operation: &'a Operation, segment: &Segment) -> Vec<&'a Constraint> {
    let is_template = matches!(segment.values, Values::Template(_));
    let mut found = Vec::new();
    for name in segment.names() {
        if let Some(constraint) = operation.constraints.get(name)
            && (is_template || matches!(constraint, Constraint::Other(_)))
        {
            found.push(constraint);
        }
    }
    found
}

/// `None` if the schema accepts every segment.
fn constraint(schema: &Node, document: &mut Document<'_>) -> Option<Constraint> {
    let mut schema = schema.clone();
    for _ in 0..WRAPPERS_MAX {
        let Ok(resolved) = document.resolve(&schema, "a schema") else { break };
        let keywords = ASSERTIONS.into_iter().chain(COMBINATIONS);
        let own = Node::map(keywords.map(|key| (key, assertion(&resolved, key))));
        let [(key, value)] = own.entries() else { return classify(own) };
        if !COMBINATIONS.contains(&key.as_str()) {
            return classify(own);
        }
        let mut parts = value.items().iter().filter(|it| it.str_at("type") != Some("null"));
        let Some(only) = parts.next() else { return classify(own) };
        if parts.next().is_some() {
            return classify(own);
        }
        schema = only.clone();
    }
    Some(Constraint::Other(schema))
}

/// The value of a keyword, unless it rejects nothing that a route would match.
fn assertion(schema: &Node, key: &str) -> Option<Node> {
    let value = schema.get(key)?;
    match (key, value.as_str()) {
        ("type", _) => {
            let mut types = schema.strings_at(key);
            types.retain(|name| !["null", ""].contains(&name.as_str()));
            if types.is_empty() || types.iter().any(|name| name == "string") {
                return None;
            }
            Some(Node::texts(&types))
        }
        ("format", "int32" | "int64" | "float" | "double")
        | ("minLength", "0" | "1")
        | ("minimum", "0") => None,
        _ => Some(value.clone()),
    }
}

fn classify(assertions: Node) -> Option<Constraint> {
    let is_number = |name: &String| ["integer", "number"].contains(&name.as_str());
    let is_uuid = assertions.str_at("format").is_some_and(|format| format.starts_with("uuid"));
    match assertions.entries().len() {
        0 => None,
        1 if assertions.strings_at("type").iter().any(is_number) => Some(Constraint::Kind("int")),
        1 if is_uuid => Some(Constraint::Kind("uuid")),
        _ => Some(Constraint::Other(assertions)),
    }
}
