//! The validation behind `tollgate check`: all errors, or a summary of each file.
//!
//! A file's content tells what it is, not its name. Files of limits in one directory are validated
//! together, whether the directory is named or each of them, as a shell's `limits/*` does it;
//! nothing is started and nothing is changed.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tollgate_core::limit::{NAMED_DOMAIN, Rules};
use tollgate_core::text::counted;

use super::cardinality::UnboundedLimit;
use super::document::KeyPath;
use super::exposure::SERVES_NOBODY;
use super::preflight::{self, InspectHost};
use super::ratelimit::{self, LoadedFiles, Options};
use super::report::{Issue, Issues, Report};
use super::stranded::{Baseline, Definitions};
use super::{
    Component, Config, Document, EmptyFile, Listeners, document, environment, foreign_formats,
    include,
};
use crate::state_dir::StateDirs;

/// The kind of a checked file, detected from its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// A node's configuration, with the files that it names.
    Tollgate,
    /// A file of the rate-limit service.
    Ratelimit,
    /// A folder of such files.
    RatelimitFolder,
}

/// The summary of a valid file.
#[derive(Clone, Debug, PartialEq)]
pub struct Summary {
    /// The detected kind of file.
    pub kind: FileKind,
    /// Domains, that of the named limits included.
    pub domains: usize,
    /// The domains of rate-limit files.
    pub file_domains: usize,
    /// Routes; none in a rate-limit file.
    pub routes: usize,
    /// Upstreams; none in a rate-limit file.
    pub upstreams: usize,
    /// Limits in all domains.
    pub limits: usize,
    /// Settings that are valid, but are unsafe, have no effect or would stop some process.
    pub notes: Vec<Issue>,
    /// The parts of a configuration that stored data can depend on.
    pub definitions: Option<Definitions>,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_config = self.kind == FileKind::Tollgate;
        let parts = [
            (self.routes, "route", is_config),
            (self.upstreams, "upstream", is_config),
            (self.limits, "limit", true),
            (self.file_domains, "domain", !is_config),
            (self.notes.len(), "warning", false),
        ];
        let shown = parts.into_iter().filter(|(count, _, shows_zero)| *shows_zero || *count > 0);
        let shown: Vec<_> = shown.map(|(count, noun, _)| counted(count, noun)).collect();
        f.write_str(&shown.join(", "))
    }
}

/// Validates `paths`, those of one directory together. A configuration sets its own merge options;
/// `options` are for files and folders that are named here without one. Those know no named limits.
pub fn check(
    paths: &[PathBuf],
    options: Options,
    inspect_host: InspectHost,
) -> Vec<(PathBuf, Result<Summary, Report>)> {
    let single: Vec<_> = paths.iter().map(|path| check_one(path, options, inspect_host)).collect();
    let merges =
        options.merge_domains || single.iter().any(|one| matches!(one, Ok((_, FileRole::Merging))));
    let mut first_by_domain = BTreeMap::new();
    let mut results = Vec::new();
    for (path, one) in paths.iter().zip(single) {
        let result = one.and_then(|(summary, role)| match (role, parent_dir(path)) {
            (FileRole::Limits(domain, duplicate), Some(dir)) if !merges => {
                let first = *first_by_domain.entry((dir, domain)).or_insert(path);
                if first == path { Ok(summary) } else { Err(duplicate.into()) }
            }
            _ => Ok(summary),
        });
        results.push((path.clone(), result));
    }
    results
}

/// How a file relates to its siblings.
enum FileRole {
    /// A limits file, with its domain and the error to report if that is a duplicate.
    Limits(Arc<str>, Issue),
    /// A configuration by which files of one domain make one tree.
    Merging,
    /// Unrelated.
    Other,
}

/// The directory a node would read the file from. Nodes read no pipes, so a pipe has none.
fn parent_dir(path: &Path) -> Option<PathBuf> {
    path.is_file().then(|| fs::canonicalize(path.parent()?.join(".")).ok())?
}

fn check_one(
    path: &Path,
    options: Options,
    inspect_host: InspectHost,
) -> Result<(Summary, FileRole), Report> {
    if path.is_dir() {
        let mut loaded = ratelimit::read(&[path.to_owned()], options, None)?;
        if loaded.domains.is_empty() {
            let message = "the directory has no rate-limit files; subdirectories are not read";
            loaded.notes.push(Issue::with_file(&path.display().to_string(), message));
        }
        return Ok((summary(FileKind::RatelimitFolder, loaded), FileRole::Other));
    }
    let text = document::read(path)?;
    let mut document = foreign_formats::parse(&path.display().to_string(), &text)?;
    if ratelimit::is_ratelimit_file(&document) {
        let loaded = ratelimit::read_document(&document, options)?;
        let role = loaded.domains.first().map_or(FileRole::Other, |(domain, ..)| {
            let message = ratelimit::duplicate_domain(domain);
            let duplicate = document.issue(&KeyPath::Root.key("domain"), message);
            FileRole::Limits(Arc::clone(domain), duplicate)
        });
        return Ok((summary(FileKind::Ratelimit, loaded), role));
    }
    if document.root.is_null() {
        return Err(EmptyFile::Config(document.source.to_string()).issue().into());
    }
    let Some(main) = include::find_main_file(path) else {
        let is_includable = include::is_includable(&document);
        let checked = check_config(path, &mut document, inspect_host);
        return if is_includable { checked.map_err(add_include_hint) } else { checked };
    };
    let mut whole = foreign_formats::parse(&main.display().to_string(), &document::read(&main)?)?;
    let (mut summary, _) = check_config(&main, &mut whole, inspect_host)?;
    let message = format!("checked as a part of {}, which includes it", main.display());
    summary.notes.push(Issue::with_file(&document.source, message));
    Ok((summary, FileRole::Other))
}

/// Explains the first unknown name in a file that may be written for `include`.
fn add_include_hint(report: Report) -> Report {
    const HINT: &str = "if another file includes this one, check that file instead";
    let mut hint = Some(HINT);
    report.map(|issue| {
        let is_name = issue.message.starts_with("unknown ") && issue.path.starts_with("routes[");
        let is_name = is_name && !issue.message.starts_with("unknown key");
        match (&issue.help, hint.take_if(|_| is_name)) {
            (Some(help), Some(hint)) => Issue { help: Some(format!("{help}; {hint}")), ..issue },
            (None, Some(hint)) => issue.with_help(hint),
            (_, None) => issue,
        }
    })
}

/// Validates the configuration in `document`, which was read from `path`.
fn check_config(
    path: &Path,
    document: &mut Document,
    inspect_host: InspectHost,
) -> Result<(Summary, FileRole), Report> {
    let base_dir = path.parent().unwrap_or(Path::new(""));
    let config = Config::from_document(document, base_dir)?;
    refuse_vanished_files(&config)?;
    let mut loaded = config.read_files()?;
    loaded.notes.extend(check_references(document, &config)?);
    loaded.notes.extend(config.deployment_warnings.iter().cloned());
    if config.uses_xds {
        loaded.notes.extend(environment::xds_warnings(|name| std::env::var(name).ok()));
    }
    let problems = inspect_host(&config).into_iter();
    loaded.notes.extend(problems.map(|problem| problem.locate(document)));
    loaded.notes.extend(config.unbounded_limits().iter().map(|limit| {
        let trail = KeyPath::Root;
        let issue = document.issue(
            &trail.key("limits").key(&limit.limit).key("by").index(limit.index),
            limit.to_string(),
        );
        issue.with_help(UnboundedLimit::HELP)
    }));
    let role = if config.merge_domains { FileRole::Merging } else { FileRole::Other };
    // A route has one entry for each of its paths.
    let routes = config.authorization.routes.chunk_by(|one, next| one.1.id == next.1.id).count();
    let upstreams = config.authorization.table.services.len();
    let definitions = Some(Definitions::new(&config.authorization));
    let mut summary = summary(FileKind::Tollgate, loaded);
    // Each former name has a rule.
    summary.limits -= config.limits.nodes().len() - config.authorization.named.len();
    Ok((Summary { routes, upstreams, definitions, ..summary }, role))
}

/// Compares the configuration with those that the nodes of this machine have loaded last.
fn refuse_vanished_files(config: &Config) -> Result<(), Report> {
    let mut config = config.clone();
    if let Some(default) = StateDirs::from_variables(std::env::var_os).default_dir(&config)
        && default.other_owner().is_none()
    {
        config.store_by_default_in(&default.root);
    }
    let mut dirs = Vec::from_iter(config.node.data.clone());
    if let Some(cluster) = &config.cluster
        && let Some(data) = &cluster.data
    {
        dirs.extend(cluster.members.keys().map(|name| data.dir.join(name)));
    }
    let mut issues = Issues::default();
    for baseline in dirs.iter().filter_map(|dir| Baseline::read(dir)) {
        for issue in baseline.vanished_files(&config) {
            issues.push_once(issue);
        }
    }
    issues.into_result(())
}

/// A reference without a value is an error if the process that the file is written for needs it,
/// and otherwise a warning.
fn check_references(document: &Document, config: &Config) -> Result<Vec<Issue>, Report> {
    let edge = config.listeners.edge.map(|_| Component::Edge);
    let authorizer = (!preflight::names_decider(document)).then_some(Component::Authorizer);
    config.require(&edge.into_iter().chain(authorizer).collect::<Vec<_>>())?;
    let mut warnings = Issues::default();
    config.unresolved.iter().for_each(|one| warnings.push_once(one.issue.clone()));
    Ok(warnings.into_warnings())
}

/// The warnings about listeners, members and agents.
pub(crate) fn deployment_warnings(document: &Document, config: &Config) -> Vec<Issue> {
    let root = KeyPath::Root;
    let mut warnings = preflight::warnings(document, config);
    if let Some(warning) = config.listeners.warning() {
        warnings.push(document.issue(&root.key("listeners").key("admin").key("address"), warning));
    }
    warnings.extend(exposure_warnings(document, config));
    warnings
}

/// Warnings about unintended exposure.
fn exposure_warnings(document: &Document, config: &Config) -> Vec<Issue> {
    let section = KeyPath::Root.key("listeners");
    if preflight::names_decider(document) {
        // The file of a standalone edge, which has no other listeners.
        return Vec::new();
    }
    if document.root.entry("listeners").is_none() && !config.agent.nodes.endpoints.is_empty() {
        // The file of an agent, likewise.
        return Vec::new();
    }
    let defaults = &config.listeners;
    let members = config.cluster.iter().flat_map(|cluster| cluster.members.values());
    let mut nodes: Vec<_> = members.map(|member| member.listeners(defaults)).collect();
    if nodes.is_empty() {
        nodes.push(defaults.clone());
    }
    if nodes.iter().any(Listeners::serves_nobody) {
        return vec![document.issue(&section, SERVES_NOBODY)];
    }
    Vec::new()
}

fn summary(kind: FileKind, loaded: LoadedFiles) -> Summary {
    let limits = loaded.domains.iter().map(|(_, rules, _)| limits(rules)).sum();
    let file_domains = loaded.domains.iter().filter(|(name, ..)| &**name != NAMED_DOMAIN).count();
    let domains = loaded.domains.len();
    Summary {
        kind,
        domains,
        file_domains,
        routes: 0,
        upstreams: 0,
        limits,
        notes: loaded.notes,
        definitions: None,
    }
}

fn limits(rules: &Rules) -> usize {
    rules.nodes().iter().map(|node| node.limits.len() + limits(&node.rules)).sum()
}

#[cfg(test)]
mod tests;
