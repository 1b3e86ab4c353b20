//! Describes the providers, and what routes require of a request.

use tollgate_core::time::Wall;

use super::{Authorizer, Provider, ROUTE_KEY, Route, RouteAccess, Rule};
use crate::{AuthRequest, AuthnResult, RequestPart, Requirement};

impl Authorizer {
    /// All providers.
    pub fn providers(&self) -> &[Provider] {
        &self.providers
    }

    /// The rule of the route of this name.
    pub fn rule(&self, route: &str) -> Option<&Rule> {
        self.table.by_id.get(route).map(|route| &*route.rule)
    }

    /// The ID of the route that a proxy names for a request, or that the request matches.
    pub fn route_of<'a>(&'a self, request: &AuthRequest<'a>) -> Option<&'a str> {
        request.context_value(ROUTE_KEY).or_else(|| {
            let (host, path) = self.normalize(request).ok()?;
            let route = self.find_rule(request, &host, &path, &path.alternatives().ok()?);
            Some(&*route.ok()?.id)
        })
    }

    /// Whether the client's address selects any route, or any route's rules read it.
    pub fn reads_address(&self) -> bool {
        let reads = |it: &Route| !it.matcher.sources.is_empty() || it.reads(RequestPart::Address);
        self.table.by_index.iter().any(|route| reads(route))
    }

    /// The credentials that a route requires: `none`, `deny`, or providers, as in `keys or users`.
    pub fn describe_access(&self, route: &str) -> String {
        match self.table.by_id.get(route).map(|rule| &rule.access) {
            Some(RouteAccess::Public) => "none".to_owned(),
            Some(RouteAccess::Required { requirement, .. }) => self.describe(requirement, false),
            Some(RouteAccess::Deny) | None => "deny".to_owned(),
        }
    }

    /// Whether the provider exists, but the route requires the credentials of others.
    pub fn excludes_provider(&self, route: &str, provider: &str) -> bool {
        let access = self.table.by_id.get(route).map(|rule| &rule.access);
        let Some(RouteAccess::Required { providers, .. }) = access else { return false };
        let index = self.providers.iter().position(|it| *it.name == *provider);
        index.is_some_and(|index| !providers.contains(&index))
    }

    /// The result of each of the route's providers, for diagnostics.
    pub async fn explain<'a>(
        &'a self,
        route: &str,
        request: &AuthRequest<'a>,
        now: Wall,
    ) -> Vec<(&'a str, AuthnResult)> {
        let Some(rule) = self.table.by_id.get(route) else { return Vec::new() };
        let RouteAccess::Required { requirement, providers, .. } = &rule.access else {
            return Vec::new();
        };
        let results = self.run_providers(requirement, providers, self, request, now).await;
        let named = providers.iter().filter_map(|index| self.providers.get(*index));
        named
            .map(|provider| &*provider.name)
            .zip(results.into_iter().flatten().map(|one| one.outcome.result))
            .collect()
    }

    fn describe(&self, requirement: &Requirement, is_nested: bool) -> String {
        let join = |all: &[_], word| {
            Vec::from_iter(all.iter().map(|it| self.describe(it, true))).join(word)
        };
        let text = match requirement {
            Requirement::Provider(at) => {
                return self.providers.get(*at).map(|it| it.name.to_string()).unwrap_or_default();
            }
            Requirement::Any(all) | Requirement::All(all) if let [one] = &**all => {
                return self.describe(one, is_nested);
            }
            Requirement::Any(all) => join(all, " or "),
            Requirement::All(all) | Requirement::AllFrom(all, _) => join(all, " and "),
            Requirement::Scoped(inner, scopes) => {
                format!("{} with `{}`", self.describe(inner, true), scopes.join(" "))
            }
            Requirement::Optional(inner, _) => {
                format!("{} or anonymous", self.describe(inner, true))
            }
        };
        if is_nested { format!("({text})") } else { text }
    }
}
