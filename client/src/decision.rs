//! Decisions and remaining quota.

use std::time::Duration;

use smallvec::SmallVec;

use crate::{Algorithm, Error};

/// The result of a check.
#[derive(Clone, Debug, PartialEq)]
#[must_use = "the limit is not enforced unless you check this decision"]
pub struct Decision {
    pub(crate) allowed: bool,
    pub(crate) statuses: SmallVec<Status, 1>,
    pub(crate) retry_after: Option<Duration>,
    pub(crate) shadowed: bool,
    pub(crate) exceeds_limit: bool,
    pub(crate) delay: Duration,
    pub(crate) local: Option<Error>,
}

impl Decision {
    /// Whether the request is allowed.
    pub fn allowed(&self) -> bool {
        self.allowed
    }

    /// The time until the same check would be allowed, if no other hits are spent. `None` if the
    /// check is allowed or [can never be](Self::exceeds_limit). A [fallback denial](Self::is_local)
    /// has the [retry delay of its error](Error::retry_after), if any.
    pub fn retry_after(&self) -> Option<Duration> {
        self.retry_after
    }

    /// Whether the check has more hits than a limit ever allows, so that a retry cannot succeed.
    pub fn exceeds_limit(&self) -> bool {
        self.exceeds_limit
    }

    /// How long to wait before the allowed work. Zero unless the check has
    /// [`max_wait`](crate::Check::max_wait).
    pub fn delay(&self) -> Duration {
        self.delay
    }

    /// The status of each limit or descriptor, in the order of the check.
    pub fn statuses(&self) -> &[Status] {
        &self.statuses
    }

    /// The fewest hits left in any of the check's limits, also in a denial. `None` if no limit was
    /// counted. A decision from a lease reports what the limit had left at the last renewal, less
    /// the hits that its holder has allowed since.
    pub fn remaining(&self) -> Option<u64> {
        let counted = self.statuses.iter().filter(|status| status.limit.is_some());
        counted.map(|status| status.remaining).min()
    }

    /// Whether the request is allowed only because the node is in shadow mode.
    pub fn is_shadowed(&self) -> bool {
        self.shadowed
    }

    /// Whether this is a fallback decision; see [`on_unavailable`](crate::Builder::on_unavailable).
    pub fn is_local(&self) -> bool {
        self.local.is_some()
    }

    /// The error that caused a fallback decision.
    pub fn unavailable(&self) -> Option<&Error> {
        self.local.as_ref()
    }

    /// A fallback decision made by the client.
    pub(crate) fn local(allowed: bool, error: Error) -> Self {
        let retry_after = error.retry_after().filter(|_| !allowed);
        Self {
            allowed,
            statuses: SmallVec::new(),
            retry_after,
            shadowed: false,
            exceeds_limit: false,
            delay: Duration::ZERO,
            local: Some(error),
        }
    }
}

/// The status of one descriptor.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Status {
    /// Whether this descriptor allows the request.
    pub allowed: bool,
    /// The limit that was counted. `None` if no rule matched or the rule is unlimited.
    pub limit: Option<CountedLimit>,
    /// Hits left. In a denial, this is fewer than the requested hits.
    pub remaining: u64,
    /// The time until the counter is reset. In a denial, the time until the check would be allowed,
    /// if it can be.
    pub reset_after: Duration,
    /// Whether this descriptor denies the request only if all other quota descriptors deny it too.
    pub quota_mode: bool,
}

/// The settings of a limit.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct CountedLimit {
    /// The limit's name, or empty if it has none.
    pub name: String,
    /// Hits in each window, or slots.
    pub limit: u64,
    /// The window's length. Zero for a concurrency limit.
    pub window: Duration,
    /// The algorithm. `None` if this client does not know it.
    pub algorithm: Option<Algorithm>,
    /// Hits that can pass at once.
    pub burst: u64,
    /// Whether response headers must omit the limit: it has `headers: false`, is in shadow mode, or
    /// limits concurrency.
    pub is_hidden: bool,
}

/// The result of settling a reservation.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Settled {
    /// Hits that were spent.
    pub charged: u64,
    /// Hits that did not fit the limit and were not spent. This happens if the cost exceeded the
    /// reservation, or if the limit was lowered, and only on a limit with `overdraft: false`.
    pub uncharged: u64,
    /// Whether an earlier commit had spent `charged` already, so this one changed nothing.
    pub repeated: bool,
    /// The current status of each descriptor.
    pub statuses: Vec<Status>,
}
