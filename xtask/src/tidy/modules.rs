//! Rejects Rust files that no target compiles.
//!
//! Starts at each target's root file and follows `mod x;`, `#[path]` and `include!`. Also records
//! which files are compiled only for tests.

use std::collections::BTreeMap;

use anyhow::Result;

use super::Finding;
use super::code::{Code, Module};
use super::tree::Tree;
use crate::workspace::Workspace;

/// The files that some target compiles.
#[derive(Default)]
pub(crate) struct Reachable {
    /// By path; `true` if only test builds reach it.
    files: BTreeMap<String, bool>,
}

impl Reachable {
    pub(crate) fn is_test_only(&self, path: &str) -> bool {
        self.files.get(path).is_some_and(|is_test| *is_test)
    }
}

/// Reports unreachable Rust files.
pub(crate) fn check(tree: &Tree, reachable: &Reachable) -> Vec<Finding> {
    let orphans = tree.rust().filter(|(file, _)| !reachable.files.contains_key(&file.path));
    let finding = |path: &String| {
        let message = "no target reaches this file: declare it with `mod`, or remove it";
        Finding::new(path, 1, message.into())
    };
    orphans.map(|(file, _)| finding(&file.path)).collect()
}

/// Walks the module tree of every target, including those of nested workspaces.
pub(crate) fn reachable_files(workspace: &Workspace, tree: &Tree) -> Result<Reachable> {
    let members = workspace.packages.iter();
    let mut manifests: Vec<String> = members.map(|p| workspace.relative(&p.manifest)).collect();
    manifests.push("Cargo.toml".into());
    let mut roots = root_files(workspace, workspace);
    for file in tree.files.iter().filter(|file| file.path.ends_with("/Cargo.toml")) {
        if !manifests.contains(&file.path) {
            let nested = Workspace::from_manifest(&workspace.root.join(&file.path))?;
            manifests.extend(nested.packages.iter().map(|p| workspace.relative(&p.manifest)));
            roots.extend(root_files(workspace, &nested));
        }
    }
    Ok(follow(roots, tree))
}

fn root_files(outer: &Workspace, workspace: &Workspace) -> Vec<Visit> {
    let targets = workspace.packages.iter().flat_map(|package| &package.targets);
    let root = |file: &std::path::PathBuf| Visit {
        path: outer.relative(file),
        is_test: false,
        is_mod_rs: true,
    };
    targets.map(|target| root(&target.file)).collect()
}

struct Visit {
    path: String,
    is_test: bool,
    /// Whether submodules are in the same directory, as for a crate root or `mod.rs`.
    is_mod_rs: bool,
}

fn follow(mut pending: Vec<Visit>, tree: &Tree) -> Reachable {
    let mut files: BTreeMap<String, bool> = BTreeMap::new();
    while let Some(visit) = pending.pop() {
        let Some(code) = tree.find(&visit.path).and_then(|file| file.code.as_ref()) else {
            continue;
        };
        // Revisit a test-only file if production code also reaches it.
        if files.get(&visit.path).is_some_and(|was_test| !was_test || visit.is_test) {
            continue;
        }
        pending.extend(children(&visit, code, tree));
        files.insert(visit.path, visit.is_test);
    }
    Reachable { files }
}

fn children(parent: &Visit, code: &Code, tree: &Tree) -> Vec<Visit> {
    let dir = parent.path.rsplit_once('/').map_or("", |(dir, _)| dir);
    let module_dir = if parent.is_mod_rs { dir } else { parent.path.trim_end_matches(".rs") };
    let mut visits = Vec::new();
    let mut visit = |path: String, line: usize, is_mod_rs: bool| {
        if tree.find(&path).is_some() {
            let is_test = parent.is_test || code.is_test(line);
            visits.push(Visit { path, is_test, is_mod_rs });
        }
    };
    for Module { name, line, parents, path } in &code.modules {
        let base = parents.iter().fold(module_dir.to_owned(), |base, part| join_path(&base, part));
        if let Some(path) = path {
            let base = if parents.is_empty() { dir } else { &base };
            visit(join_path(base, path), *line, true);
            continue;
        }
        visit(join_path(&base, &format!("{name}.rs")), *line, false);
        visit(join_path(&base, &format!("{name}/mod.rs")), *line, true);
    }
    for include in &code.included_sources {
        visit(join_path(dir, &include.text), include.line, parent.is_mod_rs);
    }
    visits
}

/// Joins two paths and resolves `.` and `..`.
pub(super) fn join_path(dir: &str, path: &str) -> String {
    let mut parts: Vec<&str> = dir.split('/').filter(|part| !part.is_empty()).collect();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
#[path = "modules_tests.rs"]
mod tests;
