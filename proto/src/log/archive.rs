//! Codec for the archive of a durable counter. A journal's record has only the pages that are new.

use std::sync::Arc;

use tollgate_core::bucket::{Archive, Bucket, Entries, InvalidBucketError, WindowTotal};
use tollgate_core::store::DurableCounter;

use super::error::MalformedError;
use super::generated as wire;

/// The archive of a record, which may build on the counter before it.
#[derive(Clone, Debug)]
pub(super) enum ArchiveRecord {
    Absent,
    Unchanged,
    Lists(Vec<ListRecord>),
}

#[derive(Clone, Debug)]
pub(super) struct ListRecord {
    pages: Vec<Page>,
    lost: Option<WindowTotal>,
}

#[derive(Clone, Debug)]
enum Page {
    New(Arc<[u8]>),
    /// The page at this index of the list before the record.
    Kept(usize),
}

impl ArchiveRecord {
    /// Adds to `message` what turns the archive of `before` into that of `after`.
    pub(super) fn write(
        before: Option<&DurableCounter>,
        after: Option<&DurableCounter>,
        message: &mut wire::DurableCounter,
    ) {
        let Some(new) = archive_of(after) else { return };
        let old = archive_of(before);
        if old == Some(new) {
            message.keeps_archive = true;
            return;
        }
        let empty = Archive::default();
        let lists = old.map_or(&empty, Arc::as_ref).lists().into_iter().zip(new.lists());
        message.archive = lists.map(|(old, new)| write_list(old, new)).collect();
    }

    /// Removes the archive from `message`.
    pub(super) fn take(message: &mut wire::DurableCounter) -> Result<Self, MalformedError> {
        if message.keeps_archive {
            return Ok(Self::Unchanged);
        }
        if message.archive.is_empty() {
            return Ok(Self::Absent);
        }
        message.archive.drain(..).map(read_list).collect::<Result<_, _>>().map(Self::Lists)
    }

    /// Gives `counter` its archive. Pages that `before` lacks are left out: a compaction repeats
    /// such a counter in full, and after damage the rest is all that can be saved.
    pub(super) fn apply(self, before: Option<&DurableCounter>, counter: &mut DurableCounter) {
        let Bucket::Account(account) = &mut counter.bucket else { return };
        let old = archive_of(before);
        account.archive = match self {
            Self::Absent => None,
            Self::Unchanged => old.cloned(),
            Self::Lists(records) => {
                let mut archive = old.map(|old| Archive::clone(old)).unwrap_or_default();
                for (list, record) in archive.lists_mut().into_iter().zip(records) {
                    let page = |page| match page {
                        Page::New(bytes) => Some(bytes),
                        Page::Kept(index) => list.pages.get(index).cloned(),
                    };
                    let pages = record.pages.into_iter().filter_map(page).collect();
                    *list = Entries { pages, lost: record.lost };
                }
                Some(Arc::new(archive))
            }
        };
    }
}

fn archive_of(counter: Option<&DurableCounter>) -> Option<&Arc<Archive>> {
    counter?.account()?.archive.as_ref()
}

fn write_list(old: &Entries, new: &Entries) -> wire::EntryList {
    let mut list = wire::EntryList { lost: new.lost.map(Into::into), ..Default::default() };
    // Pages keep their order, so each search continues after the last match.
    let mut passed = 0;
    for page in &new.pages {
        if let Some(skipped) = old.pages[passed..].iter().position(|it| Arc::ptr_eq(it, page)) {
            passed += skipped + 1;
            list.sources.push(passed as u32);
        } else {
            list.sources.push(0);
            list.pages.push(page.to_vec());
        }
    }
    if passed == 0 {
        list.sources.clear();
    }
    list
}

fn read_list(mut list: wire::EntryList) -> Result<ListRecord, MalformedError> {
    if list.sources.is_empty() {
        list.sources.resize(list.pages.len(), 0);
    }
    let mut new = list.pages.into_iter();
    let mut pages = Vec::new();
    for source in list.sources {
        if source > 0 {
            pages.push(Page::Kept(source as usize - 1));
            continue;
        }
        match new.next() {
            Some(page) if Entries::is_page(&page) => pages.push(Page::New(page.into())),
            _ => return Err(InvalidBucketError::Account.into()),
        }
    }
    Ok(ListRecord { pages, lost: list.lost.map(WindowTotal::try_from).transpose()? })
}

#[cfg(test)]
mod tests {
    use tollgate_core::command::ChargeOp;
    use tollgate_core::descriptor::Charge;
    use tollgate_core::key::{DomainTag, Key};
    use tollgate_core::limit::{Quota, Storage, Unit};
    use tollgate_core::store::{Shard, ShardBounds};
    use tollgate_core::time::{LogTime, NANOS_PER_SECOND, Now, Wall};

    use super::super::account::{JournalRecord, read_counter, write_counter};

    #[test]
    fn journal_repeats_no_long_history() {
        let plain = Quota::per_unit(10, Unit::Second);
        let op = ChargeOp {
            key: Key::from_halves(1, 1),
            slot: tollgate_core::command::HashSlot(0),
            quota: Quota { storage: Storage::Durable, is_metered: true, notifies: true, ..plain },
            charge: Charge::Hits(1),
            domain: DomainTag(0),
            text: "acme".into(),
            tier: None,
            thresholds: None,
            shadow: false,
            quota_mode: false,
        };
        let mut shard = Shard::new(ShardBounds::default());
        let mut replayed = None;
        for step in 0..2_000 {
            let nanos = (1_000 + step / 2) * NANOS_PER_SECOND;
            let now = Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) };
            let before = shard.accounts().get(op.key).cloned();
            shard.charge(&op, &[op.key], now).unwrap();
            let after = shard.accounts().get(op.key);
            let mut record = Vec::new();
            JournalRecord::encode(
                op.key,
                before.as_ref(),
                after,
                crate::log::TopUpRecords::Single,
                &mut record,
            );
            let opens_window = step % 2 == 0;
            assert!(record.len() < if opens_window { 4_096 } else { 1_024 }, "{}", record.len());
            replayed = JournalRecord::decode(&record).unwrap().apply(replayed.as_ref());
            assert_eq!(replayed.as_ref(), after);
        }
        let counter = replayed.unwrap();
        assert_eq!(counter.account().unwrap().window_totals().len(), 1_000);
        assert_eq!(read_counter(write_counter(&counter)).unwrap(), counter);
    }
}
