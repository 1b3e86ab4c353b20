//! Appends the sections of included files to those of the main file.
//!
//! A name belongs to one file: nothing overrides or extends another file's entry. Duplicates within
//! a file are left to the parser and to validation.

use std::collections::BTreeMap;
use std::mem::discriminant;

use super::KEY;
use crate::document::{
    Document, FILE_BYTES_MAX, IncludedFile, KeyPath, Kind, NODES_MAX, Node, Position,
    TEXT_BYTES_MAX,
};
use crate::empty_file::EmptyFile;
use crate::foreign_formats;
use crate::report::{Issue, Issues, excerpt};
use crate::spelling::EXTENSION_PREFIX;
use crate::suggest::did_you_mean;

const ROUTES: &str = "routes";

/// The sections that an included file may have, and what messages call their names.
const SECTIONS: [(&str, &str); 3] =
    [(ROUTES, "route ID"), ("limits", "limit"), ("upstreams", "upstream")];

const ONLY_SECTIONS: &str = "an included file can have only `routes`, `limits` and `upstreams`";

/// Adds files to a document.
pub(super) struct Merger<'a> {
    pub(super) document: &'a mut Document,
    /// Where each name is first defined, by its noun.
    names: BTreeMap<(&'static str, String), Position>,
    /// The size of all files.
    bytes: usize,
}

impl<'a> Merger<'a> {
    pub(super) fn new(document: &'a mut Document) -> Self {
        let mut names = BTreeMap::new();
        for (section, noun) in SECTIONS {
            let Some((_, node)) = document.root.entry(section) else { continue };
            for (_, name, position) in defined_names(node) {
                names.entry((noun, name.to_owned())).or_insert(position);
            }
        }
        let bytes = document.text.as_str().map_or(0, str::len);
        Self { document, names, bytes }
    }

    /// Whether the files together exceed the bounds of one file, which has been reported.
    pub(super) fn is_full(&self) -> bool {
        self.bytes > FILE_BYTES_MAX
            || self.document.nodes > NODES_MAX
            || self.document.text_bytes > TEXT_BYTES_MAX
    }

    /// Adds the sections of the file `source`.
    pub(super) fn add(&mut self, source: &str, text: &str, errors: &mut Issues) {
        self.bytes += text.len();
        let parsed = foreign_formats::parse(source, text);
        if let Ok(file) = &parsed {
            self.document.nodes += file.nodes;
            self.document.text_bytes += file.text_bytes;
        }
        if self.is_full() {
            return errors.push(self.too_large(source));
        }
        let Document { source, text, mut root, .. } = match parsed {
            Ok(file) => file,
            Err(report) => return errors.extend(report),
        };
        let routes_before = match self.document.root.entry(ROUTES).map(|(_, it)| &it.kind) {
            Some(Kind::Sequence(routes)) => routes.len(),
            _ => 0,
        };
        // Without its routes, their requests would go to wider ones.
        if root.is_null() {
            return errors.push(EmptyFile::Config(source.to_string()).issue());
        }
        self.document.included.push(IncludedFile { source, text, routes_before });
        set_file(&mut root, u32::try_from(self.document.included.len()).unwrap_or(u32::MAX));
        match root.kind {
            Kind::Mapping(sections) => {
                for (key, value) in sections {
                    self.add_section(key, value, errors);
                }
            }
            _ => {
                let message = format!("expected a mapping, found {}", root.describe());
                let issue = self.document.issue_at(root.position, &KeyPath::Root, message);
                errors.push(issue.with_help("put a list of routes under the key `routes`"));
            }
        }
    }

    fn too_large(&self, source: &str) -> Issue {
        let bound = if self.bytes > FILE_BYTES_MAX {
            format!("{} MiB", FILE_BYTES_MAX >> 20)
        } else {
            format!("{NODES_MAX} values or {} MiB with YAML aliases expanded", TEXT_BYTES_MAX >> 20)
        };
        Issue::with_file(source, format!("with this file, the configuration exceeds {bound}"))
    }

    fn add_section(&mut self, key: Node, value: Node, errors: &mut Issues) {
        let name = key.as_text().unwrap_or_default();
        let Some((section, noun)) = SECTIONS.into_iter().find(|(section, _)| *section == name)
        else {
            if !name.starts_with(EXTENSION_PREFIX) {
                errors.push_with(|| self.misplaced(name, key.position));
            }
            return;
        };
        let (expected, form, empty) = match section {
            ROUTES => (Kind::Sequence(Vec::new()), "a list", "[]"),
            _ => (Kind::Mapping(Vec::new()), "a mapping", "{}"),
        };
        if value.is_null() {
            let message = format!("`{section}` has no value");
            let issue = self.document.issue_at(key.position, &KeyPath::Root.key(section), message);
            let help =
                format!("check that the file is complete; for none, write `{section}: {empty}`");
            return errors.push(issue.with_help(help));
        }
        if discriminant(&value.kind) != discriminant(&expected) {
            let message = format!("`{section}` must be {form}, found {}", value.describe());
            let position = value.position_under(&key);
            let issue = self.document.issue_at(position, &KeyPath::Root.key(section), message);
            return errors.push(issue);
        }
        self.refuse_duplicates(section, noun, &value, errors);
        let Kind::Mapping(sections) = &mut self.document.root.kind else { return };
        sections.retain(|(key, own)| key.as_text() != Some(section) || !own.is_null());
        let Some((_, own)) = sections.iter_mut().find(|(key, _)| key.as_text() == Some(section))
        else {
            return sections.push((key, value));
        };
        match (&mut own.kind, value.kind) {
            (Kind::Sequence(own), Kind::Sequence(more)) => own.extend(more),
            (Kind::Mapping(own), Kind::Mapping(more)) => own.extend(more),
            // Decoding reports the main file's section.
            _ => {}
        }
    }

    fn misplaced(&self, name: &str, position: Position) -> Issue {
        let main = &self.document.source;
        let message = format!("`{}` is not allowed here: {ONLY_SECTIONS}", excerpt(name));
        let help = match name {
            KEY => format!("list all files under `{KEY}` in {main}"),
            _ => did_you_mean(name, SECTIONS.map(|(section, _)| section)).unwrap_or_else(|| {
                format!("move this setting to {main}, or leave this file out of `{KEY}`")
            }),
        };
        self.document.issue_at(position, &KeyPath::Root.key(name), message).with_help(help)
    }

    /// Reports each name in `node` that another file has.
    fn refuse_duplicates(
        &mut self,
        section: &str,
        noun: &'static str,
        node: &Node,
        errors: &mut Issues,
    ) {
        let path = KeyPath::Root.key(section);
        for (index, name, position) in defined_names(node) {
            let first = *self.names.entry((noun, name.to_owned())).or_insert(position);
            if first.file == position.file {
                continue;
            }
            errors.push_with(|| {
                let (name_shown, first) = (excerpt(name), self.document.place(first));
                let message = format!("duplicate {noun} `{name_shown}`, first defined at {first}");
                let route = path.index(index);
                let path = if section == ROUTES { route.key("id") } else { path.key(name) };
                let issue = self.document.issue_at(position, &path, message);
                issue.with_help("rename or remove one of the two")
            });
        }
    }
}

/// Whether a file has only the keys that an included file may have.
pub(crate) fn is_includable(document: &Document) -> bool {
    let Kind::Mapping(sections) = &document.root.kind else { return false };
    sections.iter().all(|(key, _)| {
        let name = key.as_text().unwrap_or_default();
        name.starts_with(EXTENSION_PREFIX) || SECTIONS.iter().any(|(section, _)| *section == name)
    })
}

/// The keys of a mapping or the IDs in a list, each with its index and position.
fn defined_names(section: &Node) -> Vec<(usize, &str, Position)> {
    let nodes: Vec<_> = match &section.kind {
        Kind::Mapping(entries) => entries.iter().map(|(key, _)| Some(key)).collect(),
        Kind::Sequence(routes) => {
            routes.iter().map(|it| Some(it.non_null_entry("id")?.1)).collect()
        }
        Kind::Scalar(_) => Vec::new(),
    };
    let nodes = nodes.into_iter().enumerate();
    nodes.filter_map(|(index, node)| Some((index, node?.as_text()?, node?.position))).collect()
}

fn set_file(node: &mut Node, file: u32) {
    node.position.file = file;
    match &mut node.kind {
        Kind::Scalar(_) => {}
        Kind::Sequence(elements) => {
            for element in elements {
                set_file(element, file);
            }
        }
        Kind::Mapping(entries) => {
            for (key, value) in entries {
                set_file(key, file);
                set_file(value, file);
            }
        }
    }
}
