//! Loads envoyproxy/ratelimit configuration files. Accepts and rejects the same input as that
//! reference, with its error texts prefixed by position and key.
//!
//! The reference stops at its first error; here all errors of all files are reported at once. Two
//! things differ on purpose: a key given twice in a mapping and a second document in a file are
//! errors, because the reference silently drops one of them.
//!
//! Files may also hold keys of our own, such as `algorithm` and `rate_limits`; a file without them
//! means what it means to the reference.

mod domains;
mod fields;
mod go_yaml;
mod ineffective;
mod keys;
mod metadata;
mod named_limit;
mod rate_limit;
mod rules;
mod sources;
mod xds_resource;

use std::path::{Path, PathBuf};

use tollgate_core::limit::Rules;

use self::domains::Domains;
pub(super) use self::ineffective::warn_of_bounds;
pub(super) use self::keys::all_keys;
pub(super) use self::rules::duplicate_domain;
pub(crate) use self::sources::hidden_file;
pub use self::sources::runtime_source;
pub use self::sources::{dirs, matches_name};
pub use self::xds_resource::{DomainResult, validate_resources};
use super::document::{self, Document};
use super::foreign_formats;
use super::placeholder::{self, Syntax};
use super::report::{Issue, Issues, Report};

/// How files are combined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Files of one domain make one tree, in the order of the files. Otherwise a domain may stand
    /// in one file only.
    pub merge_domains: bool,
}

/// The domains and warnings of a set of files.
#[derive(Clone, Debug, Default)]
pub struct LoadedFiles {
    /// Every domain with its rules and options, in file order.
    pub domains: super::Domains,
    /// Warnings about input that has no effect, such as a misplaced key.
    pub notes: Vec<Issue>,
}

/// Loads the domains in `sources`: files, and directories whose files are read in name order. They
/// may refer to the limits of `named`, the rules of
/// [`NAMED_DOMAIN`](tollgate_core::limit::NAMED_DOMAIN).
///
/// Every file of a directory is loaded, whatever its extension, except dotfiles and subdirectories.
/// Symlinks are followed, so Kubernetes mounts work. A source from the environment covers more than
/// one directory: see `sources`.
///
/// # Errors
/// Everything that is wrong, by file and position.
pub fn load(
    sources: &[PathBuf],
    options: Options,
    named: &Rules,
) -> Result<super::Domains, Report> {
    read(sources, options, Some(named)).map(|loaded| loaded.domains)
}

/// Like [`load`], for one file in memory; `source` is its name in errors.
///
/// # Errors
/// As for [`load`].
pub fn parse(
    source: &str,
    text: &str,
    options: Options,
    named: &Rules,
) -> Result<LoadedFiles, Report> {
    let mut loader = Loader::new(options, Some(named));
    loader.add_parsed(foreign_formats::parse(source, text));
    loader.finish()
}

/// The files that `sources` stands for, in the order in which they are read; what cannot be listed
/// is left out.
pub fn files(sources: &[PathBuf]) -> Vec<PathBuf> {
    sources::files(sources, &mut Issues::default())
}

/// Like [`load`], but also returns notes. Without the named limits, references to them are skipped
/// with a note: fine for validating files, not for serving them.
///
/// # Errors
/// As for [`load`].
pub(super) fn read(
    sources: &[PathBuf],
    options: Options,
    named: Option<&Rules>,
) -> Result<LoadedFiles, Report> {
    let mut loader = Loader::new(options, named);
    for path in sources::files(sources, &mut loader.diagnostics.issues) {
        loader.add_file(&path);
    }
    loader.finish()
}

/// Loads one parsed document, without named limits.
pub(super) fn read_document(document: &Document, options: Options) -> Result<LoadedFiles, Report> {
    let mut loader = Loader::new(options, None);
    loader.add(document);
    loader.finish()
}

/// Whether a document is one of these files rather than a `tollgate.yaml`.
pub(super) fn is_ratelimit_file(document: &Document) -> bool {
    ["domain", "descriptors"].iter().any(|key| document.root.entry(key).is_some())
}

/// Accumulates a set of files.
struct Loader<'a> {
    options: Options,
    named: Option<&'a Rules>,
    domains: Domains,
    diagnostics: Diagnostics,
}

/// Errors and notes collected while loading.
#[derive(Default)]
struct Diagnostics {
    /// Bytes of all descriptors' paths so far.
    path_bytes: usize,
    notes: Issues,
    issues: Issues,
    /// Descriptors whose limit is dropped because an earlier duplicate has a different one. `None`
    /// for files, where any duplicate is an error.
    conflicts: Option<Issues>,
}

impl<'a> Loader<'a> {
    fn new(options: Options, named: Option<&'a Rules>) -> Self {
        Self { options, named, domains: Domains::default(), diagnostics: Diagnostics::default() }
    }

    fn add_file(&mut self, path: &Path) {
        let parsed = document::read_regular(path)
            .map_err(Report::from)
            .and_then(|text| foreign_formats::parse(&path.display().to_string(), &text));
        self.add_parsed(parsed);
    }

    fn add_parsed(&mut self, parsed: Result<Document, Report>) {
        match parsed {
            Ok(document) => self.add(&document),
            Err(report) => self.diagnostics.issues.extend(report.map(to_load_error)),
        }
    }

    fn add(&mut self, document: &Document) {
        keys::check(document, &mut self.diagnostics.issues);
        placeholder::warn(document, |_, _| Syntax::Prose, &mut self.diagnostics.notes);
        rules::add(document, self.options, self.named, &mut self.domains, &mut self.diagnostics);
    }

    fn finish(self) -> Result<LoadedFiles, Report> {
        let Diagnostics { mut notes, issues, .. } = self.diagnostics;
        let domains = self.domains.finish();
        ineffective::warn_of_replaces(&domains, &mut notes);
        issues.into_result(LoadedFiles { domains, notes: notes.into_warnings() })
    }
}

/// An issue of a file that could not even be read as YAML, in the reference's words.
fn to_load_error(issue: Issue) -> Issue {
    Issue { message: error_loading(&issue.message), ..issue }
}

fn error_loading(what: &str) -> String {
    format!("error loading config file: {what}")
}

#[cfg(test)]
mod error_tests;
#[cfg(test)]
mod extension_tests;
#[cfg(test)]
mod fixture_tests;
#[cfg(test)]
#[path = "ratelimit_tests.rs"]
mod tests;
