//! Turns the ledger's leases into metrics.

use std::collections::BTreeMap;

use tollgate_core::key::DomainTag;
use tollgate_core::lease::{Lease, TERM};
use tollgate_core::limit::{LimitSet, NAMED_DOMAIN};
use tollgate_core::time::Now;
use tollgate_telemetry::metrics::{self, LimitLeases};

use super::LeaseBroker;

/// Whether a holder has missed two renewals. Its hits are stranded, and will count as spent.
pub fn is_silent(lease: &Lease, now: Now) -> bool {
    // A distant holder renews less often, and has a longer term.
    let term = lease.expires_at.since(lease.renewed_at).max(TERM);
    now.log.since(lease.renewed_at) > term * 3 / 8
}

impl LeaseBroker {
    /// Updates the metrics of the ledger's leases, and of this process's.
    pub(crate) fn measure(&self, limits: &LimitSet) {
        if let Some(holder) = &self.holder {
            holder.measure();
        }
        let mut by_limit = BTreeMap::<DomainTag, LimitLeases>::new();
        self.ledger.own().visit_leases(self.ledger.local_now(), &mut |leases, now| {
            for (tag, totals) in &leases.totals {
                by_limit.entry(*tag).or_default().totals += *totals;
            }
            for leased in leases.by_key.values().filter(|leased| leased.held(now) > 0) {
                let limit = by_limit.entry(leased.domain).or_default();
                for lease in leased.book.leases() {
                    let sum =
                        if is_silent(lease, now) { &mut limit.silent } else { &mut limit.active };
                    *sum += lease.held;
                }
            }
        });
        // A rule that counts in a named limit has its tag.
        for (domain, limit) in limits
            .limits()
            .filter(|(domain, limit)| limit.named.is_none() || **domain.name() == *NAMED_DOMAIN)
        {
            if by_limit.is_empty() {
                break;
            }
            if let Some(leases) = by_limit.remove(&limits.tag(limit)) {
                metrics::set_limit_leases(domain.name(), &limit.path, &leases);
            }
        }
    }
}
