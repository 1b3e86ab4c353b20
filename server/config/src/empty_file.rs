//! Files without content, as a failed command, a full disk or a crash leaves them.
//!
//! No process starts or reloads with one. Included files and those of limits, keys and certificates
//! are not examined here: they are invalid when empty.

use std::path::{Path, PathBuf};

use crate::document::{self, Document};
use crate::report::Issue;

/// A file without content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EmptyFile {
    /// The main file or an included one, by the name that it was given.
    Config(String),
    /// A file that `${file:…}` names.
    Referenced(PathBuf),
}

impl EmptyFile {
    /// The error.
    pub fn issue(&self) -> Issue {
        match self {
            Self::Config(source) => Issue::with_file(source, "the file has no settings").with_help(
                "restore its content; for a configuration without routes and limits, write `{}`",
            ),
            Self::Referenced(path) => {
                let message = "the file is empty, or has only blanks, NUL bytes or `null`";
                Issue::with_file(&path.display().to_string(), message)
                    .with_help("restore its content, or remove the `${file:…}` that names it")
            }
        }
    }
}

/// The empty ones among a configuration and the files that it refers to.
pub(crate) fn find(document: &Document, referenced: &[PathBuf]) -> Vec<EmptyFile> {
    if document.root.is_null() {
        return vec![EmptyFile::Config(document.source.to_string())];
    }
    referenced.iter().filter(|path| is_empty(path)).cloned().map(EmptyFile::Referenced).collect()
}

/// After a crash, a file can have its length but only NULs, which would pass for a secret. `jq`
/// prints `null` for a missing value.
fn is_empty(path: &Path) -> bool {
    let is_blank = |c: char| c.is_whitespace() || matches!(c, '\0' | '\u{feff}');
    document::read_regular(path)
        .is_ok_and(|text| matches!(text.trim_matches(is_blank), "" | "null"))
}
