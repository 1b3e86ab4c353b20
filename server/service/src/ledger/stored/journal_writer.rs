//! The journal's open files, and how far they reach.

use std::fs::File;
use std::io::{self, Write as _};
use std::sync::Arc;

use tollgate_raft::durable::FileWatch;

use super::end::JournalEnd;

#[derive(Default)]
pub(super) struct Writer {
    /// `None` after a failure, because the file then lacks a change.
    pub(super) file: Option<Arc<File>>,
    /// The file before it, until that is synced.
    pub(super) previous: Option<Arc<File>>,
    pub(super) end: JournalEnd,
    /// The file `end` and its copy; empty while a start would not read `file`.
    pub(super) end_files: Arc<[File]>,
    pub(super) end_watch: Option<FileWatch>,
    /// The revision of `end` that is on the disk.
    pub(super) synced_revision: u64,
    /// The file's bytes at the end of its compaction.
    pub(super) compacted: u64,
    pub(super) fault: Option<String>,
    pub(super) buffer: Vec<u8>,
}

impl Writer {
    pub(super) fn file(&self) -> io::Result<Arc<File>> {
        self.file.clone().ok_or_else(|| io::Error::other(self.fault.clone().unwrap_or_default()))
    }

    pub(super) fn write_buffer(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let Some(mut file) = self.file.as_deref() else { return Ok(()) };
        file.write_all(&self.buffer)?;
        let mut written = self.end.current.written;
        written.extend(&self.buffer);
        self.update_end(|end| end.current.written = written)
    }

    pub(super) fn update_end(&mut self, change: impl FnOnce(&mut JournalEnd)) -> io::Result<()> {
        change(&mut self.end);
        self.end.revision += 1;
        self.end_files.first().map_or(Ok(()), |file| self.end.write(file))
    }
}
