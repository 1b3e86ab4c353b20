//! An unverified token, as presented.

use std::fmt;
use std::sync::OnceLock;

use aws_lc_rs::digest;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;

use super::JwtError;

/// Bytes of a token. Proxies have bounds of their own, mostly below it.
const TOKEN_BYTES_MAX: usize = 16 * 1024;

/// Longer tokens are verified each time: one of them would evict many others.
const CACHED_BYTES_MAX: usize = 8 * 1024;

/// The SHA-256 of a token's text.
pub(super) type Digest = [u8; digest::SHA256_OUTPUT_LEN];

/// An unverified token in compact form (RFC 7515 §7.1).
///
/// Built once per request and shared by all providers.
pub struct Token<'a> {
    text: &'a [u8],
    /// Where the first and the second segment end.
    ends: [usize; 2],
    digest: Option<Digest>,
    issuer: OnceLock<Result<Box<str>, JwtError>>,
}

impl<'a> Token<'a> {
    /// Checks the length and splits the segments.
    ///
    /// # Errors
    /// [`JwtError::TooLong`], [`JwtError::Encrypted`], or [`JwtError::Malformed`] of what is no
    /// token.
    pub fn new(text: &'a [u8]) -> Result<Self, JwtError> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(JwtError::TooLong);
        }
        // A sixth segment is not looked for.
        let mut dots = memchr::memchr_iter(b'.', text);
        let ends = match [dots.next(), dots.next(), dots.next(), dots.next(), dots.next()] {
            [Some(first), Some(second), None, ..] => [first, second],
            [_, _, _, Some(_), None] => return Err(JwtError::Encrypted),
            _ => return Err(JwtError::Malformed),
        };
        let digest = (text.len() <= CACHED_BYTES_MAX).then(|| sha256(text));
        Ok(Self { text, ends, digest, issuer: OnceLock::new() })
    }

    /// The unverified issuer, used only to select the provider.
    ///
    /// # Errors
    /// If the token names no issuer.
    pub fn issuer(&self) -> Result<&str, JwtError> {
        match self.issuer.get_or_init(|| self.claimed_issuer()) {
            Ok(issuer) => Ok(issuer),
            Err(error) => Err(error.clone()),
        }
    }

    /// Whether the text is a JWT, and not an opaque token that happens to have two dots.
    pub(crate) fn has_json_header(&self) -> bool {
        self.header().is_ok_and(|header| serde_json::from_slice::<crate::Claims>(&header).is_ok())
    }

    /// The cache digest, if the token is cacheable.
    pub(super) fn digest(&self) -> Option<Digest> {
        self.digest
    }

    /// The JSON of its header.
    pub(super) fn header(&self) -> Result<Vec<u8>, JwtError> {
        decode(&self.text[..self.ends[0]])
    }

    /// The decoded payload.
    pub(super) fn payload(&self) -> Result<Vec<u8>, JwtError> {
        decode(&self.text[self.ends[0] + 1..self.ends[1]])
    }

    /// The signing input: the encoded header and payload (RFC 7515 §5.2).
    pub(super) fn message(&self) -> &'a [u8] {
        &self.text[..self.ends[1]]
    }

    pub(super) fn signature(&self) -> Result<Vec<u8>, JwtError> {
        decode(&self.text[self.ends[1] + 1..])
    }

    fn claimed_issuer(&self) -> Result<Box<str>, JwtError> {
        #[derive(Deserialize)]
        struct Claimed {
            iss: Option<Box<str>>,
        }

        let claimed = serde_json::from_slice(&self.payload()?).ok();
        let issuer = claimed.and_then(|Claimed { iss }| iss);
        issuer.filter(|issuer| !issuer.is_empty()).ok_or(JwtError::Issuer)
    }
}

/// Without its text, which is secret.
impl fmt::Debug for Token<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").field("bytes", &self.text.len()).finish_non_exhaustive()
    }
}

/// The engine refuses padding, foreign characters and bits behind the last byte: each segment has
/// one encoding.
fn decode(segment: &[u8]) -> Result<Vec<u8>, JwtError> {
    URL_SAFE_NO_PAD.decode(segment).map_err(|_| JwtError::Encoding)
}

fn sha256(text: &[u8]) -> Digest {
    let mut bytes = Digest::default();
    bytes.copy_from_slice(digest::digest(&digest::SHA256, text).as_ref());
    bytes
}
