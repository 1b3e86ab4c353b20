//! Reads the journal into a ledger, and tells an unsynced tail from damage.
//!
//! A tail ends its file, because a record may build on the one before it. After damage, every
//! intact record is read, for an operator who accepts the loss.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tollgate_core::bucket::Bucket;
use tollgate_core::key::Key;
use tollgate_core::plan::Label;
use tollgate_core::reservation::{Reservation, ReservationId};
use tollgate_core::store::DurableCounter;
use tollgate_core::time::LogTime;
use tollgate_proto::log::JournalRecord;

use super::end::FileEnd;
use super::frames::{Extent, Gap, Reader};
use super::inventory::{Inventory, journal_path};
use super::{in_file, saved};
use crate::ledger::LocalLedger;

/// More than a counter with every bound reached.
const RECORD_BYTES_MAX: usize = 2 << 20;

/// What a replay found, apart from counters and damage.
#[derive(Default)]
pub(super) struct Replayed {
    /// The journal's file, if it has only one, and that one is whole.
    pub(super) only_file: Option<FileEnd>,
    /// The files whose unsynced tail was dropped, with its bytes.
    pub(super) tails: Vec<(PathBuf, u64)>,
    /// The admissions that have not ended.
    pub(super) admissions: BTreeMap<ReservationId, Reservation>,
}

/// Reads the journal into `ledger`, and reports damage to `files`.
pub(super) fn replay(
    files: &mut Inventory,
    ledger: &LocalLedger,
    now: LogTime,
) -> io::Result<Replayed> {
    let mut replayed = Replayed::default();
    let (doubtful, baseless, admissions) = Default::default();
    let mut replay = Replay { files, ledger, now, doubtful, baseless, admissions };
    let numbers = replay.files.journals.clone();
    for &number in &numbers {
        let path = journal_path(&replay.files.dir, number);
        let (read, dropped) = replay.read_file(&path, number).map_err(in_file(&path))?;
        if dropped > 0 {
            replayed.tails.push((path, dropped));
        } else if numbers.len() == 1 {
            replayed.only_file = Some(FileEnd { number, written: read, synced: read });
        }
    }
    for key in std::mem::take(&mut replay.baseless) {
        let name = replay.name(key);
        let what = format!("has the balance of {name}, but may lack its name and its history");
        replay.files.report(&replay.files.dir.clone(), what);
    }
    Ok(Replayed { admissions: replay.admissions, ..replayed })
}

struct Replay<'a> {
    files: &'a mut Inventory,
    ledger: &'a LocalLedger,
    now: LogTime,
    /// The counters in records that decode in spite of a wrong checksum.
    doubtful: BTreeMap<Key, DurableCounter>,
    /// The counters that were rebuilt from a partial record.
    baseless: BTreeSet<Key>,
    admissions: BTreeMap<ReservationId, Reservation>,
}

impl Replay<'_> {
    /// Returns the intact part of a file, and the bytes of its unsynced tail.
    fn read_file(&mut self, path: &Path, number: u64) -> io::Result<(Extent, u64)> {
        let required = self.files.end.and_then(|end| {
            let file = [end.previous, end.current].into_iter().find(|it| it.number == number)?;
            Some(if end.is_same_boot() { file.written } else { file.synced })
        });
        // An orderly stop has synced all but a write that failed.
        let was_stopped = self.files.dir.join(saved::NAME).exists();
        let mut reader = Reader::open(path, RECORD_BYTES_MAX)?;
        let mut has_required = required == Some(Extent::default());
        let mut dropped = 0;
        let mut is_damaged = false;
        loop {
            while let Some(bytes) = reader.next_record()? {
                self.apply(JournalRecord::decode(bytes).map_err(io::Error::other)?);
                has_required |= required == Some(reader.intact);
            }
            let Some(gap) = reader.skip_gap()? else { break };
            if has_required && !is_damaged {
                return Ok((reader.intact, path.metadata()?.len().saturating_sub(gap.at)));
            }
            if required.is_none() && gap.is_torn && (!was_stopped || reader.is_at_end()?) {
                dropped += gap.bytes;
            } else {
                is_damaged = true;
                self.report_gap(path, &gap);
            }
        }
        let lacking = required.map_or(0, |it| it.file_bytes().saturating_sub(reader.offset));
        if lacking > 0 {
            let what =
                format!("lacks its last {lacking} bytes, which may have changed any counter");
            self.files.report(path, what);
        } else if required.is_some() && !has_required && !is_damaged {
            self.files.report(path, "is from another run than the files beside it");
        }
        Ok((reader.intact, dropped))
    }

    fn apply(&mut self, record: JournalRecord) {
        if let Some((id, state)) = record.admission {
            self.admissions.remove(&id);
            return self.admissions.extend(state.map(|state| (id, state)));
        }
        if let Some(bill) = record.bill {
            return self.ledger.bills.lock().update(bill);
        }
        let key = record.key;
        let Some(mut shard) = self.ledger.shard(key).map(Mutex::lock) else { return };
        let before = shard.accounts().get(key);
        let mut counter = match record.partial() {
            // Without damage, a compaction repeats such a counter in full.
            Some(recent) if before.is_none() && !self.files.losses.is_empty() => {
                self.baseless.insert(key);
                let base = self.doubtful.remove(&key).unwrap_or_else(|| recent.clone());
                record.apply(Some(&base))
            }
            Some(_) => record.apply(before),
            None => {
                self.baseless.remove(&key);
                record.apply(before)
            }
        };
        // After a crash, time starts from the wall clock, which may have gone back.
        if let Some(DurableCounter { bucket: Bucket::Account(account), .. }) = &mut counter {
            account.cap_times(self.now);
        }
        shard.accounts_mut().set(key, counter);
    }

    fn report_gap(&mut self, path: &Path, gap: &Gap) {
        let mut what = format!("has {} damaged bytes at byte {}", gap.bytes, gap.at);
        if let Ok(record) = JournalRecord::decode(&gap.record)
            && record.admission.is_none()
            && record.bill.is_none()
        {
            let key = record.key;
            self.doubtful.extend(record.apply(None).map(|counter| (key, counter)));
            what += &format!(", which probably changed {}", self.name(key));
        }
        self.files.report(path, what);
    }

    fn name(&self, key: Key) -> String {
        let shard = self.ledger.shard(key).map(Mutex::lock);
        let counter = shard.as_ref().and_then(|shard| shard.accounts().get(key));
        match counter.or(self.doubtful.get(&key)).filter(|it| !it.text.is_empty()) {
            Some(counter) => format!("the counter `{}`", Label::printable(&counter.text)),
            None => format!("the counter {:016x}{:016x}", key.high(), key.low()),
        }
    }
}
