//! Resets of a durable counter. A reset restores the starting balance but no top-ups, so a later
//! refund of an earlier charge must still return the top-ups that have paid it.

use std::sync::Arc;

use super::expiring::sum;
use super::{Account, Expiring, Mark, edit};
use crate::time::{LogTime, Now};

/// The resets with spent top-ups that a counter remembers.
pub const RESETS_MAX: usize = 4;

/// The top-ups that have paid the hits which a reset has cleared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refundable {
    /// The charges are later than this.
    pub after: LogTime,
    /// The time of the reset.
    pub until: LogTime,
    /// The spent credits that do not expire.
    pub lasting: u64,
    /// The packed [`Expiring`] credits as they were.
    pub expiring: Option<Arc<[u8]>>,
}

impl Refundable {
    fn expiring(&self) -> Expiring {
        self.expiring.as_deref().and_then(Expiring::unpack).unwrap_or_default()
    }

    /// Bytes that it holds.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.expiring.as_deref().map_or(0, <[u8]>::len)
    }
}

impl Account {
    /// Gives the limit's own hits back. Credits from top-ups stay as they are, and so do the totals.
    pub(in crate::bucket) fn reset(&mut self, now: Now) {
        let rolls_over = self.has_exact_refunds && self.rollover.is_some();
        // The hits are those of a closed window, and decide what it leaves.
        if rolls_over && now.epoch >= self.window.ends {
            return;
        }
        if self.has_exact_refunds {
            self.expire(now.epoch);
        }
        if self.is_endless {
            let own = if self.itemizes_totals { self.start_spent } else { self.limit.unwrap_or(0) };
            let bought = self.hits.saturating_sub(own);
            self.granted = self.granted.saturating_sub_unsigned(bought);
        }
        self.reset_expiring();
        self.give_back(self.hits, now.epoch);
        self.rearm_notices();
        if rolls_over {
            let (cleared_at, window) = (self.cleared_at, self.window.starts);
            self.add_mark(Mark { at: now.log, cleared_at, window, spent: 0, total: u64::MAX });
        }
        self.cleared_at = now.log;
    }

    /// Remembers the spent top-ups for a reset at `now`.
    pub(crate) fn keep_refundable(&mut self, now: Now) {
        let lasting = self.hits.saturating_sub(self.start_paid_until.max(self.start_spent));
        let is_exact = self.has_exact_refunds;
        // Any hits would have spent the expiring credits that an earlier charge gives back.
        let expiring = self
            .expiring
            .clone()
            .filter(|_| self.expiring().spent() > 0 || is_exact && self.hits > 0);
        if !(self.is_endless && self.itemizes_totals) || lasting == 0 && expiring.is_none() {
            return;
        }
        let latest = Refundable { after: self.cleared_at, until: now.log, lasting, expiring };
        edit(&mut self.refundable, |all| {
            all.push(latest);
            if all.len() > RESETS_MAX {
                let unspent = |it: &Refundable| it.lasting == 0 && it.expiring().spent() == 0;
                all.remove(all.iter().position(|it| is_exact && unspent(it)).unwrap_or(0));
            }
        });
    }

    /// Returns the top-ups that have paid a charge from before a reset.
    pub(super) fn refund_cleared(&mut self, mut hits: u64, charged_at: Now) {
        let has_charge = |it: &Refundable| it.after < charged_at.log && charged_at.log <= it.until;
        let Some(first) = self.refundable.iter().position(has_charge) else { return };
        let (is_exact, mut parts) = (self.has_exact_refunds, Vec::new());
        let resets = if is_exact { RESETS_MAX } else { 1 };
        for (number, spent) in self.refundable.iter_mut().skip(first).take(resets).enumerate() {
            let mut earlier = spent.expiring();
            match number {
                0 => parts = earlier.refund(hits, charged_at.epoch),
                _ => earlier.restore(&parts),
            }
            if is_exact {
                earlier.respend(&mut parts, charged_at.epoch);
            }
            spent.expiring.take_if(|_| !is_exact && earlier.spent() == 0);
            spent.expiring.iter_mut().for_each(|packed| *packed = earlier.pack());
            let lasting = spent.lasting.min(hits - sum(&parts));
            spent.lasting -= lasting;
            self.granted = self.granted.saturating_add_unsigned(lasting);
            hits = sum(&parts);
        }
        let lasting = self.restore_expiring(parts, charged_at.epoch);
        if is_exact { self.give_back_lasting(lasting) } else { self.pay_debt() }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::tests::{at_level_16, credits, grant, hit, noon};
    use super::*;
    use crate::bucket::Grant;
    use crate::limit::Quota;

    fn quota() -> Quota {
        at_level_16(Quota { notifies: false, ..credits(100) })
    }

    fn reset(account: &mut Account, day: u32) {
        account.keep_refundable(noon(day));
        account.reset(noon(day));
    }

    #[test]
    fn refund_after_a_reset_returns_only_top_ups() {
        let mut account = Account::default();
        account.top_up(&quota(), &grant(1, "a", 500), noon(31)).unwrap();
        hit(&mut account, &quota(), 90, 31);
        hit(&mut account, &quota(), 30, 32);
        reset(&mut account, 33);
        reset(&mut account, 34);
        hit(&mut account, &quota(), 5, 35);
        assert_eq!((account.balance(100), account.bought()), (575, 480));
        account.roll_back(&quota(), 30, noon(32));
        assert_eq!((account.balance(100), account.bought()), (595, 500));
        account.roll_back(&quota(), 90, noon(31));
        assert_eq!((account.balance(100), account.spent()), (595, 5));
    }

    #[test]
    fn refund_takes_nothing_from_a_later_reset() {
        let mut account = Account::default();
        account.top_up(&quota(), &grant(1, "a", 500), noon(31)).unwrap();
        hit(&mut account, &quota(), 10, 31);
        reset(&mut account, 32);
        for day in (33..45).step_by(2) {
            hit(&mut account, &quota(), 110, day);
            reset(&mut account, day + 1);
        }
        account.roll_back(&quota(), 10, noon(31));
        assert_eq!((account.bought(), account.refundable.len()), (440, RESETS_MAX));
    }

    proptest! {
        #[test]
        fn reset_and_refund_commute(
            top_ups in prop::collection::vec((1..80_i64, prop::option::of(33..60_u32)), 0..4),
            charges in prop::collection::vec((1..60_u64, any::<bool>()), 1..8),
        ) {
            let mut early = Account::default();
            for (id, (hits, expires)) in (0..).zip(top_ups) {
                let expires = expires.map(|day| noon(day).epoch);
                early.top_up(&quota(), &Grant { expires, ..grant(id, &id.to_string(), hits) }, noon(30)).unwrap();
            }
            let mut refunds = Vec::new();
            for (day, (hits, is_refunded)) in (31..).zip(charges) {
                if !hit(&mut early, &quota(), hits, day).over && is_refunded {
                    refunds.push((hits, noon(day)));
                }
            }
            let mut late = early.clone();
            reset(&mut late, 40);
            for (hits, charged_at) in refunds {
                early.roll_back(&quota(), hits, charged_at);
                late.roll_back(&quota(), hits, charged_at);
            }
            reset(&mut early, 40);
            let books = |it: &Account| {
                (it.balance(100), it.bought(), it.used(), Vec::from_iter(it.expiring().upcoming()))
            };
            prop_assert_eq!(books(&late), books(&early));
        }
    }
}
