//! Finds the `jwt_authn` filters of a file, with the parts of Envoy around them.

use std::collections::BTreeSet;

use super::rewrites::derived_headers;
use super::{Field, Findings};

/// The filter's usual name, and the namespace of the metadata that it writes.
pub(super) const FILTER_NAME: &str = "envoy.filters.http.jwt_authn";

const FIELDS: [&str; 8] = [
    "@type",
    "providers",
    "rules",
    "filter_state_rules",
    "bypass_cors_preflight",
    "requirement_map",
    "strip_failure_response",
    "stat_prefix",
];

/// A filter and its surroundings. Those that the file lacks are absent.
#[derive(Clone, Copy, Default)]
pub(super) struct Filter<'a> {
    /// The `JwtAuthentication`.
    pub(super) config: Field<'a>,
    /// The element of `http_filters` that holds it.
    pub(super) entry: Field<'a>,
    /// The `HttpConnectionManager`.
    pub(super) manager: Field<'a>,
    /// The manager's `RouteConfiguration`.
    pub(super) routes: Field<'a>,
    listener: Field<'a>,
    file: Field<'a>,
}

/// The filters of `file`. `routes_file` has the routes that `file` lacks.
pub(super) fn find<'a>(
    file: Field<'a>,
    routes_file: Option<Field<'a>>,
) -> Result<Vec<Filter<'a>>, String> {
    let mut filters = Vec::new();
    visit(file, Filter { file, ..Filter::default() }, &mut filters);
    let mut tables = routes_file.unwrap_or(file).descendants();
    tables.retain(|value| value.get("virtual_hosts").is_present());
    for filter in &mut filters {
        filter.routes = filter.manager.get("route_config");
        if filter.routes.is_present() {
            continue;
        }
        let name = filter.manager.get("rds").get("route_config_name").text();
        let found = match (name, tables.as_slice()) {
            (Some(_), _) => tables.iter().find(|table| table.get("name").text() == name),
            (None, [only]) if !filter.manager.get("scoped_routes").is_present() => Some(only),
            (None, _) => None,
        };
        match (found, name) {
            (Some(table), _) => filter.routes = *table,
            (None, _) if routes_file.is_none() => {}
            (None, Some(name)) => {
                return Err(format!("the file of `--routes` has no route configuration `{name}`"));
            }
            (None, None) => {
                return Err(format!(
                    "`--routes` needs one mapping with `virtual_hosts`, and a filter without \
                     `scoped_routes`; the file has {} such mappings",
                    tables.len()
                ));
            }
        }
    }
    Ok(filters)
}

/// The depth of a document is bounded when it is read.
fn visit<'a>(value: Field<'a>, mut around: Filter<'a>, found: &mut Vec<Filter<'a>>) {
    if let Some(config) = filter_config(value) {
        return found.push(Filter { config, ..around });
    }
    if value.get("filter_chains").is_present() || value.get("default_filter_chain").is_present() {
        around.listener = value;
    }
    let http_filters = value.get("http_filters");
    for entry in http_filters.repeated() {
        visit(entry, Filter { entry, manager: value, ..around }, found);
    }
    for inner in value.list().chain(value.entries().map(|(_, inner)| inner)) {
        if !inner.is_same(http_filters) {
            visit(inner, around, found);
        }
    }
}

fn filter_config(value: Field<'_>) -> Option<Field<'_>> {
    let is_typed = |key| value.get(key).scalar().ends_with(".JwtAuthentication");
    if is_typed("type_url") {
        return Some(value.get("value"));
    }
    let rule_keys = ["rules", "requirement_map", "filter_state_rules"];
    let has_rules = rule_keys.iter().any(|key| value.get(key).is_present());
    if is_typed("@type") || has_rules && value.get("providers").entries().next().is_some() {
        return Some(value);
    }
    None
}

impl<'a> Filter<'a> {
    /// The key of its settings on routes.
    pub(super) fn name(&self) -> &'a str {
        self.entry.get("name").text().unwrap_or(FILTER_NAME)
    }

    /// Where it is, for a list of choices.
    pub(super) fn place(&self) -> String {
        let port = self.listener.get("address").get("socket_address").get("port_value");
        if let Some(name) = self.listener.get("name").text() {
            format!(" (listener `{name}`)")
        } else if let Some(port) = port.number() {
            format!(" (port {port})")
        } else {
            String::new()
        }
    }

    /// Whether Envoy reads `Host` as Tollgate does, without a port or a final dot.
    pub(super) fn normalizes_host(&self) -> bool {
        let keys = ["strip_any_host_port", "strip_trailing_host_dot"];
        keys.iter().all(|key| self.manager.get(key).boolean() == Some(true))
    }

    /// The element `entry` of `http_filters`, and the settings that routes have for it.
    pub(super) fn settings_of(&self, entry: Field<'a>) -> Vec<Field<'a>> {
        let name = entry.get("name").scalar();
        let mut settings = self.routes.descendants();
        for value in &mut settings {
            *value = route_settings(*value).get(&name);
        }
        settings.push(entry);
        settings
    }

    /// Reports what decides about requests beside the filter's providers and rules.
    pub(super) fn review_surroundings(&self, findings: &mut Findings) {
        for name in self.config.others(&FIELDS) {
            findings.unknown_guards.push(format!(
                "the filter has the unknown field `{name}`; correct or remove it, and import again"
            ));
        }
        for name in derived_headers(self) {
            findings.notes.push(format!(
                "Envoy fills the header `{name}` from the JWT; it is reserved but stays \
                 empty, so map it to a claim in `authorization.headers`"
            ));
        }
        self.review_other_filters(findings);
        if !self.routes.is_present() {
            self.review_missing_routes(findings);
        }
    }

    fn review_other_filters(&self, findings: &mut Findings) {
        let mut skipped = Vec::new();
        for entry in self.manager.get("http_filters").repeated() {
            let name = entry.get("name").scalar();
            if entry.is_same(self.entry) || name.ends_with("router") {
                continue;
            }
            let judges_jwts = |it: &Field<'_>| it.mentions("jwt_authn") || it.mentions("http.rbac");
            if self.settings_of(entry).iter().any(judges_jwts) {
                findings.unknown_guards.push(format!(
                    "the filter `{name}` may decide by the JWT too; write its rules as `allow` \
                     policies, and then remove `route_defaults`"
                ));
            } else {
                skipped.push(format!("`{name}`"));
            }
        }
        if !skipped.is_empty() {
            findings.notes.push(format!(
                "the other filters were not imported: {}; keep them in Envoy or replace them",
                skipped.join(", ")
            ));
        }
    }

    /// A route can replace any rule with an entry of `requirement_map`.
    fn review_missing_routes(&self, findings: &mut Findings) {
        const REMEDY: &str = "pass the file with Envoy's routes as `--routes FILE`";
        let rules = self.config.get("rules").repeated();
        let used: BTreeSet<_> =
            rules.iter().filter_map(|rule| rule.get("requirement_name").text()).collect();
        let mut names = self.config.get("requirement_map").entries().map(|(name, _)| name);
        let has_settings = |value: &Field<'_>| route_settings(*value).mentions("jwt_authn");
        if let Some(name) = names.find(|name| !used.contains(name)) {
            findings.unknown_guards.push(format!(
                "no rule uses the requirement `{name}`, so the guess is that a route does; \
                 {REMEDY}, or remove the requirement"
            ));
        } else if self.file.descendants().iter().any(has_settings) {
            findings.unknown_guards.push(format!(
                "routes have settings for `jwt_authn`, but it is unclear whether they belong to \
                 this filter; {REMEDY}"
            ));
        } else {
            findings.notes.push(format!(
                "the filter's routes are not in the file, so the guess is that none has its own \
                 `jwt_authn` settings; if one does, {REMEDY}"
            ));
        }
    }
}

/// The settings that a route, a virtual host or a route configuration has for filters, by name.
pub(super) fn route_settings(owner: Field<'_>) -> Field<'_> {
    let typed = owner.get("typed_per_filter_config");
    if typed.is_present() { typed } else { owner.get("per_filter_config") }
}
