//! Generates `docs/reference/configuration.md`, and the comments of `config.example.yaml` beside
//! it, from the schema.
//!
//! A key's doc comment in `raw/` has a summary, then `Default: X.` or `Required.`, then
//! `Range: Y.` Further paragraphs become notes under the table.

use serde_json::Value;
use tollgate_testing::generated::assert_current;
use tollgate_testing::markdown::Page;

use super::section;
use super::tests::{EXAMPLE, schema_value};

const INTRODUCTION: &str = "\
These are the keys of `tollgate.yaml`. An unknown key is an error, and `tollgate check FILE` \
reports each error with its line and column. [config.example.yaml](config.example.yaml) shows them \
in context, and editors complete them from [tollgate.schema.json](tollgate.schema.json).

In headings, `NAME` is a name that you choose, and `[]` is an element of a list. Top-level keys \
that start with `x-` are ignored, so they can hold YAML anchors. `cluster.max_feature_level` may \
also be written `feature_level_max`.

| value | forms |
|---|---|
| duration | whole numbers with `d`, `h`, `m` or `min`, `s` and `ms`, such as `1m30s` |
| rate | `10/s`, `10r/s`, `600/min`, `1000/hour`, `100/15s` |
| size | bytes, or a whole number with `KiB`, `MiB`, `GiB` (powers of 1024) or `KB`, `MB`, `GB` \
(powers of 1000) |
| address to listen on | `127.0.0.1:8000`, `localhost:8000`, or `\":8000\"` for all interfaces |
| list | `[a, b]`; one string without spaces or commas needs no brackets |
| file path | absolute, or relative to the directory of the configuration file |";

const EXAMPLE_HEADER: &str = "\
# A complete tollgate.yaml. Limits, providers, requirements, tiers, routes, upstreams and rollouts
# are examples; all other values are the defaults. configuration.md has the details.
# `cargo xtask codegen` generates the comments.
#
# yaml-language-server: $schema=tollgate.schema.json
";

const COLUMNS: usize = 100;

/// The parts of a key's doc comment.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Description<'a> {
    summary: &'a str,
    pub(super) default: &'a str,
    range: &'a str,
    notes: &'a str,
}

impl<'a> Description<'a> {
    pub(super) fn of(schema: &'a Value) -> Self {
        let text = schema["description"].as_str().unwrap_or_default();
        let (first, notes) = text.split_once("\n\n").unwrap_or((text, ""));
        let (first, range) = first.rsplit_once(" Range: ").unwrap_or((first, ""));
        let (summary, default) = match first.strip_suffix(" Required.") {
            Some(summary) => (summary, "required"),
            None => first.rsplit_once(" Default: ").unwrap_or((first, "")),
        };
        let [default, range] = [default, range].map(|value| value.trim_end_matches('.'));
        Self { summary, default, range, notes }
    }
}

pub(super) fn keys(schema: &Value) -> impl Iterator<Item = (&String, &Value)> {
    schema["properties"].as_object().into_iter().flatten()
}

/// An enum's values that have descriptions, as a list.
fn values(schema: &Value) -> String {
    let variants = schema["oneOf"].as_array().or(schema["items"]["oneOf"].as_array());
    let line = |variant: &Value| {
        let (name, text) = (variant["const"].as_str()?, variant["description"].as_str()?);
        Some(format!("- `{name}`: {}\n", text.replace("\n\n", " ")))
    };
    variants.into_iter().flatten().filter_map(line).collect()
}

fn link(text: &str, path: &str) -> String {
    format!("[`{text}`](#{})", path.replace(['.', '[', ']'], "").to_lowercase())
}

fn nested_path(parent: &str, key: &str, suffix: &str) -> String {
    format!("{parent}.{key}{suffix}").trim_start_matches('.').to_owned()
}

/// Every mapping below `schema`, with its path.
pub(super) fn sections<'a>(path: &str, schema: &'a Value) -> Vec<(String, &'a Value)> {
    let mut found = Vec::new();
    for (key, schema) in keys(schema) {
        if let Some((nested, suffix)) = section(schema) {
            let path = nested_path(path, key, suffix);
            found.extend(sections(&path, nested));
            found.push((path, nested));
        }
    }
    found
}

/// Describes each distinct mapping once, under its shortest path.
struct Reference<'a> {
    page: Page,
    sections: Vec<(String, &'a Value)>,
}

impl Reference<'_> {
    /// The paths of all mappings with the same keys, the shortest first.
    fn paths(&self, mapping: &Value) -> Vec<String> {
        let same =
            self.sections.iter().filter(|(_, one)| one["properties"] == mapping["properties"]);
        let mut paths: Vec<_> = same.map(|(path, _)| path.clone()).collect();
        paths.sort_by_key(String::len);
        paths
    }

    fn write(&mut self, path: &str, schema: &Value) {
        let (mut rows, mut notes, mut children) = (Vec::new(), Vec::new(), Vec::new());
        for (key, schema) in keys(schema) {
            let description = Description::of(schema);
            let mut name = format!("`{key}`");
            let mut note = [description.notes, &values(schema)].join("\n\n").trim().to_owned();
            if let Some((nested, suffix)) = section(schema) {
                let paths = self.paths(nested);
                name = link(key, &paths[0]);
                if paths[0] == nested_path(path, key, suffix) {
                    children.push((paths, std::mem::take(&mut note), nested));
                }
            } else {
                assert!(!description.default.is_empty(), "{path}.{key} names no default");
            }
            let Description { summary, default, range, .. } = description;
            rows.push([name, default.into(), range.into(), summary.into()]);
            let separator = if note.starts_with("- ") { "\n\n" } else { " " };
            notes.extend((!note.is_empty()).then(|| format!("**`{key}`**:{separator}{note}")));
        }
        self.page.table(["key", "default", "range", "meaning"], rows);
        for note in notes {
            self.page.block(&note);
        }
        for (paths, note, nested) in children {
            let level = if path.is_empty() { "##" } else { "###" };
            self.page.block(&format!("{level} `{}`", paths[0]));
            self.page.block(&note);
            if paths.len() > 1 {
                self.page
                    .block(&format!("These keys also apply to `{}`.", paths[1..].join("`, `")));
            }
            self.write(&paths[0], nested);
        }
    }
}

fn comment(indent: usize, text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < COLUMNS => line.extend([" ", word]),
            _ => lines.push(format!("{:indent$}# {word}", "")),
        }
    }
    lines.into_iter().flat_map(|line| [line, "\n".to_owned()]).collect()
}

/// Replaces the comments of a block-style document by each key's description, at its first use.
fn annotate(example: &str, schema: &Value) -> String {
    let (mut text, mut described) = (EXAMPLE_HEADER.to_owned(), Vec::new());
    let mut parents: Vec<(usize, &Value)> = Vec::new();
    let is_value = |line: &&str| !line.is_empty() && !line.trim_start().starts_with('#');
    for line in example.lines().filter(is_value) {
        let entry = line.trim_start_matches([' ', '-']);
        let column = line.len() - entry.len();
        parents.retain(|(parent, _)| *parent < column);
        let parent = parents.last().map_or(schema, |(_, parent)| parent);
        let parent = parent.get("items").unwrap_or(parent);
        let key = entry.split_once(':').map_or(entry, |(key, _)| key);
        let known = parent["properties"].get(key);
        parents.push((column, known.unwrap_or(&parent["additionalProperties"])));
        text.push_str(if column == 0 { "\n" } else { "" });
        if let Some(known) = known.filter(|known| !described.contains(&(key, *known))) {
            described.push((key, known));
            let description = known["description"].as_str().unwrap_or_default();
            let indent = line.len() - line.trim_start().len();
            text.push_str(&comment(indent, description.lines().next().unwrap_or_default()));
        }
        text.extend([line, "\n"]);
    }
    text
}

#[test]
fn generated_file_is_current() {
    let schema = schema_value();
    let page = Page::new("Configuration", "the doc comments in `server/config/src/raw/`");
    let mut reference = Reference { page, sections: sections("", &schema) };
    reference.page.block(INTRODUCTION);
    reference.write("", &schema);
    assert_current("docs/reference/configuration.md", reference.page.text());
    assert_current("docs/reference/config.example.yaml", &annotate(EXAMPLE, &schema));
}

#[test]
fn description_splits_into_its_parts() {
    let schema = serde_json::json!({"description": "A. B. Default: 1.5. Range: 1 to 2.\n\nC."});
    let parts = Description { summary: "A. B.", default: "1.5", range: "1 to 2", notes: "C." };
    assert_eq!(Description::of(&schema), parts);
}

/// The columns come from doc comments, so compare them with the values that the loader uses.
#[test]
fn documented_ranges_match_the_schema() {
    fn check(path: &str, schema: &Value, wrong: &mut Vec<String>) {
        let range = Description::of(schema).range;
        let number = |text: &str| text.replace([',', '`'], "");
        let (minimum, maximum) = (&schema["minimum"], &schema["maximum"]);
        let actual = format!("{minimum} to {maximum}");
        if schema["type"] == "integer" && maximum.is_u64() && !number(range).starts_with(&actual) {
            wrong.push(format!("{path}: the range is {actual}, not {range}"));
        }
        for (key, schema) in section(schema).into_iter().flat_map(|(nested, _)| keys(nested)) {
            check(&format!("{path}.{key}"), schema, wrong);
        }
    }
    let mut wrong = Vec::new();
    check("", &schema_value(), &mut wrong);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
