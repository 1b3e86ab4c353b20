//! A single node's counters in its data directory.
//!
//! ```text
//! counters/secret      the secret of the keys' hash
//! counters/journal-N   every change of a durable counter
//! counters/saved       all other counters, between an orderly stop and the next start
//! ```

mod frames;
mod journal;
mod saved;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use tollgate_core::key::KeySecret;
use tollgate_core::store::{DurableCounter, Shard, ShardBounds};
use tollgate_core::time::{Clock, LogClock, Wall};
use tollgate_runtime::private_fs;

pub(super) use self::journal::Journal;
use super::{Backend, Fallback, Ledger, LocalLedger};
use crate::events::{self, log};

/// The hits that a power failure can lose.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// A ledger that was read from a data directory.
pub struct StoredCounters {
    pub(crate) ledger: Arc<Ledger>,
    dir: PathBuf,
    /// Whether it has all counters of the last run.
    pub is_restored: bool,
}

/// The thread that flushes and compacts a ledger's files. Dropping it saves all counters, so no
/// request may be in flight then.
pub struct CounterFiles {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl StoredCounters {
    /// The directory of the counters in a data directory.
    pub const DIR: &str = "counters";

    /// Reads the counters in `data_dir`, which this process must have locked.
    ///
    /// # Errors
    /// A file cannot be read. The message names it.
    pub fn open(data_dir: &Path, bounds: ShardBounds, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let dir = data_dir.join(Self::DIR);
        private_fs::create_dir(&dir).map_err(in_file(&dir))?;
        let secret = read_secret(&dir).map_err(in_file(&dir.join("secret")))?;
        let (monotonic, wall) = (clock.monotonic(), clock.wall());
        let saved = saved::take(&dir, bounds, wall)?;
        let is_restored = saved.is_some();
        let (mut local, time) = match saved {
            Some((local, now)) => (local, LogClock::resume(now, Duration::ZERO, monotonic)),
            None => {
                let time = LogClock::new(monotonic, wall);
                (LocalLedger::new(bounds, time.now(monotonic)), time)
            }
        };
        local.journal = Some(Journal::open(&dir, &local)?);
        warn_of_future_windows(&local, wall);
        // The secret stays, so the numbers of reservations must not repeat.
        local.next_id = AtomicU64::new(time.now(monotonic).log.as_nanos());
        let (backend, fallback) = (Backend::Local(local), Fallback::new(bounds));
        Ok(Self {
            ledger: Arc::new(Ledger { backend, secret, clock, time, fallback }),
            dir,
            is_restored,
        })
    }

    /// The secret that its keys are hashed with.
    pub fn secret(&self) -> KeySecret {
        self.ledger.secret
    }

    /// Starts to maintain the files.
    ///
    /// # Errors
    /// The system refuses a thread.
    pub fn maintain(&self) -> io::Result<CounterFiles> {
        let ((stop, stopped), ledger, dir) =
            (mpsc::channel(), Arc::clone(&self.ledger), self.dir.clone());
        let run = move || {
            let Some((local, journal)) = ledger.journal() else { return };
            journal.maintain(local);
            while stopped.recv_timeout(SYNC_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                journal.maintain(local);
            }
            if journal.has_fault() {
                journal.maintain(local);
            }
            if let Err(error) = journal.sync().and(saved::write(&dir, local, ledger.local_now())) {
                log!(events::COUNTERS_NOT_SAVED, folder = %dir.display(), %error, "cannot save the counters");
            }
        };
        Ok(CounterFiles {
            stop,
            thread: Some(std::thread::Builder::new().name("counters".into()).spawn(run)?),
        })
    }
}

impl Drop for CounterFiles {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            log!(
                events::COUNTERS_NOT_SAVED,
                error = "its thread panicked",
                "cannot save the counters"
            );
        }
    }
}

impl Ledger {
    /// Why a single node cannot write its durable counters.
    pub fn disk_fault(&self) -> Option<String> {
        self.journal()?.1.fault()
    }

    fn journal(&self) -> Option<(&LocalLedger, &Journal)> {
        self.local().and_then(|local| Some((local, local.journal.as_ref()?)))
    }
}

/// Such counters were hit while the clock was ahead, and now reset late.
fn warn_of_future_windows(ledger: &LocalLedger, wall: Wall) {
    let limit = wall.plus(saved::CLOCK_BACK_MAX);
    let is_ahead = |it: &DurableCounter| it.account().is_some_and(|it| it.window.starts > limit);
    let count_in =
        |shard: &Shard| shard.accounts().iter_after(None).filter(|it| is_ahead(it.1)).count();
    let count: usize = ledger.shards.iter().map(|shard| count_in(&shard.lock())).sum();
    if count > 0 {
        log!(
            events::COUNTERS_AHEAD_OF_CLOCK,
            count,
            "the windows of some durable counters start in the future; see docs/quotas.md#a-wrong-clock"
        );
    }
}

/// The stored secret, or a new one in an empty directory.
fn read_secret(dir: &Path) -> io::Result<KeySecret> {
    let (path, partial) = (dir.join("secret"), dir.join("secret.new"));
    let is_other = |entry: io::Result<fs::DirEntry>| entry.is_ok_and(|it| it.path() != partial);
    if !fs::read_dir(dir)?.any(is_other) {
        let (mut file, mut secret) = (private_fs::create(&partial)?, [0; 16]);
        getrandom::fill(&mut secret).map_err(io::Error::other)?;
        file.write_all(&secret)?;
        file.sync_all()?;
        fs::rename(&partial, &path)?;
        File::open(dir)?.sync_all()?;
    }
    let damaged = |_| io::Error::other("the file is damaged; restore the directory from a backup");
    Ok(KeySecret::new(fs::read(path)?.try_into().map_err(damaged)?))
}

fn in_file(path: &Path) -> impl Fn(io::Error) -> io::Error + use<'_> {
    move |error| io::Error::new(error.kind(), format!("cannot use {}: {error}", path.display()))
}
