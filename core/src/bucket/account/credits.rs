//! A counter's credits: the starting balance that its plan grants, and the top-ups that were bought.
//!
//! The starting balance pays first, and a hit stays with the credits that have paid it. So a change
//! of the plan affects only the unspent part of the starting balance.

use std::sync::Arc;

use super::Account;
use crate::limit::Quota;
use crate::time::{Now, Wall};

/// Top-ups whose IDs a counter remembers: more than a hundred a day for 90 days.
pub const GRANTS_MAX: usize = 10_000;

/// The latest top-ups, which also keep their ID as text. Below feature level 16, no others are kept.
const NAMED_MAX: usize = 256;

/// One top-up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The hash of the caller's ID.
    pub id: u64,
    /// The start of that ID; empty if it is not kept.
    pub name: Box<str>,
    /// The change of the balance.
    pub hits: i64,
    /// The time of the top-up; zero if an earlier version stored it.
    pub at: Wall,
}

/// A counter's top-ups, oldest first. Every charge shares them, and needs their size.
#[derive(Debug, PartialEq, Eq)]
pub struct Grants {
    all: Box<[Grant]>,
    bytes: usize,
}

/// A top-up's ID was used for another number of hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopUpConflict;

impl Grant {
    /// Bytes of [`Self::name`].
    pub const NAME_BYTES_MAX: usize = 128;
}

impl Grants {
    /// The shared list; `None` if it is empty.
    pub fn new(all: Vec<Grant>) -> Option<Arc<Self>> {
        let bytes = all.iter().map(|grant| size_of::<Grant>() + grant.name.len()).sum();
        (!all.is_empty()).then(|| Arc::new(Self { all: all.into(), bytes }))
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Account {
    /// Adds `hits` to the balance, and returns whether this is the first top-up with `id`, which is
    /// the hash of `name`.
    ///
    /// # Errors
    /// [`TopUpConflict`].
    pub fn top_up(
        &mut self,
        quota: &Quota,
        id: u64,
        name: &str,
        hits: i64,
        now: Now,
    ) -> Result<bool, TopUpConflict> {
        if quota.keeps_books {
            self.open_books(quota);
        }
        if let Some(earlier) = self.grants().iter().find(|grant| grant.id == id) {
            return if earlier.hits == hits { Ok(false) } else { Err(TopUpConflict) };
        }
        let mut grant = Grant { id, name: Box::default(), hits, at: Wall::default() };
        if self.keeps_books {
            grant.name = name[..name.floor_char_boundary(Grant::NAME_BYTES_MAX)].into();
            grant.at = now.epoch;
        }
        let mut all = self.grants()[self.next_forgotten().iter().len()..].to_vec();
        all.push(grant);
        if let Some(older) = all.iter_mut().nth_back(NAMED_MAX) {
            older.name = Box::default();
        }
        self.grants = Grants::new(all);
        self.advance(quota, now);
        self.limit = Some(quota.limit);
        self.source = quota.source;
        // A debt that the starting balance covers must not take the new credits.
        self.pay_from_start(self.limit, 0);
        self.granted = self.granted.saturating_add(hits);
        self.pay_from_start(self.limit, 0);
        // A debt stays visible as used hits.
        self.hits_at_top_up = self.hits.min(self.capacity(quota.limit));
        self.rearm_notices();
        Ok(true)
    }

    /// The latest top-ups, oldest first.
    pub fn grants(&self) -> &[Grant] {
        self.grants.as_deref().map_or(&[], |grants| &grants.all)
    }

    /// The top-up whose ID gives way to the next one.
    pub fn next_forgotten(&self) -> Option<&Grant> {
        let max = if self.keeps_books { GRANTS_MAX } else { NAMED_MAX };
        self.grants().first().filter(|_| self.grants().len() >= max)
    }

    /// Migrates a counter of an earlier feature level, as its first charge at level 16 does.
    pub fn open_books(&mut self, quota: &Quota) {
        if !self.keeps_books {
            self.keeps_books = true;
            let current = (!quota.is_unlimited()).then_some(quota.limit);
            self.pay_from_start(self.limit.or(current), self.hits);
        }
    }

    /// The credits that are left under this starting balance; negative after an overrun.
    pub fn balance(&self, limit: u64) -> i64 {
        let added = i128::from(self.start(limit)) + i128::from(self.granted);
        (added - i128::from(self.hits)).clamp(i64::MIN.into(), i64::MAX.into()) as i64
    }

    /// The bought credits that are left, which no change of the plan takes away.
    pub fn bought(&self) -> u64 {
        self.balance(0).try_into().unwrap_or(0)
    }

    /// Hits that count against [`Self::quota`], and credits that were removed beyond it.
    pub fn used(&self) -> u64 {
        let removed = self.granted.min(0).unsigned_abs();
        let owed = self.limit.map_or(0, |limit| removed.saturating_sub(self.start(limit)));
        self.hits.saturating_sub(self.hits_at_top_up).saturating_add(owed)
    }

    /// The limit of the latest charge; for credits, the balance after the latest top-up.
    pub fn quota(&self) -> Option<u64> {
        Some(self.quota_for(self.limit?))
    }

    /// The [quota](Self::quota) that the counter would have under `limit`.
    pub fn quota_for(&self, limit: u64) -> u64 {
        self.capacity(limit).saturating_sub(self.hits_at_top_up)
    }

    pub(super) fn capacity(&self, limit: u64) -> u64 {
        self.start(limit).saturating_add_signed(self.granted)
    }

    /// Lets a starting balance pay for the latest `hits`, and for any debt.
    pub(super) fn pay_from_start(&mut self, limit: Option<u64>, hits: u64) {
        let Some(limit) = limit.filter(|_| self.keeps_books && self.is_endless) else { return };
        let debt = |account: &Self| account.balance(0).min(0).unsigned_abs();
        let due = hits.max(debt(self)).min(self.hits.saturating_sub(self.start_spent));
        let paid = due.min(limit.saturating_sub(self.start(0)));
        if paid > 0 {
            self.start_spent += paid;
            self.start_paid_until = self.start_paid_until.max(self.hits - (due - paid));
        }
        self.start_removed += debt(self).min(limit.saturating_sub(self.start(0)));
    }

    /// The starting balance, or what earlier ones have paid if that is more.
    fn start(&self, limit: u64) -> u64 {
        limit.max(self.start_spent.saturating_add(self.start_removed))
    }
}
