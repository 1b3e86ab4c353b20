//! Converts decision API requests to the core's borrowed types.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use tollgate_core::descriptor::{
    Charge, Descriptor, Entry, HITS_MAX, INLINE_DOMAIN, Override, Request,
};
use tollgate_core::limit::{Algorithm as CoreAlgorithm, LimitSet, NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::limit::{Quota, Window};
use tollgate_core::plan::Plan;
use tollgate_core::reservation::{HOLD_DEFAULT, HOLD_TERM};

use super::subject::Kind;
use super::{
    Algorithm, CheckBatchRequest, Descriptors, InlineLimit, LimitUse, NamedLimit, Subject,
};
use super::{FieldError, FieldErrorKind, RequestError, duration};
use crate::RequestBounds;
use crate::large::join;

/// Checks in one batch.
pub const BATCH_MAX: usize = 1_000;

/// Characters of an inline limit's name.
const NAME_MAX: usize = 64;

/// The key of the entry that holds an inline limit's name.
const INLINE_KEY: &str = "inline";

/// The windows of inline limits.
const WINDOW: RangeInclusive<Duration> =
    Duration::from_millis(1)..=Duration::from_secs(365 * 24 * 3_600);

/// The range of a reservation's TTL.
const HOLD: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3_600);

/// Characters of an idempotency key.
const IDEMPOTENCY_KEY_MAX: usize = 128;

/// A validated subject. To get a core request, call [`ParsedSubject::descriptors`], then
/// [`ParsedSubject::request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParsedSubject<'a> {
    pub(super) domain: &'a str,
    /// The entries of all descriptors, one after another.
    pub(super) entries: Vec<Entry<'a>>,
    /// Per descriptor: its entry count and its own hits.
    pub(super) parts: Vec<(usize, Option<u64>)>,
    pub(super) inline: Option<Quota>,
    pub(super) hits: u64,
}

impl<'a> ParsedSubject<'a> {
    /// Validates `subject` for `hits` (default one). `set` provides the named limits.
    ///
    /// # Errors
    /// [`RequestError`] with the first field that is wrong.
    pub fn parse(
        subject: Option<&'a Subject>,
        hits: Option<u64>,
        bounds: &RequestBounds,
        set: &'a LimitSet,
    ) -> Result<Self, RequestError> {
        let hits = read_hits(hits, "hits")?.unwrap_or(1);
        let subject = subject.ok_or_else(|| FieldErrorKind::Missing.at("subject"))?;
        let empty = Self {
            domain: INLINE_DOMAIN,
            entries: Vec::new(),
            parts: Vec::new(),
            inline: None,
            hits,
        };
        match &subject.kind {
            None => Err(FieldErrorKind::Missing.at("subject.kind").into()),
            Some(Kind::Limit(limit)) => empty.with_named_limit(limit, None, bounds, set),
            Some(Kind::Limits(all)) => empty.with_named_limits(&all.limits, bounds, set),
            Some(Kind::Descriptors(all)) => Ok(empty.with_descriptors(all, bounds)?),
            Some(Kind::Inline(limit)) => Ok(empty.with_inline_limit(limit, bounds)?),
        }
    }

    /// The subject's descriptors.
    pub fn descriptors(&self) -> Vec<Descriptor<'_>> {
        let mut rest = &self.entries[..];
        let limit_override = self.inline.map(Override::Inline);
        let mut next = |&(count, own): &(usize, Option<u64>)| {
            let (entries, others) = rest.split_at(count.min(rest.len()));
            rest = others;
            // A commit replaces only the request's hits, so do not copy them to descriptors.
            let hits = own.or((self.hits == 0).then_some(0));
            Descriptor { entries, limit_override, charge: hits.map(Charge::Hits) }
        };
        self.parts.iter().map(&mut next).collect()
    }

    /// The request of these descriptors.
    pub fn request<'d>(&'d self, descriptors: &'d [Descriptor<'d>]) -> Request<'d> {
        Request { domain: self.domain, descriptors, hits_addend: self.hits }
    }

    fn with_named_limits(
        mut self,
        all: &'a [LimitUse],
        bounds: &RequestBounds,
        set: &'a LimitSet,
    ) -> Result<Self, RequestError> {
        const ALL: &str = "subject.limits";
        let first = all.first().ok_or_else(|| FieldErrorKind::Missing.at(ALL))?;
        FieldErrorKind::check_count(bounds.descriptors_max, all.len()).map_err(|it| it.at(ALL))?;
        for (index, LimitUse { limit, hits }) in all.iter().enumerate() {
            let add = || {
                let limit = limit.as_ref().ok_or_else(|| FieldErrorKind::Missing.at(".name"))?;
                // Metered counters record one tier for the whole call.
                if first.limit.as_ref().is_some_and(|first| first.tier != limit.tier) {
                    return Err(FieldErrorKind::MixedTiers.at(".tier").into());
                }
                self.with_named_limit(limit, read_hits(*hits, ".hits")?, bounds, set)
            };
            self = add().map_err(|mut error| {
                if let RequestError::Malformed(FieldError { field, .. }) = &mut error {
                    *field = format!("{ALL}[{index}]{}", field.trim_start_matches("subject.limit"));
                }
                error
            })?;
        }
        Ok(self)
    }

    fn with_named_limit(
        mut self,
        limit: &'a NamedLimit,
        hits: Option<u64>,
        bounds: &RequestBounds,
        set: &'a LimitSet,
    ) -> Result<Self, RequestError> {
        const VALUES: &str = "subject.limit.values";
        let NamedLimit { name, values, .. } = limit;
        if name.is_empty() {
            return Err(FieldErrorKind::Missing.at("subject.limit.name").into());
        }
        let by = set.named_limit_keys(name).ok_or_else(|| RequestError::unknown_limit(name))?;
        self.domain = NAMED_DOMAIN;
        self.entries.push(Entry { key: NAMED_KEY, value: name });
        for key in &by {
            let value = values.get(*key);
            let value = value.ok_or_else(|| FieldErrorKind::key_missing(key).at(VALUES))?;
            FieldErrorKind::check_length(bounds.value_bytes_max, value.len())
                .map_err(|fault| fault.at(value_at(VALUES, key)))?;
            self.entries.push(Entry { key, value });
        }
        if let Some(key) = values.keys().find(|key| !by.contains(&key.as_str())) {
            return Err(FieldErrorKind::key_unknown(key).at(VALUES).into());
        }
        self.parts.push((1 + by.len(), hits));
        Ok(self)
    }

    fn with_descriptors(
        mut self,
        all: &'a Descriptors,
        bounds: &RequestBounds,
    ) -> Result<Self, FieldError> {
        const DOMAIN: &str = "subject.descriptors.domain";
        const ALL: &str = "subject.descriptors.descriptors";
        let Descriptors { domain, descriptors } = all;
        if domain.is_empty() {
            return Err(FieldErrorKind::Missing.at(DOMAIN));
        }
        FieldErrorKind::check_length(bounds.domain_bytes_max, domain.len())
            .map_err(|fault| fault.at(DOMAIN))?;
        if descriptors.is_empty() {
            return Err(FieldErrorKind::Missing.at(ALL));
        }
        FieldErrorKind::check_count(bounds.descriptors_max, descriptors.len())
            .map_err(|fault| fault.at(ALL))?;
        self.domain = domain;
        for (index, descriptor) in descriptors.iter().enumerate() {
            let count = descriptor.entries.len();
            FieldErrorKind::check_count(bounds.entries_max, count)
                .map_err(|fault| fault.at(format!("{ALL}[{index}].entries")))?;
            for (at, entry) in descriptor.entries.iter().enumerate() {
                let path = |part| format!("{ALL}[{index}].entries[{at}].{part}");
                FieldErrorKind::check_length(bounds.key_bytes_max, entry.key.len())
                    .map_err(|fault| fault.at(path("key")))?;
                FieldErrorKind::check_length(bounds.value_bytes_max, entry.value.len())
                    .map_err(|fault| fault.at(path("value")))?;
                self.entries.push(Entry { key: &entry.key, value: &entry.value });
            }
            let own = match descriptor.hits {
                None => None,
                hits => read_hits(hits, &format!("{ALL}[{index}].hits"))?,
            };
            self.parts.push((count, own));
        }
        Ok(self)
    }

    fn with_inline_limit(
        mut self,
        limit: &'a InlineLimit,
        bounds: &RequestBounds,
    ) -> Result<Self, FieldError> {
        let is_name = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-');
        let name = &limit.name;
        if !(1..=NAME_MAX).contains(&name.len()) || !name.bytes().all(is_name) {
            return Err(FieldErrorKind::InvalidName.at("subject.inline.name"));
        }
        self.entries.push(Entry { key: INLINE_KEY, value: name });
        self.inline_values(&limit.values, bounds)?;
        self.parts.push((self.entries.len(), None));
        self.inline = Some(read_quota(limit)?);
        Ok(self)
    }

    fn inline_values(
        &mut self,
        values: &'a BTreeMap<String, String>,
        bounds: &RequestBounds,
    ) -> Result<(), FieldError> {
        const VALUES: &str = "subject.inline.values";
        FieldErrorKind::check_count(bounds.entries_max, values.len())
            .map_err(|fault| fault.at(VALUES))?;
        for (key, value) in values {
            FieldErrorKind::check_length(bounds.key_bytes_max, key.len())
                .map_err(|fault| fault.at(VALUES))?;
            FieldErrorKind::check_length(bounds.value_bytes_max, value.len())
                .map_err(|fault| fault.at(value_at(VALUES, key)))?;
            self.entries.push(Entry { key, value });
        }
        Ok(())
    }
}

impl Subject {
    /// The subject's named limits, in order.
    pub fn named_limits(&self) -> impl Iterator<Item = &NamedLimit> {
        let (one, several) = match &self.kind {
            Some(Kind::Limit(limit)) => (Some(limit), &[][..]),
            Some(Kind::Limits(all)) => (None, &*all.limits),
            _ => (None, &[][..]),
        };
        one.into_iter().chain(several.iter().filter_map(|it| it.limit.as_ref()))
    }

    /// The tier that its named limits select.
    pub fn tier(&self) -> Option<&str> {
        self.named_limits().map(|limit| &*limit.tier).find(|tier| !tier.is_empty())
    }
}

/// Validates the number of checks in a batch.
///
/// # Errors
/// [`FieldError`] for none and for more than [`BATCH_MAX`].
pub fn batch(batch: &CheckBatchRequest) -> Result<(), FieldError> {
    match batch.checks.len() {
        0 => Err(FieldErrorKind::Missing.at("checks")),
        found => FieldErrorKind::check_count(BATCH_MAX, found).map_err(|fault| fault.at("checks")),
    }
}

/// How long a reservation is to be held, if set.
///
/// # Errors
/// [`FieldError`] for less than a second or more than an hour.
pub fn hold_for(wire: Option<&prost_types::Duration>) -> Result<Option<Duration>, FieldError> {
    wire.map(|wire| within(duration(wire)?, HOLD)).transpose().map_err(|fault| fault.at("hold_for"))
}

/// How long a reservation without `hold_for` is held. A dead holder's slots must be free soon.
pub fn default_hold(plan: &Plan<'_>) -> Duration {
    let takes_slot = plan.operations.iter().any(|operation| operation.quota.is_concurrent());
    if takes_slot { HOLD_TERM } else { HOLD_DEFAULT }
}

/// The caller's timeout, if set.
///
/// # Errors
/// [`FieldError`] if it is invalid.
pub fn timeout(wire: Option<&prost_types::Duration>) -> Result<Option<Duration>, FieldError> {
    wire.map(|wire| duration(wire).map_err(|fault| fault.at("timeout"))).transpose()
}

/// The longest delay that the caller accepts.
///
/// # Errors
/// [`FieldError`] if it is invalid.
pub fn max_wait(wire: Option<&prost_types::Duration>) -> Result<Duration, FieldError> {
    wire.map_or(Ok(Duration::ZERO), |wire| duration(wire).map_err(|fault| fault.at("max_wait")))
}

/// The idempotency key, if there is one.
///
/// # Errors
/// [`FieldError`] if it is invalid.
pub fn idempotency_key(text: &str) -> Result<Option<&str>, FieldError> {
    if text.is_empty() {
        return Ok(None);
    }
    let is_printable = text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    let is_key = text.len() <= IDEMPOTENCY_KEY_MAX && is_printable;
    if is_key { Ok(Some(text)) } else { Err(FieldErrorKind::InvalidKey.at("idempotency_key")) }
}

/// Validates a reservation id.
///
/// # Errors
/// [`FieldError`] if it is invalid.
pub fn reservation(text: &str) -> Result<&str, FieldError> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let is_name = text.len() == 32 && text.bytes().all(is_digit);
    if is_name { Ok(text) } else { Err(FieldErrorKind::InvalidReservation.at("reservation")) }
}

fn read_hits(hits: Option<u64>, field: &str) -> Result<Option<u64>, FieldError> {
    match hits {
        Some(found) if found > HITS_MAX => {
            Err(FieldErrorKind::OutOfRange { found, min: 0, max: HITS_MAX }.at(field))
        }
        hits => Ok(hits),
    }
}

fn read_quota(inline: &InlineLimit) -> Result<Quota, FieldError> {
    const ALGORITHM: &str = "subject.inline.algorithm";
    let window = read_window(inline).map_err(|fault| fault.at("subject.inline.window"))?;
    read_hits(Some(inline.limit_64), "subject.inline.limit_64")?;
    let limit = join(inline.limit, inline.limit_64);
    let burst_64 = read_hits(Some(inline.burst_64), "subject.inline.burst_64")?;
    let burst = inline.burst.map(u64::from).max(burst_64.filter(|burst| *burst > 0));
    let algorithm = Algorithm::try_from(inline.algorithm)
        .map_err(|_| FieldErrorKind::UnknownAlgorithm(inline.algorithm).at(ALGORITHM))?;
    let algorithm = match algorithm {
        Algorithm::Unspecified | Algorithm::FixedWindow => CoreAlgorithm::FixedWindow,
        Algorithm::SlidingWindow => CoreAlgorithm::SlidingWindow,
        Algorithm::TokenBucket => CoreAlgorithm::TokenBucket { burst: burst.unwrap_or(limit) },
        Algorithm::Concurrent => CoreAlgorithm::Concurrent,
    };
    if burst.is_some() && algorithm.burst().is_none() {
        return Err(FieldErrorKind::UnexpectedBurst.at("subject.inline.burst"));
    }
    let quota = window.map_or(Quota::concurrent(limit), |window| Quota::per_window(limit, window));
    Ok(Quota { algorithm, counts_refused: false, ..quota })
}

/// `None` for a concurrency limit.
fn read_window(inline: &InlineLimit) -> Result<Option<Window>, FieldErrorKind> {
    match (&inline.window, inline.algorithm()) {
        (None, Algorithm::Concurrent) => Ok(None),
        (Some(_), Algorithm::Concurrent) => Err(FieldErrorKind::UnexpectedWindow),
        (None, _) => Err(FieldErrorKind::Missing),
        (Some(window), _) => {
            let window = Window::from_duration(within(duration(window)?, WINDOW)?);
            window.map(Some).ok_or(FieldErrorKind::InvalidDuration)
        }
    }
}

fn within(found: Duration, range: RangeInclusive<Duration>) -> Result<Duration, FieldErrorKind> {
    let (min, max) = range.into_inner();
    let fits = (min..=max).contains(&found);
    if fits { Ok(found) } else { Err(FieldErrorKind::DurationOutOfRange { found, min, max }) }
}

/// The field of one of a map's values.
fn value_at(values: &str, key: &str) -> String {
    let is_plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-');
    let is_printable = key.len() <= NAME_MAX && key.bytes().all(is_plain);
    if is_printable { format!("{values}.{key}") } else { values.to_owned() }
}

#[cfg(test)]
#[path = "read_tests.rs"]
mod tests;
