//! Admin endpoints for the records of clients, their credits and their usage history.

mod balances;
mod clock;
mod credits;
mod expiry;
mod export;
mod history;
#[cfg(test)]
mod model_tests;
mod period;
mod plans;
mod purge;
mod request;

use tollgate_admin_api::op::{self, UpdateClientRequest};
use tollgate_admin_api::view::{ClientChanged, ClientRow, Clients, TrailRow};
use tollgate_auth::{Client, ProviderKind, QuotaOverride};
use tollgate_config::{KeyQuotaText, excerpt};
use tollgate_raft::node::WriteError;
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tollgate_registry::{KeyError, Registry, TrailEntry};
use tollgate_service::decide::Decider;
use tollgate_service::snapshot::Authorization;
use tollgate_telemetry::time_format::rfc3339;

use self::request::{apply, client_name, split};
use crate::billing_guard::BillingGuard;
use crate::error::{ApiError, ApiResult};
use crate::keys::quote;
use crate::request::{Call, Handle};
use crate::{caller, codes, warnings};

/// Attempts for a change that conflicts with another.
const ATTEMPTS: usize = 16;

/// Lists and changes clients. The decider has the configuration and the counters.
#[derive(Clone, Copy)]
pub(crate) struct ClientHandler<'a> {
    pub(crate) decider: &'a Decider,
    pub(crate) registry: &'a Registry,
}

impl Handle<op::ListClients> for ClientHandler<'_> {
    async fn handle(self, op: op::ListClients, _: &Call) -> ApiResult<Clients> {
        let part = op.contains.as_deref().map(str::to_lowercase);
        let active = self.decider.snapshot();
        let tier = op.tier.as_deref().map(|tier| active.authorization.renames.tiers.current(tier));
        let is_match = |client: &Client| {
            let labels = client.labels.iter().map(|(name, value)| format!("{name}={value}"));
            let mut texts = std::iter::once(client.name.to_string()).chain(labels);
            tier.is_none_or(|tier| client.tier.as_deref() == Some(tier))
                && op.status.as_ref().is_none_or(|wanted| wanted == status(client.is_suspended))
                && part
                    .as_ref()
                    .is_none_or(|part| texts.any(|text| text.to_lowercase().contains(part)))
        };
        let (clients, has_more) =
            self.registry.list_clients(op.after.as_deref(), op.limit, is_match);
        Ok(Clients {
            next: clients.last().filter(|_| has_more).map(|client| client.name.to_string()),
            clients: clients.iter().map(|client| self.row(client)).collect(),
            tiers: caller::texts(&self.decider.active().authorization.tiers),
            end_with_node: !self.registry.is_durable(),
        })
    }
}

impl Handle<op::ShowClient> for ClientHandler<'_> {
    async fn handle(self, op: op::ShowClient, _: &Call) -> ApiResult<ClientRow> {
        let name = &op.name;
        let (client, _) = self.registry.get_client(name).ok_or_else(|| self.unknown(name))?;
        let row = |TrailEntry { at, who, action, detail }| TrailRow {
            at: rfc3339(at),
            who,
            action,
            detail,
        };
        let plans = self.registry.plans_of_client(name).into_iter().rev();
        Ok(ClientRow {
            plans: plans.map(|plan| self.plan_row(plan)).collect(),
            trail: self.registry.trail(name).into_iter().rev().map(row).collect(),
            ..self.row(&client)
        })
    }
}

impl Handle<op::CreateClient> for ClientHandler<'_> {
    async fn handle(self, op: op::CreateClient, call: &Call) -> ApiResult<ClientChanged> {
        let (name, change) = split(op.body)?;
        let create = |before: Option<&Client>, notes: &mut Vec<String>| match before {
            None => self.new_client(&name, change.clone(), notes).map(Some),
            Some(_) => Err(ApiError::conflict(format!(
                "client `{}` already exists; change it with `tollgate clients set`",
                excerpt(&name)
            ))),
        };
        self.edit(call, op.dry_run, &name, create).await
    }
}

impl Handle<op::UpsertClient> for ClientHandler<'_> {
    async fn handle(self, op: op::UpsertClient, call: &Call) -> ApiResult<ClientChanged> {
        let change = op.body;
        let name = client_name(op.name)?;
        let upsert = |before: Option<&Client>, notes: &mut Vec<String>| match before {
            None => self.new_client(&name, change.clone(), notes).map(Some),
            Some(client) => apply(&change, client.clone(), &self.decider.active()).map(Some),
        };
        self.edit(call, op.dry_run, &name, upsert).await
    }
}

impl Handle<op::ChangeClient> for ClientHandler<'_> {
    async fn handle(self, op: op::ChangeClient, call: &Call) -> ApiResult<ClientChanged> {
        let name = &op.name;
        let active = self.decider.snapshot();
        let update = |before: Option<&Client>, _: &mut Vec<String>| {
            apply(&op.body, before.ok_or_else(|| self.unknown(name))?.clone(), &active).map(Some)
        };
        self.edit(call, op.dry_run, name, update).await
    }
}

impl Handle<op::DeleteClient> for ClientHandler<'_> {
    async fn handle(self, op: op::DeleteClient, call: &Call) -> ApiResult<ClientChanged> {
        let name = &op.name;
        let delete = |before: Option<&Client>, _: &mut Vec<String>| {
            before.map(|_| None).ok_or_else(|| self.unknown(name))
        };
        self.edit(call, op.dry_run, name, delete).await
    }
}

impl ClientHandler<'_> {
    fn new_client(
        &self,
        name: &str,
        mut change: UpdateClientRequest,
        notes: &mut Vec<String>,
    ) -> ApiResult<Client> {
        let active = self.decider.active();
        if change.providers.is_none() {
            change.providers = Some(default_providers(&active.authorization, notes)?);
        }
        let created = self.decider.ledger().wall();
        apply(&change, Client { name: name.into(), created, ..Client::default() }, &active)
    }

    /// Replaces a record by compare-and-swap. `None` stands for no record, and `edit` may add warnings.
    async fn edit(
        &self,
        call: &Call,
        dry_run: bool,
        name: &str,
        edit: impl Fn(Option<&Client>, &mut Vec<String>) -> ApiResult<Option<Client>>,
    ) -> ApiResult<ClientChanged> {
        let actor = &call.caller.actor;
        for _ in 0..ATTEMPTS {
            let (before, revision) = self.registry.get_client(name).unzip();
            let (revision, now) = (revision.unwrap_or(0), self.decider.ledger().wall());
            let mut notes = Vec::new();
            let after =
                edit(before.as_ref(), &mut notes)?.map(|client| Client { changed: now, ..client });
            BillingGuard::new(call.caller.role, &self.decider.active().authorization)
                .check_client(name, before.as_ref(), after.as_ref())?;
            let action = match (&before, &after) {
                (None, _) => Action::ClientCreated,
                (_, None) => Action::ClientDeleted,
                _ => Action::ClientChanged,
            };
            let [old, mut new] =
                [&before, &after].map(|it| it.as_ref().map(describe).unwrap_or_default());
            if after.is_none() {
                let ids = self.registry.unrevoked_keys_of(name);
                if !ids.is_empty() {
                    new.push(format!("revoked_keys={}", ids.len()));
                }
            }
            let log = |write: fn(&AuditEvent<'_>)| {
                let [before, after] = [&old, &new]
                    .map(|it| if it.is_empty() { NOTHING.to_owned() } else { it.join(" ") });
                write(&AuditEvent {
                    who: actor,
                    action,
                    target: name,
                    label: name,
                    before: &before,
                    after: &after,
                });
            };
            let entry = TrailEntry::new(actor, action, &difference(&old, &new), now);
            let store = async {
                match (&before, &after) {
                    (_, Some(client)) => self.registry.put_client(client, revision, &entry).await,
                    (Some(client), None) => {
                        self.registry.delete_client(client, revision, now).await
                    }
                    (None, None) => Ok(true),
                }
            };
            if !dry_run && old != new {
                if !audit::track(store, WriteError::is_in_doubt, || log(audit::write_unknown))
                    .await?
                {
                    continue;
                }
                log(audit::write);
            }
            let stored = if old == new { &before } else { &after };
            let [before, mut after] =
                [&before, stored].map(|it| it.as_ref().map(|client| self.row(client)));
            if let Some(row) = &mut after {
                row.warnings.extend(notes);
            }
            return Ok(ClientChanged { before, after, dry_run });
        }
        Err(KeyError::Busy.into())
    }

    fn unknown(&self, name: &str) -> ApiError {
        let state = if self.registry.is_deleted_client(name) {
            "was deleted, so its requests are denied; add it again"
        } else {
            "has no record; add one"
        };
        let message = format!("client `{}` {state} with `tollgate clients create`", excerpt(name));
        ApiError::new(codes::NO_CLIENT, message)
    }

    fn row(&self, client: &Client) -> ClientRow {
        ClientRow {
            name: client.name.to_string(),
            tier: client.tier.clone().map(String::from),
            limits: caller::rates(&client.quotas),
            billing_day: client.billing_day,
            labels: client.labels.clone(),
            providers: caller::texts(&client.providers),
            status: status(client.is_suspended).to_owned(),
            created_at: rfc3339(client.created),
            changed_at: rfc3339(client.changed),
            plans: Vec::new(),
            trail: Vec::new(),
            warnings: warnings::client(&self.decider.active(), client),
        }
    }
}

const fn status(is_suspended: bool) -> &'static str {
    if is_suspended { "suspended" } else { "active" }
}

/// Only an operator chooses the client of an API key, whereas an issuer can name any.
fn default_providers(
    authorization: &Authorization,
    notes: &mut Vec<String>,
) -> ApiResult<Vec<String>> {
    let all = authorization.authorizer.providers();
    let names = |are_keys: bool| {
        let matching =
            all.iter().filter(|it| matches!(it.kind, ProviderKind::ApiKey { .. }) == are_keys);
        Vec::from_iter(matching.map(|provider| provider.name.to_string()))
    };
    let (keys, others) = (names(true), names(false));
    let listed = format!("`{}`", others.join("`, `"));
    match (keys.len(), others.len()) {
        (_, 0) => Ok(keys),
        (0, 1) => Ok(others),
        (0, _) => Err(ApiError::bad_request(format!(
            "`providers` is required: choose which of {listed} may name this client, as with `--provider`"
        ))),
        _ => {
            notes.push(format!("only API keys may name this client; to allow {listed} too, list all with `--provider`"));
            Ok(keys)
        }
    }
}

/// A client in an audit event: `status=active tier=pro monthly=250000`.
fn describe(client: &Client) -> Vec<String> {
    let mut parts = vec![format!("status={}", status(client.is_suspended))];
    parts.extend(client.tier.iter().map(|tier| format!("tier={}", quote(tier))));
    parts.extend(client.billing_day.map(|day| format!("billing_day={day}")));
    parts.push(format!("providers={}", quote(&client.providers.join(","))));
    let quota =
        |QuotaOverride { limit, quota }: &_| format!("limit.{limit}={}", KeyQuotaText(*quota));
    parts.extend(client.quotas.iter().map(quota));
    parts
        .extend(client.labels.iter().map(|(name, value)| format!("label.{name}={}", quote(value))));
    parts
}

/// The parts that differ: `tier=free → tier=pro`.
fn difference(old: &[String], new: &[String]) -> String {
    let only = |own: &[String], other: &[String]| {
        let parts: Vec<_> =
            own.iter().filter(|part| !other.contains(part)).map(String::as_str).collect();
        if parts.is_empty() { NOTHING.to_owned() } else { parts.join(" ") }
    };
    if old.is_empty() {
        new.join(" ")
    } else {
        format!("{} → {}", only(old, new), only(new, old))
    }
}
