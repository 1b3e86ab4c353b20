//! The authorization part of a configuration snapshot: routes, providers and their limits.
//!
//! It is data only. The publisher swaps it together with the limits, and `authorize` evaluates it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use tollgate_auth::jwt::Revocations;
use tollgate_auth::{
    AuthRequest, Authorizer, Client, ClientStore as _, Issuer, Renames, RouteLimit, Tier, Tiers,
};
use tollgate_config::authorization::{DecisionLog, InvalidKeyLimit, OnRouteMismatch};
use tollgate_config::stranded::Definitions;
use tollgate_config::{IssueSettings, Rollout, RoutesVersion, Webhook};
use tollgate_edge::{BodyReader, DenialFormats, EdgeRules, RouteTable, TrustedProxies};
use tollgate_registry::{BlockTable, Registry};

use super::{RouteSettings, ValueSources};
use crate::key_throttle::KeyThrottle;

/// The active authorization state. The default denies everything.
#[derive(Default)]
pub struct Authorization {
    /// The routes and authentication providers.
    pub authorizer: Authorizer,
    /// The edge's view of the routes: their actions and upstreams.
    pub table: Arc<RouteTable>,
    /// The routes' error formats, for other proxies than the edge.
    pub denial_formats: DenialFormats,
    /// The routes' answers and protective edits, for other proxies than the edge, by id.
    pub edge_rules: HashMap<Arc<str>, EdgeRules>,
    /// The readers of the routes whose rules read the body, by id.
    pub body_readers: HashMap<Arc<str>, Arc<BodyReader>>,
    /// The hash of each route's configuration, by id.
    pub hashes: HashMap<Arc<str>, Arc<str>>,
    /// The settings of each route that ext_proc applies too, by id.
    pub settings: HashMap<Arc<str>, RouteSettings>,
    /// Identifies the routes to other processes.
    pub version: Arc<RoutesVersion>,
    /// The trusted proxies in front of the proxies that ask for decisions.
    pub trusted_proxies: TrustedProxies,
    /// The proxies that a block must not contain.
    pub all_proxies: Vec<IpNet>,
    /// The blocks, which no configuration has.
    pub blocks: Arc<BlockTable>,
    /// The records of clients, likewise.
    pub clients: Option<Arc<Registry>>,
    /// The revocations of the file and of operators.
    pub revocations: Option<Arc<dyn Revocations>>,
    /// Limits charged for every request before authentication.
    pub before: Box<[RouteLimit]>,
    /// Limits on failed authentications.
    pub failed: Box<[RouteLimit]>,
    /// All named limits, sorted by name.
    pub named: Box<[RouteLimit]>,
    /// By limit and key, where routes read a value from the request. The decision API spells such
    /// values as they do.
    pub value_sources: ValueSources,
    /// Per-client and per-user limits, whose quotas can be overridden.
    pub personal: Box<[RouteLimit]>,
    /// Tiers that have quotas; sorted.
    pub tiers: Arc<[Box<str>]>,
    /// The issuers of the JWT providers.
    pub issuers: Box<[Issuer]>,
    /// How API keys are issued.
    pub issuing: IssueSettings,
    /// What the role `billing` may put into them.
    pub billing_grants: Arc<tollgate_config::BillingGrants>,
    /// The staleness bound for API keys and revocations; `None` for unbounded.
    pub staleness_max: Option<Duration>,
    /// The throttle for invalid API keys, and its threshold per address; `None` disables it.
    pub wrong_keys: Option<(Arc<KeyThrottle>, InvalidKeyLimit)>,
    /// What to do when a standalone edge uses an unknown route version.
    pub on_route_mismatch: OnRouteMismatch,
    /// Which decisions are logged.
    pub log: DecisionLog,
    /// New versions of services that may take over.
    pub rollouts: Arc<[Rollout]>,
    /// The receivers of events.
    pub webhooks: Arc<[Webhook]>,
    /// The certificate that the edge obtains by ACME.
    pub acme: Option<Arc<tollgate_config::Acme>>,
    /// Limits whose balances and history may be orphaned.
    pub retired_limits: Arc<[String]>,
    /// The former names of limits, tiers and providers.
    pub renames: Arc<Renames>,
    /// The parts that stored data can depend on.
    pub definitions: Arc<Definitions>,
}

impl Authorization {
    /// The reader of the request's body, if the decision depends on it.
    #[inline]
    pub fn body_reader(&self, request: &AuthRequest<'_>) -> Option<&Arc<BodyReader>> {
        if self.body_readers.is_empty() {
            return None;
        }
        self.body_readers.get(self.authorizer.route_of(request)?)
    }

    /// Whether the request's route has a concurrency limit with `wait`.
    pub(crate) fn waits_for_slots(&self, request: &AuthRequest<'_>) -> bool {
        let limits = self.authorizer.route_of(request).map(|id| self.authorizer.limits(id));
        limits.into_iter().flatten().any(tollgate_auth::RouteLimit::waits_for_slots)
    }

    /// Whether the route of this name has this hash.
    pub(crate) fn has_route(&self, route: &str, hash: &str) -> bool {
        self.hashes.get(route).is_some_and(|own| **own == *hash)
    }

    /// Whether an unknown version of a route is judged by this one.
    /// Whether a request may be judged by another version of its route.
    pub fn uses_latest(&self) -> bool {
        self.on_route_mismatch == OnRouteMismatch::UseNewest
    }

    pub(crate) fn route_count(&self) -> usize {
        self.hashes.len()
    }

    /// Whether this process may have missed a revocation or block for too long.
    #[inline]
    pub fn is_stale(&self) -> bool {
        self.clients.as_ref().is_some_and(|records| records.is_cut_off(self.staleness_max))
    }

    /// Whether any client may have a record.
    #[inline]
    pub fn has_clients(&self) -> bool {
        self.clients.as_ref().is_some_and(|clients| clients.has_clients())
    }

    /// The record of a client, with its stored names.
    pub fn client(&self, name: &str) -> Option<Arc<Client>> {
        self.clients.as_ref()?.client(name)
    }

    /// The limit that has or had this name, with the top-level tiers.
    pub fn named_limit(&self, name: &str) -> Option<&RouteLimit> {
        // They are sorted by name.
        let find = |name: &str| self.named.binary_search_by_key(&name, |limit| &limit.name).ok();
        self.named.get(find(name).or_else(|| find(self.renames.limits.current(name)))?)
    }

    /// The named limit as this route charges it, else its global definition.
    pub fn limit(&self, name: &str, route: &str) -> Option<&RouteLimit> {
        let of_route = self.authorizer.limits(route).iter().find(|limit| limit.has_name(name));
        of_route.or_else(|| self.named_limit(name))
    }

    /// The limit that takes the place of an earlier configuration's: one with the same counters, or
    /// one that applies before every version of a route.
    pub(super) fn successor(&self, earlier: &RouteLimit) -> Option<&RouteLimit> {
        let name = earlier.stored_name();
        let is_early = self.before.iter().chain(&self.failed).any(|it| it.has_name(name));
        self.named_limit(name).filter(|own| is_early || own.has_counters_of(earlier))
    }

    /// The `limit` of a route of `previous`, with its successor's numbers if it has one.
    pub(crate) fn updated_limit(
        &self,
        previous: &Self,
        route: &str,
        limit: &RouteLimit,
    ) -> RouteLimit {
        let Some(named) = self.successor(limit) else { return limit.clone() };
        let own = self.authorizer.limits(route).iter().find(|it| it.name == named.name);
        let mut updated = own.unwrap_or(named).as_used_by(limit);
        // A route that was renamed or removed keeps its own tiers.
        if own.is_none()
            && named.has_counters_of(limit)
            && previous.named_limit(&limit.name).is_some_and(|it| it.tiers != limit.tiers)
        {
            updated.tiers.clone_from(&limit.tiers);
        }
        if self.renames != previous.renames {
            // The identity has the names of `previous`.
            updated.name = Arc::clone(&limit.name);
            updated.renames.clone_from(&limit.renames);
            let rename = |tier: &Tier| {
                let stored = self.renames.tiers.stored(&tier.name);
                Tier { name: previous.renames.tiers.current(stored).into(), quota: tier.quota }
            };
            updated.tiers = Tiers::new(updated.tiers.iter().map(rename).collect());
        }
        updated
    }
}

/// Omits the contents, which include keys.
impl std::fmt::Debug for Authorization {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authorization").field("log", &self.log).finish_non_exhaustive()
    }
}
