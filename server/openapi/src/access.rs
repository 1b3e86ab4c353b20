//! Expresses an operation's `security` as a route's `auth`, `scopes` and `allow`.
//!
//! Where Tollgate cannot express it exactly, the route is stricter, and the import says so.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_config::excerpt;

use crate::names::{fit, with_hash};
use crate::node::Node;
use crate::scheme::{Scheme, Schemes};
use crate::security::{Demand, SchemeUse, Security};

/// The requirements that the routes name.
pub(crate) type Requirements = BTreeMap<String, Node>;

/// The keys of a route that decide who may use it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Access {
    pub(crate) auth: Option<String>,
    pub(crate) scopes: Vec<String>,
    pub(crate) allow: Option<String>,
}

/// How an access differs from the document's security.
#[derive(Default)]
pub(crate) struct Differences {
    /// Why it denies callers that the document allows.
    pub(crate) shortfall: Option<String>,
    /// Whether one credential meets several combined schemes.
    pub(crate) shares_credential: bool,
}

/// Providers that must all accept a request. The first supplies the identity, and so its scopes.
/// Each other one that needs scopes is replaced by a requirement.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Alternative {
    providers: Vec<String>,
    scopes: BTreeSet<String>,
}

impl Access {
    pub(crate) fn named(auth: &str) -> Self {
        Self { auth: Some(auth.to_owned()), ..Self::default() }
    }

    /// The access to an operation that has security.
    pub(crate) fn new(
        demand: &Demand,
        schemes: &Schemes,
        requirements: &mut Requirements,
        differences: &mut Differences,
    ) -> Self {
        let mut exact = BTreeSet::new();
        let mut by_schemes = BTreeMap::new();
        let mut repeats_combination = false;
        for uses in &demand.alternatives {
            let Some(one) = alternative(uses, demand, schemes, requirements, differences) else {
                continue;
            };
            // Of two requirements for the same credentials, the policy sees only the first.
            let names: BTreeSet<_> = uses.iter().map(|it| it.name.as_str()).collect();
            let first = by_schemes.entry(names).or_insert_with(|| one.providers.clone());
            repeats_combination |= *first != one.providers;
            exact.insert(one);
        }
        if exact.is_empty() {
            return Self::named("deny");
        }
        let all: BTreeSet<_> = exact.iter().map(|one| tighten(one, &exact)).collect();
        if all != exact || repeats_combination {
            let reason = "its alternatives share a scheme, so a caller may need the scopes of \
                          several; if that denies your callers, edit the route's `scopes` and \
                          `allow`";
            differences.shortfall.get_or_insert(reason.to_owned());
        }
        let is_optional = demand.security() == Security::Optional;
        let auth = Some(requirement(&all, is_optional, requirements));
        let scopes = all.iter().take(1).flat_map(|first| &first.scopes);
        let is_common = |scope: &&String| all.iter().all(|one| one.scopes.contains(*scope));
        let scopes: Vec<_> = scopes.filter(is_common).filter(|_| !is_optional).cloned().collect();
        if all.iter().all(|one| one.scopes.len() == scopes.len()) {
            return Self { auth, scopes, allow: None };
        }
        let leaders: BTreeSet<_> = all.iter().map(|one| one.providers.first()).collect();
        let mut clauses = Vec::from_iter(is_optional.then(|| "identity.anonymous".to_owned()));
        for one in &all {
            let leader = one.providers.iter().take(1).filter(|_| leaders.len() > 1);
            let leader = leader.map(|name| format!("identity.provider == {}", cel_string(name)));
            let own = one.scopes.iter().filter(|scope| !scopes.contains(scope));
            let own = own.map(|scope| format!("{} in identity.scopes", cel_string(scope)));
            let terms: Vec<_> = leader.chain(own).collect();
            if terms.is_empty() {
                return Self { auth, scopes, allow: None };
            }
            clauses.push(terms.join(" && "));
        }
        Self { auth, scopes, allow: Some(clauses.join(" || ")) }
    }

    /// Reads the keys of a route, or of its record, whose `auth` has another name.
    pub(crate) fn read(node: &Node, auth_key: &str) -> Self {
        let text = |key| node.str_at(key).map(str::to_owned);
        Self { auth: text(auth_key), scopes: node.strings_at("scopes"), allow: text("allow") }
    }

    pub(crate) fn entries<'a>(&self, auth_key: &'a str) -> [(&'a str, Option<Node>); 3] {
        [
            (auth_key, self.auth.as_deref().map(Node::text)),
            ("scopes", (!self.scopes.is_empty()).then(|| Node::texts(&self.scopes))),
            ("allow", self.allow.as_deref().map(Node::text)),
        ]
    }
}

/// `None` for `{}`, and if Tollgate cannot verify one of the schemes.
fn alternative(
    uses: &[SchemeUse],
    demand: &Demand,
    schemes: &Schemes,
    known: &mut Requirements,
    differences: &mut Differences,
) -> Option<Alternative> {
    // The scopes that the document lists, and those that mark a kind of key.
    let mut by_provider = BTreeMap::<&str, (BTreeSet<String>, BTreeSet<String>)>::new();
    for one in uses {
        let Some(scheme) = schemes.get(one.name.as_str()) else {
            let name = excerpt(one.name.as_str());
            differences.shortfall = Some(format!(
                "Tollgate cannot verify the scheme `{name}`, so the route denies its callers; to \
                 use a provider of yours, pass `--provider {name}=PROVIDER`"
            ));
            return None;
        };
        let (listed, marks) = by_provider.entry(provider(scheme, demand, schemes)).or_default();
        listed.extend(one.scopes.iter().cloned());
        marks.extend(scheme.needs_own_scope.then(|| scheme.own_name.clone()));
    }
    differences.shares_credential |= by_provider.len() < uses.len();
    let mut parts: Vec<_> = by_provider.into_iter().collect();
    parts.sort_by_key(|(_, (listed, marks))| (listed.is_empty(), marks.is_empty()));
    let mut parts = parts.into_iter().map(|(name, (listed, marks))| (name, &listed | &marks));
    let (first, scopes) = parts.next()?;
    let others = parts.map(|(name, scopes)| with_scopes(name, scopes, known));
    Some(Alternative { providers: [first.to_owned()].into_iter().chain(others).collect(), scopes })
}

/// The provider that verifies a scheme of `demand`. Two providers that find the same API key would
/// count it as two credentials and reject it, so one reads it, and scopes tell the kinds apart.
fn provider<'a>(scheme: &'a Scheme, demand: &Demand, schemes: &'a Schemes) -> &'a str {
    let mut provider = &scheme.provider;
    for other in demand.uses().filter_map(|it| schemes.get(it.name.as_str())) {
        if scheme.key_location().is_some() && other.key_location() == scheme.key_location() {
            provider = provider.min(&other.provider);
        }
    }
    provider
}

/// The name of a requirement for a credential of `provider` that has `scopes`.
fn with_scopes(provider: &str, scopes: BTreeSet<String>, known: &mut Requirements) -> String {
    let (name, scopes) = (format!("{provider}.scoped"), Vec::from_iter(scopes));
    let name = match &*scopes {
        [] => return provider.to_owned(),
        [own] if own == provider => fit(&name),
        _ => with_hash(&name, &format!("{provider} {}", scopes.join(" "))),
    };
    let all = ("all", Some(Node::texts(&[provider.to_owned()])));
    known.insert(name.clone(), Node::map([all, ("scopes", Some(Node::texts(&scopes)))]));
    name
}

/// A policy sees only an alternative's first provider. So a caller who met another alternative with
/// that provider must not pass with the scopes of this one alone.
fn tighten(one: &Alternative, all: &BTreeSet<Alternative>) -> Alternative {
    let mut tight = one.clone();
    for other in all.iter().filter(|other| other.providers.first() == one.providers.first()) {
        if !one.providers.iter().all(|name| other.providers.contains(name)) {
            tight.scopes.extend(other.scopes.iter().cloned());
        }
    }
    tight
}

/// The name for `auth`. Requirements are named after their content, so imports can share them.
fn requirement(all: &BTreeSet<Alternative>, is_optional: bool, known: &mut Requirements) -> String {
    let mut names = BTreeSet::new();
    for Alternative { providers, .. } in all {
        let name = fit(&providers.join(".and."));
        if providers.len() > 1 {
            known.insert(name.clone(), Node::map([("all", Some(Node::texts(providers)))]));
        }
        names.insert(name);
    }
    let names = Vec::from_iter(names);
    let name = fit(&(names.join(".or.") + if is_optional { ".or.anonymous" } else { "" }));
    if names.len() > 1 || is_optional {
        let any = ("any", Some(Node::texts(&names)));
        known
            .insert(name.clone(), Node::map([any, ("allow_missing", is_optional.then(Node::yes))]));
    }
    name
}

fn cel_string(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}
