//! A counter's credits: the starting balance that its plan grants, and the top-ups that were bought.
//!
//! The starting balance pays first, and a hit stays with the credits that have paid it. So a change
//! of the plan affects only the unspent part of the starting balance.

use std::time::Duration;

use super::grants::NAMED_MAX;
use super::{Account, Grant, Grants};
use crate::limit::Quota;
use crate::time::{Now, Wall};

/// The time for which a counter remembers the ID of a top-up at least. Payment providers repeat
/// their events for days, and an operator may replay them after a restore.
pub const GRANT_KEPT_MIN: Duration = Duration::from_secs(90 * 86_400);

/// The top-ups that a counter takes within that time: more than a hundred a day.
pub const GRANTS_MAX: usize = 10_000;

/// Why a counter has refused a top-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopUpError {
    /// The ID was used for another number of hits, or for credits of the other kind.
    Conflict,
    /// The counter has unspent credits of [`EXPIRIES_MAX`](super::EXPIRIES_MAX) other expiries.
    TooManyExpiries,
    /// The counter has had [`GRANTS_MAX`] top-ups within [`GRANT_KEPT_MIN`].
    TooManyIds {
        /// When the oldest ID may give way.
        until: Wall,
    },
}

impl Account {
    /// Adds the grant to the balance at `now`, and returns whether it is the first with its ID. A
    /// repeated one may have a later expiry, because callers count that from the time of their call.
    ///
    /// # Errors
    /// [`TopUpError`].
    pub fn top_up(&mut self, quota: &Quota, grant: &Grant, now: Now) -> Result<bool, TopUpError> {
        if quota.itemizes_totals() {
            self.open_books(quota);
        }
        self.expire(now.epoch);
        if let Some(earlier) = self.grant_with_id_of(grant) {
            let is_same =
                earlier.hits == grant.hits && earlier.expires.is_some() == grant.expires.is_some();
            return if is_same { Ok(false) } else { Err(TopUpError::Conflict) };
        }
        if let Some(oldest) = self.next_forgotten()
            && let until = oldest.at.plus(GRANT_KEPT_MIN)
            && now.epoch < until
            && !quota.legacy.precedes_level_24
        {
            return Err(TopUpError::TooManyIds { until });
        }
        let lasting = match grant.expires {
            Some(expires) => self.add_expiring(expires, grant.hits, now.epoch),
            None => Some(grant.hits),
        };
        let lasting = lasting.ok_or(TopUpError::TooManyExpiries)?;
        let stored = match self.itemizes_totals {
            true => grant.stored(now.epoch),
            false => Grant { name: Box::default(), at: Wall::default(), ..*grant },
        };
        self.remember(&stored);
        self.advance(quota, now);
        self.limit = Some(quota.limit);
        self.source = quota.source;
        // A debt that the starting balance covers must not take the new credits.
        self.pay_from_start(self.limit, 0);
        self.granted = self.granted.saturating_add(lasting);
        self.pay_from_start(self.limit, 0);
        self.pay_debt();
        self.mark_top_up();
        // A debt stays visible as used hits.
        self.hits_at_top_up = self.hits.min(self.capacity(quota.limit));
        self.rearm_notices();
        Ok(true)
    }

    /// The latest top-ups, oldest first.
    pub fn grants(&self) -> Vec<Grant> {
        self.grants.iter().flat_map(|grants| grants.iter()).collect()
    }

    /// The earlier top-up that has the ID of a new one.
    pub fn grant_with_id_of(&self, new: &Grant) -> Option<Grant> {
        self.grants.as_ref()?.find(new)
    }

    /// Adds a top-up to the list of the latest, and leaves the balance as it is.
    pub fn remember(&mut self, stored: &Grant) {
        self.grants = Some(Grants::with(self.grants.as_deref(), stored, self.grants_max()));
    }

    /// The one top-up that it [remembers](Self::remember) beyond those of `before`; `None` if their
    /// lists differ in another way.
    pub fn grant_added_since(&self, before: &Self) -> Option<Grant> {
        let own = self.grants.as_ref()?;
        let last = own.last()?;
        let expected = Grants::with(before.grants.as_deref(), &last, self.grants_max());
        (*own == expected).then_some(last)
    }

    /// The top-up whose ID gives way to the next one.
    fn next_forgotten(&self) -> Option<Grant> {
        let all = self.grants.as_ref()?;
        if all.count() < self.grants_max() {
            return None;
        }
        all.iter().next()
    }

    const fn grants_max(&self) -> usize {
        if self.itemizes_totals { GRANTS_MAX } else { NAMED_MAX }
    }

    /// The credits that are left under this starting balance; negative after an overrun.
    pub fn balance(&self, limit: u64) -> i64 {
        self.lasting_balance(limit).saturating_add_unsigned(self.expiring_left())
    }

    /// The credits that were spent since the counter was created or reset.
    pub fn spent(&self) -> u64 {
        self.hits.saturating_add(self.expiring().spent())
    }

    /// The balance without the credits that expire.
    pub(super) fn lasting_balance(&self, limit: u64) -> i64 {
        let added = i128::from(self.start(limit)) + i128::from(self.granted);
        (added - i128::from(self.hits)).clamp(i64::MIN.into(), i64::MAX.into()) as i64
    }

    /// The bought credits that are left, which no change of the plan takes away.
    pub fn bought(&self) -> u64 {
        self.balance(0).try_into().unwrap_or(0)
    }

    /// Hits that count against [`Self::quota`], and credits that have expired or were removed
    /// beyond it.
    pub fn used(&self) -> u64 {
        let removed = self.granted.min(0).unsigned_abs();
        let owed = self.limit.map_or(0, |limit| removed.saturating_sub(self.start(limit)));
        self.hits
            .saturating_sub(self.hits_at_top_up)
            .saturating_add(owed)
            .saturating_add(self.expiring_used())
    }

    /// The limit of the latest charge with its rollover; for credits, the balance after the latest top-up.
    pub fn quota(&self) -> Option<u64> {
        Some(self.quota_for(self.limit?))
    }

    /// The [quota](Self::quota) that the counter would have under `limit`.
    pub fn quota_for(&self, limit: u64) -> u64 {
        self.capacity(limit)
            .saturating_sub(self.hits_at_top_up)
            .saturating_add(self.expiring_used())
    }

    pub(super) fn capacity(&self, limit: u64) -> u64 {
        let added = self.expiring_left().saturating_add(self.rolled_over(limit));
        self.start(limit).saturating_add_signed(self.granted).saturating_add(added)
    }

    /// Lets a starting balance pay for the latest `hits`, and for any debt.
    pub(super) fn pay_from_start(&mut self, limit: Option<u64>, hits: u64) {
        let Some(limit) = limit.filter(|_| self.itemizes_totals && self.is_endless) else { return };
        let debt = |account: &Self| account.lasting_balance(0).min(0).unsigned_abs();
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
