//! Notices that an open file was deleted or replaced: writes to it succeed, but no start reads them.
//!
//! It watches a log's `end`. While that stays, the directory is this process's, and it may rewrite
//! the other files.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::{fs, io};

/// The path and the inode of a file that this process keeps open.
#[derive(Clone, Debug)]
pub struct FileWatch {
    path: PathBuf,
    inode: u64,
}

impl FileWatch {
    /// Watches the file that is at `path` now; `None` if there is none.
    pub fn new(path: PathBuf) -> Option<Self> {
        Some(Self { inode: fs::metadata(&path).ok()?.ino(), path })
    }

    /// Checks that the path still leads to the file.
    ///
    /// # Errors
    ///
    /// If it leads to another file, or to none.
    pub fn check(&self) -> io::Result<()> {
        match fs::metadata(&self.path) {
            Ok(found) if found.ino() == self.inode => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Ok(()),
            _ => Err(io::Error::other(format!(
                "{} was deleted, moved or replaced while in use; move it back, or save this node's \
                 data with `tollgate backup` or `tollgate cluster snapshot` before you stop it",
                self.path.display()
            ))),
        }
    }
}
