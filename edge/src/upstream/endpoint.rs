//! One server, and how it has answered lately. All cores know the same of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{Ejection, Outcome, Pass, Sample, VersionStats};

use super::gate::{Change, Gate};
use super::passage::{Guarded, Passage};
use super::pool::Clocked;
use super::room::Room;

/// How fast an answer's time is forgotten, in nanoseconds: after this, a third of it counts.
const MEMORY: f64 = 10e9;

/// What a failure counts as, so that a server which fails at once does not look fast.
const FAILED: Duration = Duration::from_secs(5);

/// After a failure was logged, how long others of the same server are only counted.
const QUIET: Duration = Duration::from_secs(10);

/// Where a server is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// `HOST:PORT`: an IP address, once one is known.
    pub(super) address: Arc<str>,
    /// The same as it was written, by which the server knows itself.
    pub(super) name: Arc<str>,
}

/// A server of a service.
#[derive(Debug)]
pub(super) struct Endpoint {
    /// The name of its service, for people.
    service: Arc<str>,
    pub(super) place: Place,
    /// Requests that it has not answered to their end.
    pending: AtomicU32,
    /// The mean time of its answers in nanoseconds, in which a slow one counts at once: the bits of an `f64`.
    cost: AtomicU64,
    /// When that was.
    noted: AtomicU64,
    /// Whether it gets requests.
    pub(super) gate: Gate,
    /// What checks say of it.
    pub(super) is_down: AtomicBool,
    pub(super) complaints: Complaints,
    /// Whether it is compared with others.
    pub(super) is_compared: AtomicBool,
    /// What ended since it was compared the last time.
    stats: Mutex<VersionStats>,
}

/// Failures of a server that are to be logged: clients can cause as many as they like.
#[derive(Debug, Default)]
pub(super) struct Complaints {
    /// Before then, none is.
    quiet_until: AtomicU64,
    /// Those that were not.
    others: AtomicU32,
}

impl Place {
    /// What was written, before anybody has looked it up.
    pub(super) fn of(written: &Arc<str>) -> Self {
        Self { address: Arc::clone(written), name: Arc::clone(written) }
    }

    /// The host that was written, without its port.
    pub(super) fn host(&self) -> &str {
        let host = self.name.rsplit_once(':').map_or(&*self.name, |(host, _)| host);
        host.trim_matches(['[', ']'])
    }
}

/// A request that a server has.
#[derive(Debug)]
pub(super) struct Turn {
    pub(super) passage: Passage<Endpoint>,
    /// Whether the rest of the answer can be held against the server: else the rest of the request may be missing.
    pub(super) is_sent: bool,
    room: Option<Room>,
}

impl Endpoint {
    pub(super) fn new(service: &Arc<str>, place: Place, rules: &Ejection) -> Self {
        Self {
            service: Arc::clone(service),
            place,
            pending: AtomicU32::default(),
            cost: AtomicU64::default(),
            noted: AtomicU64::default(),
            gate: Gate::new(rules.clone()),
            is_down: AtomicBool::default(),
            complaints: Complaints::default(),
            is_compared: AtomicBool::default(),
            stats: Mutex::default(),
        }
    }

    /// Whether it gets requests like others.
    pub(super) fn is_well(&self, now: Monotonic) -> bool {
        !self.is_down.load(Relaxed) && !self.gate.is_open(now)
    }

    pub(super) fn pending(&self) -> u32 {
        self.pending.load(Relaxed)
    }

    /// How long whoever asks it now may have to wait; one that nobody knows is tried once.
    pub(super) fn load(&self, now: Monotonic) -> f64 {
        let cost = f64::from_bits(self.cost.load(Relaxed)) * self.memory(now);
        let pending = f64::from(self.pending());
        if cost == 0.0 && pending > 0.0 { f64::MAX } else { cost * (pending + 1.0) }
    }

    /// What is left of what was noted, as a part of one.
    fn memory(&self, now: Monotonic) -> f64 {
        let since = now.as_nanos().saturating_sub(self.noted.load(Relaxed));
        (-(since as f64) / MEMORY).exp()
    }

    fn note(&self, took: Duration, now: Monotonic) {
        let (took, before) = (took.as_nanos() as f64, f64::from_bits(self.cost.load(Relaxed)));
        let memory = self.memory(now);
        let cost = if took > before { took } else { before * memory + took * (1.0 - memory) };
        self.cost.store(cost.to_bits(), Relaxed);
        self.noted.store(now.as_nanos(), Relaxed);
    }

    /// Forgets how long its answers took.
    fn forget(&self) {
        self.cost.store(0, Relaxed);
    }

    /// Notes how a request ended. `took` is the time until its answer, if that was the server's own and not that of a
    /// client that had more to send.
    fn count(&self, outcome: Outcome, took: Option<Duration>, now: Monotonic) {
        match outcome {
            Outcome::Failure { .. } => self.note(FAILED, now),
            Outcome::Answered | Outcome::Begun | Outcome::Error => {
                took.into_iter().for_each(|took| self.note(took, now));
            }
            Outcome::Unknown => {}
        }
        if self.is_compared.load(Relaxed) && outcome != Outcome::Unknown {
            let mut stats = self.stats.lock();
            stats.requests += 1;
            stats.errors += u64::from(outcome != Outcome::Answered);
            took.into_iter().for_each(|took| stats.latency.record(took));
        }
    }

    /// What it did since the last time.
    pub(super) fn sample(&self, now: Monotonic) -> Sample {
        let stats = std::mem::take(&mut *self.stats.lock());
        let (requests, errors) = (stats.requests, stats.errors);
        let median = stats.latency.quantile(0.5);
        Sample { requests, errors, median, is_ejected: !self.is_well(now) }
    }

    /// Has it get no requests for a while, because others do better.
    pub(super) fn eject(&self, now: Monotonic) {
        self.gate.eject(now).into_iter().for_each(|change| self.on_change(change));
    }
}

impl Guarded for Endpoint {
    fn gate(&self) -> &Gate {
        &self.gate
    }

    fn on_change(&self, change: Change) {
        let (service, endpoint) = (&*self.service, &*self.place.address);
        match change {
            Change::Opened { length, cause } => {
                let (seconds, cause) = (length.as_secs_f64(), cause.in_words());
                tracing::warn!(event = "upstream_out", service, endpoint, seconds, cause);
            }
            Change::Closed => {
                // That it was slow to fail is over: others would be preferred for long.
                self.forget();
                tracing::info!(event = "upstream_back", service, endpoint);
            }
        }
    }
}

impl Complaints {
    /// Counts one; if it is to be logged, the number of those since the last one.
    pub(super) fn count(&self, now: Monotonic) -> Option<u32> {
        let quiet_until = self.quiet_until.load(Relaxed);
        let next = now.plus(QUIET).as_nanos();
        let is_logged = quiet_until <= now.as_nanos()
            && self.quiet_until.compare_exchange(quiet_until, next, Relaxed, Relaxed).is_ok();
        if is_logged {
            return Some(self.others.swap(0, Relaxed));
        }
        self.others.fetch_add(1, Relaxed);
        None
    }
}

impl Turn {
    pub(super) fn new(
        endpoint: &Arc<Endpoint>,
        pass: Pass,
        room: Option<Room>,
        clock: Clocked,
    ) -> Self {
        endpoint.pending.fetch_add(1, Relaxed);
        Self { passage: Passage::new(endpoint, pass, clock), is_sent: false, room }
    }

    /// Notes what the head of its answer says, or that there is none; `has_more` is to come of it.
    pub(super) fn end(
        &mut self,
        outcome: Outcome,
        took: Option<Duration>,
        has_more: bool,
        now: Monotonic,
    ) {
        self.is_sent = took.is_some();
        self.passage.end(outcome, has_more, now);
        self.passage.to.count(outcome, took, now);
    }

    /// Notes that what followed the head of the answer was an error, or did not come.
    pub(super) fn spoil(&mut self, outcome: Outcome) {
        let endpoint = &self.passage.to;
        if self.passage.has_begun() && endpoint.is_compared.load(Relaxed) {
            endpoint.stats.lock().errors += 1;
        }
        self.passage.spoil(outcome);
    }

    /// Gives back what it holds of the service's room, for another try.
    pub(super) fn leave_room(&mut self) -> Option<Room> {
        self.room.take()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.passage.to.pending.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
#[path = "endpoint_tests.rs"]
mod tests;
