//! Recognizes other products' configuration files and says where their limits belong.
//!
//! Otherwise every key would be reported as unknown. No valid file matches: each of these would be
//! refused anyway.

use super::document::{self, Document, Kind, Node, Position};
use super::report::{Issue, Report, excerpt};

/// As [`document::parse`], but another product's file is refused in one line that says what it is.
///
/// # Errors
/// The text is invalid YAML, or is in another product's format.
pub(super) fn parse(source: &str, text: &str) -> Result<Document, Report> {
    let parsed = document::parse(source, text);
    let found = match &parsed {
        Ok(document) => detect_in_tree(&document.root),
        Err(_) => detect_in_text(text),
    };
    let Some(ForeignFile { position: Position { line, column }, description, help }) = found else {
        return parsed.map_err(|report| report.map(|issue| add_quoting_hint(issue, text)));
    };
    let issue = Issue::with_file(source, format!("this is {description}")).with_help(help);
    Err(Issue { line, column, ..issue }.into())
}

/// In `{ }` and `[ ]`, YAML takes the braces of an unquoted `${…}` for a mapping.
fn add_quoting_hint(issue: Issue, text: &str) -> Issue {
    let is_syntax = issue.help.is_none() && issue.message.starts_with("not valid YAML");
    let line = || text.lines().nth((issue.line as usize).saturating_sub(1));
    if is_syntax && line().is_some_and(|line| line.contains("${")) {
        return issue.with_help("inside `{ }` or `[ ]`, put a value with `${…}` in quotes");
    }
    issue
}

/// Another product's file.
struct ForeignFile {
    position: Position,
    description: String,
    help: &'static str,
}

impl ForeignFile {
    fn new(position: Position, description: impl Into<String>, help: &'static str) -> Self {
        Self { position, description: description.into(), help }
    }

    fn template(position: Position) -> Self {
        let help = "render it first, with `helm template` for a chart, and check what comes out";
        Self::new(position, "a template, as Helm's charts have them", help)
    }

    /// An object of Kubernetes, if its keys are there; `entry` finds a key's value.
    fn kubernetes<'a>(entry: impl Fn(&str) -> Option<(Position, &'a str)>) -> Option<Self> {
        entry("apiVersion")?;
        let (position, kind) = entry("kind")?;
        if kind == "Limitador" {
            let description = "a Kubernetes object with Limitador's limits";
            return Some(Self::new(position, description, LIMITADOR_HELP));
        }
        let Some((position, _)) = entry("data").filter(|_| kind == CONFIG_MAP) else {
            let description = format!("a Kubernetes object ({})", excerpt(kind));
            let help = "limits are in the `data` of a ConfigMap: save the text there as a file";
            return Some(Self::new(position, description, help));
        };
        let description = "a Kubernetes ConfigMap, with the limits inside `data`";
        let help = "save the text there as a file, or mount the ConfigMap as a folder of files";
        Some(Self::new(position, description, help))
    }
}

const CONFIG_MAP: &str = "ConfigMap";

/// How Limitador's limits map to ours.
const LIMITADOR_HELP: &str = "here, `domain` is the namespace, and each limit is the `rate_limit` of a \
                         descriptor: `max_value` is `requests_per_unit`, `seconds` its `unit`";

fn detect_in_tree(root: &Node) -> Option<ForeignFile> {
    if let Kind::Sequence(elements) = &root.kind {
        let first = elements.first()?;
        let keys = ["namespace", "max_value"];
        let is_limitador = keys.iter().all(|key| first.entry(key).is_some());
        let description = "a list of Limitador's limits";
        return is_limitador.then(|| ForeignFile::new(first.position, description, LIMITADOR_HELP));
    }
    let key = |name: &str| root.entry(name).map(|(position, _)| position);
    if let Some(position) = key("static_resources").or_else(|| key("dynamic_resources")) {
        let help = "it says which descriptors Envoy sends; the limits are in the files of the \
                    rate-limit service, which begin with `domain:`";
        return Some(ForeignFile::new(position, "Envoy's own configuration", help));
    }
    if let Some(position) = key("_format_version") {
        let help = "`tollgate keys import` takes the keys of its consumers; what its plugins limit is \
                    written as `limits` in tollgate.yaml";
        return Some(ForeignFile::new(position, "Kong's declarative configuration", help));
    }
    let entry = |name: &str| {
        root.entry(name).map(|(position, node)| (position, node.as_text().unwrap_or_default()))
    };
    ForeignFile::kubernetes(entry).or_else(|| placeholder(root).map(ForeignFile::template))
}

/// The place of a `{{ … }}`, which YAML takes for a mapping whose key is a mapping.
fn placeholder(node: &Node) -> Option<Position> {
    match &node.kind {
        Kind::Scalar(_) => None,
        Kind::Sequence(elements) => elements.iter().find_map(placeholder),
        Kind::Mapping(entries) => entries.iter().find_map(|(key, value)| match key.kind {
            Kind::Mapping(_) => Some(node.position),
            Kind::Scalar(_) | Kind::Sequence(_) => placeholder(value),
        }),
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
    object.or_else(|| {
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
    Position { line: u32::try_from(index + 1).unwrap_or(u32::MAX), column: 1 }
}

/// Whether a value, or the line, begins with `{{`: within other text it means itself.
fn has_placeholder(text: &str) -> bool {
    text.split_once("{{").is_some_and(|(before, _)| {
        let before = before.trim_end();
        before.is_empty() || before.ends_with([':', '-'])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(text: &str) -> String {
        parse("a.yaml", text).unwrap_err().issues()[0].to_string()
    }

    const CONFIG: &str = "\
apiVersion: v1
kind: ConfigMap
data:
  limits.yaml: |
    domain: d
";
    const SERVICE: &str = "apiVersion: v1\nkind: Service\nmetadata: {name: {{ .Values.name }}}\n";

    #[test]
    fn kubernetes_object_is_recognized_anywhere() {
        let expected = "this is a Kubernetes ConfigMap, with the limits inside `data`";
        let json = r#"{"apiVersion": "v1", "kind": "ConfigMap", "data": {"a.yaml": "domain: d"}}"#;
        for (text, line) in [
            (CONFIG.to_owned(), 3),
            (json.to_owned(), 1),
            (format!("{CONFIG}---\n{SERVICE}"), 3),
            (format!("---\n{SERVICE}---\n{CONFIG}"), 8),
        ] {
            let refused = refusal(&text);
            assert!(refused.starts_with(&format!("a.yaml:{line}:")), "{refused}");
            assert!(refused.contains(expected), "{refused}");
        }
        let refused = refusal("apiVersion: v1\nkind: Secret\n");
        assert!(refused.contains("this is a Kubernetes object (Secret)"), "{refused}");
    }

    #[test]
    fn other_products_files_are_recognized() {
        for (text, expected) in [
            ("domain: {{ .Values.domain }}\n", "a.yaml:1:9: this is a template"),
            ("a: 1\n{{- if .Values.more }}\nb: 2\n{{- end }}\n", "a.yaml:2:1: this is a template"),
            ("- namespace: n\n  max_value: 1\n  seconds: 60\n", "a.yaml:1:3: this is a list of"),
            ("admin: {}\nstatic_resources: {}\n", "a.yaml:2:1: this is Envoy's own configuration"),
            ("_format_version: '3.0'\nservices: []\n", "a.yaml:1:18: this is Kong's declarative"),
            (
                "apiVersion: limitador.kuadrant.io/v1alpha1\nkind: Limitador\nspec: {limits: []}\n",
                "a.yaml:2:7: this is a Kubernetes object with Limitador's limits",
            ),
        ] {
            let refused = refusal(text);
            assert!(refused.starts_with(expected), "{refused}");
            assert!(refused.contains("\n    help: "), "{refused}");
        }
    }

    #[test]
    fn own_files_keep_their_errors() {
        assert!(parse("a.yaml", "domain: d\nkind: x\n").is_ok());
        assert!(parse("a.yaml", "domain: 'x {{ y }}'\n").is_ok());
        let refused = refusal("domain: x {{y}}\ndescriptors: [\n");
        assert!(refused.contains("not valid YAML"), "{refused}");
    }
}
