//! Authenticates and authorizes a request. The steps, in order:
//!
//! ```text
//! path and host   normalized, or refused (400)
//! route           named by the proxy's operator, or found in the table (404)
//! client address  one that the route allows (403)
//! credentials     those that the route requires (400, 401, 503)
//! client record   not suspended, and open to this provider (403)
//! scopes, policy  whether this identity is authorized (403)
//! screening       ends here, after the policies that read no body
//! lookalikes      the same for each route that an upstream may take the request for
//! ```

mod assumed;
mod assumed_credentials;
mod authorized;
mod client_record;
mod describe;
mod entry;
mod guards;
mod http_provider;
mod lookalikes;
mod mounts;
mod opaque_token;
mod own_keys;
mod policies;
mod provider;
#[cfg(test)]
mod provider_tests;
mod readings;
mod reconfirm;
mod request_part;
mod rule;
#[cfg(test)]
mod strip_tests;
mod table;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_core::name_set::NameSet;
use tollgate_core::path::{NormalizedPath, PathError, PathOptions, normalize};
use tollgate_core::route::{self, RouteRequest};
use tollgate_core::time::Wall;
use tollgate_runtime::boxed::out_of_line;

pub use self::authorized::Authorized;
pub use self::guards::EdgeGuards;
pub use self::http_provider::HttpProvider;
pub use self::mounts::OTHER_PATH_KEY;
use self::own_keys::KeyPlaces;
use self::policies::evaluate_policy;
use self::provider::{AuthnAttempt, Peers, carriers_to_strip, deduplicate};
pub use self::provider::{Provider, ProviderKind};
pub use self::reconfirm::KEPT_HEADERS_KEY;
pub use self::request_part::RequestPart;
pub use self::rule::{RouteAccess, Rule};
use self::table::Route;
pub use self::table::RuleTable;
use crate::denial::Denial;
use crate::reasons;
use crate::{
    Assumptions, AuthRequest, AuthnResult, Carrier, ClientStore, CredentialError, Identity,
    NormalizedTarget, Policy, PolicyContext, PolicyResult, Renames, Requirement, RouteLimit,
    SetCookies, jwt,
};

/// The context key with which a proxy names a request's route.
pub const ROUTE_KEY: &str = "route";

/// Authorizes requests under one immutable configuration.
#[derive(Default)]
pub struct Authorizer {
    table: Arc<RuleTable>,
    providers: Vec<Provider>,
    /// Headers that may carry credentials.
    carriers: NameSet,
    tolerated: PathOptions,
    /// The identity of every request on a public route.
    anonymous: Arc<Identity>,
    clients: Option<Arc<dyn ClientStore>>,
    renames: Arc<Renames>,
    /// Whether there is an `http` provider.
    has_services: bool,
    /// Where API keys are removed on every route.
    key_places: KeyPlaces,
    /// Whether an expression reads `identity.labels`.
    reads_labels: bool,
}

/// Common credential headers, possibly meant only for the upstream.
const CARRIERS: [&str; 3] = ["authorization", "cookie", "x-api-key"];

/// The result of authorizing a request.
#[derive(Debug)]
pub struct AuthVerdict<'a> {
    /// The matched route, if any.
    pub route: Option<&'a Arc<str>>,
    /// The caller's identity, if known.
    pub identity: Option<Arc<Identity>>,
    /// The shadow policy's result, if any, for logs and metrics.
    pub shadow: Option<PolicyResult>,
    /// The limits to charge, if the request is authorized. They may still deny it.
    pub limits: Cow<'a, [RouteLimit]>,
    /// Allowed or denied.
    pub outcome: Result<Authorized<'a>, Denial>,
    /// What services have set for the client. A later denial does not undo a session's renewal.
    pub cookies: SetCookies,
}

impl AuthVerdict<'_> {
    /// The verdict for a request that is denied before its route is known.
    #[inline]
    pub fn denied(denial: Denial) -> Self {
        Self {
            route: None,
            identity: None,
            shadow: None,
            limits: Cow::Borrowed(&[]),
            outcome: Err(denial),
            cookies: SetCookies::default(),
        }
    }

    #[inline]
    fn undecided() -> Self {
        Self::denied(Denial::new(reasons::NOT_JUDGED))
    }

    /// Denies the request, which then spends none of its route's limits.
    #[cold]
    pub fn deny(&mut self, denial: Denial) {
        self.outcome = Err(denial);
        self.limits = Cow::Borrowed(&[]);
    }
}

impl Authorizer {
    /// Creates an authorizer. Rules reference providers by index.
    pub fn new(table: Arc<RuleTable>, providers: Vec<Provider>, tolerated: PathOptions) -> Self {
        let carriers = CARRIERS.into_iter().chain(providers.iter().flat_map(Provider::headers));
        let carriers = carriers.map(Into::into).collect();
        let anonymous = Arc::new(Identity::anonymous(None));
        Self {
            table,
            has_services: providers.iter().any(|it| matches!(it.kind, ProviderKind::Http(_))),
            key_places: KeyPlaces::new(&providers),
            providers,
            carriers,
            tolerated,
            anonymous,
            clients: None,
            renames: Arc::default(),
            reads_labels: false,
        }
    }

    /// Applies the records of `clients` to every identity.
    #[must_use]
    pub fn with_clients(self, clients: Arc<dyn ClientStore>) -> Self {
        Self { clients: Some(clients), ..self }
    }

    /// Accepts the former names of tiers and providers in credentials and records.
    #[must_use]
    pub fn with_renames(self, renames: Arc<Renames>) -> Self {
        Self { renames, ..self }
    }

    /// Whether nothing at all is allowed, because there are no routes.
    pub fn is_empty(&self) -> bool {
        self.table.by_id.is_empty()
    }

    /// The limits of the route of this name; none if there is no such route.
    pub fn limits(&self, route: &str) -> &[RouteLimit] {
        self.table.by_id.get(route).map_or(&[], |rule| &rule.limits)
    }

    async fn run_checks<'a>(
        &'a self,
        newer: &'a Self,
        request: &AuthRequest<'a>,
        assumed: Option<&Assumptions>,
        now: Wall,
        verdict: &mut AuthVerdict<'a>,
    ) -> Result<Authorized<'a>, Denial> {
        let parsed;
        let (host, path) = match request.normalized {
            Some(NormalizedTarget { host, path, .. }) => (host, path),
            None => {
                self.table.check_spellings(&request.headers)?;
                parsed = self.normalize(request)?;
                (&*parsed.0, &parsed.1)
            }
        };
        let readings = path.alternatives().map_err(deny_ambiguous)?;
        let route = self.find_rule(request, host, path, &readings)?;
        let rule = &*route.rule;
        verdict.route = Some(&rule.id);
        if !rule.allows_source(request.source) {
            return Err(Denial::new(reasons::CLIENT_IP));
        }
        // The caller would run its handler, which no request on this route may reach.
        if rule.edge_guards.responds && request.is_from_code() {
            return Err(Denial::new(reasons::EDGE_ROUTE));
        }
        let (identity, mut stripped) = match assumed.and_then(|it| self.assume(rule, it)) {
            Some(identity) => (identity?, Vec::new()),
            None => {
                self.authenticate(rule, newer, request, assumed, now, &mut verdict.cookies).await?
            }
        };
        let identity = self.apply_record(newer, identity, assumed.is_some(), verdict)?;
        rule.check_scopes(&identity, assumed)?;
        let context = PolicyContext {
            request,
            host,
            path: path.matched(),
            identity: &identity,
            route: &rule.id,
            now,
        };
        let evaluate = |policy: &Arc<Policy>| evaluate_policy(policy, &context, &readings);
        if request.is_screening() {
            let policies = rule.allow.iter().filter(|it| it.body_keys().next().is_none());
            rule.check_policies(policies, &context, &readings, assumed)?;
            return Err(Denial::new(reasons::SCREENED));
        }
        verdict.shadow = rule.shadow.as_ref().map(evaluate);
        rule.check_policies(rule.allow.iter(), &context, &readings, assumed)?;
        let first = rule.first.iter().find(|(_, policy)| evaluate(policy).is_allowed());
        verdict.limits = Cow::Borrowed(&rule.limits);
        self.strip_own_keys(newer, rule, request, &mut stripped);
        Ok(Authorized {
            rule,
            route,
            fails_open: rule.fails_open,
            identity,
            stripped,
            carriers: &self.carriers,
            preferred_version: first.map(|(service, _)| service),
        })
    }

    /// The host and the path of a request that its proxy forwards as it is.
    fn normalize<'a>(
        &self,
        request: &AuthRequest<'a>,
    ) -> Result<(Cow<'a, str>, NormalizedPath<'a>), Denial> {
        let named = request.context_value(ROUTE_KEY);
        let host = match request.host {
            // An HTTP/1.0 client sent no host, and the caller routed without one.
            "" if named.is_some() => "".into(),
            host => route::normalize_host(host).ok_or(Denial::new(reasons::HOST))?,
        };
        let path = match named.and_then(|id| self.table.by_id.get(id)) {
            Some(own) => normalize(request.target, self.tolerated.union(own.matcher.path_forms)),
            None => self.table.routes.normalize(request.target, self.tolerated, || RouteRequest {
                headers: &request.headers,
                source: request.source,
                ..RouteRequest::new(&host, "", request.method)
            }),
        };
        let path = path.map_err(deny_ambiguous)?;
        if path.segments_changed {
            // The proxy would forward a different path from the one authorized.
            return Err(Denial::new(reasons::NOT_CANONICAL));
        }
        Ok((host, path))
    }

    /// Runs the providers at these indexes, which are those of the requirement.
    async fn run_providers<'a>(
        &'a self,
        requirement: &Requirement,
        providers: &[usize],
        newer: &'a Self,
        request: &AuthRequest<'a>,
        now: Wall,
    ) -> Result<Vec<AuthnAttempt<'a>>, Denial> {
        let is_newest = std::ptr::eq(self, newer);
        let resolve = |index: &usize| {
            let own = self.providers.get(*index);
            let own = own.ok_or(Denial::new(reasons::NO_PROVIDER))?;
            Ok(if is_newest { own } else { newer.provider(&own.name).unwrap_or(own) })
        };
        let all = if is_newest { &*self.providers } else { self.peers_under(newer) };
        // Most routes have one provider.
        if let [only] = providers {
            let peers = Peers { all, of_route: &[] };
            let mut results = vec![resolve(only)?.authenticate(request, peers, now).await];
            deduplicate(&mut results);
            return Ok(results);
        }
        let own = providers.iter().map(resolve).collect::<Result<Vec<_>, Denial>>()?;
        Ok(out_of_line(|| self.run_several(requirement, providers, &own, all, request, now)).await)
    }

    /// The newer providers, unless they lack one that a route of this configuration may rely on.
    #[cold]
    fn peers_under<'a>(&'a self, newer: &'a Self) -> &'a [Provider] {
        let has_all = self.providers.iter().all(|own| newer.provider(&own.name).is_some());
        if has_all { &newer.providers } else { &self.providers }
    }

    fn provider(&self, name: &str) -> Option<&Provider> {
        self.providers.iter().find(|provider| *provider.name == *name)
    }

    /// The rule of a route that the edge matched. The id is compared so that a position from
    /// another configuration cannot select another route's rule.
    fn rule_at(&self, index: usize, id: &str) -> Option<&Arc<Route>> {
        self.table.by_index.get(index).filter(|rule| *rule.id == *id)
    }

    fn find_rule(
        &self,
        request: &AuthRequest<'_>,
        host: &str,
        path: &NormalizedPath<'_>,
        readings: &[String],
    ) -> Result<&Route, Denial> {
        let mut named = request.context.iter().filter(|(key, _)| *key == ROUTE_KEY);
        let found = match named.next() {
            Some((_, id)) if let Some(target) = request.normalized => {
                self.rule_at(target.route_index, id).ok_or(reasons::UNKNOWN_ROUTE)
            }
            // An unknown id is an operator error; do not fall back to another route.
            Some((_, id)) => self.table.by_id.get(*id).ok_or(reasons::UNKNOWN_ROUTE),
            None => {
                let query = request.to_route_request(host, path);
                let found =
                    self.table.routes.find_unambiguous(&query, readings).map_err(deny_ambiguous)?;
                found
                    .and_then(|(_, index)| self.table.by_index.get(*index))
                    .ok_or(reasons::NO_ROUTE)
            }
        };
        found.map(|rule| &**rule).map_err(Denial::new)
    }

    /// Returns the identity and the credential carriers to strip.
    async fn authenticate<'a>(
        &'a self,
        rule: &'a Rule,
        newer: &'a Self,
        request: &AuthRequest<'a>,
        assumed: Option<&Assumptions>,
        now: Wall,
        cookies: &mut SetCookies,
    ) -> Result<(Arc<Identity>, Vec<Carrier<'a>>), Denial> {
        let (requirement, providers) = match &rule.access {
            RouteAccess::Public => return Ok((Arc::clone(&self.anonymous), Vec::new())),
            RouteAccess::Deny => return Err(Denial::new(reasons::ROUTE)),
            RouteAccess::Required { requirement, providers, .. } => (requirement, providers),
        };
        let mut results = self.run_providers(requirement, providers, newer, request, now).await?;
        for attempt in &mut results {
            cookies.merge(std::mem::take(&mut attempt.cookies));
        }
        if let Some(assumed) = assumed {
            self.assume_credentials(&assumed.credentials, providers, now, &mut results);
        }
        let missing = || crate::AuthnOutcome::new(AuthnResult::Missing);
        let outcome = requirement.evaluate(&|index| {
            let at = providers.binary_search(&index).ok();
            at.and_then(|at| results.get(at))
                .map_or_else(missing, |one: &AuthnAttempt<'_>| one.outcome.clone())
        });
        let denied = match outcome.result {
            AuthnResult::Verified(identity) => match rule.check_claims(&identity) {
                Ok(()) => return Ok((identity, carriers_to_strip(&results))),
                Err(denial) => denial,
            },
            AuthnResult::Missing => Denial::new(reasons::NO_CREDENTIALS),
            AuthnResult::Invalid(invalid) => {
                // Where a header may carry either, text without a token's form was meant as a key.
                let is_no_token =
                    matches!(invalid, CredentialError::Token(jwt::JwtError::Malformed));
                let is_guess = is_no_token && results.iter().any(|one| one.is_wrong_key);
                let denied = Denial::from(invalid);
                Denial { is_wrong_key: denied.is_wrong_key || is_guess, ..denied }
            }
            AuthnResult::Unavailable(unavailable) => Denial::from(unavailable),
        };
        Err(rule.challenge(denied))
    }
}

fn deny_ambiguous(ambiguous: PathError) -> Denial {
    Denial::new(ambiguous.error_code())
}
