//! The destination of a backup. A file gets its name only once it is complete and on the disk.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

use tollgate_runtime::private_fs;

use super::{failed, is_stdio};
use crate::error::{CliError, next};
use crate::exit::Cause;
use crate::output::terminal;

const BUFFER_BYTES: usize = 64 << 10;

/// Bytes between two syncs. One large sync would delay those of a node on the same disk.
const SYNC_BYTES: usize = 4 << 20;

pub(super) struct BackupFile {
    output: BufWriter<File>,
    path: PathBuf,
    /// The file's name until it is complete; `None` for standard output.
    partial: Option<PathBuf>,
    unsynced: usize,
}

impl BackupFile {
    pub(super) fn create(path: &Path) -> Result<Self, CliError> {
        let (file, partial) = if is_stdio(path) {
            if terminal::is_stdout_tty() {
                let message = "cannot write a backup to a terminal; redirect the output, and run \
                    `kubectl exec` without `-t`";
                return Err(CliError::new(Cause::Usage, message, next::OWN_HELP));
            }
            (io::stdout().as_fd().try_clone_to_owned().map(File::from), None)
        } else {
            // A forgotten `--verify` must not replace the only good backup.
            if fs::symlink_metadata(path).is_ok_and(|it| !it.is_file() || it.len() > 0) {
                return Err(failed("write", path, "it exists; choose a new name"));
            }
            let mut partial = path.as_os_str().to_owned();
            partial.push(format!(".{:08x}.partial", getrandom::u32().unwrap_or_default()));
            (private_fs::create_new(partial.as_ref()), Some(partial.into()))
        };
        let file = file.map_err(|error| failed("write", path, error))?;
        let output = BufWriter::with_capacity(BUFFER_BYTES, file);
        Ok(Self { output, path: path.to_owned(), partial, unsynced: 0 })
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        self.output.flush()?;
        let Some(partial) = &self.partial else { return Ok(()) };
        self.output.get_ref().sync_all()?;
        fs::rename(partial, &self.path)?;
        let path = std::path::absolute(&self.path)?;
        File::open(path.parent().unwrap_or(&path))?.sync_all()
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

impl Drop for BackupFile {
    fn drop(&mut self) {
        if let Some(partial) = &self.partial {
            drop(fs::remove_file(partial));
        }
    }
}
