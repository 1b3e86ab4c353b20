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

/// The versions of the specification that the import tells apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    Swagger,
    /// OpenAPI 3.0 and 3.1.
    Before3_2,
    From3_2,
}

pub(crate) struct Document<'a> {
    pub(crate) root: Node,
    pub(crate) version: Version,
    files: BTreeMap<PathBuf, Result<Node, Issue>>,
    bytes: usize,
    read_file: ReadFile<'a>,
}

impl<'a> Document<'a> {
    pub(crate) fn new(file: File<'_>, read_file: ReadFile<'a>) -> Result<Self, Issue> {
        check_size(file.bytes.len(), file)?;
        let root = parse(file)?;
        let version = read_version(&root)?;
        root.expect_map("the document")?;
        let files = [(normalize(Path::new(file.name)), Ok(root.clone()))].into();
        Ok(Self { root, version, files, bytes: file.bytes.len(), read_file })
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

    /// The security schemes that the document declares, by name.
    pub(crate) fn schemes(&mut self) -> Result<Node, Issue> {
        let keys: &[&str] = match self.version {
            Version::Swagger => &["securityDefinitions"],
            Version::Before3_2 | Version::From3_2 => &["components", "securitySchemes"],
        };
        let mut node = self.root.clone();
        for key in keys {
            let Some(inner) = node.get(key).filter(|it| !it.is_null()) else {
                return Ok(Node::default());
            };
            node = self.resolve(inner, &format!("`{key}`"))?;
        }
        Ok(node)
    }

    /// The name of the scheme that a security requirement means, and the scheme if the document
    /// does not declare it under that name. From OpenAPI 3.2, a requirement may have a URI.
    pub(crate) fn find_scheme(&mut self, name: &Node) -> Result<(Node, Option<Node>), Issue> {
        let as_written = Ok((name.clone(), None));
        if self.version != Version::From3_2 {
            return as_written;
        }
        let declared = self.schemes()?;
        if declared.get(name.as_str()).is_some() {
            return as_written;
        }
        // The caller reports an unknown scheme, unless `--provider` names it.
        let Ok(scheme) = self.follow(name) else { return as_written };
        if let Some((key, _)) = declared.entries().iter().find(|it| it.1.is_same_map(&scheme)) {
            return Ok((key.clone(), None));
        }
        // One URI names different schemes in different files, and one scheme has many URIs.
        let file = normalize(Path::new(&*scheme.source));
        let directory = normalize(&Path::new(&*self.root.source).with_file_name(""));
        let file = file.strip_prefix(directory).unwrap_or(&file).display();
        let pointer = name.as_str().split_once('#').map_or("", |(_, pointer)| pointer);
        let text = format!("{file}#{pointer}");
        let value = Node::text(text.trim_end_matches('#')).value;
        Ok((Node { value, ..name.clone() }, Some(scheme)))
    }

    /// The file that a reference names; `None` for one that would have to be fetched.
    fn locate(&self, uri: &str, from: &Path) -> Option<PathBuf> {
        if uri.is_empty() {
            return Some(from.to_owned());
        }
        let is_relative = !uri.contains(':') && !uri.starts_with('/');
        let root = Path::new(&*self.root.source);
        let own_uri = self.root.str_at("$self").unwrap_or_default();
        // `$self` gives the document a URI, and the files beside it the URIs beside that.
        let (own_directory, own_name) =
            own_uri.split_at(own_uri.rfind('/').map_or(0, |slash| slash + 1));
        let path = if is_relative {
            from.with_file_name(uri)
        } else if uri == own_uri {
            root.to_owned()
        } else {
            let below = uri.strip_prefix(own_directory)?;
            if own_directory.is_empty() || below.starts_with('/') {
                return None;
            }
            root.with_file_name(below)
        };
        let path = normalize(&path);
        let is_root = !own_name.is_empty() && path == normalize(&root.with_file_name(own_name));
        Some(if is_root { root.to_owned() } else { path })
    }

    fn follow(&mut self, reference: &Node) -> Result<Node, Issue> {
        let text = reference.expect_str("`$ref`")?;
        let (file, pointer) = text.split_once('#').unwrap_or((text, ""));
        let [file, pointer] = [file, pointer].map(|it| percent_decode_str(it).decode_utf8_lossy());
        let Some(path) = self.locate(&file, Path::new(&*reference.source)) else {
            let message = format!("`$ref` names a URL or an absolute path: `{}`", excerpt(text));
            let help = "save the file beside the document and use a relative path, or bundle them";
            return Err(reference.error(message, help));
        };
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
        self.bytes += bytes.len();
        let file = File { name: &name, bytes: &bytes };
        let loaded = check_size(self.bytes, file).and_then(|()| parse(file));
        self.files.insert(path.to_owned(), loaded.clone());
        loaded
    }
}

/// `bytes` counts all files so far.
fn check_size(bytes: usize, file: File<'_>) -> Result<(), Issue> {
    if bytes <= BYTES_MAX {
        return Ok(());
    }
    let message = format!("the document is larger than the maximum of {} MiB", BYTES_MAX >> 20);
    let mut issue = Issue::with_file(file.name, message);
    issue.help = Some("split it, or remove its schemas, which are not imported".to_owned());
    Err(issue)
}

fn read_version(root: &Node) -> Result<Version, Issue> {
    let Some(version) = root.get("openapi").or(root.get("swagger")) else {
        let message = "this file is not an OpenAPI document: it has no `openapi` or `swagger` key";
        return Err(root.error(message, "name the JSON or YAML file that describes your API"));
    };
    let numbers: Vec<_> = version.as_str().split('.').take(2).collect();
    match (root.get("openapi"), &*numbers) {
        (None, ["2", "0"] | ["2"]) => Ok(Version::Swagger),
        (Some(_), ["3", "0" | "1"]) => Ok(Version::Before3_2),
        (Some(_), ["3", "2"]) => Ok(Version::From3_2),
        _ => {
            let message = format!("the version `{}` is not supported", excerpt(version.as_str()));
            let help =
                "export the document with `swagger: \"2.0\"`, or with `openapi` from 3.0 to 3.2";
            Err(version.error(message, help))
        }
    }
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
