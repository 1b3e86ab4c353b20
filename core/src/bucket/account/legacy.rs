//! Moves a durable counter from [the old rules](crate::limit::LegacyRules) to today's.
//!
//! A counter that an old release has stored keeps its form until a charge under newer rules reaches
//! it. That happens at the same entry on every replica.

use super::{Account, Grants};
use crate::limit::Quota;

/// The accounted size of a top-up in a counter with plain totals, which keeps no names.
const PLAIN_GRANT_BYTES: usize = 40;

impl Account {
    /// Adopts the rules under which `quota` counts.
    #[inline]
    pub(super) fn adopt_rules(&mut self, quota: &Quota) {
        // The log has these two rules only for a long-term quota.
        let is_long_term = quota.is_long_term();
        self.keeps_old_days = is_long_term && !quota.legacy.expires_days_by_date;
        self.has_exact_refunds |= is_long_term && !quota.legacy.has_inexact_refunds;
        self.adopt_final_totals(quota);
        if quota.itemizes_totals() {
            self.open_books(quota);
        }
    }

    /// Migrates a counter with plain totals, as its first charge at feature level 16 does.
    pub fn open_books(&mut self, quota: &Quota) {
        if !self.itemizes_totals {
            self.itemizes_totals = true;
            let current = (!quota.is_unlimited()).then_some(quota.limit);
            self.pay_from_start(self.limit.or(current), self.hits);
        }
    }
}

impl Grants {
    /// The accounted size in a counter with plain totals.
    pub(super) fn legacy_bytes(&self) -> usize {
        PLAIN_GRANT_BYTES * self.count()
    }
}
