//! `include`: adds the routes, limits and upstreams of further files to a document.
//!
//! The files are merged before anything is decoded, and each node keeps its file and position. So
//! several files are validated, hashed and bounded as the one file that they could have been.
//! Relative paths in all of them start at the main file's directory.

mod included;
mod listing;
mod merge;

use std::fs;
use std::path::{Path, PathBuf};

pub use self::included::Included;
use self::listing::Listing;
pub use self::listing::matches_pattern;
use self::merge::Merger;
pub(crate) use self::merge::is_includable;
use crate::document::{self, Document, KeyPath};
use crate::report::{Issue, Issues, Report};

/// The top-level key.
pub(crate) const KEY: &str = "include";

/// The name under which a file's main file is looked for.
const MAIN_FILE: &str = "tollgate.yaml";

/// Reads the files that `document` includes into it, and returns them with the warnings.
///
/// # Errors
/// A file cannot be found, parsed or merged. Without it, most other errors would be misleading.
pub(crate) fn expand(
    document: &mut Document,
    base_dir: &Path,
) -> Result<(Included, Vec<Issue>), Report> {
    let Listing { files, searched, mut errors, warnings, .. } = Listing::new(document, base_dir);
    let paths = files.iter().map(|file| file.path.clone()).collect();
    let included = Included { base_dir: base_dir.to_owned(), patterns: searched, files: paths };
    if files.is_empty() {
        return errors.into_result((included, warnings.into_warnings()));
    }
    let mut merger = Merger::new(document);
    for file in files {
        let source = file.path.display().to_string();
        match document::read_regular(&file.path) {
            Ok(text) => merger.add(&source, &text, &mut errors),
            Err(issue) if issue.line > 0 => errors.push(issue),
            Err(Issue { message, help, .. }) => {
                let message = format!("cannot include {source}: {message}");
                let issue =
                    merger.document.issue(&KeyPath::Root.key(KEY).index(file.entry), message);
                errors.push(Issue { help, ..issue });
            }
        }
        if merger.is_full() {
            break;
        }
    }
    errors.into_result((included, warnings.into_warnings()))
}

/// Like [`expand`], with the texts of the files, in order.
pub(crate) fn expand_texts(document: &mut Document, texts: &[String]) -> Result<(), Report> {
    let (main, mut errors) = (document.source.to_string(), Issues::default());
    let mut merger = Merger::new(document);
    for (index, text) in texts.iter().enumerate() {
        merger.add(&format!("{main}#{}", index + 1), text, &mut errors);
        if merger.is_full() {
            break;
        }
    }
    errors.into_result(())
}

/// The files that the configuration at `main` includes now, and the patterns that select them.
///
/// It never fails, so that the files of an invalid configuration can be watched too.
pub fn included_paths(main: &Path) -> Vec<PathBuf> {
    let text = document::read_regular(main).unwrap_or_default();
    // Every poll asks, and most files need no parsing for the answer.
    if !text.contains(KEY) {
        return Vec::new();
    }
    let Ok(document) = document::parse(&main.display().to_string(), &text) else {
        return Vec::new();
    };
    let listing = Listing::new(&document, main.parent().unwrap_or(Path::new("")));
    listing.files.into_iter().map(|file| file.path).chain(listing.searched).collect()
}

/// The nearest `tollgate.yaml` beside or above `file` that includes it.
pub(crate) fn find_main_file(file: &Path) -> Option<PathBuf> {
    let resolved = fs::canonicalize(file).ok()?;
    let is_file = |path: &PathBuf| fs::canonicalize(path).is_ok_and(|path| path == resolved);
    // The path as it was given comes first, so that messages keep its spelling.
    let dirs = file.ancestors().skip(1).chain(resolved.ancestors().skip(1));
    dirs.map(|dir| dir.join(MAIN_FILE)).find(|main| included_paths(main).iter().any(is_file))
}

#[cfg(test)]
mod tests;
