//! What a quota does with the hits that do not fit.

use std::time::Duration;

/// The handling of hits beyond a quota: deny, queue, allow or record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Excess {
    /// Excess hits are denied.
    #[default]
    Deny,
    /// A token bucket goes into debt for hits that are due within this time, and their caller
    /// waits until then: [`Quota::delay`](super::Quota::delay).
    Queue {
        /// The longest delay, in milliseconds.
        millis: u16,
    },
    /// Excess hits are allowed: the quota is unlimited, and only counts.
    Allow,
    /// Excess hits are denied but recorded, because their work is already done. Later hits are
    /// denied until that debt is paid off.
    Overdraw,
    /// Excess hits are over but recorded, because a limit in shadow mode lets them pass. Unlike
    /// debt, they are rolled back if another limit denies the request.
    Record,
}

impl Excess {
    /// Queues for at most `wait`, rounded down.
    pub fn queue(wait: Duration) -> Self {
        match u16::try_from(wait.as_millis()).unwrap_or(u16::MAX) {
            0 => Self::Deny,
            millis => Self::Queue { millis },
        }
    }

    /// The longest delay.
    pub const fn wait(self) -> Duration {
        match self {
            Self::Queue { millis } => Duration::from_millis(millis as u64),
            Self::Deny | Self::Allow | Self::Overdraw | Self::Record => Duration::ZERO,
        }
    }
}

/// The hits that a limit records although they do not fit, when a caller reports them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overdraft {
    /// None, because callers send their costs before the work.
    Off,
    /// Commits, whose work is always done. Nothing is known about rate-limit calls.
    Commits,
    /// Commits, and the hits of every rate-limit call.
    All,
}

impl From<Option<bool>> for Overdraft {
    /// Reads the setting `overdraft`.
    fn from(setting: Option<bool>) -> Self {
        match setting {
            Some(false) => Self::Off,
            None => Self::Commits,
            Some(true) => Self::All,
        }
    }
}
