//! What a client or a user has spent of its limits, and what is left.

use std::borrow::Cow;
use std::time::Duration;

use tollgate_api::view::{CounterRow, EntryView, Usage, UsageRow};
use tollgate_auth::{Identity, LimitAttribute, RouteLimit};
use tollgate_core::bucket::Outcome;
use tollgate_core::descriptor::{Charge, Descriptor, Request};
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::plan::Operation;
use tollgate_service::decide::CallOptions;
use tollgate_telemetry::time_format::seconds;

use super::api::Api;
use super::counters::{self, ROWS_MAX, Search};
use super::error::ApiError;
use super::query::Query;
use super::quotas::{self, Owner};

impl Api {
    /// Every named limit that counts this client or user, with the numbers of its tier and its key.
    pub(super) async fn usage(&self, query: &str) -> Result<Usage, ApiError> {
        let query = Query::parse(query, &["client", "user", "tier"])?;
        let (fact, name) = match (query.text("client"), query.text("user")) {
            (Some(client), None) => (LimitAttribute::Client, client),
            (None, Some(user)) => (LimitAttribute::User, user),
            (None, None) => return Ok(self.usage_of_all()),
            _ => {
                return Err(ApiError::bad_request(
                    "either `client` or `user`, not both".to_owned(),
                ));
            }
        };
        let tier = query.text("tier");
        let (identity, is_known) = self.lookup_identity(fact, name, tier);
        let active = self.decider.active();
        let personal = &active.authorization.personal;
        let counts = |charged: &&RouteLimit| charged.by.iter().any(|(_, by)| *by == fact);
        let (single_key, multi_key): (Vec<_>, Vec<_>) =
            personal.iter().filter(counts).partition(|charged| charged.by.len() == 1);
        let values = [Cow::Borrowed(name)];
        let entries = single_key.iter().map(|charged| charged.entries(&values).collect());
        let entries: Vec<Vec<_>> = entries.collect();
        let peek = |(charged, entries): (&&RouteLimit, _)| Descriptor {
            entries,
            limit_override: charged.override_for(&identity),
            charge: Some(Charge::Hits(0)),
        };
        let descriptors: Vec<_> =
            single_key.iter().zip(entries.iter().map(Vec::as_slice)).map(peek).collect();
        let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 0 };
        let previewed = self.decider.preview(&active, &request, CallOptions::default()).await?;
        let found = previewed.plan.operations.iter().zip(&previewed.current);
        let live = |charged: &RouteLimit| {
            let key = charged.by.iter().find(|(_, by)| *by == fact).map_or("", |(key, _)| key);
            self.live_usage(charged, Some((key, name)), tier)
        };
        let row = |(charged, (operation, found)): (&&RouteLimit, (&Operation<'_>, &Outcome))| {
            // If the quota is unknown, infer it from the counter.
            let inferred = if is_known { None } else { live(charged).pop() };
            inferred.unwrap_or_else(|| UsageRow {
                limit: charged.name.to_string(),
                of: String::new(),
                number: operation.quota.limit,
                window_seconds: seconds(Duration::from_nanos(operation.quota.window.nanos())),
                hits: found.before,
                remaining: found.remaining,
                reset_after_seconds: seconds(found.reset_after),
            })
        };
        let mut limits: Vec<_> = single_key.iter().zip(found).map(row).collect();
        limits.extend(multi_key.into_iter().flat_map(live));
        if fact == LimitAttribute::User {
            // A limit by client counts a user without a client under this name.
            let as_client = format!("user:{name}");
            for charged in personal {
                let key = charged.by.iter().find(|(_, by)| *by == LimitAttribute::Client);
                if let Some((key, _)) = key.filter(|_| !counts(&charged)) {
                    limits.extend(self.live_usage(charged, Some((key, &as_client)), tier));
                }
            }
        }
        let (client, user) = match fact {
            LimitAttribute::User => (None, Some(name.to_owned())),
            _ => (Some(name.to_owned()), None),
        };
        Ok(Usage { client, user, tier: identity.tier.map(String::from), limits })
    }

    /// The live counters of every limit that counts each client or user by itself.
    fn usage_of_all(&self) -> Usage {
        let active = self.decider.active();
        let personal = active.authorization.personal.iter();
        let limits = personal.flat_map(|charged| self.live_usage(charged, None, None)).collect();
        Usage { client: None, user: None, tier: None, limits }
    }

    /// The identity from the newest valid key and this tier, and whether either exists.
    fn lookup_identity(
        &self,
        fact: LimitAttribute,
        name: &str,
        tier: Option<&str>,
    ) -> (Identity, bool) {
        let now = self.decider.clock().wall();
        let owner = Owner::default().with(fact, name);
        let key = quotas::newest_keys(&self.registry, now, &[owner]).pop().flatten();
        quotas::identity(tier, key)
    }

    /// The live counters of a limit, or only those with this entry; as if in this tier, if one is
    /// named.
    fn live_usage(
        &self,
        charged: &RouteLimit,
        filter: Option<(&str, &str)>,
        tier: Option<&str>,
    ) -> Vec<UsageRow> {
        let (key, value) = filter.unwrap_or((NAMED_KEY, &*charged.name));
        let search = Search {
            domain: Some(NAMED_DOMAIN.to_owned()),
            contains: Some(format!("{key}={value}")),
            limit: ROWS_MAX,
            tier: tier.map(str::to_owned),
            ..Search::default()
        };
        let rows = counters::find(&self.decider, &self.registry, &search).counters;
        rows.iter().filter_map(|row| usage_row(row, charged, filter)).collect()
    }
}

fn usage_row(
    row: &CounterRow,
    charged: &RouteLimit,
    filter: Option<(&str, &str)>,
) -> Option<UsageRow> {
    let entries = row.entries.as_ref()?;
    let is = |entry: &EntryView, key: &str, value: &str| entry.key == key && entry.value == value;
    let is_match = entries.first().is_some_and(|entry| is(entry, NAMED_KEY, &charged.name))
        && filter.is_none_or(|(key, name)| entries.iter().any(|entry| is(entry, key, name)));
    if !is_match {
        return None;
    }
    let is_other = |entry: &&EntryView| filter.is_none_or(|(key, _)| entry.key != key);
    let others = entries.iter().skip(1).filter(is_other);
    let others: Vec<_> = others.map(|entry| format!("{}={}", entry.key, entry.value)).collect();
    let limit = row.limit.as_ref()?;
    Some(UsageRow {
        limit: charged.name.to_string(),
        of: others.join(" "),
        number: limit.limit?,
        window_seconds: limit.window_seconds?,
        hits: row.hits?,
        remaining: row.remaining?,
        reset_after_seconds: row.reset_after_seconds?,
    })
}
