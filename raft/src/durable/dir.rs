//! The minimal directory abstraction under the log and snapshots. Tests replace it to lose unsynced
//! data or fail writes.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tollgate_runtime::private_fs;

/// Held while the folder is in use: two processes that append to one log would corrupt it.
const LOCK: &str = "lock";

/// Suffix of a file until it is complete.
pub(super) const TEMP_SUFFIX: &str = ".new";

/// Files by their names.
pub(super) trait Dir: Send + Sync {
    /// Lists all files.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Reads a file from its beginning.
    fn read(&self, name: &str) -> io::Result<Box<dyn Read + Send>>;

    /// Makes an empty file, in the place of an old one.
    fn create(&self, name: &str) -> io::Result<Arc<dyn WritableFile>>;

    /// Returns when all bytes of a file are on the disk, regardless of the writer.
    fn sync_file(&self, name: &str) -> io::Result<()>;

    /// Renames a file atomically.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    fn remove(&self, name: &str) -> io::Result<()>;

    fn remove_if_exists(&self, name: &str) -> io::Result<()> {
        match self.remove(name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns when all names are on the disk.
    fn sync(&self) -> io::Result<()>;

    /// Where other programs can change the files.
    fn path(&self) -> Option<&Path> {
        None
    }

    /// The room on the volume, if it is known.
    fn available_bytes(&self) -> Option<u64> {
        None
    }
}

/// A file that is being written.
pub(super) trait WritableFile: Send + Sync {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()>;

    /// Resizes the file. Bytes beyond the old length read as zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Returns when all bytes are on the disk.
    fn sync(&self) -> io::Result<()>;
}

/// A real directory, which no other process writes.
pub(super) struct DiskDir {
    path: PathBuf,
    _lock: Option<File>,
}

impl DiskDir {
    /// Makes the folder if there is none; `None` if another process has it.
    pub(super) fn open(path: &Path) -> io::Result<Option<Self>> {
        create_dir_synced(path)?;
        let lock = private_fs::create(&path.join(LOCK))?;
        Self::locked(path, lock.try_lock(), lock)
    }

    /// Opens the folder without changing it; `None` if another process writes it.
    pub(super) fn open_to_read(path: &Path) -> io::Result<Option<Self>> {
        match File::open(path.join(LOCK)) {
            Ok(lock) => Self::locked(path, lock.try_lock_shared(), lock),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(Some(Self { path: path.to_owned(), _lock: None }))
            }
            Err(error) => Err(error),
        }
    }

    fn locked(
        path: &Path,
        attempt: Result<(), TryLockError>,
        lock: File,
    ) -> io::Result<Option<Self>> {
        match attempt {
            Ok(()) => Ok(Some(Self { path: path.to_owned(), _lock: Some(lock) })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

/// An exclusive lock on a directory, released on drop.
pub struct DirLock {
    _dir: DiskDir,
}

impl DirLock {
    /// Locks a directory, creating it if needed; `None` if another process holds it.
    ///
    /// # Errors
    ///
    /// If it cannot be made or written to.
    pub fn try_acquire(path: &Path) -> io::Result<Option<Self>> {
        Ok(DiskDir::open(path)?.map(|dir| Self { _dir: dir }))
    }
}

/// Creates a directory and its missing parents, and returns when their names are on the disk.
///
/// # Errors
///
/// Any I/O error.
pub fn create_dir_synced(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing = path.ancestors().take_while(|dir| !dir.exists()).count();
    private_fs::create_dir(&path)?;
    path.ancestors().skip(1).take(missing).try_for_each(|parent| File::open(parent)?.sync_all())
}

/// Atomically replaces a file and syncs it to disk.
///
/// # Errors
///
/// Any I/O error.
pub fn write_atomic(dir: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let temp = dir.join(format!("{name}{TEMP_SUFFIX}"));
    let mut file = private_fs::create(&temp)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temp, dir.join(name))?;
    File::open(dir)?.sync_all()
}

impl Dir for DiskDir {
    fn list(&self) -> io::Result<Vec<String>> {
        let files = fs::read_dir(&self.path)?;
        files.map(|file| Ok(file?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(File::open(self.path.join(name))?))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn WritableFile>> {
        Ok(Arc::new(private_fs::create(&self.path.join(name))?))
    }

    fn sync_file(&self, name: &str) -> io::Result<()> {
        File::open(self.path.join(name))?.sync_all()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))
    }

    fn sync(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }

    fn path(&self) -> Option<&Path> {
        Some(&self.path)
    }

    fn available_bytes(&self) -> Option<u64> {
        super::available_bytes(&self.path).ok()
    }
}

impl WritableFile for File {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.write_all_at(bytes, at)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        Self::set_len(self, len)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}
