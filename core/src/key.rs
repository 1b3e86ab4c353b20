//! The identity of a bucket: a keyed 128-bit hash.
//!
//! Two requests share a bucket exactly when domain, entry keys, values (or the shared pattern that
//! stands for a value), algorithm, window length and index among several limits are equal. Every
//! part is length-prefixed, so no choice of values lets one client reach another's bucket, and the
//! hash is keyed by a secret that clients never see, so no client can search for collisions. The
//! rule's path and its number are left out on purpose: a reload that adds a more specific rule or
//! changes a number keeps the counts.

use std::hash::Hasher as _;

use siphasher::sip128::{Hasher128 as _, SipHasher13};

use crate::entry::Entry;
use crate::time::LogTime;

/// A bucket's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    high: u64,
    low: u64,
}

impl Key {
    /// A key from its two halves, as they were printed or stored.
    pub const fn from_halves(high: u64, low: u64) -> Self {
        Self { high, low }
    }

    /// The half that chooses a shard or a slot.
    pub const fn high(self) -> u64 {
        self.high
    }

    /// The half that a table inside a shard hashes by.
    pub const fn low(self) -> u64 {
        self.low
    }

    /// The key of the same client's counter for the values beyond its limit's bound.
    #[must_use]
    pub const fn for_other_values(self) -> Self {
        Self { low: 0, ..self }
    }
}

/// Identifies a reservation to the caller that made it: 32 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReservationId {
    high: u64,
    low: u64,
}

impl ReservationId {
    /// An id from its two halves, as they were stored.
    pub const fn from_halves(high: u64, low: u64) -> Self {
        Self { high, low }
    }

    /// The first half.
    pub const fn high(self) -> u64 {
        self.high
    }

    /// The second half.
    pub const fn low(self) -> u64 {
        self.low
    }

    /// Bit mask of the groups that have holds for it (bit 0 is group 1). Meaningless for ids from
    /// [`KeySecret::reservation_id`].
    pub const fn groups(self) -> u8 {
        self.low.to_le_bytes()[0]
    }

    /// The same id with another mask of [groups](Self::groups).
    pub const fn in_groups(self, groups: u8) -> Self {
        Self { low: self.low & !0xff | groups as u64, ..self }
    }
}

impl std::fmt::Display for ReservationId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}{:016x}", self.high, self.low)
    }
}

/// The text is not a valid reservation id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid reservation ID: expected 32 lowercase hexadecimal digits")]
pub struct InvalidIdError;

impl std::str::FromStr for ReservationId {
    type Err = InvalidIdError;

    fn from_str(text: &str) -> Result<Self, InvalidIdError> {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if text.len() != 32 || !text.bytes().all(is_digit) {
            return Err(InvalidIdError);
        }
        let (high, low) = text.split_at(16);
        let half = |digits| u64::from_str_radix(digits, 16).map_err(|_| InvalidIdError);
        Ok(Self { high: half(high)?, low: half(low)? })
    }
}

/// Identifies a request's content: see [`KeySecret::fingerprint`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    high: u64,
    low: u64,
}

impl Fingerprint {
    /// A fingerprint from its two halves, as they were stored.
    pub const fn from_halves(high: u64, low: u64) -> Self {
        Self { high, low }
    }

    /// The first half.
    pub const fn high(self) -> u64 {
        self.high
    }

    /// The second half.
    pub const fn low(self) -> u64 {
        self.low
    }
}

/// The secret that keys are hashed with. Made once, at bootstrap; never sent to clients.
#[derive(Clone, Copy)]
pub struct KeySecret([u8; 16]);

impl KeySecret {
    /// A secret from 16 random bytes.
    pub const fn new(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// The bytes, for a backup.
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0
    }

    /// Starts a key in `domain`.
    pub fn hasher(&self, domain: &str) -> KeyHasher {
        let mut hasher = KeyHasher(SipHasher13::new_with_key(&self.0));
        hasher.text(domain);
        hasher
    }

    /// Starts the key of an inline limit. Cannot collide: no domain is empty, and no other hash
    /// with an empty domain has this prefix.
    pub fn inline_hasher(&self) -> KeyHasher {
        let mut hasher = self.hasher("");
        hasher.text("inline");
        hasher
    }

    /// A short tag of a domain, for accounting only: two domains may share one.
    pub fn domain_tag(&self, domain: &str) -> DomainTag {
        let key = self.hasher(domain).finish(Shape { algorithm: 0, window_nanos: 0, index: 0 });
        DomainTag((key.high >> 32) as u32)
    }

    /// The tag of one limit of a domain. Equal on every node and after every reload.
    pub fn limit_tag(&self, domain: &str, limit: &str) -> DomainTag {
        let mut hasher = self.hasher("");
        hasher.text("limit");
        hasher.text(domain);
        hasher.text(limit);
        let key = hasher.finish(Shape { algorithm: 0, window_nanos: 0, index: 0 });
        DomainTag((key.high >> 32) as u32)
    }
}

impl KeySecret {
    /// The id of the `number`th reservation. It cannot be guessed from other ids.
    pub fn reservation_id(&self, number: u64) -> ReservationId {
        // No bucket has the empty domain.
        let mut hasher = self.hasher("");
        hasher.text("reservation");
        hasher.0.write_u64(number);
        let Key { high, low } = hasher.finish(Shape { algorithm: 0, window_nanos: 0, index: 0 });
        ReservationId { high, low }
    }

    /// The id of the `number`th reservation of the process `node`, held by these groups (bit 0 for
    /// group 1; kept in the last byte). It cannot be guessed from other ids: the rest are 120 bits
    /// of a keyed hash.
    pub fn replicated_reservation_id(&self, node: u64, number: u64, groups: u8) -> ReservationId {
        let mut hasher = self.hasher("");
        hasher.text("replicated reservation");
        hasher.0.write_u64(node);
        hasher.0.write_u64(number);
        let Key { high, low } = hasher.finish(Shape { algorithm: 0, window_nanos: 0, index: 0 });
        ReservationId { high, low }.in_groups(groups)
    }

    /// The hash slot for keys in `domain` with this first entry. Keyed, so that no client can
    /// overload a slot.
    pub fn hash_slot(&self, domain: &str, first: Option<Entry<'_>>) -> HashSlot {
        let mut hasher = self.hasher("");
        hasher.text("slot");
        hasher.text(domain);
        first.into_iter().for_each(|entry| hasher.entry(entry));
        let key = hasher.finish(Shape { algorithm: 0, window_nanos: 0, index: 0 });
        HashSlot((key.high % u64::from(SLOTS)) as u16)
    }

    /// A keyed hash of a request's bytes: equal for equal requests, and no two different ones can
    /// be made to share it.
    pub fn fingerprint(&self, request: &[u8]) -> Fingerprint {
        let mut hasher = self.hasher("");
        hasher.text("fingerprint");
        hasher.0.write(request);
        let Key { high, low } = hasher.finish(Shape { algorithm: 0, window_nanos: 0, index: 0 });
        Fingerprint { high, low }
    }
}

crate::partial_debug!(KeySecret, "KeySecret(..)");

/// The share of the store that a bucket counts against: its limit's, or its domain's if the caller
/// supplied the limit or a cluster member does not support per-limit shares yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DomainTag(pub u32);

/// The part of a limit that belongs to its buckets' identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// A stable number for each algorithm.
    pub algorithm: u8,
    /// The window's length; zero where the algorithm has none.
    pub window_nanos: u64,
    /// Position among several limits of one rule.
    pub index: u8,
}

/// Builds a key from the entries in order, then the shape.
#[derive(Clone, Debug)]
pub struct KeyHasher(SipHasher13);

impl KeyHasher {
    /// Adds one entry.
    pub fn entry(&mut self, entry: Entry<'_>) {
        self.text(entry.key);
        self.text(entry.value);
    }

    /// Ends the key with the limit's shape.
    pub fn finish(mut self, shape: Shape) -> Key {
        self.0.write_u64(shape.window_nanos);
        self.0.write_u16(u16::from_le_bytes([shape.algorithm, shape.index]));
        let hash = self.0.finish128();
        Key { high: hash.h1, low: hash.h2 }
    }

    fn text(&mut self, text: &str) {
        self.0.write_u64(text.len() as u64);
        self.0.write(text.as_bytes());
    }
}

/// Hash slots that keys are spread over; each belongs to one group.
pub const SLOTS: u16 = 4_096;

/// A key's place among the [`SLOTS`]: chosen by the domain and the first entry of its descriptor,
/// so that the limits of one principal land in one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HashSlot(pub u16);

/// Identifies the holds of one reservation. Ordered by expiry first, so that expired holds come
/// first in an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HoldKey {
    /// When the reservation expires.
    pub end: LogTime,
    /// The reservation.
    pub id: ReservationId,
}

impl HoldKey {
    /// The `end` of holds that count until their reservation is settled or swept. An expired
    /// estimate is spent, so it must not be free in between.
    pub const OPEN_END: LogTime = LogTime::from_nanos(u64::MAX);
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: KeySecret = KeySecret::new(*b"0123456789abcdef");
    const SHAPE: Shape = Shape { algorithm: 1, window_nanos: 60, index: 0 };

    fn key(domain: &str, entries: &[(&str, &str)], shape: Shape) -> Key {
        let mut hasher = SECRET.hasher(domain);
        for &(key, value) in entries {
            hasher.entry(Entry { key, value });
        }
        hasher.finish(shape)
    }

    #[test]
    fn field_boundaries_affect_the_key() {
        let all = [
            key("d", &[("a", "b_c")], SHAPE),
            key("d", &[("a_b", "c")], SHAPE),
            key("da", &[("", "b_c")], SHAPE),
            key("d", &[("a", "b"), ("c", "")], SHAPE),
            key("d", &[("a", "b"), ("", "c")], SHAPE),
        ];
        for (i, a) in all.iter().enumerate() {
            for b in &all[i + 1..] {
                assert_ne!(a, b);
            }
        }
    }

    #[test]
    fn shape_and_secret_affect_the_key() {
        let base = key("d", &[("a", "b")], SHAPE);
        assert_ne!(base, key("d", &[("a", "b")], Shape { window_nanos: 61, ..SHAPE }));
        assert_ne!(base, key("d", &[("a", "b")], Shape { algorithm: 2, ..SHAPE }));
        assert_ne!(base, key("d", &[("a", "b")], Shape { index: 1, ..SHAPE }));
        let mut other = KeySecret::new([0; 16]).hasher("d");
        other.entry(Entry { key: "a", value: "b" });
        assert_ne!(base, other.finish(SHAPE));
    }

    #[test]
    fn reservation_id_round_trips_as_text() {
        let (one, two) = (SECRET.reservation_id(1), SECRET.reservation_id(2));
        assert_ne!(one, two);
        assert_ne!(one, KeySecret::new([0; 16]).reservation_id(1));
        let printed = one.to_string();
        assert_eq!((printed.len(), printed.parse()), (32, Ok(one)));
        let invalid = [&printed[1..], &printed.to_uppercase(), "", &format!("+{}", &printed[1..])];
        for text in invalid.into_iter().filter(|text| **text != printed) {
            assert_eq!(text.parse::<ReservationId>(), Err(InvalidIdError), "{text}");
        }
    }

    #[test]
    fn replicated_ids_are_unique_with_groups() {
        let id = |node, number, groups| SECRET.replicated_reservation_id(node, number, groups);
        let one = id(1, 2, 0b101);
        assert_eq!(one.groups(), 0b101);
        assert_eq!(ReservationId::from_halves(one.high(), one.low()), one);
        assert_eq!(one.to_string().parse(), Ok(one));
        assert_eq!(id(1, 2, 1).high(), one.high());
        for other in [id(2, 1, 0b101), id(1, 3, 0b101), id(3, 0, 0b101)] {
            assert_ne!(other.high(), one.high());
        }
    }

    #[test]
    fn hash_slots_are_evenly_distributed() {
        let slot = |domain: &str, value: &str| {
            SECRET.hash_slot(domain, Some(Entry { key: "client", value })).0
        };
        let mut counts = vec![0_u32; usize::from(SLOTS)];
        for number in 0..u32::from(SLOTS) * 16 {
            counts[usize::from(slot("d", &number.to_string()))] += 1;
        }
        assert!(counts.iter().all(|count| (1..48).contains(count)), "{counts:?}");
        assert_ne!(slot("d", "1"), slot("e", "1"));
        assert_ne!(SECRET.hash_slot("d", None), SECRET.hash_slot("e", None));
    }

    #[test]
    fn different_requests_have_different_fingerprints() {
        assert_eq!(SECRET.fingerprint(b"one"), SECRET.fingerprint(b"one"));
        assert_ne!(SECRET.fingerprint(b"one"), SECRET.fingerprint(b"two"));
    }

    #[test]
    fn a_secret_does_not_print_itself() {
        assert_eq!(format!("{SECRET:?}"), "KeySecret(..)");
    }
}
