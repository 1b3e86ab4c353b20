//! Reads the operations of a document, each with the server and the security that apply to it.

use tollgate_config::{Issue, Issues, Report, excerpt};
use tollgate_core::plan::is_unprintable;

use crate::document::Document;
use crate::node::Node;
use crate::note_once;
use crate::options::{Options, Settings};
use crate::origin::Origin;
use crate::server::Server;
use crate::target::Target;

/// As many as a configuration may have routes.
const OPERATIONS_MAX: usize = 10_000;

/// Alternatives of one operation, and schemes of one alternative.
const SCHEMES_MAX: usize = 16;

/// Scopes of one operation. More do not fit into a policy.
const SCOPES_MAX: usize = 128;

/// Keys of a path item or an operation that are checked for spelling.
const KEYS_MAX: usize = 64;

const METHODS: [&str; 8] = ["get", "put", "post", "delete", "options", "head", "patch", "trace"];
const PATH_KEYS: &str = "summary description servers parameters";
const OPERATION_KEYS: &str = "tags summary description externalDocs operationId parameters \
                              requestBody responses callbacks deprecated security servers";
const ROOT_KEYS: &str = "openapi info jsonSchemaDialect servers paths components security tags \
                         externalDocs $schema";

pub(crate) struct Operation {
    /// Where messages point.
    pub(crate) node: Node,
    pub(crate) id: Option<String>,
    /// The path as the document writes it, for messages.
    pub(crate) shown_path: String,
    pub(crate) target: Target,
    pub(crate) origin: Option<Origin>,
    /// Alternatives, of which a request must meet one by meeting all its entries.
    pub(crate) security: Vec<Vec<SchemeUse>>,
}

/// A security scheme that an operation names.
#[derive(Clone)]
pub(crate) struct SchemeUse {
    pub(crate) name: Node,
    pub(crate) scopes: Vec<Node>,
}

struct Reader<'a, 'd> {
    document: &'a mut Document<'d>,
    options: &'a Options,
    notes: &'a mut Vec<String>,
    server: Server,
    security: Vec<Vec<SchemeUse>>,
    operations: Vec<Operation>,
}

pub(crate) fn read_all(
    document: &mut Document<'_>,
    settings: &Settings<'_>,
    notes: &mut Vec<String>,
) -> Result<Vec<Operation>, Report> {
    let (root, options) = (document.root.clone(), &settings.all);
    note_unknown_keys(&root, ROOT_KEYS, "the document", notes);
    let server = Server::read(&root, options, notes)?.unwrap_or_default();
    let security = root.get("security").map(read_security).transpose()?.unwrap_or_default();
    let paths = root.get("paths").map(|paths| document.resolve(paths, "`paths`")).transpose()?;
    let mut reader = Reader { document, options, notes, server, security, operations: Vec::new() };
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
        note_unknown_keys(&item, &format!("{PATH_KEYS} {}", METHODS.join(" ")), &shown, self.notes);
        self.note_unusual_path(template, &shown);
        let inherited = Server::read(&item, self.options, self.notes)?;
        let inherited = inherited.unwrap_or_else(|| self.server.clone());
        for method in METHODS {
            let Some(operation) = item.get(method) else { continue };
            let node = self.document.resolve(operation, "an operation")?;
            let server = Server::read(&node, self.options, self.notes)?;
            let Server { origin, path: base } = server.unwrap_or_else(|| inherited.clone());
            let base = self.options.base_path.as_ref().unwrap_or(&base);
            let target = Target::new(method, &format!("{base}{template}")).map_err(|reason| {
                path.error(format!("cannot match the path {shown}: {reason}"), "correct the path")
            })?;
            note_unknown_keys(&node, OPERATION_KEYS, &target.to_string(), self.notes);
            if method == "trace" {
                note_once(self.notes, "the edge rejects TRACE requests on every route".to_owned());
            }
            let id = node.get("operationId").filter(|id| !id.is_null());
            let id = id.map(|id| id.expect_str("`operationId`")).transpose()?;
            let id = id.filter(|id| !id.is_empty()).map(str::to_owned);
            let security = node.get("security").map(read_security).transpose()?;
            let security = security.unwrap_or_else(|| self.security.clone());
            let shown_path = shown.clone();
            self.operations.push(Operation { node, id, shown_path, target, origin, security });
        }
        Ok(())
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

/// An absent value is an error and never means "no security": the file may have been cut.
fn read_security(list: &Node) -> Result<Vec<Vec<SchemeUse>>, Issue> {
    let too_many = |what: &str, max: usize| {
        list.error(format!("`security` has more than {max} {what}"), "remove some")
    };
    let (mut alternatives, mut scope_count) = (Vec::new(), 0);
    for requirement in list.expect_list("`security`")? {
        let mut uses = Vec::new();
        for (name, scopes) in requirement.expect_map("an entry of `security`")? {
            let what = format!("the scopes of `{}`", excerpt(name.expect_str("a scheme's name")?));
            let scopes = scopes.expect_list(&what).map_err(|mut issue| {
                issue.help = Some("write `[]` if the scheme needs no scopes".to_owned());
                issue
            })?;
            scope_count += scopes.len();
            if scope_count > SCOPES_MAX {
                return Err(too_many("scopes", SCOPES_MAX));
            }
            if uses.len().max(alternatives.len()) >= SCHEMES_MAX {
                return Err(too_many("schemes", SCHEMES_MAX));
            }
            scopes.iter().try_for_each(check_scope)?;
            uses.push(SchemeUse { name: name.clone(), scopes: scopes.to_vec() });
        }
        if !uses.is_empty() || !alternatives.iter().any(Vec::is_empty) {
            alternatives.push(uses);
        }
    }
    Ok(alternatives)
}

fn check_scope(scope: &Node) -> Result<(), Issue> {
    /// Longer than the URLs that some issuers use as scopes.
    const BYTES_MAX: usize = 256;
    let text = scope.expect_str("a scope")?;
    if (1..=BYTES_MAX).contains(&text.len()) && !text.contains(is_unprintable) {
        return Ok(());
    }
    let help = format!("use 1 to {BYTES_MAX} bytes, without control characters");
    Err(scope.error(format!("invalid scope `{}`", excerpt(text)), help))
}

/// A misspelled `security` or method would otherwise vanish.
fn note_unknown_keys(node: &Node, known: &str, owner: &str, notes: &mut Vec<String>) {
    for (key, _) in node.entries().iter().take(KEYS_MAX) {
        let name = key.as_str();
        let is_operation = name == "x-amazon-apigateway-any-method";
        if is_operation || !is_extension(key) && !known.split(' ').any(|known| known == name) {
            note_once(notes, format!("skipped `{}` in {owner}", excerpt(name)));
        }
    }
}

fn is_extension(key: &Node) -> bool {
    key.as_str().starts_with("x-")
}
