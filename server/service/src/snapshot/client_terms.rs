//! Applies what the configuration cannot know to a plan: clients' records, blocks and the calendar.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use tollgate_auth::{Client, RouteLimit, parse_network};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::Key;
use tollgate_core::limit::{
    Algorithm, AppliedQuota, Bound, Calendar, Excess, Limit, OnUnavailable, Quota, QuotaSource,
    Storage, Unit, Window,
};
use tollgate_core::plan::{INLINE_LABEL, Operation, Plan};
use tollgate_core::time::Wall;

use super::ActiveConfig;

/// Replaces the limits of a suspended client, so that responses and statistics name the cause.
static SUSPENDED: LazyLock<Limit> = LazyLock::new(|| denying_limit("client_suspended"));

/// The same for a blocked client, user or address.
static BLOCKED: LazyLock<Limit> = LazyLock::new(|| denying_limit("blocked"));

/// The ID of these limits, which no configuration has.
const DENYING_ID: u32 = u32::MAX;

fn denying_limit(name: &str) -> Limit {
    let name = Arc::<str>::from(name);
    let limit = Limit::new(Bound::Limited(nothing()), Arc::clone(&name));
    Limit { name: Some(name), id: DENYING_ID, on_unavailable: OnUnavailable::Deny, ..limit }
}

/// Whether a suspension or a block has an effect on the operation.
fn is_deniable(operation: &Operation<'_>) -> bool {
    !matches!(operation.charge, Charge::Refund(_)) && !ActiveConfig::is_barred(operation)
}

fn deny(operation: &mut Operation<'_>, limit: &'static Limit) {
    // The caller's own counter may have credits, or hold a lease.
    operation.key = Key::from_halves(operation.key.high(), !operation.key.low());
    operation.quota = nothing();
    operation.limit = Some(limit);
    operation.quota_mode = limit.quota_mode;
    // Zero hits would fit. Envoy asks with those for a request whose cost it reports afterwards.
    if operation.charge == Charge::Hits(0) {
        operation.charge = Charge::Hits(1);
    }
}

fn nothing() -> Quota {
    Quota { counts_refused: false, ..Quota::per_unit(0, Unit::Second) }
}

/// How much of a client's record applies to a request that names the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordUse {
    /// The billing day. A route has applied the rest with the caller's identity.
    BillingDay,
    /// Also the tier and the quotas.
    Quotas,
    /// Also a suspension, and blocks.
    All,
}

impl ActiveConfig {
    /// Whether any plan needs records, blocks or calendars applied.
    #[inline]
    pub(crate) fn has_terms(&self) -> bool {
        self.has_long_term
            || self.authorization.has_clients()
            || !self.authorization.blocks.is_empty()
    }

    /// Gives each operation the quota of its client's record.
    pub(crate) fn apply_records(&self, plan: &mut Plan<'_>, record_use: RecordUse) {
        if record_use == RecordUse::BillingDay || !self.authorization.has_clients() {
            return;
        }
        for operation in &mut plan.operations {
            let Some(client) = self.client_of(operation) else { continue };
            if client.is_suspended && record_use == RecordUse::All && is_deniable(operation) {
                deny(operation, &SUSPENDED);
                continue;
            }
            let Some(limit) = self.named_limit_of(operation) else { continue };
            let chosen = limit.quota_for(&[], Some(&client), client.tier.as_deref());
            // Without a tier in the record, the caller's applies.
            if let Some(quota) = chosen.or(client.tier.as_ref().and(limit.quota)) {
                operation.quota = with_numbers(operation, quota);
            }
        }
    }

    /// The quota that the caller of a counter's latest hit, or of a reservation, would have now.
    pub fn current_quota(&self, operation: &Operation<'_>, applied: AppliedQuota) -> Quota {
        let Some(named) = self.named_limit_of(operation) else { return operation.quota };
        let source = applied.source.through_key(false);
        let stored = named
            .quota
            .zip(applied.numbers)
            .map(|(own, numbers)| Quota { source, ..own.with_numbers(numbers) });
        if let (QuotaSource::KEY, Some(quota)) = (source, stored) {
            return with_numbers(operation, quota);
        }
        let route = self.route_of_tier(source);
        let limit = route.and_then(|it| self.authorization.limit(&named.name, it)).unwrap_or(named);
        let client = self.client_of(operation);
        let used = limit.tiers.iter().find(|tier| tier.quota.source == source);
        let tier = client.as_ref().and_then(|it| it.tier.as_deref()).or(used.map(|it| &*it.name));
        // A tier that is gone, or that an earlier version did not record, keeps its numbers.
        let is_lost = match source {
            QuotaSource::LIMIT | QuotaSource::CLIENT => false,
            QuotaSource::UNKNOWN => tier.is_none() && !limit.tiers.is_empty(),
            _ => tier.is_none(),
        };
        let quota = limit.quota_for(&[], client.as_deref(), tier).or(stored.filter(|_| is_lost));
        quota.map_or(operation.quota, |quota| with_numbers(operation, quota))
    }

    /// The named limit that an operation counts in.
    pub fn named_limit_of(&self, operation: &Operation<'_>) -> Option<&RouteLimit> {
        let limit = operation.limit.filter(|_| operation.is_named())?;
        self.authorization.named_limit(limit.name.as_deref()?)
    }

    /// The route whose own tier this is.
    pub fn route_of_tier(&self, source: QuotaSource) -> Option<&str> {
        if !source.is_route_tier() {
            return None;
        }
        let routes = self.route_tiers.get_or_init(|| {
            let mut routes = HashMap::new();
            for (_, route) in self.authorization.table.routes.iter() {
                let limits = self.authorization.authorizer.limits(&route.id).iter();
                let sources =
                    limits.flat_map(|it| it.tiers.of_route()).map(|tier| tier.quota.source);
                routes.extend(
                    sources.filter(|it| it.is_route_tier()).map(|it| (it, Arc::clone(&route.id))),
                );
            }
            routes
        });
        routes.get(&source.through_key(false)).map(|id| &**id)
    }

    /// Denies each operation of a named limit that counts by a blocked client, user or address.
    pub(crate) fn apply_blocks(&self, plan: &mut Plan<'_>, now: Wall) {
        let blocks = &self.authorization.blocks;
        let of_ip = |text: &str| blocks.for_network(parse_network(text)?, now);
        // Routes count a caller without a client as `user:NAME`, one without a user as
        // `client:NAME`, and an anonymous one as `ip:ADDRESS`.
        let of_fallback = |value: &str| match value.split_once(':')? {
            ("user", name) => blocks.for_user(name, None, now),
            ("client", name) => blocks.for_client(name, now),
            ("ip", address) => of_ip(address),
            _ => None,
        };
        let of_user = |name: &str| blocks.for_user(name, None, now).or_else(|| of_fallback(name));
        let of_client = |name: &str| blocks.for_client(name, now).or_else(|| of_fallback(name));
        for operation in plan.operations.iter_mut().filter(|it| it.is_named() && is_deniable(it)) {
            if operation.named_value("client").and_then(of_client).is_some()
                || operation.named_value("user").and_then(of_user).is_some()
                || operation.named_value("ip").and_then(of_ip).is_some()
            {
                deny(operation, &BLOCKED);
            }
        }
    }

    /// Gives each long-term operation its windows at `now`. Rules of rate-limit files get durable
    /// counters only if there is spare room.
    pub(crate) fn apply_calendars(&self, plan: &mut Plan<'_>, now: Wall, has_spare_room: bool) {
        for operation in &mut plan.operations {
            if let Some(calendar) = self.responses.calendar(operation.quota.window.unit())
                && is_unit_of_rule(operation)
            {
                follow_calendar(operation, calendar, now, has_spare_room);
            }
            let Some(limit) = operation.limit.filter(|_| operation.quota.is_long_term()) else {
                continue;
            };
            if let Some(calendar) = &limit.calendar {
                let is_month = operation.quota.window.unit() == Unit::Month;
                let client = if is_month { self.client_of(operation) } else { None };
                operation.quota.period = match client {
                    Some(client) => client.months(&**calendar, now),
                    None => calendar.period_for_command(now, 1),
                };
            }
            if operation.quota.is_metered {
                let client = self.client_of(operation);
                let tier = client.as_ref().and_then(|client| client.tier.as_deref());
                operation.tier = tier.map(|it| self.authorization.renames.tiers.stored(it).into());
            }
            let is_address =
                |key| operation.named_value(key).is_some_and(|it| it.starts_with("ip:"));
            if is_address("client") || is_address("user") {
                operation.quota.storage = Storage::Evictable;
            }
            let quota = &mut operation.quota;
            if quota.is_metered
                && quota.excess == Excess::Deny
                && (limit.shadow || self.responses.modes.shadow)
            {
                quota.excess = Excess::Record;
            }
            plan.is_billed |= quota.is_billed();
        }
    }

    /// Whether a suspension or a block has replaced the operation's limit.
    pub(crate) fn is_barred(operation: &Operation<'_>) -> bool {
        operation.limit.is_some_and(|limit| limit.id == DENYING_ID)
    }

    fn client_of(&self, operation: &Operation<'_>) -> Option<Arc<Client>> {
        self.authorization.client(operation.named_value("client")?)
    }
}

fn with_numbers(operation: &Operation<'_>, quota: Quota) -> Quota {
    Quota {
        counts_refused: operation.quota.counts_refused,
        ..operation.quota.with_numbers_of(quota)
    }
}

/// Whether a rule of envoyproxy/ratelimit, or an override of one, counts in one whole unit.
fn is_unit_of_rule(operation: &Operation<'_>) -> bool {
    operation.quota.window == Window::from_unit(operation.quota.window.unit())
        && operation.quota.algorithm == Algorithm::FixedWindow
        && !operation.is_named()
        && operation.label.domain != INLINE_LABEL
}

fn follow_calendar(
    operation: &mut Operation<'_>,
    calendar: &(dyn Calendar + 'static),
    now: Wall,
    has_spare_room: bool,
) {
    let Operation { quota, limit, label, .. } = operation;
    quota.window = Window::calendar(quota.window.unit());
    quota.period = calendar.period_for_command(now, 1);
    // Nothing says where a descriptor's value comes from, so strangers may have chosen it.
    let is_address = label.entries.iter().any(|entry| entry.key.ends_with("remote_address"));
    if has_spare_room && !is_address && limit.is_some() && quota.penalty.is_none() {
        quota.storage = Storage::Durable;
    }
}
