//! An API key, as it is kept.

use std::sync::{Arc, OnceLock};

use tollgate_core::time::Wall;

use super::Sealed;
use crate::Identity;
use crate::identity::Number;

/// Secrets of one key that count at once: the present one, and the one before until its owner has taken
/// over the new one everywhere.
pub const SECRETS_MAX: usize = 2;

/// What somebody was given to name themselves with.
#[derive(Clone, Debug, Default)]
pub struct ApiKey {
    /// Its public name: ten digits of base 62.
    pub id: Box<str>,
    /// What operators call it; may be empty.
    pub name: Box<str>,
    /// The application or customer that it is for. Keys of one client share its limits.
    pub client: Box<str>,
    /// The user, if it belongs to one.
    pub user: Option<Box<str>>,
    /// What decides how much the client may.
    pub tier: Option<Box<str>>,
    /// What it may be asked for by policies.
    pub roles: Vec<Box<str>>,
    /// What it was given for.
    pub scopes: Vec<Box<str>>,
    /// Numbers of limits that are its own.
    pub numbers: Vec<Number>,
    /// Whether it counts.
    pub status: KeyStatus,
    /// The newest first, at most [`SECRETS_MAX`].
    pub secrets: Vec<KeySecret>,
    /// When it was made.
    pub created: Wall,
    /// From then on it does not count; none: never.
    pub expires: Option<Wall>,
}

/// A key that can be found, and who shows it: that is made once for all of its requests.
#[derive(Debug)]
pub struct KnownKey {
    pub(super) key: ApiKey,
    identity: OnceLock<Arc<Identity>>,
}

/// Whether a key counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyStatus {
    /// It does.
    #[default]
    Active,
    /// Not now: it may count again.
    Suspended,
    /// Never again.
    Revoked,
}

/// What is kept of one text of a key.
#[derive(Clone, Copy, Debug)]
pub struct KeySecret {
    /// Of the secret, or of the whole text if it was made elsewhere.
    pub sealed: Sealed,
    /// It was made elsewhere, and is found by what is kept of it.
    pub is_imported: bool,
    /// When it came.
    pub created: Wall,
    /// From then on it does not count; none: as long as the key does.
    pub until: Option<Wall>,
}

impl KeyStatus {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Active, Self::Suspended, Self::Revoked];

    /// Its word, in the API and in logs.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Suspended => "suspended",
            Self::Revoked => "revoked",
        }
    }
}

impl KnownKey {
    /// One whose identity nobody has asked for yet.
    pub fn new(key: ApiKey) -> Self {
        Self { key, identity: OnceLock::new() }
    }

    /// Who shows it to this provider.
    pub(super) fn identity(&self, provider: &Arc<str>) -> Arc<Identity> {
        let first = self.identity.get_or_init(|| Arc::new(self.key.identity(provider)));
        if first.provider == *provider {
            return Arc::clone(first);
        }
        // Two providers take the same keys.
        Arc::new(self.key.identity(provider))
    }
}

impl KeySecret {
    /// Whether it counts at this moment.
    pub fn counts(&self, now: Wall) -> bool {
        self.until.is_none_or(|until| now < until)
    }
}

impl ApiKey {
    /// Whether its time is over.
    pub fn has_expired(&self, now: Wall) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }

    /// Who shows it.
    fn identity(&self, provider: &Arc<str>) -> Identity {
        Identity {
            provider: Arc::clone(provider),
            user: self.user.clone(),
            client: Some(self.client.clone()),
            tier: self.tier.clone(),
            roles: self.roles.clone(),
            scopes: self.scopes.clone(),
            numbers: self.numbers.clone(),
            ..Identity::default()
        }
    }
}
