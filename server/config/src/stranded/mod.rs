//! Decides whether a configuration has what an API key, a client or a counter depends on.
//!
//! A start, a reload and `tollgate check --live` all ask here. Nothing here reads counters or
//! records.

mod baseline;
mod caller_names;
mod finding;
mod running;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tollgate_admin_api::view::{Dependency, DependencyKind as Kind};
use tollgate_auth::{Identity, KeyQuota, LimitAttribute, QuotaOverride, Renames, RouteLimit};
use tollgate_core::limit::Overflow;

pub use self::baseline::Baseline;
use self::baseline::{CounterForm, KnownLimit, Renamed, keys_of};
pub use self::caller_names::CallerNames;
pub use self::finding::{Finding, Lack};
use crate::Authorization;
pub use crate::authorization::NameKind;
use crate::authorization::RetiredPrefix;

/// The parts of a configuration that stored data can depend on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Definitions {
    limits: BTreeMap<Arc<str>, RouteLimit>,
    tiers: Arc<[Box<str>]>,
    providers: BTreeSet<Arc<str>>,
    routes: BTreeSet<Arc<str>>,
    /// By limit and key, the routes, tiers and providers that routes count by.
    counted_names: BTreeMap<Arc<str>, BTreeMap<Arc<str>, LimitAttribute>>,
    /// By route and name, the limits to which a route gives its own tiers.
    route_tiers: BTreeMap<Arc<str>, BTreeMap<Arc<str>, RouteLimit>>,
    /// The stored names of the first and the second limit of each `else` pair.
    pairs: BTreeSet<[Arc<str>; 2]>,
    renames: Arc<Renames>,
    retired: Arc<[String]>,
    /// The IDs of the peppers.
    peppers: BTreeSet<String>,
    retired_peppers: Vec<String>,
    /// The names that the providers give their callers.
    pub callers: Vec<CallerNames>,
    retired_prefixes: Vec<RetiredPrefix>,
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
        let mut route_tiers = BTreeMap::<_, BTreeMap<_, _>>::new();
        let mut pairs = BTreeSet::new();
        for (_, rule) in &config.routes {
            for pair @ [first, _] in rule.limits.array_windows() {
                if first.overflow == Overflow::First {
                    pairs.insert(pair.each_ref().map(|limit| Arc::clone(limit.stored_name())));
                }
            }
            for limit in rule.limits.iter().filter(|it| !it.tiers.of_route().is_empty()) {
                let limits = route_tiers.entry(Arc::clone(&rule.id)).or_default();
                limits.insert(Arc::clone(&limit.name), limit.clone());
            }
        }
        Self {
            limits: config.named.iter().map(|it| (Arc::clone(&it.name), it.clone())).collect(),
            tiers: Arc::clone(&config.tiers),
            providers: config.providers.iter().map(|it| Arc::clone(&it.name)).collect(),
            routes: config.routes.iter().map(|(_, rule)| Arc::clone(&rule.id)).collect(),
            counted_names,
            route_tiers,
            pairs,
            renames: Arc::clone(&config.renames),
            retired: Arc::clone(&config.retired_limits),
            peppers: config.issuing.peppers.ids().map(|id| id.to_string()).collect(),
            retired_peppers: config.retired_peppers.clone(),
            callers: CallerNames::all(config),
            retired_prefixes: config.retired_prefixes.clone(),
            has_tiers: !config.tiers.is_empty(),
        }
    }

    /// Whether this key of a counter has the name of a route, tier or provider as its value.
    pub fn counts_by_name(&self, limit: &str, key: &str) -> bool {
        self.counted_names.get(limit).is_some_and(|keys| keys.contains_key(key))
    }

    /// The part that a dependency lacks, unless the file confirms its loss.
    pub fn unconfirmed_lack(&self, on: &Dependency) -> Option<Lack> {
        let lack = self.lack(on)?;
        let is_confirmed = match on.kind {
            Kind::Credits | Kind::History | Kind::Hits => self.retired.contains(&on.name),
            Kind::ClientQuota | Kind::KeyQuota => {
                self.retired.contains(&on.name) && self.limit(&on.name).is_none()
            }
            Kind::ClientProvider | Kind::ClientTier | Kind::KeyTier => false,
            Kind::Pepper => {
                on.name.split(',').any(|id| self.retired_peppers.iter().any(|it| it == id))
            }
            Kind::UserNames | Kind::ClientNames => self.retired_prefixes.iter().any(|it| {
                self.renames.providers.stored(&it.provider) == on.name
                    && it.kind == CallerNames::kind_of(on)
                    && lack == Lack::Prefix(it.text.clone())
            }),
        };
        if is_confirmed { None } else { Some(lack) }
    }

    /// The part that a dependency lacks.
    pub fn lack(&self, on: &Dependency) -> Option<Lack> {
        match (on.kind, self.limit(&on.name)) {
            (Kind::ClientProvider, _) => self.lacking_provider(&on.name),
            (Kind::ClientTier | Kind::KeyTier, _) => self.lacking_tier(&on.name),
            (Kind::Pepper, _) => {
                let has_one = on.name.split(',').any(|id| self.peppers.contains(id));
                (!has_one).then_some(Lack::Pepper)
            }
            (Kind::UserNames | Kind::ClientNames, _) => {
                Some(Lack::Prefix(CallerNames::lost_prefix(&self.callers, on)?.to_owned()))
            }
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

    /// Whether [`Self::refusal`] can find anything in the records, so that they must be read.
    pub fn may_strand_records(&self, last: &Baseline) -> bool {
        !last.peppers.is_subset(&self.peppers)
            || last.tiers.iter().any(|name| !self.defines_tier(name))
            || last.limits.keys().any(|name| self.replaces_limit(last, name))
            || self.changes_names(last)
    }

    /// The same for the counters.
    pub fn may_strand_counters(&self, last: &Baseline) -> bool {
        let has_lost_names = last.routes.iter().any(|id| !self.routes.contains(&**id))
            || last.providers.iter().any(|name| !self.providers.contains(&**name))
            || !last.tiers.iter().map(String::as_str).eq(self.tiers.iter().map(|it| &**it));
        let is_at_risk = |(name, old): (&String, &KnownLimit)| {
            let has_credits = old.form.as_ref().is_some_and(CounterForm::has_credits);
            let is_changed =
                self.limit(name).map_or(has_credits || self.replaces_limit(last, name), |new| {
                    **new.stored_name() != **name || CounterForm::of(new) != old.form
                });
            old.is_billed
                && (is_changed || has_credits && old.counts_by_name && has_lost_names)
                && (!self.retired.contains(name) || self.is_left_retired(last, name))
        };
        last.limits.iter().any(is_at_risk) || self.changes_names(last)
    }

    /// The lack for which a change from `last` is refused: it would strand a balance, restart a
    /// metered limit's totals, take a customer's plan away, end keys, rename callers that have data,
    /// or drop a former name that is in use.
    pub fn refusal(&self, last: &Baseline, on: &Dependency) -> Option<Lack> {
        match on.kind {
            Kind::Pepper | Kind::UserNames | Kind::ClientNames => return self.unconfirmed_lack(on),
            Kind::ClientTier | Kind::KeyTier => {
                let is_lost = last.defines_tier(&on.name) && !self.defines_tier(&on.name);
                return is_lost.then(|| Lack::Tier(on.name.clone()));
            }
            _ => {}
        }
        let is_left = self.is_left_retired(last, &on.name);
        let lack = if is_left { self.lack(on) } else { self.unconfirmed_lack(on) }?;
        let was_billed = last.limits.get(&on.name).is_some_and(|it| it.is_billed);
        let Renamed { limits, tiers, providers } = &last.renamed;
        // A rollback may remove a metered limit or a route, and cannot confirm that.
        let is_refused = match (&lack, on.kind) {
            (_, Kind::Credits) => true,
            (Lack::Tier(name), _) => {
                tiers.get(name).into_iter().flatten().any(|it| self.lacking_tier(it).is_none())
            }
            (Lack::Form | Lack::StoredName, Kind::History) => was_billed,
            (Lack::Limit, Kind::History) if was_billed && self.replaces_limit(last, &on.name) => {
                true
            }
            (Lack::Limit, Kind::ClientQuota | Kind::KeyQuota)
                if self.replaces_limit(last, &on.name) =>
            {
                true
            }
            (Lack::Limit | Lack::StoredName, _) => {
                limits.get(&on.name).into_iter().flatten().any(|it| self.limit(it).is_some())
            }
            (Lack::Provider(name), _) => {
                let mut names = providers.get(name).into_iter().flatten();
                names.any(|it| self.lacking_provider(it).is_none())
            }
            (Lack::Form | Lack::Route(_) | Lack::Pepper | Lack::Prefix(_), _) => false,
        };
        (is_refused && last.had(on, &lack)).then_some(lack)
    }

    /// The lack for which a process without a [`Baseline`] refuses to start: balances have lost
    /// their limit, or keys their pepper. Callers can invent the other names that counters have, so
    /// those stop no start.
    pub fn refusal_without_baseline(&self, on: &Dependency) -> Option<Lack> {
        match (on.kind, self.unconfirmed_lack(on)?) {
            (Kind::Credits, lack @ (Lack::Limit | Lack::Form)) | (Kind::Pepper, lack) => Some(lack),
            _ => None,
        }
    }

    /// Whether an earlier change has left this limit in `retired_limits`. That confirms no other.
    pub fn is_left_retired(&self, last: &Baseline, name: &str) -> bool {
        last.retired.iter().any(|it| it == name) && self.limit(name).is_some()
    }

    /// Whether this limit goes while a new one counts by the same keys, as in a rename without
    /// `renamed_from`. The new one would lack the running totals and own quotas of the old. A mere
    /// removal loses neither: the totals can be exported, and the quotas have nothing to apply to.
    fn replaces_limit(&self, last: &Baseline, name: &str) -> bool {
        let Some(old) = last.limits.get(name) else { return false };
        let is_successor = |new: &RouteLimit| {
            !last.limits.contains_key(&**new.stored_name()) && keys_of(new) == old.by
        };
        self.limit(name).is_none() && self.limits.values().any(is_successor)
    }

    /// Whether former names or the prefixes of callers differ from those of `last`.
    fn changes_names(&self, last: &Baseline) -> bool {
        last.renamed != Renamed::new(&self.renames)
            || last.callers.iter().any(|it| self.unconfirmed_lack(&it.dependency()).is_some())
    }

    fn defines_tier(&self, name: &str) -> bool {
        self.tiers.binary_search_by_key(&self.renames.tiers.current(name), |it| it).is_ok()
    }

    fn limit(&self, name: &str) -> Option<&RouteLimit> {
        self.limits.get(self.renames.limits.current(name))
    }

    fn lack_of_counter(&self, limit: &RouteLimit, on: &Dependency) -> Option<Lack> {
        if **limit.stored_name() != *on.name {
            return Some(Lack::StoredName);
        }
        if !CounterForm::of(limit).is_some_and(|form| form.fits(on)) {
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
        (self.has_tiers && !self.defines_tier(name)).then(|| Lack::Tier(name.to_owned()))
    }

    fn lacking_provider(&self, name: &str) -> Option<Lack> {
        let is_defined = self.providers.contains(self.renames.providers.current(name));
        (!self.providers.is_empty() && !is_defined).then(|| Lack::Provider(name.to_owned()))
    }
}
