//! A counter's latest top-ups, so that each ID counts once and an operator can list them.
//!
//! Every charge shares the list and needs its size, so it is stored as varints. Only the latest
//! top-ups have names, so a new one copies the bytes of the others without decoding them.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use memchr::memmem;
use siphasher::sip::SipHasher13;

use super::history::{read, write};
use crate::time::{NANOS_PER_SECOND, Wall};

/// The latest top-ups, which also keep their ID as text. Below feature level 16, no others are kept.
pub(super) const NAMED_MAX: usize = 256;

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
pub struct Grants {
    bytes: Box<[u8]>,
    count: usize,
    /// The first top-up that has a name, or else the last one.
    named: Position,
}

/// A place in a packed list, with all that is needed to read on from there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Position {
    index: usize,
    offset: usize,
    previous: Numbers,
}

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
    /// The shared list; `None` if it is empty.
    pub fn new(all: &[Grant]) -> Option<Arc<Self>> {
        let mut packer = Packer::default();
        for grant in all {
            packer.push_grant(grant);
        }
        (!all.is_empty()).then(|| packer.finish())
    }

    /// The list after one more top-up. It keeps `count_max` of them, and the latest [`NAMED_MAX`]
    /// with their names.
    pub(super) fn with(earlier: Option<&Self>, grant: &Grant, count_max: usize) -> Arc<Self> {
        let mut packer = Packer::default();
        if let Some(earlier) = earlier {
            let count = earlier.count;
            let forgotten = usize::from(count >= count_max);
            let from = if forgotten == 0 { earlier.named } else { Position::default() };
            packer.bytes.reserve(earlier.bytes.len() + 2 * Grant::NAME_BYTES_MAX);
            packer.bytes.extend_from_slice(&earlier.bytes[..from.offset]);
            packer.count = from.index;
            packer.last = from.previous;
            for (at, entry) in (from.index..).zip(earlier.entries(from)).skip(forgotten) {
                if at + NAMED_MAX == count {
                    packer.push_grant(&Grant { name: Box::default(), ..entry.unpack() });
                } else {
                    packer.push(&entry);
                }
            }
        }
        packer.push_grant(grant);
        packer.finish()
    }

    /// The stored top-up that has the ID of a new one.
    pub(super) fn find(&self, new: &Grant) -> Option<Grant> {
        let hash_of_name = id_of(&new.name);
        let may_match =
            |entry: &Entry<'_>| entry.id.is_none_or(|id| id == new.id || id == hash_of_name);
        // A top-up without a name has its hash in full.
        let unnamed = &self.bytes[..self.named.offset];
        let has_hash = |id: u64| memmem::find(unnamed, &id.to_le_bytes()).is_some();
        let is_old = has_hash(new.id) || has_hash(hash_of_name);
        let from = if is_old { Position::default() } else { self.named };
        self.entries(from).filter(may_match).map(|it| it.unpack()).find(|it| it.has_id_of(new))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Grant> {
        self.entries(Position::default()).map(|entry| entry.unpack())
    }

    pub(super) fn last(&self) -> Option<Grant> {
        Some(self.entries(self.named).last()?.unpack())
    }

    pub(super) const fn count(&self) -> usize {
        self.count
    }

    fn entries(&self, from: Position) -> impl Iterator<Item = Entry<'_>> {
        let mut bytes = &self.bytes[from.offset..];
        let mut numbers = from.previous;
        std::iter::from_fn(move || {
            let head = read(&mut bytes)?;
            let length = (head >> FLAG_BITS) as usize;
            let is_packed = head & IS_PACKED != 0;
            let unit = if head & IN_SECONDS != 0 { NANOS_PER_SECOND } else { 1 };
            numbers.at = numbers.at.wrapping_add(read(&mut bytes)?.wrapping_mul(unit));
            numbers.hits = numbers.hits.wrapping_add(unzigzag(read(&mut bytes)?));
            numbers.expires = numbers.expires.wrapping_add(unzigzag(read(&mut bytes)?));
            let id = bytes.split_off(..if head & HAS_ID != 0 { size_of::<u64>() } else { 0 })?;
            let id = id.first_chunk().map(|id| u64::from_le_bytes(*id));
            let name =
                bytes.split_off(..if is_packed { length.div_ceil(4) * 3 } else { length })?;
            Some(Entry { numbers, id, name, length, is_packed })
        })
    }

    /// The accounted size, on which the replicas of all versions must agree.
    pub(super) const fn bytes(&self) -> usize {
        size_of::<Box<[u8]>>() + self.bytes.len()
    }
}

/// A top-up whose name is still packed, so that reading it allocates nothing.
struct Entry<'a> {
    numbers: Numbers,
    /// `None` if it is the hash of the name.
    id: Option<u64>,
    name: &'a [u8],
    /// The bytes of the unpacked name.
    length: usize,
    is_packed: bool,
}

impl Entry<'_> {
    fn unpack(&self) -> Grant {
        let mut name = if self.is_packed {
            URL_SAFE_NO_PAD.encode(self.name)
        } else {
            String::from_utf8_lossy(self.name).into_owned()
        };
        name.truncate(self.length);
        let expires = self.numbers.expires.cast_unsigned().saturating_mul(NANOS_PER_SECOND);
        Grant {
            id: self.id.unwrap_or_else(|| id_of(&name)),
            name: name.into(),
            hits: self.numbers.hits,
            at: Wall::from_nanos(self.numbers.at),
            expires: (expires > 0).then(|| Wall::from_nanos(expires)),
        }
    }
}

/// Writes a list, in which numbers are the difference to the previous ones.
#[derive(Default)]
struct Packer {
    bytes: Vec<u8>,
    count: usize,
    last: Numbers,
    /// See [`Grants::named`]; final once `has_name` is set.
    named: Position,
    has_name: bool,
}

impl Packer {
    fn push_grant(&mut self, grant: &Grant) {
        let name = &*grant.name;
        let padding = "A".repeat(name.len().next_multiple_of(4) - name.len());
        let packed = URL_SAFE_NO_PAD.decode(format!("{name}{padding}")).ok();
        let has_id = name.is_empty() || grant.id != id_of(name);
        self.push(&Entry {
            numbers: Numbers::of(grant),
            id: has_id.then_some(grant.id),
            name: packed.as_deref().unwrap_or(name.as_bytes()),
            length: name.len(),
            is_packed: packed.is_some(),
        });
    }

    fn push(&mut self, entry: &Entry<'_>) {
        if !self.has_name {
            self.named =
                Position { index: self.count, offset: self.bytes.len(), previous: self.last };
            self.has_name = entry.length > 0;
        }
        self.count += 1;
        let own = entry.numbers;
        let mut since = own.at.wrapping_sub(self.last.at);
        let mut head = (entry.length as u64) << FLAG_BITS;
        if entry.id.is_some() {
            head |= HAS_ID;
        }
        if entry.is_packed {
            head |= IS_PACKED;
        }
        if since.is_multiple_of(NANOS_PER_SECOND) {
            head |= IN_SECONDS;
            since /= NANOS_PER_SECOND;
        }
        write(head, &mut self.bytes);
        write(since, &mut self.bytes);
        write(zigzag(own.hits.wrapping_sub(self.last.hits)), &mut self.bytes);
        write(zigzag(own.expires.wrapping_sub(self.last.expires)), &mut self.bytes);
        if let Some(id) = entry.id {
            self.bytes.extend(id.to_le_bytes());
        }
        self.bytes.extend(entry.name);
        self.last = own;
    }

    fn finish(self) -> Arc<Grants> {
        Arc::new(Grants { bytes: self.bytes.into(), count: self.count, named: self.named })
    }
}

/// The numbers of one top-up; `expires` is in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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

    #[test]
    fn adding_equals_packing_anew() {
        let count_max = NAMED_MAX + 40;
        let mut expected = Vec::<Grant>::new();
        let mut list = None;
        for number in 0..400_u64 {
            let name = if number % 7 == 0 { String::new() } else { format!("payment-{number}") };
            let at = Wall::from_nanos(number * 1_000_003);
            let grant = Grant {
                id: id_of(&number.to_string()),
                name: name.into(),
                hits: 5,
                at,
                expires: None,
            };
            assert!(list.as_deref().and_then(|it: &Grants| it.find(&grant)).is_none());
            let added = Grants::with(list.as_deref(), &grant, count_max);
            if let Some(at) = expected.len().checked_sub(NAMED_MAX) {
                expected[at].name = Box::default();
            }
            if expected.len() == count_max {
                expected.remove(0);
            }
            expected.push(grant);
            assert_eq!(Some(&added), Grants::new(&expected).as_ref());
            assert_eq!(added.last().as_ref(), expected.last());
            for known in [&expected[0], &expected[expected.len() / 2]] {
                assert_eq!(added.find(known).as_ref(), Some(known));
            }
            list = Some(added);
        }
    }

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
