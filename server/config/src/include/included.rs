//! The files that a configuration includes, to tell which of an earlier one's have disappeared.

use std::path::{Path, PathBuf};

use super::listing::{MOUNT_DATA, matches_pattern};

/// The included files, and the patterns that select them.
#[derive(Clone, Debug, Default)]
pub struct Included {
    pub(super) base_dir: PathBuf,
    pub(super) patterns: Vec<PathBuf>,
    pub(super) files: Vec<PathBuf>,
}

impl Included {
    /// A file's name that does not depend on the working directory, or on a volume's current files.
    pub(crate) fn relative(&self, file: &Path) -> PathBuf {
        let file = file.strip_prefix(&self.base_dir).unwrap_or(file);
        file.iter().filter(|part| *part != MOUNT_DATA && *part != ".").collect()
    }

    /// The path of a [relative](Self::relative) file, if a pattern would select it but it is gone.
    pub(crate) fn missing(&self, file: &Path) -> Option<PathBuf> {
        let name = file.file_name()?;
        let selects = |pattern: PathBuf| {
            pattern.parent() == file.parent()
                && pattern.file_name().is_some_and(|pattern| matches_pattern(pattern, name))
        };
        let is_selected = self.patterns.iter().map(|it| self.relative(it)).any(selects);
        let is_present = self.files.iter().any(|it| self.relative(it) == file);
        (is_selected && !is_present).then(|| self.base_dir.join(file))
    }
}
