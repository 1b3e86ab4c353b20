//! `RateLimitRequest` to the core's borrowed request.

use std::time::Duration;

use tollgate_core::descriptor::{CallMode, Charge, Descriptor, Entry, Override};
use tollgate_core::limit::{Unit, Window};

use crate::RequestBounds;
use crate::rls::{QuotaMode, RateLimitDescriptor, RateLimitRequest};

/// Why a request is invalid.
///
/// The first four have the reference service's texts, which its clients may match on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// No domain.
    #[error("rate limit domain must not be empty")]
    EmptyDomain,
    /// No descriptors.
    #[error("rate limit descriptor list must not be empty")]
    NoDescriptors,
    /// A `quota_mode` that does not exist.
    #[error("unsupported quota mode: {0}")]
    UnknownQuotaMode(i32),
    /// Negative hits in a call that must not change a counter.
    #[error("is_negative_hits is not supported in CHECK quota mode")]
    NegativeHitsInCheck,
    /// More of something than is allowed.
    #[error("too many {what}: must be at most {max}, found {found}")]
    TooMany {
        /// The quantity that exceeds its bound, with its path in the message.
        what: String,
        /// The amount in the request.
        found: usize,
        /// The largest allowed amount.
        max: usize,
    },
    /// An override with a unit that does not exist.
    #[error("descriptors[{descriptor}].limit.unit: unknown time unit {unit}")]
    UnknownUnit {
        /// The descriptor's index.
        descriptor: usize,
        /// The number that was sent.
        unit: i32,
    },
    /// An override whose window would be empty or longer than a year.
    #[error(
        "descriptors[{descriptor}].limit.unit_multiplier: must be between 1 and {max} (a \
             window of at most 365 days), found {found}"
    )]
    InvalidMultiplier {
        /// The descriptor's index.
        descriptor: usize,
        /// The multiplier that was sent.
        found: u32,
        /// The greatest multiplier for the override's unit.
        max: u32,
    },
}

impl RequestError {
    /// Whether the reference service refuses such a request too. No client of a proxy can cause it.
    pub const fn is_reference_error(&self) -> bool {
        match self {
            Self::EmptyDomain
            | Self::NoDescriptors
            | Self::UnknownQuotaMode(_)
            | Self::NegativeHitsInCheck => true,
            Self::TooMany { .. } | Self::UnknownUnit { .. } | Self::InvalidMultiplier { .. } => {
                false
            }
        }
    }

    fn check_max(max: usize, found: usize, what: impl FnOnce() -> String) -> Result<(), Self> {
        if found > max { Err(Self::TooMany { what: what(), found, max }) } else { Ok(()) }
    }
}

/// All entries of all descriptors, one after another, once the whole request is within `bounds`.
///
/// # Errors
/// The first [`RequestError`] that holds, in the order: domain empty, no descriptors, sizes.
pub fn entries<'a>(
    request: &'a RateLimitRequest,
    bounds: &RequestBounds,
) -> Result<Vec<Entry<'a>>, RequestError> {
    if request.domain.is_empty() {
        return Err(RequestError::EmptyDomain);
    }
    if request.descriptors.is_empty() {
        return Err(RequestError::NoDescriptors);
    }
    let domain = request.domain.len();
    RequestError::check_max(bounds.domain_bytes_max, domain, || "bytes in domain".to_owned())?;
    let count = request.descriptors.len();
    RequestError::check_max(bounds.descriptors_max, count, || "descriptors".to_owned())?;
    let total = request.descriptors.iter().map(|descriptor| descriptor.entries.len()).sum();
    let mut all = Vec::with_capacity(std::cmp::min(total, count * bounds.entries_max));
    for (index, descriptor) in request.descriptors.iter().enumerate() {
        read_entries(index, descriptor, bounds, &mut all)?;
    }
    Ok(all)
}

/// The descriptors of `request`, over the entries that [`entries`] returned for it.
///
/// # Errors
/// [`RequestError`] for an override with an invalid unit or multiplier.
pub fn descriptors<'a>(
    request: &RateLimitRequest,
    mut entries: &'a [Entry<'a>],
) -> Result<Vec<Descriptor<'a>>, RequestError> {
    let mut all = Vec::with_capacity(request.descriptors.len());
    for (index, wire) in request.descriptors.iter().enumerate() {
        let (own, rest) = entries.split_at(wire.entries.len().min(entries.len()));
        entries = rest;
        let limit_override = read_override(index, wire)?;
        let hits = wire.hits_addend.as_ref().map(|addend| addend.value);
        let charge = charge(hits, wire.is_negative_hits, request.hits_addend);
        all.push(Descriptor { entries: own, limit_override, charge });
    }
    Ok(all)
}

/// The mode of a call with this `quota_mode` and these descriptors.
///
/// # Errors
/// [`RequestError`] for an unknown mode, or for negative hits in a check.
#[inline]
pub fn call_mode(
    quota_mode: i32,
    descriptors: &[Descriptor<'_>],
) -> Result<CallMode, RequestError> {
    let is_refund = |it: &Descriptor<'_>| matches!(it.charge, Some(Charge::Refund(_)));
    match QuotaMode::try_from(quota_mode) {
        Ok(QuotaMode::Default | QuotaMode::CheckAndConsume) => Ok(CallMode::CheckAndConsume),
        Ok(QuotaMode::Check) if descriptors.iter().any(is_refund) => {
            Err(RequestError::NegativeHitsInCheck)
        }
        Ok(QuotaMode::Check) => Ok(CallMode::Check),
        Ok(QuotaMode::Consume) => Ok(CallMode::Consume),
        Err(_) => Err(RequestError::UnknownQuotaMode(quota_mode)),
    }
}

fn read_entries<'a>(
    index: usize,
    descriptor: &'a RateLimitDescriptor,
    bounds: &RequestBounds,
    all: &mut Vec<Entry<'a>>,
) -> Result<(), RequestError> {
    let count = descriptor.entries.len();
    RequestError::check_max(bounds.entries_max, count, || format!("descriptors[{index}].entries"))?;
    for (at, entry) in descriptor.entries.iter().enumerate() {
        let path = |part| move || format!("bytes in descriptors[{index}].entries[{at}].{part}");
        RequestError::check_max(bounds.key_bytes_max, entry.key.len(), path("key"))?;
        RequestError::check_max(bounds.value_bytes_max, entry.value.len(), path("value"))?;
        all.push(Entry { key: &entry.key, value: &entry.value });
    }
    Ok(())
}

fn read_override(
    index: usize,
    wire: &RateLimitDescriptor,
) -> Result<Option<Override>, RequestError> {
    let Some(limit) = &wire.limit else {
        return Ok(None);
    };
    let unit = unit(limit.unit)
        .ok_or(RequestError::UnknownUnit { descriptor: index, unit: limit.unit })?;
    let found = limit.unit_multiplier.map_or(1, |it| it.value);
    let error =
        || RequestError::InvalidMultiplier { descriptor: index, found, max: multiplier_max(unit) };
    let window = window(unit, found).ok_or_else(error)?;
    Ok(Some(Override::PerUnit { requests_per_unit: limit.requests_per_unit, window }))
}

/// The window of `multiplier` units, if it is valid.
pub(super) fn window(unit: Unit, multiplier: u32) -> Option<Window> {
    match multiplier {
        1 => Some(Window::from_unit(unit)),
        _ if multiplier > multiplier_max(unit) => None,
        _ => Window::from_duration(Duration::from_secs((unit.seconds() * multiplier).into())),
    }
}

/// A window is at most a year long, as in rate-limit files.
const fn multiplier_max(unit: Unit) -> u32 {
    Unit::Year.seconds() / unit.seconds()
}

/// The unit of this number, which is the same in an override and in a response.
pub(super) fn unit(number: i32) -> Option<Unit> {
    match number {
        1 => Some(Unit::Second),
        2 => Some(Unit::Minute),
        3 => Some(Unit::Hour),
        4 => Some(Unit::Day),
        5 => Some(Unit::Month),
        6 => Some(Unit::Year),
        7 => Some(Unit::Week),
        _ => None,
    }
}

/// The descriptor's own charge. A refund without a number gives back what a charge would take.
pub(super) fn charge(hits: Option<u64>, is_negative: bool, hits_addend: u32) -> Option<Charge> {
    if is_negative {
        return Some(Charge::Refund(hits.unwrap_or(hits_addend.max(1).into())));
    }
    hits.map(Charge::Hits)
}

#[cfg(test)]
#[path = "read_tests.rs"]
mod tests;
