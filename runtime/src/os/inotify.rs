//! Watches directories for changed entries, and files for writes (`inotify(7)`).
//!
//! Writes are not watched through the directory: the kernel would report every line of a log there.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;

use super::Filter;

const DIR_EVENTS: WatchFlags = WatchFlags::CREATE
    .union(WatchFlags::DELETE)
    .union(WatchFlags::MOVE)
    .union(WatchFlags::ATTRIB)
    .union(WatchFlags::DELETE_SELF)
    .union(WatchFlags::MOVE_SELF);

/// A write through a memory map shows only when the file is closed.
const FILE_EVENTS: WatchFlags = WatchFlags::MODIFY.union(WatchFlags::CLOSE_WRITE);

/// Bytes of events that are read at once. The longest event has 272.
const BUFFER_BYTES: usize = 4_096;

/// An inotify instance, and the thread that reads it until this is dropped.
pub struct Inotify(Arc<Mutex<Watches>>);

struct Watches {
    fd: Arc<OwnedFd>,
    /// The paths that lead to each watched directory. A watched file has none.
    by_descriptor: BTreeMap<i32, Vec<PathBuf>>,
    /// The files that were written, and not closed since.
    unclosed: BTreeSet<i32>,
    filter: Filter,
}

impl Inotify {
    /// Starts without watches. `on_change` runs on the reading thread, and learns whether a writer
    /// still has a file open.
    pub fn start(on_change: impl Fn(bool) + Send + 'static) -> io::Result<Self> {
        let fd = Arc::new(inotify::init(CreateFlags::CLOEXEC)?);
        let watches = Arc::new(Mutex::new(Watches::new(Arc::clone(&fd))));
        let shared = Arc::downgrade(&watches);
        let thread = std::thread::Builder::new().name("config-watch".to_owned());
        thread.spawn(move || read_events(&fd, &shared, on_change))?;
        Ok(Self(watches))
    }

    /// Replaces all watches. Those that stay lose no event.
    ///
    /// # Errors
    /// A path that cannot be watched, and the reason. The other paths are watched.
    pub fn watch(&self, dirs: &[&Path], files: &[PathBuf], filter: Filter) -> Result<(), String> {
        self.0.lock().replace(dirs, files, filter)
    }
}

impl Watches {
    fn new(fd: Arc<OwnedFd>) -> Self {
        Self {
            fd,
            by_descriptor: BTreeMap::new(),
            unclosed: BTreeSet::new(),
            filter: Box::new(|_| false),
        }
    }

    fn replace(&mut self, dirs: &[&Path], files: &[PathBuf], filter: Filter) -> Result<(), String> {
        self.filter = filter;
        let previous = std::mem::take(&mut self.by_descriptor);
        let mut result = Ok(());
        let failed = |path: &Path, error: io::Error| format!("{}: {error}", path.display());
        for dir in dirs {
            result = result.and(self.add_dir(dir).map_err(|error| failed(dir, error)));
        }
        for file in files {
            result = result.and(self.add_file(file).map_err(|error| failed(file, error)));
        }
        for stale in previous.keys().filter(|it| !self.by_descriptor.contains_key(it)) {
            // The watch of a deleted file is gone already.
            let _ = inotify::remove_watch(&self.fd, *stale);
        }
        result
    }

    fn add_dir(&mut self, dir: &Path) -> io::Result<()> {
        let descriptor = inotify::add_watch(&self.fd, dir, DIR_EVENTS)?;
        self.by_descriptor.entry(descriptor).or_default().push(std::path::absolute(dir)?);
        Ok(())
    }

    fn add_file(&mut self, file: &Path) -> io::Result<()> {
        if !file.is_file() {
            return Ok(());
        }
        match inotify::add_watch(&self.fd, file, FILE_EVENTS) {
            // Its directory reports when the file appears or becomes readable.
            Err(Errno::NOENT | Errno::ACCESS) => {}
            added => {
                self.by_descriptor.entry(added?).or_default();
            }
        }
        Ok(())
    }

    /// Returns whether an event is a change that matters.
    fn handle(&mut self, event: &inotify::Event<'_>) -> bool {
        // Without a name, it is about a watched file or directory itself, or events were lost.
        let Some(name) = event.file_name() else {
            if event.events().contains(ReadFlags::MODIFY) {
                self.unclosed.insert(event.wd());
            } else {
                self.unclosed.remove(&event.wd());
            }
            return !event.events().contains(ReadFlags::IGNORED);
        };
        let dirs = self.by_descriptor.get(&event.wd()).into_iter().flatten();
        let mut paths = dirs.map(|dir| dir.join(OsStr::from_bytes(name.to_bytes())));
        let Some(path) = paths.find(|path| (self.filter)(path)) else { return false };
        // Writes to a new file must delay the reload, which also reports a failure to watch it.
        drop(self.add_file(&path));
        true
    }
}

impl Drop for Watches {
    /// Each removal is an event, which wakes the thread.
    fn drop(&mut self) {
        drop(self.replace(&[], &[], Box::new(|_| false)));
    }
}

fn read_events(fd: &OwnedFd, watches: &Weak<Mutex<Watches>>, on_change: impl Fn(bool)) {
    let mut buffer = [MaybeUninit::uninit(); BUFFER_BYTES];
    let mut reader = inotify::Reader::new(fd, &mut buffer);
    loop {
        match (reader.next(), watches.upgrade()) {
            (Ok(event), Some(watches)) => {
                let mut watches = watches.lock();
                if watches.handle(&event) {
                    on_change(!watches.unclosed.is_empty());
                }
            }
            (Err(Errno::INTR), _) => {}
            // No other error applies to a blocking read with room for an event.
            _ => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Watches `a.yaml`, without a thread.
    fn watch(dir: &Path) -> Watches {
        let fd = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).unwrap();
        let mut watches = Watches::new(Arc::new(fd));
        let filter = Box::new(|path: &Path| path.ends_with("a.yaml"));
        watches.replace(&[dir], &[dir.join("a.yaml")], filter).unwrap();
        watches
    }

    /// For each queued event, whether it matters.
    fn events(watches: &mut Watches) -> Vec<bool> {
        let mut buffer = [MaybeUninit::uninit(); BUFFER_BYTES];
        let mut reader = inotify::Reader::new(Arc::clone(&watches.fd), &mut buffer);
        std::iter::from_fn(|| Some(watches.handle(&reader.next().ok()?))).collect()
    }

    #[test]
    fn reads_and_other_writes_wake_nothing() {
        let _forks = crate::exclude_forks();
        let dir = tempfile::tempdir().unwrap();
        let [config, log] = ["a.yaml", "access.log"].map(|name| dir.path().join(name));
        fs::write(&config, "").unwrap();
        fs::write(&log, "").unwrap();
        let mut watches = watch(dir.path());
        fs::write(&log, "a line").unwrap();
        fs::read(&config).unwrap();
        assert!(events(&mut watches).is_empty());
        fs::write(&config, "in place").unwrap();
        assert!(events(&mut watches).contains(&true));
    }

    #[test]
    fn written_file_is_unclosed_until_its_writer_ends() {
        let _forks = crate::exclude_forks();
        let dir = tempfile::tempdir().unwrap();
        let mut writer = fs::File::create_new(dir.path().join("a.yaml")).unwrap();
        let mut watches = watch(dir.path());
        io::Write::write_all(&mut writer, b"half").unwrap();
        assert_eq!((events(&mut watches), watches.unclosed.len()), (vec![true], 1));
        drop(writer);
        assert_eq!((events(&mut watches), watches.unclosed.len()), (vec![true], 0));
    }

    #[test]
    fn replacing_file_is_watched_at_once() {
        let _forks = crate::exclude_forks();
        let dir = tempfile::tempdir().unwrap();
        let [config, draft] = ["a.yaml", "draft"].map(|name| dir.path().join(name));
        let mut watches = watch(dir.path());
        for _ in 0..2 {
            fs::write(&draft, "").unwrap();
            assert_eq!(events(&mut watches), [false]);
            fs::rename(&draft, &config).unwrap();
            assert!(events(&mut watches).contains(&true));
            fs::write(&config, "in place").unwrap();
            assert!(events(&mut watches).contains(&true));
        }
    }
}
