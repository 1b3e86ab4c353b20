//! Decides whether a configuration has what an API key, a client or a counter depends on.
//!
//! A start, a reload and `tollgate check --live` all ask here. Nothing here reads stored data.

mod finding;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tollgate_admin_api::view::{Dependency, DependencyKind as Kind};
use tollgate_auth::{Identity, KeyQuota, LimitAttribute, QuotaOverride, Renames, RouteLimit};
use tollgate_core::limit::{Algorithm, Quota};

pub use self::finding::{Finding, Lack};
use crate::Authorization;

/// The parts of a configuration that stored data can depend on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Definitions {
    limits: BTreeMap<Arc<str>, RouteLimit>,
    tiers: Arc<[Box<str>]>,
    providers: BTreeSet<Arc<str>>,
    routes: BTreeSet<Arc<str>>,
    /// By limit and key, the routes, tiers and providers that routes count by.
    counted_names: BTreeMap<Arc<str>, BTreeMap<Arc<str>, LimitAttribute>>,
    renames: Arc<Renames>,
    retired: Arc<[String]>,
    /// Whether a tier must be defined. In a deployment without `tiers`, it is only a label.
    pub has_tiers: bool,
}

impl Definitions {
    /// The definitions of a configuration.
    pub fn new(config: &Authorization) -> Self {
        use LimitAttribute::{Provider, Route, Tier};
        let mut counted_names = BTreeMap::<_, BTreeMap<_, _>>::new();
        for limit in config.routes.iter().flat_map(|(_, rule)| &rule.limits) {
            let keys = limit.by.iter().filter(|(_, by)| matches!(by, Route | Tier | Provider));
            counted_names.entry(Arc::clone(limit.stored_name())).or_default().extend(keys.cloned());
        }
        Self {
            limits: config.named.iter().map(|it| (Arc::clone(&it.name), it.clone())).collect(),
            tiers: Arc::clone(&config.tiers),
            providers: config.providers.iter().map(|it| Arc::clone(&it.name)).collect(),
            routes: config.routes.iter().map(|(_, rule)| Arc::clone(&rule.id)).collect(),
            counted_names,
            renames: Arc::clone(&config.renames),
            retired: Arc::clone(&config.retired_limits),
            has_tiers: !config.tiers.is_empty(),
        }
    }

    /// Whether this key of a counter has the name of a route, tier or provider as its value.
    pub fn counts_by_name(&self, limit: &str, key: &str) -> bool {
        self.counted_names.get(limit).is_some_and(|keys| keys.contains_key(key))
    }

    /// The part that a dependency lacks, unless `retired_limits` confirms its loss.
    pub fn unconfirmed_lack(&self, on: &Dependency) -> Option<Lack> {
        let is_confirmed = match on.kind {
            Kind::Credits | Kind::History | Kind::Hits => self.retired.contains(&on.name),
            Kind::ClientQuota | Kind::KeyQuota => {
                self.retired.contains(&on.name) && self.limit(&on.name).is_none()
            }
            Kind::ClientProvider | Kind::ClientTier | Kind::KeyTier => false,
        };
        self.lack(on).filter(|_| !is_confirmed)
    }

    /// The part that a dependency lacks.
    pub fn lack(&self, on: &Dependency) -> Option<Lack> {
        match (on.kind, self.limit(&on.name)) {
            (Kind::ClientProvider, _) => self.lacking_provider(&on.name),
            (Kind::ClientTier | Kind::KeyTier, _) => self.lacking_tier(&on.name),
            (_, None) => Some(Lack::Limit),
            (Kind::ClientQuota | Kind::KeyQuota, Some(limit)) => {
                let rate = |window| KeyQuota::rate(1, Duration::from_millis(window));
                let quota = on.window_ms.map_or(KeyQuota::Unlimited, rate);
                let fits = limit.accepts(&QuotaOverride { limit: Box::default(), quota })
                    && (on.kind == Kind::KeyQuota || limit.is_keyed_by(&LimitAttribute::Client));
                (!fits).then_some(Lack::Form)
            }
            (Kind::Credits | Kind::History | Kind::Hits, Some(limit)) => {
                self.lack_of_counter(limit, on)
            }
        }
    }

    /// Whether [`Self::refusal`] can find anything, so that a reload must read the stored data.
    pub fn may_refuse(&self, active: &Self) -> bool {
        let has_lost_names = !active.routes.is_subset(&self.routes)
            || !active.providers.is_subset(&self.providers)
            || active.tiers != self.tiers;
        let is_at_risk = |old: &RouteLimit| {
            let name = old.stored_name();
            let has_credits = old.quota.is_some_and(|it| it.window.is_endless());
            let has_names = old.by.iter().any(|(key, _)| active.counts_by_name(name, key));
            let is_changed = self.limit(name).map_or(has_credits, |new| !new.has_counters_of(old));
            old.quota.is_some_and(|it| it.is_billed())
                && (is_changed || has_credits && has_names && has_lost_names)
                && (!self.retired.iter().any(|it| **it == **name)
                    || self.is_left_retired(active, name))
        };
        active.limits.values().any(is_at_risk) || active.renames != self.renames
    }

    /// The lack for which a reload from `active` is refused: it would strand a balance, restart a
    /// metered limit's totals, or drop a former name that is in use.
    pub fn refusal(&self, active: &Self, on: &Dependency) -> Option<Lack> {
        let is_left = self.is_left_retired(active, &on.name);
        let lack = if is_left { self.lack(on) } else { self.unconfirmed_lack(on) }?;
        let was_billed =
            active.limit(&on.name).and_then(|it| it.quota).is_some_and(|it| it.is_billed());
        let Renames { limits, tiers, providers } = &*active.renames;
        // A rollback may remove a metered limit or a route, and cannot confirm that.
        let is_refused = match (&lack, on.kind) {
            (_, Kind::Credits) => true,
            (Lack::Tier(name), _) => {
                tiers.all(name).iter().any(|it| self.lacking_tier(it).is_none())
            }
            (Lack::Form | Lack::StoredName, Kind::History) => was_billed,
            (Lack::Limit | Lack::StoredName, _) => {
                limits.all(&on.name).iter().any(|it| self.limit(it).is_some())
            }
            (Lack::Provider(name), _) => {
                providers.all(name).iter().any(|it| self.lacking_provider(it).is_none())
            }
            (Lack::Form | Lack::Route(_), _) => false,
        };
        (is_refused && active.lack(on).is_none()).then_some(lack)
    }

    /// Whether an earlier change has left this limit in `retired_limits`. That confirms no other.
    pub fn is_left_retired(&self, active: &Self, name: &str) -> bool {
        active.retired.iter().any(|it| it == name) && self.limit(name).is_some()
    }

    fn limit(&self, name: &str) -> Option<&RouteLimit> {
        self.limits.get(self.renames.limits.current(name))
    }

    fn lack_of_counter(&self, limit: &RouteLimit, on: &Dependency) -> Option<Lack> {
        if **limit.stored_name() != *on.name {
            return Some(Lack::StoredName);
        }
        let has_window = |quota: Quota| {
            let length = Duration::from_nanos(quota.window.nanos());
            quota.algorithm == Algorithm::FixedWindow
                && quota.window.is_endless() == (on.kind == Kind::Credits)
                && (on.by.is_none() || (quota.values_max > 0) == on.max_values)
                && on.window_ms.is_none_or(|own| Duration::from_millis(own) == length)
        };
        let has_keys = |by: &Vec<String>| by.iter().eq(limit.by.iter().map(|(key, _)| &**key));
        if !limit.quota.is_some_and(has_window) || !on.by.as_ref().is_none_or(has_keys) {
            return Some(Lack::Form);
        }
        self.counted_names.get(&*on.name)?.iter().find_map(|(key, by)| {
            let value = on.values.get(&**key).filter(|it| !it.is_empty())?;
            match by {
                _ if by.stored_value(&self.renames, key, value) != value => Some(Lack::StoredName),
                LimitAttribute::Tier => self.lacking_tier(value),
                LimitAttribute::Provider if **value == *Identity::anonymous(None).provider => None,
                LimitAttribute::Provider => self.lacking_provider(value),
                _ => (!self.routes.contains(&**value)).then(|| Lack::Route(value.clone())),
            }
        })
    }

    fn lacking_tier(&self, name: &str) -> Option<Lack> {
        let current = self.renames.tiers.current(name);
        let is_defined = self.tiers.binary_search_by_key(&current, |it| it).is_ok();
        (self.has_tiers && !is_defined).then(|| Lack::Tier(name.to_owned()))
    }

    fn lacking_provider(&self, name: &str) -> Option<Lack> {
        let is_defined = self.providers.contains(self.renames.providers.current(name));
        (!self.providers.is_empty() && !is_defined).then(|| Lack::Provider(name.to_owned()))
    }
}
