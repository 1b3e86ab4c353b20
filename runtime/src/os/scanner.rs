//! Watches directories and files by comparing their metadata, on systems without inotify.
//!
//! Metadata does not show an open writer, so a change is unfinished until a scan finds no more.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, thread};

use parking_lot::Mutex;

use super::Filter;

/// The time between scans. A change is finished after at most two.
const INTERVAL: Duration = Duration::from_millis(500);

/// The most entries that a scan reads of one directory.
const ENTRIES_MAX: usize = 10_000;

/// A thread that scans the watched paths until this is dropped.
pub struct Scanner(Arc<Mutex<Option<Watches>>>);

struct Watches {
    dirs: Vec<PathBuf>,
    files: Vec<PathBuf>,
    filter: Filter,
}

#[derive(Debug, PartialEq)]
enum Stamp {
    Entry { inode: u64 },
    File { inode: u64, length: u64, changed: [i64; 2] },
}

impl Scanner {
    /// Starts without watches. `on_change` runs on the scanning thread, and learns whether the
    /// change is unfinished.
    pub fn start(on_change: impl Fn(bool) + Send + 'static) -> io::Result<Self> {
        let scanner = Self(Arc::default());
        let shared = Arc::downgrade(&scanner.0);
        thread::Builder::new().name("config-watch".to_owned()).spawn(move || {
            let mut previous = None;
            let mut was_changed = false;
            while let Some(watches) = shared.upgrade() {
                let current = watches.lock().as_ref().map(Watches::scan);
                let is_changed = current != previous;
                if is_changed || was_changed {
                    on_change(is_changed);
                }
                previous = current;
                was_changed = is_changed;
                thread::sleep(INTERVAL);
            }
        })?;
        Ok(scanner)
    }

    /// Replaces all watches, and never fails. A new path counts as a change, so none is lost.
    pub fn watch(&self, dirs: &[&Path], files: &[PathBuf], filter: Filter) -> Result<(), String> {
        let dirs = dirs.iter().flat_map(std::path::absolute).collect();
        *self.0.lock() = Some(Watches { dirs, files: files.to_vec(), filter });
        Ok(())
    }
}

impl Watches {
    fn scan(&self) -> BTreeMap<PathBuf, Stamp> {
        let mut stamps = BTreeMap::new();
        for entries in self.dirs.iter().flat_map(fs::read_dir) {
            for path in entries.take(ENTRIES_MAX).flatten().map(|entry| entry.path()) {
                if (self.filter)(&path)
                    && let Ok(entry) = path.metadata()
                {
                    stamps.insert(path, Stamp::Entry { inode: entry.ino() });
                }
            }
        }
        for path in &self.files {
            let Ok(file) = path.metadata() else { continue };
            let changed = [file.ctime(), file.ctime_nsec()];
            let stamp = Stamp::File { inode: file.ino(), length: file.len(), changed };
            stamps.insert(path.clone(), stamp);
        }
        stamps
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::sync::mpsc::{self, RecvTimeoutError};

    use super::*;

    #[test]
    fn only_relevant_changes_alter_a_scan() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let filter = Box::new(|path: &Path| !path.ends_with("draft"));
        let watches = Watches { dirs: vec![path("")], files: vec![path("a.yaml")], filter };
        let mut previous = watches.scan();
        let mut is_noticed = |change: io::Result<()>| {
            change.unwrap();
            std::mem::replace(&mut previous, watches.scan()) != previous
        };
        assert!(is_noticed(fs::write(path("a.yaml"), "new")));
        assert!(is_noticed(fs::write(path("a.yaml"), "in place")));
        assert!(!is_noticed(fs::read(path("a.yaml")).map(drop)));
        assert!(!is_noticed(fs::write(path("draft"), "replaced")));
        assert!(is_noticed(fs::rename(path("draft"), path("a.yaml"))));
        assert!(is_noticed(fs::write(path("log"), "")));
        assert!(!is_noticed(fs::write(path("log"), "a line")));
        for target in ["log", "a.yaml"] {
            symlink(target, path("draft")).unwrap();
            assert!(is_noticed(fs::rename(path("draft"), path("..data"))));
        }
        assert!(is_noticed(fs::remove_file(path("a.yaml"))));
    }

    #[test]
    fn change_is_finished_by_a_quiet_scan() {
        let dir = tempfile::tempdir().unwrap();
        let (sender, changes) = mpsc::channel();
        let next = || changes.recv_timeout(Duration::from_secs(60));
        let scanner = Scanner::start(move |change| sender.send(change).unwrap()).unwrap();
        let watch = || scanner.watch(&[dir.path()], &[], Box::new(|_| true)).unwrap();
        watch();
        assert_eq!([next(), next()], [Ok(true), Ok(false)]);
        fs::write(dir.path().join("a.yaml"), "").unwrap();
        watch();
        assert_eq!([next(), next()], [Ok(true), Ok(false)]);
        drop(scanner);
        assert_eq!(next(), Err(RecvTimeoutError::Disconnected));
    }
}
