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
        let digits = hex::<32>(millis << 80 | version | variant | below);
        let mut text = [b'-'; 36];
        for (at, part) in [(0, 0..8), (9, 8..12), (14, 12..16), (19, 16..20), (24, 20..32)] {
            let length = part.len();
            text[at..at + length].copy_from_slice(&digits[part]);
        }
        value(text)
    }
}

/// The last hexadecimal digits of a number, in lower case; `COUNT` is even.
pub(super) fn hex<const COUNT: usize>(number: u128) -> [u8; COUNT] {
    let mut digits = [0; COUNT];
    for (pair, byte) in digits.rchunks_exact_mut(2).zip(number.to_le_bytes()) {
        pair.copy_from_slice(
            &[byte >> 4, byte & 0xf].map(|digit| b"0123456789abcdef"[usize::from(digit)]),
        );
    }
    digits
}

/// Whether an incoming ID is safe to put in logs and headers unescaped.
pub(crate) fn is_valid_id(value: &HeaderValue) -> bool {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-".contains(byte);
    (1..=ID_BYTES_MAX).contains(&value.len()) && value.as_bytes().iter().all(is_allowed)
}
