//! Bounds the values of which one client has durable counters.
//!
//! The keys of a client's counters have the same high half. So they are adjacent in one shard, and
//! need no index.

use super::shard::Shard;
use crate::bucket::{Account, WINDOWS_MAX};
use crate::descriptor::Charge;
use crate::key::Key;
use crate::limit::Quota;
use crate::time::Wall;

impl Shard {
    /// Whether a charge at this time belongs to the client's counter for all other values.
    /// `claimed` are the keys of earlier charges of the same request.
    pub(crate) fn is_other_value(
        &self,
        key: Key,
        quota: &Quota,
        charge: Charge,
        at: Wall,
        claimed: &[Key],
    ) -> bool {
        let (other, last) = (key.for_other_values(), Key::from_halves(key.high(), u64::MAX));
        let hits = |key| Some(hits_at(self.accounts.get(key)?.account()?, at));
        if let Charge::Refund(refunded) = charge {
            return hits(key) < Some(refunded) && hits(other) > hits(key);
        }
        let is_counted = |key: &Key| hits(*key) > Some(0);
        if is_counted(&key) {
            return false;
        }
        let claimed = claimed.iter().copied().filter(|it| it.high() == key.high());
        let mut pending: Vec<_> = self.holds.keys_in(other..=last).chain(claimed).collect();
        if pending.contains(&key) {
            return false;
        }
        pending.sort_unstable();
        pending.dedup();
        let max = usize::from(quota.values_max);
        // Counters outlive their windows, so their history has a bound too.
        let stored_max = max * (WINDOWS_MAX + 1);
        let counters = self.accounts.iter_after(Some(other)).take_while(|(it, _)| *it <= last);
        let mut counted = pending.iter().filter(|it| **it != other && !is_counted(it)).count();
        let mut stored = counted;
        for (_, counter) in counters {
            counted += usize::from(counter.account().is_some_and(|it| hits_at(it, at) > 0));
            stored += 1;
            if counted >= max {
                break;
            }
        }
        counted >= max || stored >= stored_max && hits(key).is_none()
    }
}

/// A counter's hits in the window of `at`. Credits have no window, so they always count.
fn hits_at(account: &Account, at: Wall) -> u64 {
    match account.window {
        _ if account.is_endless => account.spent().max(1),
        window if at >= window.ends => 0,
        window if at >= window.starts => account.hits.max(window.hits),
        _ => {
            let closed = account.history().windows.into_iter().find(|it| at < it.ends);
            closed.filter(|it| it.starts <= at).map_or(0, |it| it.hits)
        }
    }
}
