//! JWK sets and key selection.

use serde::Deserialize;
use serde_json::Value;

use super::jwk::Jwk;
use super::key::Key;
use super::material::{KeyError, KeyMaterial, KeyType};
use super::pem;
use crate::Algorithm;

/// Keys tried for a token with a missing or shared `kid`; each costs a signature check.
const CANDIDATES_MAX: usize = 8;

/// Where a set comes from, which decides what it may hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOrigin {
    /// The configuration or a file that it names. It may have secrets, and those have to be usable.
    Local,
    /// A remote server. Secrets are skipped, and a set without a usable key is valid: that is how
    /// an issuer withdraws its last key.
    Fetched,
}

/// Size bounds of a key set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeySetBounds {
    /// The document's maximum size.
    pub bytes: usize,
    /// Number of keys, including skipped ones.
    pub keys: usize,
}

impl Default for KeySetBounds {
    fn default() -> Self {
        Self { bytes: 256 * 1024, keys: 100 }
    }
}

/// Why a set is refused as a whole. Messages contain no key bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the texts say it")]
pub enum KeySetError {
    #[error("the key set must be at most {max} bytes, found {bytes}")]
    TooLarge { bytes: usize, max: usize },
    #[error("the key set must have at most {max} keys, found {keys}")]
    TooMany { keys: usize, max: usize },
    #[error(
        "invalid JWKS at line {line}, column {column}: expected a JSON object with a `keys` array"
    )]
    Json { line: usize, column: usize },
    #[error("cannot use key {position}{} of the key set: {reason}", kid_suffix(kid.as_deref()))]
    Unusable { position: usize, kid: Option<Box<str>>, reason: KeyError },
    #[error("two different secrets in the JWKS have the key ID {kid:?}")]
    Duplicate { kid: Box<str> },
    #[error("the JWKS mixes secrets and public keys; use a separate provider for each kind")]
    Mixed,
    #[error("the key set has no usable key ({skipped} ignored){}", reason_suffix(first.as_ref()))]
    Empty { skipped: usize, first: Option<SkippedKey> },
    #[error(
        "expected a shared secret, found the contents of a key file; load public keys with \
         `keys.file`"
    )]
    NoSecret,
}

/// An unusable key that was skipped.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SkippedKey {
    /// The key's `kid`, if valid.
    pub kid: Option<Box<str>>,
    /// Why the key is unusable.
    pub reason: KeyError,
}

/// A set of verification keys. Several may share a `kid`, as during rotation (RFC 7517
/// §4.5 only recommends uniqueness).
#[derive(Debug, Default)]
pub struct KeySet {
    keys: Vec<Key>,
    skipped: Vec<SkippedKey>,
}

impl KeySet {
    /// Reads a JWK Set (RFC 7517 §5) within the usual bounds.
    pub fn parse(json: &[u8], origin: KeyOrigin) -> Result<Self, KeySetError> {
        Self::parse_within(json, origin, KeySetBounds::default())
    }

    /// Reads a JWK Set within bounds of your own.
    pub fn parse_within(
        json: &[u8],
        origin: KeyOrigin,
        bounds: KeySetBounds,
    ) -> Result<Self, KeySetError> {
        #[derive(Deserialize)]
        struct Members {
            keys: Vec<Value>,
        }

        check_size(json, bounds.bytes)?;
        // RFC 8259 §8.1 lets a parser ignore a byte order mark, which tools on Windows write.
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let Members { keys: members } = serde_json::from_slice(json)
            .map_err(|error| KeySetError::Json { line: error.line(), column: error.column() })?;
        if members.len() > bounds.keys {
            return Err(KeySetError::TooMany { keys: members.len(), max: bounds.keys });
        }
        let (mut keys, mut skipped) = (Vec::new(), Vec::new());
        for (index, member) in members.iter().enumerate() {
            let jwk = Jwk::new(member);
            match jwk.as_ref().map_err(|reason| *reason).and_then(|jwk| jwk.key(origin)) {
                Ok(key) => keys.push(key),
                Err(reason) => {
                    let is_secret = jwk.as_ref().is_ok_and(Jwk::is_secret);
                    let kid = jwk.ok().and_then(|jwk| jwk.kid().ok()?).map(Box::from);
                    if origin == KeyOrigin::Local && (is_secret || members.len() == 1) {
                        return Err(KeySetError::Unusable { position: index + 1, kid, reason });
                    }
                    skipped.push(SkippedKey { kid, reason });
                }
            }
        }
        if origin == KeyOrigin::Fetched && keys.is_empty() {
            return Ok(Self { keys, skipped });
        }
        Self::new(keys, skipped)
    }

    /// Reads public keys and certificates from a local PEM file. They are without names, so each is
    /// tried for a token: there are eight at most.
    pub fn from_pem(text: &[u8]) -> Result<Self, KeySetError> {
        check_size(text, KeySetBounds::default().bytes)?;
        let mut keys = Vec::new();
        for (index, key) in pem::keys(text).enumerate() {
            if index == CANDIDATES_MAX {
                return Err(KeySetError::TooMany { keys: index + 1, max: CANDIDATES_MAX });
            }
            keys.push(key.map_err(|reason| KeySetError::Unusable {
                position: index + 1,
                kid: None,
                reason,
            })?);
        }
        Self::new(keys, Vec::new())
    }

    /// Takes the content of a file as a secret for HMAC. One line end after it is not part of it.
    ///
    /// A public key in its place is refused: everybody knows it, and could sign with it.
    pub fn from_secret(content: &[u8]) -> Result<Self, KeySetError> {
        check_size(content, KeySetBounds::default().bytes)?;
        let secret = content.strip_suffix(b"\n").unwrap_or(content);
        let secret = secret.strip_suffix(b"\r").unwrap_or(secret);
        if secret.windows(10).any(|part| part == b"-----BEGIN") || secret.starts_with(b"{") {
            return Err(KeySetError::NoSecret);
        }
        let key = Key::new(None, None, &KeyMaterial::Secret(secret.to_vec()))
            .map_err(|reason| KeySetError::Unusable { position: 1, kid: None, reason })?;
        Self::new(vec![key], Vec::new())
    }

    /// The keys that may have made a signature of `algorithm`: those of that name; if there is
    /// none, those without a name; all if the token names none. Eight at most.
    pub fn find<'a>(&'a self, kid: Option<&'a str>, algorithm: Algorithm) -> Candidates<'a> {
        let filter = match kid {
            None => KidFilter::Any,
            Some(kid) if self.has_kid(kid) => KidFilter::Named(kid),
            Some(_) => KidFilter::Nameless,
        };
        Candidates { keys: self.keys.iter(), filter, algorithm, left: CANDIDATES_MAX }
    }

    /// Whether a key has this name, of whatever algorithm.
    pub fn has_kid(&self, kid: &str) -> bool {
        self.keys.iter().any(|key| key.kid() == Some(kid))
    }

    /// Why the key that a token names was skipped, if it was.
    pub(crate) fn skip_reason(&self, kid: Option<&str>) -> Option<KeyError> {
        let may_be_any = kid.is_none() && self.keys.is_empty();
        let skipped = self.skipped.iter().find(|key| may_be_any || key.kid.as_deref() == kid)?;
        Some(skipped.reason)
    }

    /// Whether the set has this key under any name; its signatures are valid while it does.
    #[cfg(test)]
    pub(super) fn has_thumbprint(&self, thumbprint: &super::key::Thumbprint) -> bool {
        self.keys.iter().any(|key| key.thumbprint() == thumbprint)
    }

    /// All keys.
    pub fn keys(&self) -> &[Key] {
        &self.keys
    }

    /// The skipped keys.
    pub fn skipped(&self) -> &[SkippedKey] {
        &self.skipped
    }

    fn new(keys: Vec<Key>, skipped: Vec<SkippedKey>) -> Result<Self, KeySetError> {
        if keys.is_empty() {
            let (skipped, first) = (skipped.len(), skipped.into_iter().next());
            return Err(KeySetError::Empty { skipped, first });
        }
        let secrets = keys.iter().filter(|key| key.family() == KeyType::Oct).count();
        if secrets > 0 && secrets < keys.len() {
            return Err(KeySetError::Mixed);
        }
        let mut each = keys.iter().enumerate().filter(|_| secrets > 0);
        if let Some(kid) = each.find_map(|(index, key)| duplicate_kid(key, &keys[..index])) {
            return Err(KeySetError::Duplicate { kid: kid.into() });
        }
        Ok(Self { keys, skipped })
    }
}

/// The key's `kid`, if a different key shares it. The same key listed once per algorithm does not
/// count.
fn duplicate_kid<'a>(key: &'a Key, others: &[Key]) -> Option<&'a str> {
    let is_other = |other: &Key| other.kid() == key.kid() && other.thumbprint() != key.thumbprint();
    key.kid().filter(|_| others.iter().any(is_other))
}

/// The keys to try for one token, one after the other.
#[derive(Clone, Debug)]
pub struct Candidates<'a> {
    keys: std::slice::Iter<'a, Key>,
    filter: KidFilter<'a>,
    algorithm: Algorithm,
    left: usize,
}

#[derive(Clone, Copy, Debug)]
enum KidFilter<'a> {
    Any,
    Named(&'a str),
    Nameless,
}

impl Candidates<'_> {
    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.clone().next().is_none()
    }
}

impl<'a> Iterator for Candidates<'a> {
    type Item = &'a Key;

    fn next(&mut self) -> Option<&'a Key> {
        self.left = self.left.checked_sub(1)?;
        let (filter, algorithm) = (self.filter, self.algorithm);
        self.keys.find(|key| {
            let is_match = match filter {
                KidFilter::Any => true,
                KidFilter::Named(kid) => key.kid() == Some(kid),
                KidFilter::Nameless => key.kid().is_none(),
            };
            is_match && key.supports(algorithm)
        })
    }
}

fn check_size(text: &[u8], max: usize) -> Result<(), KeySetError> {
    if text.len() > max { Err(KeySetError::TooLarge { bytes: text.len(), max }) } else { Ok(()) }
}

pub(super) fn reason_suffix(first: Option<&SkippedKey>) -> String {
    let text = |SkippedKey { kid, reason }: &SkippedKey| {
        format!("; first ignored key{}: {reason}", kid_suffix(kid.as_deref()))
    };
    first.map(text).unwrap_or_default()
}

fn kid_suffix(kid: Option<&str>) -> String {
    kid.map(|kid| format!(" ({kid:?})")).unwrap_or_default()
}
