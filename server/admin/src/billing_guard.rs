//! Keeps a caller with the role `billing` from handing out more than customers' access.
//!
//! A shop's backend is exposed, and it sees the secret of every key that it creates or rotates. So
//! such a key must have no role, scope or user that the file has not granted, and must not pass for
//! another provider's client.

use tollgate_admin_api::role::Role;
use tollgate_auth::{ApiKey, Client, FALLBACK_PREFIXES, KeyStatus};
use tollgate_config::{NamePattern, excerpt};
use tollgate_registry::KeyUpdate;
use tollgate_service::snapshot::Authorization;

use crate::error::{ApiError, ApiResult};

/// Checks the writes of one caller. Only the role `billing` is restricted.
pub(crate) struct BillingGuard<'a> {
    role: Option<Role>,
    authorization: &'a Authorization,
}

impl<'a> BillingGuard<'a> {
    pub(crate) const fn new(role: Option<Role>, authorization: &'a Authorization) -> Self {
        Self { role, authorization }
    }

    /// Checks a key whose secret the caller gets, or that it changes.
    pub(crate) fn check_key(&self, key: &ApiKey) -> ApiResult<()> {
        if self.role != Some(Role::Billing) {
            return Ok(());
        }
        let grants = &self.authorization.billing_grants;
        check_granted("role", &key.roles, &grants.roles)?;
        check_granted("scope", &key.scopes, &grants.scopes)?;
        check_granted("user", key.user.as_slice(), &grants.users)?;
        let record = self.authorization.client(&key.client);
        if self.is_foreign(&key.client) && !self.accepts_keys(&key.client, record.as_deref()) {
            return Err(closed_to_keys(&key.client));
        }
        Ok(())
    }

    /// Checks a change of a key. Any key may be disabled, as when its customer leaves.
    pub(crate) fn check_change(
        &self,
        change: &KeyUpdate,
        before: &ApiKey,
        after: &ApiKey,
    ) -> ApiResult<()> {
        let KeyUpdate { name, tier, roles, scopes, numbers, labels, allow_from, expires, status } =
            change;
        let only_disables = matches!(status, Some(KeyStatus::Suspended | KeyStatus::Revoked))
            && name.is_none()
            && tier.is_none()
            && roles.is_none()
            && scopes.is_none()
            && numbers.is_none()
            && labels.is_empty()
            && allow_from.is_none()
            && expires.is_none();
        if only_disables {
            return Ok(());
        }
        self.check_key(before)?;
        self.check_key(after)
    }

    /// Checks a change of a client's record; `None` stands for no record.
    pub(crate) fn check_client(
        &self,
        name: &str,
        before: Option<&Client>,
        after: Option<&Client>,
    ) -> ApiResult<()> {
        if self.role == Some(Role::Billing)
            && !self.accepts_keys(name, before)
            && self.accepts_keys(name, after)
        {
            return Err(closed_to_keys(name));
        }
        Ok(())
    }

    /// Whether the name has the form of another provider's client, or of a caller without one.
    fn is_foreign(&self, client: &str) -> bool {
        let of_providers = self.authorization.billing_grants.foreign_clients.iter();
        of_providers
            .map(|it| &**it)
            .chain(FALLBACK_PREFIXES)
            .any(|prefix| client.starts_with(prefix))
    }

    /// Whether API keys may name a client that has this record.
    fn accepts_keys(&self, name: &str, record: Option<&Client>) -> bool {
        let renamed = &self.authorization.renames.providers;
        let all = self.authorization.authorizer.providers().iter();
        let mut of_keys = all.filter(|provider| provider.api_keys().is_some());
        of_keys.any(|provider| match record {
            Some(record) => {
                record.providers.iter().any(|it| *renamed.current(it) == *provider.name)
            }
            None => !self.is_foreign(name),
        })
    }
}

fn check_granted(noun: &str, names: &[Box<str>], granted: &[NamePattern]) -> ApiResult<()> {
    let is_granted = |name: &str| granted.iter().any(|pattern| pattern.matches(name));
    let Some(name) = names.iter().find(|name| !is_granted(name)) else { return Ok(()) };
    Err(ApiError::forbidden(format!(
        "the role `billing` cannot create, change or rotate an API key with the {noun} `{}`; add it \
         to `authorization.api_keys.billing_grants.{noun}s`, or use the role `operator`",
        excerpt(name)
    )))
}

fn closed_to_keys(client: &str) -> ApiError {
    ApiError::forbidden(format!(
        "the role `billing` cannot let API keys name client `{}`, which belongs to other providers; \
         let an operator list a provider of API keys in the client's `providers`",
        excerpt(client)
    ))
}
