//! Why an empty data directory is a loss and no first start.

use std::fmt::Display;
use std::path::PathBuf;

/// The evidence that a node or its cluster has had data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataRequirement {
    /// The operator says so, with `node.require_data`.
    Setting,
    /// An earlier start has left this file outside the data directory.
    Mark(PathBuf),
    /// An earlier start has used this default directory, before the configuration named another.
    DefaultDir(PathBuf),
}

impl DataRequirement {
    /// The refusal of an empty start, with the ways on. `finding` says what has no data.
    pub fn refusal(&self, finding: impl Display) -> String {
        let ways_back =
            "mount the volume, or restore a backup with `tollgate serve --recover-from FILE`";
        match self {
            Self::Setting => format!(
                "{finding}, but `node.require_data` is set; {ways_back}; to start empty, remove \
                 the setting"
            ),
            Self::Mark(mark) => format!(
                "{finding}, but an earlier start has stored data there; {ways_back}; to start \
                 empty, run `rm {}` (see docs/operations/data.md#a-missing-directory)",
                mark.display()
            ),
            Self::DefaultDir(dir) => format!(
                "{finding}, but an earlier start with this configuration has stored data in {0}; \
                 take it over with `tollgate serve --recover-from {0}`; to start empty, move it away",
                dir.display()
            ),
        }
    }
}
