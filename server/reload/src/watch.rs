//! Watches the file system for configuration changes.
//!
//! It watches directories and files: an editor renames a new file over the old one, and Kubernetes
//! swaps the link `..data`. For a missing path it watches the nearest existing ancestor. It signals
//! only that something changed. Where watching fails, polling takes over (see `fingerprint.rs`).

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tollgate_config::{matches_pattern, ratelimit};
use tollgate_core::time::{Clock, Monotonic};
use tollgate_runtime::os::FileWatcher;

use crate::events::{self, log};

/// Most directories watched; files in further ones are only polled.
const DIRS_MAX: usize = 1_000;

/// The longest wait for a writer that pauses. Some never close their file.
const WRITER_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Coalesces change events into one wakeup and the time of the newest.
#[derive(Debug, Default)]
pub(super) struct ChangeSignal {
    newest: AtomicU64,
    is_unclosed: AtomicBool,
    wake: Notify,
}

impl ChangeSignal {
    /// The time of the latest change.
    pub(super) fn newest(&self) -> Monotonic {
        Monotonic::from_nanos(self.newest.load(Ordering::Acquire))
    }

    /// Whether a file may be half written, and so lack a route's guards.
    pub(super) fn is_unfinished(&self, now: Monotonic) -> bool {
        self.is_unclosed.load(Ordering::Acquire) && now < self.newest().plus(WRITER_PAUSE_MAX)
    }

    /// Waits for an unconsumed change.
    pub(super) async fn notified(&self) {
        self.wake.notified().await;
    }

    fn notify(&self, now: Monotonic, is_unclosed: bool) {
        self.is_unclosed.store(is_unclosed, Ordering::Release);
        self.newest.fetch_max(now.as_nanos(), Ordering::AcqRel);
        self.wake.notify_one();
    }
}

/// Watches the configuration's directories.
pub(super) struct ConfigWatcher {
    changes: Arc<ChangeSignal>,
    clock: Arc<dyn Clock>,
    watcher: Option<FileWatcher>,
    scope: Scope,
    /// The last failure that was logged.
    failure: Option<String>,
}

impl ConfigWatcher {
    /// Watches nothing yet.
    pub(super) fn new(changes: Arc<ChangeSignal>, clock: Arc<dyn Clock>) -> Self {
        Self { changes, clock, watcher: None, scope: Scope::default(), failure: None }
    }

    /// Watches what `file` and everything in `listed` depend on now; true if that is not what was
    /// watched before, so that changes may have gone unnoticed until now.
    pub(super) fn update(&mut self, file: Option<&Path>, listed: &[PathBuf]) -> bool {
        let scope = Scope::new(file, listed);
        let is_new = scope != self.scope;
        let mut files = ratelimit::files(listed);
        files.extend(file.map(ToOwned::to_owned));
        // A watch follows its inode, so even the same paths may need new ones.
        let failure = self.watch(&scope, &files).err();
        if failure.is_some() && failure != self.failure {
            let error = failure.as_deref().unwrap_or_default();
            log!(
                events::CONFIG_WATCH_FAILED,
                error,
                "cannot watch the configuration files for changes; polling every 30s instead"
            );
        }
        self.failure = failure;
        self.scope = scope;
        is_new
    }

    fn watch(&mut self, scope: &Scope, files: &[PathBuf]) -> Result<(), String> {
        let watcher = match &mut self.watcher {
            Some(watcher) => watcher,
            none => {
                let (changes, clock) = (Arc::clone(&self.changes), Arc::clone(&self.clock));
                let started = FileWatcher::start(move |it| changes.notify(clock.monotonic(), it));
                none.insert(started.map_err(|error| error.to_string())?)
            }
        };
        let dirs: Vec<_> = scope.dirs.iter().map(|(dir, _)| dir.as_path()).collect();
        let filter = scope.filter();
        watcher.watch(&dirs, files, Box::new(move |path| filter.matches_path(path)))
    }
}

/// The directories and entries that the configuration depends on.
#[derive(Debug, Default, PartialEq, Eq)]
struct Scope {
    /// Directories to watch, each with its inode, since it may be replaced.
    dirs: BTreeSet<(PathBuf, InodeId)>,
    /// Directories in which every file matters.
    whole_dirs: BTreeSet<PathBuf>,
    /// Names that matter in the other directories.
    file_names: BTreeSet<OsString>,
}

/// Device and inode of a directory.
type InodeId = Option<(u64, u64)>;

impl Scope {
    fn new(file: Option<&Path>, listed: &[PathBuf]) -> Self {
        let mut scope = Self::default();
        let mut dirs = BTreeSet::new();
        let named = file.into_iter().chain(listed.iter().map(PathBuf::as_path));
        let mut paths: BTreeSet<_> = named.map(ToOwned::to_owned).collect();
        paths.extend(listed.iter().flat_map(|source| ratelimit::dirs(source)));
        for path in &paths {
            let resolved = resolved(path);
            for path in std::iter::once(path.as_path()).chain(resolved.as_deref()) {
                if path.is_dir() {
                    dirs.insert(path.to_owned());
                    // Events have absolute paths, which keep a `..`.
                    let absolute = std::path::absolute(path);
                    scope.whole_dirs.insert(absolute.unwrap_or_else(|_| path.to_owned()));
                }
                dirs.insert(scope.add_name(path));
            }
            // A link on the way may be swapped, too.
            let links = path.ancestors().skip(1).filter(|ancestor| ancestor.is_symlink());
            dirs.extend(links.map(|link| scope.add_name(link)));
        }
        let dirs: BTreeSet<_> = dirs.into_iter().map(|path| scope.nearest(&path)).collect();
        let identified = dirs.into_iter().take(DIRS_MAX).map(|dir| {
            let inode_id = inode_id(&dir);
            (dir, inode_id)
        });
        scope.dirs = identified.collect();
        scope
    }

    /// Adds the path's file name and returns its parent.
    fn add_name(&mut self, path: &Path) -> PathBuf {
        self.file_names.extend(path.file_name().map(ToOwned::to_owned));
        match path.parent() {
            Some(parent) if parent.as_os_str().is_empty() => PathBuf::from("."),
            Some(parent) => parent.to_owned(),
            None => path.to_owned(),
        }
    }

    /// Returns the directory or its nearest existing ancestor, adding the missing components'
    /// names.
    fn nearest(&mut self, dir: &Path) -> PathBuf {
        let mut nearest = dir.to_owned();
        for part in dir.ancestors() {
            if nearest.is_dir() {
                break;
            }
            nearest = self.add_name(part);
        }
        nearest
    }

    fn filter(&self) -> EventFilter {
        EventFilter { whole_dirs: self.whole_dirs.clone(), file_names: self.file_names.clone() }
    }
}

/// Selects the changes that trigger a reload.
#[derive(Debug)]
struct EventFilter {
    whole_dirs: BTreeSet<PathBuf>,
    file_names: BTreeSet<OsString>,
}

impl EventFilter {
    fn matches_path(&self, path: &Path) -> bool {
        let Some(name) = path.file_name() else { return true };
        // Kubernetes' `..data`, and the folders that it leads to.
        if self.is_named(name) || name.as_encoded_bytes().starts_with(b"..") {
            return true;
        }
        let is_hidden = name.as_encoded_bytes().starts_with(b".");
        !is_hidden && path.parent().is_some_and(|dir| self.whole_dirs.contains(dir))
    }

    fn is_named(&self, name: &OsStr) -> bool {
        let matches = |watched: &OsString| {
            ratelimit::matches_name(watched, name) || matches_pattern(watched, name)
        };
        self.file_names.contains(name) || self.file_names.iter().any(matches)
    }
}

/// Resolves a path, even through a dangling symlink.
fn resolved(path: &Path) -> Option<PathBuf> {
    fs::canonicalize(path).ok().or_else(|| {
        let link = path.ancestors().find(|ancestor| ancestor.is_symlink())?;
        let target = link.parent()?.join(fs::read_link(link).ok()?);
        Some(target.join(path.strip_prefix(link).ok()?))
    })
}

fn inode_id(dir: &Path) -> InodeId {
    fs::metadata(dir).ok().map(|metadata| (metadata.dev(), metadata.ino()))
}

#[cfg(test)]
#[path = "watch_tests.rs"]
mod tests;
