//! Finds the balances and usage history that no limit of a configuration would reach.

use std::collections::BTreeMap;

use tollgate_auth::RouteLimit;
use tollgate_core::descriptor::Entry;
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::store::DurableCounter;

use super::{DecideError, Decider};
use crate::ledger::{AccountCursor, CounterName, Groups};

impl Decider {
    /// The number of such counters under the limits `named`, for each limit that `is_examined`
    /// accepts. This reads every durable counter, or unless `is_everywhere` those on this node: call
    /// it on a thread that may block.
    ///
    /// # Errors
    /// [`DecideError`] if a group on other members cannot be read.
    pub async fn orphans(
        &self,
        named: &[RouteLimit],
        is_examined: impl Fn(&str) -> bool,
        is_everywhere: bool,
    ) -> Result<BTreeMap<String, usize>, DecideError> {
        let has_records = |it: &DurableCounter| it.account().is_some_and(|it| it.has_records());
        let (mut orphans, mut page) = (BTreeMap::new(), Vec::new());
        let groups = if is_everywhere { Groups::ALL } else { self.ledger.own_groups() };
        let (mut accounts, mut cursor) =
            (self.ledger.accounts(groups), Some(AccountCursor::default()));
        while let Some(from) = cursor {
            cursor = accounts.read(from, has_records, &mut page).await?;
            for (key, counter) in page.drain(..) {
                let name = CounterName::parse(&counter.text).filter(|it| is_examined(it.limit));
                let Some(CounterName { limit, values, is_truncated }) = name else { continue };
                let reaches = |own: &RouteLimit| {
                    let mut hasher = self.secret().hasher(NAMED_DOMAIN);
                    hasher.entry(Entry { key: NAMED_KEY, value: limit });
                    values.iter().for_each(|entry| hasher.entry(*entry));
                    let has_keys =
                        own.by.iter().map(|by| &*by.0).eq(values.iter().map(|it| it.key));
                    // A truncated label cannot tell.
                    is_truncated
                        || has_keys
                            && own.quota.is_some_and(|quota| key == hasher.finish(quota.shape(0)))
                };
                if !named.iter().any(|own| *own.name == *limit && reaches(own)) {
                    *orphans.entry(limit.to_owned()).or_default() += 1;
                }
            }
        }
        Ok(orphans)
    }
}
