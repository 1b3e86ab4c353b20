//! What a limit does to a client that exceeds it: a growing wait, or a ban.
//!
//! These are only the settings. `bucket/penalty.rs` applies them.

use std::num::NonZeroU32;
use std::time::Duration;

use super::Quota;
use crate::time::saturating_nanos;

/// A limit's penalty. Every quota has room for one, so it is no larger than a `Duration`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Penalty {
    /// Each early retry doubles the wait.
    BackOff {
        /// The cap on the wait.
        max_nanos: u64,
    },
    /// A denial bans the counter.
    Ban(Ban),
}

/// The length of a ban.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ban {
    /// The least length.
    pub min_seconds: NonZeroU32,
    /// Each hit during a ban doubles it up to this length. `None` means that hits change nothing.
    pub max_seconds: Option<NonZeroU32>,
}

const _: () = assert!(size_of::<Option<Penalty>>() == size_of::<Duration>());

impl Penalty {
    /// The penalty with these bounds; `None` without any. A ban has whole seconds, rounded down.
    pub fn new(min: Option<Duration>, max: Option<Duration>) -> Option<Self> {
        let seconds =
            |time: Duration| NonZeroU32::new(time.as_secs().try_into().unwrap_or(u32::MAX));
        match min.and_then(seconds) {
            Some(min_seconds) => {
                Some(Self::Ban(Ban { min_seconds, max_seconds: max.and_then(seconds) }))
            }
            None => max.map(Self::back_off),
        }
    }

    /// Doubles the wait of early retries up to `max`.
    pub fn back_off(max: Duration) -> Self {
        Self::BackOff { max_nanos: saturating_nanos(max) }
    }

    /// The least length of a ban; `None` if it bans nobody.
    pub fn min(self) -> Option<Duration> {
        if let Self::Ban(ban) = self { Some(ban.min()) } else { None }
    }

    /// The time up to which early retries double the wait; `None` if they do not.
    pub fn max(self) -> Option<Duration> {
        match self {
            Self::BackOff { max_nanos } => Some(Duration::from_nanos(max_nanos)),
            Self::Ban(ban) => ban.max(),
        }
    }
}

impl Ban {
    pub(crate) fn min(self) -> Duration {
        Duration::from_secs(self.min_seconds.get().into())
    }

    pub(crate) fn max(self) -> Option<Duration> {
        self.max_seconds.map(|seconds| Duration::from_secs(seconds.get().into()))
    }
}

impl Quota {
    /// Whether a denial bans the counter.
    #[inline]
    pub const fn bans(&self) -> bool {
        matches!(self.penalty, Some(Penalty::Ban(_)))
    }

    /// The same quota without a ban.
    #[must_use]
    pub fn without_ban(self) -> Self {
        Self { penalty: self.penalty.filter(|_| !self.bans()), ..self }
    }

    /// The penalty for hits that were admitted already. They are no retry, but as debt they can
    /// exceed the limit.
    pub(super) fn penalty_of_admitted(&self) -> Option<Penalty> {
        match self.penalty {
            Some(Penalty::Ban(ban)) if self.overdraws() => {
                Some(Penalty::Ban(Ban { max_seconds: None, ..ban }))
            }
            _ => None,
        }
    }
}
