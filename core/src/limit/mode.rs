//! Whether a limit's hits may be decided from leases.

use std::time::Duration;

use super::{ColdStartMode, Quota};

/// A shorter window would end before a lease on it pays.
const WINDOW_MIN: Duration = Duration::from_millis(100);

/// Where a limit's hits are decided. No mode exceeds the limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Mode {
    /// Each hit is decided by the ledger.
    #[default]
    Exact,
    /// Every key is leased from its first hit.
    Leased,
    /// Hot keys are leased, until the last twentieth of their budget.
    Auto,
}

impl Mode {
    /// The name in configuration and tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Exact => "exact",
            Self::Leased => "leased",
            Self::Auto => "auto",
        }
    }

    /// Why a quota cannot have this mode, if it cannot.
    pub fn conflict(self, quota: &Quota) -> Option<&'static str> {
        if self == Self::Exact {
            return None;
        }
        if Duration::from_nanos(quota.window.nanos()) < WINDOW_MIN {
            return Some("leases need a window of at least 100ms");
        }
        (quota.cold_start == ColdStartMode::Spent && !quota.algorithm.resets_at_once()).then_some(
            "with `cold_start: spent`, only a fixed window can be leased: other leases outlast \
             the restart that empties the counters",
        )
    }
}
