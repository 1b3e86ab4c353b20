//! Writes a table of decisions as Tollgate's `routes`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tollgate_core::route::{
    Condition, HostPattern, Lookalikes, Match, PathPattern, Reach, Routes, Shared, Spellings,
    ValueMatch,
};

use super::requests::Requests;
use super::table::{Access, Entry, possible_access};
use super::text_set::TextSet;
use super::{Findings, Names};

/// An entry with its conditions in Tollgate's syntax.
#[derive(Clone)]
struct Route<'a> {
    entry: &'a Entry,
    hosts: Vec<HostPattern>,
    path: String,
    headers: BTreeMap<&'a str, String>,
    query: BTreeMap<&'a str, String>,
}

pub(super) fn write(entries: &[Entry], findings: &mut Findings) -> Vec<Value> {
    let mut with_paths = Vec::new();
    for (index, entry) in entries.iter().enumerate() {
        let later = &entries[index + 1..];
        let mut entry = entry.clone();
        let head = settle_head(&mut entry, later);
        let path = path_pattern(&entry, later);
        with_paths.push((entry, path.clone()));
        with_paths.extend(head.map(|head| (head, path)));
    }
    let mut routes = Vec::new();
    for (entry, path) in &with_paths {
        let requests = &entry.requests;
        routes.push(Route {
            entry,
            hosts: requests.hosts.clone(),
            path: path.clone(),
            headers: value_patterns(&requests.headers),
            query: value_patterns(&requests.query),
        });
    }
    let routes = reachable(routes);
    note_dropped(entries, &routes, findings);
    let mut names = Names::default();
    let mut written = Vec::new();
    for (index, route) in routes.iter().enumerate() {
        let id = names.unique(&route.entry.id);
        let mut value = json!({"id": id, "match": route.conditions(), "auth": "deny"});
        // Otherwise the most specific route would win, and not the first.
        let priority = routes.len() - 1 - index;
        if priority > 0 {
            value["priority"] = priority.into();
        }
        match &route.entry.access {
            Access::Open => {
                value["auth"] = "none".into();
                if priority == 0 && findings.unknown_guards.is_empty() {
                    findings.notes.push(format!(
                        "route `{id}` allows all other requests without a JWT, as Envoy's filter does"
                    ));
                }
            }
            Access::Jwt(auth) => auth.write(&mut value),
            Access::Refused => {}
            Access::Unconverted(reason) => findings.gaps.push(format!(
                "route `{id}` denies its requests because {reason}; to allow them, edit its \
                 `match` and `auth`"
            )),
        }
        written.push(value);
    }
    written
}

/// Upstreams answer `HEAD` with the handler of `GET`, so Tollgate refuses a file in which `HEAD`
/// would miss the claims of a route for `GET`. Adds `HEAD` to the entry if that drops no guard,
/// and otherwise returns an entry that denies it.
fn settle_head(entry: &mut Entry, later: &[Entry]) -> Option<Entry> {
    let lists = |method: &str| entry.requests.methods.iter().any(|it| it == method);
    let sends_claims = matches!(&entry.access, Access::Jwt(auth) if auth.has_own_headers());
    if !sends_claims || !lists("GET") || lists("HEAD") {
        return None;
    }
    let head = Requests { methods: vec!["HEAD".to_owned()], ..entry.requests.clone() };
    let otherwise = possible_access(&head, later);
    if otherwise.iter().all(|access| matches!(access, Access::Refused | Access::Unconverted(_))) {
        return None;
    }
    if otherwise.iter().all(|access| **access == Access::Open || **access == entry.access) {
        entry.requests.methods.push("HEAD".to_owned());
        return None;
    }
    let reason = "Envoy guards `HEAD` differently than `GET`, whose claims upstreams expect";
    let access = Access::Unconverted(reason.to_owned());
    Some(Entry { id: format!("{}.head", entry.id), requests: head, access })
}

/// A guard that never applies is a mistake in Envoy's file, which its author should hear of.
fn note_dropped(entries: &[Entry], routes: &[Route<'_>], findings: &mut Findings) {
    let kept: BTreeSet<_> = routes.iter().flat_map(|route| route.entry.id.split('.')).collect();
    let guarded = entries.iter().filter(|entry| matches!(entry.access, Access::Jwt(_)));
    let mut dropped: BTreeSet<_> = guarded.map(|entry| entry.id.as_str()).collect();
    dropped.retain(|id| !id.split('.').all(|part| kept.contains(part)));
    if !dropped.is_empty() {
        let ids = Vec::from_iter(dropped).join("`, `");
        findings.notes.push(format!("dropped `{ids}`, which no request can reach in Envoy either"));
    }
}

/// The plainest pattern that gives no request laxer access than the `later` entries do.
///
/// A plain pattern ignores a final slash, so it matches one path more than Envoy's.
fn path_pattern(entry: &Entry, later: &[Entry]) -> String {
    let access_of = |path: String| {
        possible_access(&Requests { path: TextSet::Exact(path), ..entry.requests.clone() }, later)
    };
    let is_same = |access: &&Access| **access == entry.access;
    match &entry.requests.path {
        TextSet::Any => "/*".to_owned(),
        TextSet::Below(path) if is_plain(path) => format!("{path}/*"),
        TextSet::Exact(path) if path == "/" => path.clone(),
        // The guard of `/a` applies to the spelling `/a/` in any case.
        TextSet::Exact(path)
            if is_plain(path)
                && access_of(format!("{path}/"))
                    .iter()
                    .all(|access| is_same(access) || **access == Access::Open) =>
        {
            path.clone()
        }
        TextSet::Prefix(path)
            if let Some(bare) = path.strip_suffix('/')
                && is_plain(bare)
                && access_of(bare.to_owned()).iter().all(is_same) =>
        {
            format!("{path}*")
        }
        set => format!("~{}", set.to_regex()),
    }
}

/// Whether a path without a final slash means only itself as a pattern.
fn is_plain(path: &str) -> bool {
    let is_literal = |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~".contains(&byte);
    path.bytes().all(is_literal) && !path.ends_with('/') && PathPattern::parse(path).is_ok()
}

fn value_patterns(sets: &BTreeMap<String, TextSet>) -> BTreeMap<&str, String> {
    let mut patterns = BTreeMap::new();
    for (name, set) in sets {
        let pattern = match set {
            TextSet::Any => "*".to_owned(),
            TextSet::Exact(text) if !text.is_empty() && !text.contains(['~', '*', '$', '\n']) => {
                text.clone()
            }
            // A decoded parameter can have a line break where Envoy's `.` matches `%0A`.
            set => format!("~(?s){}", set.to_regex()),
        };
        patterns.insert(name.as_str(), pattern);
    }
    patterns
}

/// Drops the routes and hosts whose requests all go to earlier routes. Envoy accepts those, whereas
/// Tollgate refuses a guard that never applies.
fn reachable(mut routes: Vec<Route<'_>>) -> Vec<Route<'_>> {
    // The validation of the output reports an invalid pattern.
    while let Some(hosts) = reachable_hosts(&routes) {
        let is_whole = |(route, hosts): (&Route<'_>, &Option<BTreeSet<HostPattern>>)| {
            hosts.as_ref().is_some_and(|hosts| hosts.len() == route.hosts.len())
        };
        if routes.iter().zip(&hosts).all(is_whole) {
            break;
        }
        // The search takes `/a/*` to hide `~(?i)/a/b`, although `/A/b` gets past it. Between
        // regular expressions it is exact.
        let as_regexes: Vec<_> = routes.iter().map(Route::with_regex).collect();
        if reachable_hosts(&as_regexes).is_some_and(|exact| exact != hosts) {
            routes = as_regexes;
            continue;
        }
        let mut kept = Vec::new();
        for (route, hosts) in routes.into_iter().zip(hosts) {
            kept.extend(hosts.map(|hosts| Route { hosts: Vec::from_iter(hosts), ..route }));
        }
        routes = kept;
    }
    routes
}

/// The hosts for which each route gets requests, or `None` for a route that gets none.
fn reachable_hosts(routes: &[Route<'_>]) -> Option<Vec<Option<BTreeSet<HostPattern>>>> {
    let mut matches = Vec::new();
    for (index, route) in routes.iter().enumerate() {
        matches.push((route.to_match(-(index as i64))?, index));
    }
    let table = loop {
        match Routes::new(matches.clone()) {
            Ok(table) => break table,
            Err(duplicate) => matches.remove(duplicate.route),
        };
    };
    let lookalikes = Lookalikes::new(&table, Spellings::default());
    let mut rivals = lookalikes.rivals();
    let mut hosts_by_route = vec![None::<BTreeSet<HostPattern>>; routes.len()];
    for entry in rivals.ranks() {
        let (matcher, index) = &matches[rivals.route(entry)];
        let mut methods: Vec<&str> = matcher.methods.iter().map(|method| &**method).collect();
        if methods.is_empty() {
            methods.push("UNLISTED");
        }
        let neighbours = rivals.neighbours(entry);
        for method in methods {
            let reach = Reach { entry, method };
            if let Shared::Request(sample) = rivals.shared(reach, reach, &neighbours) {
                hosts_by_route[*index].get_or_insert_default().extend(sample.host);
            }
        }
    }
    Some(hosts_by_route)
}

impl Route<'_> {
    /// The same route, with its plain path as a regular expression.
    fn with_regex(&self) -> Self {
        let path = match self.path.strip_suffix("/*") {
            _ if self.path.starts_with('~') || self.path == "/*" => self.path.clone(),
            _ if self.path == "/" => "~/".to_owned(),
            Some(parent) => format!("~{}(/.*)?", regex::escape(parent)),
            None => format!("~{}/?", regex::escape(&self.path)),
        };
        Self { path, ..self.clone() }
    }

    fn to_match(&self, priority: i64) -> Option<Match> {
        let conditions = |patterns: &BTreeMap<&str, String>| {
            let mut conditions = Vec::new();
            for (name, pattern) in patterns {
                conditions
                    .push(Condition { name: (*name).into(), value: ValueMatch::parse(pattern)? });
            }
            Some(conditions)
        };
        Some(Match {
            hosts: self.hosts.clone(),
            path: PathPattern::parse(&self.path).ok()?,
            methods: self.entry.requests.methods.iter().map(|it| it.as_str().into()).collect(),
            headers: conditions(&self.headers)?,
            query: conditions(&self.query)?,
            priority,
            ..Match::default()
        })
    }

    /// The route's `match`.
    fn conditions(&self) -> Value {
        let host = |pattern: &HostPattern| match pattern {
            HostPattern::Exact(name) => name.to_string(),
            HostPattern::Suffix(suffix) => format!("*{suffix}"),
        };
        let mut conditions = json!({"path": self.path});
        if !self.hosts.is_empty() {
            conditions["hosts"] = self.hosts.iter().map(host).collect();
        }
        if !self.entry.requests.methods.is_empty() {
            conditions["methods"] = json!(self.entry.requests.methods);
        }
        for (key, patterns) in [("headers", &self.headers), ("query", &self.query)] {
            if !patterns.is_empty() {
                conditions[key] = json!(patterns);
            }
        }
        conditions
    }
}
