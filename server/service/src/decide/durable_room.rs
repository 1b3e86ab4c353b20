//! Bounds the durable counters where requests are planned.
//!
//! A replica cannot: it would have to lock every shard, and all members would need the same setting.
//! So each node hands out its share of the room that was free at its last tick.

use std::sync::atomic::{AtomicBool, AtomicIsize, Ordering::Relaxed};

use tollgate_core::descriptor::Charge;
use tollgate_core::limit::{Quota, Storage};
use tollgate_core::plan::Operation;

use crate::events::{self, log};
use crate::ledger::Ledger;

/// Late costs may exceed the bound by this part of it. Further ones wait in the backlog.
const RESERVE_DIVISOR: usize = 8;

/// The room for new durable counters.
#[derive(Debug)]
pub(super) struct DurableRoom {
    max: usize,
    /// Charges that may create a counter, without a look at whether they would.
    unchecked: AtomicIsize,
    /// Further counters that may be created.
    checked: AtomicIsize,
    /// Counters that late costs may create beyond those.
    reserve: AtomicIsize,
    is_half_empty: AtomicBool,
    is_full: AtomicBool,
}

impl DurableRoom {
    pub(super) fn new(max: usize) -> Self {
        let (unchecked, checked, is_half_empty, is_full, reserve) = Default::default();
        let room = Self { max, unchecked, checked, is_half_empty, is_full, reserve };
        room.refill(0, 1);
        room
    }

    /// Shares the room beside `count` counters among this many nodes.
    pub(super) fn refill(&self, count: usize, nodes: u32) {
        let free = self.max.saturating_sub(count);
        let share_of = |room: usize| {
            isize::try_from(room.div_ceil(nodes.max(1) as usize)).unwrap_or(isize::MAX)
        };
        let share = share_of(free);
        self.unchecked.store(share / 2, Relaxed);
        self.checked.store(share - share / 2, Relaxed);
        self.is_half_empty.store(free > self.max / 2, Relaxed);
        let beyond = count.saturating_sub(self.max);
        self.reserve.store(share_of((self.max / RESERVE_DIVISOR).saturating_sub(beyond)), Relaxed);
        let is_full = free == 0 && count > 0;
        if !self.is_full.swap(is_full, Relaxed) && is_full {
            log!(
                events::DURABLE_COUNTERS_FULL,
                max = self.max,
                "requests that need a new durable counter fail; raise `counter_store.max_durable_counters`"
            );
        }
    }

    pub(super) const fn max(&self) -> usize {
        self.max
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full.load(Relaxed)
    }

    /// Whether counters that need not be durable may be.
    pub(super) fn has_spare(&self) -> bool {
        self.is_half_empty.load(Relaxed) && self.unchecked.load(Relaxed) > 0
    }

    /// Lets the cost of a request that was allowed while there was room create its counter.
    pub(super) fn admit_late_cost(&self, operation: &mut Operation<'_>, ledger: &Ledger) {
        if operation.quota.storage == Storage::DurableIfPresent
            && !has_counter(ledger, operation)
            && take(&self.reserve)
        {
            operation.quota.storage = Storage::Durable;
        }
    }

    /// Keeps an operation from creating a counter for which there is no room.
    pub(super) fn admit(&self, operation: &mut Operation<'_>, ledger: &Ledger) {
        let may_create =
            operation.quota.is_durable() && matches!(operation.charge, Charge::Hits(1..));
        let exists = || has_counter(ledger, operation);
        if may_create && !needs_durable_counter(&operation.quota) && !self.has_spare() && !exists()
        {
            operation.quota.storage = Storage::Evictable;
        } else if may_create && !take(&self.unchecked) && (exists() || !take(&self.checked)) {
            operation.quota.storage = Storage::DurableIfPresent;
        }
    }
}

/// Takes one place, if there is one.
fn take(room: &AtomicIsize) -> bool {
    room.load(Relaxed) > 0 && room.fetch_sub(1, Relaxed) > 0
}

fn has_counter(ledger: &Ledger, operation: &Operation<'_>) -> bool {
    ledger.own().bucket(operation.key).is_some_and(|it| it.account().is_some())
}

/// Whether an ordinary counter would lose more than its hits. The other limits leave half of the room
/// to these, so that a flood of names locks nobody out.
const fn needs_durable_counter(quota: &Quota) -> bool {
    quota.is_billed() || quota.notifies || quota.rollover.is_some() || quota.is_indirect()
}
