//! What a client or a user has spent of its limits, and what is left.

use std::borrow::Cow;
use std::time::Duration;

use tollgate_api::view::{CounterRow, EntryView, Usage, UsageRow};
use tollgate_auth::{Charged, Fact, Identity};
use tollgate_core::bucket::Outcome;
use tollgate_core::descriptor::{Charge, Descriptor, Request};
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::plan::Operation;
use tollgate_service::decide::Terms;
use tollgate_telemetry::instant::seconds;

use super::api::{Api, Refused};
use super::counters::{self, ROWS_MAX, Search};
use super::numbers::{self, Owner};
use super::query::Query;

impl Api {
    /// Every named limit that counts this client or user, with the numbers of its tier and its key.
    pub(super) async fn usage(&self, query: &str) -> Result<Usage, Refused> {
        let query = Query::parse(query, &["client", "user", "tier"])?;
        let (fact, name) = match (query.text("client"), query.text("user")) {
            (Some(client), None) => (Fact::Client, client),
            (None, Some(user)) => (Fact::User, user),
            (None, None) => return Ok(self.usage_of_all()),
            _ => {
                return Err(Refused::bad_request("either `client` or `user`, not both".to_owned()));
            }
        };
        let tier = query.text("tier");
        let (identity, is_known) = self.known(fact, name, tier);
        let active = self.decider.active();
        let personal = &active.authorization.personal;
        let counts = |charged: &&Charged| charged.by.iter().any(|(_, by)| *by == fact);
        let (alone, among): (Vec<_>, Vec<_>) =
            personal.iter().filter(counts).partition(|charged| charged.by.len() == 1);
        let values = [Cow::Borrowed(name)];
        let entries = alone.iter().map(|charged| charged.entries(&values).collect());
        let entries: Vec<Vec<_>> = entries.collect();
        let look = |(charged, entries): (&&Charged, _)| Descriptor {
            entries,
            limit_override: charged.numbers(&identity),
            charge: Some(Charge::Hits(0)),
        };
        let descriptors: Vec<_> =
            alone.iter().zip(entries.iter().map(Vec::as_slice)).map(look).collect();
        let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 0 };
        let previewed = self.decider.preview(&active, &request, Terms::default()).await?;
        let found = previewed.plan.operations.iter().zip(&previewed.found);
        let live = |charged: &Charged| {
            let key = charged.by.iter().find(|(_, by)| *by == fact).map_or("", |(key, _)| key);
            self.live(charged, Some((key, name)), tier)
        };
        let row = |(charged, (operation, found)): (&&Charged, (&Operation<'_>, &Outcome))| {
            // Whose numbers nobody knows has those that the counter tells.
            let told = if is_known { None } else { live(charged).pop() };
            told.unwrap_or_else(|| UsageRow {
                limit: charged.name.to_string(),
                of: String::new(),
                number: operation.quota.limit,
                window_seconds: seconds(Duration::from_nanos(operation.quota.window.nanos())),
                hits: found.before,
                remaining: found.remaining,
                reset_after_seconds: seconds(found.reset_after),
            })
        };
        let mut limits: Vec<_> = alone.iter().zip(found).map(row).collect();
        limits.extend(among.into_iter().flat_map(live));
        let (client, user) = match fact {
            Fact::User => (None, Some(name.to_owned())),
            _ => (Some(name.to_owned()), None),
        };
        Ok(Usage { client, user, tier: identity.tier.map(String::from), limits })
    }

    /// The live counters of every limit that counts each client or user by itself.
    fn usage_of_all(&self) -> Usage {
        let active = self.decider.active();
        let personal = active.authorization.personal.iter();
        let limits = personal.flat_map(|charged| self.live(charged, None, None)).collect();
        Usage { client: None, user: None, tier: None, limits }
    }

    /// What is known of somebody by their newest key that counts, and by this tier; and whether anything is.
    fn known(&self, fact: Fact, name: &str, tier: Option<&str>) -> (Identity, bool) {
        let now = self.decider.clock().wall();
        let owner = Owner::default().with(fact, name);
        let key = numbers::newest_keys(&self.registry, now, &[owner]).pop().flatten();
        numbers::identity(tier, key)
    }

    /// The live counters of a limit, or only those with this entry; as if in this tier, if one is named.
    fn live(
        &self,
        charged: &Charged,
        of: Option<(&str, &str)>,
        tier: Option<&str>,
    ) -> Vec<UsageRow> {
        let (key, value) = of.unwrap_or((NAMED_KEY, &*charged.name));
        let search = Search {
            domain: Some(NAMED_DOMAIN.to_owned()),
            contains: Some(format!("{key}={value}")),
            limit: ROWS_MAX,
            tier: tier.map(str::to_owned),
            ..Search::default()
        };
        let rows = counters::find(&self.decider, &self.registry, &search).counters;
        rows.iter().filter_map(|row| used(row, charged, of)).collect()
    }
}

fn used(row: &CounterRow, charged: &Charged, of: Option<(&str, &str)>) -> Option<UsageRow> {
    let entries = row.entries.as_ref()?;
    let is = |entry: &EntryView, key: &str, value: &str| entry.key == key && entry.value == value;
    let is_of_it = entries.first().is_some_and(|entry| is(entry, NAMED_KEY, &charged.name))
        && of.is_none_or(|(key, name)| entries.iter().any(|entry| is(entry, key, name)));
    if !is_of_it {
        return None;
    }
    let is_said = |entry: &&EntryView| of.is_none_or(|(key, _)| entry.key != key);
    let others = entries.iter().skip(1).filter(is_said);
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
