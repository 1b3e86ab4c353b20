//! The routes and upstreams that a document asks for, before any hand-written change.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_config::{Issue, Report};

use crate::access::{Access, Differences, Requirements};
use crate::document::Document;
use crate::names::{fit, slug, with_hash};
use crate::node::Node;
use crate::operation::Operation;
use crate::options::{Settings, Upstream};
use crate::origin::Origin;
use crate::scheme::{self, Schemes, Suggestion};
use crate::scheme_record::SchemeRecord;
use crate::security::{Demand, Security};
use crate::target::Target;
use crate::{ambiguity, note_once};

/// The bound of a configuration file.
const FILE_BYTES_MAX: usize = 4 << 20;

pub(crate) struct Routes {
    /// The route of each of `operations`, and then those for crossing paths.
    pub(crate) all: Vec<Route>,
    pub(crate) operations: Vec<Operation>,
    pub(crate) upstreams: BTreeMap<String, Node>,
    pub(crate) schemes: Schemes,
    pub(crate) scheme_record: SchemeRecord,
    pub(crate) requirements: Requirements,
}

/// The route of one operation, or of the requests that several share.
#[derive(Clone, Debug, Default)]
pub(crate) struct Route {
    pub(crate) id: String,
    pub(crate) operation_id: Option<String>,
    pub(crate) target: Target,
    pub(crate) security: Security,
    pub(crate) access: Access,
    pub(crate) upstream: Option<String>,
    /// Why the route denies requests that the document allows.
    pub(crate) shortfall: Option<String>,
    /// The hand-written `limits` of the routes whose requests this one takes.
    pub(crate) limits: Vec<Node>,
    /// The hand-written `allow_from` of the routes whose requests this one takes.
    pub(crate) allow_from: Option<Node>,
}

impl Routes {
    pub(crate) fn new(
        document: &mut Document<'_>,
        operations: Vec<Operation>,
        settings: &Settings<'_>,
        notes: &mut Vec<String>,
    ) -> Result<Self, Report> {
        let mut scheme_record = SchemeRecord::read(&settings.saved);
        let schemes = scheme::read_all(document, &operations, settings, &mut scheme_record, notes)?;
        let operations = ambiguity::resolve(operations, document, notes)?;
        let mut requirements = Requirements::new();
        let mut upstreams = Upstreams::new(&operations);
        let mut all = Vec::new();
        let mut bytes = 0;
        for operation in &operations {
            let mut route = Route {
                operation_id: operation.id.clone(),
                target: operation.target.clone(),
                upstream: upstreams.choose(operation, settings),
                shortfall: operation.shortfall.clone(),
                ..Route::default()
            };
            if operation.is_denied {
                route.access = Access::named("deny");
            } else if operation.demand.security() == Security::Absent {
                route.security = Security::Absent;
                route.access = Access::named(settings.all.unsecured.as_deref().unwrap_or("deny"));
            } else {
                route.guard(&operation.demand, &schemes, &mut requirements, notes);
            }
            bytes += route.to_node().to_string().len();
            check_size(bytes, &operation.node)?;
            all.push(route);
        }
        let upstreams = upstreams.by_name;
        Ok(Self { all, operations, upstreams, schemes, scheme_record, requirements })
    }

    /// The `providers` and `requirements` to add to the main file.
    pub(crate) fn main_sections(&self) -> String {
        sections(&self.schemes, &self.requirements, &BTreeSet::new())
    }

    /// A complete configuration, with a stand-in for each provider that the main file has already,
    /// and without its upstreams.
    pub(crate) fn to_config(&self) -> String {
        let mut existing: BTreeSet<_> = self.schemes.values().map(|it| &it.provider).collect();
        existing.extend(self.all.iter().filter_map(|route| route.access.auth.as_ref()));
        existing.retain(|name| !["none", "deny"].contains(&name.as_str()));
        let sections = sections(&self.schemes, &self.requirements, &existing);
        let upstreams = self.upstreams.iter().map(|(name, it)| (&**name, Some(it.clone())));
        let mut text = format!("{sections}upstreams: {}\nroutes:\n", Node::map(upstreams));
        for route in &self.all {
            let upstream = route.upstream.clone().filter(|name| self.upstreams.contains_key(name));
            text.push_str(&format!("- {}\n", Route { upstream, ..route.clone() }.to_node()));
        }
        text
    }
}

impl Route {
    /// Sets the access to what a document's security demands.
    pub(crate) fn guard(
        &mut self,
        demand: &Demand,
        schemes: &Schemes,
        requirements: &mut Requirements,
        notes: &mut Vec<String>,
    ) {
        let mut differences = Differences::default();
        self.security = demand.security();
        self.access = Access::new(demand, schemes, requirements, &mut differences);
        self.shortfall = self.shortfall.take().or(differences.shortfall);
        if differences.shares_credential {
            let note = "combined schemes have the same provider, so one credential meets them all";
            note_once(notes, format!("{}: {note}", self.target));
        }
    }

    /// The keys to set, so that `written` has the hand-written guards that this route takes over.
    /// None is removed, because the file does not record which the import has copied.
    pub(crate) fn missing_guards(&self, written: &Node) -> Vec<(&'static str, Option<Node>)> {
        let mut changes = Vec::new();
        let own = written.get("limits").map_or(&[][..], Node::items);
        let mut limits = own.to_vec();
        for limit in &self.limits {
            if !limits.contains(limit) {
                limits.push(limit.clone());
            }
        }
        if limits.len() > own.len() {
            changes.push(("limits", Some(Node::list(limits))));
        }
        if self.allow_from.is_some() && written.get("allow_from") != self.allow_from.as_ref() {
            changes.push(("allow_from", self.allow_from.clone()));
        }
        changes
    }

    pub(crate) fn to_node(&self) -> Node {
        let start = [("id", Some(Node::text(&self.id))), ("match", Some(self.target.to_match()))];
        let upstream = ("upstream", self.upstream.as_deref().map(Node::text));
        Node::map(start.into_iter().chain(self.access.entries("auth")).chain([upstream]))
    }

    /// What the next import must know to tell the user's edits from the document's changes.
    pub(crate) fn to_record(&self) -> Node {
        let start = [
            ("operation", self.operation_id.as_deref().map(Node::text)),
            ("match", Some(self.target.to_match())),
        ];
        let auth_key = match self.security {
            Security::Absent => "unsecured",
            Security::Lost => "formerly",
            Security::Required | Security::Optional => "security",
        };
        let upstream = ("to", self.upstream.as_deref().map(Node::text));
        Node::map(start.into_iter().chain(self.access.entries(auth_key)).chain([upstream]))
    }

    pub(crate) fn from_record(record: &Node) -> Option<Self> {
        let (security, auth_key) = match record.get("unsecured") {
            Some(_) => (Security::Absent, "unsecured"),
            None if record.get("formerly").is_some() => (Security::Lost, "formerly"),
            None => (Security::Required, "security"),
        };
        Some(Self {
            operation_id: record.str_at("operation").map(str::to_owned),
            target: Target::from_match(record.get("match")?)?,
            security,
            access: Access::read(record, auth_key),
            upstream: record.str_at("to").map(str::to_owned),
            ..Self::default()
        })
    }
}

struct Upstreams<'a> {
    /// The origin of most operations, which gets the API's own name.
    main: Option<&'a Origin>,
    by_name: BTreeMap<String, Node>,
}

impl<'a> Upstreams<'a> {
    fn new(operations: &'a [Operation]) -> Self {
        let mut counts = BTreeMap::<_, usize>::new();
        for origin in operations.iter().filter_map(|operation| operation.origin.as_ref()) {
            *counts.entry(origin).or_default() += 1;
        }
        let main = counts.into_iter().max_by_key(|(_, count)| *count).map(|(origin, _)| origin);
        Self { main, by_name: BTreeMap::new() }
    }

    fn choose(&mut self, operation: &Operation, settings: &Settings<'_>) -> Option<String> {
        let (origin, is_main) = match &settings.all.upstream {
            Some(Upstream::Named(name)) => return Some(name.clone()),
            Some(Upstream::Url(url)) => (Origin::split(url)?.0, true),
            None => (operation.origin.clone()?, operation.origin.as_ref() == self.main),
        };
        let (name, url) = (&settings.name, origin.to_string());
        let name = match is_main {
            true => name.clone(),
            false => with_hash(&format!("{name}.{}", slug(&origin.authority)), &url),
        };
        // A public server expects its own name, and a private one the client's.
        let is_public = origin.is_https || settings.all.upstream.is_none();
        let host = ("host", is_public.then(|| Node::text(&origin.authority)));
        let endpoints = ("endpoints", Some(Node::texts(&[url])));
        self.by_name.insert(name.clone(), Node::map([endpoints, host]));
        Some(name)
    }
}

pub(crate) fn check_size(bytes: usize, at: &Node) -> Result<(), Issue> {
    if bytes <= FILE_BYTES_MAX {
        return Ok(());
    }
    let message = format!("the routes exceed the {} MiB of one file", FILE_BYTES_MAX >> 20);
    Err(at.error(message, "split the document, and import each part into its own file"))
}

/// The API's name keeps the routes of two documents apart.
pub(crate) fn assign_ids(routes: &mut [Route], api: &str) {
    let mut counts = BTreeMap::<_, usize>::new();
    for route in routes.iter_mut() {
        let name = route.operation_id.as_deref().map(slug).filter(|name| !name.is_empty());
        let name = name.unwrap_or_else(|| slug(&route.target.to_string()));
        route.id = fit(&format!("{api}.{name}"));
        *counts.entry(route.id.clone()).or_default() += 1;
    }
    for route in routes.iter_mut().filter(|route| counts.get(&route.id) > Some(&1)) {
        route.id = with_hash(&route.id, &route.target.shape().to_string());
    }
}

fn sections(
    schemes: &Schemes,
    requirements: &Requirements,
    existing: &BTreeSet<&String>,
) -> String {
    let mut providers = BTreeMap::new();
    for name in existing.iter().filter(|name| !requirements.contains_key(**name)) {
        providers.insert(*name, " {api_key: {}}".to_owned());
    }
    for scheme in schemes.values() {
        let Some(Suggestion { settings, comment, .. }) = &scheme.suggestion else { continue };
        for (kind, value) in settings.entries() {
            providers.insert(&scheme.provider, format!("    # {comment}\n    {kind}: {value}"));
        }
    }
    let requirements = requirements.iter().map(|(name, it)| (name, format!(" {it}"))).collect();
    let mut text = String::new();
    for (section, entries) in [("providers", providers), ("requirements", requirements)] {
        text.extend((!entries.is_empty()).then(|| format!("{section}:\n")));
        text.extend(entries.iter().map(|(name, it)| format!("  {}:{it}\n", Node::text(name))));
    }
    text
}
