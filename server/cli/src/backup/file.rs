//! The destination of a backup. A file gets its name only once it is complete and on the disk.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

use tempfile::TempPath;

use super::{failed, is_stdio};
use crate::error::{CliError, next};
use crate::exit::Cause;
use crate::output::terminal;

const BUFFER_BYTES: usize = 64 << 10;

/// Bytes between two syncs. One large sync would delay those of a node on the same disk.
const SYNC_BYTES: usize = 4 << 20;

const EXISTS: &str = "it exists; choose a new name";

pub(super) struct BackupFile {
    output: BufWriter<File>,
    path: PathBuf,
    /// The file's name until it is complete; `None` for standard output.
    partial: Option<TempPath>,
    /// An empty file at `path`, such as `mktemp` leaves. Its lock lets only one backup replace it.
    placeholder: Option<File>,
    unsynced: usize,
}

impl BackupFile {
    pub(super) fn create(path: &Path) -> Result<Self, CliError> {
        if is_stdio(path) && terminal::is_stdout_tty() {
            let message = "cannot write a backup to a terminal; redirect the output, and run \
                `kubectl exec` without `-t`";
            return Err(CliError::new(Cause::Usage, message, next::OWN_HELP));
        }
        Self::open(path).map_err(|error| failed("write", path, error))
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        self.output.flush()?;
        let Some(partial) = self.partial else { return Ok(()) };
        self.output.get_ref().sync_all()?;
        let persisted = if self.placeholder.is_some() && is_empty_file(&self.path) {
            partial.persist(&self.path)
        } else {
            partial.persist_noclobber(&self.path)
        };
        persisted.map_err(|failure| match failure.error.kind() {
            io::ErrorKind::AlreadyExists => io::Error::other(EXISTS),
            _ => failure.error,
        })?;
        File::open(parent(&self.path))?.sync_all()
    }

    fn open(path: &Path) -> io::Result<Self> {
        if is_stdio(path) {
            let stdout = io::stdout().as_fd().try_clone_to_owned()?;
            return Ok(Self::new(stdout.into(), path));
        }
        let placeholder = lock_placeholder(path)?;
        let mut prefix = path.file_name().unwrap_or_default().to_owned();
        prefix.push(".");
        // The library creates it for its owner alone.
        let partial = tempfile::Builder::new()
            .prefix(&prefix)
            .suffix(".partial")
            .tempfile_in(parent(path))?;
        let (file, partial) = partial.into_parts();
        Ok(Self { partial: Some(partial), placeholder, ..Self::new(file, path) })
    }

    fn new(file: File, path: &Path) -> Self {
        let output = BufWriter::with_capacity(BUFFER_BYTES, file);
        Self { output, path: path.to_owned(), partial: None, placeholder: None, unsynced: 0 }
    }
}

impl Write for BackupFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.unsynced += bytes.len();
        if self.partial.is_some() && self.unsynced >= SYNC_BYTES {
            self.unsynced = 0;
            self.output.get_ref().sync_data()?;
        }
        self.output.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Fails early if anything but an unused, empty file is at `path`.
fn lock_placeholder(path: &Path) -> io::Result<Option<File>> {
    if fs::symlink_metadata(path).is_err() {
        return Ok(None);
    }
    // A forgotten `--verify` must not replace the only good backup.
    if !is_empty_file(path) {
        return Err(io::Error::other(EXISTS));
    }
    let file = File::options().write(true).open(path)?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(fs::TryLockError::WouldBlock) => Err(io::Error::other(EXISTS)),
        Err(fs::TryLockError::Error(error)) => Err(error),
    }
}

fn is_empty_file(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|it| it.is_file() && it.len() == 0)
}

fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(mut file: BackupFile, text: &str) -> io::Result<()> {
        file.write_all(text.as_bytes())?;
        file.finish()
    }

    #[test]
    fn slower_backup_replaces_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("monday");
        let slow = BackupFile::open(&path).unwrap();
        write(BackupFile::open(&path).unwrap(), "new").unwrap();
        assert!(write(slow, "old").is_err());
        assert_eq!(fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn empty_file_takes_one_backup() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("monday");
        fs::write(&path, "").unwrap();
        let first = BackupFile::open(&path).unwrap();
        assert!(BackupFile::open(&path).is_err());
        write(first, "first").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "first");
    }

    #[test]
    fn file_that_was_filled_stays() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("monday");
        fs::write(&path, "").unwrap();
        let backup = BackupFile::open(&path).unwrap();
        fs::write(&path, "notes").unwrap();
        assert!(write(backup, "backup").is_err());
        assert_eq!(fs::read_to_string(&path).unwrap(), "notes");
    }
}
