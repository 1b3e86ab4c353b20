//! The access log: a line of JSON about each request, written by a thread of its own.
//!
//! A core adds its lines to a buffer of its own, which the writer takes four times a second, or
//! after each megabyte. No request waits for a disk. Where the disk is slower than the clients,
//! lines are lost and counted, first those of the caller that has the most.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::mem;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tollgate_config::LogTarget;
use tollgate_core::escape;
use tollgate_runtime::share::{CallerId, Pool};
use tollgate_telemetry::metrics;

use crate::events::{self, log};

/// How often buffers are flushed.
const FLUSH_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum bytes buffered per core.
const BUFFER_BYTES_MAX: usize = 4 << 20;

/// A buffer of this size is flushed early. A fast core would fill it within the interval.
const FLUSH_BYTES: usize = BUFFER_BYTES_MAX / 4;

/// Other writers cannot split a write of this size to a pipe (`PIPE_BUF` of Linux).
const ATOMIC_BYTES: usize = 4_096;

/// The thread that writes.
pub(super) struct AccessLog {
    shared: Arc<Shared>,
    thread: JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    cores: Mutex<Vec<Arc<Mutex<Lines>>>>,
    requests: Mutex<Requests>,
    wakeup: Condvar,
}

/// The lines of one core that the writer has not taken.
struct Lines {
    text: Vec<u8>,
    /// The callers' shares of the bytes beyond [`FLUSH_BYTES`], which only a slow writer leaves.
    backlog: Pool,
}

/// What the writer is asked to do.
#[derive(Default)]
struct Requests {
    flush: bool,
    shut_down: bool,
}

/// Gives each core a buffer.
#[derive(Clone)]
pub(super) struct LogHandle(Arc<Shared>);

/// The buffer of one core.
pub(super) struct CoreBuffer {
    lines: Arc<Mutex<Lines>>,
    shared: Arc<Shared>,
}

impl AccessLog {
    /// Opens the file, and starts to write.
    pub(super) fn open(to: &LogTarget) -> io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let mut sink = Sink::open(to.clone())?;
        let lines = Arc::clone(&shared);
        let thread =
            std::thread::Builder::new().name("access-log".to_owned()).spawn(move || {
                let (mut is_last, mut buffers) = (false, Vec::new());
                while !is_last {
                    is_last = lines.wait(FLUSH_INTERVAL);
                    lines.swap(&mut buffers);
                    sink.write(&buffers);
                }
            })?;
        Ok(Self { shared, thread })
    }

    pub(super) fn handle(&self) -> LogHandle {
        LogHandle(Arc::clone(&self.shared))
    }

    /// Writes what is left.
    pub(super) fn shutdown(self) {
        self.shared.requests.lock().shut_down = true;
        self.shared.wakeup.notify_all();
        let _ = self.thread.join();
    }
}

impl Shared {
    /// Waits until the next flush is due. Returns whether it is the last.
    fn wait(&self, interval: Duration) -> bool {
        let mut requests = self.requests.lock();
        self.wakeup.wait_while_for(&mut requests, |it| !it.flush && !it.shut_down, interval);
        requests.flush = false;
        requests.shut_down
    }

    /// Takes the cores' buffers and gives them the written ones, whose memory is mapped already.
    fn swap(&self, written: &mut Vec<Vec<u8>>) {
        let cores = self.cores.lock();
        written.resize_with(cores.len(), Vec::new);
        for (core, buffer) in cores.iter().zip(written) {
            if buffer.len() < buffer.capacity() / 8 {
                *buffer = Vec::new();
            }
            buffer.clear();
            let mut lines = core.lock();
            mem::swap(&mut lines.text, buffer);
            lines.backlog.clear();
        }
    }
}

impl LogHandle {
    pub(super) fn core_buffer(&self) -> CoreBuffer {
        let backlog = Pool::new(BUFFER_BYTES_MAX - FLUSH_BYTES);
        let lines = Arc::new(Mutex::new(Lines { text: Vec::new(), backlog }));
        self.0.cores.lock().push(Arc::clone(&lines));
        CoreBuffer { lines, shared: Arc::clone(&self.0) }
    }
}

impl CoreBuffer {
    /// Adds the line that `write` appends. `caller` is asked only while the writer is behind.
    pub(super) fn add(&self, caller: impl FnOnce() -> CallerId, write: impl FnOnce(&mut Vec<u8>)) {
        let Lines { text, backlog } = &mut *self.lines.lock();
        let before = text.len();
        write(text);
        text.push(b'\n');
        if before >= FLUSH_BYTES {
            if backlog.spend(caller(), text.len() - before).is_err() {
                text.truncate(before);
                metrics::count_lost_lines(1);
            }
        } else if text.len() >= FLUSH_BYTES {
            self.shared.requests.lock().flush = true;
            self.shared.wakeup.notify_all();
        }
    }
}

/// The access log's destination.
struct Sink {
    to: LogTarget,
    /// `None` for standard output.
    file: Option<File>,
    is_failing: bool,
    /// Whether a failed write has left a part of a line.
    is_mid_line: bool,
}

impl Sink {
    fn open(to: LogTarget) -> io::Result<Self> {
        let file = match &to {
            LogTarget::Stdout => None,
            LogTarget::File { path, mode } => Some(append(path, *mode)?),
        };
        Ok(Self { to, file, is_failing: false, is_mid_line: false })
    }

    fn write(&mut self, buffers: &[Vec<u8>]) {
        if buffers.iter().all(Vec::is_empty) {
            return;
        }
        let (mut written, mut lost) = (self.reopen_if_rotated(), 0);
        // Escaping here keeps the scan off the cores that serve requests.
        for lines in buffers.iter().map(|lines| escape::serialized(lines)) {
            let (mut rest, is_mid_line) = (&*lines, &mut self.is_mid_line);
            written = written.and_then(|()| match &mut self.file {
                Some(file) => write_lines(file, &mut rest, usize::MAX, is_mid_line),
                // Standard error often goes to the same pipe.
                None => write_lines(&mut io::stdout(), &mut rest, ATOMIC_BYTES, is_mid_line),
            });
            lost += rest.iter().filter(|byte| **byte == b'\n').count();
        }
        // Log a full disk once, not four times a second.
        if let (Err(error), false) = (&written, self.is_failing) {
            log!(
                events::ACCESS_LOG_FAILED,
                %error,
                "cannot write the access log; entries are being lost"
            );
        }
        if written.is_err() {
            metrics::count_lost_lines(lost as u64);
        }
        self.is_failing = written.is_err();
    }

    /// Reopens the file if log rotation has moved it.
    fn reopen_if_rotated(&mut self) -> io::Result<()> {
        let (LogTarget::File { path, mode }, Some(file)) = (&self.to, &self.file) else {
            return Ok(());
        };
        let file_id = |metadata: std::fs::Metadata| (metadata.dev(), metadata.ino());
        if path.metadata().map(file_id).ok() != Some(file_id(file.metadata()?)) {
            (self.file, self.is_mid_line) = (Some(append(path, *mode)?), false);
        }
        Ok(())
    }
}

/// Writes whole lines, `bytes_max` at a time unless a line is longer. Leaves in `rest` what an error
/// has kept from being written.
fn write_lines(
    out: &mut impl Write,
    rest: &mut &[u8],
    bytes_max: usize,
    is_mid_line: &mut bool,
) -> io::Result<()> {
    if *is_mid_line {
        // The next line must not continue the fragment.
        out.write_all(b"\n")?;
        *is_mid_line = false;
    }
    while !rest.is_empty() {
        let is_end = |byte: &u8| *byte == b'\n';
        let last = rest[..rest.len().min(bytes_max)].iter().rposition(is_end);
        let last = last.or_else(|| rest.iter().position(is_end)).unwrap_or(rest.len() - 1);
        match out.write(&rest[..=last]) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => (*is_mid_line, *rest) = (!is_end(&rest[count - 1]), &rest[count..]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Opens the file for appending and restricts it to the given mode.
fn append(path: &Path, max: Option<u32>) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.create(true).append(true);
    let Some(max) = max else { return options.open(path) };
    let file = options.mode(max).open(path)?;
    let metadata = file.metadata()?;
    let mode = metadata.mode() & 0o7777;
    // Terminals and pipes belong to somebody else.
    if metadata.is_file() && mode & !max != 0 {
        let narrowed = file.set_permissions(Permissions::from_mode(mode & max));
        if let Err(error) = narrowed {
            let path = path.display();
            log!(
                events::ACCESS_LOG_OPEN,
                %path,
                %error,
                "cannot restrict the access log's permissions; the file mode remains {mode:04o}"
            );
        }
    }
    Ok(file)
}

#[cfg(test)]
#[path = "access_log_tests.rs"]
mod tests;
