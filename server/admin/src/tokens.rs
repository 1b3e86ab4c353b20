//! Admin endpoints to list, create and revoke tokens, and `whoami`.

use std::time::Duration;

use serde::{Deserialize, Deserializer};
use tollgate_admin_api::role::{Permission, Role};
#[cfg(test)]
use tollgate_admin_api::tokens::TTL_MAX;
use tollgate_admin_api::view::{Revoked, TokenCreated, TokenRow, Tokens, Whoami};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_registry::access::{
    AccessControl, Actor, Caller, TTL_DEFAULT, TokenChangeError, TokenRecord, TokenSpec,
};
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tollgate_service::decision_api::json::Object;
use tollgate_telemetry::time_format;

use crate::codes;
use crate::error::{ApiError, ApiResult};
use crate::events::{self, log};
use crate::request::Write;

/// The body of `POST /v1/tokens`.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "TokenRequest"))]
#[serde(deny_unknown_fields)]
pub(crate) struct CreateTokenRequest {
    /// The token's name: 1 to 64 letters, digits or characters of `._-@/:`.
    #[cfg_attr(test, schemars(regex(pattern = "^[A-Za-z0-9._@/:-]{1,64}$")))]
    name: String,
    /// The admin role. Omit it or send null for a caller of the decision API.
    #[serde(default)]
    role: Option<Role>,
    /// Permissions in addition to those of the role.
    #[serde(default)]
    permissions: Vec<Permission>,
    /// Time until the token expires. Default: 90 days. Null means never.
    #[serde(default, deserialize_with = "present")]
    #[cfg_attr(test, schemars(range(min = 1, max = TTL_MAX.as_secs())))]
    expires_seconds: Option<Option<u64>>,
}

/// Distinguishes null from absent.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u64>>, D::Error> {
    Option::deserialize(from).map(Some)
}

impl CreateTokenRequest {
    fn into_spec(self) -> TokenSpec {
        let ttl = self.expires_seconds.map(|seconds| seconds.map(Duration::from_secs));
        TokenSpec {
            name: self.name,
            role: self.role,
            permissions: self.permissions.into_iter().collect(),
            ttl: ttl.unwrap_or(Some(TTL_DEFAULT)),
        }
    }
}

/// The caller's identity.
pub(crate) fn whoami(caller: &Caller) -> Whoami {
    Whoami {
        who: caller.actor.to_string(),
        role: caller.role.map(|role| role.name().to_owned()),
        permissions: caller.permissions.iter().map(|one| one.name().to_owned()).collect(),
    }
}

/// All tokens, without their secrets.
pub(crate) fn list(access: &AccessControl) -> Tokens {
    let now = access.now();
    let tokens = access.tokens().iter().map(|record| row(record, now)).collect();
    Tokens { tokens, end_with_node: !access.persists_tokens() }
}

/// Creates the token in `body`, or previews it.
pub(crate) async fn create(
    access: &AccessControl,
    Write { actor, dry_run }: Write<'_>,
    body: &[u8],
) -> ApiResult<TokenCreated> {
    let Object(request): Object<CreateTokenRequest> =
        serde_json::from_slice(body).map_err(|error| {
            ApiError::bad_request(format!(
                "invalid request body: {error}; the body accepts the fields `name`, `role`, \
                 `permissions` and `expires_seconds`"
            ))
        })?;
    let (spec, end_with_node) = (request.into_spec(), !access.persists_tokens());
    if dry_run {
        let record = access.plan_token(&spec)?;
        // The real token will get another ID.
        let created = TokenRow { id: String::new(), ..row(&record, access.now()) };
        return Ok(TokenCreated { made: created, token: None, end_with_node, dry_run });
    }
    let (token, record) = access.create_token(&spec)?;
    audit_token(actor, Action::TokenCreated, &record, NOTHING, &describe(&record));
    // A member's token is valid here already. Without a leader, other members get it later.
    if let Err(error) = access.publish_tokens().await
        && !access.replicates_tokens()
    {
        access.revoke_token(&record.id)?;
        audit_token(actor, Action::TokenRevoked, &record, &describe(&record), NOTHING);
        return Err(error.into());
    }
    let token = Some(token.reveal().to_owned());
    Ok(TokenCreated { made: row(&record, access.now()), token, end_with_node, dry_run })
}

/// Revokes a token, or previews that.
pub(crate) async fn revoke(
    access: &AccessControl,
    Write { actor, dry_run }: Write<'_>,
    id: &str,
) -> ApiResult<Revoked> {
    if dry_run {
        return Ok(Revoked { revoked: row(&access.token(id)?, access.now()), dry_run });
    }
    let record = access.revoke_token(id)?;
    audit_token(actor, Action::TokenRevoked, &record, &describe(&record), NOTHING);
    access.publish_tokens().await.map_err(|error| {
        let risk = match access.replicates_tokens() {
            true => "other members may accept it, and a restart may undo the revocation",
            false => "a restart would undo the revocation",
        };
        let message = format!(
            "admin token `{id}` is revoked on this node, but {risk}; repeat the command until \
             it succeeds or the token is unknown: {error}"
        );
        ApiError::new(codes::NOT_SHARED, message)
    })?;
    Ok(Revoked { revoked: row(&record, access.now()), dry_run })
}

fn audit_token(who: &Actor, action: Action, record: &TokenRecord, before: &str, after: &str) {
    let (target, label) = (&record.id, &record.name);
    audit::write(&AuditEvent { who, action, target, label, before: &before, after: &after });
}

fn row(record: &TokenRecord, now: u64) -> TokenRow {
    TokenRow {
        id: record.id.to_string(),
        name: record.name.to_string(),
        role: record.role.map(|role| role.name().to_owned()),
        permissions: record.permissions.iter().map(|one| one.name().to_owned()).collect(),
        created_at: timestamp(record.created),
        expires_at: record.expires.map(timestamp),
        is_expired: record.is_expired(now),
    }
}

/// A token in an audit event: `role=operator permissions=refund expires=2026-11-24T11:13:05Z`.
fn describe(record: &TokenRecord) -> String {
    let role = record.role.map_or("caller", Role::name);
    let permissions: Vec<_> = record.permissions.iter().map(Permission::name).collect();
    let permissions =
        if permissions.is_empty() { NOTHING.to_owned() } else { permissions.join(",") };
    let expires = record.expires.map_or_else(|| "never".to_owned(), timestamp);
    format!("role={role} permissions={permissions} expires={expires}")
}

fn timestamp(seconds: u64) -> String {
    time_format::rfc3339(Wall::from_nanos(seconds.saturating_mul(NANOS_PER_SECOND)))
}

impl From<TokenChangeError> for ApiError {
    fn from(error: TokenChangeError) -> Self {
        let message = error.to_string();
        match error {
            TokenChangeError::Name | TokenChangeError::Ttl => Self::bad_request(message),
            TokenChangeError::Unknown(_) => Self::new(codes::NO_TOKEN, message),
            TokenChangeError::Full | TokenChangeError::TooManyTombstones => {
                Self::new(codes::TOKENS_FULL, message)
            }
            TokenChangeError::Removed => Self::new(codes::REMOVED, message),
            TokenChangeError::File(_) | TokenChangeError::Random(_) => {
                log!(
                    events::TOKEN_NOT_CHANGED,
                    error = message,
                    "cannot create or revoke an admin token"
                );
                Self::internal(message)
            }
        }
    }
}
