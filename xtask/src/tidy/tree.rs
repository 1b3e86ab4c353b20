//! The files that tidy checks: those that git tracks or would track.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use super::code::Code;
use crate::process;
use crate::released::history::FIXTURES;
use crate::workspace::Workspace;

/// Every text file of the source tree.
pub(crate) struct Tree {
    pub(crate) files: Vec<SourceFile>,
}

/// One text file; `code` is set for Rust files.
pub(crate) struct SourceFile {
    /// Relative to the root, with `/`.
    pub(crate) path: String,
    pub(crate) text: String,
    pub(crate) code: Option<Code>,
}

impl Tree {
    /// Skips symlinks, binary files and deleted files.
    pub(crate) fn read(workspace: &Workspace, paths: &[String]) -> Result<Self> {
        let mut files = Vec::new();
        for path in paths {
            let full = workspace.root.join(path);
            let Ok(metadata) = fs::symlink_metadata(&full) else {
                continue;
            };
            if !metadata.is_file() {
                continue;
            }
            let bytes =
                fs::read(&full).with_context(|| format!("cannot read {}", full.display()))?;
            if let Ok(text) = String::from_utf8(bytes) {
                files.push(SourceFile::new(path, text));
            }
        }
        Ok(Self { files })
    }

    /// The Rust files, each with its index.
    pub(crate) fn rust(&self) -> impl Iterator<Item = (&SourceFile, &Code)> {
        self.files.iter().filter_map(|file| Some((file, file.code.as_ref()?)))
    }

    /// The Markdown files.
    pub(crate) fn pages(&self) -> impl Iterator<Item = &SourceFile> {
        self.files.iter().filter(|file| Path::new(&file.path).extension() == Some("md".as_ref()))
    }

    pub(crate) fn find(&self, path: &str) -> Option<&SourceFile> {
        self.files.iter().find(|file| file.path == path)
    }
}

impl SourceFile {
    pub(crate) fn new(path: &str, text: String) -> Self {
        // Generated code is exempt; a separate test checks that it is up to date. So are the
        // programs of released versions, which never change.
        let is_checked = path.ends_with(".rs") && !path.contains("/src/generated/");
        let code = (is_checked && !path.starts_with(FIXTURES)).then(|| Code::new(&text));
        Self { path: path.to_owned(), text, code }
    }
}

/// The paths of all files that git tracks or would track.
pub(crate) fn list_files(workspace: &Workspace) -> Result<Vec<String>> {
    let mut git = Command::new("git");
    git.args(["ls-files", "-co", "--exclude-standard", "-z"]).current_dir(&workspace.root);
    let output = process::output(&mut git).context("tidy needs a git checkout")?;
    Ok(output.split_terminator('\0').map(str::to_owned).collect())
}
