//! Parameters for creating and updating an API key, and the result.

use std::collections::BTreeMap;

use ipnet::IpNet;
use tollgate_admin_api::keys::validate_labels;
use tollgate_auth::{ApiKey, KeyStatus, Labels, QuotaOverride};
use tollgate_core::time::Wall;

use super::KeyError;

/// A key with a text that is shown this once.
pub struct IssuedKey {
    /// The key's metadata.
    pub key: ApiKey,
    /// The text that its owner presents.
    pub text: String,
}

// Without the text.
tollgate_core::partial_debug!(IssuedKey { key, .. });

/// An API key to create.
#[derive(Clone, Debug, Default)]
pub struct KeySpec {
    /// Display name; may be empty.
    pub name: Box<str>,
    /// The client that owns the key.
    pub client: Box<str>,
    /// The user, if the key belongs to one.
    pub user: Option<Box<str>>,
    /// Selects the client's quotas.
    pub tier: Option<Box<str>>,
    /// For policies.
    pub roles: Vec<Box<str>>,
    /// Granted scopes.
    pub scopes: Vec<Box<str>>,
    /// Per-key quota overrides.
    pub numbers: Vec<QuotaOverride>,
    /// Notes for operators and expressions.
    pub labels: Labels,
    /// The networks from which it is accepted; empty for all.
    pub allow_from: Vec<IpNet>,
    /// Expiry; `None` for never.
    pub expires: Option<Wall>,
}

/// A partial update; `None` fields are unchanged.
#[derive(Clone, Debug, Default)]
pub struct KeyUpdate {
    /// The new name.
    pub name: Option<Box<str>>,
    /// The new tier; `Some(None)` removes it.
    pub tier: Option<Option<Box<str>>>,
    /// The new roles.
    pub roles: Option<Vec<Box<str>>>,
    /// The new scopes.
    pub scopes: Option<Vec<Box<str>>>,
    /// The new limit overrides.
    pub numbers: Option<Vec<QuotaOverride>>,
    /// The labels to set, or to remove with `None`. Others are unchanged.
    pub labels: BTreeMap<String, Option<String>>,
    /// The new networks; empty for all.
    pub allow_from: Option<Vec<IpNet>>,
    /// The new expiry; `Some(None)` removes it.
    pub expires: Option<Option<Wall>>,
    /// The new status.
    pub status: Option<KeyStatus>,
}

impl KeyUpdate {
    pub(super) fn apply_to(self, id: &str, key: &mut ApiKey) -> Result<(), KeyError> {
        // Revocation is final: other operators may not know its reasons.
        let reactivates = self.status.is_some_and(|status| status != KeyStatus::Revoked);
        if key.status == KeyStatus::Revoked && reactivates {
            return Err(KeyError::Revoked(id.to_owned()));
        }
        fn set<T>(field: &mut T, value: Option<T>) {
            if let Some(value) = value {
                *field = value;
            }
        }
        set(&mut key.name, self.name);
        set(&mut key.tier, self.tier);
        set(&mut key.roles, self.roles);
        set(&mut key.scopes, self.scopes);
        set(&mut key.overrides, self.numbers);
        set(&mut key.expires, self.expires);
        set(&mut key.status, self.status);
        set(&mut key.allow_from, self.allow_from);
        for (name, value) in self.labels {
            match value {
                Some(value) => key.labels.insert(name, value),
                None => key.labels.remove(&name),
            };
        }
        validate_labels(&key.labels).map_err(KeyError::Labels)
    }
}

impl KeySpec {
    /// Builds the key, without secrets.
    pub fn into_key(self, id: &str, now: Wall) -> ApiKey {
        let Self { name, client, user, tier, roles, scopes, numbers, labels, allow_from, expires } =
            self;
        ApiKey {
            id: id.into(),
            name,
            client,
            user,
            tier,
            roles,
            scopes,
            overrides: numbers,
            labels,
            allow_from,
            status: KeyStatus::Active,
            secrets: Vec::new(),
            created: now,
            expires,
        }
    }
}
