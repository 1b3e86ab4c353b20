//! Moves the clock through the ends of running requests, and lets requests wait for their slots.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use tollgate_core::key::Key;
use tollgate_core::reservation::HOLD_MAX;
use tollgate_core::time::Wall;
use tollgate_service::authorize::CountedLimit;

use super::Evaluator;
use super::judge::{Attempt, Decision, Holds, LoggedCosts, Settlement};
use super::request::{Outcome, Request};

/// Decisions between two sweeps of expired counters.
const DECISIONS_PER_TICK: u64 = 1_024;

/// Requests that may wait for slots. A further one is denied at once.
const WAITERS_MAX: usize = 10_000;

/// Something that has happened to the request with an ID.
pub(crate) enum Event {
    /// The request has found no free slot, and waits.
    Waiting(Rc<Request>, Outcome),
    Decided(u64, Rc<Request>, Outcome),
    /// It has ended, after it held or paid something.
    Settled(u64, Settlement),
}

/// The requests that are running or waiting, by the time at which they need attention.
#[derive(Default)]
pub(super) struct Schedule {
    running: BTreeMap<(Wall, u64), Running>,
    /// By their deadlines.
    waiting: BTreeMap<(Wall, u64), Waiter>,
    /// The deadlines of the waiters for each counter, in the order of their arrival.
    lines: BTreeMap<(Key, u64), Wall>,
    events: VecDeque<Event>,
    decisions: u64,
}

struct Running {
    ends_at: Wall,
    holds: Holds,
    logged: LoggedCosts,
    slots: Vec<Key>,
}

struct Waiter {
    request: Rc<Request>,
    arrival: Wall,
    /// The counter that it waits for.
    line: Key,
    /// The denial of its first try.
    first: Outcome,
}

impl Evaluator {
    /// Decides on a request that arrives now. IDs must rise.
    pub(crate) async fn submit(&mut self, id: u64, request: Rc<Request>) {
        let decision = self.decide(&request, false).await;
        let line = awaited(&decision.outcome).filter(|_| self.schedule.waiting.len() < WAITERS_MAX);
        match line.map(|limit| (limit.key, limit.wait)) {
            Some((line, wait)) => {
                let (arrival, first) = (self.now(), decision.outcome);
                self.schedule.events.push_back(Event::Waiting(Rc::clone(&request), first.clone()));
                self.schedule.enqueue(
                    id,
                    arrival.plus(wait),
                    Waiter { request, arrival, line, first },
                );
            }
            None => self.start(id, request, decision, Duration::ZERO).await,
        }
    }

    /// Moves the clock forward, and ends the requests whose time is over.
    pub(crate) async fn advance_to(&mut self, time: Wall) {
        self.run_until(time).await;
        self.set_clock(time);
    }

    /// Lets all requests end.
    pub(crate) async fn finish(&mut self) {
        self.run_until(Wall::from_nanos(u64::MAX)).await;
    }

    /// Takes the oldest event.
    pub(crate) fn next_event(&mut self) -> Option<Event> {
        self.schedule.events.pop_front()
    }

    async fn run_until(&mut self, time: Wall) {
        loop {
            let end = self.schedule.running.first_key_value().map(|((at, _), _)| *at);
            let deadline = self.schedule.waiting.first_key_value().map(|((at, _), _)| *at);
            let Some(next) = end.into_iter().chain(deadline).min().filter(|at| *at <= time) else {
                return;
            };
            self.set_clock(next);
            if end == Some(next) {
                Box::pin(self.end_first()).await;
            } else if let Some(((_, id), waiter)) = self.schedule.waiting.pop_first() {
                self.schedule.lines.remove(&(waiter.line, id));
                let delay = next.since(waiter.arrival);
                let outcome = Outcome { delay, has_waited: true, ..waiter.first };
                self.schedule.events.push_back(Event::Decided(id, waiter.request, outcome));
            }
        }
    }

    async fn decide(&mut self, request: &Rc<Request>, is_retry: bool) -> Decision {
        self.schedule.decisions += 1;
        if self.schedule.decisions.is_multiple_of(DECISIONS_PER_TICK) {
            self.judge.decider.tick();
        }
        let has_edge = self.file.config.listeners.edge.is_some();
        match &self.edge {
            Some(edge) if self.judge.is_for_edge(request).unwrap_or(has_edge) => {
                Box::pin(edge.respond(request, is_retry)).await
            }
            edge => {
                self.judge.route_and_decide(Attempt { request, is_retry }, edge.is_some()).await
            }
        }
    }

    /// Reports a decision, and runs the request.
    async fn start(&mut self, id: u64, request: Rc<Request>, decision: Decision, waited: Duration) {
        let Decision { mut outcome, holds } = decision;
        if !holds.is_empty() {
            let ends_at = self.now().plus(outcome.delay).plus(request.duration);
            let slots = outcome.findings.counted.iter().filter(|it| it.quota.is_concurrent());
            let slots = slots.map(|limit| limit.key).collect();
            let logged = LoggedCosts::new(&request, &outcome);
            self.keep_running(id, Running { ends_at, holds, logged, slots }).await;
        }
        outcome.delay += waited;
        self.schedule.events.push_back(Event::Decided(id, request, outcome));
    }

    async fn keep_running(&mut self, id: u64, running: Running) {
        if running.ends_at > self.now() {
            self.judge.renew(&running.holds).await;
        }
        let due = running.ends_at.min(self.now().plus(HOLD_MAX / 2));
        self.schedule.running.insert((due, id), running);
    }

    /// Renews or ends the running request that is due.
    async fn end_first(&mut self) {
        let Some(((due, id), running)) = self.schedule.running.pop_first() else { return };
        if due < running.ends_at {
            return self.keep_running(id, running).await;
        }
        let settlement = self.judge.settle(running.holds, &running.logged).await;
        self.schedule.events.push_back(Event::Settled(id, settlement));
        for line in running.slots {
            while self.retry_first(line).await {}
        }
    }

    /// Lets the first waiter for a counter try again. Returns whether it has left that line.
    async fn retry_first(&mut self, line: Key) -> bool {
        let first = self.schedule.lines.range((line, 0)..=(line, u64::MAX)).next();
        let Some((&(_, id), &deadline)) = first else { return false };
        self.schedule.lines.remove(&(line, id));
        let Some(waiter) = self.schedule.waiting.remove(&(deadline, id)) else { return true };
        let mut decision = self.decide(&waiter.request, true).await;
        if let Some(next) = awaited(&decision.outcome).map(|limit| limit.key) {
            self.schedule.enqueue(id, deadline, Waiter { line: next, ..waiter });
            return next != line;
        }
        let counted = &mut decision.outcome.findings.counted;
        counted.splice(..0, waiter.first.findings.counted.into_iter().filter(|it| it.spent > 0));
        decision.outcome.has_waited = true;
        self.start(id, waiter.request, decision, self.now().since(waiter.arrival)).await;
        true
    }
}

impl Schedule {
    fn enqueue(&mut self, id: u64, deadline: Wall, waiter: Waiter) {
        self.lines.insert((waiter.line, id), deadline);
        self.waiting.insert((deadline, id), waiter);
    }
}

/// The limit for whose slots a denied request waits, if nothing else has denied it.
fn awaited(outcome: &Outcome) -> Option<&CountedLimit> {
    let waits = |limit: &CountedLimit| {
        limit.quota.is_concurrent() && !limit.wait.is_zero() && limit.cost <= limit.quota.limit
    };
    outcome.exceeded().next().filter(|_| outcome.exceeded().all(waits))
}
