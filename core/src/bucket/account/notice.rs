//! Events of a durable counter that wait for their webhooks.
//!
//! A notice is recorded by the charge that causes it, and stays until it is acknowledged. So it is
//! as durable as the hits, and any node can deliver it.

use thin_vec::ThinVec;

use super::entries::ENTRIES_PER_PAGE;
use super::{Account, Entry, WindowTotal, edit, exact_list};
use crate::limit::{AppliedQuota, Portion, Quota, QuotaNumbers, Storage, Thresholds};
use crate::time::Wall;

/// Notices that a counter keeps beside its hits. Older ones wait in its [archive](super::Archive).
pub const NOTICES_MAX: usize = 16;

/// Other limits whose thresholds a counter remembers.
pub const OTHER_THRESHOLDS_MAX: usize = 4;

/// The threshold of a limit that has none of its own. The whole quota is always one.
const DEFAULT: Portion = Portion::known_percent(80);

/// An event of one counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Notice {
    /// When it happened. Unique among the counter's notices.
    pub at: Wall,
    /// The threshold that was reached; `None` if the window has closed.
    pub threshold: Option<Portion>,
    /// The window, with the hits that count against the quota, or with its final total.
    pub window: WindowTotal,
    /// The quota at that time; `None` if it was unlimited.
    pub quota: Option<u64>,
}

impl Notice {
    /// The bit of [`Account::noted`] for the whole quota.
    pub const EXHAUSTED: u8 = 1 << Thresholds::MAX;
}

impl Account {
    /// Records the first denial for lack of quota, unless its exhaustion was noted already. Hits
    /// that fit were denied only by the holds of other requests.
    pub(crate) fn note_denial(&mut self, quota: &Quota, hits: u64, now: Wall) {
        let fits = self.hits.saturating_add(hits) <= self.capacity_under(quota);
        // Strangers without any quota must not fill the store.
        let may_store = !self.is_blank() || quota.limit > 0 && quota.storage == Storage::Durable;
        let is_first = self.noted < Notice::EXHAUSTED && self.denied_limit < Some(quota.limit);
        if self.itemizes_totals && self.notifies && !fits && may_store && is_first {
            self.denied_limit = Some(quota.limit);
            self.note(Some(Portion::ALL), self.used(), now);
        }
    }

    pub(super) fn rearm_notices(&mut self) {
        self.noted = 0;
        self.other_thresholds = ThinVec::new();
        self.denied_limit = None;
    }

    /// The quota of the latest charge.
    pub fn applied_quota(&self) -> AppliedQuota {
        let limited = |limit| QuotaNumbers::Limited { limit, burst: limit };
        let numbers = self.limit.map_or(QuotaNumbers::Unlimited, limited);
        AppliedQuota { source: self.source, numbers: Some(numbers) }
    }

    /// The undelivered events, oldest first. A recent total has no lines; see [`Self::closed_total`].
    pub fn events(&self) -> Vec<Entry> {
        let mut events = Vec::from_iter(self.archive.iter().flat_map(|it| it.events.iter()));
        events.extend(self.notices.iter().copied().map(Entry::from));
        events.sort_by_key(|event| event.at);
        events
    }

    /// Whether any event is undelivered.
    pub(crate) fn has_events(&self) -> bool {
        !self.notices.is_empty() || self.archive.as_ref().is_some_and(|it| !it.events.is_empty())
    }

    /// Removes the event of this time.
    pub(crate) fn acknowledge(&mut self, at: Wall) {
        if self.archive.is_some() && self.notices.iter().all(|notice| notice.at != at) {
            self.archive_mut().events.remove(at);
        }
        edit(&mut self.notices, |all| all.retain(|notice| notice.at != at));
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
        let left = std::mem::replace(&mut self.limit, limit).zip(Some(self.noted));
        self.noted &= self.reached_thresholds();
        edit(&mut self.other_thresholds, |others| {
            if let Some(at) = others.iter().position(|(other, _)| Some(*other) == limit) {
                self.noted |= others.remove(at).1;
            }
            others.extend(left.filter(|(_, noted)| *noted > 0));
            others.drain(..others.len().saturating_sub(OTHER_THRESHOLDS_MAX));
        });
    }

    /// Takes the limit's thresholds. Those that it had before stay noted.
    pub(crate) fn use_thresholds(&mut self, thresholds: Option<&Thresholds>) {
        if self.thresholds.as_ref() == thresholds {
            return;
        }
        let earlier: Vec<_> = self.each_threshold().collect();
        self.thresholds = thresholds.cloned();
        let moves: Vec<_> = (self.each_threshold())
            .filter_map(|(to, one)| Some((earlier.iter().find(|it| it.1 == one)?.0, to)))
            .collect();
        let others = self.other_thresholds.iter_mut().map(|(_, noted)| noted);
        for noted in others.chain([&mut self.noted]) {
            *noted = moves.iter().filter(|(from, _)| *noted & from != 0).map(|(_, to)| to).sum();
        }
    }

    /// The bits of the thresholds that the hits have reached.
    pub(super) fn reached_thresholds(&self) -> u8 {
        let Some(quota) = self.quota().filter(|quota| *quota > 0) else { return 0 };
        let used = self.used();
        let reached = self.each_threshold().filter(|(_, it)| used >= reached_at(*it, quota));
        reached.map(|(bit, _)| bit).sum()
    }

    /// Records each threshold that the hits have reached since the last call.
    pub(super) fn note_thresholds(&mut self, now: Wall) {
        let new = self.reached_thresholds() & !self.noted;
        if new == 0 {
            return;
        }
        let mut all: Vec<_> = self.each_threshold().filter(|(bit, _)| new & bit != 0).collect();
        all.sort_by_key(|(_, threshold)| reached_at(*threshold, self.quota().unwrap_or(0)));
        for (_, threshold) in all {
            self.note(Some(threshold), self.used(), now);
        }
        // One early request that was too large must not hide the real end.
        self.denied_limit = None;
        self.noted |= new;
    }

    /// Removes the notices since `charged_at` whose thresholds an undone charge no longer reaches.
    pub(super) fn retract_notices(&mut self, charged_at: Wall) {
        let reached = self.reached_thresholds();
        let unreached: Vec<_> =
            self.each_threshold().filter(|(bit, _)| reached & bit == 0).collect();
        let is_undone = |notice: &Notice| {
            notice.at >= charged_at && unreached.iter().any(|(_, it)| notice.threshold == Some(*it))
        };
        if self.notices.iter().any(is_undone) {
            edit(&mut self.notices, |all| all.retain(|notice| !is_undone(notice)));
            self.noted = reached;
            self.denied_limit = None;
        }
    }

    /// Each threshold with its bit.
    fn each_threshold(&self) -> impl Iterator<Item = (u8, Portion)> {
        let default = self.thresholds.is_none().then_some(DEFAULT);
        let own = self.thresholds.iter().flat_map(Thresholds::iter).chain(default);
        own.enumerate().map(|(at, it)| (1 << at, it)).chain([(Notice::EXHAUSTED, Portion::ALL)])
    }

    /// A time that no waiting event has, because it names the event.
    pub(super) fn next_event_time(&self, now: Wall) -> Wall {
        let archived = self.archive.iter().flat_map(|archive| archive.events.iter().rev());
        let archived = archived.take(ENTRIES_PER_PAGE).map(|event| event.at);
        let latest = archived.chain(self.notices.last().map(|notice| notice.at)).max();
        let next = latest.map_or(0, |at| at.as_nanos().saturating_add(1));
        now.max(Wall::from_nanos(next))
    }

    pub(super) fn note(&mut self, threshold: Option<Portion>, hits: u64, now: Wall) {
        if !self.notifies {
            return;
        }
        let at = self.next_event_time(now);
        if self.has_final_totals() && self.notices.len() >= NOTICES_MAX {
            self.archive_oldest_notice();
        }
        let dropped = u8::from(self.notices.len() >= NOTICES_MAX);
        self.notices_dropped = self.notices_dropped.saturating_add(dropped.into());
        let window = WindowTotal { hits, ..self.window };
        let notice = Notice { at, threshold, window, quota: self.quota() };
        self.notices =
            exact_list(self.notices.iter().copied().skip(dropped.into()).chain([notice]));
    }
}

/// The used hits at which a threshold is reached. One in hits counts those that remain.
fn reached_at(threshold: Portion, quota: u64) -> u64 {
    threshold.hits().map_or_else(|| threshold.of(quota), |left| quota.saturating_sub(left).max(1))
}
