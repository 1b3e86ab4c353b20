//! The spent and remaining quota of a client or a user.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tollgate_admin_api::op;
use tollgate_admin_api::view::{CounterRow, Usage, UsageRow};
use tollgate_auth::{Identity, LimitAttribute, RouteLimit};
use tollgate_core::descriptor::{Charge, Descriptor, Entry, Request};
use tollgate_core::key::Key;
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::plan::{LABEL_BYTES_MAX, Label};
use tollgate_core::time::Now;
use tollgate_service::decide::{CallOptions, DecideError};
use tollgate_service::ledger::{Groups, LedgerView};
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::time_format::{rfc3339, seconds};

use super::quotas::{self, Caller, Owner};
use super::{CounterHandler, Search, format_entries, label_contains};
use crate::error::{ApiError, ApiResult};
use crate::limits::{Reading, has_response_cost, overflows_to, with_credits};
use crate::request::{ROWS_MAX, parse_counter_key};
use crate::warnings;

/// Live counters of one page. Each page scans all counters and API keys, so pages are large.
pub(crate) const PAGE_ROWS: usize = tollgate_admin_api::query::SCANNED_ROWS_MAX;

/// The counters of one limit that a query asks for.
struct Selection<'a> {
    limit: &'a RouteLimit,
    /// The entry that names the client or user; `None` selects everybody.
    entry: Option<Entry<'a>>,
    /// Whether rows show that entry, because it has another name than the one in the query.
    shows_entry: bool,
}

/// Every named limit that counts this client or user, with the numbers of its tier and its key.
pub(crate) async fn page(
    counters: CounterHandler<'_>,
    op: op::Usage,
    rows: usize,
) -> ApiResult<Usage> {
    let (client, user, tier) = (op.client.as_deref(), op.user.as_deref(), op.tier.as_deref());
    let after = op.after.as_deref().map(parse_counter_key).transpose()?;
    let owner = match (client, user) {
        (Some(client), None) => Owner::default().with(&LimitAttribute::Client, client),
        (None, Some(user)) => Owner::default().with(&LimitAttribute::User, user),
        (None, None) => Owner::default(),
        _ => return Err(ApiError::bad_request("`client` cannot be combined with `user`")),
    };
    let keys = quotas::newest_keys(counters.registry, counters.decider.ledger().wall(), owner);
    let caller = Caller { tier, keys: &keys };
    let active = counters.decider.active();
    let identity =
        quotas::identity(tier, keys.first(), owner.record(&active, keys.first()).as_ref());
    let fallback = fallback_name(client, user);
    let mut clients: Vec<_> = keys.iter().map(|key| &*key.client).collect();
    clients.sort_unstable();
    clients.dedup();
    let (key_ids, cut) = owned_key_ids(counters, &active, owner);
    let (mut always, mut if_live) = (Vec::new(), Vec::new());
    for limit in &active.authorization.personal {
        let by = |fact: &_, value| Selection::by(limit, fact, value);
        let selections = match (client, user) {
            (Some(client), _) if let Some(own) = by(&LimitAttribute::Client, client) => vec![own],
            _ if limit.is_keyed_by(&LimitAttribute::Key)
                && (client.is_some() || user.is_some()) =>
            {
                let of_keys = key_ids.iter().filter_map(|id| by(&LimitAttribute::Key, id));
                if_live.extend(of_keys.map(|one| Selection { shows_entry: true, ..one }));
                continue;
            }
            (Some(_), _) => {
                if_live.extend(fallback.as_deref().and_then(|it| by(&LimitAttribute::User, it)));
                continue;
            }
            (_, Some(user)) if let Some(own) = by(&LimitAttribute::User, user) => vec![own],
            (_, Some(_)) => {
                let own = fallback.as_deref().and_then(|name| by(&LimitAttribute::Client, name));
                let of_keys = clients.iter().filter_map(|name| by(&LimitAttribute::Client, name));
                of_keys.map(|one| Selection { shows_entry: true, ..one }).chain(own).collect()
            }
            (None, None) => vec![Selection { limit, entry: None, shows_entry: true }],
        };
        for one in selections {
            let is_unlikely = user.is_some() && !keys.is_empty() && one.is_fallback();
            let is_single = one.entry.is_some() && limit.by.len() == 1 && !is_unlikely;
            if is_single { &mut always } else { &mut if_live }.push(one);
        }
    }
    let respelled = respelled_names(&active, client, user);
    for (limit, key, value) in &respelled {
        if_live.push(Selection { limit, entry: Some(Entry { key, value }), shows_entry: true });
    }
    let mut usage = live_usage(counters, &if_live, caller, after, rows).await?;
    if after.is_none() {
        let single =
            single_usage(counters, &always, &identity, caller, &mut usage.warnings).await?;
        usage.limits.splice(0..0, single);
    }
    add_settings(&active, &mut usage.limits);
    if client.and_then(|it| active.authorization.client(it)).is_some_and(|it| it.is_suspended) {
        usage.warnings.push("the client is suspended, so its requests are denied".to_owned());
    }
    usage
        .warnings
        .extend(tier.and_then(|tier| warnings::tier(&active, tier)).into_iter().chain(cut));
    let (client, user) = (client.map(str::to_owned), user.map(str::to_owned));
    let tier = identity.tier.map(|it| active.authorization.renames.tiers.current(&it).to_owned());
    Ok(Usage { client, user, tier, ..usage })
}

/// The name under which a limit by user counts a client without one, and the other way round.
fn fallback_name(client: Option<&str>, user: Option<&str>) -> Option<String> {
    match client {
        Some(client) => Some(format!("client:{client}")),
        None => Some(format!("user:{}", user?)),
    }
}

/// The limit, key and value under which routes count a name that they read from the request.
fn respelled_names<'a>(
    active: &'a ActiveConfig,
    client: Option<&'a str>,
    user: Option<&'a str>,
) -> Vec<(&'a RouteLimit, &'static str, Cow<'a, str>)> {
    let key = if client.is_some() { "client" } else { "user" };
    let sources = &active.authorization.value_sources;
    let respell = |limit: &'a RouteLimit| {
        Some((limit, key, sources.respell(&limit.name, key, client.or(user)?)?))
    };
    active.authorization.personal.iter().filter_map(respell).collect()
}

/// The IDs of the owner's API keys, if a limit counts by key, and a warning if it has more.
fn owned_key_ids(
    counters: CounterHandler<'_>,
    active: &ActiveConfig,
    owner: Owner<'_>,
) -> (Vec<Box<str>>, Option<String>) {
    let mut limits = active.authorization.personal.iter();
    if owner == Owner::default() || !limits.any(|limit| limit.is_keyed_by(&LimitAttribute::Key)) {
        return (Vec::new(), None);
    }
    let (keys, has_more) = counters.registry.list_keys(None, ROWS_MAX, |key| owner.owns(key));
    let warning = has_more.then(|| {
        format!("only the counters of {ROWS_MAX} API keys are listed; `tollgate usage` lists all")
    });
    (keys.into_iter().map(|key| key.id).collect(), warning)
}

/// A row for each selection of exactly one counter, even if nothing is counted in it.
async fn single_usage(
    counters: CounterHandler<'_>,
    selections: &[Selection<'_>],
    identity: &Identity,
    caller: Caller<'_>,
    warnings: &mut Vec<String>,
) -> ApiResult<Vec<UsageRow>> {
    let (active, mut rows) = (counters.decider.active(), Vec::new());
    for selection in selections {
        let (limit, Some(entry)) = (selection.limit, selection.entry) else { continue };
        let values = [Cow::Borrowed(entry.value)];
        let entries: Vec<_> = limit.entries(&values).collect();
        let (limit_override, charge) = (limit.override_for(identity), Some(Charge::Hits(0)));
        let descriptors = [Descriptor { entries: &entries, limit_override, charge }];
        let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 0 };
        let previewed = counters
            .decider
            .preview(&active, &request, CallOptions { is_route: true, ..CallOptions::default() })
            .await?;
        let ledger = counters.decider.ledger().read_operations(&previewed.plan.operations).await;
        let ledger = ledger.map_err(DecideError::from)?;
        // An unlimited limit has no operation.
        for (operation, found) in previewed.plan.operations.iter().zip(&previewed.current) {
            let quota = with_credits(operation.quota, counters.decider.now(), || {
                ledger.bucket(operation.key)
            });
            let is_shadow = operation.limit.is_some_and(|it| it.shadow);
            // A live counter may reveal another quota: that of a JWT's tier, or of an older key.
            let live = caller
                .tier
                .is_none()
                .then(|| counters.show_for(&ledger, operation.key, caller))
                .flatten();
            warn_of_unknown_quotas(live.as_slice(), warnings);
            let live = live.and_then(|row| selection.row(&row));
            let live =
                live.filter(|row| (row.number, row.burst) != (quota.limit, Some(quota.burst())));
            let held = held(&ledger, operation.key, counters.decider.now());
            let Reading { hits, reset_after_seconds, state } =
                Reading::new(&active, operation.limit, &quota, found, held);
            let now = counters.decider.now();
            let ban =
                quota.bans().then(|| ledger.bucket(operation.key)?.ban_left(&quota, now)).flatten();
            let window_nanos = if state.concurrent { 0 } else { quota.window.nanos() };
            rows.push(live.unwrap_or_else(|| UsageRow {
                limit: limit.name.to_string(),
                of: selection.describe(&entries),
                number: quota.limit,
                window_seconds: seconds(Duration::from_nanos(window_nanos)),
                window: quota.window.name().map(str::to_owned),
                hits,
                remaining: found.remaining,
                reset_after_seconds,
                burst: Some(quota.burst()),
                held: state.held,
                concurrent: state.concurrent,
                response_cost: false,
                debt: state.debt,
                shadow: is_shadow || active.responses.modes.shadow,
                unlimited: quota.is_unlimited(),
                banned_until: ban.map(|left| rfc3339(now.epoch.plus(left))),
                rolled_over:
                    quota.rollover.map(|_| quota.limit.saturating_sub(operation.quota.limit)),
                ..UsageRow::default()
            }));
        }
    }
    Ok(rows)
}

/// Adds what the file says about each row's limit.
fn add_settings(active: &ActiveConfig, rows: &mut [UsageRow]) {
    for rows in rows.chunk_by_mut(|one, other| one.limit == other.limit) {
        let Some(name) = rows.first().map(|row| row.limit.clone()) else { continue };
        let (response_cost, overflows_to) =
            (has_response_cost(active, &name), overflows_to(active, &name));
        let rules = active.limits.limits().filter(|(domain, _)| **domain.name() == *NAMED_DOMAIN);
        let mut own = rules.filter(|(_, limit)| limit.name.as_deref() == Some(&name));
        let thresholds = own.find_map(|(_, limit)| limit.thresholds.as_ref());
        for row in rows {
            row.response_cost = response_cost;
            row.overflows_to.clone_from(&overflows_to);
            row.thresholds =
                thresholds.iter().flat_map(|all| all.iter()).map(|it| it.to_string()).collect();
        }
    }
}

fn warn_of_unknown_quotas(rows: &[CounterRow], warnings: &mut Vec<String>) {
    let warning = "some counters were last used before an upgrade, so their quotas are unknown until \
                   their next hit; they are shown with the limit's own";
    if rows.iter().any(|row| row.quota_unknown) && warnings.iter().all(|other| other != warning) {
        warnings.push(warning.to_owned());
    }
}

/// Hits of a counter that reservations and leases hold.
fn held(ledger: &LedgerView<'_>, key: Key, now: Now) -> u64 {
    let mut held = ledger.held(key, now);
    ledger.visit_leases(now, &mut |leases, now| {
        held += leases.by_key.get(&key).map_or(0, |bucket| bucket.held(now));
    });
    held
}

/// One page of the selected counters that exist; as if in this tier, if one is named.
async fn live_usage(
    counters: CounterHandler<'_>,
    selections: &[Selection<'_>],
    caller: Caller<'_>,
    after: Option<Key>,
    rows: usize,
) -> Result<Usage, DecideError> {
    let mut usage = Usage::default();
    if selections.is_empty() {
        return Ok(usage);
    }
    let has_truncated = AtomicBool::new(false);
    let is_wanted = |label: &str| {
        let Some((_, entries)) = Label::parse(label) else {
            let start = |one: &Selection<'_>| format!("{NAMED_KEY}={} ", one.limit.stored_name());
            let is_selected = |one| label_contains(label, &start(one));
            has_truncated.fetch_or(selections.iter().any(is_selected), Ordering::Relaxed);
            return false;
        };
        selections.iter().any(|one| one.matches(&entries))
    };
    let (domain, tier) = (Some(NAMED_DOMAIN.to_owned()), caller.tier.map(str::to_owned));
    let search = Search {
        domain,
        after,
        limit: rows,
        tier,
        keys: caller.keys.to_vec(),
        ..Search::default()
    };
    let group = |one: &Selection<'_>| Some(counters.decider.ledger().group_of(one.first_entry()?));
    let groups = selections.iter().map(group).collect::<Option<_>>().unwrap_or(Groups::ALL);
    let page = counters.find_where(groups, &search, &is_wanted).await?;
    for selection in selections {
        usage.limits.extend(page.counters.iter().filter_map(|row| selection.row(row)));
    }
    warn_of_unknown_quotas(&page.counters, &mut usage.warnings);
    usage.warnings.extend(has_truncated.into_inner().then(|| {
        format!(
            "counters whose labels exceed {LABEL_BYTES_MAX} bytes are not listed; `tollgate \
                 counters find --domain {NAMED_DOMAIN}` shows them"
        )
    }));
    Ok(Usage { is_cut: page.next.is_some(), next: page.next, ..usage })
}

impl<'a> Selection<'a> {
    /// The counters in which `fact` has this value; `None` if the limit does not count by it.
    fn by(limit: &'a RouteLimit, fact: &LimitAttribute, value: &'a str) -> Option<Self> {
        let (key, _) = limit.by.iter().find(|(_, by)| by == fact)?;
        Some(Self { limit, entry: Some(Entry { key, value }), shows_entry: false })
    }

    /// The first value of all its counters, which chooses their group.
    fn first_entry(&self) -> Option<Entry<'a>> {
        self.entry.filter(|entry| self.limit.by.first().is_some_and(|(key, _)| **key == *entry.key))
    }

    /// Whether a user is selected by the name that stands in for a missing client.
    fn is_fallback(&self) -> bool {
        !self.shows_entry && !self.limit.is_keyed_by(&LimitAttribute::User)
    }

    fn matches(&self, entries: &[Entry<'_>]) -> bool {
        entries.first() == Some(&Entry { key: NAMED_KEY, value: self.limit.stored_name() })
            && self.entry.is_none_or(|entry| entries.contains(&entry))
    }

    /// The entries that tell this counter from the limit's others.
    fn describe(&self, entries: &[Entry<'_>]) -> String {
        let shown =
            entries.iter().skip(1).filter(|one| self.shows_entry || Some(**one) != self.entry);
        format_entries(shown)
    }

    /// `None` if the counter is not selected, or its window is no longer the limit's.
    fn row(&self, row: &CounterRow) -> Option<UsageRow> {
        let entries = row.entries.as_ref()?.iter();
        let entries: Vec<_> = entries.map(|it| Entry { key: &it.key, value: &it.value }).collect();
        let limit = row.limit.as_ref().filter(|_| self.matches(&entries))?;
        Some(UsageRow {
            limit: self.limit.name.to_string(),
            of: self.describe(&entries),
            number: limit.limit?,
            window_seconds: limit.window_seconds.unwrap_or(0.0),
            window: limit.window.clone(),
            hits: row.hits?,
            remaining: row.remaining?,
            reset_after_seconds: row.reset_after_seconds.unwrap_or(0.0),
            burst: limit.burst,
            held: row.held.saturating_add(row.leased),
            concurrent: limit.is_concurrent(),
            response_cost: false,
            debt: row.debt,
            shadow: row.shadow,
            unlimited: limit.unlimited,
            banned_until: row.banned_until.clone(),
            ..UsageRow::default()
        })
    }
}
