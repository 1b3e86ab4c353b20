//! Converts a single node's counters to and from a backup.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io, iter};

use tollgate_core::replica::Replica;
use tollgate_core::store::{self, Shard, ShardBounds, ShardSnapshot};
use tollgate_core::time::{Clock, Now};
use tollgate_raft::backup::{Backup, Counters, NodeCounters, Source, ample_bounds};
use tollgate_raft::durable::{Tolerance, write_atomic};
use tollgate_raft::meta::MetaState;

use super::inventory::{Inventory, SECRET};
use super::{Journal, StoredCounters, create, saved};
use crate::ledger::{Ledger, LocalLedger};

/// Counters in one chunk. Copying that many holds a shard's lock for some microseconds.
const PART_COUNTERS: usize = 64;

/// Fewer bytes than any counter has in the files `saved` and `lasting`.
const SAVED_BYTES_MIN: u64 = 32;

impl Ledger {
    /// Begins a backup of a local ledger, which has the durable counters of this instant. `None`
    /// while another one runs.
    pub fn begin_backup(self: Arc<Self>, meta: MetaState) -> Option<Source> {
        // With all locks, no request is charged to only some of its limits.
        let locked = self.local()?.bills.lock();
        let mut shards: Vec<_> = self.local()?.shards.iter().map(|shard| shard.lock()).collect();
        if !shards.iter_mut().all(|shard| shard.accounts_mut().begin_export()) {
            return None;
        }
        let keys = shards.iter().map(|shard| shard.keys()).sum();
        let bills = locked.clone();
        drop((shards, locked));
        let secret = self.secret;
        let parts = Box::new(Export { ledger: self, shard: 0, rest: None });
        let counters = Counters::Shards { keys, parts, bills };
        Some(Source { secret, meta, counters, is_single: true, losses: Vec::new() })
    }
}

/// A running ledger's counters, a few at a time.
struct Export {
    ledger: Arc<Ledger>,
    shard: usize,
    /// The evictable counters and the leases of that shard that have not been returned.
    rest: Option<ShardSnapshot>,
}

impl Iterator for Export {
    type Item = ShardSnapshot;

    fn next(&mut self) -> Option<ShardSnapshot> {
        let shard = self.ledger.local()?.shards.get(self.shard)?;
        let rest = self.rest.get_or_insert_with(|| shard.lock().snapshot_without_accounts());
        let mut cells = rest.cells.split_off(rest.cells.len().saturating_sub(PART_COUNTERS));
        cells.retain(Option::is_some);
        let mut locked = shard.lock();
        let accounts = iter::from_fn(|| locked.accounts_mut().next_exported());
        let accounts: Vec<_> = accounts.take(PART_COUNTERS).collect();
        drop(locked);
        // A counter may have changed its kind since the backup began.
        cells.retain(|cell| cell.iter().all(|it| accounts.iter().all(|(key, _)| *key != it.key)));
        let part = ShardSnapshot {
            latest: self.ledger.local_now(),
            cold_start: rest.cold_start,
            domains: if cells.is_empty() { Vec::new() } else { rest.domains.clone() },
            leases: std::mem::take(&mut rest.leases),
            cells,
            accounts,
            ..Shard::new(ShardBounds::default()).snapshot()
        };
        if rest.cells.is_empty() && part.accounts.len() < PART_COUNTERS {
            self.rest = None;
            self.shard += 1;
        }
        Some(part)
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        let Some(local) = self.ledger.local() else { return };
        // The first shard keeps the next backup out, so it is the last.
        for shard in local.shards.iter().rev() {
            shard.lock().accounts_mut().end_export();
        }
    }
}

impl StoredCounters {
    /// Reads a stopped node's counters as one group; `None` if it never had any.
    ///
    /// # Errors
    /// As of [`Self::read`].
    pub fn export(
        data_dir: &Path,
        clock: Arc<dyn Clock>,
        tolerance: Tolerance,
    ) -> io::Result<Option<NodeCounters>> {
        let bytes_of = |name| fs::metadata(data_dir.join(Self::DIR).join(name)).map(|it| it.len());
        let bytes = bytes_of(saved::NAME).or_else(|_| bytes_of(super::lasting::NAME)).unwrap_or(0);
        let bounds = shard_bounds((bytes / SAVED_BYTES_MIN) as usize);
        let Some(stored) = Self::read(data_dir, bounds, clock, tolerance)? else { return Ok(None) };
        let Some(local) = stored.ledger.local() else { return Ok(None) };
        let now = stored.ledger.local_now();
        local.expire_reservations(now);
        let started_at = local.shards.first().map_or(now, |shard| shard.lock().started_at());
        let mut group = Replica::starting_at(started_at, ample_bounds(local.totals().keys));
        for shard in &local.shards {
            let shard = std::mem::replace(&mut *shard.lock(), Shard::new(ShardBounds::default()));
            group.merge(&shard, &|_| true, now);
        }
        let bills = local.bills.lock().clone();
        Ok(Some(NodeCounters {
            secret: stored.secret(),
            group: group.view(),
            bills,
            losses: stored.losses,
        }))
    }

    /// Writes a backup's counters into a locked `data_dir` that has none, as an orderly stop would.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn import(data_dir: &Path, backup: Backup) -> io::Result<()> {
        let later = |a: Now, b: Now| Now { log: a.log.max(b.log), epoch: a.epoch.max(b.epoch) };
        let now = backup.groups.iter().map(|group| group.latest()).fold(Now::default(), later);
        let starts = backup.groups.iter().filter_map(|group| group.shard(0)).map(Shard::started_at);
        let keys = backup.groups.iter().map(|group| group.totals().keys).sum();
        let mut local = LocalLedger::new(shard_bounds(keys), starts.fold(Now::default(), later));
        for group in backup.groups {
            group.bills().iter().for_each(|bill| local.bills.get_mut().merge(bill));
            for shard in group.without_reservations().shards() {
                store::merge(&mut local, shard, &|_| true, now);
            }
        }
        let dir = data_dir.join(Self::DIR);
        create(&dir)?;
        write_atomic(&dir, SECRET, &backup.secret.to_bytes())?;
        let journal = Journal::start(&Inventory::read(data_dir)?, None, &local);
        journal.sync()?;
        journal.close(saved::write(&dir, &local, now)?)
    }
}

fn shard_bounds(keys: usize) -> ShardBounds {
    let bounds = ample_bounds(keys);
    ShardBounds { keys_max: bounds.keys_max, bytes_max: bounds.bytes_max }
}
