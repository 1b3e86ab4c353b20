//! What is kept of a key's text: an HMAC under a secret of the configuration, the pepper.
//!
//! Whoever has the records alone can check no guess. Secrets that are made here have 256 random bits and
//! could do without; keys that somebody else made may be shorter, or in a dictionary.

use std::fmt;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;

/// Bytes of a digest.
const DIGEST_BYTES: usize = 32;

/// Peppers that there may be: the present one, and those that take leave.
pub const PEPPERS_MAX: usize = 4;

/// Bytes of a pepper, at least: a shorter one could be guessed with the records in hand.
pub const PEPPER_BYTES_MIN: usize = 16;

/// Names a pepper, and tells nothing of it. Zero is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PepperId(pub u32);

/// What is kept of a text.
#[derive(Clone, Copy)]
pub struct Sealed {
    /// Under which pepper.
    pub pepper: PepperId,
    digest: [u8; DIGEST_BYTES],
}

/// The peppers of a configuration.
#[derive(Clone)]
pub struct Peppers {
    /// The first one is for what is made from now on; none is always the last.
    all: Box<[(PepperId, hmac::Key)]>,
}

impl Sealed {
    /// What no text has: to be compared with where there is no key, which takes as long.
    pub const NONE: Self = Self { pepper: PepperId(0), digest: [0; DIGEST_BYTES] };

    /// What [`Sealed::digest`] gave.
    pub fn new(pepper: PepperId, digest: &[u8]) -> Option<Self> {
        Some(Self { pepper, digest: digest.try_into().ok()? })
    }

    /// The HMAC-SHA-256.
    pub fn digest(&self) -> &[u8; DIGEST_BYTES] {
        &self.digest
    }

    /// Whether both are of one text. Takes as long wherever they differ.
    pub fn is(&self, other: &Self) -> bool {
        verify_slices_are_equal(&self.digest, &other.digest).is_ok() && self.pepper == other.pepper
    }
}

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sealed(under {:?})", self.pepper)
    }
}

impl Peppers {
    /// Those of a configuration, the newest first; there may be none.
    pub fn new(peppers: &[Vec<u8>]) -> Self {
        let named = peppers.iter().map(|pepper| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, pepper);
            let name = hmac::sign(&key, b"the name of this pepper");
            let mut id = [0; 4];
            id.copy_from_slice(&name.as_ref()[..4]);
            // Zero is taken.
            (PepperId(u32::from_be_bytes(id).max(1)), key)
        });
        let none = (PepperId(0), hmac::Key::new(hmac::HMAC_SHA256, b""));
        Self { all: named.chain([none]).collect() }
    }

    /// Whether the configuration has one.
    pub fn has_any(&self) -> bool {
        self.all.len() > 1
    }

    /// What is to be kept of a text from now on.
    pub fn seal(&self, text: &[u8]) -> Sealed {
        self.all.first().map_or(Sealed::NONE, |(id, key)| seal(*id, key, text))
    }

    /// What would be kept of a text under this pepper; nothing, if the configuration lacks it.
    pub fn seal_under(&self, pepper: PepperId, text: &[u8]) -> Option<Sealed> {
        self.all.iter().find(|(id, _)| *id == pepper).map(|(id, key)| seal(*id, key, text))
    }

    /// What was kept of a text under any of them.
    pub fn seals<'a>(&'a self, text: &'a [u8]) -> impl Iterator<Item = Sealed> + 'a {
        self.all.iter().map(move |(id, key)| seal(*id, key, text))
    }
}

impl Default for Peppers {
    fn default() -> Self {
        Self::new(&[])
    }
}

impl fmt::Debug for Peppers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.all.iter().map(|(id, _)| id)).finish()
    }
}

fn seal(pepper: PepperId, key: &hmac::Key, text: &[u8]) -> Sealed {
    let mut digest = [0; DIGEST_BYTES];
    digest.copy_from_slice(hmac::sign(key, text).as_ref());
    Sealed { pepper, digest }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_known_under_the_pepper_that_it_was_kept_under() {
        let (old, new) = (vec![1; 32], vec![2; 32]);
        let before = Peppers::new(std::slice::from_ref(&old));
        let kept = before.seal(b"secret");
        let both = Peppers::new(&[new.clone(), old]);
        assert!(both.seal_under(kept.pepper, b"secret").unwrap().is(&kept));
        assert!(!both.seal_under(kept.pepper, b"secreT").unwrap().is(&kept));
        assert!(!both.seal(b"secret").is(&kept), "what is new is kept under the new one");
        assert!(both.seals(b"secret").any(|sealed| sealed.is(&kept)));
        let after = Peppers::new(&[new]);
        assert!(after.seal_under(kept.pepper, b"secret").is_none());
        assert!(!after.seals(b"secret").any(|sealed| sealed.is(&kept)));
    }

    #[test]
    fn what_was_made_without_a_pepper_counts_with_one_too() {
        let kept = Peppers::default().seal(b"secret");
        let peppers = Peppers::new(&[vec![1; 32]]);
        assert!(peppers.seal_under(kept.pepper, b"secret").unwrap().is(&kept));
        assert!(peppers.has_any() && !Peppers::default().has_any());
    }

    #[test]
    fn nothing_shows_a_pepper_or_a_digest() {
        // RFC 4231, test case 2.
        let peppers = Peppers::new(&[b"Jefe".to_vec()]);
        let sealed = peppers.seal(b"what do ya want for nothing?");
        assert_eq!(sealed.digest()[..4], [0x5b, 0xdc, 0xc1, 0x46]);
        let shown = format!("{peppers:?} {sealed:?}");
        assert!(!shown.contains("Jefe") && !shown.contains("91"), "{shown}");
    }
}
