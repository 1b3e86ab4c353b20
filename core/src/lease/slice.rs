//! The holder's side of one lease: spend, renew, return, and split among further holders.

use std::time::Duration;

#[cfg(test)]
use super::defects::{self, Defect};
use super::{
    Grant, INTERVAL_MAX, INTERVAL_MIN, LeaseBook, LeaseId, Offer, Renewal, RoundTrip, TERM,
};
use crate::time::{LogTime, Monotonic, NANOS_PER_SECOND, saturating_nanos};

/// A holder gives up this part of each term, so its clock may be almost 1 % slow.
const DRIFT_DIVISOR: u32 = 100;
/// A holder also shortens its term by this margin: epoch time may be corrected by a millisecond,
/// twice in a term.
const TERM_MARGIN: Duration = Duration::from_millis(2);
/// A slice covers the demand of this many intervals: a second, which outlasts an election.
/// A slice also covers the demand of a few round trips.
const INTERVALS_COVERED: u32 = 4;
/// Demand is averaged over at least this long, so that two quick hits do not look like a flood.
const SAMPLE_MIN: Duration = Duration::from_millis(50);
/// A slice without demand for this long is returned.
const IDLE_MAX: Duration = Duration::from_secs(1);
/// The wait after a renewal that got no grant.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The result of spending from a slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spend {
    /// The hits are admitted.
    Allowed {
        /// Hits left in the slice. The bucket has at least as many.
        remaining: u64,
    },
    /// The bucket is exhausted.
    Denied {
        /// When a hit would pass.
        retry_after: Duration,
    },
    /// The slice cannot tell; the hits need an exact decision.
    Miss,
}

/// A lease as its holder sees it. Times are those of a [`HolderClock`](super::HolderClock).
#[derive(Clone, Debug)]
pub struct Slice {
    /// The latest renewal.
    sent: Renewal,
    /// When the renewal was first sent, while its grant is awaited.
    sent_at: Option<Monotonic>,
    spent: u64,
    /// Unspent hits that the grantor has set aside, those of `subleases` included.
    held: u64,
    /// How many of the held hits may still be spent.
    keep: u64,
    deadline: Monotonic,
    subleases: LeaseBook,
    /// Hits that `subleases` hold.
    subleased: u64,
    /// The end of the local denial, and when a hit would pass.
    denial: Option<(Monotonic, Monotonic)>,
    reset_at: Monotonic,
    /// Hits in the bucket at the latest grant, and those admitted here since.
    counted: u64,
    /// Hits that went to an exact decision after the latest renewal, whose grant will lack them.
    exact: u64,
    interval: Duration,
    renew_at: Monotonic,
    /// With fewer hits to keep, it is renewed at once.
    low_water: u64,
    demand: Demand,
    /// Whether the grantor has confirmed the latest renewal.
    is_confirmed: bool,
}

/// How many hits a holder needs.
#[derive(Clone, Copy, Debug)]
struct Demand {
    /// Hits requested since `since`, admitted or not.
    hits: u64,
    since: Monotonic,
    per_second: u64,
    /// Hits that the slice needs to satisfy every sublease.
    for_subleases: u64,
    idle_at: Monotonic,
}

impl Slice {
    /// An empty slice whose first renewal is due.
    pub fn new(id: LeaseId, now: Monotonic) -> Self {
        let idle_at = now.plus(IDLE_MAX);
        Self {
            sent: Renewal { id, ..Renewal::default() },
            sent_at: None,
            spent: 0,
            held: 0,
            keep: 0,
            deadline: now,
            subleases: LeaseBook::default(),
            subleased: 0,
            denial: None,
            reset_at: now,
            counted: 0,
            exact: 0,
            interval: INTERVAL_MAX,
            renew_at: now,
            low_water: 0,
            demand: Demand { hits: 0, since: now, per_second: 0, for_subleases: 0, idle_at },
            is_confirmed: true,
        }
    }

    /// The ID of the slice's lease.
    pub fn id(&self) -> LeaseId {
        self.sent.id
    }

    /// Spends `hits` if the slice has them. They count as demand in any case.
    #[inline]
    pub fn spend(&mut self, hits: u64, now: Monotonic) -> Spend {
        self.demand.hits = self.demand.hits.saturating_add(hits);
        self.demand.idle_at = now.plus(IDLE_MAX);
        if let Some(remaining) = self.balance(now).checked_sub(hits) {
            self.record_spent(hits);
            return Spend::Allowed { remaining };
        }
        match self.denial {
            // More hits may have to wait longer.
            Some((until, retry_at)) if now < until && hits == 1 => {
                Spend::Denied { retry_after: retry_at.since(now) }
            }
            _ => Spend::Miss,
        }
    }

    /// Undoes a [`Self::spend`]. Nothing but further spending may lie between the two.
    pub fn undo(&mut self, hits: u64) {
        self.spent -= hits;
        self.counted -= hits;
        self.held += hits;
        self.keep += hits;
    }

    /// Hits that can be spent now.
    #[inline]
    pub fn balance(&self, now: Monotonic) -> u64 {
        if now < self.deadline { self.keep.saturating_sub(self.subleased) } else { 0 }
    }

    /// Time until the bucket has fully reset, as of the latest grant.
    pub fn reset_after(&self, now: Monotonic) -> Duration {
        self.reset_at.since(now)
    }

    /// An estimate of the hits that count in the bucket, for statistics.
    pub fn counted(&self) -> u64 {
        self.counted
    }

    /// The hits that a bucket of size `burst` had left at the latest grant, less those spent here
    /// since. Other holders may have spent more.
    #[inline]
    pub fn remaining(&self, burst: u64) -> u64 {
        burst.saturating_sub(self.counted)
    }

    /// Takes hits that go to an exact decision out of [`Self::remaining`], if they are likely to
    /// pass. The next grant corrects a wrong guess.
    pub fn record_exact(&mut self, hits: u64, burst: u64) {
        if hits <= self.remaining(burst) {
            self.counted += hits;
            self.exact = self.exact.saturating_add(hits);
        }
    }

    /// Brings the renewal forward if the slice runs low. True once for each grant.
    #[inline]
    pub fn expedite_if_low(&mut self, now: Monotonic) -> bool {
        let is_low = self.keep < self.low_water;
        if is_low {
            (self.low_water, self.renew_at) = (0, now);
        }
        is_low
    }

    /// Stops spending and returns the slice with the next renewal, unless there is new demand.
    pub fn release(&mut self, now: Monotonic) {
        (self.keep, self.denial, self.renew_at) = (0, None, now);
        self.demand = Demand { hits: 0, idle_at: now, ..self.demand };
    }

    /// When the next renewal is due.
    pub fn renew_at(&self) -> Monotonic {
        self.renew_at
    }

    /// Whether to renew the slice now. In the second half of its interval it joins the others'
    /// batch, so that all slices of a holder soon share one.
    pub fn is_due(&self, now: Monotonic) -> bool {
        self.renew_at <= now.plus(self.interval.min(INTERVAL_MAX) / 2)
    }

    /// Whether the slice can be dropped: it is idle, and returned or beyond its term.
    pub fn is_closed(&self, now: Monotonic) -> bool {
        let is_returned = self.is_confirmed && self.held == 0;
        now >= self.demand.idle_at && is_returned
            || now >= self.demand.idle_at.plus(self.term_max() * 2)
    }

    /// Starts a renewal, and gives up what is recalled or not needed. [`Self::finish`] ends it.
    pub fn renew(&mut self, round_trip: RoundTrip, now: Monotonic) -> Renewal {
        let horizon = self.interval.min(INTERVAL_MAX) * INTERVALS_COVERED + round_trip.margin();
        let want = self.demand.estimate(horizon, now);
        if self.keep > want.saturating_mul(2) {
            self.keep = want;
        }
        let surplus = self.held.saturating_sub(self.keep.max(self.subleased));
        self.held -= surplus;
        #[cfg(test)]
        if defects::is_planted(Defect::AdmitAfterReturn) {
            (self.held, self.keep) = (self.held + surplus, self.held + surplus);
        }
        let returned = self.sent.returned.saturating_add(surplus);
        let seq = self.sent.seq + 1;
        self.sent = Renewal {
            id: self.sent.id,
            seq,
            spent: self.spent,
            returned,
            want,
            round_trip: Some(round_trip),
        };
        (self.sent_at, self.is_confirmed, self.exact) = (Some(now), false, 0);
        // Another renewal would void this one's grant, so it is due only if no reply ever comes.
        (self.low_water, self.renew_at) = (0, now.plus(round_trip.timeout() + INTERVAL_MAX));
        self.sent
    }

    /// Whether a renewal still awaits its grant, so that a transport sends it again.
    #[cfg(test)]
    pub(crate) fn resend(&mut self, renewal: &Renewal, now: Monotonic) -> bool {
        let is_awaited = self.sent == *renewal && self.sent_at.is_some();
        if is_awaited && defects::is_planted(Defect::DeadlineFromLastRetry) {
            self.sent_at = Some(now);
        }
        is_awaited
    }

    /// Ends the renewal `seq` with its grant, or without one. A reply to any other is ignored.
    pub fn finish(&mut self, seq: u64, grant: Option<&Grant>, now: Monotonic) {
        let Some(sent_at) = self.sent_at.take_if(|_| seq == self.sent.seq) else { return };
        let Some(grant) = grant else {
            self.renew_at = now.plus(RETRY_DELAY);
            return;
        };
        #[cfg(test)]
        let sent_at = if defects::is_planted(Defect::DeadlineFromReceipt) { now } else { sent_at };
        let unreported = self.spent - self.sent.spent;
        self.held = grant.held.saturating_sub(unreported);
        self.keep = grant.keep.min(grant.held).saturating_sub(unreported);
        let term = grant.term.min(self.term_max());
        self.deadline = sent_at.plus((term - term / DRIFT_DIVISOR).saturating_sub(TERM_MARGIN));
        self.denial = grant.retry_after.map(|wait| (sent_at.plus(wait.min(term)), now.plus(wait)));
        self.reset_at = now.plus(grant.reset_after);
        self.counted = grant.counted.saturating_add(unreported).saturating_add(self.exact);
        self.interval = grant.interval.clamp(INTERVAL_MIN, TERM * 4);
        self.low_water = grant.keep.div_ceil(2);
        self.is_confirmed = true;
        // A term that ends early ends with its window, and the next window has a new budget.
        let wait = if term.is_zero() { self.interval } else { self.interval.min(term) };
        let is_idle = now >= self.demand.idle_at;
        let has_surplus = self.held > self.subleased.max(if is_idle { 0 } else { self.keep });
        self.renew_at = if has_surplus { now } else { sent_at.plus(wait) };
        self.expedite_if_low(now);
    }

    /// Grants a part of this slice to a further holder, by the same rules as the ledger. Its term
    /// ends no later than this slice's. `None` if the renewal was overtaken. For `log`, see
    /// [`Self::expire_subleases`].
    pub fn split(
        &mut self,
        renewal: &Renewal,
        holder: &str,
        now: Monotonic,
        log: LogTime,
    ) -> Option<Grant> {
        self.expire_subleases(log);
        let settled = self.subleases.settle(renewal)?;
        self.record_spent(settled.spent);
        let term = self.deadline.since(now).min(renewal.round_trip.unwrap_or_default().term());
        let left = if term.is_zero() { 0 } else { self.keep };
        let keep = self.subleases.grant(renewal, holder, Offer { left, tail: 0, term }, log);
        self.subleased = self.subleases.held();
        if renewal.want > 0 {
            let shares = 2 * self.subleases.leases().len().max(1) as u64;
            let needed = renewal.want.saturating_mul(shares);
            self.demand.for_subleases = self.demand.for_subleases.max(needed);
            self.demand.idle_at = now.plus(IDLE_MAX);
        }
        let denial = self.denial.filter(|(until, _)| now < *until);
        Some(Grant {
            held: self.subleases.held_by(renewal.id),
            keep,
            term,
            interval: self.interval,
            reset_after: self.reset_after(now),
            retry_after: denial.map(|(_, retry_at)| retry_at.since(now)),
            counted: self.counted,
        })
    }

    /// Counts the hits of expired subleases as spent; a holder that splits calls it before it renews.
    ///
    /// It takes a grantor's time, which never steps. By the holder's, hits could be reported before
    /// they are admitted, and would leave a sliding window too early.
    pub fn expire_subleases(&mut self, now: LogTime) {
        let expired = self.subleases.expire(now);
        self.record_spent(expired);
        self.subleased = self.subleases.held();
    }

    fn term_max(&self) -> Duration {
        self.sent.round_trip.unwrap_or_default().term()
    }

    #[inline]
    fn record_spent(&mut self, hits: u64) {
        self.spent = self.spent.saturating_add(hits);
        self.counted = self.counted.saturating_add(hits);
        self.held = self.held.saturating_sub(hits);
        self.keep = self.keep.saturating_sub(hits);
    }
}

impl Demand {
    /// The hits needed for `horizon`. The estimate rises at once, and halves with each quiet sample.
    fn estimate(&mut self, horizon: Duration, now: Monotonic) -> u64 {
        let scale = |hits: u64, by: u64, per: u64| {
            u64::try_from((u128::from(hits) * u128::from(by)).div_ceil(per.into()))
                .unwrap_or(u64::MAX)
        };
        let elapsed = now.since(self.since);
        let rate = scale(self.hits, NANOS_PER_SECOND, saturating_nanos(elapsed.max(SAMPLE_MIN)));
        let for_subleases = self.for_subleases;
        if elapsed >= SAMPLE_MIN {
            (self.hits, self.since, self.per_second) = (0, now, self.per_second.midpoint(rate));
            self.for_subleases /= 2;
        }
        self.per_second = self.per_second.max(rate);
        if now >= self.idle_at {
            return 0;
        }
        let own = scale(self.per_second, saturating_nanos(horizon), NANOS_PER_SECOND);
        own.saturating_add(for_subleases).max(1)
    }
}
