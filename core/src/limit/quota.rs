//! How much is allowed: a number of hits, a window, and the algorithm that counts them.

use std::ops::Range;
use std::time::Duration;

use super::{
    Algorithm, Alignment, Excess, LegacyRules, Overflow, Penalty, Period, Portion, QuotaSource,
    Unit, Window,
};
use crate::charge::{Charge, HITS_MAX};
use crate::key::Shape;
use crate::time::{NANOS_PER_SECOND, Wall};

/// The largest number in released 32-bit fields, and the count at which a quota saturates unless it
/// is [large](Quota::is_large).
pub const SMALL_MAX: u64 = u32::MAX as u64;

crate::named_enum! {
    /// The initial state of a key unknown to the ledger, which may have been charged before the
    /// ledger started. The names appear in configuration and tables.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
    pub enum ColdStartMode {
        /// Nothing is spent.
        #[default]
        Fresh = "fresh",
        /// The whole limit counts as spent at the ledger's start, so no window or bucket spanning
        /// the start exceeds the limit, whatever was admitted before.
        Spent = "spent",
    }
}

/// The part of the store that holds a quota's counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Storage {
    /// The part that evicts when it is full.
    #[default]
    Evictable,
    /// The [accounts](crate::bucket::Account), which are never evicted.
    Durable,
    /// The accounts, which are at their bound: a charge that needs a new one is refused.
    DurableIfPresent,
}

/// A number of hits, a window, and how they are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Quota {
    /// Hits allowed in one window. Zero denies every hit.
    pub limit: u64,
    /// The window's length.
    pub window: Window,
    /// How hits are counted.
    pub algorithm: Algorithm,
    /// Whether hits that a fixed window refuses stay counted, as the reference service has it.
    /// Other algorithms never count them.
    pub counts_refused: bool,
    /// The back-off for clients that retry early, or their ban.
    pub penalty: Option<Penalty>,
    /// The initial state of a key that may predate the ledger.
    pub cold_start: ColdStartMode,
    /// Whether hits beyond the limit are denied, queued, allowed or recorded.
    pub excess: Excess,
    /// The current boundaries of a window that has no fixed length.
    pub period: Period,
    /// Where a new counter is stored.
    pub storage: Storage,
    /// Whether durable counters keep their usage history.
    pub is_metered: bool,
    /// Whether durable counters record [notices](crate::bucket::Notice) for webhooks.
    pub notifies: bool,
    /// Whether an evictable counter takes the cost of a request that ends after its hold has expired.
    /// A durable counter always does.
    pub accepts_late_costs: bool,
    /// The setting that supplied the numbers.
    pub source: QuotaSource,
    /// The most unused hits that a durable counter takes into its next window.
    pub rollover: Option<Portion>,
    /// The values of its second key that get their own durable counter in a window; zero for any
    /// number. The others count as [`OTHER_VALUE`](super::OTHER_VALUE).
    pub values_max: u16,
    /// Whether it shares the cost with a neighbouring charge.
    pub overflow: Overflow,
    /// The old rules of the log entry that this quota comes from.
    pub legacy: LegacyRules,
}

impl Quota {
    /// `limit` hits in each `unit`, counted in fixed windows: the protocol's own kind of limit.
    pub fn per_unit(limit: u64, unit: Unit) -> Self {
        Self::per_window(limit, Window::from_unit(unit))
    }

    /// `limit` hits in each fixed `window`.
    pub fn per_window(limit: u64, window: Window) -> Self {
        Self {
            limit,
            window,
            algorithm: Algorithm::default(),
            counts_refused: true,
            penalty: None,
            cold_start: ColdStartMode::default(),
            excess: Excess::Deny,
            period: Period::default(),
            storage: Storage::Evictable,
            is_metered: false,
            notifies: false,
            accepts_late_costs: false,
            source: QuotaSource::LIMIT,
            rollover: None,
            values_max: 0,
            overflow: Overflow::None,
            legacy: LegacyRules::default(),
        }
    }

    /// `limit` requests in flight.
    pub fn concurrent(limit: u64) -> Self {
        Self { algorithm: Algorithm::Concurrent, ..Self::per_unit(limit, Unit::Second) }
    }

    /// Whether it limits requests in flight.
    #[inline]
    pub const fn is_concurrent(&self) -> bool {
        matches!(self.algorithm, Algorithm::Concurrent)
    }

    /// The length of its window; `None` for credits and for requests in flight.
    #[inline]
    pub fn length(&self) -> Option<Duration> {
        let has_window = !self.is_concurrent() && !self.window.is_endless();
        has_window.then_some(Duration::from_nanos(self.window.nanos()))
    }

    /// Whether a single node saves its evictable counters while it runs. A window of a minute has
    /// mostly passed when a crashed node is back. [`ColdStartMode::Spent`] forbids a count that may
    /// lack its last hits.
    #[inline]
    pub(crate) fn outlasts_a_crash(&self) -> bool {
        let is_long = self.window.nanos() > 60 * NANOS_PER_SECOND
            || self.penalty.is_some()
            || self.burst() > self.limit;
        is_long && self.cold_start == ColdStartMode::Fresh
    }

    /// Whether its counters are never evicted.
    #[inline]
    pub const fn is_durable(&self) -> bool {
        !matches!(self.storage, Storage::Evictable)
    }

    /// Whether `charge` may clear a durable counter, as a refund of more than its hits does.
    #[inline]
    pub const fn may_be_cleared_by(&self, charge: Charge) -> bool {
        self.is_durable() && matches!(charge, Charge::Refund(_))
    }

    /// Whether its hits are paid for, so that a denied request must leave none. Those of a pair
    /// decide what its other limit costs.
    #[inline]
    pub const fn is_billed(&self) -> bool {
        self.is_metered || self.window.is_endless() || self.overflow.is_paired()
    }

    /// Whether a counter can have more than its limit, so that only an outcome shows how much.
    #[inline]
    pub const fn has_balance(&self) -> bool {
        self.window.is_endless() || self.rollover.is_some()
    }

    /// Whether no hit can ever pass, and none goes on a bill.
    #[inline]
    pub const fn is_closed(&self) -> bool {
        self.limit == 0 && !self.is_unlimited() && !self.is_billed() && !self.has_balance()
    }

    /// Whether the ledger chooses the counter of a charge, or its hits.
    #[inline]
    pub const fn is_indirect(&self) -> bool {
        self.overflow.is_paired() || self.values_max > 0
    }

    /// The [burst](Self::burst) after the largest rollover.
    pub fn burst_max(&self) -> u64 {
        self.burst().saturating_add(self.rollover.map_or(0, |cap| cap.of(self.limit)))
    }

    /// Whether it depends on a calendar, or has durable counters.
    #[inline]
    pub const fn is_long_term(&self) -> bool {
        self.is_durable() || self.is_metered || !matches!(self.window.alignment(), Alignment::Epoch)
    }

    /// The numbers of `other`, such as a tier's, with the calendar and the storage of this quota.
    #[inline]
    pub const fn with_numbers_of(self, other: Self) -> Self {
        Self {
            window: self.window,
            period: self.period,
            storage: self.storage,
            is_metered: self.is_metered,
            notifies: self.notifies,
            accepts_late_costs: self.accepts_late_costs,
            rollover: self.rollover,
            values_max: self.values_max,
            overflow: self.overflow,
            legacy: self.legacy,
            ..other
        }
    }

    /// The window that contains `at`. For credits, that is the month of their history.
    #[inline]
    pub fn window_at(&self, at: Wall) -> Range<Wall> {
        self.period.window_at(self.window, at)
    }

    /// The same quota for hits that were admitted already, which no bound may refuse.
    pub(crate) fn for_admitted(self) -> Self {
        let storage = if self.is_durable() { Storage::Durable } else { self.storage };
        Self { penalty: self.penalty_of_admitted(), counts_refused: false, storage, ..self }
    }

    /// Whether the hits stay counted even if the request is denied.
    #[inline]
    pub const fn records_debt(&self) -> bool {
        matches!(self.excess, Excess::Overdraw)
    }

    /// Whether refused hits should count, but the counter may be a durable one, which counts them
    /// only as debt.
    #[inline]
    pub const fn counts_refused_by_debt(&self) -> bool {
        self.counts_refused && matches!(self.window.alignment(), Alignment::Calendar)
    }

    /// Whether a charge that was `over` or not has recorded hits that a denial must roll back.
    #[inline]
    pub const fn is_rolled_back(&self, over: bool) -> bool {
        match self.excess {
            Excess::Overdraw => false,
            Excess::Record => true,
            Excess::Deny | Excess::Queue { .. } | Excess::Allow => !over,
        }
    }

    /// Whether an allowed request pays for hits with this outcome.
    pub const fn bills(&self, over: bool) -> bool {
        self.is_billed() && (!over || self.is_rolled_back(true))
    }

    /// The same quota for hits that must be recorded even if they do not fit.
    pub fn with_overdraft(self) -> Self {
        if self.is_unlimited() { self } else { Self { excess: Excess::Overdraw, ..self } }
    }

    /// Whether it records the hits that it denies as debt.
    #[inline]
    pub const fn overdraws(&self) -> bool {
        matches!(self.excess, Excess::Overdraw | Excess::Record)
    }

    /// The same quota for hits that must leave no trace if they are denied.
    pub fn without_overdraft(self) -> Self {
        let excess = if self.overdraws() { Excess::Deny } else { self.excess };
        Self { excess, counts_refused: false, ..self }
    }

    /// Whether its limit or burst needs more than 32 bits.
    pub fn is_large(&self) -> bool {
        self.limit.max(self.burst()) > SMALL_MAX
    }

    /// The largest capacity. A small quota saturates at 32 bits, as old log entries expect.
    fn capacity_max(&self) -> u64 {
        if self.is_large() { HITS_MAX } else { SMALL_MAX }
    }

    /// Replaces the limit, and the burst if it equalled the limit. Returns `None` if no bucket can
    /// refill that fast.
    pub fn with_limit(self, limit: u64) -> Option<Self> {
        let algorithm =
            self.algorithm.map_burst(|burst| if burst == self.limit { limit } else { burst });
        let is_countable = !algorithm.refills_steadily() || limit <= self.window.nanos();
        is_countable.then_some(Self { limit, algorithm, ..self })
    }

    /// Replaces a token bucket's capacity. Returns `None` for another algorithm.
    pub fn with_burst(self, burst: u64) -> Option<Self> {
        self.algorithm.burst()?;
        Some(Self { algorithm: self.algorithm.map_burst(|_| burst), ..self })
    }

    /// A quota that counts in the same bucket and denies nothing. A token bucket keeps its numbers,
    /// and stops counting while it is empty, or a later tier would inherit an endless debt.
    pub fn unlimited(self) -> Self {
        let counting = if self.algorithm.refills_steadily() { self } else { self.unbounded() };
        let (excess, cold_start) = (Excess::Allow, ColdStartMode::Fresh);
        Self { excess, cold_start, penalty: None, ..counting }
    }

    /// Whether it denies nothing.
    #[inline]
    pub const fn is_unlimited(&self) -> bool {
        matches!(self.excess, Excess::Allow)
    }

    /// How long the caller of admitted hits must wait, if the bucket resets fully after
    /// `reset_after`: the time until it would have held them.
    pub fn delay(&self, reset_after: Duration) -> Duration {
        let pace = self.pace(self.limit);
        let size = pace.nanos(pace.interval.saturating_mul(self.burst()));
        reset_after.saturating_sub(Duration::from_nanos(size)).min(self.excess.wait())
    }

    /// A quota that counts in the same bucket at the same rate, with the largest capacity.
    pub(crate) fn unbounded(self) -> Self {
        match self.algorithm.burst() {
            Some(_) => {
                Self { algorithm: self.algorithm.map_burst(|_| self.capacity_max()), ..self }
            }
            None => Self { limit: self.capacity_max(), ..self },
        }
    }

    /// The most hits that can pass at once.
    pub fn burst(&self) -> u64 {
        self.algorithm.burst().unwrap_or(self.limit)
    }

    /// The count at which hits are denied: the [burst](Self::burst), unless it is unlimited.
    pub fn ceiling(&self) -> u64 {
        if self.is_unlimited() { self.capacity_max() } else { self.burst() }
    }

    /// Whether a charge needs more hits than can ever pass at once. A peek counts as one hit.
    pub fn is_exceeded_by(&self, charge: Charge) -> bool {
        match charge {
            Charge::Hits(_) if self.is_unlimited() => false,
            Charge::Hits(hits) => self.limit == 0 || hits.max(1) > self.burst_max(),
            Charge::Refund(_) => false,
        }
    }

    /// How long until `hits` fit into a bucket that lacks them and resets fully after
    /// `reset_after`. For a sliding window, that is an upper bound.
    pub fn wait_for(&self, hits: u64, reset_after: Duration) -> Duration {
        if !self.algorithm.refills_steadily() {
            return reset_after;
        }
        let interval = self.window.nanos() / self.limit.max(1);
        let spare = self.burst().saturating_sub(hits);
        reset_after.saturating_sub(Duration::from_nanos(interval.saturating_mul(spare)))
    }

    /// The quota for each of `nodes` independent nodes: limit and burst are divided and rounded
    /// down, but a non-zero one stays at least one. The nodes together can therefore exceed a limit
    /// smaller than their number. Buckets start fresh, or no node would allow anything, and ban nobody.
    pub fn shared_by(self, nodes: u32) -> Self {
        let share = |number: u64| (number / u64::from(nodes.max(1))).max(number.min(1));
        let algorithm = self.algorithm.map_burst(share);
        let cold_start = ColdStartMode::Fresh;
        Self { limit: share(self.limit), algorithm, cold_start, ..self.without_ban() }
    }

    /// The part of this quota that belongs to its buckets' identity; the number and the calendar do
    /// not.
    pub fn shape(&self, index: u8) -> Shape {
        let window_nanos = if self.window.is_endless() { u64::MAX } else { self.window.nanos() };
        Shape { algorithm: self.algorithm.key_tag(), window_nanos, index }
    }
}

#[cfg(test)]
#[path = "quota_tests.rs"]
mod tests;
