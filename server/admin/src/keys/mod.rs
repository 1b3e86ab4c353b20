//! Admin endpoints for API keys. A key's text appears only in the response that issues it.

mod idempotency;
mod import;
pub(crate) mod request;
#[cfg(test)]
mod tests;

use std::time::Duration;

use tollgate_admin_api::keys::ROTATION_OVERLAP_MAX;
use tollgate_admin_api::op::{self, CreateKeyRequest};
use tollgate_admin_api::role::Role;
use tollgate_admin_api::view::{KeyChanged, KeyIssued, KeyRow, Keys, SecretRow};
use tollgate_auth::{ApiKey, Provider, QuotaOverride};
use tollgate_config::{KeyQuotaText, excerpt};
use tollgate_core::time::Wall;
use tollgate_registry::access::Actor;
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tollgate_registry::{
    IdempotentIssue, IssuedKey, KeyError, KeySpec, KeyUse, KeyUses, Registry, TrailEntry,
};
use tollgate_service::decide::{DecideError, Decider};
use tollgate_telemetry::time_format::rfc3339;

use self::request::KeyValidator;
use crate::billing_guard::BillingGuard;
use crate::error::{ApiError, ApiResult};
use crate::request::{Call, Handle, Write};
use crate::{caller, known_names, warnings};

/// How long the previous secret stays valid after a rotation, by default.
const OVERLAP_DEFAULT: Duration = Duration::from_secs(24 * 60 * 60);

/// Lists and changes API keys. The decider has the configuration that validates them.
#[derive(Clone, Copy)]
pub(crate) struct KeyHandler<'a> {
    pub(crate) decider: &'a Decider,
    pub(crate) registry: &'a Registry,
}

impl Handle<op::ListKeys> for KeyHandler<'_> {
    async fn handle(self, op: op::ListKeys, _: &Call) -> ApiResult<Keys> {
        let op::ListKeys { client, contains, status, unused_seconds, old_pepper, after, limit } =
            op;
        let (now, uses) = (self.decider.ledger().wall(), self.registry.key_uses());
        let unused = (unused_seconds > 0).then(|| Duration::from_secs(unused_seconds as u64));
        let has = |text: &str, part: &str| text.to_lowercase().contains(&part.to_lowercase());
        let pepper = self.decider.active().authorization.issuing.peppers.current();
        let is_match = |key: &ApiKey| {
            client.as_ref().is_none_or(|client| *key.client == **client)
                && status.as_ref().is_none_or(|status| key.status.name() == status)
                && contains.as_ref().is_none_or(|part| {
                    let mut labels =
                        key.labels.iter().map(|(name, value)| format!("{name}={value}"));
                    has(&key.client, part)
                        || has(&key.name, part)
                        || labels.any(|it| has(&it, part))
                })
                && unused.is_none_or(|length| uses.of(key).is_unused_for(length, now))
                && (!old_pepper || key.needed_peppers(now).iter().any(|it| !it.contains(&pepper)))
        };
        let (keys, has_more) = self.registry.list_keys(after.as_deref(), limit, is_match);
        let next = keys.last().filter(|_| has_more).map(|key| key.id.to_string());
        let warnings = Vec::from_iter(unused.and_then(|length| unrecorded(&uses, length, now)));
        let keys = keys.iter().map(|key| self.row(key, now)).collect();
        Ok(Keys { keys, next, end_with_node: !self.registry.is_durable(), warnings })
    }
}

impl Handle<op::ShowKey> for KeyHandler<'_> {
    async fn handle(self, op: op::ShowKey, _: &Call) -> ApiResult<KeyRow> {
        Ok(self.row(&self.registry.get_key(&op.id)?, self.decider.ledger().wall()))
    }
}

impl Handle<op::ChangeKey> for KeyHandler<'_> {
    async fn handle(self, op: op::ChangeKey, call: &Call) -> ApiResult<KeyChanged> {
        let Write { actor, dry_run } = call.write(op.dry_run);
        let op::ChangeKey { ref id, body: request, .. } = op;
        let (active, now) = (self.decider.active(), self.decider.ledger().wall());
        let mut warnings = self.lifetime_warnings(request.expires_seconds.unwrap_or(0));
        let change = KeyValidator::new(&active, now).change(request)?;
        let overrides = change.numbers.iter().flatten();
        warnings.extend(overrides.filter_map(|own| warnings::burst(&active, own)));
        self.find(id).await?;
        let (mut before, mut after) = self.registry.preview_change(id, change.clone())?;
        BillingGuard::new(call.caller.role, &active.authorization)
            .check_change(&change, &before, &after)?;
        if after.tier != before.tier {
            self.check_tier(&after.client, after.tier.as_deref())?;
        }
        if !dry_run {
            let log = |write: fn(&AuditEvent<'_>), before: &ApiKey, after: &ApiKey| {
                let mut texts = [describe(before), describe(after)];
                if before.name != after.name {
                    texts[0].push_str(&format!(" name={:?}", before.name));
                    texts[1].push_str(&format!(" name={:?}", after.name));
                }
                audit_key(write, actor, Action::ApiKeyChanged, after, [&texts[0], &texts[1]]);
            };
            let unknown = || log(audit::write_unknown, &before, &after);
            let changed = self.registry.change_key(id, change);
            let changed = audit::track(changed, KeyError::may_be_written, unknown).await?;
            (before, after) = changed;
            log(audit::write, &before, &after);
            self.note_in_trail(actor, Action::ApiKeyChanged, &after).await;
        }
        let mut after = self.row(&after, now);
        warnings.retain(|warning| !after.warnings.contains(warning));
        after.warnings.extend(warnings);
        Ok(KeyChanged { before: self.row(&before, now), after: Some(after), dry_run })
    }
}

impl Handle<op::ForgetKey> for KeyHandler<'_> {
    async fn handle(self, op: op::ForgetKey, call: &Call) -> ApiResult<KeyChanged> {
        let Write { actor, dry_run } = call.write(op.dry_run);
        let mut key = self.find(&op.id).await?;
        if !dry_run {
            let log = |write: fn(&AuditEvent<'_>), key: &ApiKey| {
                audit_key(write, actor, Action::ApiKeyForgotten, key, [&describe(key), &NOTHING]);
            };
            let (deleted, unknown) =
                (self.registry.delete_key(&op.id), || log(audit::write_unknown, &key));
            key = audit::track(deleted, KeyError::may_be_written, unknown).await?;
            log(audit::write, &key);
            self.note_in_trail(actor, Action::ApiKeyForgotten, &key).await;
        }
        Ok(KeyChanged {
            before: self.row(&key, self.decider.ledger().wall()),
            after: None,
            dry_run,
        })
    }
}

impl KeyHandler<'_> {
    async fn add(
        &self,
        Write { actor, dry_run }: Write<'_>,
        role: Option<Role>,
        call: Option<&IdempotentIssue>,
        request: CreateKeyRequest,
    ) -> ApiResult<KeyIssued> {
        let (active, now) = (self.decider.active(), self.decider.ledger().wall());
        let authorization = &active.authorization;
        let mut warnings = self.lifetime_warnings(request.expires_seconds);
        let spec = KeyValidator::new(&active, now).spec(request)?;
        // The real key will get another ID.
        let planned = spec.clone().into_key("", now);
        BillingGuard::new(role, authorization).check_key(&planned)?;
        warnings.extend(spec.numbers.iter().filter_map(|own| warnings::burst(&active, own)));
        self.check_new_key(&spec)?;
        let row = |key: &ApiKey| KeyRow { warnings, is_never_used: true, ..row(key, now) };
        if dry_run {
            return Ok(self.issued(row(&planned), None));
        }
        let IssuedKey { key, text } = Registry::mint_key(&authorization.issuing, spec, call, now)?;
        let (action, after) = (Action::ApiKeyCreated, describe(&key));
        let unknown = || audit_key(audit::write_unknown, actor, action, &key, [&NOTHING, &after]);
        audit::track(self.registry.add_key(&key, call), KeyError::may_be_written, unknown).await?;
        audit_key(audit::write, actor, action, &key, [&NOTHING, &after]);
        self.note_in_trail(actor, action, &key).await;
        Ok(self.issued(row(&key), Some(text)))
    }

    async fn replace_secret(
        &self,
        Write { actor, dry_run }: Write<'_>,
        role: Option<Role>,
        call: Option<&IdempotentIssue>,
        id: &str,
        overlap: Duration,
    ) -> ApiResult<KeyIssued> {
        if overlap > ROTATION_OVERLAP_MAX {
            let max = ROTATION_OVERLAP_MAX.as_secs();
            return Err(ApiError::bad_request(format!(
                "`overlap_seconds` must be at most {max}, found {}",
                overlap.as_secs()
            )));
        }
        let current = self.find(id).await?;
        let (active, now) = (self.decider.active(), self.decider.ledger().wall());
        BillingGuard::new(role, &active.authorization).check_key(&current)?;
        if dry_run {
            return Ok(self.issued(self.row(&current, now), None));
        }
        let issuing = &active.authorization.issuing;
        let after = format!("new secret; the previous secret expires in {}s", overlap.as_secs());
        let action = Action::ApiKeyRotated;
        let rotated = self.registry.rotate_key(issuing, id, overlap, call, now);
        let unknown =
            || audit_key(audit::write_unknown, actor, action, &current, [&NOTHING, &after]);
        let IssuedKey { key, text } =
            audit::track(rotated, KeyError::may_be_written, unknown).await?;
        audit_key(audit::write, actor, action, &key, [&NOTHING, &after]);
        self.note_in_trail(actor, action, &key).await;
        let mut row = self.row(&key, now);
        row.warnings.extend(warnings::clocks(self.decider, "the previous secret may expire early"));
        Ok(self.issued(row, Some(text)))
    }

    /// The key to change. Another member may just have created it, and a backend takes a 404 to mean
    /// that its deletion is done.
    async fn find(&self, id: &str) -> ApiResult<ApiKey> {
        if self.registry.get_key(id).is_err() && !self.registry.catch_up().await {
            return Err(DecideError::Unreadable(0).into());
        }
        Ok(self.registry.get_key(id)?)
    }

    async fn note_in_trail(&self, actor: &Actor, action: Action, key: &ApiKey) {
        let (detail, now) =
            (format!("key {}: {}", key.id, describe(key)), self.decider.ledger().wall());
        self.registry
            .note_in_trail(&key.client, &TrailEntry::new(actor, action, &detail, now))
            .await;
    }

    fn issued(&self, issued: KeyRow, key: Option<String>) -> KeyIssued {
        let dry_run = key.is_none();
        KeyIssued {
            issued,
            key,
            end_with_node: !self.registry.is_durable(),
            repeated: false,
            dry_run,
        }
    }

    fn row(&self, key: &ApiKey, now: Wall) -> KeyRow {
        let active = self.decider.active();
        let authorization = &active.authorization;
        // Where no tier has quotas, the keys of earlier versions have tiers as labels.
        let tier = key.tier.iter().filter(|_| !authorization.tiers.is_empty());
        let ignored = key.overrides.iter().filter_map(|own| warnings::own_rate(&active, own));
        let warnings = tier.filter_map(|tier| warnings::tier(&active, tier)).chain(ignored);
        let replaced =
            key.tier.as_ref().and_then(|it| warnings::replaced_tier(&active, &key.client, it));
        let warnings = warnings.chain(replaced);
        let KeyUse { last, unused_since } = self.registry.key_uses().of(key);
        KeyRow {
            warnings: warnings.collect(),
            last_used_at: last.map(|minute| rfc3339(minute.start())),
            is_never_used: last.is_none() && unused_since == Some(key.created),
            ..row(key, now)
        }
    }

    /// Refuses a key that would not work as it is described.
    fn check_new_key(&self, spec: &KeySpec) -> ApiResult<()> {
        if self.registry.is_deleted_client(&spec.client) {
            return Err(ApiError::conflict(format!(
                "client `{}` was deleted; first add it again with `tollgate clients create`",
                excerpt(&spec.client)
            )));
        }
        self.check_providers(&spec.client)?;
        self.check_tier(&spec.client, spec.tier.as_deref())
    }

    /// Refuses a key whose requests its client's record would deny.
    fn check_providers(&self, client: &str) -> ApiResult<()> {
        let Some((record, _)) = self.registry.get_client(client) else { return Ok(()) };
        let active = self.decider.active();
        let mut all = active.authorization.authorizer.providers().iter();
        let is_for_keys = |provider: &&Provider| provider.api_keys().is_some();
        let Some(first) = all.clone().find(is_for_keys) else { return Ok(()) };
        if all.any(|provider| is_for_keys(&provider) && record.accepts(&provider.name)) {
            return Ok(());
        }
        Err(ApiError::conflict(format!(
            "the record of client `{}` accepts no API keys; first add `{}` to its providers with \
             `tollgate clients set`",
            excerpt(client),
            first.name
        )))
    }

    /// Refuses a tier that would have no effect on a key of this client.
    fn check_tier(&self, client: &str, tier: Option<&str>) -> ApiResult<()> {
        let Some(tier) = tier else { return Ok(()) };
        let active = self.decider.active();
        known_names::require_tier(&active, tier)?;
        known_names::refuse(warnings::replaced_tier(&active, client, tier))
    }

    /// Warnings about the lifetime that a request sets; 0 sets none.
    fn lifetime_warnings(&self, expires_seconds: u64) -> Vec<String> {
        let mut all = Vec::from_iter(warnings::lifetime(expires_seconds));
        if expires_seconds > 0 {
            all.extend(warnings::clocks(self.decider, "this key may expire early"));
        }
        all
    }
}

/// A warning if uses have not been recorded for as long as a list asks.
fn unrecorded(uses: &KeyUses<'_>, length: Duration, now: Wall) -> Option<String> {
    let reason = match uses.since() {
        Some(since) if since.plus(length) <= now => return None,
        Some(since) => format!("uses are recorded only since {}", rfc3339(since)),
        None => "no uses are recorded yet".to_owned(),
    };
    Some(format!("no API key is known to be unused for that long, because {reason}"))
}

fn audit_key(
    write: fn(&AuditEvent<'_>),
    actor: &Actor,
    action: Action,
    key: &ApiKey,
    [before, after]: [&dyn std::fmt::Display; 2],
) {
    let label = if key.name.is_empty() { &key.client } else { &key.name };
    write(&AuditEvent { who: actor, action, target: &key.id, label, before, after });
}

/// A key in an audit event: `active client=acme tier=pro plan=500/m`.
fn describe(key: &ApiKey) -> String {
    let mut text = format!("{} client={}", key.status.name(), quote(&key.client));
    let tier = key.tier.iter().map(|tier| ("tier", tier.to_string()));
    let lists = [("roles", &key.roles), ("scopes", &key.scopes)];
    let lists = lists.into_iter().filter(|(_, list)| !list.is_empty());
    let lists = lists.map(|(name, list)| (name, list.join(",")));
    let expires = key.expires.map(|expires| ("expires", rfc3339(expires)));
    let allow_from = (!key.allow_from.is_empty()).then(|| ("allow_from", networks(key).join(",")));
    for (name, value) in tier.chain(lists).chain(expires).chain(allow_from) {
        text.push_str(&format!(" {name}={}", quote(&value)));
    }
    for (name, value) in &key.labels {
        text.push_str(&format!(" label.{name}={}", quote(value)));
    }
    for QuotaOverride { limit, quota } in &key.overrides {
        text.push_str(&format!(" {limit}={}", KeyQuotaText(*quota)));
    }
    text
}

/// A name in an audit event: in quotes if it could be taken for more than one.
pub(crate) fn quote(name: &str) -> String {
    let is_separator = |letter: char| letter.is_whitespace() || matches!(letter, '=' | '"');
    if name.contains(is_separator) { format!("{name:?}") } else { name.to_owned() }
}

fn networks(key: &ApiKey) -> Vec<String> {
    key.allow_from.iter().map(ToString::to_string).collect()
}

fn row(key: &ApiKey, now: Wall) -> KeyRow {
    let secrets = key.distinct_secrets().filter_map(<[_]>::first).filter(|it| it.is_valid_at(now));
    KeyRow {
        id: key.id.to_string(),
        name: key.name.to_string(),
        client: key.client.to_string(),
        user: key.user.clone().map(String::from),
        tier: key.tier.clone().map(String::from),
        roles: caller::texts(&key.roles),
        scopes: caller::texts(&key.scopes),
        limits: caller::rates(&key.overrides),
        labels: key.labels.clone(),
        allow_from: networks(key),
        last_used_at: None,
        is_never_used: false,
        status: key.status.name().to_owned(),
        created_at: rfc3339(key.created),
        expires_at: key.expires.map(rfc3339),
        is_expired: key.has_expired(now),
        secrets: secrets
            .map(|secret| SecretRow {
                created_at: rfc3339(secret.created),
                ends_at: secret.until.map(rfc3339),
                is_imported: secret.is_imported(),
            })
            .collect(),
        warnings: Vec::new(),
    }
}
