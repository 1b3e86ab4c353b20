//! An OpenAPI document and the local files that its `$ref`s name. URLs are never fetched.

use std::collections::BTreeMap;
use std::io;
use std::path::{Component, Path, PathBuf};

use percent_encoding::percent_decode_str;
use tollgate_config::{Issue, excerpt};

use crate::File;
use crate::node::Node;
use crate::parse::{BYTES_MAX, parse};

/// References that lead to one object. A cycle exceeds this at once.
const REFERENCES_MAX: usize = 16;

/// Keys beside a `$ref`, and in what it names. No object that is read here has as many.
const KEYS_MAX: usize = 256;

/// Reads a file that a `$ref` names. It may stop after more than [`BYTES_MAX`] bytes.
pub type ReadFile<'a> = &'a dyn Fn(&Path) -> io::Result<Vec<u8>>;

pub(crate) struct Document<'a> {
    pub(crate) root: Node,
    files: BTreeMap<PathBuf, Result<Node, Issue>>,
    bytes: usize,
    read_file: ReadFile<'a>,
}

impl<'a> Document<'a> {
    pub(crate) fn new(file: File<'_>, read_file: ReadFile<'a>) -> Result<Self, Issue> {
        let mut document =
            Self { root: Node::default(), files: BTreeMap::new(), bytes: 0, read_file };
        document.root = document.parse(file)?;
        check_version(&document.root)?;
        document.files.insert(normalize(Path::new(file.name)), Ok(document.root.clone()));
        Ok(document)
    }

    pub(crate) fn title(&self) -> &str {
        self.root.get("info").and_then(|info| info.str_at("title")).unwrap_or_default()
    }

    /// The mapping that `node` is or refers to, with the keys beside each `$ref`.
    pub(crate) fn resolve(&mut self, node: &Node, what: &str) -> Result<Node, Issue> {
        let mut found = node.clone();
        for _ in 0..REFERENCES_MAX {
            let own = found.expect_map(what)?;
            let Some(reference) = found.get("$ref") else { return Ok(found) };
            let target = self.follow(reference)?;
            let entries = target.expect_map(what)?;
            if own.len() == 1 {
                found = target;
                continue;
            }
            if own.len() + entries.len() > KEYS_MAX {
                let message = format!("{what} with `$ref` has more than {KEYS_MAX} keys");
                return Err(reference.error(message, "remove the keys beside `$ref`"));
            }
            // The specification leaves this undefined, and either choice could drop security.
            let is_text = |key: &str| ["$ref", "summary", "description"].contains(&key);
            let mut keys = own.iter().map(|(key, _)| key).filter(|key| !is_text(key.as_str()));
            if let Some(key) = keys.find(|key| target.get(key.as_str()).is_some()) {
                let name = excerpt(key.as_str());
                let message = format!("`{name}` is set both here and in the target of `$ref`");
                return Err(key.error(message, "remove one of the two"));
            }
            let mut changes = vec![("$ref", target.get("$ref").cloned())];
            let others = entries.iter().filter(|(key, _)| key.as_str() != "$ref");
            changes.extend(others.map(|(key, value)| (key.as_str(), Some(value.clone()))));
            found = Node { value: found.with(&changes).value, ..target.clone() };
        }
        let message = format!("`$ref` forms a cycle, or a chain of {REFERENCES_MAX} references");
        Err(node.get("$ref").unwrap_or(node).error(message, "let it name the definition itself"))
    }

    fn follow(&mut self, reference: &Node) -> Result<Node, Issue> {
        let text = reference.expect_str("`$ref`")?;
        let (file, pointer) = text.split_once('#').unwrap_or((text, ""));
        let [file, pointer] = [file, pointer].map(|it| percent_decode_str(it).decode_utf8_lossy());
        if file.contains(':') || file.starts_with('/') {
            let message = format!("`$ref` names a URL or an absolute path: `{}`", excerpt(text));
            let help = "save the file beside the document and use a relative path, or bundle them";
            return Err(reference.error(message, help));
        }
        let own = Path::new(&*reference.source);
        let path = if file.is_empty() { own.to_owned() } else { own.with_file_name(&*file) };
        let root = self.load(&normalize(&path), reference)?;
        let mut steps = pointer.split('/');
        let start = (steps.next() == Some("")).then_some(&root);
        let found = steps.fold(start, |node, step| {
            let step = step.replace("~1", "/").replace("~0", "~");
            node?.get(&step).or_else(|| node?.items().get(step.parse::<usize>().ok()?))
        });
        found.cloned().ok_or_else(|| {
            let message = format!("the target of `$ref` does not exist: `{}`", excerpt(text));
            reference.error(message, "correct the reference, and check that the file is complete")
        })
    }

    fn load(&mut self, path: &Path, reference: &Node) -> Result<Node, Issue> {
        if let Some(loaded) = self.files.get(path) {
            return loaded.clone();
        }
        let name = path.display().to_string();
        let read = if self.bytes > BYTES_MAX { Ok(Vec::new()) } else { (self.read_file)(path) };
        let bytes = read.map_err(|error| {
            let help = "a `$ref` is relative to the file that contains it";
            reference.error(format!("cannot read `{}`: {error}", excerpt(&name)), help)
        })?;
        let loaded = self.parse(File { name: &name, bytes: &bytes });
        self.files.insert(path.to_owned(), loaded.clone());
        loaded
    }

    fn parse(&mut self, file: File<'_>) -> Result<Node, Issue> {
        self.bytes += file.bytes.len();
        if self.bytes > BYTES_MAX {
            let max = BYTES_MAX >> 20;
            let message = format!("the document is larger than the maximum of {max} MiB");
            let mut issue = Issue::with_file(file.name, message);
            issue.help = Some("split it, or remove its schemas, which are not imported".to_owned());
            return Err(issue);
        }
        parse(file)
    }
}

fn check_version(root: &Node) -> Result<(), Issue> {
    if let Some(version) = root.get("swagger").filter(|_| root.get("openapi").is_none()) {
        let help = "convert it to OpenAPI 3 first, such as with `swagger2openapi`";
        return Err(version.error("Swagger 2.0 is not supported", help));
    }
    let Some(version) = root.get("openapi") else {
        let message = "this file is not an OpenAPI document: it has no `openapi` key";
        return Err(root.error(message, "name the JSON or YAML file that describes your API"));
    };
    let mut parts = version.as_str().split('.');
    if !matches!((parts.next(), parts.next()), (Some("3"), Some("0" | "1"))) {
        let message = format!("OpenAPI version `{}` is not supported", excerpt(version.as_str()));
        return Err(version.error(message, "export the document as OpenAPI 3.0 or 3.1"));
    }
    root.expect_map("the document").map(drop)
}

/// Removes `.` and `..` as a URL's resolution does, so that a file has one name.
fn normalize(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if normal.file_name().is_some() => drop(normal.pop()),
            _ => normal.push(component),
        }
    }
    normal
}
