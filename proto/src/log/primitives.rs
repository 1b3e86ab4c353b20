//! Codec for primitives: instants, numbers and ids.

use std::time::Duration;

use tollgate_core::command::GroupBounds;
use tollgate_core::descriptor::HITS_MAX;
use tollgate_core::key::{DomainTag, Key, ReservationId};
use tollgate_core::limit::{
    Algorithm, Alignment, ColdStartMode, Excess, LegacyRules, Overflow, Penalty, Period, Portion,
    Quota, QuotaSource, Storage, Thresholds, Window,
};
use tollgate_core::store::Weights;
use tollgate_core::time::{LogTime, Now, Wall, saturating_nanos};

use super::bounds::TEXT_BYTES_MAX;
use super::error::MalformedError;
use super::generated as wire;
use crate::large;

impl From<Now> for wire::Now {
    fn from(now: Now) -> Self {
        Self { log: now.log.as_nanos(), epoch: now.epoch.as_nanos() }
    }
}

impl From<wire::Now> for Now {
    fn from(now: wire::Now) -> Self {
        Self { log: LogTime::from_nanos(now.log), epoch: Wall::from_nanos(now.epoch) }
    }
}

impl From<ReservationId> for wire::Id {
    fn from(id: ReservationId) -> Self {
        Self { high: id.high(), low: id.low() }
    }
}

impl From<wire::Id> for ReservationId {
    fn from(id: wire::Id) -> Self {
        Self::from_halves(id.high, id.low)
    }
}

impl From<Key> for wire::Key {
    fn from(key: Key) -> Self {
        Self { high: key.high(), low: key.low() }
    }
}

impl From<wire::Key> for Key {
    fn from(key: wire::Key) -> Self {
        Self::from_halves(key.high, key.low)
    }
}

impl From<GroupBounds> for wire::Bounds {
    fn from(bounds: GroupBounds) -> Self {
        let GroupBounds { keys_max, bytes_max, reservations_max } = bounds;
        let number = |value: usize| u64::try_from(value).unwrap_or(u64::MAX);
        Self {
            keys_max: number(keys_max),
            bytes_max: number(bytes_max),
            reservations_max: number(reservations_max),
        }
    }
}

impl TryFrom<wire::Bounds> for GroupBounds {
    type Error = MalformedError;

    fn try_from(bounds: wire::Bounds) -> Result<Self, MalformedError> {
        Ok(Self {
            keys_max: read_size("bounds.keys_max", bounds.keys_max)?,
            bytes_max: read_size("bounds.bytes_max", bounds.bytes_max)?,
            reservations_max: read_size("bounds.reservations_max", bounds.reservations_max)?,
        })
    }
}

impl From<&Quota> for wire::Quota {
    fn from(quota: &Quota) -> Self {
        let (algorithm, burst) = match quota.algorithm {
            Algorithm::FixedWindow => (wire::Algorithm::FixedWindow, 0),
            Algorithm::SlidingWindow => (wire::Algorithm::SlidingWindow, 0),
            Algorithm::TokenBucket { burst } => (wire::Algorithm::TokenBucket, burst),
            Algorithm::Concurrent => (wire::Algorithm::Concurrent, 0),
        };
        let ((limit, limit_64), (burst, burst_64)) =
            (large::split(quota.limit), large::split(burst));
        let is_sliding = quota.algorithm == Algorithm::SlidingWindow;
        Self {
            limit,
            limit_64,
            burst_64,
            window: quota.window.nanos(),
            algorithm: algorithm.into(),
            burst,
            counts_refused: quota.counts_refused,
            penalty_max: quota.penalty.and_then(Penalty::max).map(saturating_nanos),
            ban_seconds: match quota.penalty {
                Some(Penalty::Ban(ban)) => ban.min_seconds.get(),
                Some(Penalty::BackOff { .. }) | None => 0,
            },
            cold_start_spent: quota.cold_start == ColdStartMode::Spent,
            follows_level_5: !quota.legacy.shares_by_domain,
            wait_millis: if let Excess::Queue { millis } = quota.excess {
                millis.into()
            } else {
                0
            },
            unlimited: quota.is_unlimited(),
            overdraws: quota.overdraws(),
            source: quota.source.0,
            follows_level_16: quota.itemizes_totals(),
            follows_level_18: is_sliding && !quota.legacy.keeps_undone_debt,
            follows_level_19: is_sliding && !quota.legacy.rounds_debt_times,
            follows_level_24: !quota.legacy.precedes_level_24,
            overflow: match quota.overflow {
                Overflow::None => wire::Overflow::None,
                Overflow::First => wire::Overflow::First,
                Overflow::Second => wire::Overflow::Second,
            }
            .into(),
            long_term: quota.is_long_term().then(|| write_long_term(quota)),
        }
    }
}

#[inline]
fn read_penalty(quota: &wire::Quota) -> Option<Penalty> {
    let max = quota.penalty_max.map(Duration::from_nanos);
    match quota.ban_seconds {
        0 => max.map(Penalty::back_off),
        seconds => Penalty::new(Some(Duration::from_secs(seconds.into())), max),
    }
}

impl TryFrom<wire::Quota> for Quota {
    type Error = MalformedError;

    fn try_from(quota: wire::Quota) -> Result<Self, MalformedError> {
        let burst = large::join(quota.burst, quota.burst_64).min(HITS_MAX);
        let algorithm = match wire::Algorithm::try_from(quota.algorithm) {
            Ok(wire::Algorithm::FixedWindow) => Algorithm::FixedWindow,
            Ok(wire::Algorithm::SlidingWindow) => Algorithm::SlidingWindow,
            Ok(wire::Algorithm::TokenBucket) => Algorithm::TokenBucket { burst },
            Ok(wire::Algorithm::Concurrent) => Algorithm::Concurrent,
            Ok(wire::Algorithm::Unspecified) | Err(_) => {
                let found = quota.algorithm;
                return Err(MalformedError::Unknown { what: "algorithm", found });
            }
        };
        let limit = large::join(quota.limit, quota.limit_64).min(HITS_MAX);
        let overflow = match wire::Overflow::try_from(quota.overflow) {
            Ok(wire::Overflow::None) => Overflow::None,
            Ok(wire::Overflow::First) => Overflow::First,
            Ok(wire::Overflow::Second) => Overflow::Second,
            Err(_) => {
                return Err(MalformedError::Unknown { what: "overflow", found: quota.overflow });
            }
        };
        let is_sliding = algorithm == Algorithm::SlidingWindow;
        let legacy = LegacyRules {
            shares_by_domain: !quota.follows_level_5,
            keeps_undone_debt: is_sliding && !quota.follows_level_18,
            rounds_debt_times: is_sliding && !quota.follows_level_19,
            precedes_level_24: !quota.follows_level_24,
            ..LegacyRules::default()
        };
        let read = Self {
            algorithm,
            overflow,
            counts_refused: quota.counts_refused,
            penalty: read_penalty(&quota),
            cold_start: if quota.cold_start_spent {
                ColdStartMode::Spent
            } else {
                ColdStartMode::Fresh
            },
            excess: if quota.unlimited {
                Excess::Allow
            } else if quota.overdraws {
                Excess::Overdraw
            } else {
                Excess::queue(Duration::from_millis(quota.wait_millis.into()))
            },
            source: QuotaSource(quota.source),
            accepts_late_costs: quota.follows_level_16,
            legacy,
            ..Self::per_window(limit, read_window(quota.window)?)
        };
        quota.long_term.map_or(Ok(read), |more| read_long_term(read, more))
    }
}

#[cold]
fn write_long_term(quota: &Quota) -> wire::LongTerm {
    let alignment = match quota.window.alignment() {
        Alignment::Epoch => wire::Alignment::Epoch,
        Alignment::Calendar => wire::Alignment::Calendar,
        Alignment::Endless => wire::Alignment::Endless,
    };
    let storage = match quota.storage {
        Storage::Evictable => wire::Storage::Evictable,
        Storage::Durable => wire::Storage::Durable,
        Storage::DurableIfPresent => wire::Storage::DurableIfPresent,
    };
    let [first_start, second_start, second_end] = quota.period.boundaries;
    wire::LongTerm {
        alignment: alignment.into(),
        first_start,
        second_start,
        second_end,
        utc_offset: quota.period.utc_offset.into(),
        delay: quota.period.delay.into(),
        storage: storage.into(),
        is_metered: quota.is_metered,
        notifies: quota.notifies,
        follows_level_14: !quota.legacy.expires_days_by_date,
        follows_level_23: !quota.legacy.has_inexact_refunds,
        rollover: quota.rollover.map_or(0, Portion::to_bits),
        values_max: quota.values_max.into(),
        is_overdraft_undone: quota.excess == Excess::Record,
    }
}

#[cold]
fn read_long_term(quota: Quota, more: wire::LongTerm) -> Result<Quota, MalformedError> {
    let unknown = |what, found| Err(MalformedError::Unknown { what, found });
    let window = match wire::Alignment::try_from(more.alignment) {
        _ if quota.algorithm != Algorithm::FixedWindow => {
            return unknown("alignment", more.alignment);
        }
        Ok(wire::Alignment::Epoch) => quota.window,
        Ok(wire::Alignment::Calendar) => Window::calendar(quota.window.unit()),
        Ok(wire::Alignment::Endless) => Window::ENDLESS,
        Err(_) => return unknown("alignment", more.alignment),
    };
    let storage = match wire::Storage::try_from(more.storage) {
        Ok(wire::Storage::Evictable) => Storage::Evictable,
        Ok(wire::Storage::Durable) => Storage::Durable,
        Ok(wire::Storage::DurableIfPresent) => Storage::DurableIfPresent,
        Err(_) => return unknown("storage", more.storage),
    };
    let Ok(utc_offset) = more.utc_offset.try_into() else {
        return unknown("utc_offset", more.utc_offset);
    };
    let boundaries = [more.first_start, more.second_start, more.second_end];
    let is_durable = storage != Storage::Evictable;
    let follows_level_16 = quota.accepts_late_costs;
    let legacy = LegacyRules {
        expires_days_by_date: !more.follows_level_14,
        has_plain_totals: is_durable && !follows_level_16,
        has_inexact_refunds: !more.follows_level_23,
        ..quota.legacy
    };
    Ok(Quota {
        window,
        storage,
        period: Period { boundaries, utc_offset, delay: narrow("delay", more.delay)? },
        is_metered: more.is_metered,
        notifies: more.notifies,
        accepts_late_costs: follows_level_16 && !is_durable,
        legacy,
        rollover: (more.rollover > 0).then(|| read_portion(more.rollover)).transpose()?,
        values_max: narrow("values_max", more.values_max)?,
        excess: if more.is_overdraft_undone { Excess::Record } else { quota.excess },
        ..quota
    })
}

pub(super) fn read_portion(bits: u64) -> Result<Portion, MalformedError> {
    Portion::from_bits(bits).ok_or(MalformedError::OutOfRange { what: "portion", found: bits })
}

#[inline]
pub(super) fn write_thresholds(all: Option<&Thresholds>) -> Option<Box<wire::Thresholds>> {
    all.map(|all| {
        Box::new(wire::Thresholds { portions: all.iter().map(Portion::to_bits).collect() })
    })
}

#[inline]
pub(super) fn read_thresholds(
    found: Option<Box<wire::Thresholds>>,
) -> Result<Option<Thresholds>, MalformedError> {
    let Some(found) = found else { return Ok(None) };
    MalformedError::check_max(Thresholds::MAX, "thresholds", found.portions.len())?;
    let all: Result<Vec<_>, _> = found.portions.into_iter().map(read_portion).collect();
    Ok(Thresholds::new(&all?))
}

pub(super) fn narrow<T: TryFrom<u32>>(what: &'static str, found: u32) -> Result<T, MalformedError> {
    T::try_from(found).map_err(|_| MalformedError::OutOfRange { what, found: found.into() })
}

/// A window of this length; its unit follows from it.
pub(super) fn read_window(nanos: u64) -> Result<Window, MalformedError> {
    let out_of_range = MalformedError::OutOfRange { what: "window", found: nanos };
    Window::from_duration(Duration::from_nanos(nanos)).ok_or(out_of_range)
}

pub(super) fn read_size(what: &'static str, found: u64) -> Result<usize, MalformedError> {
    usize::try_from(found).map_err(|_| MalformedError::OutOfRange { what, found })
}

pub(super) fn required<T>(what: &'static str, found: Option<T>) -> Result<T, MalformedError> {
    found.ok_or(MalformedError::Missing(what))
}

/// Truncates a text for encoding.
pub(super) fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// Checks a decoded text's length.
pub(super) fn read_text(found: String) -> Result<Box<str>, MalformedError> {
    MalformedError::check_max(TEXT_BYTES_MAX, "label bytes", found.len())?;
    Ok(found.into_boxed_str())
}

/// Converts a bounded list, stopping at the first error.
pub(super) fn read_all<T, U>(
    max: usize,
    what: &'static str,
    found: Vec<T>,
) -> Result<Vec<U>, MalformedError>
where
    U: TryFrom<T, Error = MalformedError>,
{
    MalformedError::check_max(max, what, found.len())?;
    // `collect` would allocate for at least four, and most lists have one.
    let mut all = Vec::with_capacity(found.len());
    for one in found {
        all.push(one.try_into()?);
    }
    Ok(all)
}

pub(super) fn write_weights(weights: &Weights) -> Vec<wire::Weight> {
    weights.iter().map(|(DomainTag(tag), weight)| wire::Weight { tag, weight }).collect()
}

pub(super) fn read_weights(found: &[wire::Weight]) -> Result<Weights, MalformedError> {
    MalformedError::check_max(Weights::LIMITS_MAX, "weights", found.len())?;
    Ok(found.iter().map(|one| (DomainTag(one.tag), one.weight)).collect())
}
