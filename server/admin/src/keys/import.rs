//! Imports external API keys, all or none per call.

use std::collections::BTreeMap;

use tollgate_admin_api::keys::IMPORTED_MAX;
use tollgate_admin_api::op::{self, ImportEntry, ImportKeysRequest};
use tollgate_admin_api::view::KeysImported;
use tollgate_auth::{ApiKey, KeyStatus};
use tollgate_core::text::counted;
use tollgate_registry::access::Actor;
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tollgate_registry::{ExternalKey, ImportSummary, KeyError, KeySpec};

use super::request::KeyValidator;
use super::{KeyHandler, quote};
use crate::error::{ApiError, ApiResult};
use crate::request::{Call, Handle, Write};
use crate::warnings;

/// Refused keys that an error explains.
const MESSAGES_MAX: usize = 20;

/// Clients that one audit event names; an import for more clients has several events. Each name has
/// at most 256 bytes, so that no line is too long for a log collector.
const CLIENTS_PER_EVENT: usize = 25;

/// Imports keys, or previews how many would be new.
impl Handle<op::ImportKeys> for KeyHandler<'_> {
    async fn handle(self, op: op::ImportKeys, call: &Call) -> ApiResult<KeysImported> {
        let Write { actor, dry_run } = call.write(op.dry_run);
        let lifetimes: Vec<_> = op.body.keys.iter().map(|key| key.of.expires_seconds).collect();
        let keys = self.validate_import(op.body)?;
        let warnings = self.import_warnings(&keys, &lifetimes);
        let (active, now) = (self.decider.active(), self.decider.ledger().wall());
        let issuing = &active.authorization.issuing;
        let mut imported = self.registry.preview_import(issuing, &keys)?;
        if !dry_run {
            let written = self.registry.import_keys(issuing, &keys, now);
            let unknown = || log(audit::write_unknown, actor, &imported);
            let written = audit::track(written, KeyError::may_be_written, unknown).await?;
            imported = written;
            log(audit::write, actor, &imported);
        }
        Ok(KeysImported { imported: imported.count(), known: imported.existing, warnings, dry_run })
    }
}

impl KeyHandler<'_> {
    /// Warns of each key whose attributes do not apply as given.
    fn import_warnings(&self, keys: &[ExternalKey], lifetimes: &[u64]) -> Vec<String> {
        let active = self.decider.active();
        let mut all = Vec::new();
        let mut first_uses = BTreeMap::new();
        for (at, (key, lifetime)) in keys.iter().zip(lifetimes).enumerate() {
            let first = *first_uses.entry(key.secret.digest()).or_insert(at);
            let warning =
                match self.registry.key_with_secret(&active.authorization.issuing, &key.secret) {
                    _ if first < at => {
                        Some(format!("skipped a duplicate of the API key at index {first}"))
                    }
                    Some(stored) if differs(&stored, &key.spec) => Some(format!(
                        "skipped an API key that already exists as `{}` with different \
                         attributes; change them with `tollgate keys update`",
                        stored.id
                    )),
                    Some(_) => None,
                    None => warnings::lifetime(*lifetime),
                };
            all.extend(warning.map(|warning| format!("keys[{at}]: {warning}")));
        }
        all
    }

    /// Validates all keys of an import.
    fn validate_import(&self, request: ImportKeysRequest) -> ApiResult<Vec<ExternalKey>> {
        let ImportKeysRequest { keys, allow_placeholders } = request;
        if keys.len() > IMPORTED_MAX {
            let message =
                format!("`keys` must have at most {IMPORTED_MAX} entries, found {}", keys.len());
            return Err(ApiError::bad_request(message));
        }
        let (active, now) = (self.decider.active(), self.decider.ledger().wall());
        let issuing = &active.authorization.issuing;
        let validator = KeyValidator::new(&active, now);
        let validate = |entry: ImportEntry| {
            let secret = entry.secret(allow_placeholders).map_err(ApiError::bad_request)?;
            let spec = validator.spec(entry.of)?;
            match self.registry.key_with_secret(issuing, &secret) {
                Some(ApiKey { client: owner, .. }) if owner != spec.client => {
                    let message = format!("this API key already belongs to client `{owner}`");
                    return Err(ApiError::conflict(message));
                }
                Some(_) => {}
                None => self.check_new_key(&spec)?,
            }
            Ok(ExternalKey { secret, spec })
        };
        let (mut valid, mut invalid) = (Vec::with_capacity(keys.len()), Vec::new());
        for (at, entry) in keys.into_iter().enumerate() {
            match validate(entry) {
                Ok(key) => valid.push(key),
                Err(error) => invalid.push(error.at(&format!("keys[{at}]"))),
            }
        }
        ApiError::combine(invalid, MESSAGES_MAX).map_or(Ok(valid), Err)
    }
}

/// Whether a stored key is not what an import describes. A lifetime counts from each import anew,
/// so only its presence is compared.
fn differs(stored: &ApiKey, spec: &KeySpec) -> bool {
    let KeySpec {
        name,
        client: _,
        user,
        tier,
        roles,
        scopes,
        numbers,
        labels,
        allow_from,
        expires,
    } = spec;
    (name, user, tier) != (&stored.name, &stored.user, &stored.tier)
        || (roles, scopes, numbers) != (&stored.roles, &stored.scopes, &stored.overrides)
        || (labels, allow_from) != (&stored.labels, &stored.allow_from)
        || expires.is_some() != stored.expires.is_some()
        || stored.status != KeyStatus::Active
}

/// Audits the key count of every client, in as many events as needed.
fn log(write: fn(&AuditEvent<'_>), actor: &Actor, imported: &ImportSummary) {
    let (action, target, all) = (Action::ApiKeysImported, "keys", imported.count());
    let clients: Vec<_> = imported.created.iter().collect();
    for (at, chunk) in clients.chunks(CLIENTS_PER_EVENT).enumerate() {
        let here: usize = chunk.iter().map(|(_, count)| **count).sum();
        let names: Vec<_> =
            chunk.iter().map(|(name, count)| format!("{}={count}", quote(name))).collect();
        let parts = clients.len().div_ceil(CLIENTS_PER_EVENT);
        let total = counted(all, "imported key");
        let label = &if parts > 1 { format!("{total}, part {} of {parts}", at + 1) } else { total };
        let after = &format!("{}: {}", counted(here, "key"), names.join(" "));
        write(&AuditEvent { who: actor, action, target, label, before: &NOTHING, after });
    }
}

#[cfg(test)]
mod tests {
    use tollgate_testing::logs::capture_logs;

    use super::*;

    #[test]
    fn import_events_are_short_and_complete() {
        let client = |number: usize| (format!("{number:0>256}").into(), 2);
        let imported = ImportSummary { created: (0..60).map(client).collect(), existing: 3 };
        let ((), lines) = capture_logs(|| log(audit::write, &Actor::Anonymous, &imported));
        assert_eq!(lines.len(), 3);
        let named: String = lines.iter().map(|line| line["after"].to_string()).collect();
        for (name, _) in imported.created {
            assert!(named.contains(&format!("{name}=2")), "{name}");
        }
        assert!(lines.iter().all(|line| line.to_string().len() < 8_192));
        assert!(lines[0]["label"].to_string().contains("\"120 "), "{}", lines[0]);
        assert!(lines[2]["after"].to_string().contains("\"20 "), "{}", lines[2]);
    }
}
