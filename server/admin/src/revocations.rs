//! Admin endpoints for JWT revocations.

use std::time::Duration;

use tollgate_admin_api::op;
use tollgate_admin_api::view::{RevocationChanged, RevocationRow, Revocations};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_core::time_range::TimeRange;
use tollgate_raft::node::WriteError;
use tollgate_registry::access::Actor;
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tollgate_registry::{KeyError, Registry, RevocationRecord, Subject};
use tollgate_service::decide::Decider;
use tollgate_telemetry::time_format::rfc3339;

use crate::error::{ApiError, ApiResult};
use crate::request::{Call, Handle, Write};
use crate::{codes, known_names, warnings};

/// Bytes of an issuer, a `jti` or a `sub`.
const TEXT_BYTES_MAX: usize = 1_024;

/// September 2001. A smaller number is a duration rather than a Unix time.
const UNIX_SECONDS_MIN: u64 = 1_000_000_000;

/// The length of a revocation's ID.
const ID_DIGITS: usize = 64;

/// Lists and changes revocations. The decider has the configured issuers.
#[derive(Clone, Copy)]
pub(crate) struct RevocationHandler<'a> {
    pub(crate) decider: &'a Decider,
    pub(crate) registry: &'a Registry,
}

/// One page of matching revocations.
impl Handle<op::ListRevocations> for RevocationHandler<'_> {
    async fn handle(self, op: op::ListRevocations, _: &Call) -> ApiResult<Revocations> {
        let after = op.after.as_deref();
        let is_id = |id: &str| id.len() == ID_DIGITS && id.bytes().all(|it| it.is_ascii_hexdigit());
        if let Some(after) = after.filter(|after| !is_id(after)) {
            let message =
                format!("`after` must be {ID_DIGITS} hexadecimal digits, found `{after}`");
            return Err(ApiError::bad_request(message));
        }
        let count = op.limit;
        let (issuer, token, user) = (op.issuer.as_deref(), op.token.as_deref(), op.user.as_deref());
        let is_match = |revoked: &RevocationRecord| {
            let (its_token, its_user) = match &revoked.subject {
                Subject::Token(token) => (Some(token.as_str()), None),
                Subject::User { user, .. } => (None, Some(user.as_str())),
            };
            issuer.is_none_or(|issuer| revoked.issuer == issuer)
                && token.is_none_or(|token| its_token == Some(token))
                && user.is_none_or(|user| its_user == Some(user))
        };
        let mut found = self.registry.revocations(after, count + 1, is_match);
        let is_cut = found.len() > count;
        found.truncate(count);
        let next = found.last().filter(|_| is_cut).map(|last| last.id.clone());
        let warning = issuer
            .and_then(|issuer| warnings::issuer(&self.decider.active(), "revocations", issuer));
        let (revocations, warnings) = (found.iter().map(row).collect(), Vec::from_iter(warning));
        Ok(Revocations { revocations, is_cut, next, warnings })
    }
}

impl Handle<op::Revoke> for RevocationHandler<'_> {
    async fn handle(self, op: op::Revoke, call: &Call) -> ApiResult<RevocationChanged> {
        let Write { actor, dry_run } = call.write(op.dry_run);
        let request = op.body;
        let TimeRange { earliest: now, latest } = self.decider.ledger().time_range();
        let seconds = latest.as_nanos() / NANOS_PER_SECOND;
        // Tokens issued in the current second are revoked too.
        let before = request.issued_before.unwrap_or(seconds.saturating_add(1));
        let issued_before = Wall::from_nanos(before.saturating_mul(NANOS_PER_SECOND));
        if request.issued_before.is_some() && request.user.is_empty() {
            return Err(ApiError::bad_request("`issued_before` requires `user`"));
        }
        let subject = subject(&request.issuer, &request.token, &request.user, issued_before)?;
        if let Some(seconds @ ..UNIX_SECONDS_MIN) = request.issued_before {
            return Err(ApiError::bad_request(format!(
                "`issued_before` is {seconds}, which is decades ago and revokes no current JWT; \
                 expected a Unix time in seconds, not a duration"
            )));
        }
        let active = self.decider.snapshot();
        if active.authorization.issuers.is_empty() {
            known_names::refuse(warnings::sessions(&active))?;
        }
        known_names::require_issuer(&active, "revocations", &request.issuer)?;
        let expires = Duration::from_secs(request.expires_seconds);
        let until = (request.expires_seconds > 0).then(|| latest.plus(expires));
        let warnings = [
            warnings::issuer(&active, "revocations", &request.issuer),
            warnings::sessions(&active),
            request.issued_before.and_then(|seconds| warnings::issued_before(seconds, latest)),
            warnings::lifetime(request.expires_seconds),
            warnings::clocks(
                self.decider,
                "this revocation may reject new tokens too, until you delete it",
            )
            .filter(|_| !request.user.is_empty()),
        ];
        let warnings = warnings.into_iter().flatten().collect();
        let mut revoked = RevocationRecord::new(request.issuer, subject, now, until);
        revoked.scope = self.registry.scope_for(&revoked.issuer);
        if !dry_run {
            let (pending, action) = (revoked.clone(), Action::TokensRevoked);
            let written = self.registry.revoke(revoked, now);
            let unknown = || audit_revocation(audit::write_unknown, actor, action, &pending);
            revoked = audit::track(written, KeyError::may_be_written, unknown).await?;
            audit_revocation(audit::write, actor, action, &revoked);
        }
        Ok(RevocationChanged { revocation: row(&revoked), dry_run, warnings })
    }
}

impl Handle<op::Unrevoke> for RevocationHandler<'_> {
    async fn handle(self, op: op::Unrevoke, call: &Call) -> ApiResult<RevocationChanged> {
        let Write { actor, dry_run } = call.write(op.dry_run);
        let id = &op.id;
        let not_found = || {
            let message = format!(
                "unknown revocation `{id}`; to remove an entry of `authorization.revoked`, edit \
                 the configuration"
            );
            ApiError::new(codes::NO_REVOCATION, message)
        };
        let mut revoked = self.registry.find_revocation(id).ok_or_else(not_found)?;
        if !dry_run {
            let action = Action::TokensRestored;
            let unknown = || audit_revocation(audit::write_unknown, actor, action, &revoked);
            let deleted =
                audit::track(self.registry.unrevoke(id), WriteError::is_in_doubt, unknown);
            revoked = deleted.await?.ok_or_else(not_found)?;
            audit_revocation(audit::write, actor, action, &revoked);
        }
        Ok(RevocationChanged { revocation: row(&revoked), dry_run, warnings: Vec::new() })
    }
}

fn subject(issuer: &str, token: &str, user: &str, issued_before: Wall) -> ApiResult<Subject> {
    if issuer.is_empty() {
        return Err(ApiError::bad_request(
            "`issuer` is required: pass the `iss` claim of the JWTs to revoke",
        ));
    }
    let fields = [("issuer", issuer), ("token", token), ("user", user)];
    if let Some((field, text)) = fields.iter().find(|(_, text)| text.len() > TEXT_BYTES_MAX) {
        let message =
            format!("`{field}` must be at most {TEXT_BYTES_MAX} bytes, found {}", text.len());
        return Err(ApiError::bad_request(message));
    }
    match (token, user) {
        (token, "") if !token.is_empty() => Ok(Subject::Token(token.to_owned())),
        ("", user) if !user.is_empty() => {
            Ok(Subject::User { user: user.to_owned(), issued_before })
        }
        _ => Err(ApiError::bad_request("a revocation requires exactly one of `token` and `user`")),
    }
}

fn audit_revocation(
    write: fn(&AuditEvent<'_>),
    actor: &Actor,
    action: Action,
    revoked: &RevocationRecord,
) {
    let (kind, name, before) = match &revoked.subject {
        Subject::Token(token) => ("JWT", token, NOTHING.to_owned()),
        Subject::User { user, issued_before } => {
            ("user", user, format!("JWTs issued before {}", rfc3339(*issued_before)))
        }
    };
    let label = format!("{kind} from issuer {}", revoked.issuer);
    let (before, after): (&dyn std::fmt::Display, &dyn std::fmt::Display) = match action {
        Action::TokensRestored => (&before, &NOTHING),
        _ => (&NOTHING, &before),
    };
    write(&AuditEvent { who: actor, action, target: name, label: &label, before, after });
}

fn row(revoked: &RevocationRecord) -> RevocationRow {
    let RevocationRecord { id, issuer, subject, created, until, .. } = revoked;
    let (token, user, issued_before) = match subject {
        Subject::Token(token) => (Some(token.clone()), None, None),
        Subject::User { user, issued_before } => {
            (None, Some(user.clone()), Some(rfc3339(*issued_before)))
        }
    };
    RevocationRow {
        id: id.clone(),
        issuer: issuer.clone(),
        token,
        user,
        issued_before,
        created_at: rfc3339(*created),
        ends_at: until.map(rfc3339),
    }
}
