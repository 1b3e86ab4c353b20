//! Hashes API key secrets with an HMAC keyed by a configured secret, the pepper.
//!
//! The records alone do not allow offline guessing. Minted secrets have 256 random bits and need no
//! pepper, but imported keys may be short or in a dictionary.

use std::fmt;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;

/// Bytes of a digest.
const DIGEST_BYTES: usize = 32;

/// Maximum number of peppers: the current one and those being retired.
pub const PEPPERS_MAX: usize = 4;

/// Bytes of a pepper, at least: a shorter one could be guessed with the records in hand.
pub const PEPPER_BYTES_MIN: usize = 16;

/// Identifies a pepper without revealing it. Zero means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PepperId(pub u32);

/// The stored hash of a secret.
#[derive(Clone, Copy)]
pub struct SecretHash {
    /// Under which pepper.
    pub pepper: PepperId,
    digest: [u8; DIGEST_BYTES],
}

/// The peppers of a configuration.
#[derive(Clone)]
pub struct Peppers {
    /// The first hashes new secrets; the empty pepper is always last.
    all: Box<[(PepperId, hmac::Key)]>,
}

impl PepperId {
    /// The empty pepper, which every configuration has.
    pub const NONE: Self = Self(0);
}

impl fmt::Display for PepperId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl SecretHash {
    /// A dummy hash, compared when no key exists to equalize timing.
    pub const NONE: Self = Self { pepper: PepperId::NONE, digest: [0; DIGEST_BYTES] };

    /// Rebuilds a hash from [`SecretHash::digest`].
    pub fn new(pepper: PepperId, digest: &[u8]) -> Option<Self> {
        Some(Self { pepper, digest: digest.try_into().ok()? })
    }

    /// The HMAC-SHA-256.
    pub fn digest(&self) -> &[u8; DIGEST_BYTES] {
        &self.digest
    }

    /// Tells the secrets of one key apart.
    pub fn tag(&self) -> u64 {
        u64::from_le_bytes(self.digest.first_chunk().copied().unwrap_or_default())
    }

    /// Constant-time equality.
    pub fn ct_eq(&self, other: &Self) -> bool {
        verify_slices_are_equal(&self.digest, &other.digest).is_ok() && self.pepper == other.pepper
    }
}

impl fmt::Debug for SecretHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sealed(under {:?})", self.pepper)
    }
}

impl Peppers {
    /// Takes the configured peppers, newest first; there may be none.
    pub fn new(peppers: &[Vec<u8>]) -> Self {
        let named = peppers.iter().map(|pepper| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, pepper);
            let name = hmac::sign(&key, b"the name of this pepper");
            let mut id = [0; 4];
            id.copy_from_slice(&name.as_ref()[..4]);
            // Zero is taken.
            (PepperId(u32::from_be_bytes(id).max(1)), key)
        });
        let none = (PepperId::NONE, hmac::Key::new(hmac::HMAC_SHA256, b""));
        Self { all: named.chain([none]).collect() }
    }

    /// Whether the configuration has one.
    pub fn has_any(&self) -> bool {
        self.all.len() > 1
    }

    /// Their IDs, newest first; the last is [`PepperId::NONE`].
    pub fn ids(&self) -> impl Iterator<Item = PepperId> {
        self.all.iter().map(|(id, _)| *id)
    }

    /// The ID of the one that hashes new secrets.
    pub fn current(&self) -> PepperId {
        self.ids().next().unwrap_or(PepperId::NONE)
    }

    /// Hashes with the current pepper.
    pub fn hash(&self, text: &[u8]) -> SecretHash {
        self.all.first().map_or(SecretHash::NONE, |(id, key)| hash(*id, key, text))
    }

    /// Hashes with this pepper; `None` if it is not configured.
    pub fn hash_with(&self, pepper: PepperId, text: &[u8]) -> Option<SecretHash> {
        self.all.iter().find(|(id, _)| *id == pepper).map(|(id, key)| hash(*id, key, text))
    }

    /// Hashes with every pepper.
    pub fn hashes<'a>(&'a self, text: &'a [u8]) -> impl Iterator<Item = SecretHash> + 'a {
        self.all.iter().map(move |(id, key)| hash(*id, key, text))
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

fn hash(pepper: PepperId, key: &hmac::Key, text: &[u8]) -> SecretHash {
    let mut digest = [0; DIGEST_BYTES];
    digest.copy_from_slice(hmac::sign(key, text).as_ref());
    SecretHash { pepper, digest }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_verifies_under_its_original_pepper() {
        let (old, new) = (vec![1; 32], vec![2; 32]);
        let before = Peppers::new(std::slice::from_ref(&old));
        let stored = before.hash(b"secret");
        let both = Peppers::new(&[new.clone(), old]);
        assert!(both.hash_with(stored.pepper, b"secret").unwrap().ct_eq(&stored));
        assert!(!both.hash_with(stored.pepper, b"secreT").unwrap().ct_eq(&stored));
        assert!(!both.hash(b"secret").ct_eq(&stored), "what is new is kept under the new one");
        assert!(both.hashes(b"secret").any(|hashed| hashed.ct_eq(&stored)));
        let after = Peppers::new(&[new]);
        assert!(after.hash_with(stored.pepper, b"secret").is_none());
        assert!(!after.hashes(b"secret").any(|hashed| hashed.ct_eq(&stored)));
    }

    #[test]
    fn unpeppered_hash_survives_adding_pepper() {
        let stored = Peppers::default().hash(b"secret");
        let peppers = Peppers::new(&[vec![1; 32]]);
        assert!(peppers.hash_with(stored.pepper, b"secret").unwrap().ct_eq(&stored));
        assert!(peppers.has_any() && !Peppers::default().has_any());
    }

    #[test]
    fn debug_redacts_pepper_and_digest() {
        // RFC 4231, test case 2.
        let peppers = Peppers::new(&[b"Jefe".to_vec()]);
        let hashed = peppers.hash(b"what do ya want for nothing?");
        assert_eq!(hashed.digest()[..4], [0x5b, 0xdc, 0xc1, 0x46]);
        let debug = format!("{peppers:?} {hashed:?}");
        assert!(!debug.contains("Jefe") && !debug.contains("91"), "{debug}");
    }
}
