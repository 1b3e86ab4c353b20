//! One charge of a plan.

use std::sync::Arc;

use super::Label;
use crate::descriptor::Charge;
use crate::key::{DomainTag, Key};
use crate::limit::{Limit, Overdraft, Quota, Thresholds};

/// One charge of one bucket.
#[derive(Clone, Debug)]
pub struct Operation<'a> {
    /// The bucket's key.
    pub key: Key,
    /// The quota to enforce.
    pub quota: Quota,
    /// Hits to spend, peek or refund.
    pub charge: Charge,
    /// Whose share of the store a new bucket counts against.
    pub domain: DomainTag,
    /// The configured limit; absent where the caller supplied its own.
    pub limit: Option<&'a Limit>,
    /// The key in readable form.
    pub label: Label<'a>,
    /// The pattern that stands for the value of the first entry in the key, if buckets share one.
    pub first_shared: Option<&'a str>,
    /// The caller's tier, for a metered counter.
    pub tier: Option<Arc<str>>,
    /// The [quota mode](Limit::quota_mode) of the matched rule, which also holds for an override.
    pub quota_mode: bool,
}

impl<'a> Operation<'a> {
    /// An operation without a configured limit.
    pub(super) const fn new(
        key: Key,
        quota: Quota,
        charge: Charge,
        domain: DomainTag,
        label: Label<'a>,
    ) -> Self {
        Self {
            key,
            quota,
            charge,
            domain,
            limit: None,
            label,
            first_shared: None,
            tier: None,
            quota_mode: false,
        }
    }

    /// The thresholds of its limit, unless they are the default.
    #[inline]
    pub fn thresholds(&self) -> Option<&Thresholds> {
        self.limit?.thresholds.as_ref()
    }

    /// Whether it counts in a named limit's counter.
    #[inline]
    pub fn is_named(&self) -> bool {
        self.label.is_named()
    }

    /// The request's value for one of the keys that its named limit counts by.
    pub fn named_value(&self, key: &str) -> Option<&str> {
        let counts_by =
            self.label.named.map_or(self.is_named(), |it| it.by.iter().any(|by| **by == *key));
        let entry = self.label.entries.iter().find(|entry| entry.key == key);
        entry.filter(|_| counts_by).map(|entry| entry.value)
    }

    /// Whether it returns hits to a named limit's counter. An override in the domain of named
    /// limits reaches that counter too, if it has the same window.
    pub fn is_named_refund(&self) -> bool {
        matches!(self.charge, Charge::Refund(_)) && self.is_named()
    }

    /// As in envoyproxy/ratelimit, a rule with a limit of zero denies even zero hits, and does not
    /// count the hits that it denies.
    #[inline]
    pub(super) fn close_if_zero(&mut self) {
        if !self.quota.is_closed() || self.is_named() {
            return;
        }
        self.quota.counts_refused = false;
        // With an overdraft, zero hits are denied anyway, and one hit would become debt.
        let overdraws = self.limit.is_some_and(|limit| limit.overdraft == Overdraft::All);
        if self.charge == Charge::Hits(0) && !overdraws {
            self.charge = Charge::Hits(1);
        }
    }
}
