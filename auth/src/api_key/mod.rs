//! API key authentication.
//!
//! ```text
//! key        issued here (`minted.rs`): looked up by its ID, then its secret is compared
//!            imported: looked up by the hash of the whole key, or of its SHA-256 (`external.rs`)
//! status     revealed only to a caller with the right secret
//! network    the client's address must be known and allowed, if the key has `allow_from`
//! Identity   the client, its tier, and its quota overrides
//! ```
//!
//! An unknown ID, a wrong secret, and a revoked key with a wrong secret get the same response after
//! the same time: a miss is padded to cover the cost of reading a key.

pub(crate) mod basic;
mod external;
mod key;
mod minute;
mod pepper;
mod rehash;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::time::{Monotonic, Wall};

pub use self::external::{ExternalSecret, KeyDigest};
pub use self::key::{ApiKey, CachedKey, KeySecret, KeyStatus, SECRETS_MAX, SecretOrigin};
pub use self::minute::Minute;
pub use self::pepper::{PEPPER_BYTES_MIN, PEPPERS_MAX, PepperId, Peppers, SecretHash};
pub use self::rehash::Rehash;
use crate::minted::MintedToken;
use crate::reasons;
use crate::{AuthRequest, AuthnResult, CredentialError, Identity, Proof, Unavailable};

/// Bytes of a key's text, at most. Those that are made here are shorter.
pub const TEXT_BYTES_MAX: usize = 1_024;

/// The fixed duration of a refusal; longer than any lookup.
const REFUSAL_TIME: Duration = Duration::from_micros(5);

/// Bounds the clock reads while padding, so a stopped clock cannot block.
const SPINS_MAX: u32 = 1_000;

/// The API key store. Queried for every request with a key, so it serves from memory.
pub trait ApiKeyStore: Send + Sync {
    /// The store's current time.
    fn now(&self) -> Monotonic;

    /// The key of an ID.
    fn find(&self, id: &str) -> Option<Arc<CachedKey>>;

    /// Called when a presented key had to be loaded, since it may be used again.
    fn cache(&self, _id: &str) {}

    /// Called when a key is accepted: once a minute while it is cached, and otherwise each time.
    fn note_use(&self, id: &str, minute: Minute);

    /// Called at most once a minute when an accepted key should be stored with other hashes.
    fn note_rehash(&self, _id: &str, _rehash: Rehash) {}

    /// Called when a presented key cannot be verified, because its pepper is not configured.
    fn note_missing_pepper(&self, _id: &str, _pepper: PepperId) {}

    /// Finds an imported key by its hash.
    fn find_imported(&self, origin: SecretOrigin, hash: &SecretHash) -> Option<Arc<CachedKey>>;

    /// Whether any key was imported in this form.
    fn has_imported(&self, origin: SecretOrigin) -> bool;

    /// Whether a lookup for the current request needs a record that an agent must fetch first.
    fn lacks_records(&self) -> bool {
        false
    }

    /// Time since the store was last known to be current; `None` if it never was.
    fn age(&self, now: Monotonic) -> Option<Duration>;

    /// Whether the age exceeds the bound; `None` means unbounded.
    fn is_older_than(&self, age_max: Option<Duration>, now: Monotonic) -> bool {
        age_max.is_some_and(|age_max| self.age(now).is_none_or(|age| age > age_max))
    }
}

/// API key configuration.
#[derive(Clone, Debug)]
pub struct ApiKeySettings {
    /// The provider's name.
    pub provider: Arc<str>,
    /// The prefix of the keys that are issued now.
    pub prefix: Arc<str>,
    /// The peppers for hashing secrets.
    pub peppers: Arc<Peppers>,
    /// Maximum staleness of the store; `None` means unbounded.
    pub staleness_max: Option<Duration>,
    /// Whether a revoked key is reported as invalid instead of forbidden.
    pub is_revoked_unknown: bool,
}

/// Authenticates clients by API key.
pub struct ApiKeys {
    settings: ApiKeySettings,
    store: Arc<dyn ApiKeyStore>,
}

/// The result of a key lookup.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyLookup {
    /// The authentication result.
    pub result: AuthnResult,
    /// Neither minted nor imported here; it may be for another provider.
    pub is_foreign: bool,
}

impl ApiKeys {
    /// Creates an authenticator backed by this store.
    pub fn new(settings: ApiKeySettings, store: Arc<dyn ApiKeyStore>) -> Self {
        Self { settings, store }
    }

    /// Authenticates a key that `request` presents.
    pub fn identify(&self, text: &str, request: &AuthRequest<'_>, now: Wall) -> KeyLookup {
        let refused = |reason| AuthnResult::Invalid(CredentialError::Key(reason));
        let own = |result| KeyLookup { result, is_foreign: false };
        if text.len() > TEXT_BYTES_MAX {
            return own(refused(reasons::KEY_TOO_LONG));
        }
        let minted = MintedToken::parse(text);
        if minted.is_none() && !self.has_imported() {
            return KeyLookup { result: refused(reasons::UNKNOWN_KEY), is_foreign: true };
        }
        let started = self.store.now();
        if self.store.is_older_than(self.settings.staleness_max, started) {
            return own(AuthnResult::Unavailable(Unavailable(reasons::STALE_KEYS)));
        }
        let local = minted.and_then(|minted| self.verify_minted(minted, now));
        match local.or_else(|| self.find_imported(text, |secret| secret.is_valid_at(now))) {
            Some((entry, secret)) => {
                // A cached key has a second reference.
                if Arc::strong_count(&entry) == 1 {
                    self.store.cache(&entry.key.id);
                }
                let result = self.admit(&entry, secret, request, now);
                if matches!(result, AuthnResult::Verified(_)) && !request.is_preview() {
                    self.move_to_current_pepper(&entry, secret, text, now);
                }
                own(result)
            }
            None => {
                self.pad_refusal(started);
                KeyLookup { result: refused(reasons::UNKNOWN_KEY), is_foreign: minted.is_none() }
            }
        }
    }

    /// Authenticates Basic credentials. If they hold no key, they may be an imported key as a whole.
    pub(crate) fn identify_basic(
        &self,
        credentials: &str,
        request: &AuthRequest<'_>,
        now: Wall,
    ) -> KeyLookup {
        let identify = |text: &str| self.identify(text, request, now);
        let decoded = basic::key(credentials).map(|key| identify(&key));
        decoded.filter(|it| !it.is_foreign).unwrap_or_else(|| identify(credentials))
    }

    /// The present identity of the key that has proved `part`, whatever its status; `None` for
    /// another credential.
    pub(crate) fn reconfirm(&self, part: &Identity) -> Result<Option<Arc<Identity>>, Unavailable> {
        let (Proof::Key(tag), Some(id)) = (&part.proof, &part.key) else { return Ok(None) };
        let entry = self.store.find(id).ok_or(Unavailable(reasons::STALE_KEYS))?;
        let secret = entry.key.secrets.iter().position(|it| it.hash.tag() == *tag);
        Ok(Some(entry.identity(&self.settings.provider, secret.unwrap_or_default())))
    }

    /// Whether a text is a key that was issued or imported here; true in doubt. The current prefix
    /// needs no lookup, so that a process without records recognizes such keys too.
    pub(crate) fn is_own(&self, text: &str) -> bool {
        if let Some(minted) = MintedToken::parse(text)
            && (*minted.prefix == *self.settings.prefix || self.store.find(minted.id).is_some())
        {
            return true;
        }
        self.is_imported(text).unwrap_or(true)
    }

    /// Whether a text is or was an imported key, which must not go to a token's issuer.
    pub(crate) fn is_imported(&self, text: &str) -> Result<bool, Unavailable> {
        let is_imported =
            text.len() <= TEXT_BYTES_MAX && self.find_imported(text, |_| true).is_some();
        if self.store.lacks_records() {
            Err(Unavailable(reasons::NO_NODE))
        } else {
            Ok(is_imported)
        }
    }

    fn move_to_current_pepper(&self, entry: &CachedKey, secret: usize, text: &str, now: Wall) {
        let peppers = &self.settings.peppers;
        let Some(proven) = entry.key.secrets.get(secret) else { return };
        if !entry.key.needs_rehash(proven, peppers) || !entry.may_rehash(Minute::of(now)) {
            return;
        }
        let hashed = proven.origin.hashed_bytes(text);
        self.store.note_rehash(&entry.key.id, entry.key.rehash(proven, &hashed, peppers));
    }

    /// Spins until [`REFUSAL_TIME`] has elapsed, which is too short to yield.
    fn pad_refusal(&self, started: Monotonic) {
        for _ in 0..SPINS_MAX {
            if self.store.now().since(started) >= REFUSAL_TIME {
                return;
            }
            std::hint::spin_loop();
        }
    }

    /// The key with this ID and the index of the secret, if that is valid for it.
    fn verify_minted(&self, minted: MintedToken<'_>, now: Wall) -> Option<(Arc<CachedKey>, usize)> {
        let key = self.store.find(minted.id);
        let secret = minted.secret.as_bytes();
        let stored = key.as_ref().map_or(&[][..], |entry| &entry.key.secrets).iter().enumerate();
        let stored = stored.filter(|(_, stored)| !stored.is_imported() && stored.is_valid_at(now));
        let mut cached = None;
        let mut matched = None;
        let mut can_verify = false;
        for (index, stored) in stored {
            let pepper = stored.hash.pepper;
            let presented = match cached {
                Some((id, presented)) if id == pepper => presented,
                _ => self.settings.peppers.hash_with(pepper, secret),
            };
            cached = Some((pepper, presented));
            if presented.is_some_and(|presented| presented.ct_eq(&stored.hash)) {
                matched = Some(index);
                break;
            }
            can_verify |= presented.is_some();
        }
        if let Some((pepper, None)) = cached
            && !can_verify
        {
            self.store.note_missing_pepper(minted.id, pepper);
        }
        if cached.is_none() {
            // Hash for unknown IDs too, to equalize timing.
            std::hint::black_box(self.settings.peppers.hash(secret).ct_eq(&SecretHash::NONE));
        }
        key.zip(matched)
    }

    fn has_imported(&self) -> bool {
        SecretOrigin::IMPORTED.into_iter().any(|origin| self.store.has_imported(origin))
    }

    /// Finds the imported key with this text, and the index of that secret if `counts` accepts it.
    fn find_imported(
        &self,
        text: &str,
        counts: impl Fn(&KeySecret) -> bool,
    ) -> Option<(Arc<CachedKey>, usize)> {
        for origin in SecretOrigin::IMPORTED {
            if !self.store.has_imported(origin) {
                continue;
            }
            let bytes = origin.hashed_bytes(text);
            for hash in self.settings.peppers.hashes(&bytes) {
                let Some(entry) = self.store.find_imported(origin, &hash) else { continue };
                let is_match = |stored: &KeySecret| {
                    stored.origin == origin && counts(stored) && stored.hash.ct_eq(&hash)
                };
                if let Some(secret) = entry.key.secrets.iter().position(is_match) {
                    return Some((entry, secret));
                }
            }
        }
        None
    }

    /// Checks status, expiry and networks once the secret is verified, and notes the use.
    fn admit(
        &self,
        entry: &CachedKey,
        secret: usize,
        request: &AuthRequest<'_>,
        now: Wall,
    ) -> AuthnResult {
        let key = &entry.key;
        let refused = match key.status {
            KeyStatus::Revoked if self.settings.is_revoked_unknown => {
                CredentialError::Key(reasons::REVOKED_KEY_UNAUTHENTICATED)
            }
            KeyStatus::Revoked => CredentialError::Suspended(reasons::REVOKED_KEY),
            KeyStatus::Suspended => CredentialError::Suspended(reasons::SUSPENDED_KEY),
            KeyStatus::Active if key.has_expired(now) => CredentialError::Key(reasons::EXPIRED_KEY),
            KeyStatus::Active if !entry.allows_source(request.source) => {
                CredentialError::Suspended(reasons::KEY_NETWORK)
            }
            KeyStatus::Active => {
                let minute = Minute::of(now);
                if !entry.is_noted(minute) && !request.is_preview() {
                    self.store.note_use(&key.id, minute);
                    entry.set_noted(minute);
                }
                return AuthnResult::Verified(entry.identity(&self.settings.provider, secret));
            }
        };
        AuthnResult::Invalid(refused)
    }
}
