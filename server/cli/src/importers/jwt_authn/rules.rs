//! Reads which requests need which requirement: the filter's rules, and the routes that replace them.

use super::filters::{FILTER_NAME, Filter, route_settings};
use super::requests::Requests;
use super::requirement::Requirements;
use super::rewrites::Rewrites;
use super::route_match::{self, Owner, Selector};
use super::table::{Access, Entry, Table};
use super::text_set::TextSet;
use super::{Field, Findings};

/// What a route of Envoy says about the filter.
#[derive(Clone, PartialEq)]
enum Setting {
    /// The filter's rules decide.
    Rules,
    Fixed(Access),
}

struct Reader<'a, 'b> {
    filter: &'b Filter<'a>,
    rewrites: &'b Rewrites,
    requirements: &'b mut Requirements<'a>,
    findings: &'b mut Findings,
}

/// The decisions of a filter, in the order in which Envoy tries them.
pub(super) fn read<'a>(
    filter: &Filter<'a>,
    rewrites: &Rewrites,
    requirements: &mut Requirements<'a>,
    findings: &mut Findings,
) -> Result<Vec<Entry>, String> {
    let mut reader = Reader { filter, rewrites, requirements, findings };
    let mut table = reader.rules()?;
    if reader.depends_on_routes() {
        table = reader.virtual_hosts(&table)?;
    }
    if filter.config.get("bypass_cors_preflight").boolean() == Some(true) {
        let mut preflight = Requests { methods: vec!["OPTIONS".to_owned()], ..Requests::default() };
        for name in ["origin", "access-control-request-method"] {
            preflight.headers.extend(TextSet::regex(".+").map(|set| (name.to_owned(), set)));
            if rewrites.changes(name) {
                preflight.unconverted = Some(format!(
                    "the condition on the header `{name}`, which Envoy strips or sets,"
                ));
            }
        }
        table.prepend("cors-preflight", &preflight.into(), &table.without_filter())?;
    }
    Ok(table.resolve())
}

impl<'a> Reader<'a, '_> {
    fn uniform(&self, id: &str, access: Access) -> Table {
        Table::new(id, access, self.filter.normalizes_host())
    }

    fn rules(&mut self) -> Result<Table, String> {
        let config = self.filter.config;
        let mut rules = Vec::new();
        for (index, rule) in config.get("rules").repeated().into_iter().enumerate() {
            let id = format!("rule-{}", index + 1);
            let access = self.rule_access(&id, rule);
            if let Some(selector) = route_match::read(rule.get("match"), Owner::Rule, self.rewrites)
            {
                rules.push((id, selector, access));
            }
        }
        let mut unmatched = Access::Open;
        if config.get("filter_state_rules").is_present() {
            let reason = "`filter_state_rules` lets another filter choose the requirement";
            unmatched = Access::Unconverted(reason.to_owned());
        }
        let mut table = self.uniform("everything-else", unmatched);
        for (id, selector, access) in rules.into_iter().rev() {
            table.prepend(&id, &selector, &self.uniform("", access))?;
        }
        Ok(table)
    }

    fn rule_access(&mut self, id: &str, rule: Field<'_>) -> Access {
        if let Some(name) = rule.others(&["match", "requires", "requirement_name"]).first() {
            return Access::Unconverted(format!("its rule has the unknown field `{name}`"));
        }
        if rule.get("requirement_name").is_present() {
            return self.requirements.named(&rule.get("requirement_name").scalar());
        }
        self.requirements.convert(id, rule.get("requires"), self.findings)
    }

    fn is_off_by_default(&self) -> bool {
        self.filter.entry.get("disabled").boolean() == Some(true)
    }

    fn depends_on_routes(&self) -> bool {
        let routes = self.filter.routes;
        let has_setting = |owner: &Field<'_>| {
            self.has_setting(*owner) || refuses(*owner) || self.matches_claims(owner.get("match"))
        };
        routes.is_present()
            && (self.is_off_by_default()
                || routes.get("vhds").is_present()
                || routes.descendants().iter().any(has_setting))
    }

    /// A route that only some claims select is a guard too.
    fn matches_claims(&self, conditions: Field<'_>) -> bool {
        let is_written = |header: &Field<'_>| {
            self.rewrites.from_jwt.contains(&header.get("name").scalar().to_lowercase())
        };
        conditions.mentions(FILTER_NAME)
            || conditions.get("headers").repeated().iter().any(is_written)
    }

    fn has_setting(&self, owner: Field<'_>) -> bool {
        let names = [self.filter.name(), FILTER_NAME];
        route_settings(owner).entries().any(|(name, _)| names.contains(&name))
    }

    fn virtual_hosts(&mut self, rules: &Table) -> Result<Table, String> {
        let routes = self.filter.routes;
        for key in ["vhds", "vhost_header"] {
            if routes.get(key).is_present() {
                let reason = format!("`{key}` of Envoy's routes cannot be converted");
                return Ok(self.uniform("everything-else", Access::Unconverted(reason)));
            }
        }
        let virtual_hosts = routes.get("virtual_hosts").repeated();
        let mut table = self.uniform("no-route", Access::Refused);
        for (requests, index) in route_match::domains(&virtual_hosts).into_iter().rev() {
            let virtual_host = virtual_hosts[index];
            let mut id = String::new();
            if virtual_hosts.len() > 1 {
                id = virtual_host.get("name").scalar();
            }
            table.prepend(&id, &requests.into(), &self.routes(virtual_host, rules)?)?;
        }
        Ok(table)
    }

    fn routes(&self, virtual_host: Field<'a>, rules: &Table) -> Result<Table, String> {
        if virtual_host.get("matcher").is_present() {
            let reason = "the `matcher` of its virtual host cannot be converted";
            return Ok(self.uniform("matcher", Access::Unconverted(reason.to_owned())));
        }
        let mut table = self.uniform("no-route", Access::Refused);
        // The setting of all requests, as long as the routes so far agree on one.
        let mut common = Some(Setting::Fixed(Access::Refused));
        for (index, route) in virtual_host.get("routes").repeated().into_iter().enumerate().rev() {
            let setting = self.setting(route, virtual_host);
            if common.as_ref() == Some(&setting) {
                continue;
            }
            let selector = route_match::read(route.get("match"), Owner::Route, self.rewrites);
            let Some(selector) = selector else { continue };
            let mut id = route.get("name").scalar();
            if id.is_empty() {
                id = format!("route-{}", index + 1);
            }
            match &setting {
                Setting::Rules if selects_all(&selector) => table = rules.clone(),
                Setting::Rules => table.prepend(&id, &selector, rules)?,
                Setting::Fixed(access) => {
                    table.prepend(&id, &selector, &self.uniform("", access.clone()))?;
                }
            }
            common = if selects_all(&selector) { Some(setting) } else { None };
        }
        Ok(table)
    }

    /// The most specific setting counts: the route's, its virtual host's, or that of all routes.
    fn setting(&self, route: Field<'a>, virtual_host: Field<'a>) -> Setting {
        let unconverted = |reason: String| Setting::Fixed(Access::Unconverted(reason));
        if refuses(route) {
            return Setting::Fixed(Access::Refused);
        }
        let clusters = route.get("route").get("weighted_clusters").get("clusters").repeated();
        if clusters.into_iter().any(|cluster| self.has_setting(cluster)) {
            return unconverted("its requirement depends on a weighted cluster".to_owned());
        }
        let name = self.filter.name();
        let mut is_enabled = false;
        for owner in [route, virtual_host, self.filter.routes] {
            if !self.has_setting(owner) {
                continue;
            }
            let found = route_settings(owner).entries().find(|(key, _)| *key == name);
            let Some((_, mut setting)) = found else {
                return unconverted(format!(
                    "only some versions of Envoy apply the setting `{FILTER_NAME}` to the filter \
                     `{name}`"
                ));
            };
            if setting.get("@type").scalar().ends_with(".FilterConfig") {
                if setting.get("disabled").boolean() == Some(true) {
                    if is_enabled {
                        continue;
                    }
                    return Setting::Fixed(Access::Open);
                }
                is_enabled = true;
                setting = setting.get("config");
                if setting.is_empty() {
                    continue;
                }
            }
            return Setting::Fixed(self.per_route_access(setting));
        }
        if self.is_off_by_default() && !is_enabled {
            return Setting::Fixed(Access::Open);
        }
        Setting::Rules
    }

    /// Reads a `PerRouteConfig`.
    fn per_route_access(&self, mut setting: Field<'_>) -> Access {
        if setting.get("type_url").is_present() {
            setting = setting.get("value");
        }
        match setting.others(&["@type"])[..] {
            ["disabled"] if setting.get("disabled").boolean() == Some(true) => Access::Open,
            [key @ ("requirement_name" | "requirementName")] => {
                self.requirements.named(&setting.get(key).scalar())
            }
            _ => Access::Unconverted(
                "its route's setting is neither `disabled: true` nor a `requirement_name`"
                    .to_owned(),
            ),
        }
    }
}

/// Whether Envoy answers the route's requests with an error.
fn refuses(route: Field<'_>) -> bool {
    route.get("direct_response").get("status").number() >= Some(400)
}

fn selects_all(selector: &Selector) -> bool {
    selector.requests == Requests::default() && selector.exceptions.is_empty()
}
