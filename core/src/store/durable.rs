//! A shard's operations on its durable counters.
//!
//! A key is either in a slot or among the accounts. It moves to the accounts with its hits when its
//! limit becomes durable or it gets a top-up, and from then on every charge finds it there.

use super::accounts::{Accounts, DurableCounter};
use super::charge_request::{ChargeRequest, apply};
use super::holds::HeldHits;
use super::settle::Part;
use super::shard::{Shard, StoreFullError};
use crate::bucket::{Account, Bucket, EarlierCharge, Grant, Outcome, Terms, TopUpError};
use crate::descriptor::Charge;
use crate::key::Key;
use crate::limit::{Overflow, Storage};
use crate::operands::{AccountAction, AccountUpdate, ChargeOp};
use crate::time::Now;

/// The result of a top-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Balance {
    /// The credits that are left.
    pub hits: i64,
    /// Whether an earlier top-up had the same ID, so that this one changed nothing.
    pub is_repeated: bool,
}

impl Shard {
    /// The durable counters.
    #[inline]
    pub const fn accounts(&self) -> &Accounts {
        &self.accounts
    }

    /// The durable counters, for the ledger that sweeps, restores and journals them.
    #[inline]
    pub const fn accounts_mut(&mut self) -> &mut Accounts {
        &mut self.accounts
    }

    #[inline(never)]
    pub(super) fn charge_account(
        &mut self,
        request: &ChargeRequest<'_>,
        held: Option<&HeldHits>,
        now: Now,
    ) -> Result<Outcome, StoreFullError> {
        let mut counter = self.copy_account(request, now);
        // A peek or a refund may not know the limit.
        if let (Some(account), Charge::Hits(1..)) = (counter.bucket.account_mut(), request.charge) {
            account.use_thresholds(request.thresholds);
        }
        let outcome = apply(request, held, &mut counter.bucket, now);
        if let Some(account) = counter.bucket.account_mut() {
            if let Charge::Hits(hits @ 1..) = request.charge
                && outcome.over
                && !request.quota.overdraws()
            {
                account.note_denial(request.quota, hits, now.epoch);
            }
            let before = self.accounts.get(request.key).and_then(DurableCounter::account);
            let terms = Terms::new(request.tier, request.quota);
            account.itemize(before.unwrap_or(&Account::default()), &terms);
            if request.quota.overflow == Overflow::First && request.charge == Charge::Hits(0) {
                account.note_exhausted(request.quota, &terms);
            }
        }
        self.store_account(request, counter)?;
        Ok(outcome)
    }

    /// Takes a charge back from a durable counter; `None` if there is none.
    pub(super) fn refund_account(
        &mut self,
        request: &ChargeRequest<'_>,
        hits: u64,
        at: Now,
    ) -> Option<()> {
        let now = self.latest().epoch;
        self.accounts.update(request.key, |bucket| {
            let terms = Terms::new(request.tier, request.quota);
            let charge = EarlierCharge { quota: request.quota, terms, at };
            bucket.account_mut()?.refund_charge(&charge, hits, now);
            Some(())
        })?
    }

    /// Changes how many of the hits that `part` was charged at `at` count as estimated.
    pub(crate) fn mark_estimated(&mut self, part: &Part, hits: i64, at: Now) {
        let terms = Terms::new(part.tier.as_ref(), &part.quota);
        let charge = EarlierCharge { quota: &part.quota, terms, at };
        let now = self.latest().epoch;
        self.accounts.update(part.key, |bucket| {
            if let Bucket::Account(account) = bucket {
                account.reestimate(&charge, hits, now);
            }
        });
    }

    /// Adds a grant to the credits of `op`, once for each ID.
    pub(crate) fn top_up(
        &mut self,
        op: &ChargeOp,
        grant: &Grant,
        now: Now,
    ) -> Result<Result<Balance, TopUpError>, StoreFullError> {
        let (now, request) = (self.advance_clock(now), &op.into());
        let mut counter = self.copy_account(request, now);
        let account = counter.bucket.account_mut().ok_or(StoreFullError)?;
        account.use_thresholds(op.thresholds.as_ref());
        let balance = account
            .top_up(&op.quota, grant, now)
            .map(|is_new| Balance { hits: account.balance(op.quota.limit), is_repeated: !is_new });
        if balance.is_ok() {
            self.store_account(request, counter)?;
        }
        Ok(balance)
    }

    /// Acknowledges a notice, or redates or deletes a counter.
    pub(crate) fn update_account(&mut self, update: &AccountUpdate, now: Now) {
        match update.action {
            AccountAction::Delete => {
                let purged = self.accounts.get(update.key).and_then(DurableCounter::account);
                if purged.is_some_and(|it| it.has_exact_refunds) {
                    self.clearings.purged_at = now.log;
                }
                self.accounts.set(update.key, None);
            }
            AccountAction::Redate(redating) => {
                self.accounts.update(update.key, |bucket| {
                    if let Bucket::Account(account) = bucket {
                        account.redate(redating, now);
                    }
                });
            }
            AccountAction::Acknowledge(at) => {
                self.accounts.update(update.key, |bucket| {
                    if let Bucket::Account(account) = bucket {
                        account.acknowledge(at);
                    }
                });
            }
        }
    }

    /// Counts a refusal and returns true if the request needs a new counter, and there is no room.
    pub(super) fn refuse_new_account(&mut self, request: &ChargeRequest<'_>) -> bool {
        let is_refused = request.quota.storage == Storage::DurableIfPresent
            && self.accounts.get(request.key).is_none();
        self.stats.refused += u64::from(is_refused);
        is_refused
    }

    /// Puts back the state of a savepoint, which may be that of a slot.
    pub(super) fn restore_account(&mut self, key: Key, saved: Option<Bucket>) {
        let Some(saved) = saved else {
            if self.accounts.get(key).is_some() {
                self.accounts.set(key, None);
            }
            return;
        };
        let now = self.latest();
        self.accounts.update(key, |bucket| match (&mut *bucket, saved) {
            (_, saved @ Bucket::Account(_)) => *bucket = saved,
            (Bucket::Account(moved), slot) => moved.restart_with(slot.hits_without_quota(now)),
            _ => {}
        });
    }

    fn copy_account(&self, request: &ChargeRequest<'_>, now: Now) -> DurableCounter {
        self.accounts.get(request.key).cloned().unwrap_or_else(|| {
            let account = self.slot(request.key).map(|it| it.bucket.to_account(request.quota, now));
            let new = || Account { purged_at: self.clearings.purged_at, ..Account::default() };
            let bucket = Bucket::Account(Box::new(account.unwrap_or_else(new)));
            DurableCounter { bucket, text: request.text.to_text().into(), domain: request.domain }
        })
    }

    fn store_account(
        &mut self,
        request: &ChargeRequest<'_>,
        counter: DurableCounter,
    ) -> Result<(), StoreFullError> {
        let is_blank = counter.account().is_some_and(|account| account.is_blank());
        if !is_blank && self.refuse_new_account(request) {
            return Err(StoreFullError);
        }
        if let Some(at) = self.find(request.key) {
            self.remove(at);
        }
        self.accounts.set(request.key, Some(counter));
        Ok(())
    }
}

#[cfg(test)]
#[path = "durable_tests.rs"]
mod tests;
