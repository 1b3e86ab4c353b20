//! Events of a durable counter that wait for their webhooks.
//!
//! A notice is recorded by the charge that causes it, and stays until it is acknowledged. So it is
//! as durable as the hits, and any node can deliver it.

use super::{Account, WindowTotal};
use crate::limit::{AppliedQuota, Quota, QuotaNumbers, Storage};
use crate::time::Wall;

/// Notices that one counter keeps: five days of a daily window. The oldest gives way.
pub const NOTICES_MAX: usize = 16;

/// Other limits whose thresholds a counter remembers.
pub const OTHER_THRESHOLDS_MAX: usize = 4;

/// The shares of a quota, in percent, whose crossing is a notice.
const THRESHOLDS: [u8; 2] = [80, EXHAUSTED];

const EXHAUSTED: u8 = 100;

/// An event of one counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Notice {
    /// When it happened. Unique among the counter's notices.
    pub at: Wall,
    /// The threshold that was reached, in percent; `None` if the window has closed.
    pub threshold: Option<u8>,
    /// The window, with the hits that count against the quota, or with its final total.
    pub window: WindowTotal,
    /// The quota at that time; `None` if it was unlimited.
    pub quota: Option<u64>,
}

impl Notice {
    /// Whether a denial caused it, before the hits had reached the quota.
    pub fn is_denial(&self) -> bool {
        self.threshold == Some(EXHAUSTED)
            && self.quota.is_some_and(|quota| quota == 0 || self.window.hits < quota)
    }
}

impl Account {
    /// Records the first denial for lack of quota, unless its exhaustion was noted already. Hits
    /// that fit were denied only by the holds of other requests.
    pub(crate) fn note_denial(&mut self, quota: &Quota, hits: u64, now: Wall) {
        let fits = self.hits.saturating_add(hits) <= self.capacity(quota.limit);
        // Strangers without any quota must not fill the store.
        let may_store = !self.is_blank() || quota.limit > 0 && quota.storage == Storage::Durable;
        let is_first = self.threshold < EXHAUSTED && self.denied_limit < Some(quota.limit);
        if self.keeps_books && self.notifies && !fits && may_store && is_first {
            self.denied_limit = Some(quota.limit);
            self.note(Some(EXHAUSTED), self.used(), now);
        }
    }

    pub(super) fn rearm_notices(&mut self) {
        self.threshold = 0;
        self.other_thresholds = Vec::new();
        self.denied_limit = None;
    }

    /// The quota of the latest charge.
    pub fn applied_quota(&self) -> AppliedQuota {
        let limited = |limit| QuotaNumbers::Limited { limit, burst: limit };
        let numbers = self.limit.map_or(QuotaNumbers::Unlimited, limited);
        AppliedQuota { source: self.source, numbers: Some(numbers) }
    }

    /// Removes the notice of this time.
    pub(crate) fn acknowledge(&mut self, at: Wall) {
        self.notices.retain(|notice| notice.at != at);
        self.notices.shrink_to_fit();
        self.notices_dropped = 0;
    }

    /// Measures the hits against this quota. A higher one rearms the thresholds, but a return to an
    /// earlier one does not.
    pub(super) fn use_limit(&mut self, quota: &Quota) {
        self.source = quota.source;
        let limit = (!quota.is_unlimited()).then_some(quota.limit);
        if self.limit == limit {
            return;
        }
        let left = std::mem::replace(&mut self.limit, limit).zip(Some(self.threshold));
        self.threshold = self.threshold.min(self.reached_threshold());
        let others = &mut self.other_thresholds;
        if let Some(at) = others.iter().position(|(other, _)| Some(*other) == limit) {
            self.threshold = self.threshold.max(others.remove(at).1);
        }
        others.extend(left.filter(|(_, threshold)| *threshold > 0));
        others.drain(..others.len().saturating_sub(OTHER_THRESHOLDS_MAX));
    }

    /// The highest threshold that the hits have reached.
    pub(super) fn reached_threshold(&self) -> u8 {
        let Some(quota) = self.quota().filter(|quota| *quota > 0) else { return 0 };
        let percent = u128::from(self.used()) * 100 / u128::from(quota);
        THRESHOLDS.into_iter().rfind(|threshold| percent >= (*threshold).into()).unwrap_or(0)
    }

    /// Records each threshold that the hits have reached since the last call.
    pub(super) fn note_thresholds(&mut self, now: Wall) {
        let (before, reached) = (self.threshold, self.reached_threshold());
        for threshold in THRESHOLDS.into_iter().filter(|it| before < *it && *it <= reached) {
            self.note(Some(threshold), self.used(), now);
            // One early request that was too large must not hide the real end.
            self.denied_limit = None;
        }
        self.threshold = before.max(reached);
    }

    pub(super) fn note(&mut self, threshold: Option<u8>, hits: u64, now: Wall) {
        if !self.notifies {
            return;
        }
        let next = self.notices.last().map(|last| last.at.as_nanos().saturating_add(1));
        let at = now.max(Wall::from_nanos(next.unwrap_or(0)));
        if self.notices.len() >= NOTICES_MAX {
            self.notices.remove(0);
            self.notices_dropped = self.notices_dropped.saturating_add(1);
        }
        let window = WindowTotal { hits, ..self.window };
        self.notices.reserve_exact(1);
        self.notices.push(Notice { at, threshold, window, quota: self.quota() });
    }
}
