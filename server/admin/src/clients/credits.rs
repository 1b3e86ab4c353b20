//! Adds and removes credits.

use std::borrow::Cow;
use std::collections::BTreeMap;

use tollgate_admin_api::op::{self, CreditsRequest};
use tollgate_admin_api::view::CreditsChanged;
use tollgate_auth::{LimitAttribute, RouteLimit};
use tollgate_config::excerpt;
use tollgate_core::bucket::{Account, EXPIRIES_MAX, GRANT_KEPT_MIN, GRANTS_MAX, Grant, TopUpError};
use tollgate_core::descriptor::{Descriptor, HITS_MAX, Request};
use tollgate_core::limit::{NAMED_DOMAIN, Quota};
use tollgate_core::plan::Operation;
use tollgate_core::store::Balance;
use tollgate_registry::TrailEntry;
use tollgate_registry::audit::{self, Action, AuditEvent, UNKNOWN};
use tollgate_service::decide::DecideError;
use tollgate_service::snapshot::{ActiveConfig, RecordUse};
use tollgate_telemetry::time_format::rfc3339;

use super::{ClientHandler, expiry};
use crate::counters::{format_entries, format_key, quotas};
use crate::error::{ApiError, ApiResult};
use crate::keys::quote;
use crate::keys::request::text;
use crate::request::{Call, Handle, Write};
use crate::warnings;

impl Handle<op::ChangeCredits> for ClientHandler<'_> {
    async fn handle(self, op: op::ChangeCredits, call: &Call) -> ApiResult<CreditsChanged> {
        let write = call.write(op.dry_run);
        let (active, grant) = (self.decider.snapshot(), self.grant(&op.body)?);
        let CreditsRequest { limit, client, mut values, amount, .. } = op.body;
        if !client.is_empty() && values.insert("client".to_owned(), client).is_some() {
            let message = "the client is given twice; remove `client`, or its entry in `values`";
            return Err(ApiError::bad_request(message));
        }
        let named = credit_limit(&active, &limit).map_err(ApiError::bad_request)?;
        let spelled = counted_values(&active, named, &values)?;
        let entries: Vec<_> = named.entries(&spelled).collect();
        let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
        let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 1 };
        let plan = self.decider.plan(&active, &request, RecordUse::Quotas);
        let Some(mut operation) =
            plan.operations.first().cloned().filter(|it| it.quota.is_durable())
        else {
            return Err(ApiError::bad_request(format!(
                "cannot keep credits in this counter of `{limit}`, because it can be evicted; count \
                 by `client`, `user`, `key` or a claim"
            )));
        };
        let account = self.read_account(&operation).await?;
        operation.quota = self.owner_quota(&active, named, &operation, &account);
        let of = format_entries(entries.iter().skip(1));
        let (label, client) = (format!("{limit} {of}"), values.get("client").map(String::as_str));
        let mut balance = self.preview_top_up(&operation, account.clone(), &grant)?;
        if !write.dry_run {
            let applied = self.apply_top_up(write, &operation, &label, &grant).await;
            balance = applied.map_err(|error| top_up_error(error, &grant.name))?;
        }
        let first = account.grant_with_id_of(&grant);
        if let Some(client) = client.filter(|_| !write.dry_run && !balance.is_repeated) {
            let detail =
                format!("{limit} {amount:+} {} balance={}", describe(&grant), balance.hits);
            let entry = TrailEntry::new(
                write.actor,
                Action::CreditsChanged,
                &detail,
                self.decider.ledger().wall(),
            );
            self.registry.note_in_trail(client, &entry).await;
        }
        let stranger = client.and_then(|client| self.warn_of_stranger(client));
        Ok(CreditsChanged {
            key: format_key(operation.key),
            limit,
            of,
            amount,
            expires_at: first.map_or(grant.expires, |it| it.expires).map(rfc3339),
            balance: balance.hits,
            repeated: balance.is_repeated,
            warnings: Vec::from_iter(stranger),
            dry_run: write.dry_run,
        })
    }
}

impl ClientHandler<'_> {
    fn grant(&self, request: &CreditsRequest) -> ApiResult<Grant> {
        let (id, amount) = (text("id", request.id.clone())?, request.amount);
        if id.is_empty() {
            let message = "`id` is required: name this change, so that a retry does not repeat it";
            return Err(ApiError::bad_request(message));
        }
        if !(1..=HITS_MAX).contains(&amount.unsigned_abs()) {
            let message = format!(
                "`amount` must be from 1 to {HITS_MAX}, or as much below 0, found {amount}"
            );
            return Err(ApiError::bad_request(message));
        }
        let expires = request.expires.as_deref().filter(|it| *it != "never");
        let expires = expires.map(|it| expiry::parse(it, self.decider.now().epoch));
        Ok(self.decider.grant(&id, amount, expires.transpose()?))
    }

    /// The result that a top-up of `account` would have.
    fn preview_top_up(
        &self,
        Operation { quota, .. }: &Operation<'_>,
        mut account: Account,
        grant: &Grant,
    ) -> ApiResult<Balance> {
        let now = self.decider.now();
        expiry::check(grant, &account, now.epoch)?;
        match account.top_up(quota, grant, now) {
            Ok(is_new) => Ok(Balance { hits: account.balance(quota.limit), is_repeated: !is_new }),
            Err(TopUpError::Conflict) => Err(top_up_error(DecideError::Conflict, &grant.name)),
            Err(TopUpError::TooManyExpiries) => Err(ApiError::conflict(format!(
                "this counter has unspent credits that expire at {EXPIRIES_MAX} different times; \
                 use one of those times, such as the end of a month"
            ))),
            Err(TopUpError::TooManyIds { until }) => Err(ApiError::conflict(format!(
                "this counter has had {GRANTS_MAX} top-ups within {} days, and has no room for \
                 another ID until {}; add credits in larger steps, and book usage with checks \
                 instead of negative amounts",
                GRANT_KEPT_MIN.as_secs() / 86_400,
                rfc3339(until)
            ))),
        }
    }

    async fn read_account(&self, operation: &Operation<'_>) -> Result<Account, DecideError> {
        let ledger = self.decider.ledger().read_operations(std::slice::from_ref(operation)).await?;
        Ok(ledger.bucket(operation.key).and_then(|it| it.account().cloned()).unwrap_or_default())
    }

    /// The credits that the counter's owner starts with, which a key's tier may set.
    fn owner_quota(
        &self,
        active: &ActiveConfig,
        limit: &RouteLimit,
        operation: &Operation<'_>,
        account: &Account,
    ) -> Quota {
        let owner = quotas::Owner::of(limit, operation);
        let keys = &quotas::newest_keys(self.registry, self.decider.ledger().wall(), owner);
        let applied = if account.is_endless { account.applied_quota() } else { Default::default() };
        let quota = quotas::Caller { tier: None, keys }.quota(active, operation, applied);
        // An unlimited tier has no balance, so show the one that the client has without it.
        limit.quota.filter(|_| quota.is_unlimited()).map_or(quota, |it| quota.with_numbers_of(it))
    }

    async fn apply_top_up(
        &self,
        write: Write<'_>,
        operation: &Operation<'_>,
        label: &str,
        grant: &Grant,
    ) -> Result<Balance, DecideError> {
        let amount = grant.hits;
        let log = |log: fn(&AuditEvent<'_>), before: &str, after: &str| {
            let (action, target) = (Action::CreditsChanged, &format_key(operation.key));
            let after = &format!("{after} amount={amount:+} {}", describe(grant));
            log(&AuditEvent { who: write.actor, action, target, label, before: &before, after });
        };
        let (top_up, unknown) = (self.decider.top_up(operation, grant.clone()), || {
            log(audit::write_unknown, UNKNOWN, UNKNOWN);
        });
        let balance = audit::track(top_up, |error| error.may_be_executed(), unknown).await?;
        if !balance.is_repeated {
            let before = balance.hits.saturating_sub(amount);
            log(audit::write, &before.to_string(), &balance.hits.to_string());
        }
        Ok(balance)
    }

    /// A misspelt name would take the credits without an error.
    fn warn_of_stranger(&self, client: &str) -> Option<String> {
        let has_key =
            || !self.registry.list_keys(None, 1, |key| *key.client == *client).0.is_empty();
        let is_known = self.registry.get_client(client).is_some() || has_key();
        (!is_known).then(|| {
            format!(
                "client `{}` has neither a record nor an API key; check its name",
                excerpt(client)
            )
        })
    }
}

/// The ID and the expiry, for the audit log.
fn describe(grant: &Grant) -> String {
    let expires = grant.expires.map(|at| format!(" expires={}", rfc3339(at)));
    format!("id={}{}", quote(&grant.name), expires.unwrap_or_default())
}

fn top_up_error(error: DecideError, id: &str) -> ApiError {
    match error {
        DecideError::Conflict => ApiError::conflict(format!(
            "the ID `{}` was already used for another amount or expiry in this counter; choose a \
             new ID",
            excerpt(id)
        )),
        other => other.into(),
    }
}

pub(super) fn credit_limit<'a>(
    active: &'a ActiveConfig,
    name: &str,
) -> Result<&'a RouteLimit, String> {
    let has_credits = |limit: &&RouteLimit| limit.quota.is_some_and(|it| it.window.is_endless());
    active.authorization.named_limit(name).filter(has_credits).ok_or_else(|| {
        let no_credits =
            || format!("limit `{}` has no credits; they require `window: never`", excerpt(name));
        warnings::limit_name(active, name).unwrap_or_else(no_credits)
    })
}

/// The values in the order of the limit's keys, spelled as routes count them.
fn counted_values<'a>(
    active: &ActiveConfig,
    limit: &RouteLimit,
    values: &'a BTreeMap<String, String>,
) -> ApiResult<Vec<Cow<'a, str>>> {
    let sources = &active.authorization.value_sources;
    let value = |(key, _): &(std::sync::Arc<str>, LimitAttribute)| {
        let value = values.get(&**key)?;
        Some(sources.respell(&limit.name, key, value).unwrap_or(Cow::Borrowed(value)))
    };
    values.values().try_for_each(|value| text("values", value.clone()).map(drop))?;
    let counted: Option<Vec<_>> = limit.by.iter().map(value).collect();
    counted.filter(|counted| counted.len() == values.len()).ok_or_else(|| {
        let keys = Vec::from_iter(limit.by.iter().map(|(key, _)| &**key)).join(", ");
        ApiError::bad_request(format!(
            "limit `{}` counts by `[{keys}]`; give a value for exactly these keys",
            limit.name
        ))
    })
}
