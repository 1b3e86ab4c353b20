//! A single node's counters in its data directory.
//!
//! ```text
//! counters/secret      the secret of the keys' hash
//! counters/journal-N   every change of a durable counter, and the requests that may change it
//! counters/lasting     bans and long windows, as of the last second
//! counters/saved       all other counters, between an orderly stop and the next start
//! counters/keys-N      the idempotency keys of the last seconds
//! counters/end         what those files hold at least
//! counters/newest      the number of the last journal file that was begun
//! groups/0/counters-end  a recent copy of it
//! ```

mod admissions;
mod backup;
#[cfg(test)]
mod damage_tests;
mod end;
mod frames;
mod inventory;
mod journal;
mod journal_writer;
mod key_log;
mod lasting;
mod replay;
mod saved;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use tollgate_core::key::KeySecret;
use tollgate_core::store::{DurableCounter, Shard, ShardBounds};
use tollgate_core::time::{Clock, LogClock, Wall};
use tollgate_raft::durable::{DirLock, SYNC_INTERVAL, Tolerance, create_dir_synced, write_atomic};
use tollgate_raft::meta::LEVEL_OF_SAFE_COUNTING;

use self::inventory::{Inventory, SECRET};
pub(super) use self::journal::Journal;
pub(crate) use self::key_log::{KeyLog, KeyState};
use self::lasting::LastingFile;
use self::replay::{Replayed, replay};
use super::decisions::LocalDecisions;
use super::{Backend, Fallback, Ledger, LedgerError, LocalLedger};
use crate::events::{self, log};
use tollgate_raft::snapshot::BlockingExecutor;

/// A ledger that was read from a data directory.
pub struct StoredCounters {
    pub(crate) ledger: Arc<Ledger>,
    dir: PathBuf,
    /// Whether it has all counters of the last run.
    pub is_restored: bool,
    /// The damage that [`Tolerance::Damage`] accepted.
    pub losses: Vec<String>,
}

/// The threads that flush and compact a ledger's files. Dropping them saves all counters, so no
/// request may be in flight then.
pub struct CounterFiles {
    stops: Vec<mpsc::Sender<()>>,
    threads: Vec<JoinHandle<()>>,
}

impl StoredCounters {
    /// The directory of the counters in a data directory.
    pub const DIR: &str = "counters";

    /// Checks that the records and the counters in `data_dir` are both there, and of the same run.
    /// Call it before the records are opened, which creates and changes their files.
    ///
    /// # Errors
    /// A file is missing or damaged. The message names it, and the ways back.
    pub fn verify(data_dir: &Path, clock: Arc<dyn Clock>) -> io::Result<()> {
        // Opening the records reports a directory that is unusable or in use.
        let Ok(Some(_lock)) = DirLock::try_acquire(data_dir) else { return Ok(()) };
        let mut files = Inventory::read(data_dir)?;
        files.check_records()?;
        files.check_earlier_counters(clock);
        files.require_intact()
    }

    /// Reads the counters in `data_dir`, which this process must have locked, and continues their
    /// journal.
    ///
    /// # Errors
    /// A file is missing, damaged or unreadable. The message names it, and no file is changed.
    pub fn open(data_dir: &Path, bounds: ShardBounds, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let mut files = Inventory::read(data_dir)?;
        if files.is_new() {
            create(&files.dir).map_err(in_file(&files.dir))?;
            files = Inventory::read(data_dir)?;
        }
        let wall = clock.wall();
        Self::load(files, bounds, clock, |files, replayed, local| {
            files.require_intact()?;
            warn_of_lost_tails(files, replayed);
            warn_of_future_windows(local, wall);
            saved::remove(&files.dir)?;
            Ok(Some(Journal::start(files, replayed.only_file, local)))
        })
    }

    /// Reads the counters of a stopped node, and changes nothing; `None` if it never had any. Every
    /// tolerance accepts the unsynced tail of a power loss, as a start does.
    ///
    /// # Errors
    /// A file is unreadable, or has damage beyond `tolerance`.
    pub fn read(
        data_dir: &Path,
        bounds: ShardBounds,
        clock: Arc<dyn Clock>,
        tolerance: Tolerance,
    ) -> io::Result<Option<Self>> {
        let mut files = Inventory::read(data_dir)?;
        if files.is_new() {
            return Ok(None);
        }
        files.check_records()?;
        if files.secret.is_none() {
            files.secret = Some(new_secret()?);
            files.report(
                &files.dir.clone(),
                "has no secret: exports list its counters, but requests start new ones",
            );
        }
        let read = Self::load(files, bounds, clock, |files, replayed, _| {
            if tolerance != Tolerance::Damage {
                files.require_intact()?;
            }
            warn_of_lost_tails(files, replayed);
            Ok(None)
        });
        read.map(Some)
    }

    /// Reads all files. `accept` judges the result, and returns the ledger's journal.
    fn load(
        mut files: Inventory,
        bounds: ShardBounds,
        clock: Arc<dyn Clock>,
        accept: impl FnOnce(&Inventory, &Replayed, &LocalLedger) -> io::Result<Option<Journal>>,
    ) -> io::Result<Self> {
        let (monotonic, wall) = (clock.monotonic(), clock.wall());
        let saved = saved::load(&files, bounds, wall);
        let is_restored = saved.is_some();
        let restored = saved.or_else(|| lasting::load(&files.dir, bounds, wall));
        let continues_time = restored.is_some();
        let (mut local, time) = match restored {
            Some((local, now)) => (local, LogClock::resume(now, Duration::ZERO, monotonic)),
            None => {
                let time = LogClock::new(monotonic, wall);
                (LocalLedger::new(bounds, time.now(monotonic)), time)
            }
        };
        let mut replayed = replay(&mut files, &local, time.now(monotonic).log)?;
        if !is_restored {
            let open = std::mem::take(&mut replayed.admissions).into_values();
            admissions::restore(&files, open, &local, time.now(monotonic));
        }
        local.journal = accept(&files, &replayed, &local)?;
        if local.journal.is_some() && !continues_time {
            // The first rewrite replaces a file that cannot be removed now.
            let _ = lasting::remove(&files.dir);
        }
        // The secret stays, so the numbers of reservations must not repeat.
        local.next_id = AtomicU64::new(time.now(monotonic).log.as_nanos());
        let secret = KeySecret::new(files.secret.unwrap_or_default());
        let keys = local.journal.is_some().then(|| Box::new(KeyLog::open(&files.dir, wall)));
        let has_bills = local.shards.iter().any(|shard| shard.lock().accounts().bytes() > 0);
        let decisions = Box::new(LocalDecisions::new(has_bills.then(|| time.now(monotonic))));
        let (backend, fallback) = (Backend::Local(local), Fallback::new(bounds));
        Ok(Self {
            ledger: Arc::new(Ledger { backend, secret, clock, time, fallback, decisions, keys }),
            dir: files.dir,
            is_restored,
            losses: files.losses,
        })
    }

    /// The secret that its keys are hashed with.
    pub fn secret(&self) -> KeySecret {
        self.ledger.secret
    }

    /// Keeps the durable counters in the forms of this feature level, so that the version which has it
    /// can read them after a rollback.
    pub fn hold_at_level(&self, level: u32) {
        if let Some((_, journal)) = self.ledger.journal() {
            journal.precedes_level_24.store(level < LEVEL_OF_SAFE_COUNTING, Ordering::Relaxed);
        }
    }

    /// Starts to maintain the files.
    ///
    /// # Errors
    /// The system refuses a thread.
    pub fn maintain(&self) -> io::Result<CounterFiles> {
        let mut files = CounterFiles { stops: Vec::new(), threads: Vec::new() };
        files.spawn("counters", self, maintain_journal)?;
        // Rewriting millions of counters must not delay the journal's syncs.
        files.spawn("lasting", self, |dir, ledger, stopped| {
            if let Some(local) = ledger.local() {
                LastingFile::open(dir, ledger, local).run(stopped);
            }
        })?;
        Ok(files)
    }
}

/// Syncs and compacts the journal until the sender of `stopped` is dropped, and then saves the other
/// counters.
fn maintain_journal(dir: &Path, ledger: &Ledger, stopped: &mpsc::Receiver<()>) {
    let Some((local, journal)) = ledger.journal() else { return };
    journal.maintain(local);
    while stopped.recv_timeout(SYNC_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
        journal.maintain(local);
    }
    journal.check_file();
    if journal.has_fault() {
        journal.maintain(local);
    }
    let saved = journal.sync().and_then(|()| saved::write(dir, local, ledger.local_now()));
    if let Err(error) = saved.and_then(|saved| journal.close(saved)) {
        log!(events::COUNTERS_NOT_SAVED, folder = %dir.display(), %error, "cannot save the counters");
    }
}

impl CounterFiles {
    fn spawn(
        &mut self,
        name: &str,
        stored: &StoredCounters,
        run: fn(&Path, &Ledger, &mpsc::Receiver<()>),
    ) -> io::Result<()> {
        let (stop, stopped) = mpsc::channel();
        let ledger = Arc::clone(&stored.ledger);
        let dir = stored.dir.clone();
        let thread = std::thread::Builder::new().name(name.into());
        self.threads.push(thread.spawn(move || run(&dir, &ledger, &stopped))?);
        self.stops.push(stop);
        Ok(())
    }
}

impl Drop for CounterFiles {
    fn drop(&mut self) {
        self.stops.clear();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                log!(
                    events::COUNTERS_NOT_SAVED,
                    error = "its thread panicked",
                    "cannot save the counters"
                );
            }
        }
    }
}

impl Ledger {
    /// Why a single node cannot write its durable counters.
    pub fn disk_fault(&self) -> Option<String> {
        self.journal()?.1.fault()
    }

    /// Returns when a single node's acknowledged changes would survive a power failure.
    pub(crate) async fn sync_journal(self: &Arc<Self>) -> Result<(), LedgerError> {
        if self.journal().is_none() {
            return Ok(());
        }
        let ledger = Arc::clone(self);
        let sync = move || ledger.journal().is_some_and(|(_, journal)| journal.sync_changes());
        match BlockingExecutor::ThreadPool.run(sync).await {
            true => Ok(()),
            false => Err(LedgerError::DiskFault),
        }
    }

    /// Whether this is a single node that is [held](StoredCounters::hold_at_level) below level 24.
    pub(crate) fn precedes_level_24(&self) -> bool {
        self.journal().is_some_and(|(_, journal)| journal.precedes_level_24.load(Ordering::Relaxed))
    }

    pub(crate) fn has_disk_fault(&self) -> bool {
        self.journal().is_some_and(|(_, journal)| journal.has_fault())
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
            "the windows of some durable counters start in the future; see \
             docs/operations/failures.md#a-wrong-clock"
        );
    }
}

fn warn_of_lost_tails(files: &Inventory, replayed: &Replayed) {
    let warn = |path: &Path, bytes: u64| {
        log!(
            events::COUNTERS_DAMAGED,
            file = %path.display(),
            bytes,
            "the last run ended before its journal was synced; after a power loss, durable \
             counters may lack the hits of its last second"
        );
    };
    for (path, bytes) in &replayed.tails {
        warn(path, *bytes);
    }
    // A tail that never reached the disk leaves no trace.
    let has_lost_power = files.end.is_some_and(|end| end.saved.bytes == 0 && !end.is_same_boot());
    if has_lost_power && replayed.tails.is_empty() && !files.is_outrun() {
        warn(&files.dir, 0);
    }
}

/// Writes the files of a first start. The secret is the last, so one without a journal is damage.
fn create(dir: &Path) -> io::Result<()> {
    create_dir_synced(dir)?;
    write_atomic(dir, "journal-0", &frames::MAGIC)?;
    write_atomic(dir, SECRET, &new_secret()?)
}

fn new_secret() -> io::Result<[u8; 16]> {
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).map_err(io::Error::other)?;
    Ok(secret)
}

fn in_file(path: &Path) -> impl Fn(io::Error) -> io::Error + use<'_> {
    move |error| io::Error::new(error.kind(), format!("cannot use {}: {error}", path.display()))
}
