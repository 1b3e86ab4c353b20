//! Tests that a public operation opens no request for which a server may run a guarded one.

use tollgate_core::route::PathPattern;

use super::tests::{column, document, try_import};
use super::{Imported, Options};

fn import(paths: &str) -> Imported {
    let text = document(&paths.replace("KEY", "{security: [{key: []}]}"));
    let options = Options { unsecured: Some("none".to_owned()), ..Options::default() };
    let found = try_import(text.as_bytes(), "", &options).unwrap();
    assert!(!found.shortfalls.concat().contains("no node"), "{:?}", found.shortfalls);
    let again = try_import(text.as_bytes(), &found.routes, &Options::default()).unwrap();
    assert_eq!(again.routes, found.routes);
    found
}

/// The `auth` of the route that gets a request, or `-`.
fn auth(found: &Imported, method: &str, path: &str) -> String {
    let methods = column(found, "match.methods");
    let paths = column(found, "match.path");
    let mut matching = Vec::new();
    for (at, auth) in column(found, "auth").into_iter().enumerate() {
        for pattern in paths[at].trim_matches(['[', ']']).split(", ") {
            let pattern = PathPattern::parse(pattern.trim_matches('"')).unwrap();
            if methods[at].contains(method) && pattern.matches(path) {
                matching.push((pattern, auth.clone()));
            }
        }
    }
    matching.sort_by_key(|(pattern, _)| pattern.precedence());
    matching.first().map_or("-".to_owned(), |(_, auth)| auth.clone())
}

#[test]
fn head_needs_the_guards_of_get() {
    let found = import(
        "'/{p}': {get: {}, head: {}}\n  /a: {get: KEY}\n  /b: {get: KEY, head: {}}
  '/x/{p}': {get: KEY}\n  /x/y: {get: {}}",
    );
    for (path, expected) in [("/a", "api.key"), ("/b", "none"), ("/c", "none"), ("/x/y", "-")] {
        assert_eq!(auth(&found, "HEAD", path), expected, "{path}");
    }
    assert!(found.shortfalls.is_empty(), "{:?}", found.shortfalls);
}

#[test]
fn every_server_keeps_its_guards() {
    for (first, second, other) in [
        ("https://a.test", "/v2", "none"),
        ("https://a.test", "https://a.test:443/v2", "none"),
        ("https://a.test", "https://b.test/v2", "-"),
        ("/", "https://a.test/v2", "-"),
    ] {
        let found = import(&format!(
            "/admin: {{get: KEY}}\n  '/{{a}}/{{b}}': {{get: {{}}}}\n\
             servers: [{{url: '{first}'}}, {{url: '{second}'}}]"
        ));
        assert_eq!(auth(&found, "GET", "/v2/admin"), "api.key", "{second}");
        assert_eq!(auth(&found, "GET", "/x/y"), "none", "{second}");
        assert_eq!(auth(&found, "GET", "/v2/x/y"), other, "{second}");
    }
}

#[test]
fn constrained_parameters_open_no_wider_path() {
    for (schema, number, text) in [
        ("{type: string, minLength: 1}", "none", "none"),
        ("{type: number}", "none", "api.key"),
        ("{allOf: [{type: integer}]}", "none", "api.key"),
        ("{anyOf: [{type: integer}, {type: 'null'}]}", "none", "api.key"),
        ("{type: integer, maximum: 5}", "api.key", "api.key"),
        ("{type: string, enum: [a]}", "api.key", "api.key"),
        ("{pattern: '^a'}", "api.key", "api.key"),
        ("{$ref: missing.yaml}", "api.key", "api.key"),
    ] {
        let found = import(&format!(
            "'/u/{{id}}': {{get: {{parameters: [{{in: path, name: id, schema: {schema}}}]}}}}
  '/{{a}}/{{b}}': {{get: KEY}}"
        ));
        assert_eq!(auth(&found, "GET", "/u/7"), number, "{schema}");
        assert_eq!(auth(&found, "GET", "/u/zz"), text, "{schema}");
        assert_eq!(found.shortfalls.is_empty(), number == "none", "{schema}");
    }
}

#[test]
fn shared_constraint_decides_nothing() {
    let id = "parameters: [{in: path, name: id, schema: {pattern: '^a'}}]";
    let found = import(&format!(
        "'/{{id}}/logo': {{{id}, get: {{}}}}\n  '/{{id}}/{{b}}': {{{id}, get: KEY}}"
    ));
    assert_eq!(column(&found, "auth"), ["none", "api.key"]);
}

#[test]
fn parameter_of_several_segments_keeps_its_guards() {
    for (guarded, public, path, expected) in [
        ("/v1/{n=**}:acl", "/v1/{n=**}", "/v1/a/b:acl", "api.key"),
        ("/v1/{n=**}:acl", "/v1/{a}/{b}", "/v1/a/b:acl", "api.key"),
        ("/v1/{n+}/acl", "/v1/{n+}", "/v1/a/b/acl", "api.key"),
        ("/v1/{n+}/acl", "/{all+}", "/v1/a/b/acl", "api.key"),
        ("/v1/{n=**}:acl", "/v1/{a}/{b}:list", "/v1/a/b:list", "none"),
        ("/v1/{n+}/acl", "/v1/{a}", "/v1/a", "none"),
    ] {
        let found = import(&format!("'{guarded}': {{get: KEY}}\n  '{public}': {{get: {{}}}}"));
        assert_eq!(auth(&found, "GET", path), expected, "{guarded} {public}");
        assert_eq!(found.shortfalls.is_empty(), expected == "none", "{guarded} {public}");
    }
}

#[test]
fn path_of_another_host_does_not_win() {
    for (host, expected) in [("cdn.test", "api.key"), ("api.test", "none")] {
        let found = import(&format!(
            "/files/all: {{servers: [{{url: 'https://{host}'}}], get: {{}}}}
  '/files/{{id}}': {{get: KEY}}\nservers: [{{url: 'https://api.test'}}]"
        ));
        assert_eq!(auth(&found, "GET", "/files/all"), expected, "{host}");
    }
}
