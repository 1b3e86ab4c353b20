//! Simulates a full disk under the groups of a real data directory.

use std::cell::RefCell;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::dir::{Dir, DiskDir, WritableFile};

/// File systems allocate space in blocks of this size.
const BLOCK: u64 = 4_096;

thread_local! {
    static FULL: RefCell<Vec<PathBuf>> = const { RefCell::new(Vec::new()) };
}

/// Makes this thread's writes below a directory fail, until it is dropped.
pub(crate) struct FullDisk(PathBuf);

impl FullDisk {
    pub(crate) fn new(dir: &Path) -> Self {
        FULL.with_borrow_mut(|full| full.push(dir.to_owned()));
        Self(dir.to_owned())
    }
}

impl Drop for FullDisk {
    fn drop(&mut self) {
        FULL.with_borrow_mut(|full| full.retain(|dir| *dir != self.0));
    }
}

/// A directory that obeys [`FullDisk`].
pub(super) struct FillableDir {
    inner: DiskDir,
    path: PathBuf,
}

struct FillableFile {
    inner: Arc<dyn WritableFile>,
    dir: PathBuf,
}

impl FillableDir {
    pub(super) fn new(inner: DiskDir, path: PathBuf) -> Self {
        Self { inner, path }
    }
}

impl Dir for FillableDir {
    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        self.inner.read(name)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn WritableFile>> {
        Ok(Arc::new(FillableFile { inner: self.inner.create(name)?, dir: self.path.clone() }))
    }

    fn sync_file(&self, name: &str) -> io::Result<()> {
        self.inner.sync_file(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)
    }

    fn sync(&self) -> io::Result<()> {
        self.inner.sync()
    }
}

impl WritableFile for FillableFile {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        if !FULL.with_borrow(|full| full.iter().any(|dir| self.dir.starts_with(dir))) {
            return self.inner.write_at(bytes, at);
        }
        // The part that fits the last block is written all the same.
        let room = usize::try_from(at.next_multiple_of(BLOCK) - at).unwrap();
        self.inner.write_at(&bytes[..room.min(bytes.len())], at)?;
        Err(io::ErrorKind::StorageFull.into())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.inner.sync()
    }
}
