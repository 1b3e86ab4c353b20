//! Expresses an operation's `security` as a route's `auth`, `scopes` and `allow`.
//!
//! Where Tollgate cannot express it exactly, the route is stricter, and a note says so.

use std::collections::{BTreeMap, BTreeSet};

use crate::names::{fit, with_hash};
use crate::node::{Node, Value};
use crate::note_once;
use crate::operation::{Operation, SchemeUse};
use crate::scheme::Schemes;

/// The requirements that the routes name.
pub(crate) type Requirements = BTreeMap<String, Node>;

/// The keys of a route that decide who may use it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Access {
    pub(crate) auth: Option<String>,
    pub(crate) scopes: Vec<String>,
    pub(crate) allow: Option<String>,
}

/// What the document demands of an operation's callers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Security {
    #[default]
    Required,
    /// `{}` is one of the alternatives.
    Optional,
    Absent,
    /// Only in a record: the operation has no security, but had some at an earlier import.
    Lost,
}

/// Providers that must all accept a request. The first supplies the identity, and so its scopes.
/// Each other one that needs scopes is replaced by a requirement.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Alternative {
    providers: Vec<String>,
    scopes: BTreeSet<String>,
}

impl Security {
    pub(crate) fn of(operation: &Operation) -> Self {
        if operation.security.iter().all(Vec::is_empty) {
            Self::Absent
        } else if operation.security.iter().any(Vec::is_empty) {
            Self::Optional
        } else {
            Self::Required
        }
    }
}

impl Access {
    pub(crate) fn named(auth: &str) -> Self {
        Self { auth: Some(auth.to_owned()), ..Self::default() }
    }

    /// The access to an operation that has security.
    pub(crate) fn new(
        operation: &Operation,
        schemes: &Schemes,
        requirements: &mut Requirements,
        notes: &mut Vec<String>,
    ) -> Self {
        let mut note = |text: &str| note_once(notes, format!("{}: {text}", operation.target));
        let each = operation.security.iter();
        let each = each.filter_map(|it| alternative(it, schemes, requirements, &mut note));
        let exact: BTreeSet<_> = each.collect();
        if exact.is_empty() {
            return Self::named("deny");
        }
        if repeats_combination(operation) {
            note("alternatives combine the same schemes, so a caller may need the scopes of both");
        }
        let all: BTreeSet<_> = exact.iter().map(|one| tighten(one, &exact, &mut note)).collect();
        let is_optional = Security::of(operation) == Security::Optional;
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
    schemes: &Schemes,
    known: &mut Requirements,
    note: &mut impl FnMut(&str),
) -> Option<Alternative> {
    // The scopes that the document lists, and those that mark a kind of key.
    let mut by_provider = BTreeMap::<&str, (BTreeSet<String>, BTreeSet<String>)>::new();
    for one in uses {
        let scheme = schemes.get(one.name.as_str())?;
        let (listed, marks) = by_provider.entry(&scheme.provider).or_default();
        listed.extend(one.scopes.iter().map(|scope| scope.as_str().to_owned()));
        marks.extend(scheme.needs_own_scope.then(|| scheme.own_name.clone()));
    }
    if by_provider.len() < uses.len() {
        note("combined schemes have the same provider, so one credential meets them all");
    }
    let mut parts: Vec<_> = by_provider.into_iter().collect();
    parts.sort_by_key(|(_, (listed, marks))| (listed.is_empty(), marks.is_empty()));
    let mut parts = parts.into_iter().map(|(name, (listed, marks))| (name, &listed | &marks));
    let (first, scopes) = parts.next()?;
    let others = parts.map(|(name, scopes)| with_scopes(name, scopes, known));
    Some(Alternative { providers: [first.to_owned()].into_iter().chain(others).collect(), scopes })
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

/// Of two such alternatives, the policy sees only the identity of the first that authenticates.
fn repeats_combination(operation: &Operation) -> bool {
    let mut seen = BTreeSet::new();
    let mut combined = operation.security.iter().filter(|uses| uses.len() > 1);
    combined.any(|uses| !seen.insert(BTreeSet::from_iter(uses.iter().map(|it| it.name.as_str()))))
}

/// A policy sees only an alternative's first provider. So a caller who met another alternative with
/// that provider must not pass with the scopes of this one alone.
fn tighten(
    one: &Alternative,
    all: &BTreeSet<Alternative>,
    note: &mut impl FnMut(&str),
) -> Alternative {
    let mut tight = one.clone();
    for other in all.iter().filter(|other| other.providers.first() == one.providers.first()) {
        if !one.providers.iter().all(|name| other.providers.contains(name)) {
            tight.scopes.extend(other.scopes.iter().cloned());
        }
    }
    if tight != *one {
        note("alternatives share a scheme, so the combined one needs the scopes of both");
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
        let yes =
            Node { value: Value::Text { text: "true".into(), is_plain: true }, ..Node::default() };
        let any = ("any", Some(Node::texts(&names)));
        known.insert(name.clone(), Node::map([any, ("allow_missing", is_optional.then_some(yes))]));
    }
    name
}

fn cel_string(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}
