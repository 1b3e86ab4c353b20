//! Replaces the content of a data directory, so that no crash leaves a part of a restore in use.
//!
//! ```text
//! DIR/restoring        the old files during a restore; no node serves while it exists
//! DIR/restoring/moved  all old files are in there, so those in DIR are the restore's
//! DIR/replaced-N       the old files after a restore
//! DIR/restored         the restore's sources, until a start without `--recover-from`
//! DIR/restored.copy    the same, so that one damaged file does not repeat the restore
//! ```

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use tollgate_runtime::private_fs;

/// The entry of a data directory that marks an unfinished restore.
pub const RESTORING: &str = "restoring";
/// The files of a data directory that name the sources of the latest restore.
pub const RESTORED: [&str; 2] = ["restored", "restored.copy"];
/// The files that name the members whose data fences this one.
pub(crate) const CLAIMANTS: [&str; 2] = ["claimants", "claimants.copy"];
/// The file that marks a directory whose data a restore has taken over, and names the new one.
pub const REPLACED: &str = "replaced";
/// The file with the names of the configuration that the data was last checked against.
pub const BASELINE: &str = "config-baseline";
const MOVED: &str = "moved";

/// The entries that hold a node's data. Others, such as a backup, stay where they are.
const DATA: [&str; 12] = [
    "identity",
    "groups",
    "counters",
    "previous",
    "lost",
    "unborn",
    BASELINE,
    REPLACED,
    RESTORED[0],
    RESTORED[1],
    CLAIMANTS[0],
    CLAIMANTS[1],
];

/// A restore into a directory that this process has locked.
#[derive(Clone)]
pub(crate) struct Replacement(pub(crate) PathBuf);

impl Replacement {
    /// Puts back the files from before an interrupted restore, which may be its source. The
    /// directory stays marked.
    pub(crate) fn undo(&self) -> io::Result<()> {
        let old = self.0.join(RESTORING);
        if !old.try_exists()? {
            return Ok(());
        }
        if old.join(MOVED).try_exists()? {
            for path in DATA.map(|name| self.0.join(name)) {
                if path.is_dir() {
                    fs::remove_dir_all(path)?;
                } else if path.exists() {
                    fs::remove_file(path)?;
                }
            }
            sync(&self.0)?;
            fs::remove_file(old.join(MOVED))?;
            sync(&old)?;
        }
        move_data(&old, &self.0)
    }

    /// Marks the directory, and moves its data out of the way.
    pub(crate) fn begin(&self) -> io::Result<()> {
        let old = self.0.join(RESTORING);
        private_fs::create_dir(&old)?;
        sync(&self.0)?;
        move_data(&self.0, &old)?;
        private_fs::create(&old.join(MOVED))?;
        sync(&old)
    }

    /// Makes the new files count, and returns the place of the old ones, if there were any.
    pub(crate) fn commit(&self, sources: &[PathBuf]) -> io::Result<Option<PathBuf>> {
        for name in RESTORED {
            private_fs::create(&self.0.join(name))?.write_all(&list(sources))?;
        }
        for name in DATA {
            sync_tree(&self.0.join(name))?;
        }
        sync(&self.0)?;
        let mut names = (1..u32::MAX).map(|number| self.0.join(format!("replaced-{number}")));
        let kept = names.find(|path| !path.exists()).ok_or(io::ErrorKind::AlreadyExists)?;
        fs::rename(self.0.join(RESTORING), &kept)?;
        sync(&self.0)?;
        fs::remove_file(kept.join(MOVED))?;
        Ok(fs::remove_dir(&kept).is_err().then_some(kept))
    }
}

/// Whether `dir` was restored from these paths. Their content is not compared: a nightly job may
/// have replaced the file that a forgotten flag names.
///
/// # Errors
///
/// If the directory cannot be read.
pub fn is_restored_from(dir: &Path, sources: &[PathBuf]) -> io::Result<bool> {
    if dir.join(RESTORING).try_exists()? {
        return Ok(false);
    }
    let expected = list(sources);
    for path in RESTORED.map(|name| dir.join(name)) {
        let mut found = Vec::new();
        if path.try_exists()? {
            File::open(path)?.take(expected.len() as u64 + 1).read_to_end(&mut found)?;
        }
        if found == expected {
            return Ok(true);
        }
    }
    Ok(false)
}

fn list(sources: &[PathBuf]) -> Vec<u8> {
    let line = |path: &PathBuf| {
        let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
        PathBuf::from_iter(path.components()).into_os_string().into_vec()
    };
    let mut lines: Vec<_> = sources.iter().map(line).collect();
    lines.sort();
    lines.join(&b'\n')
}

fn move_data(from: &Path, to: &Path) -> io::Result<()> {
    for name in DATA {
        if from.join(name).try_exists()? {
            fs::rename(from.join(name), to.join(name))?;
        }
    }
    sync(to)?;
    sync(from)
}

fn sync_tree(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            sync_tree(&entry?.path())?;
        }
    }
    match sync(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
