//! Recognizes other products' configuration files and says how to convert them.
//!
//! Otherwise every key would be reported as unknown. No valid file matches: each of these would be
//! refused anyway.

mod gateways;

use super::document::{self, Document, Kind, Node, Position};
use super::report::{Issue, Report, excerpt};
use super::spelling::EXTENSION_PREFIX;

/// As [`document::parse`], but another product's file is refused in one line that says what it is.
///
/// # Errors
/// The text is invalid YAML, or is in another product's format.
pub(super) fn parse(source: &str, text: &str) -> Result<Document, Report> {
    let parsed = document::parse(source, text);
    let found = match &parsed {
        Ok(document) if is_plain_text(&document.root) => {
            gateways::detect_in_text(text).or_else(|| ForeignFile::plain_text(&document.root))
        }
        Ok(document) => detect_in_tree(&document.root),
        Err(_) => gateways::detect_in_text(text).or_else(|| detect_in_text(text)),
    };
    let Some(ForeignFile { position: Position { line, column, .. }, description, help }) = found
    else {
        return parsed.map_err(|report| report.map(|issue| add_syntax_hint(issue, text)));
    };
    // The issue has no source text: where another format keeps its secrets is unknown.
    let message = format!("this file is {description}, not a Tollgate configuration");
    let issue = Issue::with_file(source, message).with_help(help);
    Err(Issue { line, column, ..issue }.into())
}

/// Adds the usual causes to a syntax error.
fn add_syntax_hint(issue: Issue, text: &str) -> Issue {
    if issue.help.is_some() || !issue.message.starts_with(document::SYNTAX_ERROR) {
        return issue;
    }
    let line = text.lines().nth((issue.line as usize).saturating_sub(1)).unwrap_or_default();
    // In `{ }` and `[ ]`, YAML takes the braces of an unquoted `${…}` for a mapping.
    issue.with_help(if line.contains("${") {
        "inside `{ }` or `[ ]`, put a value with `${…}` in quotes"
    } else if [": *", "- *", "[*", ", *"].iter().any(|start| line.contains(start)) {
        "define the anchor (`&NAME`) above its use; put any other value that starts with `*` in \
         quotes"
    } else if line.contains("]:") {
        "put an IPv6 address in quotes, such as `\"[::]:8000\"`"
    } else {
        "check the indentation, colons, quotes and brackets on this line and above it"
    })
}

/// Whether the file is YAML only by accident: one scalar, or a first key with nginx's punctuation.
fn is_plain_text(root: &Node) -> bool {
    match &root.kind {
        Kind::Scalar(_) => !root.is_null(),
        Kind::Sequence(_) => false,
        Kind::Mapping(entries) => entries.first().is_some_and(|(key, _)| {
            !is_extension(key) && key.as_text().is_some_and(|key| key.contains(['{', ';']))
        }),
    }
}

fn is_extension(key: &Node) -> bool {
    key.as_text().is_some_and(|key| key.starts_with(EXTENSION_PREFIX))
}

/// Another product's file.
struct ForeignFile {
    position: Position,
    description: String,
    help: String,
}

impl ForeignFile {
    fn new(position: Position, description: impl Into<String>, help: &str) -> Self {
        Self { position, description: description.into(), help: help.to_owned() }
    }

    /// A file of one scalar, which is not quoted because it may be a token or a private key.
    fn plain_text(root: &Node) -> Option<Self> {
        let is_pem = root.as_text()?.contains("-----BEGIN");
        let description = if is_pem { "a PEM key or certificate" } else { "plain text" };
        let help = "expected YAML with `key: value` lines; `tollgate init` creates an example";
        Some(Self::new(root.position, description, help))
    }

    fn template(position: Position) -> Self {
        let help = "render the template first, such as with `helm template`, and check the output";
        Self::new(position, "a template with `{{ … }}` placeholders", help)
    }

    /// An API's description, if `entry` finds the key of its version.
    fn openapi(entry: impl Fn(&str) -> Option<Position>) -> Option<Self> {
        let help =
            "convert it to routes with `tollgate import openapi FILE --into routes/api.yaml`";
        if let Some(position) = entry("openapi") {
            return Some(Self::new(position, "an OpenAPI document", help));
        }
        Some(Self::new(entry("swagger")?, "a Swagger 2.0 document", help))
    }

    /// An object of Kubernetes, if its keys are there; `entry` finds a key's value.
    fn kubernetes<'a>(entry: impl Fn(&str) -> Option<(Position, &'a str)>) -> Option<Self> {
        entry("apiVersion")?;
        let (position, kind) = entry("kind")?;
        if kind == "Limitador" {
            let description = "a Kubernetes object for Limitador";
            return Some(Self::new(position, description, LIMITADOR_HELP));
        }
        let Some((position, _)) = entry("data").filter(|_| kind == CONFIG_MAP) else {
            let description = format!("a Kubernetes object of kind `{}`", excerpt(kind));
            let help = "if the configuration is in a ConfigMap, save its `data` entry as a file";
            return Some(Self::new(position, description, help));
        };
        let description = "a Kubernetes ConfigMap";
        let help = "save each entry of `data` as a file, or mount the ConfigMap as a directory";
        Some(Self::new(position, description, help))
    }
}

const CONFIG_MAP: &str = "ConfigMap";

/// How Limitador's limits map to ours.
const LIMITADOR_HELP: &str = "convert each Limitador limit to a descriptor in a rate-limit file: \
                              `namespace` becomes `domain`, `max_value` becomes \
                              `requests_per_unit`, and `seconds` becomes `unit`";

fn detect_in_tree(root: &Node) -> Option<ForeignFile> {
    if let Kind::Sequence(elements) = &root.kind {
        let first = elements.first()?;
        let keys = ["namespace", "max_value"];
        let is_limitador = keys.iter().all(|key| first.entry(key).is_some());
        let description = "a list of Limitador limits";
        return is_limitador.then(|| ForeignFile::new(first.position, description, LIMITADOR_HELP));
    }

    let entry = |name: &str| {
        root.entry(name).map(|(position, node)| (position, node.as_text().unwrap_or_default()))
    };
    let version = |name: &str| Some(entry("info").or(entry("paths")).and(entry(name))?.0);
    let found = ForeignFile::kubernetes(entry).or_else(|| ForeignFile::openapi(version));
    found.or_else(|| gateways::detect_in_tree(root)).or_else(|| {
        let Kind::Mapping(entries) = &root.kind else { return None };
        let mut read = entries.iter().filter(|(key, _)| !is_extension(key));
        read.find_map(|(key, value)| entry_placeholder(root, key, value)).map(ForeignFile::template)
    })
}

/// The place of a `{{ … }}`, which YAML takes for a mapping whose key is a mapping.
fn placeholder(node: &Node) -> Option<Position> {
    match &node.kind {
        Kind::Scalar(_) => None,
        Kind::Sequence(elements) => elements.iter().find_map(placeholder),
        Kind::Mapping(entries) => {
            entries.iter().find_map(|(key, value)| entry_placeholder(node, key, value))
        }
    }
}

fn entry_placeholder(mapping: &Node, key: &Node, value: &Node) -> Option<Position> {
    match key.kind {
        Kind::Mapping(_) => Some(mapping.position),
        Kind::Scalar(_) | Kind::Sequence(_) => placeholder(value),
    }
}

/// Detection for text that does not parse: several documents, or a template.
fn detect_in_text(text: &str) -> Option<ForeignFile> {
    let lines: Vec<&str> = text.trim_start_matches('\u{feff}').lines().collect();
    let mut next = 0;
    let objects = lines.split_inclusive(|text| text.starts_with("---")).filter_map(|document| {
        let first = next;
        next += document.len();
        ForeignFile::kubernetes(|key| {
            let mut lines = document.iter().enumerate();
            lines.find_map(|(index, text)| Some((line(first + index), value(text, key)?)))
        })
    });
    // Prefer the object that holds the limits.
    let object = objects.min_by_key(|object| !object.description.contains(CONFIG_MAP));
    // Its examples may have what no configuration may, such as a repeated key.
    let version = |key: &str| {
        let is_version = |text: &&str| {
            let in_json =
                || value(text.trim_start_matches(['{', ' ', '\t']), &format!("\"{key}\""));
            value(text, key).or_else(in_json).is_some_and(|it| it.starts_with(['2', '3']))
        };
        lines.iter().position(is_version).map(line)
    };
    object.or_else(|| ForeignFile::openapi(version)).or_else(|| {
        let index = lines.iter().position(|text| has_placeholder(text))?;
        Some(ForeignFile::template(line(index)))
    })
}

/// The value of a key at the start of a line.
fn value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let value = text.strip_prefix(key)?.strip_prefix(':')?;
    Some(value.trim().trim_matches(['"', '\'']))
}

/// The beginning of the line with this index.
fn line(index: usize) -> Position {
    Position::new(u32::try_from(index + 1).unwrap_or(u32::MAX), 1)
}

/// Whether a value, or the line, begins with `{{`: within other text it means itself.
fn has_placeholder(text: &str) -> bool {
    text.split_once("{{").is_some_and(|(before, _)| {
        let before = before.trim_end();
        before.is_empty() || before.ends_with([':', '-'])
    })
}

#[cfg(test)]
mod tests;
