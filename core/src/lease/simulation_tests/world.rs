//! One run: the event queue, the network, the faults, and the checks of each decision.

use std::collections::BTreeMap;
use std::time::Duration;

use super::holder::Holder;
use super::ledger::Ledger;
use super::oracle::Oracle;
use super::rng::{MILLI, Rng, SECOND};
use crate::lease::{Grant, Renewal, Slice, Spend, defects};
use crate::limit::{Algorithm, Mode, Quota, Unit, Window};
use crate::time::saturating_nanos;

/// The delay that a lost packet adds to a message over a long link.
const RETRANSMISSION: u64 = 500 * MILLI;

#[derive(Clone, Copy)]
enum Event {
    Request(usize),
    ChangeDemand(usize),
    Wake(usize),
    Resend(usize, Renewal),
    /// The messages: an exact charge, a renewal, and its reply or timeout.
    Charge(u64),
    Renewal(usize, Renewal),
    Grant(usize, Renewal, Option<Grant>),
    Tick,
    HolderFault,
    LeaderLost,
    LeaderElected,
}

/// Hits of a run.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) admitted: u64,
    /// The part that slices admitted.
    pub(super) leased: u64,
    /// Hits admitted by a limiter that sees every request at once.
    pub(super) ideal: u64,
}

pub(super) struct World {
    rng: Rng,
    now: u64,
    events: BTreeMap<(u64, u64), Event>,
    scheduled: u64,
    length: u64,
    has_faults: bool,
    /// Whether each holder's demand keeps its mean.
    is_steady: bool,
    quota: Quota,
    ledger: Ledger,
    holders: Vec<Holder>,
    /// Sees the admitted hits, and must have room for them.
    truth: Oracle,
    ideal: Oracle,
    tally: Tally,
}

impl World {
    pub(super) fn new(seed: u64, algorithm: Algorithm, has_faults: bool) -> Self {
        let mut rng = Rng(seed);
        let seconds = rng.between(1, 5);
        let limit = rng.between(30, 150) * seconds;
        let algorithm = match algorithm {
            Algorithm::TokenBucket { .. } => {
                Algorithm::TokenBucket { burst: limit * rng.between(1, 4) / 2 }
            }
            other => other,
        };
        let window = Window::from_duration(Duration::from_secs(seconds)).unwrap();
        let counts_refused = rng.percent(50);
        let quota =
            Quota { window, algorithm, counts_refused, ..Quota::per_unit(limit, Unit::Second) };
        let mode = if rng.percent(50) { Mode::Auto } else { Mode::Leased };
        let ledger = Ledger::new(quota, mode, &mut rng);
        let holder = |at: u64| {
            let grantor = (at > 0 && rng.percent(35)).then(|| rng.between(0, at - 1) as usize);
            let mut holder = Holder::start(grantor, &mut rng, 0);
            if has_faults && rng.percent(30) {
                holder.delay = rng.between(10 * MILLI, 200 * MILLI);
            }
            holder
        };
        let holders = (0..3 + seed % 3).map(holder).collect();
        let (truth, ideal, events) = (Oracle::new(quota), Oracle::new(quota), BTreeMap::new());
        let (now, scheduled, tally) = (0, 0, Tally::default());
        Self {
            rng,
            now,
            events,
            scheduled,
            length: 30 * SECOND,
            has_faults,
            is_steady: false,
            quota,
            ledger,
            holders,
            truth,
            ideal,
            tally,
        }
    }

    /// A minute of steady demand, far below the limit, at three holders this far from the ledger.
    pub(super) fn distant(seed: u64, algorithm: Algorithm, round_trip: u64) -> Self {
        let mut world = Self::new(seed, algorithm, false);
        let quota = Quota { algorithm, ..Quota::per_unit(1_000_000, Unit::Hour) };
        world.holders.truncate(3);
        for holder in &mut world.holders {
            (holder.grantor, holder.delay) = (None, round_trip / 2);
            holder.gap = SECOND / world.rng.between(30, 60);
        }
        let ledger = Ledger::new(quota, Mode::Leased, &mut world.rng);
        let (truth, ideal) = (Oracle::new(quota), Oracle::new(quota));
        Self { length: 60 * SECOND, is_steady: true, quota, ledger, truth, ideal, ..world }
    }

    /// Runs to the end, or to the first breach.
    pub(super) fn run(mut self) -> Result<Tally, String> {
        for at in 0..self.holders.len() {
            if !self.is_steady {
                self.after(0, Event::ChangeDemand(at));
            }
            self.after(0, Event::Request(at));
        }
        self.after(SECOND, Event::Tick);
        if self.has_faults {
            self.between(0, 3 * SECOND, Event::HolderFault);
            self.between(SECOND, 5 * SECOND, Event::LeaderLost);
        }
        while let Some(((now, _), event)) =
            self.events.pop_first().filter(|((at, _), _)| *at < self.length)
        {
            self.now = now;
            self.handle(event).map_err(|breach| format!("at {} ms, {breach}", now / MILLI))?;
        }
        Ok(self.tally)
    }

    fn handle(&mut self, event: Event) -> Result<(), String> {
        match event {
            Event::Request(at) => self.request(at)?,
            Event::ChangeDemand(at) => self.change_demand(at),
            Event::Wake(at) if self.holders[at].wake_at == self.now => self.wake(at),
            Event::Resend(at, renewal) => self.resend(at, renewal),
            Event::Charge(hits) if self.ledger.is_up => {
                let outcome = self.ledger.charge(hits, self.now);
                if !outcome.over {
                    self.admit(hits, outcome.remaining)?;
                }
            }
            Event::Renewal(at, renewal) => self.grant(at, renewal)?,
            Event::Grant(at, renewal, grant) => self.receive(at, renewal, grant),
            Event::Tick => {
                if self.ledger.is_up {
                    self.ledger.tick(self.now);
                }
                self.after(SECOND, Event::Tick);
            }
            Event::HolderFault => self.break_holder(),
            Event::LeaderLost => {
                self.ledger.is_up = false;
                self.between(50 * MILLI, 900 * MILLI, Event::LeaderElected);
            }
            Event::LeaderElected => {
                self.ledger.fail_over(&mut self.rng, self.now);
                self.between(SECOND, 5 * SECOND, Event::LeaderLost);
            }
            Event::Wake(_) | Event::Charge(_) => {}
        }
        Ok(())
    }

    /// Checks an admission and the `remaining` that came with it.
    fn admit(&mut self, hits: u64, remaining: u64) -> Result<(), String> {
        self.tally.admitted += hits;
        match self.truth.admit(hits, self.now, self.ledger.epoch(self.now)) {
            None => Err(format!("the limit of {} is exceeded", self.quota.limit)),
            // A planted defect has to show as an exceeded limit, not by this earlier symptom.
            Some(left) if left < remaining && !defects::is_any_planted() => {
                Err(format!("remaining is {remaining}, but {left} are left"))
            }
            Some(_) => Ok(()),
        }
    }

    fn request(&mut self, at: usize) -> Result<(), String> {
        self.between(1, 2 * self.holders[at].gap, Event::Request(at));
        let hits = if self.rng.percent(5) { self.rng.between(2, 5) } else { 1 };
        let fits = self.ideal.admit(hits, self.now, self.ledger.epoch(self.now)).is_some();
        self.tally.ideal += if fits { hits } else { 0 };
        let holder = &mut self.holders[at];
        if self.now < holder.stopped_until {
            return Ok(());
        }
        let now = holder.now(self.now);
        let spent = holder.slice.spend(hits, now);
        holder.slice.expedite_if_low(now);
        match spent {
            Spend::Allowed { remaining } => {
                self.tally.leased += hits;
                self.admit(hits, remaining)?;
            }
            Spend::Denied { .. } => {}
            Spend::Miss => self.send(at, Event::Charge(hits)),
        }
        self.schedule_wake(at);
        Ok(())
    }

    /// Demand comes in bursts: from almost nothing to one and a half times the limit's rate.
    fn change_demand(&mut self, at: usize) {
        let percent = [2, 10, 25, 50, 150][self.rng.between(0, 4) as usize];
        self.holders[at].gap = self.quota.window.nanos() * 100 / percent / self.quota.limit;
        self.between(200 * MILLI, 4 * SECOND, Event::ChangeDemand(at));
    }

    fn schedule_wake(&mut self, at: usize) {
        let holder = &mut self.holders[at];
        let wait = match self.now < holder.stopped_until {
            true => holder.stopped_until - self.now,
            false => {
                saturating_nanos(holder.slice.renew_at().since(holder.now(self.now))).max(MILLI)
            }
        };
        if self.now + wait < holder.wake_at {
            holder.wake_at = self.now + wait;
            self.after(wait, Event::Wake(at));
        }
    }

    fn wake(&mut self, at: usize) {
        let holder = &mut self.holders[at];
        holder.wake_at = u64::MAX;
        if self.now >= holder.stopped_until {
            let now = holder.now(self.now);
            holder.slice.expire_subleases(holder.log_time(self.now));
            if holder.slice.is_closed(now) {
                let mut id = holder.slice.id();
                id.number += 1;
                holder.slice = Slice::new(id, now);
                return;
            }
            if holder.slice.is_due(now) {
                let round_trip = holder.round_trips.estimate();
                let renewal = holder.slice.renew(round_trip, now);
                holder.in_flight = Some((renewal.seq, self.now));
                self.send(at, Event::Renewal(at, renewal));
                self.after(saturating_nanos(round_trip.timeout()), Event::Grant(at, renewal, None));
                if self.has_faults {
                    self.after(100 * MILLI, Event::Resend(at, renewal));
                }
            }
        }
        self.schedule_wake(at);
    }

    fn resend(&mut self, at: usize, renewal: Renewal) {
        let holder = &mut self.holders[at];
        if holder.is_reachable(self.now) && holder.slice.resend(&renewal, holder.now(self.now)) {
            self.send(at, Event::Renewal(at, renewal));
            self.after(100 * MILLI, Event::Resend(at, renewal));
        }
    }

    fn grant(&mut self, at: usize, renewal: Renewal) -> Result<(), String> {
        let grant = match self.holders[at].grantor {
            None if self.ledger.is_up => {
                let before = self.ledger.held_by(renewal.id);
                let grant = self.ledger.renew(renewal, self.now);
                if grant.is_some_and(|grant| grant.held > before.max(renewal.want)) {
                    return Err(format!("{grant:?} strands more than {renewal:?} wants"));
                }
                grant
            }
            Some(grantor) if self.holders[grantor].is_reachable(self.now) => {
                let holder = &mut self.holders[grantor];
                let (now, log) = (holder.now(self.now), holder.log_time(self.now));
                let grant = holder.slice.split(&renewal, "", now, log);
                self.schedule_wake(grantor);
                grant
            }
            _ => return Ok(()),
        };
        self.send(at, Event::Grant(at, renewal, grant));
        Ok(())
    }

    fn receive(&mut self, at: usize, renewal: Renewal, grant: Option<Grant>) {
        let holder = &mut self.holders[at];
        if self.now < holder.stopped_until {
            // It waits in the socket's buffer.
            let wait = holder.stopped_until - self.now;
            return self.after(wait, Event::Grant(at, renewal, grant));
        }
        if holder.slice.id() == renewal.id {
            if let Some((_, sent_at)) = holder.in_flight.take_if(|(seq, _)| *seq == renewal.seq) {
                holder
                    .round_trips
                    .record(Duration::from_nanos(self.now - sent_at), grant.is_some());
            }
            holder.slice.finish(renewal.seq, grant.as_ref(), holder.now(self.now));
            self.schedule_wake(at);
        }
    }

    fn break_holder(&mut self) {
        self.between(0, 3 * SECOND, Event::HolderFault);
        let at = self.rng.between(0, self.holders.len() as u64 - 1) as usize;
        let (holder, length) = (&mut self.holders[at], self.rng.between(20 * MILLI, 4 * SECOND));
        if self.now < holder.stopped_until {
            return;
        }
        match self.rng.between(0, 5) {
            0 => {
                let (gap, delay) = (holder.gap, holder.delay);
                *holder = Holder::start(holder.grantor, &mut self.rng, self.now);
                (holder.gap, holder.delay) = (gap, delay);
            }
            1 => holder.partitioned_until = self.now + length,
            2 => holder.stopped_until = self.now + length,
            3 => {
                // It reads its clock all the time, and so has seen every earlier step.
                holder.now(self.now);
                (holder.stopped_until, holder.suspended) =
                    (self.now + length, holder.suspended + length);
            }
            4 => holder.wall_origin += length,
            _ => holder.wall_origin -= length,
        }
    }

    /// Sends a message to or from a holder: 5 % are lost, 5 % doubled, and 2 % late.
    fn send(&mut self, at: usize, message: Event) {
        let is_faulty = |world: &mut Self, chance| world.has_faults && world.rng.percent(chance);
        if self.now < self.holders[at].partitioned_until || is_faulty(self, 5) {
            return;
        }
        // The gateway's sessions execute a doubled charge once.
        let is_doubled = !matches!(message, Event::Charge(_)) && is_faulty(self, 5);
        let mut delay = self.holders[at].delay;
        // A message crosses up to two links, which each lose 1 % of their packets.
        if delay > 0 && self.rng.percent(2) {
            delay += RETRANSMISSION;
        }
        for _ in 0..=u8::from(is_doubled) {
            match is_faulty(self, 2) {
                true => self.between(delay + 20 * MILLI, delay + 600 * MILLI, message),
                false => self.between(delay + MILLI / 10, delay + 2 * MILLI, message),
            }
        }
    }

    fn between(&mut self, first: u64, last: u64, event: Event) {
        let wait = self.rng.between(first, last);
        self.after(wait, event);
    }

    fn after(&mut self, wait: u64, event: Event) {
        self.scheduled += 1;
        self.events.insert((self.now + wait, self.scheduled), event);
    }
}
