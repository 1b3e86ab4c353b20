//! The routes and upstreams that a document asks for, before any hand-written change.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use tollgate_config::{Issue, Report};

use crate::access::{Access, Requirements, Security};
use crate::document::Document;
use crate::names::{fit, slug, with_hash};
use crate::node::Node;
use crate::note_once;
use crate::operation::Operation;
use crate::options::{Settings, Upstream};
use crate::origin::Origin;
use crate::scheme::{self, Schemes, Suggestion};
use crate::scheme_record::SchemeRecord;
use crate::target::Target;

/// The bound of a configuration file.
const FILE_BYTES_MAX: usize = 4 << 20;

pub(crate) struct Routes {
    pub(crate) all: Vec<Route>,
    pub(crate) upstreams: BTreeMap<String, Node>,
    pub(crate) scheme_record: SchemeRecord,
    /// The `providers` and `requirements` to add to the main file.
    pub(crate) main_sections: String,
    /// The same with a stand-in for each provider that the main file has already.
    complete_sections: String,
}

/// One operation's route.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) id: String,
    pub(crate) operation_id: Option<String>,
    pub(crate) target: Target,
    pub(crate) security: Security,
    pub(crate) access: Access,
    pub(crate) upstream: Option<String>,
}

impl Routes {
    pub(crate) fn new(
        document: &mut Document<'_>,
        operations: &[Operation],
        settings: &Settings<'_>,
        notes: &mut Vec<String>,
    ) -> Result<Self, Report> {
        let mut scheme_record = SchemeRecord::read(&settings.saved);
        let schemes = scheme::read_all(document, operations, settings, &mut scheme_record, notes)?;
        let (mut requirements, mut upstreams) = (Requirements::new(), Upstreams::new(operations));
        let (mut all, mut by_shape) = (Vec::<Route>::new(), BTreeMap::new());
        let mut bytes = 0;
        for operation in operations {
            let security = Security::of(operation);
            let access = match security {
                Security::Absent => {
                    Access::named(settings.all.unsecured.as_deref().unwrap_or("deny"))
                }
                _ => Access::new(operation, &schemes, &mut requirements, notes),
            };
            let (operation_id, target) = (operation.id.clone(), operation.target.clone());
            let upstream = upstreams.choose(operation, settings);
            let route =
                Route { id: String::new(), operation_id, target, security, access, upstream };
            bytes += route.to_node().to_string().len();
            check_size(bytes, &operation.node)?;
            match by_shape.entry(route.target.shape()) {
                Entry::Occupied(first) => {
                    let (index, earlier): (usize, &Operation) = *first.get();
                    check_twin(&all[index], earlier, &route, operation, notes)?;
                }
                Entry::Vacant(place) => {
                    place.insert((all.len(), operation));
                    all.push(route);
                }
            }
        }
        assign_ids(&mut all, &settings.name);
        note_shared_locations(&schemes, &requirements, notes);
        let existing = schemes.values().filter(|scheme| scheme.suggestion.is_none());
        let unsecured =
            settings.all.unsecured.iter().filter(|it| !["none", "deny"].contains(&&***it));
        let existing = existing.map(|scheme| &scheme.provider).chain(unsecured).collect();
        Ok(Self {
            all,
            upstreams: upstreams.by_name,
            scheme_record,
            main_sections: sections(&schemes, &requirements, &BTreeSet::new()),
            complete_sections: sections(&schemes, &requirements, &existing),
        })
    }

    /// A complete configuration, without the upstreams that the main file has.
    pub(crate) fn to_config(&self) -> String {
        let upstreams = self.upstreams.iter().map(|(name, it)| (&**name, Some(it.clone())));
        let mut text =
            format!("{}upstreams: {}\nroutes:\n", self.complete_sections, Node::map(upstreams));
        for route in &self.all {
            let upstream = route.upstream.clone().filter(|name| self.upstreams.contains_key(name));
            text.push_str(&format!("- {}\n", Route { upstream, ..route.clone() }.to_node()));
        }
        text
    }
}

impl Route {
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
            id: String::new(),
            operation_id: record.str_at("operation").map(str::to_owned),
            target: Target::from_match(record.get("match")?)?,
            security,
            access: Access::read(record, auth_key),
            upstream: record.str_at("to").map(str::to_owned),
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

/// Two operations for the same requests share a route, if they agree on it.
fn check_twin(
    first: &Route,
    earlier: &Operation,
    route: &Route,
    operation: &Operation,
    notes: &mut Vec<String>,
) -> Result<(), Issue> {
    if (&first.access, &first.upstream) != (&route.access, &route.upstream) {
        let message = format!(
            "{} {} has the same requests as the earlier {}, but another security or server",
            route.target.method, operation.shown_path, earlier.shown_path
        );
        let help = "merge the two operations, or change a path by more than its slashes and the \
                    names of its parameters";
        return Err(operation.node.error(message, help));
    }
    note_once(notes, format!("several operations share the route of {}", first.target));
    Ok(())
}

/// The API's name keeps the routes of two documents apart.
fn assign_ids(routes: &mut [Route], api: &str) {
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

/// Two `api_key` providers that find the same key count as two credentials.
fn note_shared_locations(schemes: &Schemes, requirements: &Requirements, notes: &mut Vec<String>) {
    let location = |name: &Node| {
        let scheme = schemes.values().find(|scheme| scheme.provider == name.as_str())?;
        scheme.suggestion.as_ref()?.settings.get("api_key")
    };
    for names in requirements.values().filter_map(|it| it.get("any")).map(Node::items) {
        for (at, name) in names.iter().enumerate().filter(|(_, name)| location(name).is_some()) {
            if let Some(other) = names[..at].iter().find(|other| location(other) == location(name))
            {
                let note = format!(
                    "`{other}` and `{name}` read the same credential, so the routes that take both \
                     reject it; give both schemes one provider with `--provider`"
                );
                note_once(notes, note);
            }
        }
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
        let Some(Suggestion { settings, comment }) = &scheme.suggestion else { continue };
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
