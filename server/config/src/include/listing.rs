//! Turns the entries of `include` into files, in a fixed order and each once.
//!
//! The only wildcard is `*` in a file's name. As in a shell, it skips hidden names, which covers
//! editors' swap files and Kubernetes' `..data`. No file is read here.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::KEY;
use crate::decode::decode_node;
use crate::document::{Document, KeyPath};
use crate::raw::lengths::INCLUDED_FILES_MAX;
use crate::report::{Issue, Issues};

/// The link to the current files of a Kubernetes volume.
pub(super) const MOUNT_DATA: &str = "..data";

/// The files that a document includes.
#[derive(Default)]
pub(super) struct Listing {
    /// In the order of the entries, and by name within a pattern.
    pub(super) files: Vec<ListedFile>,
    /// The patterns, and the directories of those that failed.
    pub(super) searched: Vec<PathBuf>,
    pub(super) errors: Issues,
    pub(super) warnings: Issues,
    /// The resolved path of the main file.
    main: PathBuf,
    /// The resolved paths of the main file and of `files`.
    seen: BTreeSet<PathBuf>,
}

pub(super) struct ListedFile {
    pub(super) path: PathBuf,
    /// The index of the entry that selected it.
    pub(super) entry: usize,
}

impl Listing {
    /// Relative entries start at `base_dir`, which is also the directory of `document`.
    pub(super) fn new(document: &Document, base_dir: &Path) -> Self {
        let mut listing = Self::default();
        let Some((position, node)) = document.root.non_null_entry(KEY) else { return listing };
        let path = KeyPath::Root.key(KEY);
        let entries: Vec<String> = match decode_node(document, position, node, &path) {
            Ok(entries) => entries,
            Err(issue) => {
                listing.errors.push(issue);
                return listing;
            }
        };
        let own_name = Path::new(&*document.source).file_name().unwrap_or_default();
        listing.main = resolve(&base_dir.join(own_name));
        listing.seen.insert(listing.main.clone());
        for (index, entry) in entries.iter().enumerate() {
            let issue = |message| document.issue(&path.index(index), message);
            match check_entry(entry) {
                Ok(()) => listing.add(&base_dir.join(entry), index, entry.contains('*'), issue),
                Err((message, help)) => {
                    listing.errors.push(issue(message.to_owned()).with_help(help));
                }
            }
            if listing.files.len().max(index + 1) > INCLUDED_FILES_MAX {
                let message = format!("`{KEY}` must have at most {INCLUDED_FILES_MAX} files");
                listing.errors.push(issue(message).with_help("combine some of the files"));
                break;
            }
        }
        listing
    }

    /// Adds the files of one entry; `issue` locates a message at it.
    fn add(
        &mut self,
        path: &Path,
        entry: usize,
        is_pattern: bool,
        issue: impl Fn(String) -> Issue,
    ) {
        let shown = path.display();
        let found = if is_pattern {
            self.searched.push(path.to_owned());
            let dir = path.parent().unwrap_or(Path::new(""));
            match find_current_matches(dir, path.file_name().unwrap_or_default()) {
                Ok(found) => found,
                Err(error) => {
                    self.searched.push(dir.to_owned());
                    let message = format!("cannot read the directory {}: {error}", dir.display());
                    return self.errors.push(issue(message));
                }
            }
        } else if path.is_dir() {
            let help = "add a pattern for its files, as in `routes/*.yaml`";
            return self.errors.push(issue(format!("{shown} is a directory")).with_help(help));
        } else {
            vec![path.to_owned()]
        };
        let before = self.files.len();
        let has_match = is_pattern && found.iter().any(|path| resolve(path) != self.main);
        let new = found.into_iter().filter(|path| self.seen.insert(resolve(path)));
        self.files.extend(new.map(|path| ListedFile { path, entry }));
        if has_match || self.files.len() > before {
            return;
        }
        if is_pattern {
            // A deployment may have removed the files, and their requests would go to wider routes.
            let help = "restore the files, or correct the pattern; if there are none yet, add a \
                        file with `routes: []`, or remove the pattern";
            self.errors.push(issue(format!("{shown} matches no file to include")).with_help(help));
        } else {
            let message = format!("{shown} is already part of the configuration");
            self.warnings.push(issue(message).with_help("remove this entry"));
        }
    }
}

/// Whether a file's name matches a pattern, in which `*` is any text.
pub fn matches_pattern(pattern: &OsStr, name: &OsStr) -> bool {
    let (pattern, name) = (pattern.to_string_lossy(), name.to_string_lossy());
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let is_hidden = first.is_empty() && name.starts_with('.');
    let inner = name.strip_prefix(first).and_then(|name| name.strip_suffix(last));
    let Some(inner) = inner.filter(|_| !is_hidden) else { return false };
    middle.split('*').try_fold(inner, |left, part| Some(left.split_once(part)?.1)).is_some()
}

/// Returns the message and the help for an entry of the wrong form.
fn check_entry(entry: &str) -> Result<(), (&'static str, &'static str)> {
    let (dir, name) = entry.rsplit_once('/').unwrap_or(("", entry));
    if entry.is_empty() {
        Err(("a path in `include` is empty", "name a file, or remove the entry"))
    } else if entry.contains("${") {
        Err(("variables are not expanded in `include`", "write the path itself"))
    } else if dir.contains('*') || entry.contains(['?', '[', '{']) || entry.contains("**") {
        Err((
            "`include` supports only the wildcard `*`, and only in a file's name",
            "write one entry for each directory and extension, such as `routes/*.yaml`",
        ))
    } else if name.ends_with('*') {
        Err((
            "a pattern cannot end in `*`, because it would match backups such as `a.yaml~`",
            "add the extension, as in `*.yaml`",
        ))
    } else {
        Ok(())
    }
}

/// Like [`find_matches`]. Kubernetes swaps `..data` first, and only then adds and removes the
/// files' links, so `..data` decides which files there are.
fn find_current_matches(dir: &Path, pattern: &OsStr) -> io::Result<Vec<PathBuf>> {
    let (mut files, data) = (find_matches(dir, pattern)?, dir.join(MOUNT_DATA));
    if !data.is_dir() {
        return Ok(files);
    }
    let is_mounted = |file: &Path| fs::read_link(file).is_ok_and(|to| to.starts_with(MOUNT_DATA));
    files.retain(|file| file.exists() || !is_mounted(file));
    let linked: BTreeSet<_> = files.iter().map(|it| it.file_name().map(OsStr::to_owned)).collect();
    let current = find_matches(&data, pattern)?.into_iter();
    files.extend(current.filter(|it| !linked.contains(&it.file_name().map(OsStr::to_owned))));
    files.sort_by(|one, other| one.file_name().cmp(&other.file_name()));
    Ok(files)
}

/// The matching files of `dir`, by the bytes of their names. It stops well beyond the maximum.
fn find_matches(dir: &Path, pattern: &OsStr) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(Path::new(".").join(dir))? {
        let name = entry?.file_name();
        // A dangling link stays, so that reading it reports the error.
        if matches_pattern(pattern, &name) && !dir.join(&name).is_dir() {
            files.push(dir.join(name));
        }
        if files.len() > 2 * INCLUDED_FILES_MAX {
            return Err(io::Error::other(format!("more than {INCLUDED_FILES_MAX} files match")));
        }
    }
    files.sort();
    Ok(files)
}

/// A file's identity, whichever links lead to it.
fn resolve(path: &Path) -> PathBuf {
    fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())
}
