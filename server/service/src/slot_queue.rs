//! The requests that wait for the slots of concurrency limits in this process, in order of arrival.
//!
//! Any process may free a slot, so the first waiter of each line polls its counter, and calls as
//! many waiters as fit. The queue only decides who may try: the ledger alone grants slots.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;
use tollgate_core::key::Key;
use tollgate_core::share::has_room;
use tollgate_core::time::{Clock, Monotonic, saturating_nanos};
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::share::{CallerId, Permit, Pool};

/// Requests that wait in one process, for slots or until a token bucket lets them leave.
const WAITERS_MAX: usize = 4_096;

/// Waiters of one counter, unless it has more slots. Each caller has a share of them.
const LINE_LEN_MAX: u64 = 128;

/// The pause before a line's first poll. It finds a slot whose release was on its way.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The waiters of one process.
pub struct SlotQueue {
    state: Mutex<State>,
    places: Pool,
    arrivals: AtomicU64,
    pace: Pace,
    clock: Arc<dyn Clock>,
    /// The process's shutdown, and the time for which requests go on waiting after it.
    shutdown: OnceLock<(DrainSignal, Duration)>,
}

/// How often the lines poll.
#[derive(Clone, Copy)]
pub(crate) struct Pace {
    /// The pause between a line's polls.
    interval: Duration,
    /// Each time this many more lines exist, the pause grows by `interval`.
    lines: usize,
}

impl Pace {
    /// For counters in this process's memory: at most 50,000 polls a second.
    pub(crate) const LOCAL: Self = Self { interval: Duration::from_millis(5), lines: 250 };
    /// For polls that pass through Raft: at most 2,000 a second, in 40 rounds.
    pub(crate) const REMOTE: Self = Self { interval: Duration::from_millis(25), lines: 50 };
}

/// The slots that a request needs of one counter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) line: LineId,
    pub(crate) slots: u64,
    /// Orders the demands of one request: its counters by more values first, as they have fewer users.
    pub(crate) rank: (Reverse<usize>, usize),
}

/// Each quota of a counter has a line, so a tier with spare slots never waits behind another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LineId {
    pub(crate) key: Key,
    pub(crate) limit: u64,
}

/// How a wait has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The slots were free, and the request may try to take them.
    Called,
    /// The time is up, and nobody in the line is older.
    LastChance,
    /// The time is up.
    TimedOut,
    /// Too many requests wait.
    Full,
}

/// One request's position. It leaves its lines when it is dropped.
///
/// It keeps its turn in a line while it waits in one of a later rank, or it might never find both
/// free. It keeps none the other way round, so a client's own limit never blocks a shared line.
pub(crate) struct Waiter<'a> {
    queue: &'a SlotQueue,
    /// The request's number in the order of arrival.
    number: u64,
    /// Grows to one while the request waits.
    place: Permit,
    /// Sorted by rank. The request waits in the last one.
    lines: Vec<Demand>,
}

#[derive(Default)]
struct State {
    lines: foldhash::HashMap<LineId, Line>,
    waiters: usize,
}

struct Line {
    entries: BTreeMap<u64, Entry>,
    /// Slots that were free beyond the demand of all entries. Newcomers may try these at once, or a
    /// busy counter's line would never end.
    spare: u64,
    since: Monotonic,
}

struct Entry {
    caller: CallerId,
    slots: u64,
    is_called: bool,
    wake: Arc<Notify>,
}

enum Role {
    Called,
    /// The first in the line, which polls after this pause.
    First(Duration),
    Behind(Arc<Notify>),
}

impl SlotQueue {
    pub(crate) fn new(pace: Pace, clock: Arc<dyn Clock>) -> Self {
        Self {
            state: Mutex::default(),
            places: Pool::new(WAITERS_MAX),
            arrivals: AtomicU64::new(0),
            pace,
            clock,
            shutdown: OnceLock::new(),
        }
    }

    /// The places of all requests that wait in this process.
    pub(crate) const fn places(&self) -> &Pool {
        &self.places
    }

    /// Ends all waits in time for a process that exits `drain_timeout` after `draining` has fired.
    pub fn end_with(&self, draining: DrainSignal, drain_timeout: Duration) {
        // A request that gets its slot needs the other half.
        self.shutdown.get_or_init(|| (draining, drain_timeout / 2));
    }

    /// Numbers a request, which does not wait yet.
    pub(crate) fn arrive(&self, caller: CallerId) -> Waiter<'_> {
        Waiter {
            queue: self,
            number: self.arrivals.fetch_add(1, Ordering::Relaxed),
            place: self.places.permit(caller),
            lines: Vec::new(),
        }
    }

    /// The number of requests that wait.
    pub(crate) fn waiters(&self) -> usize {
        self.state.lock().waiters
    }

    async fn closed(&self) {
        let Some((draining, grace)) = self.shutdown.get() else { return pending().await };
        draining.started().await;
        sleep(*grace).await;
    }

    /// A new line polls sooner. All others poll at the same instants, and so share Raft's batches.
    fn pause(&self, line: &Line, lines: usize) -> Duration {
        let now = self.clock.monotonic();
        let Pace { interval, lines: lines_per_interval } = self.pace;
        let age = now.since(line.since);
        if age < interval && lines <= lines_per_interval {
            return age.max(PAUSE_MIN);
        }
        let period = saturating_nanos(interval) * lines.div_ceil(lines_per_interval).max(1) as u64;
        Duration::from_nanos(period - now.as_nanos() % period)
    }
}

impl Waiter<'_> {
    /// Whether the request would overtake an older one if it tried to take these slots now.
    pub(crate) fn must_yield(&self, demand: Demand) -> bool {
        let mut state = self.queue.state.lock();
        let line = state
            .lines
            .get_mut(&demand.line)
            .filter(|_| self.lines.iter().all(|it| it.line != demand.line));
        let Some(line) = line.filter(|it| it.has_older(self.number)) else { return false };
        let spare = line.spare.checked_sub(demand.slots);
        line.spare = spare.unwrap_or(0);
        spare.is_none()
    }

    /// Waits in the line of `demand` for at most `time`, at the position of its arrival. `poll`
    /// returns the counter's free slots.
    pub(crate) async fn wait<F: Future<Output = u64>>(
        &mut self,
        demand: Demand,
        time: Duration,
        poll: impl Fn() -> F,
    ) -> Turn {
        if !self.join(demand) {
            return Turn::Full;
        }
        let called = async {
            loop {
                match self.role() {
                    Role::Called => return,
                    Role::Behind(wake) => wake.notified().await,
                    Role::First(pause) => {
                        sleep(pause).await;
                        let free = poll().await;
                        self.with_line(|line| line.call(free));
                    }
                }
            }
        };
        tokio::select! {
            biased;
            () = called => return Turn::Called,
            () = sleep(time) => {}
            () = self.queue.closed() => {}
        }
        match self.with_line(|line| line.has_older(self.number)) {
            Some(true) => Turn::TimedOut,
            _ => Turn::LastChance,
        }
    }

    fn join(&mut self, demand: Demand) -> bool {
        let Demand { line: id, slots, rank } = demand;
        while self.lines.last().is_some_and(|it| it.line != id && it.rank >= rank) {
            self.leave();
        }
        let is_new = self.line() != Some(id);
        let caller = self.place.caller();
        let State { lines, waiters } = &mut *self.queue.state.lock();
        if is_new {
            let has_room = lines.get(&id).is_none_or(|line| line.has_room(caller, id.limit));
            if !has_room || self.place.resize(1).is_err() {
                return false;
            }
            *waiters += usize::from(self.lines.is_empty());
            self.lines.push(demand);
        }
        let since = self.queue.clock.monotonic();
        let line = lines.entry(id).or_insert(Line { entries: BTreeMap::new(), spare: 0, since });
        line.entries
            .insert(self.number, Entry { caller, slots, is_called: false, wake: Arc::default() });
        line.spare = 0;
        true
    }

    fn leave(&mut self) {
        let Some(Demand { line: id, .. }) = self.lines.pop() else { return };
        let State { lines, waiters } = &mut *self.queue.state.lock();
        *waiters -= usize::from(self.lines.is_empty());
        let Some(line) = lines.get_mut(&id) else { return };
        line.entries.remove(&self.number);
        line.wake_first();
        if line.entries.is_empty() {
            lines.remove(&id);
        }
    }

    fn line(&self) -> Option<LineId> {
        self.lines.last().map(|it| it.line)
    }

    fn role(&self) -> Role {
        let state = self.queue.state.lock();
        let Some(line) = self.line().and_then(|id| state.lines.get(&id)) else {
            return Role::Called;
        };
        match line.entries.get(&self.number).filter(|own| !own.is_called) {
            None => Role::Called,
            Some(_) if line.entries.range(..self.number).all(|(_, older)| older.is_called) => {
                Role::First(self.queue.pause(line, state.lines.len()))
            }
            Some(own) => Role::Behind(Arc::clone(&own.wake)),
        }
    }

    fn with_line<R>(&self, act: impl FnOnce(&mut Line) -> R) -> Option<R> {
        self.queue.state.lock().lines.get_mut(&self.line()?).map(act)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        while !self.lines.is_empty() {
            self.leave();
        }
    }
}

impl Line {
    /// Whether the line of a counter with so many slots takes one more request of this caller.
    fn has_room(&self, caller: CallerId, slots: u64) -> bool {
        let capacity = usize::try_from(LINE_LEN_MAX.max(slots)).unwrap_or(usize::MAX);
        let len = self.entries.len() + 1;
        // Counting takes a pass over the line, and matters only if that is nearly full.
        let own = || self.entries.values().filter(|it| it.caller == caller).count() + 1;
        has_room(capacity, len, len) || has_room(capacity, len, own())
    }

    fn has_older(&self, number: u64) -> bool {
        self.entries.range(..number).next().is_some()
    }

    /// Calls the oldest entries that fit into `free` slots, beside those that are trying already.
    fn call(&mut self, free: u64) {
        let trying = self.entries.values().filter(|it| it.is_called).map(|it| it.slots);
        let mut left = trying.fold(free, u64::saturating_sub);
        for entry in self.entries.values_mut().filter(|it| !it.is_called) {
            // It is either called, or the next to poll.
            entry.wake.notify_one();
            let Some(rest) = left.checked_sub(entry.slots) else { return };
            (entry.is_called, left) = (true, rest);
        }
        self.spare = left;
    }

    fn wake_first(&self) {
        if let Some(first) = self.entries.values().find(|it| !it.is_called) {
            first.wake.notify_one();
        }
    }
}

#[cfg(test)]
#[path = "slot_queue_tests.rs"]
mod tests;
