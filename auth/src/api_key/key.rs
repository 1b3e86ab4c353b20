//! The stored form of an API key.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use ipnet::IpNet;
use tollgate_core::error_code::ErrorCode;
use tollgate_core::time::Wall;

use super::{KeyDigest, Minute, SecretHash};
use crate::identity::QuotaOverride;
use crate::minted::MintedToken;
use crate::{Identity, Labels, Proof, network_contains, reasons};

/// Secrets of one key that are valid at once: the current one and, during rotation, the previous
/// one.
pub const SECRETS_MAX: usize = 2;

/// An API key issued to a client.
#[derive(Clone, Debug, Default)]
pub struct ApiKey {
    /// The key's public ID: ten digits of base 62.
    pub id: Box<str>,
    /// A name for operators; may be empty.
    pub name: Box<str>,
    /// The application or customer that it is for. Keys of one client share its limits.
    pub client: Box<str>,
    /// The user that owns the key, if any.
    pub user: Option<Box<str>>,
    /// The tier that selects the client's quotas.
    pub tier: Option<Box<str>>,
    /// Roles that policies can test.
    pub roles: Vec<Box<str>>,
    /// The key's scopes.
    pub scopes: Vec<Box<str>>,
    /// Per-key quota overrides.
    pub overrides: Vec<QuotaOverride>,
    /// Notes for operators and expressions.
    pub labels: Labels,
    /// The networks from which it is accepted; empty for all.
    pub allow_from: Vec<IpNet>,
    /// The key's status.
    pub status: KeyStatus,
    /// The hashes of at most [`SECRETS_MAX`] secrets, the newest first. A secret has several while
    /// it moves to a new pepper.
    pub secrets: Vec<KeySecret>,
    /// The creation time.
    pub created: Wall,
    /// Expiry time; `None` means never.
    pub expires: Option<Wall>,
}

/// A loaded key with its identity, built once and shared by its requests.
#[derive(Debug)]
pub struct CachedKey {
    pub(super) key: ApiKey,
    /// One for each secret.
    identities: [OnceLock<Arc<Identity>>; SECRETS_MAX],
    /// The minute of the last use that the store was told.
    noted: AtomicU32,
    /// The minute in which the store last got a new hash for it.
    rehashed: AtomicU32,
}

tollgate_core::named_enum! {
    /// Whether a key is usable. The names appear in the API and in logs.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub enum KeyStatus {
        /// Usable.
        #[default]
        Active = "active",
        /// Temporarily disabled.
        Suspended = "suspended",
        /// Permanently disabled.
        Revoked = "revoked",
    }
}

/// One stored hash of a key's secret.
#[derive(Clone, Copy, Debug)]
pub struct KeySecret {
    /// The hash of the secret's [bytes](SecretOrigin::hashed_bytes).
    pub hash: SecretHash,
    /// Where the secret comes from.
    pub origin: SecretOrigin,
    /// When the secret was added.
    pub created: Wall,
    /// Expiry time; `None` means as long as the key.
    pub until: Option<Wall>,
}

/// Where a secret comes from, which decides what is hashed and how its key is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretOrigin {
    /// Issued here. The key's text contains its ID.
    Minted,
    /// Imported as the key's text. The key is found by its hash.
    ImportedText,
    /// Imported as the SHA-256 of the key's text. The key is found by its hash.
    ImportedSha256,
}

impl SecretOrigin {
    /// The origins of imported secrets, in the order in which a key is looked up.
    pub const IMPORTED: [Self; 2] = [Self::ImportedText, Self::ImportedSha256];

    /// The bytes of which a hash is stored for a key with this text.
    pub fn hashed_bytes(self, text: &str) -> Cow<'_, [u8]> {
        match self {
            Self::Minted => MintedToken::parse(text).map_or(text, |it| it.secret).as_bytes().into(),
            Self::ImportedText => text.as_bytes().into(),
            Self::ImportedSha256 => KeyDigest::of(text).hashed_bytes().into(),
        }
    }
}

impl CachedKey {
    /// Wraps a key; its identity is built lazily.
    pub fn new(key: ApiKey) -> Self {
        Self {
            key,
            identities: Default::default(),
            noted: AtomicU32::new(0),
            rehashed: AtomicU32::new(0),
        }
    }

    /// Whether the key is accepted from this address.
    pub fn allows_source(&self, source: Option<IpAddr>) -> bool {
        let networks = &self.key.allow_from;
        networks.is_empty()
            || source.is_some_and(|source| networks.iter().any(|it| network_contains(it, source)))
    }

    /// Whether the store knows of a use in this minute.
    pub(super) fn is_noted(&self, minute: Minute) -> bool {
        self.noted.load(Ordering::Relaxed) == minute.0
    }

    pub(super) fn set_noted(&self, minute: Minute) {
        self.noted.store(minute.0, Ordering::Relaxed);
    }

    /// True once a minute, so that a key which cannot move yet costs no further hashes.
    pub(super) fn may_rehash(&self, minute: Minute) -> bool {
        self.rehashed.load(Ordering::Relaxed) != minute.0
            && self.rehashed.swap(minute.0, Ordering::Relaxed) != minute.0
    }

    /// Why the secret with this [tag](SecretHash::tag) is not accepted any more, if it is not.
    pub fn refusal(&self, tag: u64, now: Wall) -> Option<ErrorCode> {
        let is_valid = |secret: &KeySecret| secret.hash.tag() == tag && secret.is_valid_at(now);
        match self.key.status {
            KeyStatus::Revoked => Some(reasons::REVOKED_KEY),
            KeyStatus::Suspended => Some(reasons::SUSPENDED_KEY),
            KeyStatus::Active if self.key.has_expired(now) => Some(reasons::EXPIRED_KEY),
            KeyStatus::Active if self.key.secrets.iter().any(is_valid) => None,
            KeyStatus::Active => Some(reasons::UNKNOWN_KEY),
        }
    }

    /// The key's identity under this provider, as the secret at this index proves it.
    pub(super) fn identity(&self, provider: &Arc<str>, secret: usize) -> Arc<Identity> {
        let build = || Arc::new(self.key.identity(provider, secret));
        match self.identities.get(secret).map(|first| first.get_or_init(build)) {
            Some(first) if first.provider == *provider => Arc::clone(first),
            // Two providers take the same keys.
            _ => build(),
        }
    }
}

impl KeySecret {
    /// Whether another system issued the secret.
    pub fn is_imported(&self) -> bool {
        self.origin != SecretOrigin::Minted
    }

    /// Whether the secret is valid at `now`.
    pub fn is_valid_at(&self, now: Wall) -> bool {
        self.until.is_none_or(|until| now < until)
    }

    /// Whether both are hashes of one secret. Of a key's two secrets, only the previous one ends.
    pub(super) fn is_same_secret(&self, other: &Self) -> bool {
        self.until == other.until
    }
}

impl ApiKey {
    /// Whether the key has expired.
    pub fn has_expired(&self, now: Wall) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }

    /// The hashes of each secret, the newest first.
    pub fn distinct_secrets(&self) -> impl Iterator<Item = &[KeySecret]> {
        self.secrets.chunk_by(KeySecret::is_same_secret)
    }

    /// Builds the key's identity.
    fn identity(&self, provider: &Arc<str>, secret: usize) -> Identity {
        Identity {
            proof: Proof::Key(self.secrets.get(secret).map_or(0, |it| it.hash.tag())),
            provider: Arc::clone(provider),
            user: self.user.clone(),
            client: Some(self.client.clone()),
            key: Some(self.id.clone()),
            tier: self.tier.clone(),
            roles: self.roles.clone(),
            scopes: self.scopes.clone(),
            overrides: self.overrides.clone(),
            labels: (!self.labels.is_empty()).then(|| Arc::new(self.labels.clone())),
            ..Identity::default()
        }
    }
}
