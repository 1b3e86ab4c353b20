//! HOT PATH: an encoded `RateLimitRequest` to the core's request, without an owned message.

use tollgate_core::descriptor::{Descriptor, Entry, Override, Request};

use super::read::{charge, unit, window};
use crate::RequestBounds;
use crate::protobuf::{for_each_field, set_once, string_pair};

/// Room for the entries of most requests.
const ENTRIES: usize = 8;

/// A valid request that borrows from its encoding.
#[derive(Debug, Default)]
pub struct RequestView<'a> {
    domain: &'a str,
    hits_addend: u32,
    quota_mode: i32,
    /// The entries of all descriptors, one after another.
    entries: Vec<Entry<'a>>,
    descriptors: Vec<DescriptorFields>,
}

/// A descriptor without its entries.
#[derive(Debug, Default)]
struct DescriptorFields {
    entry_count: usize,
    limit_override: Option<Override>,
    hits: Option<u64>,
    is_negative_hits: bool,
}

impl<'a> RequestView<'a> {
    /// Decodes a request. `None` if it is malformed, invalid or unusually encoded: `prost` and
    /// [`entries`](super::entries) then give the verdict.
    pub fn decode(message: &'a [u8], bounds: &RequestBounds) -> Option<Self> {
        let mut view = Self { entries: Vec::with_capacity(ENTRIES), ..Self::default() };
        for_each_field(message, |number, field| {
            match number {
                1 => view.domain = field.string()?,
                2 if view.descriptors.len() >= bounds.descriptors_max => return None,
                2 => view.add_descriptor(field.bytes()?, bounds)?,
                3 => view.hits_addend = field.varint()? as u32,
                4 => view.quota_mode = field.varint()? as i32,
                _ => {}
            }
            Some(())
        })?;
        let has_domain = (1..=bounds.domain_bytes_max).contains(&view.domain.len());
        (has_domain && !view.descriptors.is_empty()).then_some(view)
    }

    /// The request's `quota_mode`, which [`call_mode`](super::call_mode) validates.
    pub const fn quota_mode(&self) -> i32 {
        self.quota_mode
    }

    /// The request's descriptors.
    pub fn descriptors(&self) -> Vec<Descriptor<'_>> {
        let mut rest = &self.entries[..];
        let descriptor = |fields: &DescriptorFields| Descriptor {
            entries: rest.split_off(..fields.entry_count).unwrap_or_default(),
            limit_override: fields.limit_override,
            charge: charge(fields.hits, fields.is_negative_hits, self.hits_addend),
        };
        self.descriptors.iter().map(descriptor).collect()
    }

    /// The request of these descriptors.
    pub const fn request<'d>(&'d self, descriptors: &'d [Descriptor<'d>]) -> Request<'d> {
        Request { domain: self.domain, descriptors, hits_addend: self.hits_addend as u64 }
    }

    fn add_descriptor(&mut self, message: &'a [u8], bounds: &RequestBounds) -> Option<()> {
        let mut fields = DescriptorFields::default();
        for_each_field(message, |number, field| {
            match number {
                1 => {
                    let (key, value) = string_pair(field.bytes()?)?;
                    fields.entry_count += 1;
                    if fields.entry_count > bounds.entries_max
                        || key.len() > bounds.key_bytes_max
                        || value.len() > bounds.value_bytes_max
                    {
                        return None;
                    }
                    self.entries.push(Entry { key, value });
                }
                2 => set_once(&mut fields.limit_override, limit_override(field.bytes()?)?)?,
                3 => set_once(&mut fields.hits, wrapped_number(field.bytes()?)?)?,
                4 => fields.is_negative_hits = field.varint()? != 0,
                _ => {}
            }
            Some(())
        })?;
        self.descriptors.push(fields);
        Some(())
    }
}

fn limit_override(message: &[u8]) -> Option<Override> {
    let (mut requests_per_unit, mut unit_number, mut multiplier) = (0, 0, None);
    for_each_field(message, |number, field| {
        match number {
            1 => requests_per_unit = field.varint()? as u32,
            2 => unit_number = field.varint()? as i32,
            3 => set_once(&mut multiplier, wrapped_number(field.bytes()?)? as u32)?,
            _ => {}
        }
        Some(())
    })?;
    let window = window(unit(unit_number)?, multiplier.unwrap_or(1))?;
    Some(Override::PerUnit { requests_per_unit, window })
}

/// The value of a `UInt32Value` or `UInt64Value`.
fn wrapped_number(message: &[u8]) -> Option<u64> {
    let mut value = 0;
    for_each_field(message, |number, field| {
        if number == 1 {
            value = field.varint()?;
        }
        Some(())
    })?;
    Some(value)
}
