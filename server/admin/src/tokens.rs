//! Admin endpoints to list, create and revoke tokens, and `whoami`.

use std::time::Duration;

use tollgate_admin_api::op;
use tollgate_admin_api::role::{Permission, Role};
use tollgate_admin_api::view::{Revoked, TokenCreated, TokenRow, Tokens, Whoami};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_registry::access::{
    AccessControl, Actor, TTL_DEFAULT, TokenChangeError, TokenRecord, TokenSpec,
};
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tollgate_telemetry::time_format;

use crate::codes;
use crate::error::{ApiError, ApiResult};
use crate::events::{self, log};
use crate::request::{Call, Handle, Write};

/// The caller's identity.
impl Handle<op::Whoami> for &AccessControl {
    async fn handle(self, _: op::Whoami, call: &Call) -> ApiResult<Whoami> {
        Ok(Whoami {
            who: call.caller.actor.to_string(),
            role: call.caller.role.map(|role| role.name().to_owned()),
            permissions: call.caller.permissions.iter().map(|one| one.name().to_owned()).collect(),
        })
    }
}

/// All tokens, without their secrets.
impl Handle<op::ListTokens> for &AccessControl {
    async fn handle(self, _: op::ListTokens, _: &Call) -> ApiResult<Tokens> {
        let now = self.now();
        let tokens = self.tokens().iter().map(|record| row(record, now)).collect();
        Ok(Tokens { tokens, end_with_node: !self.persists_tokens() })
    }
}

/// Creates a token, or previews it.
impl Handle<op::CreateToken> for &AccessControl {
    async fn handle(self, op: op::CreateToken, call: &Call) -> ApiResult<TokenCreated> {
        let Write { actor, dry_run } = call.write(op.dry_run);
        let op::CreateTokenRequest { name, role, permissions, expires_seconds } = op.body;
        let ttl = match expires_seconds {
            Some(seconds) => seconds.map(Duration::from_secs),
            None if role.is_some() => Some(TTL_DEFAULT),
            // A caller's token stands in a proxy's file, and its expiry would stop all traffic.
            None => None,
        };
        let spec = TokenSpec { name, role, permissions: permissions.into_iter().collect(), ttl };
        let end_with_node = !self.persists_tokens();
        if dry_run {
            let record = self.plan_token(&spec)?;
            // The real token will get another ID.
            let created = TokenRow { id: String::new(), ..row(&record, self.now()) };
            return Ok(TokenCreated { made: created, token: None, end_with_node, dry_run });
        }
        let (token, record) = self.create_token(&spec)?;
        audit_token(actor, Action::TokenCreated, &record, NOTHING, &describe(&record));
        // A member's token is valid here already. Without a leader, other members get it later.
        if let Err(error) = self.publish_tokens().await
            && !self.replicates_tokens()
        {
            self.revoke_token(&record.id)?;
            audit_token(actor, Action::TokenRevoked, &record, &describe(&record), NOTHING);
            return Err(error.into());
        }
        let token = Some(token.reveal().to_owned());
        Ok(TokenCreated { made: row(&record, self.now()), token, end_with_node, dry_run })
    }
}

/// Revokes a token, or previews that.
impl Handle<op::RevokeToken> for &AccessControl {
    async fn handle(self, op: op::RevokeToken, call: &Call) -> ApiResult<Revoked> {
        let Write { actor, dry_run } = call.write(op.dry_run);
        let id = &op.id;
        if dry_run {
            return Ok(Revoked { revoked: row(&self.token(id)?, self.now()), dry_run });
        }
        let record = self.revoke_token(id)?;
        audit_token(actor, Action::TokenRevoked, &record, &describe(&record), NOTHING);
        self.publish_tokens().await.map_err(|error| {
            let risk = match self.replicates_tokens() {
                true => "other members may accept it, and a restart may undo the revocation",
                false => "a restart would undo the revocation",
            };
            let message = format!(
                "admin token `{id}` is revoked on this node, but {risk}; repeat the command until \
                 it succeeds or the token is unknown: {error}"
            );
            ApiError::new(codes::NOT_SHARED, message)
        })?;
        Ok(Revoked { revoked: row(&record, self.now()), dry_run })
    }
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
