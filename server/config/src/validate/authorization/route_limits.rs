//! Validates how routes and the section `authorization` use the named limits.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ipnet::IpNet;
use tollgate_auth::{LimitAttribute, Renames, RouteAccess, RouteLimit, Tiers};
use tollgate_core::limit::{Bound, NamedLimitRef, Overflow, Rules};
use tollgate_core::route::PathPattern;

use super::expressions::Expressions;
use super::limit_sources::{SourceError, SourceParser};
use super::{Field, limit_costs, limit_pairs, limit_response, limit_tiers, limit_warnings};
use crate::authorization::Provider;
use crate::named_limits;
use crate::raw::lengths::{ALLOW_FROM_MAX, ROUTE_LIMITS_MAX};
use crate::raw::{RawConfig, RawLimit, RawLimitUse, RawRoute};
use crate::report::excerpt;
use crate::validate::listeners::networks;

/// A key of a limit's `by`, and its source.
type Key = (Arc<str>, LimitAttribute);

/// The named limits, before any route adds its values, condition and cost.
pub(super) struct NamedLimits<'a> {
    raw: &'a RawConfig,
    renames: &'a Arc<Renames>,
    expressions: &'a Expressions,
    providers: &'a [Provider],
    by_name: BTreeMap<Arc<str>, RouteLimit>,
    /// The limits and keys for which some route supplies a credential. All routes must hash them,
    /// or they would not share a counter.
    secret_keys: BTreeSet<(&'a str, &'a str)>,
    /// For each limit and key, whether its first route merges spellings.
    merges_spellings: RefCell<BTreeMap<[Arc<str>; 2], bool>>,
}

impl<'a> NamedLimits<'a> {
    pub(super) fn new(
        root: &Field<'_>,
        raw: &'a RawConfig,
        rules: &Rules,
        renames: &'a Arc<Renames>,
        expressions: &'a Expressions,
        providers: &'a [Provider],
    ) -> Self {
        let parser =
            SourceParser { expressions, providers, patterns: &Arc::default(), is_exact: false };
        let mut secret_keys = BTreeSet::new();
        for entry in raw.routes.iter().flat_map(|route| &route.limits) {
            let is_secret =
                |(_, source): &(_, &String)| source.contains(':') && parser.is_secret(source);
            for (key, _) in entry.values.iter().filter(is_secret) {
                secret_keys.extend(entry.names().map(|name| (name.as_str(), key.as_str())));
            }
        }
        let mut all = Self {
            raw,
            renames,
            expressions,
            providers,
            by_name: BTreeMap::new(),
            secret_keys,
            merges_spellings: RefCell::default(),
        };
        let exempt =
            network_list(&root.key("authorization").key("exempt"), &raw.authorization.exempt);
        let exempt = exempt.into();
        let mut tiers = limit_tiers::by_limit(raw);
        for (name, limit) in &raw.limits {
            let tiers = tiers.remove(name).unwrap_or_default();
            let defined = all.define(root, rules, name, limit, &exempt, &tiers);
            all.by_name.extend(defined.map(|limit| (Arc::clone(&limit.name), limit)));
        }
        for (tier, settings) in &raw.tiers {
            for limit in settings.quotas.keys() {
                all.find(&root.key("tiers").key(tier).key(limit), limit);
            }
        }
        all
    }

    /// All of them, with the top-level `tiers`.
    pub(super) fn into_list(self) -> Box<[RouteLimit]> {
        self.by_name.into_values().collect()
    }

    /// The limits of a route that has these path patterns.
    pub(super) fn of_route(
        &self,
        field: &Field<'_>,
        route: &RawRoute,
        access: Option<&RouteAccess>,
        mut patterns: Vec<PathPattern>,
    ) -> Box<[RouteLimit]> {
        let section = field.key("limits");
        if !section.is_reported() {
            limit_tiers::refuse_unused(&field.key("tiers"), &route.tiers, &route.limits);
        }
        patterns.sort_by_cached_key(PathPattern::precedence);
        let providers = match access {
            Some(RouteAccess::Public) => Some(Vec::new()),
            Some(RouteAccess::Required { providers, .. }) => {
                providers.iter().map(|index| self.providers.get(*index)).collect()
            }
            Some(RouteAccess::Deny) | None => None,
        };
        let mut all = self.resolve(&section, &route.limits, &patterns.into(), |field, limit| {
            limit_warnings::warn_of_use(field, self.raw, route, limit);
            self.warn_of_mixed_spellings(field, limit);
            if let Some(providers) = &providers {
                limit_warnings::warn_of_absent_values(field, limit, providers);
            }
        });
        limit_costs::validate_route(field, self.raw, route, &mut all);
        for limit in &mut all {
            let Some((quota, raw)) = limit.quota.as_ref().zip(self.raw.limits.get(&*limit.name))
            else {
                continue;
            };
            let tiers = limit_tiers::of_limit(
                &field.key("tiers"),
                route.tiers.iter(),
                &self.renames.tiers,
                Some(&route.id),
                &limit.name,
                quota,
                raw,
            );
            limit.tiers.override_with(tiers);
        }
        all.into()
    }

    /// No spelling suits both routes: merging would join identities that their issuer tells apart.
    fn warn_of_mixed_spellings(&self, field: &Field<'_>, limit: &RouteLimit) {
        let mut first = self.merges_spellings.borrow_mut();
        for (key, source) in &limit.by {
            let merges = source.merges_spellings();
            if *first.entry([Arc::clone(&limit.name), Arc::clone(key)]).or_insert(merges) != merges
            {
                let message = format!(
                    "limit `{}` merges the spellings of `{}` on only some routes, so a value such \
                     as `Ann` has two counters",
                    limit.name,
                    excerpt(key)
                );
                field.warn(message, "use a limit for each source, or set `exact_values: true`");
            }
        }
    }

    /// Limits that are charged before authentication.
    pub(super) fn before_auth(&self, field: &Field<'_>, names: &[String]) -> Box<[RouteLimit]> {
        let entry = |name: &String| RawLimitUse { name: name.clone(), ..RawLimitUse::default() };
        let uses: Vec<_> = names.iter().map(entry).collect();
        self.resolve(field, &uses, &Arc::default(), refuse_after_auth).into()
    }

    /// A key that no request has is an error only once a route uses the limit, because callers of
    /// the decision API may supply any key.
    fn define(
        &self,
        root: &Field<'_>,
        rules: &Rules,
        name: &str,
        raw: &RawLimit,
        always_exempt: &Arc<[IpNet]>,
        with_quota: &[&String],
    ) -> Option<RouteLimit> {
        let section = root.key("limits");
        let field = section.key(name);
        let when = self.expressions.policy(&field.key("when"), &raw.when);
        limit_warnings::warn_of_condition(&field.key("when"), when.as_deref());
        let exempt = match &*network_list(&field.key("exempt"), &raw.exempt) {
            [] => Arc::clone(always_exempt),
            own => [own, always_exempt].concat().into(),
        };
        let response = limit_response::validate(&field, raw);
        let (limit, NamedLimitRef { by, .. }) = named_limits::find(rules, name)?;
        let Bound::Limited(quota) = limit.bound else { return None };
        let no_patterns = Arc::default();
        let parser = self.parser(raw, &no_patterns);
        let attribute = |key: &str| parser.parse(key).unwrap_or(LimitAttribute::Supplied);
        let Renames { limits, tiers, providers } = &**self.renames;
        let has_renames =
            !(limits.all(name).is_empty() && tiers.is_empty() && providers.is_empty());
        Some(RouteLimit {
            by: by.iter().map(|key| (Arc::clone(key), attribute(key))).collect(),
            tiers: Tiers::new(limit_tiers::of_limit(
                &root.key("tiers"),
                with_quota.iter().map(|name| (*name, &self.raw.tiers[*name].quotas)),
                tiers,
                None,
                name,
                &quota,
                raw,
            )),
            name: name.into(),
            renames: has_renames.then(|| Arc::clone(self.renames)),
            quota: Some(quota),
            time_zone: limit.calendar.as_ref().map(|calendar| calendar.zone().into()),
            is_shadow: limit.shadow || self.raw.ratelimit.shadow_mode,
            is_hidden: limit.is_hidden,
            exempt,
            when,
            on_missing: raw.on_missing.map(Into::into).unwrap_or_default(),
            wait: limit.wait,
            response,
            ..RouteLimit::default()
        })
    }

    /// The limit of this name. Reports an unknown name, but not a limit that is itself invalid.
    pub(super) fn find(&self, field: &Field<'_>, name: &str) -> Option<(&RouteLimit, &RawLimit)> {
        let found = self.by_name.get(name).zip(self.raw.limits.get(name));
        if found.is_none() && !field.document().has("limits", name) {
            let remedy = "define `limits: {NAME: {by: [ip], rate: 10/s}}` at the top level and \
                          write that name here";
            field.unknown("limit", name, field.document().names("limits"), remedy);
        }
        found
    }

    /// The valid entries of a list of limits, each passed to `inspect`.
    fn resolve(
        &self,
        section: &Field<'_>,
        uses: &[RawLimitUse],
        patterns: &Arc<[PathPattern]>,
        inspect: impl Fn(&Field<'_>, &RouteLimit),
    ) -> Vec<RouteLimit> {
        let mut all: Vec<RouteLimit> = Vec::new();
        if !section.check_len(uses.iter().flat_map(RawLimitUse::names).count(), ROUTE_LIMITS_MAX) {
            return all;
        }
        for (field, entry) in section.items(uses) {
            if field.key("name").is_reported() {
                continue;
            }
            let Some((limit, raw)) = self.find_unlisted(&field, &entry.name, &all) else {
                continue;
            };
            let route_when = self.expressions.policy(&field.key("when"), &entry.when);
            let (cost, hold) = limit_costs::validate(&field, entry, raw, self.expressions);
            let Some(by) = self.sources(&field, entry, limit, raw, patterns) else { continue };
            let mut first = RouteLimit { by, route_when, cost, hold, ..limit.clone() };
            if !entry.otherwise.is_empty() {
                first.overflow = Overflow::First;
            } else if field.key("else").is_written() {
                let message = "an empty `else` has no effect: requests beyond the limit are denied";
                field.key("else").warn(message, "name the limit that takes them, or remove `else`");
            }
            inspect(&field, &first);
            all.push(first.clone());
            let key = field.key("else");
            if first.overflow == Overflow::First
                && let Some((limit, raw)) = self.find_unlisted(&key, &entry.otherwise, &all)
            {
                let has_keys = limit.by.iter().map(|by| &by.0).eq(first.by.iter().map(|by| &by.0));
                let by =
                    has_keys.then(|| self.sources(&field, entry, limit, raw, patterns)).flatten();
                let RouteLimit { name, renames, tiers, quota, is_hidden, response, .. } =
                    limit.clone();
                let (by, overflow) = (by.unwrap_or_else(|| first.by.clone()), Overflow::Second);
                let second = RouteLimit {
                    name,
                    renames,
                    by,
                    tiers,
                    quota,
                    is_hidden,
                    overflow,
                    response,
                    ..first.clone()
                };
                limit_pairs::validate(&key, self.raw, &first, &second);
                all.push(second);
            }
        }
        all
    }

    fn find_unlisted(
        &self,
        field: &Field<'_>,
        name: &str,
        listed: &[RouteLimit],
    ) -> Option<(&RouteLimit, &RawLimit)> {
        let (limit, raw) = self.find(field, name)?;
        if listed.iter().any(|other| other.name == limit.name) {
            field.error(format!("limit `{}` is listed twice", limit.name));
            return None;
        }
        Some((limit, raw))
    }

    /// Like [`keys`], and marks the values that any route takes from a credential.
    fn sources(
        &self,
        field: &Field<'_>,
        entry: &RawLimitUse,
        limit: &RouteLimit,
        raw: &RawLimit,
        patterns: &Arc<[PathPattern]>,
    ) -> Option<Box<[Key]>> {
        let mut by = keys(field, entry, limit, &self.parser(raw, patterns))?;
        for (key, attribute) in &mut by {
            if let LimitAttribute::Value(source) = attribute {
                Arc::make_mut(source).is_secret |= self.secret_keys.contains(&(&limit.name, key));
            }
        }
        Some(by)
    }

    fn parser<'p>(&'p self, raw: &RawLimit, patterns: &'p Arc<[PathPattern]>) -> SourceParser<'p> {
        let Self { expressions, providers, .. } = *self;
        SourceParser { expressions, providers, patterns, is_exact: raw.exact_values }
    }
}

/// A bounded list of networks: every request is compared with each.
pub(super) fn network_list(field: &Field<'_>, raw: &[String]) -> Vec<IpNet> {
    if field.check_len(raw.len(), ALLOW_FROM_MAX) { networks(field, raw) } else { Vec::new() }
}

/// The limit's keys with their sources in the entry at `field`; `None` if one has no source.
fn keys(
    field: &Field<'_>,
    entry: &RawLimitUse,
    limit: &RouteLimit,
    parser: &SourceParser<'_>,
) -> Option<Box<[Key]>> {
    let (values, section) = (field.key("values"), field.section("limits"));
    let known = || limit.by.iter().map(|(key, _)| &**key);
    let unknown: Vec<_> = entry.values.keys().filter(|key| !known().any(|it| it == *key)).collect();
    for key in &unknown {
        values.key(key).unknown("key", key, known(), "write a key of the limit's `by`");
    }
    if !unknown.is_empty() || values.is_reported() {
        return None;
    }
    let source = |(index, key): (usize, &str)| {
        let supplied = entry.values.get(key);
        let parsed = parser.parse(supplied.map_or(key, String::as_str));
        let report = |SourceError { message, help }| match supplied {
            Some(_) => values.key(key).error_with_help(message, help.as_deref()),
            // Only this route's path lacks the parameter.
            None if key.starts_with("path:") => {
                let message =
                    format!("limit `{}` counts by `{}`: {message}", limit.name, excerpt(key));
                field.error_with_help(message, help.as_deref());
            }
            None => {
                section
                    .key(&limit.name)
                    .key("by")
                    .index(index)
                    .error_once(message, help.as_deref());
            }
        };
        Some((Arc::from(key), parsed.map_err(report).ok()?))
    };
    let all: Vec<_> = known().enumerate().map(source).collect();
    all.into_iter().collect()
}

/// Refuses the use of a limit before authentication, if it reads what is known only afterwards.
fn refuse_after_auth(field: &Field<'_>, limit: &RouteLimit) {
    let name = &limit.name;
    if limit.hold.is_some() {
        let message = format!("the concurrency limit `{name}` cannot apply before authentication");
        return field.reject(message, "move the limit to `route_defaults.limits`");
    }
    let message = match limit.by.iter().find(|(_, attribute)| !attribute.is_pre_auth()) {
        Some((key, _)) => format!("limit `{name}` counts by `{}`, which is", excerpt(key)),
        None if limit.when.as_ref().is_some_and(|when| when.inputs().has_identity) => {
            format!("the `when` of limit `{name}` reads the identity or the route, which are")
        }
        None if limit.body_keys().next().is_some() => {
            format!("the `when` of limit `{name}` reads the body, which is")
        }
        None => return limit_warnings::warn_of_early_use(field, limit),
    };
    field.reject(
        format!("{message} not known before authentication"),
        "move the limit to `route_defaults.limits`, or count by `ip`, `host`, `method`, `path`, a \
         header, a query parameter or a cookie",
    );
}
