//! Turns [indirect](Quota::is_indirect) charges into plain ones, before the store applies them.
//!
//! It moves a value beyond its client's bound to the counter for all others, and divides the cost
//! of each [pair](Overflow). The caller keeps the shards locked until it has made the charges.

use std::borrow::Cow;
use std::ops::Range;
use std::time::Duration;

use crate::bucket::{Bucket, Outcome};
use crate::command::ChargeOp;
use crate::descriptor::Charge;
use crate::key::Key;
use crate::limit::{Alignment, Overflow, Period, Quota};
use crate::plan::Label;
use crate::store::{HeldHits, Place, Shard};
use crate::time::{Now, Wall};

/// Calls its second argument with the shard of a key.
pub(super) type ReadShard<'a> = &'a mut dyn FnMut(Key, &mut dyn FnMut(&Shard));

/// Plain charges, and what their outcomes must report.
pub(super) struct Resolved<'a, A: Clone> {
    pub(super) ops: Cow<'a, [A]>,
    pairs: Vec<Pair>,
}

struct Pair {
    /// The position of the first charge.
    at: usize,
    /// The hits of each.
    parts: [u64; 2],
    /// Whether each is in shadow mode.
    shadows: [bool; 2],
    /// The wait if the second lacks room.
    wait: Duration,
}

/// A copy of a counter.
pub(super) struct Counter {
    quota: Quota,
    bucket: Bucket,
    held: HeldHits,
    now: Now,
}

impl<'a, A: Clone + AsRef<ChargeOp> + AsMut<ChargeOp>> Resolved<'a, A> {
    #[inline]
    pub(super) fn new(ops: &'a [A], now: Now, read: ReadShard<'_>) -> Self {
        let mut all = Self { ops: Cow::Borrowed(ops), pairs: Vec::new() };
        if ops.iter().any(|op| op.as_ref().quota.is_indirect()) {
            all.resolve(now, read);
        }
        all
    }

    /// Turns the outcomes of the plain charges into those of the request, and restores its modes.
    #[inline]
    pub(super) fn report(&mut self, outcomes: &mut [Outcome]) {
        for pair in &self.pairs {
            let ops = &mut self.ops.to_mut()[pair.at..];
            if let (Some([first, second]), [one, other, ..]) =
                (outcomes.get_mut(pair.at..pair.at + 2), ops)
            {
                [one.as_mut().shadow, other.as_mut().shadow] = pair.shadows;
                pair.report(&one.as_ref().quota, first, second);
            }
        }
    }

    #[cold]
    fn resolve(&mut self, now: Now, read: ReadShard<'_>) {
        let (ops, mut claimed) = (self.ops.to_mut(), Vec::new());
        let mut place = None;
        for op in ops.iter_mut().map(A::as_mut) {
            let first = place.take().filter(|_| op.quota.overflow == Overflow::Second);
            if op.quota.values_max > 0 && op.quota.is_durable() {
                place = Some(choose_counter(op, now, &claimed, first, read));
                claimed.push(op.key);
            }
            op.quota.values_max = 0;
        }
        for at in 0..ops.len() {
            let Some([first, second]) = ops.get_mut(at..at + 2) else { break };
            let (first, second) = (first.as_mut(), second.as_mut());
            if let (Overflow::First, Overflow::Second, Charge::Hits(cost)) =
                (first.quota.overflow, second.quota.overflow, first.charge)
            {
                let [one, other] = [&*first, &*second].map(|op| Counter::read(op, now, read));
                align_windows(&one, &other, &mut second.quota);
                let taken = cost.min(one.room());
                let (parts, shadows) = ([taken, cost - taken], [first.shadow, second.shadow]);
                let wait = if taken < cost { wait(&one, &other, cost) } else { Duration::ZERO };
                self.pairs.push(Pair { at, parts, shadows, wait });
                for (op, hits) in [first, second].into_iter().zip(parts) {
                    op.charge = Charge::Hits(hits);
                    // A peek at an exhausted counter can be over.
                    op.shadow |= hits == 0;
                }
            }
        }
    }
}

impl Pair {
    fn report(&self, quota: &Quota, first: &mut Outcome, second: &mut Outcome) {
        let [taken, rest] = self.parts;
        let taken = if second.over && rest > 0 && !self.shadows[1] { 0 } else { taken };
        second.over &= rest > 0;
        second.retry_after.take_if(|_| !second.over);
        (first.over, first.retry_after) = (second.over, second.over.then_some(self.wait));
        *first = first.with_taken(quota, taken);
    }
}

impl Counter {
    pub(super) fn new(shard: &Shard, key: Key, quota: &Quota, now: Now) -> Self {
        let (bucket, held) = shard.inspect(key, quota, now);
        Self { quota: quota.without_overdraft(), bucket, held, now }
    }

    /// The hits that it can take beside its holds.
    pub(super) fn room(&self) -> u64 {
        self.room_beside(&self.held)
    }

    pub(super) fn room_without_holds(&self) -> u64 {
        self.room_beside(&HeldHits::NOTHING)
    }

    pub(super) fn held(&self) -> u64 {
        self.held.total()
    }

    fn read(op: &ChargeOp, now: Now, read: ReadShard<'_>) -> Self {
        let mut found = None;
        read(op.key, &mut |shard| found = Some(Self::new(shard, op.key, &op.quota, now)));
        let (quota, held) = (op.quota.without_overdraft(), HeldHits::NOTHING);
        found.unwrap_or_else(|| Self { quota, bucket: Bucket::new(&quota, now), held, now })
    }

    /// The window in which a durable counter would count a hit.
    fn window(&self) -> Option<Range<Wall>> {
        let mut bucket = self.bucket.clone();
        HeldHits::NOTHING.charge(&mut bucket, &self.quota, Charge::Hits(0), self.now);
        let window = bucket.account()?.window;
        Some(window.starts..window.ends)
    }

    fn try_charge(&self, held: &HeldHits, hits: u64) -> Outcome {
        held.charge(&mut self.bucket.clone(), &self.quota, Charge::Hits(hits), self.now)
    }

    fn room_beside(&self, held: &HeldHits) -> u64 {
        match self.quota.limit {
            _ if self.quota.is_unlimited() => u64::MAX,
            // A bucket of a limit of zero holds hits that nobody gets.
            0 if !self.quota.has_balance() => 0,
            _ => self.try_charge(held, 0).remaining,
        }
    }

    /// The time until it can take `hits` if nothing is held, and if any time refills it so far.
    fn wait(&self, hits: u64) -> Option<Duration> {
        let can_refill =
            !self.quota.window.is_endless() && !self.quota.is_exceeded_by(Charge::Hits(hits));
        can_refill
            .then(|| self.try_charge(&HeldHits::NOTHING, hits).retry_after.unwrap_or_default())
    }
}

/// Lets the second limit of a pair start its window as the first has. After a new billing day, the
/// first keeps its running window. The second may have none, and would date its overage in a month
/// that is already invoiced.
fn align_windows(first: &Counter, second: &Counter, quota: &mut Quota) {
    let has_same_calendar = quota.window.alignment() == Alignment::Calendar
        && quota.window == first.quota.window
        && quota.period == first.quota.period;
    if !has_same_calendar || quota.legacy.precedes_level_24 {
        return;
    }
    let Some(running) = first.bucket.account() else { return };
    let is_usual = quota.window_at(first.now.epoch) == (running.window.starts..running.window.ends);
    if is_usual {
        return;
    }
    let Some(window) = first.window() else { return };
    if second.window().is_some_and(|own| own != window) {
        let next_end = quota.window_at(window.end).end;
        quota.period.boundaries = [window.start, window.end, next_end].map(Period::boundary);
        quota.period.delay = 0;
    }
}

/// The time until a pair can take `cost`: when one limit has refilled, or else both.
fn wait(first: &Counter, second: &Counter, cost: u64) -> Duration {
    let [one, other] = [first, second].map(|it| it.room_without_holds());
    if one.saturating_add(other) >= cost {
        return Outcome::RUNNING_WAIT;
    }
    let either = first.wait(cost - other).into_iter().chain(second.wait(cost - one)).min();
    let most = first.quota.burst().min(cost);
    let both = || Some(first.wait(most)?.max(second.wait(cost - most)?));
    match either.or_else(both) {
        Some(Outcome::RUNNING_WAIT) => Outcome::RUNNING_WAIT + Duration::from_nanos(1),
        wait => wait.unwrap_or_default(),
    }
}

/// Moves a charge to the counter for all other values, if its own may not count it.
fn choose_counter(
    op: &mut ChargeOp,
    now: Now,
    claimed: &[Key],
    first: Option<Place>,
    read: ReadShard<'_>,
) -> Place {
    let mut place = Place::New;
    read(op.key, &mut |shard| {
        place = match op.charge {
            Charge::Hits(_) => shard.place_of(op.key, &op.quota, now.epoch, claimed, first),
            Charge::Refund(hits) if shard.was_other_value(op.key, hits, now.epoch) => Place::Other,
            Charge::Refund(_) => Place::Counted,
        };
    });
    // An export could not name a value that does not fit its label.
    if Label::is_truncated(&op.text) {
        place = Place::Other;
    }
    if place == Place::Other {
        op.key = op.key.for_other_values();
        if let Some(text) = Label::with_other_value(&op.text) {
            op.text = text;
        }
    }
    place
}
