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
    /// An earlier start with the same configuration file has used another directory.
    OtherDir {
        /// That directory, which still has data.
        dir: PathBuf,
        /// The file that says so; `None` if the directory is the default one.
        mark: Option<PathBuf>,
    },
    /// The same, but that directory has no data now, as if its volume were not mounted.
    LostDir {
        /// That directory.
        dir: PathBuf,
        /// The file that names it.
        mark: PathBuf,
    },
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
                 empty, delete each node's mark, here with `rm {}`, and start all of them again \
                 (for containers, see docs/operations/data.md#a-missing-directory)",
                mark.display()
            ),
            Self::LostDir { dir, mark } => format!(
                "{finding}, but an earlier start with this configuration has stored data in {}, \
                 which is gone; {ways_back}; to start empty, delete each node's mark, here with \
                 `rm {}`, and start all of them again",
                dir.display(),
                mark.display()
            ),
            Self::OtherDir { dir, mark } => {
                let wipe = match mark {
                    Some(mark) => format!("run `rm {}`", mark.display()),
                    None => "move it away".to_owned(),
                };
                format!(
                    "{finding}, but an earlier start with this configuration has stored data in \
                     {0}; undo the change of `data_dir` or of the environment, or take that data \
                     over with `tollgate serve --recover-from {0}`; to start empty, {wipe}",
                    dir.display()
                )
            }
        }
    }
}
