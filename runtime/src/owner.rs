//! Identifies the connection that the current thread is working for, for fair scheduling.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::share::CallerId;

thread_local! {
    /// The owner of the work that this thread is running.
    static OWNER: Cell<Owner> = const { Cell::new(Owner(0)) };
}

/// The connection that work is done for. The default is that of work for no connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner(pub(crate) u64);

impl Owner {
    /// A process-unique owner for a new connection.
    #[must_use]
    pub fn unique() -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        Self(NEXT_ID.fetch_add(1, Ordering::Relaxed))
    }

    /// The owner of all of a caller's work, on whichever connection.
    #[must_use]
    pub fn from_caller(caller: CallerId) -> Self {
        // No connection's number reaches the highest bit.
        Self(caller.to_bits() | 1 << 63)
    }

    /// The owner of the running work.
    #[must_use]
    pub fn current() -> Self {
        OWNER.get()
    }

    /// Makes this the current owner. Every connection task does so on each poll, so it is never
    /// unset.
    pub fn set_current(self) {
        OWNER.set(self);
    }
}
