//! HOT PATH: counts how much of a resource each caller holds.
//!
//! The counters are two fixed tables, one for clients and one for users, so a pool needs no lock and
//! its memory does not grow with its callers. A caller holds the mean of its two counters. One that
//! shares a counter with a greedy caller thus still finds room. One pair in a million shares both.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tollgate_core::share::has_room;

use super::CallerId;

/// Counters in each table.
const SLOTS: usize = 1_024;

/// A bounded resource. A clone is another handle to the same.
#[derive(Clone, Debug)]
pub struct Pool {
    usage: Arc<Usage>,
    capacity: usize,
}

/// A part of a pool that one caller holds until this is dropped.
#[derive(Debug)]
pub struct Permit {
    pool: Pool,
    caller: CallerId,
    amount: usize,
}

/// The resource is short, and the caller has its share already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the resource is short, and this caller has used up its share")]
pub struct ShortageError;

/// The counters guard no other data, so they need no ordering.
#[repr(C)] // `total` stays on the cache line of the reference count.
struct Usage {
    total: AtomicUsize,
    by_client: [AtomicUsize; SLOTS],
    by_user: [AtomicUsize; SLOTS],
}

impl Pool {
    /// An unused pool.
    pub fn new(capacity: usize) -> Self {
        let usage = Usage {
            total: AtomicUsize::new(0),
            by_client: [const { AtomicUsize::new(0) }; SLOTS],
            by_user: [const { AtomicUsize::new(0) }; SLOTS],
        };
        Self { usage: Arc::new(usage), capacity }
    }

    /// The same pool under another bound, for a resource whose bound a reload can change.
    #[must_use]
    pub fn with_capacity(&self, capacity: usize) -> Self {
        Self { usage: Arc::clone(&self.usage), capacity }
    }

    /// The most that all callers may hold together.
    pub const fn capacity(&self) -> usize {
        self.capacity
    }

    /// The amount that all callers hold now.
    pub fn used(&self) -> usize {
        self.usage.total.load(Relaxed)
    }

    /// The amount that counts for this caller now.
    pub fn held_by(&self, caller: CallerId) -> usize {
        self.usage.own(caller)
    }

    /// Whether a caller that held everything would be refused. Until then, it does not matter who
    /// asks for a single unit.
    pub fn is_short(&self) -> bool {
        let used = self.used().saturating_add(1);
        !has_room(self.capacity, used, used)
    }

    /// Whether [`Self::take`] would succeed now.
    pub fn has_room(&self, caller: CallerId, amount: usize) -> bool {
        let own = self.usage.own(caller).saturating_add(amount);
        has_room(self.capacity, self.used().saturating_add(amount), own)
    }

    /// A permit for nothing, which can grow.
    #[inline]
    pub fn permit(&self, caller: CallerId) -> Permit {
        Permit { pool: self.clone(), caller, amount: 0 }
    }

    /// Takes `amount` until the result is dropped.
    ///
    /// # Errors
    /// [`ShortageError`] if that is beyond the caller's share.
    #[inline]
    pub fn take(&self, caller: CallerId, amount: usize) -> Result<Permit, ShortageError> {
        self.spend(caller, amount)?;
        Ok(Permit { pool: self.clone(), caller, amount })
    }

    /// Takes `amount` until [`Self::clear`], for a resource that is renewed all at once.
    ///
    /// # Errors
    /// [`ShortageError`] if that is beyond the caller's share.
    #[inline]
    pub fn spend(&self, caller: CallerId, amount: usize) -> Result<(), ShortageError> {
        let own = self.usage.own(caller).saturating_add(amount);
        let add = |used: usize| {
            let used = used.checked_add(amount)?;
            has_room(self.capacity, used, own).then_some(used)
        };
        self.usage.total.try_update(Relaxed, Relaxed, add).map_err(|_| ShortageError)?;
        self.usage.add(caller, amount);
        Ok(())
    }

    /// Forgets all that was spent. The pool must have no permits.
    pub fn clear(&self) {
        if self.used() == 0 {
            return;
        }
        for counter in self.usage.by_client.iter().chain(&self.usage.by_user) {
            counter.store(0, Relaxed);
        }
        self.usage.total.store(0, Relaxed);
    }
}

impl Permit {
    /// The caller that holds it.
    pub const fn caller(&self) -> CallerId {
        self.caller
    }

    /// The amount that it holds.
    pub const fn amount(&self) -> usize {
        self.amount
    }

    /// Another permit of the same pool and caller, for nothing.
    #[must_use]
    pub fn sibling(&self) -> Self {
        self.pool.permit(self.caller)
    }

    /// Changes the amount. Shrinking always succeeds.
    ///
    /// # Errors
    /// [`ShortageError`] if the new amount is beyond the caller's share; the old one then stays.
    pub fn resize(&mut self, amount: usize) -> Result<(), ShortageError> {
        if amount > self.amount {
            self.pool.spend(self.caller, amount - self.amount)?;
        } else {
            self.release(self.amount - amount);
        }
        self.amount = amount;
        Ok(())
    }

    /// Moves it to another caller, once more is known of a request's sender.
    ///
    /// # Errors
    /// [`ShortageError`] if it is beyond that caller's share; it then stays with the earlier one.
    #[inline]
    pub fn transfer(&mut self, caller: CallerId) -> Result<(), ShortageError> {
        if caller == self.caller {
            return Ok(());
        }
        let Pool { usage, capacity } = &self.pool;
        let own = usage.own(caller).saturating_add(self.amount);
        if self.amount > 0 && !has_room(*capacity, self.pool.used(), own) {
            return Err(ShortageError);
        }
        usage.subtract(self.caller, self.amount);
        usage.add(caller, self.amount);
        self.caller = caller;
        Ok(())
    }

    #[inline]
    fn release(&self, amount: usize) {
        if amount > 0 {
            self.pool.usage.subtract(self.caller, amount);
            self.pool.usage.total.fetch_sub(amount, Relaxed);
        }
    }
}

impl Drop for Permit {
    #[inline]
    fn drop(&mut self) {
        self.release(self.amount);
    }
}

impl Usage {
    #[inline]
    fn counters(&self, caller: CallerId) -> [&AtomicUsize; 2] {
        [
            &self.by_client[caller.client as usize % SLOTS],
            &self.by_user[caller.user as usize % SLOTS],
        ]
    }

    #[inline]
    fn own(&self, caller: CallerId) -> usize {
        let [client, user] = self.counters(caller);
        client.load(Relaxed).midpoint(user.load(Relaxed))
    }

    #[inline]
    fn add(&self, caller: CallerId, amount: usize) {
        for counter in self.counters(caller) {
            counter.fetch_add(amount, Relaxed);
        }
    }

    #[inline]
    fn subtract(&self, caller: CallerId, amount: usize) {
        for counter in self.counters(caller) {
            counter.fetch_sub(amount, Relaxed);
        }
    }
}

// Omits the tables.
tollgate_core::partial_debug!(Usage { total, .. });
