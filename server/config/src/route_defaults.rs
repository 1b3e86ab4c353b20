//! Copies `route_defaults` into each route of a document, before the document is decoded.
//!
//! The copies keep their positions, as with YAML's `<<`. So each setting is validated in the one way
//! that routes are, and an error in a default is reported once, where the default is written.
//! `allow` is not copied, because a route can have two policies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::decode::decode_node;
use crate::document::{Document, KeyPath, Kind, NODES_MAX, Node, Position, TEXT_BYTES_MAX};
use crate::raw::RawRouteDefaults;
use crate::report::Issue;

const SECTION: &str = "route_defaults";

type Entries = Vec<(Node, Node)>;

/// The key paths of the defaults, by their positions.
#[derive(Default)]
pub(crate) struct DefaultPaths {
    /// The file that has the defaults.
    source: Arc<str>,
    paths: BTreeMap<Position, String>,
    /// The paths and messages of the issues in defaults that were passed on.
    reported: BTreeSet<(String, String)>,
}

impl DefaultPaths {
    /// Moves an issue in a route's copy of a default to the default; `None` if it is there already.
    pub(crate) fn relocate(&mut self, issue: Issue) -> Option<Issue> {
        let path = self.paths.get(&Position::new(issue.line, issue.column));
        let Some(path) = path.filter(|_| issue.source == self.source) else { return Some(issue) };
        let is_copy = issue.path.starts_with("routes[");
        let path = if is_copy { path.clone() } else { issue.path.clone() };
        self.reported
            .insert((path.clone(), issue.message.clone()))
            .then_some(Issue { path, ..issue })
    }

    /// Notes the paths below `node`, and returns the bytes of its text.
    fn add(&mut self, node: &Node, position: Position, path: &KeyPath<'_>) -> usize {
        self.paths.insert(position, path.to_string());
        match &node.kind {
            Kind::Scalar(scalar) => scalar.text.len(),
            Kind::Sequence(elements) => {
                let elements = elements.iter().enumerate();
                elements.map(|(index, it)| self.add(it, it.position, &path.index(index))).sum()
            }
            Kind::Mapping(entries) => {
                let mut add = |(key, value): &(Node, Node)| {
                    let name = key.as_text().unwrap_or_default();
                    // A short form has a key that nobody wrote.
                    if key.position == value.position && key.position == node.position {
                        return value.as_text().map_or(0, str::len);
                    }
                    self.paths.insert(key.position, path.key(name).to_string());
                    name.len() + self.add(value, value.position_under(key), &path.key(name))
                };
                entries.iter().map(&mut add).sum()
            }
        }
    }
}

/// The document with the defaults in its routes; `None` if it has no defaults.
///
/// # Errors
/// The copies would exceed the bounds of a document.
pub(crate) fn apply(document: &Document) -> Result<Option<(Document, DefaultPaths)>, Issue> {
    let Some((position, section)) = document.root.entry(SECTION) else { return Ok(None) };
    let Kind::Mapping(defaults) = &section.kind else { return Ok(None) };
    let mut paths = DefaultPaths { source: Arc::clone(&document.source), ..Default::default() };
    let path = KeyPath::Key(&KeyPath::Root, SECTION);
    let bytes = paths.add(section, position, &path);
    // An entry that cannot be decoded is reported in its own section, not again for every route.
    let is_valid = |entry: &&(Node, Node)| {
        let alone = Node { kind: Kind::Mapping(vec![(*entry).clone()]), position };
        decode_node::<RawRouteDefaults>(document, position, &alone, &path).is_ok()
    };
    let defaults: Vec<_> = defaults.iter().filter(is_valid).filter(|it| !it.1.is_null()).collect();
    let mut merged = document.clone();
    let routes = match &mut merged.root.kind {
        Kind::Mapping(sections) => value_mut(sections, "routes"),
        _ => None,
    };
    let Some(Node { kind: Kind::Sequence(routes), .. }) = routes else { return Ok(None) };
    merged.nodes += routes.len().saturating_mul(2 * paths.paths.len());
    if merged.nodes > NODES_MAX || routes.len().saturating_mul(bytes) > TEXT_BYTES_MAX {
        let message = format!("`{SECTION}` is too large to copy into {} routes", routes.len());
        return Err(document.issue(&path, message).with_help("remove defaults or routes"));
    }
    for route in routes {
        let inherits = route.entry("inherit").is_none_or(|(_, it)| it.to_json() != false);
        let forwards = ["upstream", "compose"].iter().any(|it| route.non_null_entry(it).is_some());
        let (Kind::Mapping(route), true) = (&mut route.kind, inherits) else { continue };
        for (key, default) in &defaults {
            match key.as_text().unwrap_or_default() {
                "allow" => {}
                "request_headers" if !forwards => {}
                name => inherit(route, name, key, default),
            }
        }
    }
    Ok(Some((merged, paths)))
}

fn inherit(route: &mut Entries, name: &str, key: &Node, default: &Node) {
    let Some(own) = value_mut(route, name) else {
        return route.push((key.clone(), default.clone()));
    };
    // An empty key must not drop a limit in silence.
    if own.is_null() && !matches!(name, "cors" | "error_format" | "compression") {
        return *own = default.clone();
    }
    match (name, &mut own.kind, &default.kind) {
        ("limits", Kind::Sequence(own), Kind::Sequence(default)) => {
            let name = |entry: &Node| Some(entry.entry("name")?.1.as_text()?.to_owned());
            let replaced: BTreeSet<_> = own.iter().map(name).collect();
            own.splice(..0, default.iter().filter(|it| !replaced.contains(&name(it))).cloned());
        }
        ("request_headers" | "response_headers", Kind::Mapping(own), Kind::Mapping(default)) => {
            merge_edits(own, default);
        }
        _ => {}
    }
}

/// Adds the default edits of the headers that the route does not edit itself.
fn merge_edits(own: &mut Entries, defaults: &Entries) {
    let name = |node: &Node| node.as_text().map(str::to_ascii_lowercase);
    let names = |edits: &Node| match &edits.kind {
        Kind::Sequence(removed) => removed.iter().map(name).collect(),
        Kind::Mapping(entries) => entries.iter().map(|(key, _)| name(key)).collect(),
        Kind::Scalar(_) => Vec::new(),
    };
    let edits = own.iter().filter(|(key, _)| key.as_text() != Some("always"));
    let edited: BTreeSet<_> = edits.flat_map(|(_, edits)| names(edits)).collect();
    own.retain(|(_, edits)| !edits.is_null());
    for (key, default) in defaults {
        let mut default = default.clone();
        // A default removal stays: it comes first, and so removes only what others have sent.
        if let Kind::Mapping(entries) = &mut default.kind {
            entries.retain(|(key, _)| !edited.contains(&name(key)));
        }
        let existing = value_mut(own, key.as_text().unwrap_or_default());
        match (existing.map(|it| &mut it.kind), default.kind) {
            (Some(Kind::Sequence(own)), Kind::Sequence(more)) => own.extend(more),
            (Some(Kind::Mapping(own)), Kind::Mapping(more)) => own.extend(more),
            (Some(_), _) => {}
            (None, kind) => own.push((key.clone(), Node { kind, position: default.position })),
        }
    }
}

fn value_mut<'a>(entries: &'a mut Entries, name: &str) -> Option<&'a mut Node> {
    entries.iter_mut().find(|(key, _)| key.as_text() == Some(name)).map(|(_, value)| value)
}
