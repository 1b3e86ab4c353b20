//! The live state of one limit for one key, and what a charge does to it.
//!
//! A bucket is 16 bytes in its slot (a sliding window and a penalty keep more on the heap) and
//! holds only what its algorithm must remember; the numbers of the limit come with every operation,
//! so a raised or lowered limit acts with the next hit.

mod account;
mod clock_step;
mod cold_start;
mod compact;
mod fixed_window;
mod penalty;
mod sliding_window;
mod snapshot;
mod token_bucket;

use std::time::Duration;

pub(crate) use account::EarlierCharge;
pub use account::{
    Account, Archive, DAYS_MAX, EXPIRIES_MAX, Entries, Entry, EntryKind, Expiring, GRANT_KEPT_MIN,
    GRANTS_MAX, Grant, Grants, History, Line, MARKS_MAX, Mark, NOTICES_MAX, Notice,
    OTHER_THRESHOLDS_MAX, RESETS_MAX, Redating, Refundable, Rollover, Span, Terms, TopUpError,
    WINDOWS_MAX, WindowTotal, exact_list, kept_days,
};
pub(crate) use clock_step::ClockStep;
use compact::PackedDuration;
pub use compact::{Compact, Kind};
pub use fixed_window::FixedWindow;
pub use penalty::PenaltyBucket;
pub use sliding_window::{EXACT_LIMIT_MAX, RUNS_MAX, SUB_WINDOWS, SlidingWindow};
pub use snapshot::{BucketSnapshot, InvalidBucketError, PenaltySnapshot, PlainSnapshot};
pub use token_bucket::TokenBucket;

use crate::descriptor::Charge;
use crate::limit::{Algorithm, Overflow, Quota, Unit};
use crate::time::{Now, Wall};

/// The result of one operation on a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The limit does not allow these hits.
    pub over: bool,
    /// Hits that counted before the operation.
    pub before: u64,
    /// Hits that count after it; a fixed window counts refused hits too.
    pub after: u64,
    /// Hits still available, even when over (then fewer than requested). Zero during a penalty.
    pub remaining: u64,
    /// Time until the bucket has fully reset.
    pub reset_after: Duration,
    /// Time after which the same charge would pass if the bucket is left alone; present exactly
    /// when over.
    pub retry_after: Option<Duration>,
}

impl Outcome {
    /// The wait for what a running request holds. It may end at any moment.
    pub const RUNNING_WAIT: Duration = Duration::from_secs(1);

    /// This outcome with fewer hits left, because the others are held. A balance counts those in
    /// `after`, so that it adds up to its limit with `remaining`.
    #[inline]
    pub(crate) const fn with_remaining(self, quota: &Quota, remaining: u64) -> Self {
        let held = self.remaining.saturating_sub(remaining);
        let after = self.after.saturating_add(if quota.has_balance() { held } else { 0 });
        Self { after, remaining, ..self }
    }

    /// This outcome with exactly `hits` between `before` and `after`.
    pub(crate) const fn with_taken(self, quota: &Quota, hits: u64) -> Self {
        // The limit of a balance is derived from `after`.
        if quota.has_balance() && !quota.is_unlimited() && self.after >= hits {
            return Self { before: self.after - hits, ..self };
        }
        Self { after: self.before.saturating_add(hits), ..self }
    }

    /// The part of its cost that the charge at `at` has taken, if it is [one of a pair](Overflow).
    pub fn part_of(cost: Charge, quota: &Quota, at: usize, outcomes: &[Self]) -> Charge {
        let taken = |at: usize| outcomes.get(at).map_or(0, |it| it.after.saturating_sub(it.before));
        match (cost, quota.overflow) {
            (Charge::Hits(_), Overflow::First) => Charge::Hits(taken(at)),
            (Charge::Hits(hits), Overflow::Second) => {
                Charge::Hits(hits.saturating_sub(taken(at.wrapping_sub(1))))
            }
            _ => cost,
        }
    }

    /// Time until the bucket has reset and its penalty, if any, has ended.
    pub fn recovery(&self) -> Duration {
        self.reset_after.max(self.retry_after.unwrap_or_default())
    }
}

/// The live state of one limit for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bucket {
    /// Limited by the algorithm alone.
    Plain(PlainBucket),
    /// Limited by the algorithm, with a penalty for early retries.
    Penalised(Box<PenaltyBucket>),
    /// A durable counter.
    Account(Box<Account>),
}

/// The live state of one algorithm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlainBucket {
    /// A [`FixedWindow`] or a [`TokenBucket`].
    Compact(Compact),
    /// See [`SlidingWindow`].
    SlidingWindow(Box<SlidingWindow>),
}

impl Bucket {
    /// The bucket of a key that was never seen.
    pub fn new(quota: &Quota, now: Now) -> Self {
        if quota.is_durable() {
            return Self::Account(Box::default());
        }
        Self::wrap(PlainBucket::new(quota, now), quota, now)
    }

    /// The state of a durable counter.
    #[inline]
    pub fn account(&self) -> Option<&Account> {
        if let Self::Account(account) = self { Some(account) } else { None }
    }

    pub(crate) fn account_mut(&mut self) -> Option<&mut Account> {
        if let Self::Account(account) = self { Some(account) } else { None }
    }

    /// A durable counter with the hits of this one.
    pub(crate) fn to_account(&self, quota: &Quota, now: Now) -> Account {
        match (self, self.plain()) {
            (Self::Account(account), _) => (**account).clone(),
            (_, Some(PlainBucket::Compact(it))) if it.kind == Kind::FixedWindow => {
                Account::continuing(quota, Wall::from_nanos(it.at), it.number(), now)
            }
            _ => Account::default(),
        }
    }

    #[inline]
    fn plain(&self) -> Option<&PlainBucket> {
        match self {
            Self::Plain(plain) => Some(plain),
            Self::Penalised(penalised) => Some(&penalised.inner),
            Self::Account(_) => None,
        }
    }

    fn wrap(plain: PlainBucket, quota: &Quota, now: Now) -> Self {
        match quota.penalty {
            Some(_) => Self::Penalised(Box::new(PenaltyBucket::new(plain, quota, now))),
            None => Self::Plain(plain),
        }
    }

    /// Applies `charge` under `quota`, whose algorithm and window are those of the bucket's key.
    /// A limit that gained or lost its penalty since keeps what was counted.
    pub fn charge(&mut self, quota: &Quota, charge: Charge, now: Now) -> Outcome {
        let outcome = match (&mut *self, quota.penalty) {
            (Self::Plain(plain), None) => plain.charge(quota, charge, now),
            (Self::Penalised(penalised), Some(it)) => penalised.charge(quota, it, charge, now),
            (Self::Plain(plain), Some(_)) => {
                *self = Self::Penalised(Box::new(PenaltyBucket::new(plain.clone(), quota, now)));
                return self.charge(quota, charge, now);
            }
            // Keep the penalty state: an override without a penalty shares this bucket.
            (Self::Penalised(penalised), None) => penalised.inner.charge(quota, charge, now),
            (Self::Account(account), _) => account.charge(quota, charge, now),
        };
        if !quota.legacy.shares_by_domain {
            self.record_request(quota, now);
        }
        if quota.is_unlimited() {
            return Outcome {
                over: false,
                remaining: quota.ceiling(),
                retry_after: None,
                ..outcome
            };
        }
        outcome
    }

    /// Records `hits` that a charge has just refused, as debt.
    pub(crate) fn overdraw(&mut self, quota: &Quota, hits: u64, now: Now) {
        let plain = match self {
            Self::Plain(plain) => plain,
            Self::Penalised(penalised) => &mut penalised.inner,
            Self::Account(account) => return account.spend(quota, hits, now),
        };
        // A penalty refuses without bringing the algorithm up to date.
        plain.charge(quota, Charge::Hits(0), now);
        match plain {
            PlainBucket::SlidingWindow(window) => window.overdraw(quota, hits, now),
            PlainBucket::Compact(compact) if compact.kind == Kind::FixedWindow => {
                *compact = FixedWindow::from(*compact).overdrawn(hits).into();
            }
            PlainBucket::Compact(compact) => {
                *compact = TokenBucket::from(*compact).overdrawn(quota, hits, now).into();
            }
        }
    }

    /// Records the time and the limit of this request.
    fn record_request(&mut self, quota: &Quota, now: Now) {
        let plain = match self {
            Self::Plain(plain) => plain,
            Self::Penalised(penalised) => {
                penalised.record_request(quota);
                &mut penalised.inner
            }
            Self::Account(_) => return,
        };
        if let PlainBucket::Compact(compact) = plain {
            compact.record_request(now.log.as_nanos());
        }
    }

    /// Rolls back `hits` admitted at `charged_at` under `quota`. The bucket never ends up with more
    /// capacity than if they had not been charged.
    ///
    /// This holds only if nothing but time has freed capacity since: after a refund or a token
    /// bucket's rate change, the counted hits may belong to others. Penalties incurred meanwhile
    /// stay.
    pub fn roll_back(&mut self, quota: &Quota, hits: u64, charged_at: Now, now: Now) {
        match self {
            Self::Plain(plain) => plain.roll_back(quota, hits, charged_at, now),
            Self::Penalised(penalised) => penalised.inner.roll_back(quota, hits, charged_at, now),
            Self::Account(account) => _ = account.roll_back(quota, hits, charged_at),
        }
    }

    /// Like [`Self::roll_back`], but also after a refund or a change of rate. The charge has found
    /// `before` hits.
    pub fn undo(&mut self, quota: &Quota, hits: u64, before: u64, charged_at: Now, now: Now) {
        let plain = match self {
            Self::Plain(plain) => plain,
            Self::Penalised(penalised) => &mut penalised.inner,
            Self::Account(_) => return self.roll_back(quota, hits, charged_at, now),
        };
        match plain {
            PlainBucket::SlidingWindow(window) => window.undo(quota, hits, charged_at, now),
            PlainBucket::Compact(compact) if compact.kind != Kind::FixedWindow => {
                let mut bucket = TokenBucket::from(*compact);
                bucket.undo(quota, hits, before, charged_at, now);
                *compact = bucket.into();
            }
            PlainBucket::Compact(_) => plain.roll_back(quota, hits, charged_at, now),
        }
    }

    /// Whether a hit now would precede the retry-after time. Always false without a penalty.
    pub fn is_early(&self, now: Now) -> bool {
        match self {
            Self::Plain(_) | Self::Account(_) => false,
            Self::Penalised(penalised) => penalised.is_early(now),
        }
    }

    /// The rest of the bucket's ban, if it has one under this quota.
    pub fn ban_left(&self, quota: &Quota, now: Now) -> Option<Duration> {
        let Self::Penalised(penalised) = self else { return None };
        (quota.bans() && penalised.is_early(now)).then(|| penalised.wait_left(now))
    }

    /// Whether charging with this quota rescales a token bucket's deficit.
    pub(crate) fn changes_rate(&self, quota: &Quota) -> bool {
        matches!(self.plain(), Some(PlainBucket::Compact(compact))
            if compact.kind != Kind::FixedWindow && compact.number() != quota.limit)
    }

    /// The hits that count now, if the bucket can tell without its quota.
    pub fn hits_without_quota(&self, now: Now) -> Option<u64> {
        if let Self::Account(account) = self {
            return Some(if account.is_unused(now) { 0 } else { account.used() });
        }
        let Self::Plain(PlainBucket::Compact(compact)) = self else { return None };
        match compact.kind {
            Kind::FixedWindow => {
                let any = Quota::per_unit(0, Unit::Second);
                Some(FixedWindow::from(*compact).charge(&any, Charge::Hits(0), now).before)
            }
            Kind::TokenBucket | Kind::LargeTokenBucket => None,
        }
    }

    /// Whether the bucket is equivalent to a new one.
    pub fn is_expired(&self, now: Now) -> bool {
        match self {
            Self::Plain(plain) => plain.is_expired(now),
            Self::Penalised(penalised) => penalised.is_expired(now),
            Self::Account(account) => account.is_unused(now),
        }
    }

    /// Bytes that the bucket holds outside its slot.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Plain(plain) => plain.heap_bytes(),
            Self::Penalised(penalised) => penalty::ACCOUNTED_BYTES + penalised.inner.heap_bytes(),
            Self::Account(account) => account.bytes(),
        }
    }
}

impl PlainBucket {
    fn new(quota: &Quota, now: Now) -> Self {
        match quota.algorithm {
            Algorithm::FixedWindow | Algorithm::Concurrent => {
                Self::Compact(FixedWindow::for_quota(quota, now).into())
            }
            Algorithm::SlidingWindow => {
                Self::SlidingWindow(Box::new(SlidingWindow::new(quota.window)))
            }
            Algorithm::TokenBucket { .. } => Self::Compact(TokenBucket::new(quota, now).into()),
        }
    }

    fn charge(&mut self, quota: &Quota, charge: Charge, now: Now) -> Outcome {
        match self {
            Self::SlidingWindow(window) => window.charge(quota, charge, now),
            Self::Compact(compact) => match compact.kind {
                Kind::FixedWindow => {
                    let mut window = FixedWindow::from(*compact);
                    let outcome = window.charge(quota, charge, now);
                    *compact = window.into();
                    outcome
                }
                Kind::TokenBucket | Kind::LargeTokenBucket => {
                    let mut bucket = TokenBucket::from(*compact);
                    let outcome = bucket.charge(quota, quota.burst(), charge, now);
                    *compact = bucket.into();
                    outcome
                }
            },
        }
    }

    fn roll_back(&mut self, quota: &Quota, hits: u64, charged_at: Now, now: Now) {
        match self {
            Self::SlidingWindow(window) => window.roll_back(quota, hits, charged_at, now),
            Self::Compact(compact) => match compact.kind {
                Kind::FixedWindow => {
                    let mut window = FixedWindow::from(*compact);
                    window.roll_back(quota, hits, charged_at, now);
                    *compact = window.into();
                }
                Kind::TokenBucket | Kind::LargeTokenBucket => {
                    let mut bucket = TokenBucket::from(*compact);
                    bucket.roll_back(quota, hits, charged_at, now);
                    *compact = bucket.into();
                }
            },
        }
    }

    fn is_expired(&self, now: Now) -> bool {
        match self {
            Self::SlidingWindow(window) => window.is_empty(now),
            Self::Compact(compact) => match compact.kind {
                Kind::FixedWindow => FixedWindow::from(*compact).is_expired(now),
                Kind::TokenBucket | Kind::LargeTokenBucket => {
                    TokenBucket::from(*compact).is_full(now)
                }
            },
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::Compact(_) => 0,
            Self::SlidingWindow(window) => size_of::<SlidingWindow>() + window.heap_bytes(),
        }
    }
}

#[cfg(test)]
mod algorithm_tests;
#[cfg(test)]
mod excess_tests;
#[cfg(test)]
mod rollback_tests;
