//! A counter's latest top-ups, so that each ID counts once and an operator can list them.
//!
//! Every charge shares the list and needs its size, so it is stored as varints.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use siphasher::sip::SipHasher13;

use super::history::{read, write};
use crate::time::{NANOS_PER_SECOND, Wall};

// The flags below the length of a packed name.
const HAS_ID: u64 = 1;
/// Each letter of the name has six bits.
const IS_PACKED: u64 = 2;
const IN_SECONDS: u64 = 4;
const FLAG_BITS: u32 = 3;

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

    /// Whether a new top-up has the ID of this stored one.
    pub fn has_id_of(&self, new: &Self) -> bool {
        self.id == new.id || self.expires.is_some() && self.id == id_of(&new.name)
    }

    /// The form in which a counter with books stores a top-up at `now`. No earlier version reads one
    /// that expires, so its hash can follow from its name, and its time can be short.
    pub(super) fn stored(&self, now: Wall) -> Self {
        let name = &self.name[..self.name.floor_char_boundary(Self::NAME_BYTES_MAX)];
        let (id, at) = match self.expires {
            Some(_) if !name.is_empty() => {
                let at = Wall::from_nanos(now.as_nanos() - now.as_nanos() % NANOS_PER_SECOND);
                (id_of(&self.name), at)
            }
            _ => (self.id, now),
        };
        Self { id, name: name.into(), at, ..*self }
    }
}

impl Grants {
    /// The shared list; `None` if it is empty. Numbers are the difference to the previous ones.
    pub fn new(all: &[Grant]) -> Option<Arc<Self>> {
        let (mut bytes, mut last) = (Vec::new(), Numbers::default());
        for grant in all {
            let (own, name) = (Numbers::of(grant), &*grant.name);
            let padding = "A".repeat(name.len().next_multiple_of(4) - name.len());
            let packed = URL_SAFE_NO_PAD.decode(format!("{name}{padding}")).ok();
            let since = own.at.wrapping_sub(last.at);
            let in_seconds = since.is_multiple_of(NANOS_PER_SECOND);
            let has_id = name.is_empty() || grant.id != id_of(name);
            let flags = [(HAS_ID, has_id), (IS_PACKED, packed.is_some()), (IN_SECONDS, in_seconds)];
            let flags: u64 = flags.into_iter().filter(|it| it.1).map(|it| it.0).sum();
            write((name.len() as u64) << FLAG_BITS | flags, &mut bytes);
            write(if in_seconds { since / NANOS_PER_SECOND } else { since }, &mut bytes);
            write(zigzag(own.hits.wrapping_sub(last.hits)), &mut bytes);
            write(zigzag(own.expires.wrapping_sub(last.expires)), &mut bytes);
            bytes.extend(grant.id.to_le_bytes().iter().filter(|_| has_id));
            bytes.extend(packed.as_deref().unwrap_or(name.as_bytes()));
            last = own;
        }
        (!all.is_empty()).then(|| Arc::new(Self(bytes.as_slice().into())))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Grant> {
        let (mut bytes, mut last) = (&*self.0, Numbers::default());
        std::iter::from_fn(move || {
            let head = read(&mut bytes)?;
            let (length, has) = ((head >> FLAG_BITS) as usize, |flag| head & flag != 0);
            let unit = if has(IN_SECONDS) { NANOS_PER_SECOND } else { 1 };
            last.at = last.at.wrapping_add(read(&mut bytes)?.wrapping_mul(unit));
            last.hits = last.hits.wrapping_add(unzigzag(read(&mut bytes)?));
            last.expires = last.expires.wrapping_add(unzigzag(read(&mut bytes)?));
            let id = bytes.split_off(..if has(HAS_ID) { size_of::<u64>() } else { 0 })?;
            let name: Box<str> = match has(IS_PACKED) {
                true => URL_SAFE_NO_PAD
                    .encode(bytes.split_off(..length.div_ceil(4) * 3)?)
                    .get(..length)?
                    .into(),
                false => str::from_utf8(bytes.split_off(..length)?).ok()?.into(),
            };
            let id = id.first_chunk().map_or_else(|| id_of(&name), |id| u64::from_le_bytes(*id));
            let expires = last.expires.cast_unsigned().saturating_mul(NANOS_PER_SECOND);
            let expires = (expires > 0).then(|| Wall::from_nanos(expires));
            Some(Grant { id, name, hits: last.hits, at: Wall::from_nanos(last.at), expires })
        })
    }

    pub(super) const fn bytes(&self) -> usize {
        size_of::<Self>() + self.0.len()
    }
}

/// The numbers of one top-up; `expires` is in seconds.
#[derive(Default)]
struct Numbers {
    at: u64,
    hits: i64,
    expires: i64,
}

impl Numbers {
    fn of(grant: &Grant) -> Self {
        let expires = grant.expires.map_or(0, |at| at.as_nanos() / NANOS_PER_SECOND);
        Self { at: grant.at.as_nanos(), hits: grant.hits, expires: expires.cast_signed() }
    }
}

/// Only operators choose IDs, so this hash needs no secret.
fn id_of(name: &str) -> u64 {
    SipHasher13::new().hash(name.as_bytes())
}

const fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

const fn unzigzag(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -(number & 1).cast_signed()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn packing_changes_nothing(
            all in prop::collection::vec(
                (any::<(u64, i64, u64, u32, bool)>(), "[A-Za-z0-9_-]{0,30}|.{0,9}"),
                1..6,
            ),
        ) {
            let grant = |((id, hits, at, expires, is_new), name): ((_, _, _, u32, bool), String)| {
                let expires = Wall::from_nanos(u64::from(expires) * NANOS_PER_SECOND);
                let expires = (is_new && expires > Wall::default()).then_some(expires);
                let at = Wall::from_nanos(at);
                Grant { id, name: name.into(), hits, at, expires }.stored(at)
            };
            let all: Vec<_> = all.into_iter().map(grant).collect();
            prop_assert_eq!(Vec::from_iter(Grants::new(&all).unwrap().iter()), all);
        }
    }
}
