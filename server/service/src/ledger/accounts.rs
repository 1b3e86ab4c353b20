//! Reads a ledger's durable counters in pages, so that no lock is held for long.

use std::fmt;

use tollgate_admin_api::query::{format_key, parse_key};
use tollgate_core::descriptor::Entry;
use tollgate_core::key::Key;
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::plan::Label;
use tollgate_core::replica::{Replica, Selection};
use tollgate_core::store::{Accounts, DurableCounter};
use tollgate_core::time::Wall;

use super::{Backend, Groups, Ledger, LedgerError};

/// Counters that are copied under one lock.
const PAGE: usize = 256;
/// Shards that are copied from another member at once.
const SHARDS_PER_COPY: usize = 32;

/// A position among the durable counters. All members of a cluster have the same order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccountCursor {
    /// On a single node, its number of shards, on which the order depends; or 0.
    group: usize,
    shard: usize,
    after: Option<Key>,
}

/// The named limit and the values of a counter, as its label has them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CounterName<'a> {
    /// The limit's name.
    pub limit: &'a str,
    /// The values that it counts by; at most the client if the label is truncated.
    pub values: Vec<Entry<'a>>,
    /// Whether the values were too long for the label.
    pub is_truncated: bool,
}

impl<'a> CounterName<'a> {
    /// Reads a label; `None` for a counter of another kind of limit.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (domain, first) = Label::first_entry(text)?;
        let values = Label::parse(text).map(|(_, mut all)| all.split_off(1));
        let is_truncated = values.is_none();
        let values = values.unwrap_or_else(|| Vec::from_iter(Label::kept_client(text)));
        (domain == NAMED_DOMAIN && first.key == NAMED_KEY).then_some(Self {
            limit: first.value,
            values,
            is_truncated,
        })
    }

    /// The value of `client`.
    pub fn client(&self) -> Option<&'a str> {
        self.values.iter().find(|entry| entry.key == "client").map(|entry| entry.value)
    }
}

/// Reads durable counters, on this node and on others.
pub struct AccountReader<'a> {
    ledger: &'a Ledger,
    groups: Groups,
    time: Wall,
    /// The last copy from another member, with its group and what was selected of it.
    copy: Option<(usize, Selection, Replica)>,
}

impl Ledger {
    /// A reader of the durable counters in these groups. A report calls [`Self::catch_up`] first.
    pub fn accounts(&self, groups: Groups) -> AccountReader<'_> {
        AccountReader { ledger: self, groups, time: Wall::default(), copy: None }
    }

    /// The position at which a caller's export continues; `None` if it is one in another order.
    pub fn resume_at(&self, cursor: AccountCursor) -> Option<AccountCursor> {
        let Some(local) = self.local() else {
            return (cursor.group < self.group_count()).then_some(cursor);
        };
        let group = local.shards.len();
        [0, group].contains(&cursor.group).then_some(AccountCursor { group, ..cursor })
    }

    /// Makes later reads of these groups include every hit that any member has acknowledged.
    ///
    /// # Errors
    /// [`LedgerError`] if it cannot know that.
    pub async fn catch_up(&self, groups: Groups) -> Result<(), LedgerError> {
        match &self.backend {
            Backend::Local(_) => Ok(()),
            Backend::Replicated(store) => store.catch_up(groups).await,
            Backend::Agent(_) => Err(LedgerError::NoLeader),
        }
    }

    /// Whether this process does the work that one does for all.
    #[must_use]
    pub fn is_coordinator(&self) -> bool {
        match &self.backend {
            Backend::Local(_) => true,
            Backend::Replicated(store) => store.is_coordinator(),
            Backend::Agent(_) => false,
        }
    }
}

impl AccountReader<'_> {
    /// Appends the next few durable counters that `is_wanted` accepts, and returns the position
    /// after them; `None` at the end.
    ///
    /// # Errors
    /// [`LedgerError`] if no replica of the group at `from` responds.
    pub async fn read(
        &mut self,
        from: AccountCursor,
        is_wanted: impl Fn(&DurableCounter) -> bool,
        found: &mut Vec<(Key, DurableCounter)>,
    ) -> Result<Option<AccountCursor>, LedgerError> {
        let first = from.shard - from.shard % SHARDS_PER_COPY;
        let selection = Selection::Accounts(first..first + SHARDS_PER_COPY);
        self.read_page(from, selection, move |it| {
            copy(it.iter_after(from.after), &is_wanted, found)
        })
        .await
    }

    /// The time of the counters that were read last. They get no more hits with an earlier one.
    pub const fn time(&self) -> Wall {
        self.time
    }

    /// Like [`Self::read`], for the counters that have notices. A group that cannot be read is left
    /// to the next pass.
    pub(crate) async fn read_notifying(
        &mut self,
        from: AccountCursor,
        found: &mut Vec<(Key, DurableCounter)>,
    ) -> Option<AccountCursor> {
        let read = |it: &Accounts| copy(it.notifying_after(from.after), |_| true, found);
        self.read_page(from, Selection::Notifying, read).await.unwrap_or(Some(from.next_group()))
    }

    /// `read` returns the last key that it saw, unless it reached the shard's end.
    async fn read_page(
        &mut self,
        from: AccountCursor,
        selection: Selection,
        mut read: impl FnMut(&Accounts) -> Option<Key>,
    ) -> Result<Option<AccountCursor>, LedgerError> {
        let next = |after: Option<Key>| AccountCursor {
            shard: from.shard.saturating_add(after.is_none().into()),
            after,
            ..from
        };
        let store = match &self.ledger.backend {
            Backend::Local(local) => {
                let Some(shard) = local.shards.get(from.shard) else { return Ok(None) };
                let now = self.ledger.local_now();
                let mut shard = shard.lock();
                // A hit that has read the clock earlier must not reach a window that has now closed.
                shard.sweep(0, now);
                self.time = now.epoch;
                return Ok(Some(next(read(shard.accounts()))));
            }
            Backend::Replicated(store) if from.group < store.group_count() => store,
            Backend::Replicated(_) | Backend::Agent(_) => return Ok(None),
        };
        let mut cursor = from.next_group();
        if !self.groups.contains(from.group) {
            return Ok(Some(cursor));
        }
        let mut in_group = |replica: &Replica| {
            self.time = replica.latest().epoch;
            if let Some(shard) = replica.shard(from.shard) {
                cursor = next(read(shard.accounts()));
            }
            true
        };
        // A replica can leave this node between any two pages.
        if !store.any_replica(Groups::from_iter([from.group]), &mut in_group) {
            let copy = match self.copy.take() {
                Some((group, part, copy)) if group == from.group && part == selection => copy,
                _ => store.copy(from.group, selection.clone()).await?,
            };
            in_group(&copy);
            self.copy = Some((from.group, selection, copy));
        }
        Ok(Some(cursor))
    }
}

fn copy<'a>(
    counters: impl Iterator<Item = (Key, &'a DurableCounter)>,
    is_wanted: impl Fn(&DurableCounter) -> bool,
    found: &mut Vec<(Key, DurableCounter)>,
) -> Option<Key> {
    let (mut seen, mut last) = (0, None);
    for (key, counter) in counters.take(PAGE) {
        found.extend(is_wanted(counter).then(|| (key, counter.clone())));
        (seen, last) = (seen + 1, Some(key));
    }
    last.filter(|_| seen == PAGE)
}

impl AccountCursor {
    /// Parses a cursor that was displayed.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '-');
        let mut number = || Some(parts.next()?.parse::<u32>().ok()? as usize);
        let (group, shard) = (number()?, number()?);
        let after = match parts.next().unwrap_or_default() {
            "" => None,
            key => Some(parse_key(key)?),
        };
        Some(Self { group, shard, after })
    }

    const fn next_group(self) -> Self {
        Self { group: self.group + 1, shard: 0, after: None }
    }

    /// The position after a counter of the page that began here.
    #[must_use]
    pub const fn after(self, key: Key) -> Self {
        Self { after: Some(key), ..self }
    }
}

impl fmt::Display for AccountCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}-{}-{}",
            self.group,
            self.shard,
            self.after.map(format_key).unwrap_or_default()
        )
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tollgate_core::key::KeySecret;
    use tollgate_core::store::ShardBounds;
    use tollgate_core::time::{Clock, ManualClock};

    use super::*;
    use crate::decide::testing::FakeLedger;

    fn bounds(keys_max: usize) -> ShardBounds {
        ShardBounds { keys_max, bytes_max: 1 << 30 }
    }

    fn clock() -> Arc<dyn Clock> {
        Arc::new(ManualClock::default())
    }

    #[tokio::test]
    async fn moved_replica_ends_no_export() {
        let store = FakeLedger::new(bounds(1_000), 1, &clock());
        let backend = Backend::Replicated(Arc::clone(&store) as _);
        let ledger = Ledger::new(Some(backend), bounds(1), KeySecret::new([1; 16]), clock());
        let mut reader = ledger.accounts(Groups::ALL);
        let mut read = async |from| reader.read(from, |_| true, &mut Vec::new()).await;
        let second = read(AccountCursor::default()).await.unwrap().unwrap();
        store.move_away();
        store.fail(LedgerError::Unreadable(1));
        assert_eq!(read(second).await, Err(LedgerError::Unreadable(1)));
        assert_eq!(read(second).await, Ok(Some(AccountCursor { shard: 2, ..second })));
    }

    #[test]
    fn cursor_of_another_order_is_refused() {
        let ledger = |keys| Ledger::new(None, bounds(keys), KeySecret::new([1; 16]), clock());
        let cursor = ledger(1_000).resume_at(AccountCursor::default()).unwrap();
        assert_eq!(ledger(1_000).resume_at(cursor), Some(cursor));
        assert_eq!(ledger(9_000).resume_at(cursor), None);
    }
}
