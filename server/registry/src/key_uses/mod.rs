//! Records when each API key was last used.
//!
//! ```text
//! request ─▶ recent (memory) ─▶ in an agent: its node's `recent`
//!                            └▶ in a node: pages in group 0, one bounded entry at a time
//! ```
//!
//! The pages are a table of their own. A use therefore never writes a key's record, and cannot undo
//! a revocation or a rotation, or displace the key from a cache.

mod recent;
mod report;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use prost::Message as _;
use tollgate_auth::Minute;
use tollgate_core::time::Wall;
use tollgate_proto::agent::{RECORDS_MAX, ReportKeyUsesRequest};
use tollgate_proto::records as message;
use tollgate_raft::meta::{RecordWrite, Records, VALUE_BYTES_MAX};

use self::recent::{RecentUses, SHARDS, page_of};
pub use self::report::{KeyUse, KeyUses};
use crate::Registry;
use crate::codec::{from_seconds, seconds};
use crate::tables::{API_KEYS, KEY_USES, KEY_USES_START};

/// A batch takes no further shard once it has read this many pages. Sixteen batches cover all pages.
const BATCH_PAGES: usize = 1_024;

/// The same for its bytes.
const BATCH_BYTES: usize = 256 << 10;

/// Attempts for a batch whose pages other members write too.
const ATTEMPTS: usize = 3;

/// The longest ID that an agent may report; real ones have ten bytes.
const ID_BYTES_MAX: usize = 16;

/// One process's part in recording the uses.
#[derive(Default)]
pub(crate) struct UseRecorder {
    pub(crate) recent: RecentUses,
    /// The shard at which the next batch begins, so that each gets its turn.
    next_shard: AtomicUsize,
    started: OnceLock<Wall>,
}

/// The writes of one log entry, and the uses that they save.
#[derive(Default)]
struct Batch {
    writes: Vec<RecordWrite>,
    uses: Vec<(String, Minute)>,
    shards: usize,
}

impl Registry {
    /// Saves some of the uses that this node knows, in at most one log entry. Returns whether that
    /// succeeded and more are waiting. Uses that it cannot save wait for the next call.
    pub async fn save_key_uses(&self, now: Wall) -> bool {
        let recorder = &self.key_uses;
        let Some(started) = self.start_recording(now) else { return false };
        for _ in 0..ATTEMPTS {
            let has_work = recorder.recent.has_unsaved()
                || self.start_write(&self.records(), started).is_some();
            // A node that lags would take a new key for a deleted one.
            if has_work && !self.catch_up().await {
                break;
            }
            let records = self.records();
            let Batch { mut writes, uses, shards } = self.next_batch(&records, Minute::of(now));
            writes.extend(self.start_write(&records, started));
            drop(records);
            let written = if writes.is_empty() { Ok(true) } else { self.try_write(writes).await };
            match written {
                Ok(true) => {
                    recorder.recent.set_saved(&uses);
                    recorder.next_shard.fetch_add(shards, Ordering::Relaxed);
                    return shards < SHARDS && recorder.recent.has_unsaved();
                }
                Ok(false) => {}
                Err(_) => break,
            }
        }
        false
    }

    /// Gives an agent's unsaved uses to `send`, until that returns false.
    pub async fn report_key_uses(
        &self,
        now: Wall,
        send: impl AsyncFn(ReportKeyUsesRequest) -> bool,
    ) {
        let recent = &self.key_uses.recent;
        let unsaved = (0..SHARDS).flat_map(|shard| recent.unsaved(shard, Minute::of(now)));
        let mut unsaved = unsaved.peekable();
        while unsaved.peek().is_some() {
            let uses: Vec<_> = unsaved.by_ref().take(RECORDS_MAX).collect();
            let minutes = uses.iter().map(|(id, minute)| (id.clone(), minute.0)).collect();
            if !send(ReportKeyUsesRequest { minutes }).await {
                return;
            }
            recent.set_saved(&uses);
        }
    }

    /// Takes an agent's uses as this node's own; false if the report exceeds its bounds.
    pub fn accept_key_uses(&self, report: &ReportKeyUsesRequest, now: Wall) -> bool {
        let minutes = &report.minutes;
        if minutes.len() > RECORDS_MAX || minutes.keys().any(|id| id.len() > ID_BYTES_MAX) {
            return false;
        }
        for (id, minute) in minutes {
            self.key_uses.recent.note(id, Minute(*minute).min(Minute::of(now)));
        }
        true
    }

    /// When this node began to record uses; `None` if it has no records of its own.
    pub(crate) fn start_recording(&self, now: Wall) -> Option<Wall> {
        // In whole seconds, like a key's creation.
        let start = || *self.key_uses.started.get_or_init(|| from_seconds(seconds(now)));
        self.has_store().then(start)
    }

    fn next_batch(&self, records: &Records, now: Minute) -> Batch {
        let first = self.key_uses.next_shard.load(Ordering::Relaxed) % SHARDS;
        let (mut batch, mut pages_read, mut bytes) = (Batch::default(), 0, 0);
        while batch.shards < SHARDS && pages_read < BATCH_PAGES && bytes < BATCH_BYTES {
            let uses = self.key_uses.recent.unsaved(first + batch.shards, now);
            let mut pages = BTreeMap::<u16, BTreeMap<&str, Minute>>::new();
            for (id, minute) in &uses {
                pages.entry(page_of(id)).or_default().insert(id, *minute);
            }
            for write in pages.iter().filter_map(|(page, uses)| page_write(records, *page, uses)) {
                bytes += write.value.as_ref().map_or(0, |value| value.len());
                batch.writes.push(write);
            }
            pages_read += pages.len();
            batch.uses.extend(uses);
            batch.shards += 1;
        }
        batch
    }

    /// The write that notes from when the uses are complete: this node's start, unless another has
    /// noted its own. Without keys, nothing is written.
    fn start_write(&self, records: &Records, started: Wall) -> Option<RecordWrite> {
        if self.key_count() == 0 || KEY_USES_START.read(records, &[]).is_some() {
            return None;
        }
        let start = message::KeyUsesStart { since: seconds(started) };
        Some(KEY_USES_START.compare_and_swap(&[], 0, Some(&start)))
    }
}

/// The write that adds uses to their page; `None` if it has them, or later ones.
fn page_write(records: &Records, page: u16, uses: &BTreeMap<&str, Minute>) -> Option<RecordWrite> {
    let page = page.to_be_bytes();
    let stored = KEY_USES.read(records, &page).map(|row| (row.value, row.record.revision()));
    let (mut stored, revision) = stored.unwrap_or_default();
    let exists = |id: &str| records.get(&API_KEYS.key(id.as_bytes())).is_some();
    let (mut is_changed, count) = (false, stored.minutes.len());
    for (id, Minute(minute)) in uses {
        match stored.minutes.get_mut(*id) {
            Some(known) if *known < *minute => *known = *minute,
            None if exists(id) => drop(stored.minutes.insert((*id).to_owned(), *minute)),
            _ => continue,
        }
        is_changed = true;
    }
    // Deleted keys leave when a page grows. The swap fails if it has keys that `records` lacks.
    if stored.minutes.len() > count {
        stored.minutes.retain(|id, _| exists(id));
    }
    // One page that is too long would fail its whole batch.
    (is_changed && stored.encoded_len() <= VALUE_BYTES_MAX)
        .then(|| KEY_USES.compare_and_swap(&page, revision, Some(&stored)))
}
