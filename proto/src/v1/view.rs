//! HOT PATH: an encoded `CheckStreamRequest` and its response, without owned messages.

use std::time::Duration;

use tollgate_core::decision::{CurrentLimit, Decision};
use tollgate_core::descriptor::{Entry, HITS_MAX};
use tollgate_core::limit::{LimitSet, NAMED_DOMAIN, NAMED_KEY};

use super::write::{algorithm, exceeds_limit, retry_after, verdict};
use super::{ParsedSubject, duration};
use crate::RequestBounds;
use crate::large::split;
use crate::protobuf::{Encoder, for_each_field, set_once, string_pair};

/// A check of a named limit or of descriptors, without an idempotency key, a tier or `max_wait`.
#[derive(Debug, Default)]
pub struct CheckView<'a> {
    /// The id that the caller gave this check.
    pub id: u64,
    /// The caller's timeout.
    pub timeout: Option<Duration>,
    hits: Option<u64>,
    /// The limit's name, or the descriptors' domain.
    name: &'a str,
    /// The limit's values, or the entries of all descriptors.
    entries: Vec<Entry<'a>>,
    /// Each descriptor's entry count and own hits; `None` for a named limit.
    descriptors: Option<Vec<(usize, Option<u64>)>>,
}

impl<'a> CheckView<'a> {
    /// Decodes a check. `None` if it is of another kind, malformed, beyond `bounds` or unusually
    /// encoded: `prost` and [`ParsedSubject::parse`] then give the verdict.
    pub fn decode(message: &'a [u8], bounds: &RequestBounds) -> Option<Self> {
        let mut view = Self::default();
        let (mut check, mut subject, mut kind) = (None, None, None);
        for_each_field(message, |number, field| match number {
            1 => field.varint().map(|id| view.id = id),
            2 => set_once(&mut check, field.bytes()?),
            _ => Some(()),
        })?;
        for_each_field(check?, |number, field| match number {
            1 => set_once(&mut subject, field.bytes()?),
            // An agent relays larger checks as whole messages.
            2 => u32::try_from(field.varint()?).ok().map(|hits| view.hits = Some(hits.into())),
            3 | 5 => None,
            4 => set_once(&mut view.timeout, timeout(field.bytes()?)?),
            _ => Some(()),
        })?;
        for_each_field(subject?, |number, field| match number {
            1..=4 => set_once(&mut kind, (number, field.bytes()?)),
            _ => Some(()),
        })?;
        match kind? {
            (1, limit) => view.read_named_limit(limit, bounds)?,
            (2, descriptors) => view.read_descriptors(descriptors, bounds)?,
            _ => return None,
        }
        (!view.name.is_empty()).then_some(view)
    }

    /// The name of its named limit, if it has one.
    pub fn limit(&self) -> Option<&'a str> {
        self.descriptors.is_none().then_some(self.name)
    }

    /// The values of its named limit, or the entries of all its descriptors.
    pub fn entries(&self) -> &[Entry<'a>] {
        &self.entries
    }

    /// The number of decisions that the check needs.
    pub fn decision_count(&self) -> usize {
        self.descriptors.as_ref().map_or(1, Vec::len)
    }

    /// The check's subject. `None` if `set` has no limit of its name and keys.
    pub fn into_subject(self, set: &'a LimitSet) -> Option<ParsedSubject<'a>> {
        let Self { name, entries, hits, .. } = self;
        let hits = hits.unwrap_or(1);
        if let Some(parts) = self.descriptors {
            return Some(ParsedSubject { domain: name, entries, parts, inline: None, hits });
        }
        let by = set.named_limit_keys(name)?;
        if entries.iter().any(|given| !by.contains(&given.key)) {
            return None;
        }
        let mut ordered = Vec::with_capacity(1 + by.len());
        ordered.push(Entry { key: NAMED_KEY, value: name });
        for key in by {
            // In a map, the last of two equal keys counts.
            ordered.push(*entries.iter().rfind(|given| given.key == key)?);
        }
        let parts = vec![(ordered.len(), None)];
        Some(ParsedSubject { domain: NAMED_DOMAIN, entries: ordered, parts, inline: None, hits })
    }

    fn read_named_limit(&mut self, message: &'a [u8], bounds: &RequestBounds) -> Option<()> {
        for_each_field(message, |number, field| match number {
            1 => field.string().map(|name| self.name = name),
            2 if self.entries.len() >= bounds.entries_max => None,
            2 => self.add_entry(field.bytes()?, bounds),
            3 => None,
            _ => Some(()),
        })
    }

    fn read_descriptors(&mut self, message: &'a [u8], bounds: &RequestBounds) -> Option<()> {
        let mut parts = Vec::new();
        for_each_field(message, |number, field| match number {
            1 => field.string().map(|domain| self.name = domain),
            2 if parts.len() >= bounds.descriptors_max => None,
            2 => self.read_descriptor(field.bytes()?, bounds).map(|part| parts.push(part)),
            _ => Some(()),
        })?;
        let is_valid = !parts.is_empty() && self.name.len() <= bounds.domain_bytes_max;
        is_valid.then(|| self.descriptors = Some(parts))
    }

    fn read_descriptor(
        &mut self,
        message: &'a [u8],
        bounds: &RequestBounds,
    ) -> Option<(usize, Option<u64>)> {
        let (before, mut own_hits) = (self.entries.len(), None);
        for_each_field(message, |number, field| match number {
            1 if self.entries.len() - before >= bounds.entries_max => None,
            1 => self.add_entry(field.bytes()?, bounds),
            2 => hits(field.varint()?).map(|hits| own_hits = Some(hits)),
            _ => Some(()),
        })?;
        Some((self.entries.len() - before, own_hits))
    }

    fn add_entry(&mut self, message: &'a [u8], bounds: &RequestBounds) -> Option<()> {
        let (key, value) = string_pair(message)?;
        let fits = key.len() <= bounds.key_bytes_max && value.len() <= bounds.value_bytes_max;
        fits.then(|| self.entries.push(Entry { key, value }))
    }
}

fn hits(hits: u64) -> Option<u64> {
    (hits <= HITS_MAX).then_some(hits)
}

fn timeout(message: &[u8]) -> Option<Duration> {
    let mut wire = prost_types::Duration::default();
    for_each_field(message, |number, field| match number {
        1 => field.varint().map(|seconds| wire.seconds = seconds as i64),
        2 => field.varint().map(|nanos| wire.nanos = nanos as i32),
        _ => Some(()),
    })?;
    duration(&wire).ok()
}

/// Encodes the `CheckStreamResponse` that holds a check's [`response`](super::response).
pub fn encode_stream_response(id: u64, decision: &Decision<'_>, message: &mut Encoder<'_>) {
    message.varint(1, id);
    message.message(2, |result| result.message(1, |check| encode_response(decision, check)));
}

fn encode_response(decision: &Decision<'_>, response: &mut Encoder<'_>) {
    response.varint(1, verdict(decision.overall) as u32);
    for status in &decision.statuses {
        response.message(2, |wire| {
            wire.varint(1, verdict(status.code) as u32);
            if let Some(current) = &status.current {
                wire.message(2, |limit| encode_limit(current, status.shadow, limit));
            }
            let (remaining, remaining_64) = split(status.available);
            wire.varint(3, remaining);
            if let Some(current) = &status.current {
                wire.duration(4, current.reset_after);
            }
            wire.varint(5, status.quota_mode);
            wire.varint(6, remaining_64);
        });
    }
    if let Some(wait) = retry_after(decision) {
        response.duration(3, wait);
    }
    response.varint(4, decision.shadowed);
    response.varint(5, exceeds_limit(decision));
}

#[inline]
fn encode_limit(current: &CurrentLimit<'_>, is_shadow: bool, wire: &mut Encoder<'_>) {
    let quota = &current.quota;
    let ((limit, limit_64), (burst, burst_64)) = (split(quota.limit), split(quota.burst()));
    wire.string(1, current.name.map_or("", |name| name));
    wire.varint(2, limit);
    if let Some(length) = quota.length() {
        wire.duration(3, length);
    }
    wire.varint(4, algorithm(quota.algorithm) as u32);
    wire.varint(5, burst);
    wire.varint(6, current.is_hidden || is_shadow || quota.is_concurrent());
    wire.varint(7, limit_64);
    wire.varint(8, burst_64);
}
