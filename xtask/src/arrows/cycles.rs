//! Refuses import cycles between the top-level modules of a library.
//!
//! It follows `crate::` and `super::` paths, also through the re-exports of `lib.rs`. It ignores
//! test code and the arguments of macros.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context as _, Result};
use syn::visit::{self, Visit};
use syn::{Attribute, ItemMod, ItemUse, UseTree};

use crate::tidy::Finding;
use crate::workspace::{Package, Workspace};

/// Modules whose imports may close a cycle, by package. This list only shrinks.
const EXCEPTIONS: [(&str, &str); 5] = [
    // The dispatcher, whose methods are spread over one file a resource.
    ("tollgate-admin", "api"),
    // The public trait and the reservation that it returns name each other.
    ("tollgate-client", "decide"),
    // The ledger answers the admin API with views and metrics of itself.
    ("tollgate-cluster", "ledger"),
    // A node parses its children on first use.
    ("tollgate-json", "node"),
    // A key's specification is validated with the error type of `keys`.
    ("tollgate-registry", "key_spec"),
];

/// The top-level modules that each top-level module imports.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Reports the first cycle in the package's `src/lib.rs`, if it has that file.
pub(super) fn check(workspace: &Workspace, package: &Package) -> Result<Option<Finding>> {
    let src = package.manifest.with_file_name("src");
    let root = src.join("lib.rs");
    if !root.is_file() {
        return Ok(None);
    }
    let mut graph = graph(|file| fs::read_to_string(src.join(file)).ok())
        .with_context(|| workspace.relative(&src))?;
    graph.retain(|module, _| !EXCEPTIONS.contains(&(&package.name, module)));
    Ok(find_cycle(graph).map(|cycle| {
        let message =
            format!("modules import each other: {cycle}; move what they share below them");
        Finding::new(workspace.relative(&root), 1, message)
    }))
}

fn graph(read: impl Fn(&str) -> Option<String>) -> Result<Graph> {
    let mut imports = Imports { pending: vec![Vec::new()], ..Imports::default() };
    while let Some(module) = imports.pending.pop() {
        let stem = if module.is_empty() { "lib".to_owned() } else { module.join("/") };
        let text = read(&format!("{stem}.rs")).or_else(|| read(&format!("{stem}/mod.rs")));
        // Only tests and generated code are declared with `#[path]`.
        let Some(text) = text else { continue };
        imports.module = module;
        imports.visit_file(&syn::parse_file(&text).with_context(|| format!("module {stem}"))?);
    }
    let mut graph = Graph::new();
    for (from, name) in &imports.edges {
        let to = imports.reexports.get(name).unwrap_or(name);
        if from != to {
            graph.entry(from.clone()).or_default().insert(to.clone());
        }
    }
    Ok(graph)
}

fn find_cycle(mut graph: Graph) -> Option<String> {
    // Once all leaves are gone, every walk ends in a cycle.
    let next = |graph: &Graph, from: &String| {
        graph[from].iter().find(|to| graph.contains_key(*to)).cloned()
    };
    while let Some(leaf) = graph.keys().find(|module| next(&graph, module).is_none()).cloned() {
        graph.remove(&leaf);
    }
    let mut walk = vec![graph.keys().next()?.clone()];
    loop {
        let module = next(&graph, walk.last()?)?;
        let start = walk.iter().position(|earlier| *earlier == module);
        walk.push(module);
        if let Some(start) = start {
            return Some(walk[start..].join(" -> "));
        }
    }
}

#[derive(Default)]
struct Imports {
    /// The path of the module that is being visited.
    module: Vec<String>,
    /// Declared modules whose files have not been read.
    pending: Vec<Vec<String>>,
    /// A top-level module, and a name that it takes from the crate root.
    edges: BTreeSet<(String, String)>,
    /// The module behind each name that the crate root imports.
    reexports: BTreeMap<String, String>,
}

impl Imports {
    fn add_path(&mut self, path: &[String]) {
        let Some(from) = self.module.first() else { return };
        let supers = path.iter().take_while(|segment| *segment == "super").count();
        let name = match path {
            [first, name, ..] if first == "crate" => Some(name),
            _ => path.get(supers).filter(|_| supers == self.module.len()),
        };
        self.edges.extend(name.map(|name| (from.clone(), name.clone())));
    }

    fn add_use(&mut self, tree: &UseTree, prefix: &[String]) {
        let with = |segment: &syn::Ident| [prefix, &[segment.to_string()]].concat();
        let (path, name) = match tree {
            UseTree::Path(path) => return self.add_use(&path.tree, &with(&path.ident)),
            UseTree::Group(group) => {
                return group.items.iter().for_each(|item| self.add_use(item, prefix));
            }
            UseTree::Glob(_) => return self.add_path(prefix),
            UseTree::Name(leaf) => (with(&leaf.ident), &leaf.ident),
            UseTree::Rename(leaf) => (with(&leaf.ident), &leaf.rename),
        };
        self.add_path(&path);
        if self.module.is_empty() {
            let module = path.into_iter().find(|segment| segment != "self" && segment != "crate");
            self.reexports.extend(module.map(|module| (name.to_string(), module)));
        }
    }
}

impl Visit<'_> for Imports {
    fn visit_item_mod(&mut self, item: &ItemMod) {
        if is_for_tests(&item.attrs) {
            return;
        }
        self.module.push(item.ident.to_string());
        if item.content.is_none() {
            self.pending.push(self.module.clone());
        }
        visit::visit_item_mod(self, item);
        self.module.pop();
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        if !is_for_tests(&item.attrs) {
            self.add_use(&item.tree, &[]);
        }
    }

    fn visit_path(&mut self, path: &syn::Path) {
        let segments: Vec<_> =
            path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        self.add_path(&segments);
        visit::visit_path(self, path);
    }
}

/// Matches `cfg(test)` and the fixtures behind `cfg(any(test, …))`.
fn is_for_tests(attributes: &[Attribute]) -> bool {
    let lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    let mut conditions =
        lists.filter(|list| list.path.is_ident("cfg")).map(|list| list.tokens.to_string());
    conditions.any(|condition| condition.contains("test") && !condition.contains("not"))
}

#[cfg(test)]
mod tests {
    use super::{find_cycle, graph};

    /// The cycle of a crate in which `a` imports `b`, and `b::inner` has this text.
    fn cycle(inner: &str) -> Option<String> {
        let files = [
            ("lib.rs", "mod a; mod b; mod c; pub use self::a::{A, B as Renamed};"),
            ("a.rs", "use crate::{b::B, c};"),
            ("b/mod.rs", "mod inner;"),
            ("b/inner.rs", inner),
        ];
        let read = |path: &str| files.iter().find(|file| file.0 == path).map(|file| file.1.into());
        find_cycle(graph(read).unwrap())
    }

    #[test]
    fn every_import_form_closes_a_cycle() {
        for inner in [
            "use crate::a::A;",
            "use super::super::a::*;",
            "use crate::{c, Renamed};",
            "fn f() -> Vec<crate::A> {}",
        ] {
            assert_eq!(cycle(inner).as_deref(), Some("a -> b -> a"), "{inner}");
        }
    }

    #[test]
    fn tests_and_siblings_close_no_cycle() {
        for inner in ["use crate::c;", "use super::a;", "#[cfg(test)] mod t { use crate::a; }"] {
            assert_eq!(cycle(inner), None, "{inner}");
        }
    }
}
