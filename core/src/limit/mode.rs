//! Whether a limit's hits may be decided from leases.

use std::time::Duration;

use super::{ColdStartMode, Quota};

/// A shorter window would end before a lease on it pays.
const WINDOW_MIN: Duration = Duration::from_millis(100);

crate::named_enum! {
    /// Where a limit's hits are decided. No mode exceeds the limit. The names appear in
    /// configuration and tables.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
    pub enum Mode {
        /// Each hit is decided by the ledger.
        #[default]
        Exact = "exact",
        /// Every key is leased from its first hit.
        Leased = "leased",
        /// Hot keys are leased, until the last twentieth of their budget.
        Auto = "auto",
    }
}

impl Mode {
    /// Why a quota cannot have this mode, if it cannot.
    pub fn conflict(self, quota: &Quota) -> Option<&'static str> {
        if self == Self::Exact {
            return None;
        }
        if quota.bans() {
            return Some(
                "`penalty.min` requires `mode: exact`, because a lease would let a banned client pass",
            );
        }
        if Duration::from_nanos(quota.window.nanos()) < WINDOW_MIN {
            return Some(
                "a leased limit requires a window of at least `100ms`; use a longer window or \
                 `mode: exact`",
            );
        }
        (quota.cold_start == ColdStartMode::Spent && !quota.algorithm.resets_at_once()).then_some(
            "a leased limit with `initial_state: exhausted` requires `algorithm: fixed_window`, \
             because other leases outlive a restart that clears the counters; change the \
             algorithm or use `mode: exact`",
        )
    }
}
