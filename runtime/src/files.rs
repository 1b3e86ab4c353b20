//! The process's limit of open files, and opening a file without blocking on a pipe.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use rustix::fs::OFlags;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the soft limit as far as possible, also for future child processes, and returns it.
pub fn raise() -> usize {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let highest = crate::os::open_files_max(maximum);
    let raised = setrlimit(Resource::Nofile, Rlimit { current: highest, maximum });
    let files = if raised.is_ok() { highest } else { current };
    // Without a number there is no limit.
    files.map_or(usize::MAX, |files| usize::try_from(files).unwrap_or(usize::MAX))
}

/// Opens the file at `path` if it is a regular one, and never waits for it. A folder opens, too, as
/// the system lets it.
pub fn open_regular(path: &Path) -> io::Result<File> {
    let refused = |metadata: std::fs::Metadata| {
        let message = "not a regular file; a pipe or device is not supported because the file is \
                       read again on reload";
        let is_supported = metadata.is_file() || metadata.is_dir();
        (!is_supported).then(|| io::Error::new(io::ErrorKind::InvalidInput, message))
    };
    if let Some(error) = refused(path.metadata()?) {
        return Err(error);
    }
    // A pipe may have taken the file's place meanwhile.
    let flags = OFlags::NONBLOCK.bits().cast_signed();
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path)?;
    refused(file.metadata()?).map_or(Ok(file), Err)
}
