//! The secret of a key that another system issued: its text, or only its SHA-256.

use std::fmt;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use tollgate_core::hex;

use super::{Peppers, SecretHash, SecretOrigin};
use crate::minted;

// These precede a digest under a pepper. No text has these bytes, so whoever has a copy of the
// other system's digests cannot present one as a key.
const FOR_STORED_HASH: u8 = 0xff;
const FOR_ID: u8 = 0xfe;

/// What an import knows of a key's secret.
#[derive(Clone, PartialEq, Eq)]
pub enum ExternalSecret {
    /// The key as clients present it.
    Text(String),
    /// The digest of that text.
    Sha256(KeyDigest),
}

/// The SHA-256 of a key's whole text. A weak key can be guessed from it, so it is never stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyDigest([u8; SHA256_OUTPUT_LEN]);

impl ExternalSecret {
    /// Equal for both forms of one key.
    pub fn digest(&self) -> KeyDigest {
        match self {
            Self::Text(text) => KeyDigest::of(text),
            Self::Sha256(digest) => *digest,
        }
    }

    /// The origin that the secret has once it is stored.
    pub const fn origin(&self) -> SecretOrigin {
        match self {
            Self::Text(_) => SecretOrigin::ImportedText,
            Self::Sha256(_) => SecretOrigin::ImportedSha256,
        }
    }

    /// The hash to store, under the current pepper.
    pub fn hash(&self, peppers: &Peppers) -> SecretHash {
        match self {
            Self::Text(text) => peppers.hash(text.as_bytes()),
            Self::Sha256(digest) => peppers.hash(&digest.hashed_bytes()),
        }
    }
}

impl KeyDigest {
    /// The digest of a key.
    pub fn of(text: &str) -> Self {
        let mut bytes = [0; SHA256_OUTPUT_LEN];
        bytes.copy_from_slice(digest(&SHA256, text.as_bytes()).as_ref());
        Self(bytes)
    }

    /// Reads hexadecimal digits, base64 or base64url. PostgreSQL writes `\x` before the digits of a
    /// binary column, and MySQL `0x`.
    pub fn parse(text: &str) -> Option<Self> {
        for prefix in ["", "\\x", "0x"] {
            if let Some(bytes) = text.strip_prefix(prefix).and_then(hex::decode) {
                return Some(Self(bytes));
            }
        }
        let unpadded = text.strip_suffix('=').unwrap_or(text);
        let bytes = STANDARD_NO_PAD.decode(unpadded).or_else(|_| URL_SAFE_NO_PAD.decode(unpadded));
        Some(Self(bytes.ok()?.try_into().ok()?))
    }

    /// The digest in a form that [`Self::parse`] reads.
    pub fn to_base64(&self) -> String {
        STANDARD_NO_PAD.encode(self.0)
    }

    /// The bytes of which a hash is stored for a key that was imported as this digest.
    pub fn hashed_bytes(&self) -> Vec<u8> {
        self.after(FOR_STORED_HASH)
    }

    /// The ID that an import gives the key under each pepper, the current one first.
    ///
    /// A digest cannot be compared with the stored hash of a text. Both forms get the same ID, so an
    /// import still finds a key that it already has in the other form.
    pub fn key_ids(&self, peppers: &Peppers) -> Vec<String> {
        let bytes = self.after(FOR_ID);
        peppers.hashes(&bytes).map(|hash| minted::id_from(*hash.digest())).collect()
    }

    fn after(&self, purpose: u8) -> Vec<u8> {
        let mut bytes = vec![purpose];
        bytes.extend_from_slice(&self.0);
        bytes
    }
}

impl fmt::Debug for KeyDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyDigest(redacted)")
    }
}

impl fmt::Debug for ExternalSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}(redacted)", self.origin())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// FIPS 180-2, appendix B.1.
    const ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    #[test]
    fn every_spelling_gives_the_same_digest() {
        let expected = KeyDigest::of("abc");
        for text in [
            ABC,
            &ABC.to_uppercase(),
            &format!("\\x{ABC}"),
            &format!("0x{ABC}"),
            "ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=",
            "ungWv48Bz-pBQUDeXa4iI7ADYaOWF3qctBD_YfIAFa0",
            &expected.to_base64(),
        ] {
            assert_eq!(KeyDigest::parse(text), Some(expected), "{text}");
        }
    }

    #[test]
    fn other_hashes_are_refused() {
        for text in ["", &ABC[..32], &ABC[..40], &ABC[1..], &ABC.repeat(2), "$2b$12$abcdefgh"] {
            assert_eq!(KeyDigest::parse(text), None, "{text}");
        }
    }
}
