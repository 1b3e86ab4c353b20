//! Tokens of others that were taken back, over the admin API.

use std::time::Duration;

use schemars::JsonSchema;
use serde::Deserialize;
use tollgate_api::view::{RevocationChanged, RevocationRow, Revocations};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_raft::node::NotWritten;
use tollgate_registry::access::Who;
use tollgate_registry::audit::{self, Action, Audit, NOTHING};
use tollgate_registry::{KeyError, Revoked, Subject};
use tollgate_telemetry::instant::rfc3339;

use super::api::{Api, ROWS, Refused};
use super::counters::ROWS_MAX;
use super::keys::read;
use super::query::Query;

/// Bytes of an issuer, a `jti` or a `sub`.
const TEXT_BYTES_MAX: usize = 1_024;

/// The body of `POST /v1/revocations`: with `token`, or else with `user`.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "RevocationRequest")]
pub(crate) struct Asked {
    /// Whose tokens (`iss`). Required.
    pub(super) issuer: String,
    /// One token, by its `jti`.
    pub(super) token: String,
    /// All tokens of this `sub`.
    pub(super) user: String,
    /// Only those that were issued before this moment, in seconds since 1970. Goes with `user`. Default: now.
    pub(super) issued_before: Option<u64>,
    /// After so many seconds there is no such token left, and it is forgotten. 0: never.
    pub(super) expires_seconds: u64,
}

impl Api {
    /// Revocations that fit.
    pub(super) fn revocations(&self, query: &str) -> Result<Revocations, Refused> {
        let query = Query::parse(query, &["issuer", "token", "user", "limit"])?;
        let count = query.count("limit", ROWS, ROWS_MAX)?;
        let (issuer, token, user) = (query.text("issuer"), query.text("token"), query.text("user"));
        let fits = |revoked: &Revoked| {
            let (its_token, its_user) = match &revoked.subject {
                Subject::Token(token) => (Some(token.as_str()), None),
                Subject::User { user, .. } => (None, Some(user.as_str())),
            };
            issuer.is_none_or(|issuer| revoked.issuer == issuer)
                && token.is_none_or(|token| its_token == Some(token))
                && user.is_none_or(|user| its_user == Some(user))
        };
        let mut found = self.registry.revocations(count + 1, fits);
        let is_cut = found.len() > count;
        found.truncate(count);
        Ok(Revocations { revocations: found.iter().map(row).collect(), is_cut })
    }

    /// Takes tokens back, or says which would be.
    pub(super) async fn revoke(
        &self,
        who: &Who,
        body: &[u8],
        dry_run: bool,
    ) -> Result<RevocationChanged, Refused> {
        let what =
            "a revocation is {issuer, token} or {issuer, user, issued_before}, and expires_seconds";
        self.take_back(who, read(body, what)?, dry_run).await
    }

    pub(super) async fn take_back(
        &self,
        who: &Who,
        asked: Asked,
        dry_run: bool,
    ) -> Result<RevocationChanged, Refused> {
        let now = self.wall();
        let seconds = now.as_nanos() / NANOS_PER_SECOND;
        // Tokens of this very second are among those that are known to be bad.
        let before = asked.issued_before.unwrap_or(seconds.saturating_add(1));
        let issued_before = Wall::from_nanos(before.saturating_mul(NANOS_PER_SECOND));
        if asked.issued_before.is_some() && asked.user.is_empty() {
            return Err(Refused::bad_request("`issued_before` goes with `user`".to_owned()));
        }
        let subject = subject(&asked.issuer, &asked.token, &asked.user, issued_before)?;
        let expires = Duration::from_secs(asked.expires_seconds);
        let until = (asked.expires_seconds > 0).then(|| now.plus(expires));
        let mut revoked = Revoked::new(asked.issuer, subject, now, until);
        if !dry_run {
            let (request, action) = (revoked.clone(), Action::TokensRevoked);
            let written = self.registry.revoke(revoked, now);
            let unknown = || tell(audit::write_unknown, who, action, &request);
            revoked = audit::awaited(written, KeyError::is_open, unknown).await?;
            tell(audit::write, who, action, &revoked);
        }
        Ok(RevocationChanged { revocation: row(&revoked), dry_run })
    }

    /// Lets tokens count again, or says which would.
    pub(super) async fn unrevoke(
        &self,
        who: &Who,
        id: &str,
        dry_run: bool,
    ) -> Result<RevocationChanged, Refused> {
        let (known, action) = (self.registry.find_revoked(id), Action::TokensRestored);
        let unknown =
            || known.iter().for_each(|known| tell(audit::write_unknown, who, action, known));
        let is_open = |error: &NotWritten| *error == NotWritten::Unheard;
        let revoked = match dry_run {
            true => known.clone(),
            false => audit::awaited(self.registry.unrevoke(id), is_open, unknown).await?,
        };
        let revoked = revoked.ok_or_else(|| {
            let message =
                format!("no revocation {id}; those of `authorization.revoked` stand there");
            Refused::not_found("no_revocation", message)
        })?;
        if !dry_run {
            tell(audit::write, who, action, &revoked);
        }
        Ok(RevocationChanged { revocation: row(&revoked), dry_run })
    }
}

fn subject(issuer: &str, token: &str, user: &str, issued_before: Wall) -> Result<Subject, Refused> {
    if issuer.is_empty() {
        return Err(Refused::bad_request("`issuer` is missing: whose tokens?".to_owned()));
    }
    if [issuer, token, user].iter().any(|text| text.len() > TEXT_BYTES_MAX) {
        let message = format!("no text here is longer than {TEXT_BYTES_MAX} bytes");
        return Err(Refused::bad_request(message));
    }
    match (token, user) {
        (token, "") if !token.is_empty() => Ok(Subject::Token(token.to_owned())),
        ("", user) if !user.is_empty() => {
            Ok(Subject::User { user: user.to_owned(), issued_before })
        }
        _ => Err(Refused::bad_request("expected either `token` or `user`".to_owned())),
    }
}

fn tell(write: fn(&Audit<'_>), who: &Who, action: Action, revoked: &Revoked) {
    let (kind, name, before) = match &revoked.subject {
        Subject::Token(token) => ("token", token, NOTHING.to_owned()),
        Subject::User { user, issued_before } => {
            ("user", user, format!("issued before {}", rfc3339(*issued_before)))
        }
    };
    let label = format!("{kind} of {}", revoked.issuer);
    let (before, after): (&dyn std::fmt::Display, &dyn std::fmt::Display) = match action {
        Action::TokensRestored => (&before, &NOTHING),
        _ => (&NOTHING, &before),
    };
    write(&Audit { who, action, target: name, label: &label, before, after });
}

fn row(revoked: &Revoked) -> RevocationRow {
    let Revoked { id, issuer, subject, created, until } = revoked;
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
