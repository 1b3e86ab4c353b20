//! A token's text: `tollgate_ID_SECRETCHECK`, like all credentials issued here ([`minted`]).
//!
//! Only the secret's SHA-256 is stored: 256 random bits need no slow hash.

use std::fmt;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest;
use tollgate_auth::minted::{self, MintedToken, REST_BYTES};
use tollgate_core::hex;

const PREFIX: &str = "tollgate";

/// Bytes of a token's text.
pub(super) const TOKEN_BYTES: usize = PREFIX.len() + 1 + REST_BYTES;

/// A plaintext token.
///
/// The token's text is secret: only `Token::reveal` returns it.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    text: String,
    id: String,
}

/// The SHA-256 of a secret, which compares in constant time.
#[derive(Clone, Copy)]
pub(super) struct Digest([u8; digest::SHA256_OUTPUT_LEN]);

impl Token {
    /// Generates a random token.
    ///
    /// # Errors
    /// If the system RNG fails.
    pub(super) fn generate() -> Result<Self, getrandom::Error> {
        let id = minted::new_id()?;
        Ok(Self { text: minted::mint_with_id(PREFIX, &id)?, id })
    }

    /// Parses a token.
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok().filter(|text| text.len() == TOKEN_BYTES)?;
        let MintedToken { prefix, id, .. } = MintedToken::parse(text)?;
        (prefix == PREFIX).then(|| Self { text: text.to_owned(), id: id.to_owned() })
    }

    /// The token's public part.
    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// The stored digest of its secret.
    pub(super) fn digest(&self) -> Digest {
        MintedToken::parse(&self.text)
            .map_or(Digest::NONE, |minted| Digest::from_secret(minted.secret.as_bytes()))
    }

    /// The secret text, for the one response that shows it.
    pub fn reveal(&self) -> &str {
        &self.text
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({}, secret redacted)", self.id())
    }
}

impl PartialEq for Digest {
    fn eq(&self, other: &Self) -> bool {
        self.ct_eq(other)
    }
}

impl Eq for Digest {}

impl Digest {
    /// Matches no secret; compared against for unknown tokens, to take the same time.
    pub(super) const NONE: Self = Self([0; digest::SHA256_OUTPUT_LEN]);

    pub(super) fn from_secret(secret: &[u8]) -> Self {
        let mut bytes = [0; digest::SHA256_OUTPUT_LEN];
        bytes.copy_from_slice(digest::digest(&digest::SHA256, secret).as_ref());
        Self(bytes)
    }

    /// Compares in constant time.
    pub(super) fn ct_eq(&self, other: &Self) -> bool {
        verify_slices_are_equal(&self.0, &other.0).is_ok()
    }

    /// The raw digest.
    pub(super) const fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    /// As hexadecimal digits.
    pub(super) fn to_hex(self) -> String {
        hex::encode(&self.0)
    }

    pub(super) fn parse_hex(text: &str) -> Option<Self> {
        hex::decode(text).map(Self)
    }
}

tollgate_core::partial_debug!(Digest, "Digest(hidden)");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_round_trips_and_redacts_secret() {
        let token = Token::generate().unwrap();
        let text = token.reveal().to_owned();
        assert_eq!(text.len(), TOKEN_BYTES);
        assert_eq!(Token::parse(text.as_bytes()).as_ref(), Some(&token));
        let secret = MintedToken::parse(&text).unwrap().secret;
        let digest = token.digest();
        for rendered in [format!("{token:?}"), format!("{digest:?}"), format!("{token:#?}")] {
            assert!(
                !rendered.contains(secret) && !rendered.contains(&digest.to_hex()),
                "{rendered}"
            );
        }
        assert_ne!(Token::generate().unwrap(), token);
    }

    #[test]
    fn foreign_prefix_is_rejected() {
        for prefix in ["tollgatE", "tg", "tollgate_x"] {
            assert_eq!(Token::parse(minted::mint(prefix).unwrap().as_bytes()), None, "{prefix}");
        }
    }

    #[test]
    fn digest_is_distinct_and_round_trips() {
        let [one, other] = [(), ()].map(|()| Token::generate().unwrap().digest());
        assert!(one.ct_eq(&one) && !one.ct_eq(&other) && !one.ct_eq(&Digest::NONE));
        assert!(Digest::parse_hex(&one.to_hex()).unwrap().ct_eq(&one));
        for invalid in ["", "0", &"g".repeat(64), &"0".repeat(63), &"0".repeat(65)] {
            assert!(Digest::parse_hex(invalid).is_none(), "{invalid}");
        }
        // FIPS 180-2, appendix B.1.
        let expected = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(Digest::from_secret(b"abc").to_hex(), expected);
    }
}
