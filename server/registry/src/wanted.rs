//! What a key is to be, and what of it is to be another.

use tollgate_auth::{ApiKey, KeyStatus, Number};
use tollgate_core::time::Wall;

use super::KeyError;

/// A key to be made.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// What operators call it; may be empty.
    pub name: Box<str>,
    /// Whose it is.
    pub client: Box<str>,
    /// The user, if it belongs to one.
    pub user: Option<Box<str>>,
    /// What decides how much the client may.
    pub tier: Option<Box<str>>,
    /// For policies.
    pub roles: Vec<Box<str>>,
    /// What it is given for.
    pub scopes: Vec<Box<str>>,
    /// Numbers of its own.
    pub numbers: Vec<Number>,
    /// When it ends; none: never.
    pub expires: Option<Wall>,
}

/// What is to be another; what is absent stays.
#[derive(Clone, Debug, Default)]
pub struct Change {
    /// The new name.
    pub name: Option<Box<str>>,
    /// The new tier; `Some(None)` removes it.
    pub tier: Option<Option<Box<str>>>,
    /// The new roles.
    pub roles: Option<Vec<Box<str>>>,
    /// The new scopes.
    pub scopes: Option<Vec<Box<str>>>,
    /// The new limit overrides.
    pub numbers: Option<Vec<Number>>,
    /// The new expiry; `Some(None)` removes it.
    pub expires: Option<Option<Wall>>,
    /// The new status.
    pub status: Option<KeyStatus>,
}

impl Change {
    pub(super) fn apply_to(self, id: &str, key: &mut ApiKey) -> Result<(), KeyError> {
        // Whoever took it back may have good reasons that others do not know.
        let is_back = self.status.is_some_and(|status| status != KeyStatus::Revoked);
        if key.status == KeyStatus::Revoked && is_back {
            return Err(KeyError::Revoked(id.to_owned()));
        }
        fn set<T>(place: &mut T, value: Option<T>) {
            if let Some(value) = value {
                *place = value;
            }
        }
        set(&mut key.name, self.name);
        set(&mut key.tier, self.tier);
        set(&mut key.roles, self.roles);
        set(&mut key.scopes, self.scopes);
        set(&mut key.numbers, self.numbers);
        set(&mut key.expires, self.expires);
        set(&mut key.status, self.status);
        Ok(())
    }
}

impl Wanted {
    /// The key that it is to be, without anything to show.
    pub fn key(self, id: &str, now: Wall) -> ApiKey {
        let Self { name, client, user, tier, roles, scopes, numbers, expires } = self;
        ApiKey {
            id: id.into(),
            name,
            client,
            user,
            tier,
            roles,
            scopes,
            numbers,
            status: KeyStatus::Active,
            secrets: Vec::new(),
            created: now,
            expires,
        }
    }
}
