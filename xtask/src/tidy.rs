//! `cargo xtask tidy`: project conventions that rustfmt and clippy do not check.
//!
//! Runs one small check per rule and prints each finding as `path:line: message`. It changes no
//! files; `cargo xtask fix` applies the automatic fixes.

mod attributes;
mod code;
mod feature_level;
mod installable;
mod lengths;
mod links;
mod machine_paths;
mod markdown;
mod metric_names;
mod modules;
mod parameters;
pub(crate) mod pins;
mod prose;
mod sleeps;
mod tree;
mod versions;

use anyhow::{Result, bail};

use crate::notices;
use crate::workspace::Workspace;
use tree::Tree;

/// One violation of a rule.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    path: String,
    line: usize,
    message: String,
}

impl Finding {
    /// `path` is relative to the root of the workspace, `line` counts from 1.
    pub(crate) fn new(path: impl Into<String>, line: usize, message: String) -> Self {
        Self { path: path.into(), line, message }
    }
}

/// Runs all checks, and fails if there are findings.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    finish(&mut check_sources(workspace)?)
}

fn check_sources(workspace: &Workspace) -> Result<Vec<Finding>> {
    let paths = tree::list_files(workspace)?;
    let tree = Tree::read(workspace, &paths)?;
    let errors = syntax_errors(&tree);
    if !errors.is_empty() {
        // The other checks would report misleading findings from an incomplete index.
        return Ok(errors);
    }
    let reachable = modules::reachable_files(workspace, &tree)?;
    let mut findings = lengths::check(&tree);
    findings.extend(attributes::check(&tree));
    findings.extend(sleeps::check(&tree, &reachable));
    findings.extend(links::check(&tree, &paths));
    findings.extend(prose::check(&tree));
    findings.extend(machine_paths::check(&tree));
    findings.extend(modules::check(&tree, &reachable));
    findings.extend(metric_names::check(&tree));
    findings.extend(parameters::check(&tree));
    findings.extend(pins::check(&tree));
    findings.extend(versions::check(&tree, env!("CARGO_PKG_VERSION")));
    findings.extend(feature_level::check(&tree));
    findings.extend(notices::check(workspace));
    findings.extend(installable::check(&tree, &paths, &reachable));
    Ok(findings)
}

fn syntax_errors(tree: &Tree) -> Vec<Finding> {
    let errors = tree.rust().filter_map(|(file, code)| {
        let error = code.error.as_ref()?;
        Some(Finding::new(&file.path, error.line, format!("syntax error: {}", error.text)))
    });
    errors.collect()
}

fn finish(findings: &mut [Finding]) -> Result<()> {
    match report(findings) {
        0 => Ok(()),
        count => bail!("tidy found {count} problem(s)"),
    }
}

/// Prints the findings sorted by location and returns their number.
pub(crate) fn report(findings: &mut [Finding]) -> usize {
    findings.sort_unstable();
    for Finding { path, line, message } in findings.iter() {
        eprintln!("{path}:{line}: {message}");
    }
    findings.len()
}
