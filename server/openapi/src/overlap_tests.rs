//! Tests of operations that match the same requests.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use tollgate_core::route::PathPattern;

use super::target::Target;
use super::tests::{column, document, try_import};
use super::{Imported, Options};

const KEY: &str = "[{key: []}]";

/// The segments of generated paths, and values that tell all of them apart.
const SEGMENTS: [&str; 9] =
    ["a", "b", "a.json", "{p}", "{p}", "{p}", "{p}.json", "v{p}", "{p}.{q}"];
const VALUES: [&str; 9] = ["a", "b", "x", "a.json", "x.json", "x.y", "v1", "v1.json", "v1.y"];

fn import_into(operations: &[(&str, &str)], into: &str, unsecured: Option<&str>) -> Imported {
    let entry = |(path, security)| format!("'{path}': {{get: {{security: {security}}}}}");
    let text = document(&operations.iter().copied().map(entry).collect::<Vec<_>>().join("\n  "));
    let options = Options { unsecured: unsecured.map(str::to_owned), ..Options::default() };
    let imported = try_import(text.as_bytes(), into, &options).unwrap();
    let again = try_import(text.as_bytes(), &imported.routes, &Options::default()).unwrap();
    assert_eq!(again.routes, imported.routes);
    imported
}

fn import(operations: &[(&str, &str)]) -> Imported {
    import_into(operations, "", Some("none"))
}

#[test]
fn crossing_paths_get_both_guards() {
    for (members, page, auth, scopes) in [
        (KEY, "[]", "api.key", "[api.key]"),
        ("[]", KEY, "api.key", "[api.key]"),
        ("[{oauth: [a]}]", "[{oauth: [b]}]", "api.oauth", "[a, b]"),
        ("[{oauth: [a]}]", KEY, "api.oauth.and.api.key.scoped", "[a]"),
        (KEY, "[{oauth: []}, {key: []}]", "api.key", "[api.key]"),
        (KEY, "[{}, {oauth: []}]", "api.key", "[api.key]"),
    ] {
        let found = import(&[("/{org}/members", members), ("/docs/{page}", page)]);
        assert_eq!(column(&found, "match.path")[2], "/docs/members");
        assert_eq!([&column(&found, "auth")[2], &column(&found, "scopes")[2]], [auth, scopes]);
        assert_eq!(found.operations, 2);
        assert!(found.shortfalls.is_empty(), "{:?}", found.shortfalls);
    }
}

#[test]
fn plain_cases_need_no_further_route() {
    for operations in [
        &[("/{org}/members", KEY), ("/docs/{page}", KEY)][..],
        &[("/{org}/members", KEY), ("/docs/{page}", "[]"), ("/docs/members", "[]")],
        &[("/users/{id}", KEY), ("/users/me", "[]")],
        &[("/{id}:cancel", KEY), ("/{id}:start", "[]")],
        &[("/a?do=read", "[]"), ("/a?do=write", KEY)],
    ] {
        let found = import(operations);
        let expected = operations.iter().map(|it| if it.1 == KEY { "api.key" } else { "none" });
        assert_eq!(column(&found, "auth"), Vec::from_iter(expected));
        assert!(found.shortfalls.is_empty(), "{:?}", found.shortfalls);
    }
}

#[test]
fn crossing_route_follows_the_edits() {
    let operations = [("/{org}/members", KEY), ("/docs/{page}", "[]")];
    let first = import_into(&operations, "", None);
    assert_eq!(column(&first, "auth"), ["api.key", "deny", "deny"]);
    let with =
        |auth: &str| import_into(&operations, &first.routes.replacen("auth: deny", auth, 1), None);
    assert_eq!(column(&with("auth: none"), "auth"), ["api.key", "none", "api.key"]);
    let found = with("auth: corp");
    assert_eq!(column(&found, "auth"), ["api.key", "corp", "deny"]);
    assert_eq!(found.shortfalls.len(), 1);
    let decided = import_into(&operations, &found.routes.replace("auth: deny", "auth: corp"), None);
    assert_eq!(column(&decided, "auth"), ["api.key", "corp", "corp"]);
    assert!(decided.shortfalls.is_empty());
}

#[test]
fn crossing_route_keeps_written_guards() {
    let alike = import(&[("/{org}/members", KEY), ("/docs/{page}", KEY)]).routes;
    let file = alike
        .replace("id: api.get-org-members\n", "id: members\n    limits: [a]\n")
        .replace("id: api.get-docs-page\n", "id: page\n    allow_from: [10.0.0.0/8]\n");
    let operations = [("/{org}/members", "[{oauth: []}]"), ("/docs/{page}", KEY)];
    let found = import_into(&operations, &file, None);
    assert_eq!(column(&found, "limits"), ["[a]", "-", "[a]"]);
    assert_eq!(column(&found, "allow_from"), ["-", "[10.0.0.0/8]", "[10.0.0.0/8]"]);
    let file = found.routes.replace("id: page\n", "id: page\n    limits: [b, a]\n");
    assert_eq!(column(&import_into(&operations, &file, None), "limits")[2], "[a, b]");
}

#[test]
fn inseparable_operations_share_their_guards() {
    for (open, guarded) in
        [("/{a}", "/{b}"), ("/a", "/a/"), ("/a?beta=true", "/a"), ("/{id}.json", "/v{id}")]
    {
        let found = import(&[(open, "[]"), (guarded, KEY)]);
        assert!(column(&found, "auth").iter().all(|auth| auth == "api.key"), "{open}");
        assert_eq!(found.shortfalls.len(), 1, "{open}");
    }
    let text = document("/a: {get: {servers: [{url: 'http://a'}]}}\n  /a/: {get: {}}");
    let options = Options { unsecured: Some("none".to_owned()), ..Options::default() };
    let found = try_import(text.as_bytes(), "", &options).unwrap();
    assert_eq!(column(&found, "auth"), ["deny"]);
    assert_eq!(found.shortfalls.len(), 1);
}

#[test]
fn typed_parameters_open_no_wider_path() {
    let number = "parameters: [{in: path, name: id, schema: {type: integer}}]";
    for (narrow, wide, paths) in [
        ("/issues/{id}", "/{user}/{repo}", ["/issues/:id(int)", "/:user/:repo", "/issues/:id"]),
        ("/{page}/edit", "/{id}/{title}", ["/:page/edit", "/:id/:title", "/:id(int)/edit"]),
    ] {
        let text = document(&format!(
            "'{narrow}': {{{number}, get: {{}}}}\n  \
             '{wide}': {{get: {{{number}, security: {KEY}}}}}"
        ));
        let options = Options { unsecured: Some("none".to_owned()), ..Options::default() };
        let found = try_import(text.as_bytes(), "", &options).unwrap();
        assert_eq!(column(&found, "match.path"), paths);
        assert_eq!(column(&found, "auth"), ["none", "api.key", "api.key"]);
    }
}

/// Path templates, each with the scope that its operation needs.
fn operations() -> impl Strategy<Value = BTreeMap<String, char>> {
    let segments = prop::collection::vec(prop::sample::select(&SEGMENTS[..]), 1..=3);
    let template = (segments, 0..6).prop_map(|(segments, kind)| match kind {
        0 => format!("/{}/{{rest+}}", segments[0]),
        _ => format!("/{}", segments.join("/")),
    });
    prop::collection::btree_map(template, prop::sample::select(&['R', 'S', 'T'][..]), 2..8)
}

fn all_requests() -> Vec<String> {
    let mut requests = Vec::new();
    for first in VALUES {
        requests.push(format!("/{first}"));
        for second in VALUES {
            requests.push(format!("/{first}/{second}"));
            requests.extend(VALUES.map(|third| format!("/{first}/{second}/{third}")));
        }
    }
    requests
}

/// Compares the routes with a model that knows each operation as the set of its requests.
fn assert_guards(operations: &BTreeMap<String, char>) {
    let entry = |(path, scope)| format!("'{path}': {{get: {{security: [{{oauth: [{scope}]}}]}}}}");
    let text = document(&operations.iter().map(entry).collect::<Vec<_>>().join("\n  "));
    let found = try_import(text.as_bytes(), "", &Options::default()).unwrap();
    assert!(!found.shortfalls.concat().contains("no node"), "{:?}", found.shortfalls);
    let patterns =
        column(&found, "match.path").into_iter().map(|it| PathPattern::parse(&it).unwrap());
    let mut routes: Vec<_> = patterns.zip(column(&found, "scopes")).collect();
    routes.sort_by_key(|(pattern, _)| pattern.precedence());

    let requests = all_requests();
    let mut sets = Vec::new();
    for (template, scope) in operations {
        let path = Target::new("GET", &[String::new()], template).unwrap().path;
        let pattern = PathPattern::parse(&path).unwrap();
        let own = (0..requests.len()).filter(|at| pattern.matches(&requests[*at]));
        sets.push((BTreeSet::from_iter(own), *scope));
    }
    for (at, request) in requests.iter().enumerate() {
        let matching: Vec<_> = sets.iter().filter(|(set, _)| set.contains(&at)).collect();
        let mut needed = BTreeSet::new();
        for (set, scope) in &matching {
            if !matching.iter().any(|(other, _)| other.len() < set.len() && other.is_subset(set)) {
                needed.insert(*scope);
            }
        }
        let route = routes.iter().find(|(pattern, _)| pattern.matches(request));
        let scopes = route.map_or("", |(_, scopes)| scopes).chars();
        let scopes: BTreeSet<_> = scopes.filter(char::is_ascii_uppercase).collect();
        assert!(scopes.is_superset(&needed), "{request}: {}", found.routes);
        if matching.len() < 2 && found.shortfalls.is_empty() {
            assert_eq!(scopes, needed, "{}: {}", request, found.routes);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn requests_get_every_possible_guard(operations in operations()) {
        assert_guards(&operations);
    }
}
