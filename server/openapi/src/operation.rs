//! Reads the operations of a document, each with the server and the security that apply to it.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use tollgate_config::{Issue, Issues, Report, excerpt};

use crate::document::{Document, Version};
use crate::node::Node;
use crate::note_once;
use crate::options::{Options, Settings};
use crate::origin::Origin;
use crate::security::Demand;
use crate::server::Server;
use crate::target::{Target, spanning_segments};

/// As many as a configuration may have routes.
const OPERATIONS_MAX: usize = 10_000;

/// Keys of a path item or an operation that are checked for spelling.
const KEYS_MAX: usize = 64;

/// The methods that have a key of their own in a path item.
const METHODS: [&str; 9] =
    ["get", "put", "post", "delete", "options", "head", "patch", "trace", "query"];

/// Amazon's operation for the path's other methods. Its gateway has neither `TRACE` nor `QUERY`.
const ANY_METHOD: &str = "x-amazon-apigateway-any-method";

/// Extensions with which another gateway routes or guards requests, and which are not imported.
const SKIPPED_EXTENSIONS: [&str; 5] =
    ["x-google-allow", "x-google-backend", "x-google-quota", "x-ms-paths", "x-security"];

/// The keys that a version of the specification has, beside the methods.
struct Keys {
    root: &'static str,
    path: &'static str,
    operation: &'static str,
}

const OPENAPI_KEYS: Keys = Keys {
    root: "openapi $self info jsonSchemaDialect servers paths components security tags \
           externalDocs $schema",
    path: "summary description additionalOperations servers parameters",
    operation: "tags summary description externalDocs operationId parameters requestBody \
                responses callbacks deprecated security servers",
};

const SWAGGER_KEYS: Keys = Keys {
    root: "swagger info host basePath schemes consumes produces paths definitions parameters \
           responses securityDefinitions security tags externalDocs $schema",
    path: "parameters",
    operation: "tags summary description externalDocs operationId consumes produces parameters \
                responses schemes deprecated security",
};

/// What a parameter demands of its values.
#[derive(Clone, PartialEq)]
pub(crate) enum Constraint {
    /// A route's `path` has this kind for values that the parameter accepts.
    Kind(&'static str),
    /// No route can check these keywords.
    Other(Node),
}

#[derive(Clone)]
pub(crate) struct Operation {
    /// Where messages point.
    pub(crate) node: Node,
    pub(crate) path_item: Node,
    pub(crate) id: Option<String>,
    /// The path as the document writes it, for messages.
    pub(crate) shown_path: String,
    pub(crate) target: Target,
    /// The same path with the types of its parameters, or without them if `target` has them. It
    /// gets no route, and is set only where it affects the guards of another.
    pub(crate) other_reading: Option<Target>,
    /// The path under the servers that get no routes.
    pub(crate) left_out: BTreeSet<Target>,
    /// The last segments of the path, if the first of them can stand for several.
    pub(crate) spanning_segments: Option<usize>,
    /// The constraints of the path's parameters, by their names in `target`.
    pub(crate) constraints: BTreeMap<String, Constraint>,
    /// The host of its server, which `--upstream` does not change.
    pub(crate) host: String,
    pub(crate) origin: Option<Origin>,
    pub(crate) demand: Demand,
    /// Whether no route can serve the operation safely.
    pub(crate) is_denied: bool,
    /// Why its route denies requests that the document allows.
    pub(crate) shortfall: Option<String>,
}

struct Reader<'a, 'd> {
    document: &'a mut Document<'d>,
    options: &'a Options,
    notes: &'a mut Vec<String>,
    keys: &'static Keys,
    server: Server,
    demand: Demand,
    operations: Vec<Operation>,
}

pub(crate) fn read_all(
    document: &mut Document<'_>,
    settings: &Settings<'_>,
    notes: &mut Vec<String>,
) -> Result<Vec<Operation>, Report> {
    let root = document.root.clone();
    let options = &settings.all;
    let (keys, server) = if document.version == Version::Swagger {
        (&SWAGGER_KEYS, Server::read_swagger(&root, &root, options, notes)?)
    } else {
        let server = Server::read(&root, options, notes)?;
        (&OPENAPI_KEYS, server.unwrap_or_else(|| Server::unnamed(options)))
    };
    note_unknown_keys(&root, keys.root, "the document", notes);
    let demand = root.get("security").map(|list| Demand::read(list, document)).transpose()?;
    let demand = demand.unwrap_or_default();
    let paths = root.get("paths").map(|paths| document.resolve(paths, "`paths`")).transpose()?;
    let mut reader =
        Reader { document, options, notes, keys, server, demand, operations: Vec::new() };
    let mut issues = Issues::default();
    let items = paths.iter().flat_map(Node::entries).filter(|(key, _)| !is_extension(key));
    for (count, (path, item)) in items.enumerate() {
        if let Err(issue) = reader.read_path(path, item) {
            issues.push(issue);
        }
        if reader.operations.len().max(count) > OPERATIONS_MAX {
            let message =
                format!("the document has more than {OPERATIONS_MAX} operations or paths");
            return Err(path
                .error(message, "remove those that Tollgate need not tell apart")
                .into());
        }
    }
    match issues.into_report() {
        Some(report) => Err(report),
        None if reader.operations.is_empty() => {
            let help = "add them to `paths`, and check that the file is complete";
            Err(root
                .get("paths")
                .unwrap_or(&root)
                .error("the document has no operations", help)
                .into())
        }
        None => Ok(reader.operations),
    }
}

impl Reader<'_, '_> {
    fn read_path(&mut self, path: &Node, item: &Node) -> Result<(), Issue> {
        let template = path.expect_str("a path")?;
        let shown = format!("`{}`", excerpt(template));
        if !template.starts_with('/') {
            return Err(path.error(format!("the path {shown} does not start with `/`"), "add it"));
        }
        let item = self.document.resolve(item, "a path item")?;
        if let Some(security) = item.get("security") {
            let message = "`security` has no effect on a path item";
            return Err(security.error(message, "move it into each of the path's operations"));
        }
        let known = format!("{} {}", self.keys.path, METHODS.join(" "));
        note_unknown_keys(&item, &known, &shown, self.notes);
        self.note_unusual_path(template, &shown);
        let inherited = self.own_server(&item)?.unwrap_or_else(|| self.server.clone());
        for (method, operation) in operations_of(&item)? {
            let node = self.document.resolve(operation, "an operation")?;
            let server = self.own_server(&node)?.unwrap_or_else(|| inherited.clone());
            let target = Target::new(&method, &server.paths, template).map_err(|reason| {
                path.error(format!("cannot match the path {shown}: {reason}"), "correct the path")
            })?;
            note_unknown_keys(&node, self.keys.operation, &target.to_string(), self.notes);
            if ["TRACE", "CONNECT"].contains(&&*method) {
                note_once(self.notes, format!("the edge rejects {method} requests on every route"));
            }
            let id = node.get("operationId").filter(|id| !id.is_null());
            let id = id.map(|id| id.expect_str("`operationId`")).transpose()?;
            let id = id.filter(|id| !id.is_empty()).map(str::to_owned);
            let demand = match node.get("security") {
                Some(list) => Demand::read(list, self.document)?,
                None => self.demand.clone(),
            };
            let mut left_out = BTreeSet::new();
            for base in &server.left_out {
                // A mistake in a server that the routes do not use must not stop the import.
                left_out.extend(Target::new(&method, slice::from_ref(base), template).ok());
            }
            self.operations.push(Operation {
                node,
                path_item: item.clone(),
                id,
                shown_path: shown.clone(),
                target,
                other_reading: None,
                left_out,
                spanning_segments: spanning_segments(template),
                constraints: BTreeMap::new(),
                host: server.host,
                origin: server.origin,
                demand,
                is_denied: false,
                shortfall: None,
            });
        }
        Ok(())
    }

    /// The server of a path item or an operation; `None` if it inherits one.
    fn own_server(&mut self, owner: &Node) -> Result<Option<Server>, Issue> {
        if self.document.version != Version::Swagger {
            return Server::read(owner, self.options, self.notes);
        }
        if owner.strings_at("schemes").is_empty() {
            return Ok(None);
        }
        Server::read_swagger(&self.document.root, owner, self.options, self.notes).map(Some)
    }

    fn note_unusual_path(&mut self, template: &str, shown: &str) {
        let text: String = template.split(['{', '}']).step_by(2).collect();
        let text = text.split(['?', '#']).next().unwrap_or_default().to_ascii_uppercase();
        if text.contains('*') || template.contains("/:") {
            let note = "`*` and `:` match only themselves; OpenAPI writes a parameter as `{name}`";
            note_once(self.notes, format!("in {shown}, {note}"));
        }
        if text.contains([';', '\\']) || text.contains("%2F") {
            let note = "get 400 until you set the route's `allow_path_forms`";
            note_once(self.notes, format!("requests for {shown} {note}"));
        }
    }
}

/// The operations of a path item, each with its method as a request has it.
fn operations_of(item: &Node) -> Result<Vec<(String, &Node)>, Issue> {
    let mut operations = Vec::new();
    for method in METHODS {
        let fallback =
            if ["trace", "query"].contains(&method) { None } else { item.get(ANY_METHOD) };
        if let Some(operation) = item.get(method).or(fallback) {
            operations.push((method.to_ascii_uppercase(), operation));
        }
    }
    if let Some(additional) = item.get("additionalOperations") {
        for (method, operation) in additional.expect_map("`additionalOperations`")? {
            operations.push((method.expect_str("a method")?.to_owned(), operation));
        }
    }
    Ok(operations)
}

/// A misspelled `security` or method would otherwise vanish.
fn note_unknown_keys(node: &Node, known: &str, owner: &str, notes: &mut Vec<String>) {
    for (key, _) in node.entries().iter().take(KEYS_MAX) {
        let name = key.as_str();
        if SKIPPED_EXTENSIONS.contains(&name) {
            note_once(notes, format!("skipped `{name}`, whose rules the routes do not have"));
        } else if !is_extension(key) && !known.split(' ').any(|known| known == name) {
            note_once(notes, format!("skipped `{}` in {owner}", excerpt(name)));
        }
    }
}

fn is_extension(key: &Node) -> bool {
    key.as_str().starts_with("x-")
}
