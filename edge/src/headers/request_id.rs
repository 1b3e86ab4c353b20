//! Unique, unguessable request and trace IDs.

use std::cell::Cell;
use std::hash::Hasher as _;

use http::{HeaderName, HeaderValue};
use siphasher::sip128::{Hasher128 as _, SipHasher13};
use tollgate_core::time::Wall;

use crate::header_value::value;

pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Maximum length of an incoming request ID.
const ID_BYTES_MAX: usize = 128;

/// A keyed generator, one per core, so that no request waits for system randomness.
#[derive(Debug)]
pub(crate) struct IdGenerator {
    secret: [u8; 16],
    next: Cell<u64>,
}

impl IdGenerator {
    /// `secret` must differ per generator.
    pub(crate) fn new(secret: [u8; 16]) -> Self {
        Self { secret, next: Cell::new(0) }
    }

    /// 128 fresh pseudorandom bits.
    pub(crate) fn random(&self) -> u128 {
        let number = self.next.get();
        self.next.set(number.wrapping_add(1));
        let mut hasher = SipHasher13::new_with_key(&self.secret);
        hasher.write_u64(number);
        hasher.finish128().as_u128()
    }

    /// A request ID: a UUIDv7 (RFC 9562 §5.7), so that IDs sort by time.
    pub(crate) fn request_id(&self, now: Wall) -> HeaderValue {
        let millis = u128::from(now.as_nanos() / 1_000_000) & 0xffff_ffff_ffff;
        let random = self.random();
        let version = 0x7 << 76;
        let variant = 0b10 << 62;
        let below = random & !(0xf << 76) & !(0b11 << 62) & ((1 << 80) - 1);
        let digits = hex(millis << 80 | version | variant | below);
        let mut text = [b'-'; 36];
        text[..8].copy_from_slice(&digits[..8]);
        text[9..13].copy_from_slice(&digits[8..12]);
        text[14..18].copy_from_slice(&digits[12..16]);
        text[19..23].copy_from_slice(&digits[16..20]);
        text[24..].copy_from_slice(&digits[20..]);
        value(text)
    }
}

/// The hexadecimal digits of a number, in lower case.
#[inline]
pub(super) fn hex(number: u128) -> [u8; 32] {
    let mut digits = [0; 32];
    for (eight, shift) in digits.as_chunks_mut().0.iter_mut().zip([96, 64, 32, 0]) {
        *eight = hex_word((number >> shift) as u32);
    }
    digits
}

/// Converts eight digits at once: a processor stalls if it reads as a word what it wrote as bytes.
const fn hex_word(number: u32) -> [u8; 8] {
    const ONES: u64 = 0x0101_0101_0101_0101;
    let halves = ((number as u64) << 16 | number as u64) & 0x0000_ffff_0000_ffff;
    let bytes = (halves << 8 | halves) & 0x00ff_00ff_00ff_00ff;
    let nibbles = (bytes << 4 | bytes) & (0x0f * ONES);
    let letters = (nibbles + 6 * ONES) >> 4 & ONES;
    (nibbles + b'0' as u64 * ONES + letters * (b'a' - b'9' - 1) as u64).to_be_bytes()
}

/// Whether an incoming ID is safe to put in logs and headers unescaped.
pub(crate) fn is_valid_id(value: &HeaderValue) -> bool {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-".contains(byte);
    (1..=ID_BYTES_MAX).contains(&value.len()) && value.as_bytes().iter().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_equals_the_standard_format() {
        let ids = IdGenerator::new([7; 16]);
        for number in (0..1000).map(|_| ids.random()).chain([0, u128::MAX]) {
            assert_eq!(hex(number), format!("{number:032x}").as_bytes());
        }
    }
}
