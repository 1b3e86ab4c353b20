//! What `tollgate check` finds in files: everything that is wrong, or what they hold.
//!
//! A file's content tells what it is, not its name. Files of limits that lie in one folder are
//! judged together, whether the folder is named or each of them, as a shell's `limits/*` does it;
//! nothing is started and nothing is changed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tollgate_core::limit::Rules;

use super::chosen::Chosen;
use super::document::Trail;
use super::open::{Remedy, SERVES_NOBODY, nodes_without_tls};
use super::ratelimit::{self, Loaded, Options};
use super::report::{Issue, Report};
use super::{Cluster, Config, Document, Listeners, document, foreign, validate};

/// What a file turned out to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// A node's configuration, with the files that it names.
    Tollgate,
    /// A file of the rate-limit service.
    Ratelimit,
    /// A folder of such files.
    RatelimitFolder,
}

/// What is in a file that is right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// What the file is.
    pub kind: FileKind,
    /// Domains, that of the named limits included.
    pub domains: usize,
    /// Limits in all domains.
    pub limits: usize,
    /// What is no error but does nothing.
    pub notes: Vec<Issue>,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            FileKind::Tollgate => "tollgate configuration",
            FileKind::Ratelimit => "ratelimit file",
            FileKind::RatelimitFolder => "folder of ratelimit files",
        };
        let plural = |count| if count == 1 { "" } else { "s" };
        let Self { domains, limits, .. } = *self;
        write!(f, "{kind}: {domains} domain{}, {limits} limit{}", plural(domains), plural(limits))
    }
}

/// Judges `paths`, those of one folder together. A configuration says itself how files are taken
/// together; `options` are for files and folders that are named here without one. Those know no named
/// limits.
pub fn check(paths: &[PathBuf], options: Options) -> Vec<(PathBuf, Result<Summary, Report>)> {
    let alone: Vec<_> = paths.iter().map(|path| check_one(path, options)).collect();
    let parts =
        || alone.iter().zip(paths).filter_map(|(one, path)| Some((&one.as_ref().ok()?.1, path)));
    let merges = options.merge_domains || parts().any(|(part, _)| matches!(part, Part::Merging));
    let with_limits = parts().filter(|(part, _)| matches!(part, Part::Limits(..)));
    let folders: BTreeSet<_> = with_limits.filter_map(|(_, path)| folder(path)).collect();
    let mut first_by_domain = BTreeMap::new();
    let mut judged = Vec::new();
    for (path, one) in paths.iter().zip(alone) {
        let result = one.and_then(|(summary, part)| match (part, folder(path)) {
            (Part::Limits(domain, twice), Some(folder)) if !merges => {
                let first = *first_by_domain.entry((folder, domain)).or_insert(path);
                if first == path { Ok(summary) } else { Err(twice.into()) }
            }
            (Part::Nothing(wrong), Some(folder)) if folders.contains(&folder) => Err(wrong),
            _ => Ok(summary),
        });
        judged.push((path.clone(), result));
    }
    judged
}

/// What a file is to those beside it.
enum Part {
    /// One of limits, with its domain, and what is wrong if an earlier one has that, too.
    Limits(Arc<str>, Issue),
    /// Nothing stands in it, which is wrong among files of limits.
    Nothing(Report),
    /// A configuration by which files of one domain make one tree.
    Merging,
    /// Nothing to them.
    Other,
}

/// The folder that a node would read the file with. It reads no pipes, so nothing lies beside one.
fn folder(path: &Path) -> Option<PathBuf> {
    path.is_file().then(|| fs::canonicalize(path.parent()?.join(".")).ok())?
}

fn check_one(path: &Path, options: Options) -> Result<(Summary, Part), Report> {
    if path.is_dir() {
        let mut loaded = ratelimit::read(&[path.to_owned()], options, None)?;
        if loaded.domains.is_empty() {
            let message = "no file lies in it; files of folders inside it are not read";
            loaded.notes.push(Issue::with_file(&path.display().to_string(), message));
        }
        return Ok((summary(FileKind::RatelimitFolder, loaded), Part::Other));
    }
    let text = document::read(path)?;
    let document = foreign::parse(&path.display().to_string(), &text)?;
    if ratelimit::is_one(&document) {
        let loaded = ratelimit::read_document(&document, options)?;
        let part = loaded.domains.first().map_or(Part::Other, |(domain, ..)| {
            let message = ratelimit::duplicate(domain);
            let twice = document.issue(&Trail::Root.key("domain"), message);
            Part::Limits(Arc::clone(domain), twice)
        });
        return Ok((summary(FileKind::Ratelimit, loaded), part));
    }
    let config = validate::config(&document, path.parent().unwrap_or(Path::new("")))?;
    let mut loaded =
        ratelimit::read(&config.ratelimit_files, config.file_options(), Some(&config.limits))?;
    loaded.domains.extend(config.named_domain());
    loaded.notes.extend(config.listeners.warning().map(|warning| {
        let trail = Trail::Root;
        document.issue(&trail.key("listeners").key("admin").key("address"), warning)
    }));
    loaded.notes.extend(openings(&document, &config));
    loaded.notes.extend(config.cluster.as_ref().and_then(Cluster::warning).map(|warning| {
        let trail = Trail::Root;
        document.issue(&trail.key("cluster").key("tls"), warning)
    }));
    loaded.notes.extend(config.chosen_by_clients().iter().map(|chosen| {
        let trail = Trail::Root;
        let issue = document.issue(
            &trail.key("limits").key(&chosen.limit).key("by").index(chosen.index),
            chosen.to_string(),
        );
        issue.with_help(Chosen::HELP)
    }));
    let part = if config.merge_domains {
        Part::Merging
    } else if document.root.is_null() {
        ratelimit::read_document(&document, options).err().map_or(Part::Other, Part::Nothing)
    } else {
        Part::Other
    };
    Ok((summary(FileKind::Tollgate, loaded), part))
}

/// Who can get at more than the file may want to give.
fn openings(document: &Document, config: &Config) -> Vec<Issue> {
    let section = Trail::Root.key("listeners");
    let edge = section.key("edge");
    let written = document.root.entry("listeners").and_then(|(_, it)| it.entry("edge"));
    let decided_by = written.and_then(|(_, it)| it.entry("decided_by")?.1.as_text());
    if decided_by.is_some_and(|name| !name.is_empty()) {
        // The file of an edge alone, which has no other listeners.
        let nodes = config.authorization.table.decided_by.as_deref();
        let issue = |warning| document.issue(&edge.key("decided_by"), warning);
        return nodes.and_then(nodes_without_tls).map(issue).into_iter().collect();
    }
    let of_file = &config.listeners;
    let members = config.cluster.iter().flat_map(|cluster| cluster.members.values());
    let mut nodes: Vec<_> = members.map(|member| member.listeners(of_file)).collect();
    if nodes.is_empty() {
        nodes.push(of_file.clone());
    }
    if nodes.iter().any(Listeners::serves_nobody) {
        return vec![document.issue(&section, SERVES_NOBODY)];
    }
    // One for each listener, however many members have it open.
    let open = nodes.iter().flat_map(|node| node.open_to_all(Remedy::File));
    let open = open.collect::<BTreeMap<_, _>>().into_iter();
    open.map(|(name, warning)| document.issue(&section.key(name).key("address"), warning)).collect()
}

fn summary(kind: FileKind, loaded: Loaded) -> Summary {
    let limits = loaded.domains.iter().map(|(_, rules, _)| limits(rules)).sum();
    Summary { kind, domains: loaded.domains.len(), limits, notes: loaded.notes }
}

fn limits(rules: &Rules) -> usize {
    rules.nodes().iter().map(|node| node.limits.len() + limits(&node.rules)).sum()
}

#[cfg(test)]
#[path = "check_tests.rs"]
mod tests;
