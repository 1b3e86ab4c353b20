//! Files of other products that are taken for ours: what they are, and where the limits are.
//!
//! Without it, every key of theirs would be an unknown one. Nothing that could be right is looked
//! for: each of these files would be refused anyway.

use super::document::{self, Document, Kind, Node, Place};
use super::report::{Issue, Report, excerpt};

/// As [`document::parse`], but another product's file is refused in one line that says what it is.
///
/// # Errors
/// As there, and for such a file.
pub(super) fn parse(source: &str, text: &str) -> Result<Document, Report> {
    let parsed = document::parse(source, text);
    let found = match &parsed {
        Ok(document) => of_tree(&document.root),
        Err(_) => of_text(text),
    };
    let Some(Foreign { place: Place { line, column }, what, help }) = found else {
        return parsed;
    };
    let issue = Issue::with_file(source, format!("this is {what}")).with_help(help);
    Err(Issue { line, column, ..issue }.into())
}

/// A file of somebody else's.
struct Foreign {
    place: Place,
    what: String,
    help: &'static str,
}

impl Foreign {
    fn new(place: Place, what: impl Into<String>, help: &'static str) -> Self {
        Self { place, what: what.into(), help }
    }

    fn template(place: Place) -> Self {
        let help = "render it first, with `helm template` for a chart, and check what comes out";
        Self::new(place, "a template, as Helm's charts have them", help)
    }

    /// An object of Kubernetes, if its keys are there; `entry` finds a key's value.
    fn kubernetes<'a>(entry: impl Fn(&str) -> Option<(Place, &'a str)>) -> Option<Self> {
        entry("apiVersion")?;
        let (place, kind) = entry("kind")?;
        if kind == "Limitador" {
            let what = "a Kubernetes object with Limitador's limits";
            return Some(Self::new(place, what, LIMITADOR));
        }
        let Some((place, _)) = entry("data").filter(|_| kind == CONFIG_MAP) else {
            let what = format!("a Kubernetes object ({})", excerpt(kind));
            let help = "limits are in the `data` of a ConfigMap: save the text there as a file";
            return Some(Self::new(place, what, help));
        };
        let what = "a Kubernetes ConfigMap, with the limits inside `data`";
        let help = "save the text there as a file, or mount the ConfigMap as a folder of files";
        Some(Self::new(place, what, help))
    }
}

const CONFIG_MAP: &str = "ConfigMap";

/// Where limits stand that are Limitador's.
const LIMITADOR: &str = "here, `domain` is the namespace, and each limit is the `rate_limit` of a \
                         descriptor: `max_value` is `requests_per_unit`, `seconds` its `unit`";

fn of_tree(root: &Node) -> Option<Foreign> {
    if let Kind::Sequence(elements) = &root.kind {
        let first = elements.first()?;
        let keys = ["namespace", "max_value"];
        let is_one = keys.iter().all(|key| first.entry(key).is_some());
        let what = "a list of Limitador's limits";
        return is_one.then(|| Foreign::new(first.place, what, LIMITADOR));
    }
    let key = |name: &str| root.entry(name).map(|(place, _)| place);
    if let Some(place) = key("static_resources").or_else(|| key("dynamic_resources")) {
        let help = "it says which descriptors Envoy sends; the limits are in the files of the \
                    rate-limit service, which begin with `domain:`";
        return Some(Foreign::new(place, "Envoy's own configuration", help));
    }
    if let Some(place) = key("_format_version") {
        let help = "`tollgate keys import` takes the keys of its consumers; what its plugins limit is \
                    written as `limits` in tollgate.yaml";
        return Some(Foreign::new(place, "Kong's declarative configuration", help));
    }
    let entry = |name: &str| {
        root.entry(name).map(|(place, node)| (place, node.as_text().unwrap_or_default()))
    };
    Foreign::kubernetes(entry).or_else(|| placeholder(root).map(Foreign::template))
}

/// The place of a `{{ … }}`, which YAML takes for a mapping whose key is a mapping.
fn placeholder(node: &Node) -> Option<Place> {
    match &node.kind {
        Kind::Scalar(_) => None,
        Kind::Sequence(elements) => elements.iter().find_map(placeholder),
        Kind::Mapping(entries) => entries.iter().find_map(|(key, value)| match key.kind {
            Kind::Mapping(_) => Some(node.place),
            Kind::Scalar(_) | Kind::Sequence(_) => placeholder(value),
        }),
    }
}

/// The same of what has no tree: several documents, or a template.
fn of_text(text: &str) -> Option<Foreign> {
    let lines: Vec<&str> = text.trim_start_matches('\u{feff}').lines().collect();
    let mut next = 0;
    let objects = lines.split_inclusive(|text| text.starts_with("---")).filter_map(|document| {
        let first = next;
        next += document.len();
        Foreign::kubernetes(|key| {
            let mut lines = document.iter().enumerate();
            lines.find_map(|(index, text)| Some((line(first + index), value(text, key)?)))
        })
    });
    // That which has the limits tells more than its neighbours.
    let object = objects.min_by_key(|object| !object.what.contains(CONFIG_MAP));
    object.or_else(|| {
        let index = lines.iter().position(|text| has_placeholder(text))?;
        Some(Foreign::template(line(index)))
    })
}

/// What stands behind a key that begins its line.
fn value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let value = text.strip_prefix(key)?.strip_prefix(':')?;
    Some(value.trim().trim_matches(['"', '\'']))
}

/// The beginning of the line with this index.
fn line(index: usize) -> Place {
    Place { line: u32::try_from(index + 1).unwrap_or(u32::MAX), column: 1 }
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
    fn an_object_of_kubernetes_is_named_wherever_it_stands() {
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
    fn files_of_other_products_are_told_apart() {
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
    fn what_is_ours_keeps_its_own_errors() {
        assert!(parse("a.yaml", "domain: d\nkind: x\n").is_ok());
        assert!(parse("a.yaml", "domain: 'x {{ y }}'\n").is_ok());
        let refused = refusal("domain: x {{y}}\ndescriptors: [\n");
        assert!(refused.contains("not valid YAML"), "{refused}");
    }
}
