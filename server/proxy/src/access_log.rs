//! The access log: a line of JSON about each request, written by a thread of its own.
//!
//! A core adds its lines to a buffer of its own, whose lock is taken by nobody else but every quarter of a second;
//! no request wakes a thread or waits for a disk. Where the disk is slower than the clients, lines are lost and
//! counted.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::mem;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use serde::Serialize;
use tollgate_config::LogTo;
use tollgate_telemetry::metrics;

/// How long a line waits.
const WAIT: Duration = Duration::from_millis(250);

/// Bytes that a core keeps for the thread.
const KEPT_MAX: usize = 4 << 20;

/// The thread that writes.
pub(super) struct AccessLog {
    shared: Arc<Shared>,
    thread: JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    cores: Mutex<Vec<Arc<Mutex<Vec<u8>>>>>,
    has_ended: Mutex<bool>,
    ending: Condvar,
}

/// Gives each core a buffer.
#[derive(Clone)]
pub(super) struct Lines(Arc<Shared>);

/// The buffer of one core.
pub(super) struct OfCore(Arc<Mutex<Vec<u8>>>);

impl AccessLog {
    /// Opens the file, and starts to write.
    pub(super) fn open(to: &LogTo) -> io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let mut out = Out::open(to.clone())?;
        let lines = Arc::clone(&shared);
        let thread =
            std::thread::Builder::new().name("access-log".to_owned()).spawn(move || {
                let mut has_ended = false;
                while !has_ended {
                    let mut ended = lines.has_ended.lock();
                    if !*ended {
                        lines.ending.wait_for(&mut ended, WAIT);
                    }
                    has_ended = *ended;
                    drop(ended);
                    out.write(&lines.take());
                }
            })?;
        Ok(Self { shared, thread })
    }

    pub(super) fn lines(&self) -> Lines {
        Lines(Arc::clone(&self.shared))
    }

    /// Writes what is left.
    pub(super) fn end(self) {
        *self.shared.has_ended.lock() = true;
        self.shared.ending.notify_all();
        let _ = self.thread.join();
    }
}

impl Shared {
    fn take(&self) -> Vec<Vec<u8>> {
        self.cores.lock().iter().map(|core| mem::take(&mut *core.lock())).collect()
    }
}

impl Lines {
    pub(super) fn of_core(&self) -> OfCore {
        let buffer = Arc::default();
        self.0.cores.lock().push(Arc::clone(&buffer));
        OfCore(buffer)
    }
}

impl OfCore {
    pub(super) fn add(&self, line: &impl Serialize) {
        let mut buffer = self.0.lock();
        let before = buffer.len();
        let is_written = before < KEPT_MAX && serde_json::to_writer(&mut *buffer, line).is_ok();
        if is_written {
            buffer.push(b'\n');
        } else {
            buffer.truncate(before);
            metrics::count_lost_lines(1);
        }
    }
}

/// Where lines go.
struct Out {
    to: LogTo,
    /// Nothing for standard output.
    file: Option<File>,
    is_failing: bool,
}

impl Out {
    fn open(to: LogTo) -> io::Result<Self> {
        let file = match &to {
            LogTo::Stdout => None,
            LogTo::File { path, mode } => Some(append(path, *mode)?),
        };
        Ok(Self { to, file, is_failing: false })
    }

    fn write(&mut self, buffers: &[Vec<u8>]) {
        if buffers.iter().all(Vec::is_empty) {
            return;
        }
        let written = self.follow().and_then(|()| {
            buffers.iter().try_for_each(|lines| match &mut self.file {
                Some(file) => file.write_all(lines),
                None => io::stdout().write_all(lines),
            })
        });
        // A full disk is told once, not four times a second.
        if let (Err(error), false) = (&written, self.is_failing) {
            tracing::error!(event = "access_log_failed", %error);
        }
        if written.is_err() {
            let lines = buffers.iter().flatten().filter(|byte| **byte == b'\n').count();
            metrics::count_lost_lines(lines as u64);
        }
        self.is_failing = written.is_err();
    }

    /// Opens the file anew if somebody has moved it, as those do who keep logs short.
    fn follow(&mut self) -> io::Result<()> {
        let (LogTo::File { path, mode }, Some(file)) = (&self.to, &self.file) else {
            return Ok(());
        };
        let place = |found: std::fs::Metadata| (found.dev(), found.ino());
        if path.metadata().map(place).ok() != Some(place(file.metadata()?)) {
            self.file = Some(append(path, *mode)?);
        }
        Ok(())
    }
}

/// Opens the file, whose mode gives no more than `most`.
fn append(path: &Path, most: Option<u32>) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.create(true).append(true);
    let Some(most) = most else { return options.open(path) };
    let file = options.mode(most).open(path)?;
    let found = file.metadata()?;
    let mode = found.mode() & 0o7777;
    // Terminals and pipes belong to somebody else.
    if found.is_file() && mode & !most != 0 {
        let narrowed = file.set_permissions(Permissions::from_mode(mode & most));
        if let Err(error) = narrowed {
            let path = path.display();
            tracing::warn!(event = "access_log_open", %path, %error, "its mode stays {mode:04o}");
        }
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::json;

    use super::*;

    #[test]
    fn every_line_is_written_also_after_the_file_was_moved() {
        let folder = tempfile::tempdir().unwrap();
        let (path, moved) = (folder.path().join("log"), folder.path().join("moved"));
        let to = LogTo::File { path: path.clone(), mode: None };
        let mut out = Out::open(to.clone()).unwrap();
        out.write(&[b"1\n".to_vec(), b"2\n".to_vec()]);
        fs::rename(&path, &moved).unwrap();
        out.write(&[b"3\n".to_vec()]);
        assert_eq!(fs::read(&moved).unwrap(), b"1\n2\n");
        assert_eq!(fs::read(&path).unwrap(), b"3\n");
        let log = AccessLog::open(&to).unwrap();
        let cores = [log.lines().of_core(), log.lines().of_core()];
        cores.iter().for_each(|core| core.add(&json!({"path": "/\n\u{1b}\""})));
        log.end();
        let lines = fs::read_to_string(&path).unwrap();
        assert_eq!(lines, "3\n".to_owned() + &"{\"path\":\"/\\n\\u001b\\\"\"}\n".repeat(2));
    }

    #[test]
    fn a_mode_narrows_new_files_and_old_ones() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o7777;
        fs::write(&path, "before\n").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        let opened = |mode| Out::open(LogTo::File { path: path.clone(), mode }).unwrap();
        // Without one, nobody loses what they read until now.
        drop(opened(None));
        assert_eq!(mode(&path), 0o644);
        let mut out = opened(Some(0o640));
        assert_eq!(mode(&path), 0o640);
        fs::rename(&path, folder.path().join("moved")).unwrap();
        out.write(&[b"after\n".to_vec()]);
        assert_eq!((fs::read(&path).unwrap(), mode(&path) & !0o640), (b"after\n".to_vec(), 0));
    }
}
