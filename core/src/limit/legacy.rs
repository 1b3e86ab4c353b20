//! The rules of counting that only old log entries need.
//!
//! The log stores commands, not their outcomes. Under today's rules, an old entry could allow and
//! bill a charge that was denied, and members that replay from different snapshots would diverge. So
//! an entry keeps the rules of the feature level at which it was written.
//!
//! These are no settings. Only the log's decoder sets them, and a cluster that is held below the
//! newest level. A repair to counting is a new command or a migration wherever it can be. The other
//! repairs of a release share one rule here.

use super::Quota;

/// The old rules under which a charge counts. None applies by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct LegacyRules {
    /// Below level 5, domains share a full store, instead of limits. Buckets also do not track their
    /// last request, so a raised limit applies only from the next one.
    pub shares_by_domain: bool,
    /// Below level 14, daily totals expire by their date instead of their number, so one hit under a
    /// clock that is far ahead deletes them all.
    pub expires_days_by_date: bool,
    /// Below level 16, a durable counter has no [lines](crate::bucket::Line), does not keep its
    /// bought credits apart, and takes no cost after its hold has expired.
    pub has_plain_totals: bool,
    /// Below level 18, undoing a charge misses the debt of a small sliding window.
    pub keeps_undone_debt: bool,
    /// Below level 19, a small sliding window records debt by sub-window instead of at its own time.
    pub rounds_debt_times: bool,
    /// Below level 23, a rollback can take the hits of later charges, or return the wrong kind of
    /// credits.
    pub has_inexact_refunds: bool,
    /// Below level 24, a token bucket rounds the time of each hit up, and a full store has no
    /// provisional counters. A top-up displaces the oldest ID however young that is. A late refund
    /// lowers a closed total, and a counter keeps only its last 13 windows and 16 events. A bill
    /// lacks its debts, and can pay a counter twice.
    pub precedes_level_24: bool,
}

impl Quota {
    /// Whether a durable counter keeps its lines and its bought credits under this quota.
    ///
    /// One field of the log stands for this and for [`Self::accepts_late_costs`]. So replicas also
    /// agree on a durable counter that outlives its limit's `metered`.
    #[inline]
    pub const fn itemizes_totals(&self) -> bool {
        if self.is_durable() { !self.legacy.has_plain_totals } else { self.accepts_late_costs }
    }
}
