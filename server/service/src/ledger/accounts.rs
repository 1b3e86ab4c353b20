//! Reads a ledger's durable counters in pages, so that no lock is held for long.

use std::fmt;

use tollgate_admin_api::query::{format_key, parse_key};
use tollgate_core::descriptor::Entry;
use tollgate_core::key::Key;
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::plan::Label;
use tollgate_core::replica::{Replica, Selection};
use tollgate_core::store::{Accounts, DurableCounter};

use super::{Backend, Groups, Ledger, LedgerError};

/// Counters that are copied under one lock.
const PAGE: usize = 256;
/// Shards that are copied from another member at once.
const SHARDS_PER_COPY: usize = 32;

/// A position among the durable counters. All members of a cluster have the same order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccountCursor {
    group: usize,
    shard: usize,
    after: Option<Key>,
}

/// The named limit and the values of a counter, as its label has them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CounterName<'a> {
    /// The limit's name.
    pub limit: &'a str,
    /// The values that it counts by; none if the label is truncated.
    pub values: Vec<Entry<'a>>,
    /// Whether the values were too long for the label.
    pub is_truncated: bool,
}

impl<'a> CounterName<'a> {
    /// Reads a label; `None` for a counter of another kind of limit.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (domain, first) = Label::first_entry(text)?;
        let values = Label::parse(text).map(|(_, mut all)| all.split_off(1));
        let (is_truncated, values) = (values.is_none(), values.unwrap_or_default());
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
    remote: Groups,
    /// The last copy from another member, with its group and what was selected of it.
    copy: Option<(usize, Selection, Replica)>,
}

impl Ledger {
    /// A reader of all durable counters.
    pub fn accounts(&self) -> AccountReader<'_> {
        AccountReader { ledger: self, remote: self.remote_groups(), copy: None }
    }

    /// Waits until this node has every hit that any member has acknowledged.
    ///
    /// # Errors
    /// [`LedgerError`] if it cannot know that.
    pub async fn catch_up(&self) -> Result<(), LedgerError> {
        match &self.backend {
            Backend::Local(_) => Ok(()),
            Backend::Replicated(store) => store.catch_up().await,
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
        self.fetch(from.group, Selection::Accounts(first..first + SHARDS_PER_COPY)).await?;
        Ok(self.read_page(from, &mut |it| copy(it.iter_after(from.after), &is_wanted, found)))
    }

    /// Like [`Self::read`], for the counters that have notices. A group that cannot be read is left
    /// to the next pass.
    pub(crate) async fn read_notifying(
        &mut self,
        from: AccountCursor,
        found: &mut Vec<(Key, DurableCounter)>,
    ) -> Option<AccountCursor> {
        if self.fetch(from.group, Selection::Notifying).await.is_err() {
            return Some(from.next_group());
        }
        self.read_page(from, &mut |it| copy(it.notifying_after(from.after), |_| true, found))
    }

    /// The position `from`, or else the next one on this node.
    pub(crate) fn skip_remote(&self, mut from: AccountCursor) -> AccountCursor {
        while self.remote.contains(from.group) {
            from = from.next_group();
        }
        from
    }

    async fn fetch(&mut self, group: usize, selection: Selection) -> Result<(), LedgerError> {
        let is_there = self.copy.as_ref().is_some_and(|it| (it.0, &it.1) == (group, &selection));
        if let Backend::Replicated(store) = &self.ledger.backend
            && self.remote.contains(group)
            && !is_there
        {
            let copy = store.read_remote(group, selection.clone()).await?;
            self.copy = Some((group, selection, copy));
        }
        Ok(())
    }

    /// `read` returns the last key that it saw, unless it reached the shard's end.
    fn read_page(
        &self,
        from: AccountCursor,
        read: &mut dyn FnMut(&Accounts) -> Option<Key>,
    ) -> Option<AccountCursor> {
        let next = |after: Option<Key>| AccountCursor {
            shard: from.shard.saturating_add(after.is_none().into()),
            after,
            ..from
        };
        match &self.ledger.backend {
            Backend::Local(local) => {
                Some(next(read(local.shards.get(from.shard)?.lock().accounts())))
            }
            Backend::Replicated(store) => {
                let mut cursor = None;
                let mut in_group = |replica: &Replica| {
                    let in_shard = replica.shard(from.shard).map(|it| next(read(it.accounts())));
                    cursor = in_shard.or(Some(from.next_group()));
                    true
                };
                match self.copy.as_ref().filter(|(group, ..)| *group == from.group) {
                    Some((.., copy)) => in_group(copy),
                    None => store.any_replica([from.group].into_iter().collect(), &mut in_group),
                };
                cursor
            }
            Backend::Agent(_) => None,
        }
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
