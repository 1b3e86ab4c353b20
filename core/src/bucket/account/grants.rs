//! A counter's latest top-ups, so that each ID counts once and an operator can list them.
//!
//! Every charge shares the list and needs its size, so it is stored as varints.

use std::sync::Arc;

use super::history::{read, write};
use crate::time::{NANOS_PER_SECOND, Wall};

/// One top-up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    /// The hash of the caller's ID.
    pub id: u64,
    /// The start of that ID; empty if it is not kept.
    pub name: Box<str>,
    /// The change of the balance.
    pub hits: i64,
    /// The time of the top-up; zero if an earlier version stored it.
    pub at: Wall,
    /// When its unspent credits expire, in whole seconds.
    pub expires: Option<Wall>,
}

/// A counter's top-ups, oldest first.
#[derive(Debug, PartialEq, Eq)]
pub struct Grants(Box<[u8]>);

impl Grant {
    /// Bytes of [`Self::name`].
    pub const NAME_BYTES_MAX: usize = 128;
}

impl Grants {
    /// The shared list; `None` if it is empty.
    pub fn new(all: &[Grant]) -> Option<Arc<Self>> {
        let (mut bytes, mut last) = (Vec::new(), 0);
        for Grant { id, name, hits, at, expires } in all {
            bytes.extend(id.to_le_bytes());
            let since = at.as_nanos().wrapping_sub(std::mem::replace(&mut last, at.as_nanos()));
            let expires = expires.map_or(0, |at| at.as_nanos() / NANOS_PER_SECOND);
            for number in [hits.cast_unsigned(), since, expires, name.len() as u64] {
                write(number, &mut bytes);
            }
            bytes.extend(name.as_bytes());
        }
        (!all.is_empty()).then(|| Arc::new(Self(bytes.into())))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Grant> {
        let (mut bytes, mut at) = (&*self.0, 0_u64);
        std::iter::from_fn(move || {
            let id = u64::from_le_bytes(*bytes.split_off(..size_of::<u64>())?.first_chunk()?);
            let hits = read(&mut bytes)?.cast_signed();
            at = at.wrapping_add(read(&mut bytes)?);
            let expires = read(&mut bytes)?.saturating_mul(NANOS_PER_SECOND);
            let length = read(&mut bytes)? as usize;
            let name = str::from_utf8(bytes.split_off(..length)?).ok()?.into();
            let expires = (expires > 0).then(|| Wall::from_nanos(expires));
            Some(Grant { id, name, hits, at: Wall::from_nanos(at), expires })
        })
    }

    pub(super) const fn bytes(&self) -> usize {
        size_of::<Self>() + self.0.len()
    }
}
