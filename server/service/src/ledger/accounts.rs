//! Reads a ledger's durable counters in pages, so that no lock is held for long.

use std::fmt;

use tollgate_admin_api::query::{format_key, parse_key};
use tollgate_core::descriptor::Entry;
use tollgate_core::key::Key;
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::plan::Label;
use tollgate_core::store::{Accounts, DurableCounter};

use super::{Backend, Ledger, LedgerError};

/// Counters that are copied under one lock.
const PAGE: usize = 256;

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

impl Ledger {
    /// Appends the next few durable counters that `is_wanted` accepts, and returns the position
    /// after them; `None` at the end.
    pub fn read_accounts(
        &self,
        from: AccountCursor,
        is_wanted: impl Fn(&DurableCounter) -> bool,
        found: &mut Vec<(Key, DurableCounter)>,
    ) -> Option<AccountCursor> {
        self.read_page(from, &mut |accounts| {
            copy(accounts.iter_after(from.after), &is_wanted, found)
        })
    }

    /// Like [`Self::read_accounts`], for the counters that have notices.
    pub(crate) fn read_notifying(
        &self,
        from: AccountCursor,
        found: &mut Vec<(Key, DurableCounter)>,
    ) -> Option<AccountCursor> {
        self.read_page(from, &mut |accounts| {
            copy(accounts.notifying_after(from.after), |_| true, found)
        })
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
        match &self.backend {
            Backend::Local(local) => {
                Some(next(read(local.shards.get(from.shard)?.lock().accounts())))
            }
            Backend::Replicated(store) => {
                let (mut groups, mut cursor) = (0.., None);
                store.any_replica(&mut |replica| {
                    if groups.next() == Some(from.group) {
                        let in_shard =
                            replica.shard(from.shard).map(|it| next(read(it.accounts())));
                        let next_group =
                            AccountCursor { group: from.group + 1, shard: 0, after: None };
                        cursor = in_shard.or(Some(next_group));
                    }
                    cursor.is_some()
                });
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
