//! Maps claims to an identity.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

use crate::claim::{self, ValueError};
use crate::{ClaimedQuota, Claims, Identity, IdentityField, NamePrefix, UnusableClaim};

/// The source of each [`Identity`] field, as paths of claims. The first claim that is present
/// counts.
///
/// If its value is unusable, the field stays empty and [`Identity::unusable`] says why. The next
/// claim is not tried, because it would name somebody else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimMapping {
    /// By default `sub`.
    pub user: Vec<Box<str>>,
    /// By default `email`.
    pub email: Vec<Box<str>>,
    /// By default `azp`, `client_id`.
    pub client: Vec<Box<str>>,
    /// By default `tier`.
    pub tier: Vec<Box<str>>,
    /// By default `roles`.
    pub roles: Vec<Box<str>>,
    /// By default `scope`, `scp`: a list, or a text with spaces between them (RFC 8693 §4.2).
    pub scopes: Vec<Box<str>>,
    /// The claims with the numbers of named limits, by the limit's name.
    pub limits: BTreeMap<Box<str>, Vec<Box<str>>>,
    /// Precedes the user, to tell it from another issuer's.
    pub user_prefix: NamePrefix,
    /// The same for the client.
    pub client_prefix: NamePrefix,
}

impl Default for ClaimMapping {
    fn default() -> Self {
        let paths = |names: &[&str]| names.iter().map(|name| (*name).into()).collect();
        Self {
            user: paths(&["sub"]),
            email: paths(&["email"]),
            client: paths(&["azp", "client_id"]),
            tier: paths(&["tier"]),
            roles: paths(&["roles"]),
            scopes: paths(&["scope", "scp"]),
            limits: BTreeMap::new(),
            user_prefix: NamePrefix::default(),
            client_prefix: NamePrefix::default(),
        }
    }
}

impl ClaimMapping {
    /// Builds the identity from `claims`. `tenant` is the one in the token's `iss`.
    pub(crate) fn identity(
        &self,
        provider: &Arc<str>,
        claims: Arc<Claims>,
        tenant: Option<&str>,
    ) -> Identity {
        let user = |value: &Value| name(value, &self.user_prefix, tenant);
        let client = |value: &Value| name(value, &self.client_prefix, tenant);
        let mut reader = Reader { claims: &claims, unusable: Vec::new() };
        let email = |value: &Value| match key(value)? {
            Some(_) if !is_email_trusted(&claims) => Err(ValueError::Unverified),
            email => Ok(email),
        };
        let roles = |value: &Value| claim::list(value).map(Some);
        Identity {
            proof: crate::Proof::None,
            record: None,
            key: None,
            provider: Arc::clone(provider),
            user: reader.read(IdentityField::User, &self.user, user),
            email: reader.read(IdentityField::Email, &self.email, email),
            client: reader.read(IdentityField::Client, &self.client, client),
            tier: reader.read(IdentityField::Tier, &self.tier, tier),
            roles: reader.read(IdentityField::Roles, &self.roles, roles).unwrap_or_default(),
            scopes: reader.read(IdentityField::Scopes, &self.scopes, scopes).unwrap_or_default(),
            overrides: Vec::new(),
            claimed: self
                .limits
                .iter()
                .filter_map(|(limit, paths)| reader.quota(limit, paths))
                .collect(),
            labels: None,
            is_anonymous: false,
            unusable: reader.unusable,
            claims: Some(claims),
        }
    }
}

/// Reads fields and collects those that are unusable.
struct Reader<'c> {
    claims: &'c Claims,
    unusable: Vec<UnusableClaim>,
}

impl Reader<'_> {
    fn read<T>(
        &mut self,
        field: IdentityField,
        paths: &[Box<str>],
        convert: impl Fn(&Value) -> Result<Option<T>, ValueError>,
    ) -> Option<T> {
        self.find(field, paths, convert)?.map_err(|unusable| self.unusable.push(unusable)).ok()
    }

    fn quota(&self, limit: &str, paths: &[Box<str>]) -> Option<ClaimedQuota> {
        let hits = self.find(IdentityField::Quota, paths, claim::hits)?;
        Some(ClaimedQuota { limit: limit.into(), hits })
    }

    /// The value of the first claim that is present.
    fn find<T>(
        &self,
        field: IdentityField,
        paths: &[Box<str>],
        convert: impl Fn(&Value) -> Result<Option<T>, ValueError>,
    ) -> Option<Result<T, UnusableClaim>> {
        let (path, converted) = paths.iter().find_map(|path| {
            let value = claim::find(self.claims, path).filter(|value| !claim::is_absent(value))?;
            Some((path, convert(value).transpose()?))
        })?;
        Some(converted.map_err(|error| UnusableClaim { field, path: path.clone(), error }))
    }
}

/// An unverified email address is arbitrary user input (OpenID Connect Core §5.7).
fn is_email_trusted(claims: &Claims) -> bool {
    let verified = claims.get("email_verified").filter(|value| !claim::is_absent(value));
    verified.is_none_or(|value| {
        claim::scalar(value).is_some_and(|text| text.eq_ignore_ascii_case("true") || text == "1")
    })
}

fn name(
    value: &Value,
    prefix: &NamePrefix,
    tenant: Option<&str>,
) -> Result<Option<Box<str>>, ValueError> {
    claim::key_text(value)?.map(|text| prefix.apply(&text, tenant)).transpose()
}

fn key(value: &Value) -> Result<Option<Box<str>>, ValueError> {
    Ok(claim::key_text(value)?.map(Box::from))
}

/// Many clients share a tier, so a flag can select one.
fn tier(value: &Value) -> Result<Option<Box<str>>, ValueError> {
    if value.is_boolean() { Ok(claim::scalar(value).map(Box::from)) } else { key(value) }
}

fn scopes(value: &Value) -> Result<Option<Vec<Box<str>>>, ValueError> {
    match value {
        Value::String(text) => Ok(Some(text.split_ascii_whitespace().map(Into::into).collect())),
        list => claim::list(list).map(Some),
    }
}

#[cfg(test)]
#[path = "claim_mapping_tests.rs"]
mod tests;
