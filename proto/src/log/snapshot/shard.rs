//! Codec for a shard: a header record, its occupied slots in order, its holds and its durable counters.

use tollgate_core::key::{DomainTag, Key};
use tollgate_core::limit::{AppliedQuota, QuotaNumbers, QuotaSource};
use tollgate_core::store::{
    Clearings, ColdStart, HoldSnapshot, InvalidShardError, Rank, Shard, ShardBounds, ShardSnapshot,
    SlotOrigin, SlotSnapshot, Stats,
};
use tollgate_core::time::{LogTime, Now};

use super::SnapshotError;
use crate::log::account::{read_counter, write_counter};
use crate::log::error::MalformedError;
use crate::log::generated as wire;
use crate::log::lease::{read_leases, write_leases};
use crate::log::primitives::{read_size, read_text, required};
use wire::record::Record as Kind;

/// Gives each record of a shard to `push`.
pub(super) fn records(snapshot: ShardSnapshot, mut push: impl FnMut(Kind)) {
    let Stats { expired, evicted_live, evicted_over_limit, refused } = snapshot.stats;
    let number = |value: usize| u64::try_from(value).unwrap_or(u64::MAX);
    let clearing = |&(key_low, at): &(u64, LogTime)| wire::Clearing { key_low, at: at.as_nanos() };
    push(Kind::Shard(wire::Shard {
        keys_max: number(snapshot.bounds.keys_max),
        bytes_max: number(snapshot.bounds.bytes_max),
        latest: Some(snapshot.latest.into()),
        last_refund: snapshot.last_refund.map(LogTime::as_nanos),
        expired,
        evicted_live,
        evicted_over_limit,
        refused,
        hand: snapshot.hand.into(),
        domains: snapshot.domains.iter().map(|tag| tag.0).collect(),
        slots: u32::try_from(snapshot.cells.len()).unwrap_or(u32::MAX),
        free: snapshot.free.iter().map(|at| u32::from(*at)).collect(),
        cold_start_at: Some(snapshot.cold_start.at.into()),
        cold_start_counts_until: snapshot.cold_start.counts_until.as_nanos(),
        leases: write_leases(&snapshot.leases),
        clearings: snapshot.clearings.recent.iter().map(clearing).collect(),
        earlier_clearing: snapshot.clearings.earlier.map(LogTime::as_nanos),
        purged_at: snapshot.clearings.purged_at.as_nanos(),
    }));
    for slot in snapshot.cells.into_iter().flatten() {
        push(Kind::Slot(wire::Slot {
            key_high: slot.key.high(),
            key_low: slot.key.low(),
            bucket: Some(slot.bucket.into()),
            text: slot.text.into(),
            domain: slot.domain.into(),
            fill: slot.fill.into(),
            origin: wire::SlotOrigin::from(slot.origin).into(),
            source: slot.quota.source.0,
            numbers: slot.quota.numbers.map(write_numbers),
            rank: slot.rank.0.into(),
        }));
    }
    for hold in snapshot.holds {
        push(Kind::Hold(wire::KeyHold {
            key_high: hold.key.high(),
            key_low: hold.key.low(),
            expiry: hold.expiry.as_nanos(),
            id: Some(hold.id.into()),
            hits: hold.hits,
        }));
    }
    for (key, counter) in snapshot.accounts {
        push(Kind::Durable(wire::DurableCounter {
            key: Some(key.into()),
            ..write_counter(&counter)
        }));
    }
}

/// A shard whose slots and holds are being read.
#[derive(Debug)]
pub(super) struct ShardBuilder {
    snapshot: ShardSnapshot,
    is_free: Vec<bool>,
    /// The first candidate cell for the next slot.
    next: usize,
}

impl ShardBuilder {
    pub(super) fn new(record: wire::Shard) -> Result<Self, MalformedError> {
        let cells = record.slots as usize;
        MalformedError::check_max(Shard::KEYS_MAX, "counter slots in a snapshot", cells)?;
        MalformedError::check_max(cells, "unused counter slots in a snapshot", record.free.len())?;
        let mut is_free = vec![false; cells];
        let mut free = Vec::with_capacity(record.free.len());
        for at in record.free {
            let cell = is_free.get_mut(at as usize);
            let out_of_range = MalformedError::OutOfRange { what: "shard.free", found: at.into() };
            *cell.ok_or(out_of_range)? = true;
            free.push(to_u16("shard.free", at)?);
        }
        let wire::Shard { expired, evicted_live, evicted_over_limit, refused, .. } = record;
        MalformedError::check_max(
            Clearings::RECENT_MAX,
            "cleared counters",
            record.clearings.len(),
        )?;
        let recent = record.clearings.iter().map(|it| (it.key_low, LogTime::from_nanos(it.at)));
        let earlier = record.earlier_clearing.map(LogTime::from_nanos);
        let purged_at = LogTime::from_nanos(record.purged_at);
        let snapshot = ShardSnapshot {
            clearings: Clearings { recent: recent.collect(), earlier, purged_at },
            bounds: ShardBounds {
                keys_max: read_size("shard.keys_max", record.keys_max)?,
                bytes_max: read_size("shard.bytes_max", record.bytes_max)?,
            },
            latest: required("shard.latest", record.latest)?.into(),
            last_refund: record.last_refund.map(LogTime::from_nanos),
            cold_start: ColdStart {
                at: record.cold_start_at.map(Now::from).unwrap_or_default(),
                counts_until: LogTime::from_nanos(record.cold_start_counts_until),
            },
            stats: Stats { expired, evicted_live, evicted_over_limit, refused },
            hand: to_u16("hand", record.hand)?,
            domains: record.domains.into_iter().map(DomainTag).collect(),
            cells: vec![None; cells],
            free,
            holds: Vec::new(),
            accounts: Vec::new(),
            leases: record.leases.map(read_leases).transpose()?.unwrap_or_default(),
        };
        Ok(Self { snapshot, is_free, next: 0 })
    }

    /// Puts a slot into the next cell that is not free.
    pub(super) fn add_slot(&mut self, record: wire::Slot) -> Result<(), SnapshotError> {
        while self.is_free.get(self.next).is_some_and(|is_free| *is_free) {
            self.next += 1;
        }
        let cell = self.snapshot.cells.get_mut(self.next);
        let cell = cell.ok_or(SnapshotError::OutOfOrder("slot"))?;
        let fill = u8::try_from(record.fill);
        let out_of_range = MalformedError::OutOfRange { what: "fill", found: record.fill.into() };
        let Ok(rank) = u8::try_from(record.rank) else {
            return Err(
                MalformedError::OutOfRange { what: "rank", found: record.rank.into() }.into()
            );
        };
        *cell = Some(SlotSnapshot {
            key: Key::from_halves(record.key_high, record.key_low),
            bucket: required("slot.bucket", record.bucket)?.try_into()?,
            text: read_text(record.text)?,
            domain: to_u16("slot.domain", record.domain)?,
            fill: fill.map_err(|_| out_of_range)?,
            origin: read_origin(record.origin)?,
            rank: Rank(rank),
            quota: AppliedQuota {
                source: QuotaSource(record.source),
                numbers: record.numbers.map(read_numbers),
            },
        });
        self.next += 1;
        Ok(())
    }

    pub(super) fn add_hold(&mut self, record: wire::KeyHold) -> Result<(), SnapshotError> {
        self.snapshot.holds.push(HoldSnapshot {
            key: Key::from_halves(record.key_high, record.key_low),
            expiry: LogTime::from_nanos(record.expiry),
            id: required("hold.id", record.id)?.into(),
            hits: record.hits,
        });
        Ok(())
    }

    pub(super) fn add_durable(
        &mut self,
        record: wire::DurableCounter,
    ) -> Result<(), SnapshotError> {
        let key = required("durable.key", record.key)?.into();
        self.snapshot.accounts.push((key, read_counter(record)?));
        Ok(())
    }

    pub(super) fn finish(self) -> Result<Shard, InvalidShardError> {
        Shard::from_snapshot(self.snapshot)
    }
}

fn write_numbers(numbers: QuotaNumbers) -> wire::QuotaNumbers {
    match numbers {
        QuotaNumbers::Limited { limit, burst } => wire::QuotaNumbers { limit: Some(limit), burst },
        QuotaNumbers::Unlimited => wire::QuotaNumbers::default(),
    }
}

fn read_numbers(wire::QuotaNumbers { limit, burst }: wire::QuotaNumbers) -> QuotaNumbers {
    limit.map_or(QuotaNumbers::Unlimited, |limit| QuotaNumbers::Limited { limit, burst })
}

fn to_u16(what: &'static str, found: u32) -> Result<u16, MalformedError> {
    u16::try_from(found).map_err(|_| MalformedError::OutOfRange { what, found: found.into() })
}

impl From<SlotOrigin> for wire::SlotOrigin {
    fn from(origin: SlotOrigin) -> Self {
        match origin {
            SlotOrigin::Charged => Self::Charged,
            SlotOrigin::AssumedSpent => Self::AssumedSpent,
            SlotOrigin::Reopened => Self::Reopened,
        }
    }
}

fn read_origin(found: i32) -> Result<SlotOrigin, MalformedError> {
    match wire::SlotOrigin::try_from(found) {
        Ok(wire::SlotOrigin::Charged) => Ok(SlotOrigin::Charged),
        Ok(wire::SlotOrigin::AssumedSpent) => Ok(SlotOrigin::AssumedSpent),
        Ok(wire::SlotOrigin::Reopened) => Ok(SlotOrigin::Reopened),
        Err(_) => Err(MalformedError::Unknown { what: "slot.origin", found }),
    }
}
