//! Simulates a killed process: its logs are dropped without being closed.

use std::cell::Cell;

thread_local! {
    static IS_KILLED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `teardown`, treating everything it drops as killed.
pub(crate) fn kill(teardown: impl FnOnce()) {
    IS_KILLED.set(true);
    teardown();
    IS_KILLED.set(false);
}

pub(crate) fn is_killed() -> bool {
    IS_KILLED.get()
}
