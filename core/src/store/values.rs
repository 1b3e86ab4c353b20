//! Bounds the values of which one client has durable counters.
//!
//! The keys of a client's counters have the same high half. So they are adjacent in one shard, and
//! need no index.

use super::shard::Shard;
use crate::bucket::{Account, WINDOWS_MAX};
use crate::key::Key;
use crate::limit::Quota;
use crate::time::{Now, Wall};

/// The counter that a value gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// The value's own counter, which has hits or holds in this window.
    Counted,
    /// A new counter for the value, which takes a free place.
    New,
    /// The client's counter for all other values.
    Other,
}

impl Shard {
    /// Whether these hits were charged at this time to the client's counter for all other values.
    pub(crate) fn was_other_value(&self, key: Key, hits: u64, at: Wall) -> bool {
        let own = self.hits_at(key, at);
        own < Some(hits) && self.hits_at(key.for_other_values(), at) > own
    }

    /// Likewise for a rollback. A value's own counter may have lost the hits to a refund, reset
    /// or purge.
    pub(super) fn was_charged_to_others(&self, key: Key, hits: u64, at: Now) -> bool {
        let is_lowered = |own: &Account| {
            (own.is_endless || (own.window.starts..own.window.ends).contains(&at.epoch))
                && (own.lowered_at() >= Some(at.log) || own.purged_at > at.log)
        };
        self.was_other_value(key, hits, at.epoch)
            && !self.accounts.get(key).and_then(|it| it.account()).is_some_and(is_lowered)
    }

    /// The counter for a charge at this time. `claimed` are the keys of earlier charges of the same
    /// request. The second limit of a pair follows the place in the `first`.
    pub(crate) fn place_of(
        &self,
        key: Key,
        quota: &Quota,
        at: Wall,
        claimed: &[Key],
        first: Option<Place>,
    ) -> Place {
        let (other, last) = (key.for_other_values(), Key::from_halves(key.high(), u64::MAX));
        let is_counted = |key: &Key| self.hits_at(*key, at) > Some(0);
        if is_counted(&key) {
            return Place::Counted;
        }
        let claimed = claimed.iter().copied().filter(|it| it.high() == key.high());
        let mut pending: Vec<_> = self.holds.keys_in(other..=last).chain(claimed).collect();
        if pending.contains(&key) {
            return Place::Counted;
        }
        pending.sort_unstable();
        pending.dedup();
        let max = usize::from(quota.values_max);
        let counters = self.accounts.iter_after(Some(other)).take_while(|(it, _)| *it <= last);
        let mut counted = pending.iter().filter(|it| **it != other && !is_counted(it)).count();
        let mut stored = counted;
        for (_, counter) in counters {
            counted += usize::from(counter.account().is_some_and(|it| hits_at(it, at) > 0));
            stored += 1;
            if counted >= max {
                return Place::Other;
            }
        }
        // Counters outlive their windows, so their history has a bound too.
        let is_closed = if stored >= max * (WINDOWS_MAX + 1) {
            self.accounts.get(key).is_none()
        } else {
            // A refund can free a place, which must not give one of the others a second quota.
            let has_others = is_counted(&other) || pending.contains(&other);
            has_others && !quota.window.is_endless() && first != Some(Place::Counted)
        };
        let is_other = counted >= max || is_closed || first == Some(Place::Other);
        if is_other { Place::Other } else { Place::New }
    }

    fn hits_at(&self, key: Key, at: Wall) -> Option<u64> {
        Some(hits_at(self.accounts.get(key)?.account()?, at))
    }
}

/// A counter's hits in the window of `at`. Credits have no window, so they always count.
fn hits_at(account: &Account, at: Wall) -> u64 {
    match account.window {
        _ if account.is_empty() => 0,
        _ if account.is_endless => account.spent().max(1),
        window if at >= window.ends => 0,
        window if at >= window.starts => account.hits.max(window.hits),
        _ => account.closed_hits(at),
    }
}
