//! Identifies the connection that the current thread is working for, for fair scheduling.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

thread_local! {
    /// Whose work is done now.
    static OWNER: Cell<Owner> = const { Cell::new(Owner(0)) };
}

/// The connection that work is done for. The default is that of work for no connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner(pub(crate) u64);

impl Owner {
    /// That of a new connection: another one than all others of this process.
    #[must_use]
    pub fn of_connection() -> Self {
        static MADE: AtomicU64 = AtomicU64::new(1);
        Self(MADE.fetch_add(1, Ordering::Relaxed))
    }

    /// That of the work that is done now.
    #[must_use]
    pub fn current() -> Self {
        OWNER.get()
    }

    /// Says whose work is done from now on. Every task of a connection says it whenever it is polled, so
    /// nobody has to take it back.
    pub fn begin(self) {
        OWNER.set(self);
    }
}
