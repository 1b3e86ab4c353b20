//! Who is this, and may they: every step between a request and its verdict, in order.
//!
//! ```text
//! path and host   one spelling, or refused (400)
//! route           named by the proxy's operator, or found in the table (404)
//! credentials     what the route wants to be shown (400, 401, 503)
//! scopes, policy  whether this identity may (403)
//! ```

mod allowed;
mod charged;
#[cfg(test)]
mod hidden_tests;
mod provider;
mod rule;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use tollgate_core::names::Names;
use tollgate_core::path::{Ambiguous, Canonical, Tolerated, canonical};
use tollgate_core::route::{self, Routes, Wanted};
use tollgate_core::time::Wall;

pub use self::allowed::Allowed;
pub use self::charged::{Charged, Fact, Tier};
pub use self::provider::{By, Provider};
use self::provider::{Said, hidden, settle};
pub use self::rule::{Rule, Wants};
use crate::denied::{Denied, Kind};
use crate::{Asked, Identity, Invalid, Judgement, Policy, PolicyContext, Shown, Tried, jwt};

/// The name under which a proxy's operator says which route a request is on.
pub const ROUTE_KEY: &str = "route";

/// Why somebody is refused who shows nothing where something is wanted.
pub const NOTHING_SHOWN: &str = "nothing_shown";

/// Judges requests. It holds one configuration; another one is another authorizer.
#[derive(Default)]
pub struct Authorizer {
    routes: Routes<Arc<Rule>>,
    by_id: HashMap<Arc<str>, Arc<Rule>>,
    providers: Vec<Provider>,
    /// Headers in which credentials may stand.
    carriers: Names,
    tolerated: Tolerated,
}

/// Headers in which clients show credentials, maybe to the upstream alone.
const CARRIERS: [&str; 3] = ["authorization", "cookie", "x-api-key"];

/// What became of a request.
#[derive(Debug)]
pub struct Verdict<'a> {
    /// The route that it is on, if it came so far.
    pub route: Option<&'a Arc<str>>,
    /// Who it comes from, if that is known.
    pub identity: Option<Arc<Identity>>,
    /// What its route's shadow policy says, if there is one: for logs and metrics.
    pub shadow: Option<Judgement>,
    /// Whether it goes on.
    pub outcome: Result<Allowed<'a>, Denied>,
}

impl Authorizer {
    /// One for these routes. The rules name providers by their places.
    ///
    /// # Errors
    /// [`route::Unreachable`] if a route can never be met.
    pub fn new(
        routes: Vec<(route::Match, Arc<Rule>)>,
        providers: Vec<Provider>,
        tolerated: Tolerated,
    ) -> Result<Self, route::Unreachable> {
        let by_id = routes.iter().map(|(_, rule)| (Arc::clone(&rule.id), Arc::clone(rule)));
        let by_id = by_id.collect();
        let carriers = CARRIERS.into_iter().chain(providers.iter().flat_map(Provider::headers));
        let carriers = carriers.map(Into::into).collect();
        Ok(Self { by_id, routes: Routes::new(routes)?, providers, carriers, tolerated })
    }

    /// Whether nothing at all is allowed, because there are no routes.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The limits of the route of this name; none if there is no such route.
    pub fn limits(&self, route: &str) -> &[Charged] {
        self.by_id.get(route).map_or(&[], |rule| &rule.limits)
    }

    /// Judges a request that its proxy sends on as it came. Waits only for a provider's keys, and not for
    /// long.
    pub async fn judge<'a>(&'a self, asked: &Asked<'a>, now: Wall) -> Verdict<'a> {
        self.judge_with(self, asked, now).await
    }

    /// Judges a request by these routes, and by the providers of a newer configuration: each stands in for the
    /// one that has its name here. So keys and revocations are always the newest, and whatever a provider knew that
    /// is gone is refused.
    pub async fn judge_with<'a>(
        &'a self,
        newer: &'a Self,
        asked: &Asked<'a>,
        now: Wall,
    ) -> Verdict<'a> {
        let mut verdict = Verdict {
            route: None,
            identity: None,
            shadow: None,
            outcome: Err(Denied::new(Kind::Internal, "not_judged")),
        };
        verdict.outcome = self.judged(newer, asked, now, &mut verdict).await;
        verdict
    }

    async fn judged<'a>(
        &'a self,
        newer: &'a Self,
        asked: &Asked<'a>,
        now: Wall,
        verdict: &mut Verdict<'a>,
    ) -> Result<Allowed<'a>, Denied> {
        let path = canonical(asked.target, self.tolerated);
        let path = path.map_err(unclear)?;
        if path.has_moved {
            // The proxy would send another path than the one that is judged here.
            return Err(Denied::new(Kind::Invalid, "not_canonical"));
        }
        let readings = path.other_readings().map_err(unclear)?;
        let host = match asked.host {
            // A client of HTTP/1.0 named none, and whoever asks has found its route without.
            "" if asked.context.iter().any(|(key, _)| *key == ROUTE_KEY) => "".into(),
            host => route::host(host).ok_or(Denied::new(Kind::Invalid, "host"))?,
        };
        let rule = self.rule(asked, &host, &path, &readings)?;
        verdict.route = Some(&rule.id);
        let (identity, hidden) = self.identity(rule, newer, asked, now).await?;
        verdict.identity = Some(Arc::clone(&identity));
        if !rule.scopes.iter().all(|scope| identity.scopes.contains(scope)) {
            let challenges = rule.scope_challenges();
            return Err(Denied { challenges, ..Denied::new(Kind::Scope, "scope") });
        }
        let context = PolicyContext {
            asked,
            host: &host,
            path: path.matched(),
            identity: &identity,
            route: &rule.id,
            now,
        };
        let judge = |policy: &Arc<Policy>| judged_by(policy, &context, &readings);
        verdict.shadow = rule.shadow.as_ref().map(judge);
        match rule.allow.as_ref().map_or(Judgement::Allow, judge) {
            Judgement::Allow => {}
            Judgement::Deny => return Err(Denied::new(Kind::Forbidden, "policy")),
            Judgement::Error(reason) => return Err(Denied::new(Kind::Forbidden, reason)),
        }
        let first = rule.first.iter().find(|(_, policy)| judge(policy).is_allowed());
        let first = first.map(|(service, _)| service);
        Ok(Allowed { rule, identity, hidden, carriers: &self.carriers, first })
    }

    /// What goes on with a request of this route if nobody can be asked about it: it comes from nobody. Nothing
    /// does, where the route wants to be shown something.
    pub fn undecided(&self, route: &str) -> Option<Allowed<'_>> {
        let rule = self.by_id.get(route).filter(|rule| rule.wants == Wants::Nothing)?;
        let identity = Arc::new(Identity::anonymous(None));
        let (hidden, carriers) = (Vec::new(), &self.carriers);
        Some(Allowed { rule, identity, hidden, carriers, first: None })
    }

    /// What each provider says that a route asks: for whoever wants to know why.
    pub async fn said<'a>(
        &'a self,
        route: &str,
        asked: &Asked<'a>,
        now: Wall,
    ) -> Vec<(&'a str, Tried)> {
        let Some(rule) = self.by_id.get(route) else { return Vec::new() };
        let Wants::Shown { providers, .. } = &rule.wants else { return Vec::new() };
        let Ok(said) = self.ask(providers, self, asked, now).await else { return Vec::new() };
        let named = providers.iter().filter_map(|place| self.providers.get(*place));
        named
            .map(|provider| &*provider.name)
            .zip(said.into_iter().map(|said| said.judged.tried))
            .collect()
    }

    /// Asks providers, by their places; all at once, because each may wait for its keys, and a proxy waits
    /// for no sum of that.
    async fn ask<'a>(
        &'a self,
        providers: &[usize],
        newer: &'a Self,
        asked: &Asked<'a>,
        now: Wall,
    ) -> Result<Vec<Said<'a>>, Denied> {
        let known = providers.iter().map(|place| {
            let own = self.providers.get(*place)?;
            let is_newest = std::ptr::eq(self, newer);
            Some(if is_newest { Ok(own) } else { newer.provider(&own.name).ok_or(own) })
        });
        let known: Option<Vec<_>> = known.collect();
        let known = known.ok_or(Denied::new(Kind::Internal, "no_provider"))?;
        let mut said = match &*known {
            // Most routes ask one.
            [Ok(one)] => vec![one.say(asked, now).await],
            all => {
                let say = async |provider: &Result<&'a Provider, &'a Provider>| match provider {
                    Ok(provider) => provider.say(asked, now).await,
                    Err(gone) => gone.say(asked, now).await.refused(),
                };
                join_all(all.iter().map(say)).await
            }
        };
        settle(&mut said);
        Ok(said)
    }

    fn provider(&self, name: &str) -> Option<&Provider> {
        self.providers.iter().find(|provider| *provider.name == *name)
    }

    fn rule(
        &self,
        asked: &Asked<'_>,
        host: &str,
        path: &Canonical<'_>,
        readings: &[String],
    ) -> Result<&Rule, Denied> {
        let mut told = asked.context.iter().filter(|(key, _)| *key == ROUTE_KEY);
        let found = match told.next() {
            // One that is not here is a mistake of an operator: no other route stands in for it.
            Some((_, id)) => self.by_id.get(*id).ok_or("unknown_route"),
            None => {
                let wanted = Wanted {
                    host,
                    path: path.matched(),
                    method: asked.method,
                    query: path.query.unwrap_or_default(),
                    headers: &asked.headers,
                    source: asked.source,
                };
                let found = self.routes.find_for_all(&wanted, readings).map_err(unclear)?;
                found.map(|(_, rule)| rule).ok_or("no_route")
            }
        };
        found.map(|rule| &**rule).map_err(|reason| Denied::new(Kind::NoRoute, reason))
    }

    /// Who it is, and what showed it and is nobody else's matter.
    async fn identity<'a>(
        &'a self,
        rule: &'a Rule,
        newer: &'a Self,
        asked: &Asked<'a>,
        now: Wall,
    ) -> Result<(Arc<Identity>, Vec<Shown<'a>>), Denied> {
        let (requirement, providers) = match &rule.wants {
            Wants::Nothing => return Ok((Arc::new(Identity::anonymous(None)), Vec::new())),
            Wants::Deny => return Err(Denied::new(Kind::Forbidden, "route")),
            Wants::Shown { requirement, providers, .. } => (requirement, providers),
        };
        let said = self.ask(providers, newer, asked, now).await?;
        let nothing = || crate::Judged { tried: Tried::Missing, is_ambient: false };
        let judged = requirement.judge(&|place| {
            let at = providers.binary_search(&place).ok();
            at.and_then(|at| said.get(at))
                .map_or_else(nothing, |said: &Said<'_>| said.judged.clone())
        });
        let denied = match judged.tried {
            Tried::Known(identity) => return Ok((identity, hidden(&said))),
            Tried::Missing => Denied {
                challenges: rule.challenges(None),
                ..Denied::new(Kind::Unauthenticated, NOTHING_SHOWN)
            },
            Tried::Invalid(invalid) => {
                // Where a header may carry either, text without a token's form was meant as a key.
                let is_no_token = matches!(invalid, Invalid::Token(jwt::Refused::Form));
                let is_guess = is_no_token && said.iter().any(|one| one.is_wrong_key);
                let denied = Denied::from(invalid);
                Denied { is_wrong_key: denied.is_wrong_key || is_guess, ..denied }
            }
            Tried::Unavailable(unavailable) => Denied::from(unavailable),
        };
        let is_refused = denied.kind == Kind::Unauthenticated && denied.challenges.is_empty();
        let challenges = match is_refused {
            true => rule.challenges(Some(r#"error="invalid_token""#)),
            false => denied.challenges,
        };
        Err(Denied { challenges, ..denied })
    }
}

fn unclear(ambiguous: Ambiguous) -> Denied {
    Denied::new(Kind::Invalid, ambiguous.word())
}

/// What a policy says of a request, for all that upstreams may read in its path.
fn judged_by(policy: &Policy, context: &PolicyContext<'_>, readings: &[String]) -> Judgement {
    let paths = std::iter::once(context.path).chain(readings.iter().map(String::as_str));
    let mut judged = paths.map(|path| policy.judge(&PolicyContext { path, ..*context }));
    judged.find(|judgement| !judgement.is_allowed()).unwrap_or(Judgement::Allow)
}
