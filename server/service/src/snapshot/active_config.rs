//! The active configuration.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use tollgate_config::{Domains, ResponseOptions};
use tollgate_core::descriptor::{Descriptor, INLINE_DOMAIN, Request};
use tollgate_core::key::{Key, KeySecret};
use tollgate_core::limit::{
    Bound, Domain, HeaderStyle, Limit, LimitSet, NAMED_DOMAIN, Overdraft, QuotaSource, Rules,
};
use tollgate_core::plan::{Label, Operation, Plan};
use tollgate_core::time::Wall;
use tollgate_telemetry::statistics::LimitStats;

use super::{Authorization, RecordUse};

/// The active configuration. A reload replaces it atomically, so no decision sees parts of two.
#[derive(Debug)]
pub struct ActiveConfig {
    /// The limits, by domain.
    pub limits: LimitSet,
    /// How responses are built.
    pub responses: ResponseOptions,
    /// False until every source has delivered. Only domains with rules get decisions until then.
    pub(super) is_loaded: bool,
    /// Domains of the xDS server that are not in use, because a file defines them too.
    pub overridden_domains: BTreeSet<Arc<str>>,
    /// Routes and authorization rules.
    pub authorization: Arc<Authorization>,
    /// Whether any limit has a calendar or durable counters, or is one of a pair.
    pub(crate) has_long_term: bool,
    /// Whether any limit has `overdraft: true`, or rules count in calendar months.
    pub(crate) keeps_late_charges: bool,
    /// Domains that get no decisions.
    unavailable: UnavailableDomains,
    /// The route of each tier that has one; built for the first report that needs it.
    pub(super) route_tiers: OnceLock<HashMap<QuotaSource, Arc<str>>>,
    /// Stats of each limit that is named by its path, indexed by `Limit::id`; created on the first
    /// hit.
    pub(crate) stats: Box<[OnceLock<Arc<LimitStats>>]>,
}

/// Domains whose rules exist but could not be loaded. Their requests get no decision, so that none
/// passes for lack of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnavailableDomains {
    /// Domains that never had valid rules.
    pub domains: BTreeSet<Arc<str>>,
    /// Every domain without rules, because some rules could not be attributed to a domain.
    pub others: bool,
}

impl ActiveConfig {
    /// Compiles the domains of a configuration.
    pub fn new(domains: Domains, responses: ResponseOptions, secret: &KeySecret) -> Self {
        let limits = LimitSet::new(domains, secret);
        let stats = (0..limits.limit_count()).map(|_| OnceLock::new()).collect();
        let is_long_term =
            |limit: &Limit| matches!(limit.bound, Bound::Limited(it) if it.is_long_term());
        let has_long_term =
            responses.has_calendars() || limits.limits().any(|(_, it)| is_long_term(it));
        Self {
            has_long_term,
            keeps_late_charges: responses.has_calendars()
                || limits.limits().any(|(_, it)| it.overdraft == Overdraft::All),
            limits,
            responses,
            is_loaded: true,
            overridden_domains: BTreeSet::new(),
            authorization: Arc::default(),
            unavailable: UnavailableDomains::default(),
            route_tiers: OnceLock::new(),
            stats,
        }
    }

    /// A placeholder until the first valid configuration. It decides nothing, so nothing passes for
    /// lack of a rule.
    pub fn unloaded(responses: ResponseOptions, secret: &KeySecret) -> Self {
        Self { is_loaded: false, ..Self::new(Domains::new(), responses, secret) }
    }

    /// Sets the authorization rules; without them everything is denied.
    pub fn with_authorization(self, authorization: Arc<Authorization>) -> Self {
        let has_pair = authorization.table.routes.iter().any(|(_, route)| {
            authorization.authorizer.limits(&route.id).iter().any(|it| it.overflow.is_paired())
        });
        let has_long_term = self.has_long_term || has_pair;
        Self { authorization, has_long_term, ..self }
    }

    /// Sets the domains that get no decisions.
    pub fn with_unavailable(self, unavailable: UnavailableDomains) -> Self {
        Self { unavailable, ..self }
    }

    /// The rules of the named limits, if there are any.
    pub(crate) fn named_rules(&self) -> Option<&Rules> {
        self.limits.domain(NAMED_DOMAIN).map(|domain| &domain.rules)
    }

    /// Whether it decides requests in `domain`.
    pub fn can_decide(&self, domain: &str) -> bool {
        let UnavailableDomains { domains, others } = &self.unavailable;
        let is_unavailable = !domains.is_empty() && domains.contains(domain);
        let needs_no_rules = self.is_loaded && (!others || domain == INLINE_DOMAIN);
        !is_unavailable && (needs_no_rules || self.limits.domain(domain).is_some())
    }

    /// Whether every source has delivered a valid configuration.
    pub fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Calls `then` with the operation of a configured limit that leads to the bucket `key`, of
    /// which `text` is the label. A bucket keeps neither its limit nor its number, so its label's
    /// entries are matched again by the same code as a request's. None where the label is
    /// truncated, the rule is gone, or the caller supplied the limit.
    pub fn with_operation<R>(
        &self,
        key: Key,
        text: &str,
        then: impl FnOnce(&Operation<'_>) -> R,
    ) -> Option<R> {
        self.with_plan(key, text, |_, operation| then(operation))
    }

    /// Like [`Self::with_operation`], with the calendar windows of `now`.
    pub fn with_operation_at<R>(
        &self,
        key: Key,
        text: &str,
        now: Wall,
        then: impl FnOnce(&Operation<'_>) -> R,
    ) -> Option<R> {
        self.with_plan(key, text, |plan, operation| {
            if !self.has_long_term {
                return Some(then(operation));
            }
            let mut plan = plan.clone();
            self.apply_calendars(&mut plan, now, false);
            plan.operations.iter().find(|operation| operation.key == key).map(then)
        })?
    }

    /// Like [`Self::with_operation`], but also passes the operation's plan.
    pub(crate) fn with_plan<R>(
        &self,
        key: Key,
        text: &str,
        then: impl FnOnce(&Plan<'_>, &Operation<'_>) -> R,
    ) -> Option<R> {
        let (domain, entries) = Label::parse(text)?;
        let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
        let request = Request { domain, descriptors: &descriptors, hits_addend: 0 };
        let mut plan = Plan::new(&self.limits, &request);
        self.apply_records(&mut plan, RecordUse::Quotas);
        let matched = plan.operations.iter().find(|operation| operation.key == key);
        matched.map(|operation| then(&plan, operation))
    }

    /// Which headers this domain's answers carry.
    pub fn headers(&self, domain: &Domain) -> HeaderStyle {
        domain.options.headers.unwrap_or(self.responses.headers)
    }
}
