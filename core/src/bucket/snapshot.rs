//! Bucket snapshots: plain values to serialize and restore.

use std::time::Duration;

use super::compact::{NUMBER_MAX, PackedDuration};
use super::sliding_window::SlidingWindow;
use super::{
    Account, Bucket, Compact, DAYS_MAX, Expiring, GRANTS_MAX, Grant, History, Kind, Line,
    NOTICES_MAX, OTHER_THRESHOLDS_MAX, PenaltyBucket, PlainBucket,
};
use crate::limit::Window;
use crate::time::{LogTime, Wall, saturating_nanos};

/// A bucket's complete state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketSnapshot {
    /// The algorithm's state.
    pub plain: PlainSnapshot,
    /// The penalty state, if the limit has a penalty.
    pub penalty: Option<PenaltySnapshot>,
}

/// An algorithm's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlainSnapshot {
    /// See [`FixedWindow`](super::FixedWindow).
    FixedWindow {
        /// When the window ends.
        ends: Wall,
        /// Hits in the window.
        hits: u64,
    },
    /// See [`TokenBucket`](super::TokenBucket).
    TokenBucket {
        /// When the bucket is full.
        full_at: LogTime,
        /// The limit that sets its refill rate.
        limit: u64,
        /// Time from the last request until `full_at`; zero if not tracked.
        full_after: Duration,
    },
    /// See [`SlidingWindow`].
    SlidingWindow {
        /// The window's length in nanoseconds.
        length_nanos: u64,
        /// Admitted hits with the time that they are counted at; ascending.
        runs: Vec<(LogTime, u64)>,
    },
    /// See [`Account`].
    Account(Box<Account>),
}

/// The penalty state of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PenaltySnapshot {
    /// The algorithm's wait at the latest refusal.
    pub base: Duration,
    /// How often the wait was doubled.
    pub steps: u32,
    /// Earlier hits are refused.
    pub not_before: LogTime,
    /// When the latest hit came.
    pub last_hit: LogTime,
    /// The idle time that undoes one doubling.
    pub window: Window,
    /// The limit of the latest request, if tracked.
    pub last_limit: Option<u64>,
}

/// A snapshot describes an impossible bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBucketError {
    /// More runs than a sliding window remembers.
    #[error("invalid counter state: a sliding window has too many entries ({0})")]
    Runs(usize),
    /// Runs are not in ascending order, or one is empty.
    #[error("invalid counter state: a sliding window has empty or unordered entries")]
    Order,
    /// More doublings than are counted.
    #[error("invalid counter state: the penalty was doubled too many times ({0})")]
    Steps(u32),
    /// A durable counter's history is unreadable, or one of its lists is too long.
    #[error("invalid counter state: a durable counter's history is corrupt")]
    Account,
}

impl Bucket {
    /// Captures the complete state.
    pub fn snapshot(&self) -> BucketSnapshot {
        match self {
            Self::Plain(plain) => BucketSnapshot { plain: plain.snapshot(), penalty: None },
            Self::Penalised(penalised) => BucketSnapshot {
                plain: penalised.inner.snapshot(),
                penalty: Some(penalised.snapshot()),
            },
            Self::Account(account) => {
                BucketSnapshot { plain: PlainSnapshot::Account(account.clone()), penalty: None }
            }
        }
    }

    /// Restores a bucket from a snapshot.
    ///
    /// # Errors
    /// [`InvalidBucketError`] if the snapshot is inconsistent.
    pub fn from_snapshot(snapshot: BucketSnapshot) -> Result<Self, InvalidBucketError> {
        let plain = match snapshot.plain {
            PlainSnapshot::Account(account) if is_valid(&account) && snapshot.penalty.is_none() => {
                return Ok(Self::Account(account));
            }
            plain => PlainBucket::from_snapshot(plain)?,
        };
        match snapshot.penalty {
            None => Ok(Self::Plain(plain)),
            Some(penalty) => {
                Ok(Self::Penalised(Box::new(PenaltyBucket::from_snapshot(plain, penalty)?)))
            }
        }
    }
}

impl PlainBucket {
    fn snapshot(&self) -> PlainSnapshot {
        match self {
            Self::Compact(compact) if compact.kind == Kind::FixedWindow => {
                PlainSnapshot::FixedWindow {
                    ends: Wall::from_nanos(compact.at),
                    hits: compact.number(),
                }
            }
            Self::Compact(compact) => PlainSnapshot::TokenBucket {
                full_at: LogTime::from_nanos(compact.at),
                limit: compact.number(),
                full_after: Duration::from_nanos(compact.full_after().as_nanos()),
            },
            Self::SlidingWindow(window) => window.snapshot(),
        }
    }

    fn from_snapshot(snapshot: PlainSnapshot) -> Result<Self, InvalidBucketError> {
        let compact = match snapshot {
            PlainSnapshot::FixedWindow { ends, hits } => {
                Compact::fixed_window(ends.as_nanos(), hits.min(NUMBER_MAX))
            }
            PlainSnapshot::TokenBucket { full_at, limit, full_after } => {
                let full_after = PackedDuration::from_nanos(saturating_nanos(full_after));
                Compact::token_bucket(full_at.as_nanos(), limit.min(NUMBER_MAX), full_after)
            }
            PlainSnapshot::SlidingWindow { length_nanos, runs } => {
                let window = SlidingWindow::from_snapshot(length_nanos, &runs)?;
                return Ok(Self::SlidingWindow(Box::new(window)));
            }
            PlainSnapshot::Account(_) => return Err(InvalidBucketError::Account),
        };
        Ok(Self::Compact(compact))
    }
}

fn is_valid(account: &Account) -> bool {
    let grants = account.grants();
    account.notices.len() <= NOTICES_MAX
        && account.other_thresholds.len() <= OTHER_THRESHOLDS_MAX
        && grants.len() <= GRANTS_MAX
        && grants.iter().all(|grant| grant.name.len() <= Grant::NAME_BYTES_MAX)
        && account.hits_before_day.len() <= DAYS_MAX.into()
        && account.past_lines.as_deref().is_none_or(|past| Line::unpack(past).is_some())
        && account.expiring.as_deref().is_none_or(|all| Expiring::unpack(all).is_some())
        && account.past.as_deref().is_none_or(|past| History::unpack(past).is_some())
}
