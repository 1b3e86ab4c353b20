//! Recent activity, for the dashboard, `tollgate top` and `tollgate tail`: who is limited, who is
//! close, and what was decided just now.
//!
//! The hot path picks samples (`sampler.rs`) and pushes them to bounded queues, without a lock or
//! an allocation. The collector, which is the node's tick or a reader, moves them to [`Collected`].
//! A full queue drops the sample and counts it. Nothing here decides, and metrics stay exact.

mod collected;
mod events;
mod first_denials;
mod history;
mod limits;
mod ring;
mod sample;
#[cfg(test)]
mod tests;
mod top_keys;
mod watchlist;
mod window;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crossbeam_queue::ArrayQueue;
use crossbeam_utils::CachePadded;
use parking_lot::Mutex;
use tollgate_core::bucket::Outcome;
use tollgate_core::hit_stats::HitStats;
use tollgate_core::limit::{Bound, Quota};
use tollgate_core::plan::Operation;
use tollgate_core::time::{Monotonic, Wall};

pub use self::collected::Collected;
pub use self::events::{Event, EventQueue};
use self::first_denials::FirstDenials;
use self::history::Reading;
pub use self::history::{ApiHistory, LATENCY_BOUNDS};
pub use self::limits::LimitActivity;
use self::sample::KeySample;
pub use self::sample::{
    Api, DecisionDetails, DecisionSample, LimitOutcome, SampleVerdict, Subject, inline_text,
};
pub use self::top_keys::{TopKey, TopKeys};
pub use self::watchlist::Watched;
use crate::sampler::Sampler;
use crate::statistics::{CallTotals, LimitStats, Statistics};

/// Allowed decisions a second that each API samples: more than a person reads.
const ALLOWED_BUDGET: u32 = 16;

/// Other decisions a second.
const DENIED_BUDGET: u32 = 128;

/// Decisions of each kind a second while somebody follows a filter, which most samples would miss.
const FOCUSED_BUDGET: u32 = 1_024;

/// Ticks for which a filter keeps that budget.
const FOCUS_TICKS: u64 = 4;

/// Charges a second that each limit samples, of those within it and of those over it.
const LIMIT_BUDGET: u32 = 32;

/// Charges a second of all limits together.
const KEY_BUDGET: u32 = 256;

/// Samples that wait in each queue: a second's budget, and a sudden burst of a million a second.
const QUEUE_MAX: usize = 2_048;

/// A node's recent activity. It records nothing until it is enabled.
#[derive(Debug, Default)]
pub struct Activity(OnceLock<Box<Recording>>);

#[derive(Debug)]
struct Recording {
    apis: [CachePadded<ApiCounters>; Api::ALL.len()],
    /// Thins what the limits' own samplers have picked, and numbers those picks.
    key_sampler: CachePadded<(Sampler, AtomicU64)>,
    first_denials: CachePadded<FirstDenials>,
    decisions: Queue<DecisionSample>,
    keys: Queue<KeySample>,
    events: EventQueue,
    /// Ticks for which [`FOCUSED_BUDGET`] still applies.
    focus: AtomicU64,
    collected: Mutex<Collected>,
}

#[derive(Debug, Default)]
struct ApiCounters {
    /// By verdict.
    decisions: [AtomicU64; SampleVerdict::ALL.len()],
    /// One sampler for allowed decisions, and one for all others.
    samplers: [Sampler; 2],
}

/// One charge, borrowed from the hot path.
#[derive(Clone, Copy, Debug)]
pub struct Charge<'a> {
    /// The charged operation.
    pub operation: &'a Operation<'a>,
    /// The ledger's result.
    pub outcome: &'a Outcome,
    /// The charge's contribution to the statistics.
    pub tally: &'a HitStats,
    /// The part of a limit from which on a counter is near it.
    pub near_limit_ratio: f32,
    /// The time of the decision.
    pub now: Wall,
}

/// Samples that were lost because a queue or a table was full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dropped {
    /// Decisions.
    pub decisions: u64,
    /// Charges, for top keys and the watchlist.
    pub keys: u64,
    /// Lines of the log.
    pub events: u64,
}

impl Activity {
    /// Starts recording, with the log's lines from `events`. A second call changes nothing.
    pub fn enable(&self, events: EventQueue) {
        self.0.get_or_init(|| {
            Box::new(Recording {
                apis: Default::default(),
                key_sampler: CachePadded::default(),
                first_denials: CachePadded::default(),
                decisions: Queue::new(),
                keys: Queue::new(),
                events,
                focus: AtomicU64::new(0),
                collected: Mutex::default(),
            })
        });
    }

    /// HOT PATH: counts a decision, and returns its weight if it is to be recorded.
    #[inline]
    pub fn count_decision(&self, api: Api, verdict: SampleVerdict, now: Wall) -> Option<u32> {
        let recording = self.0.get()?;
        let counters = &recording.apis[api as usize];
        let sequence = counters.decisions[verdict as usize].fetch_add(1, Ordering::Relaxed);
        let is_allowed = verdict == SampleVerdict::Allow;
        let budget = || match recording.focus.load(Ordering::Relaxed) {
            0 if is_allowed => ALLOWED_BUDGET,
            0 => DENIED_BUDGET,
            _ => FOCUSED_BUDGET,
        };
        counters.samplers[usize::from(!is_allowed)].sample(sequence, now.as_nanos(), budget)
    }

    /// Records a decision that [`Self::count_decision`] has picked.
    pub fn record_decision(&self, sample: DecisionSample) {
        if let Some(recording) = self.0.get() {
            recording.decisions.push(sample);
        }
    }

    /// HOT PATH: counts a charge in its limit's statistics, and records it if it is picked, takes
    /// its counter to the near-limit threshold, or is its counter's first denial in this second.
    #[inline]
    pub fn count_charge(&self, limit: &LimitStats, charge: &Charge<'_>) {
        let Charge { operation, outcome, tally, near_limit_ratio, now } = *charge;
        let sequence = limit.counters.add(tally);
        let Some(recording) = self.0.get().filter(|_| tally.total > 0) else { return };
        let sampler = &limit.samplers[usize::from(outcome.over)];
        let weight = sampler.sample(sequence, now.as_nanos(), || LIMIT_BUDGET);
        let threshold = operation.quota.burst() as f32 * near_limit_ratio;
        let is_near = outcome.after as f32 >= threshold;
        let is_news = match outcome.over {
            true => recording.first_denials.insert(operation.key),
            false => is_near && (outcome.before as f32) < threshold,
        };
        if weight.is_some() || is_news {
            recording.record_charge(limit, charge, weight.unwrap_or(0), is_near, is_news);
        }
    }

    /// Collects the samples and notes the APIs' totals. The node calls it once a second.
    pub fn tick(&self, statistics: &Statistics, now: Monotonic) {
        let Some(recording) = self.0.get() else { return };
        recording.first_denials.clear();
        let less = |ticks: u64| ticks.checked_sub(1);
        let _ = recording.focus.try_update(Ordering::Relaxed, Ordering::Relaxed, less);
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let decisions = recording.apis.each_ref().map(|api| api.decisions.each_ref().map(load));
        let calls = Box::new(Api::ALL.map(|api| call_totals(statistics, api)));
        self.read(now, |collected| collected.history.push(Reading { at: now, decisions, calls }));
    }

    /// Collects the samples, and has `read` look at the result. `None` unless it is enabled.
    pub fn read<R>(&self, now: Monotonic, read: impl FnOnce(&mut Collected) -> R) -> Option<R> {
        let recording = self.0.get()?;
        let mut collected = recording.collected.lock();
        recording.collect(&mut collected, now);
        Some(read(&mut collected))
    }

    /// Records many more decisions for the next few seconds, for a reader with a narrow filter.
    pub fn focus(&self) {
        if let Some(recording) = self.0.get() {
            recording.focus.store(FOCUS_TICKS, Ordering::Relaxed);
        }
    }

    /// Counts of the items dropped since the start.
    pub fn dropped(&self) -> Dropped {
        self.0.get().map_or_else(Dropped::default, |recording| Dropped {
            decisions: recording.decisions.dropped(),
            keys: recording.keys.dropped() + recording.collected.lock().dropped,
            events: recording.events.dropped(),
        })
    }
}

impl Recording {
    #[cold]
    fn record_charge(
        &self,
        limit: &LimitStats,
        charge: &Charge<'_>,
        weight: u32,
        is_near: bool,
        is_news: bool,
    ) {
        let Charge { operation, outcome, tally, now, .. } = *charge;
        let (sampler, picks) = &*self.key_sampler;
        let sequence = picks.fetch_add(1, Ordering::Relaxed);
        let thinned = sampler.sample(sequence, now.as_nanos(), || KEY_BUDGET);
        // A first denial that is not picked is watched, but stands for no hits.
        let Some(thinned) = thinned.or((is_news && outcome.over).then_some(0)) else { return };
        let weight = u64::from(weight) * u64::from(thinned);
        self.keys.push(KeySample {
            limit: Arc::clone(&limit.name),
            key: operation.key,
            label: operation.label.to_inline(),
            quota: operation.quota,
            is_overridden: is_overridden(operation),
            hits: tally.total.saturating_mul(weight),
            crossings: if is_news && !outcome.over { u64::from(thinned) } else { 0 },
            is_over: outcome.over,
            reset_after: outcome.reset_after,
            is_shadow: operation.limit.is_some_and(|limit| limit.shadow),
            is_near,
        });
    }

    fn collect(&self, collected: &mut Collected, now: Monotonic) {
        collected.advance(now);
        self.keys.drain().for_each(|sample| collected.add_key(&sample, now));
        self.decisions.drain().for_each(|sample| collected.add_decision(sample));
        self.events.drain().for_each(|event| collected.add_event(event));
    }
}

/// Whether an operation has other numbers than a configured limit.
fn is_overridden(operation: &Operation<'_>) -> bool {
    let own = operation.quota;
    operation.limit.is_none_or(|limit| match limit.bound {
        Bound::Limited(quota) => Quota { counts_refused: own.counts_refused, ..quota } != own,
        Bound::Unlimited => true,
    })
}

fn call_totals(statistics: &Statistics, api: Api) -> CallTotals {
    match api {
        Api::Rls => statistics.rls.totals(),
        Api::Json => statistics.json.totals(),
        Api::Decision => statistics.decision_api.totals(),
        Api::ExtAuthz => statistics.authorization.totals(),
        Api::ForwardAuth | Api::Authorize | Api::ExtProc => CallTotals::default(),
        Api::Edge => statistics.edge.totals(),
    }
}

/// A bounded queue that counts what it drops.
#[derive(Debug)]
struct Queue<T> {
    items: ArrayQueue<T>,
    dropped: AtomicU64,
}

impl<T> Queue<T> {
    fn new() -> Self {
        Self { items: ArrayQueue::new(QUEUE_MAX), dropped: AtomicU64::new(0) }
    }

    fn push(&self, item: T) {
        if self.items.push(item).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Takes the waiting items, but none that is added meanwhile.
    fn drain(&self) -> impl Iterator<Item = T> {
        (0..self.items.len()).map_while(|_| self.items.pop())
    }

    fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}
