//! Groups the running windows of durable counters by their terms, for `tollgate check --live`.

use std::collections::BTreeMap;

use tollgate_admin_api::view::RunningWindows;
use tollgate_core::bucket::Account;
use tollgate_core::limit::QuotaSource;
use tollgate_core::time::Wall;

use crate::ledger::CounterName;
use crate::snapshot::ActiveConfig;

/// Groups in one response. Callers can invent tiers, so the file does not bound them.
const GROUPS_MAX: usize = 10_000;

/// The groups that were found so far.
#[derive(Default)]
pub(crate) struct RunningCensus(BTreeMap<Group, RunningWindows>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    limit: String,
    route: Option<String>,
    tier: Option<String>,
    has_own_quota: bool,
}

impl RunningCensus {
    pub(crate) fn add(
        &mut self,
        active: &ActiveConfig,
        name: &CounterName<'_>,
        account: &Account,
        now: Wall,
    ) {
        if !account.is_endless && now >= account.window.ends {
            return;
        }
        let Some(group) = Group::of(active, name, account) else { return };
        let client = name.client().unwrap_or_default();
        if let Some(windows) = self.0.get_mut(&group) {
            windows.count += 1;
            if account.hits > windows.used_max {
                windows.used_max = account.hits;
                client.clone_into(&mut windows.client);
            }
            return;
        }
        let definitions = &active.authorization.definitions;
        let terms = definitions.terms(&group.limit, group.route.as_deref(), group.tier.as_deref());
        if let Some(terms) = terms
            && self.0.len() < GROUPS_MAX
        {
            let windows = RunningWindows {
                limit: group.limit.clone(),
                route: group.route.clone(),
                tier: group.tier.clone(),
                has_own_quota: group.has_own_quota,
                terms,
                count: 1,
                used_max: account.hits,
                client: client.to_owned(),
            };
            self.0.insert(group, windows);
        }
    }

    pub(crate) fn finish(self) -> Vec<RunningWindows> {
        self.0.into_values().collect()
    }
}

impl Group {
    /// A client's record decides its next quota. Without one, the counter's latest hit tells it.
    fn of(active: &ActiveConfig, name: &CounterName<'_>, account: &Account) -> Option<Self> {
        let authorization = &active.authorization;
        let source = account.source.through_key(false);
        let route = active.route_of_tier(source);
        let limit = authorization.limit(name.limit, route.unwrap_or_default())?;
        let record = name.client().and_then(|client| authorization.client(client));
        let stored = name.limit.to_owned();
        if source == QuotaSource::KEY || limit.quota_for(&[], record.as_deref(), None).is_some() {
            return Some(Self { limit: stored, route: None, tier: None, has_own_quota: true });
        }
        let of_record = record.as_ref().and_then(|record| record.tier.as_deref());
        let of_source = limit.tiers.iter().find(|tier| tier.quota.source == source);
        let of_line = account.lines.last().and_then(|line| line.terms.as_ref()?.tier.as_deref());
        let tier = of_record.or(of_source.map(|tier| &*tier.name)).or(of_line);
        Some(Self {
            limit: stored,
            route: route.map(str::to_owned),
            tier: tier.map(|tier| authorization.renames.tiers.stored(tier).to_owned()),
            has_own_quota: false,
        })
    }
}
