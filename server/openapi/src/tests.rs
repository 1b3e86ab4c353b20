//! Tests of a first import.

use std::io::ErrorKind;

use super::*;
use crate::node::Node;

const SCHEMES: &str = "
components:
  securitySchemes:
    key: {type: apiKey, in: header, name: x-key}
    oauth: {type: oauth2}
    oidc: {type: openIdConnect}
    User: {type: http, scheme: Bearer}
    Admin: {$ref: '#/components/securitySchemes/User'}
    basic: {type: http, scheme: basic}
    digest: {type: http, scheme: digest}
    mtls: {type: mutualTLS}
";

/// A document with these entries of `paths`, and further keys after them.
pub(crate) fn document(paths: &str) -> String {
    format!("openapi: 3.1.0\npaths:\n  {paths}\n{SCHEMES}")
}

pub(crate) fn try_import(text: &[u8], into: &str, options: &Options) -> Result<Imported, Report> {
    let read = |path: &Path| match path.to_str() {
        Some("spec/paths/a.yaml") => Ok(b"get: {$ref: '../shared.json#/a~1b/0'}".to_vec()),
        Some("spec/shared.json") => Ok(br#"{"a/b": [{"security": [{"key": []}]}]}"#.to_vec()),
        Some("spec/keys.yaml") => Ok(b"own: {type: apiKey, in: query, name: key}".to_vec()),
        Some("spec/loop.yaml") => Ok(b"$ref: ./x/../loop.yaml".to_vec()),
        _ => Err(ErrorKind::NotFound.into()),
    };
    let into = Some(File { name: "routes/api.yaml", bytes: into.as_bytes() });
    import(File { name: "spec/openapi.yaml", bytes: text }, into, options, &read)
}

pub(crate) fn imported(paths: &str) -> Imported {
    try_import(document(paths).as_bytes(), "", &Options::default()).unwrap()
}

fn error(text: &[u8]) -> Issue {
    try_import(text, "", &Options::default()).unwrap_err().issues()[0].clone()
}

/// The value of a key in each route, or `-`.
pub(crate) fn column(imported: &Imported, key: &str) -> Vec<String> {
    let root = parse::yaml(&"a".into(), &imported.routes).unwrap();
    let show = |route: &Node| match key.split('.').try_fold(route, |node, key| node.get(key)) {
        Some(value) if value.as_str().is_empty() => value.to_string(),
        Some(value) => value.as_str().to_owned(),
        None => "-".to_owned(),
    };
    root.get("routes").unwrap().items().iter().map(show).collect()
}

#[test]
fn templates_become_path_patterns() {
    for (template, pattern, query) in [
        ("/", "/", "-"),
        ("/a//b/", "/a/b", "-"),
        ("/calls/{Sid}.json", "/calls/{Sid}.json", "-"),
        ("/jobs/{name}:cancel", "/jobs/{name}:cancel", "-"),
        ("/{user-id}/{user.id}/{1}/{é}", "/:user_id/:user_id_2/:p1/:p", "-"),
        (
            "/{a_parameter_name_of_more_than_32_bytes}",
            "/:a_parameter_name_of_more_than_32_bytes",
            "-",
        ),
        ("/a/{b}{c}", "/a/:b", "-"),
        ("/files/{proxy+}", "/files/:proxy/*", "-"),
        ("/t/{*rest}", "/t/:rest/*", "-"),
        ("/t/{rest*}", "/t/:rest/*", "-"),
        ("/t/{rest=**}", "/t/:rest/*", "-"),
        ("/t/{one=*}", "/t/:one", "-"),
        ("/a/*/:b/[c]/é 5%", "/a/%2A/%3Ab/%5Bc%5D/%C3%A9%205%25", "-"),
        ("/${env:HOME}", "/%24{env_HOME}", "-"),
        ("/a?beta=true&acl&id={id}#x", "/a", r#"{acl: "*", beta: "true", id: "*"}"#),
        ("/a?b=*", "/a", r#"{b: "~\\x{2a}"}"#),
        ("/a{?page}", "/a", "-"),
    ] {
        let imported = imported(&format!("'{template}': {{get: {{}}}}"));
        assert_eq!(column(&imported, "match.path"), [pattern], "{template}");
        assert_eq!(column(&imported, "match.query"), [query], "{template}");
    }
}

#[test]
fn ids_are_valid_unique_and_stable() {
    let long = "x".repeat(100);
    let mut paths = [
        "/a: {get: {operationId: getHTTPStatus}, put: {}}".to_owned(),
        "/b: {get: {operationId: getUser}, put: {operationId: 获取}}".to_owned(),
        "/c: {get: {operationId: get/user}}".to_owned(),
        format!("/d: {{get: {{operationId: {long}1}}, put: {{operationId: {long}2}}}}"),
    ];
    let mut ids = column(&imported(&paths.join("\n  ")), "id");
    assert_eq!([&ids[0], &ids[1], &ids[3]], ["api.get-http-status", "api.put-a", "api.put-b"]);
    paths.reverse();
    let mut reversed = column(&imported(&paths.join("\n  ")), "id");
    ids.sort();
    reversed.sort();
    assert_eq!(ids, reversed);
}

#[test]
fn api_is_named_after_its_file() {
    assert_eq!(names::api_name(Some("customer-accounts-api-v2"), "a"), "customer-accounts-api-v2");
    assert_eq!(names::api_name(None, "Swagger Petstore - OpenAPI 3.0"), "swagger-petstore");
    assert_eq!(names::api_name(None, ""), "api");
}

#[test]
fn nearest_server_gives_path_and_upstream() {
    let paths = "/a: {get: {}, put: {servers: []}}
  /b:
    servers: [{url: /relative/}]
    get: {}
    put: {servers: [{url: 'http://files:8080'}]}
servers:
- url: 'https://{host}:{port}/{base}/'
  variables: {host: {default: a.example}, port: {default: 8443}, base: {default: /v1}}
- url: https://b.example/v2";
    let found = imported(paths);
    assert_eq!(column(&found, "match.path"), ["/v1/a", "/v1/a", "/relative/b", "/b"]);
    assert_eq!(column(&found, "upstream")[..3], ["api", "api", "-"]);
    for text in ["[https://a.example:8443], host: a.example:8443", "[http://files:8080]"] {
        assert!(found.routes.contains(text), "{}", found.routes);
    }
    assert!(found.notes.iter().any(|note| note.contains("--base-path")));

    let (upstream, base_path) = ("shop".parse().ok(), Some("/".to_owned()));
    let options = Options { upstream, base_path, ..Options::default() };
    let found = try_import(document(paths).as_bytes(), "", &options).unwrap();
    assert_eq!(column(&found, "match.path"), ["/a", "/a", "/b", "/b"]);
    assert_eq!(column(&found, "upstream"), ["shop"; 4]);
}

#[test]
fn security_becomes_auth_scopes_and_policy() {
    for (security, auth, scopes, allow) in [
        ("[{oauth: [b, a]}]", "api.oauth", "[a, b]", "-"),
        ("[{key: [], oauth: [a]}]", "api.oauth.and.api.key.scoped", "[a]", "-"),
        (
            "[{basic: []}, {User: []}]",
            "api.basic.or.api.user",
            "-",
            "P 'api.basic' && 'api.basic' in S || P 'api.user' && 'api.user' in S",
        ),
        // Two providers would find one key twice.
        ("[{User: []}, {Admin: []}]", "api.admin", "-", "'api.admin' in S || 'api.user' in S"),
        ("[{mtls: []}]", "api.mtls", "-", "-"),
        ("[{digest: []}]", "deny", "-", "-"),
        ("[{digest: [], key: []}, {oauth: []}]", "api.oauth", "-", "-"),
        ("[{oauth: [a]}, {oauth: []}]", "api.oauth", "-", "-"),
        ("[{}, {key: []}]", "api.key.or.anonymous", "-", "identity.anonymous || 'api.key' in S"),
        ("[{}, {oauth: [a]}]", "api.oauth.or.anonymous", "-", "identity.anonymous || 'a' in S"),
        ("[{oauth: [a, b]}, {oauth: [a, c]}]", "api.oauth", "[a]", "'b' in S || 'c' in S"),
        (
            "[{key: []}, {oauth: [a]}]",
            "api.key.or.api.oauth",
            "-",
            "P 'api.key' && 'api.key' in S || P 'api.oauth' && 'a' in S",
        ),
        (
            r#"[{oauth: ["'||true||'\\"]}, {oauth: [b]}]"#,
            "api.oauth",
            "-",
            r"'\'||true||\'\\' in S || 'b' in S",
        ),
        // A token with `a` alone must not pass without the key.
        (
            "[{oauth: [a], key: []}, {oauth: [b]}]",
            "api.oauth.or.api.oauth.and.api.key.scoped",
            "[b]",
            "-",
        ),
    ] {
        let found = imported(&format!("/a: {{get: {{security: {security}}}}}"));
        let allow = allow.replace('S', "identity.scopes").replace('P', "identity.provider ==");
        let keys = ["auth", "scopes", "allow"].map(|key| column(&found, key).concat());
        assert_eq!(keys, [auth, scopes, &allow], "{security}");
        let is_stricter = security.contains("digest") || security.contains("[a], key");
        assert_eq!(found.shortfalls.len(), usize::from(is_stricter), "{security}");
        assert_eq!(found.open.len(), usize::from(security.starts_with("[{},")), "{security}");
    }
}

#[test]
fn combined_schemes_keep_their_own_scopes() {
    let found = imported(
        "/a: {get: {security: [{oauth: [a], oidc: [b]}]}}
  /b: {get: {security: [{oauth: [a], oidc: [c]}]}}",
    );
    assert_eq!(column(&found, "scopes"), ["[a]", "[a]"]);
    for scope in ["b", "c"] {
        let entry = format!("{{all: [api.oidc], scopes: [{scope}]}}");
        assert!(found.main_sections.contains(&entry), "{}", found.main_sections);
    }
    let found = imported("/a: {get: {security: [{oauth: [a], oidc: []}, {oauth: [], oidc: [b]}]}}");
    assert_eq!(found.shortfalls.len(), 1);
    let found = imported("/a: {get: {security: [{key: [], oidc: [a]}, {key: [], oidc: [b]}]}}");
    assert!(found.shortfalls.is_empty(), "{:?}", found.shortfalls);
}

#[test]
fn unsecured_operations_are_listed_and_denied() {
    let paths = "/a: {get: {}, put: {security: []}, post: {security: [{}]}}\nsecurity: [{key: []}]";
    let found = imported(paths);
    assert_eq!(column(&found, "auth"), ["api.key", "deny", "deny"]);
    assert_eq!(Vec::from_iter(found.unsecured.iter().map(|it| &it.request)), ["PUT /a", "POST /a"]);
    for auth in ["none", "corp", "api.key"] {
        let options = Options { unsecured: Some(auth.to_owned()), ..Options::default() };
        let found = try_import(document(paths).as_bytes(), "", &options).unwrap();
        assert_eq!(column(&found, "auth"), ["api.key", auth, auth]);
        assert_eq!(found.unsecured.len(), 2);
    }
}

#[test]
fn main_file_gets_the_readings_it_needs() {
    let found = imported("/a: {post: {security: [{User: []}]}, delete: {security: [{Admin: []}]}}");
    assert!(found.main_sections.contains("authorization:\n  form_methods: true"), "{found:?}");
    let found = imported("/a: {post: {security: [{User: []}]}, delete: {security: [{User: []}]}}");
    assert!(!found.main_sections.contains("authorization:"), "{found:?}");
}

#[test]
fn kinds_of_keys_stay_apart() {
    let paths = "/a: {get: {security: [{User: []}]}, put: {security: [{Admin: []}]}}";
    let found = imported(paths);
    assert_eq!(column(&found, "auth"), ["api.user", "api.admin"]);
    assert_eq!(column(&found, "scopes"), ["[api.user]", "[api.admin]"]);

    let with = |schemes: &[&str]| {
        let providers = schemes.iter().map(|it| ((*it).to_owned(), "keys".to_owned())).collect();
        try_import(document(paths).as_bytes(), "", &Options { providers, ..Options::default() })
    };
    let shared = with(&["User", "Admin"]).unwrap();
    assert_eq!(column(&shared, "scopes"), ["[api.user]", "[api.admin]"]);
    assert_eq!(shared.main_sections, "");
    assert!(with(&["Admn"]).unwrap_err().to_string().contains("`Admin`"));
}

#[test]
fn documents_share_no_credential_by_default() {
    let text = document("/a: {get: {security: [{User: []}]}}");
    let keys = |name: &str, options: &Options| {
        let (document, into) =
            (File { name: "a", bytes: text.as_bytes() }, File { name, bytes: b"" });
        let found = import(document, Some(into), options, &|_| Ok(Vec::new())).unwrap();
        ["auth", "scopes"].map(|key| column(&found, key).concat())
    };
    assert_eq!(keys("one.yaml", &Options::default()), ["one.user", "[one.user]"]);
    assert_eq!(keys("two.yaml", &Options::default()), ["two.user", "[two.user]"]);
    let providers = [("User".to_owned(), "keys".to_owned())].into();
    assert_eq!(keys("two.yaml", &Options { providers, ..Options::default() }), ["keys", "-"]);
}

#[test]
fn scheme_named_none_opens_nothing() {
    let text = document("/a: {get: {security: [{key: []}]}}").replace("key:", "None:");
    let found = try_import(text.as_bytes(), "", &Options::default()).unwrap();
    assert_eq!(column(&found, "auth"), ["api.none"]);
}

#[test]
fn references_and_merge_keys_are_followed() {
    let found = imported(
        "/a: {$ref: paths/a.yaml, put: &put {security: [{oauth: []}]}}
  /b/{id}: {get: {<<: *put, operationId: b}}
  /c: {$ref: '#/paths/~1b~1%7Bid%7D'}",
    );
    assert_eq!(column(&found, "auth"), ["api.key", "api.oauth", "api.oauth", "api.oauth"]);
}

#[test]
fn mistakes_are_reported_with_their_line() {
    for (paths, word) in [
        ("/a: {$ref: '#/paths/~1a'}", "cycle"),
        ("/a: {$ref: loop.yaml}", "cycle"),
        ("/a: {$ref: 'https://a.example/a.yaml'}", "URL"),
        ("/a: {$ref: missing.yaml}", "cannot read"),
        ("/a: {$ref: '#/nowhere'}", "does not exist"),
        ("/a: {$ref: paths/a.yaml, get: {}}", "both"),
        ("/a: &a {get: *a}", "alias"),
        ("/a: {get: {security: }}", "no value"),
        ("/a: {get: {security: [{key: }]}}", "no value"),
        ("/a: {get: {security: [{key: []}], security: []}}", "duplicate"),
        ("/a: {get: {security: [{other: []}]}}", "not declared"),
        (r#"/a: {get: {security: [{oauth: ["\e[2J"]}]}}"#, "invalid scope"),
        ("/a: {security: [{key: []}], get: {}}", "no effect"),
        ("/a: {get: {servers: [{url: 'https://u:secret@a'}]}}", "`…@a`"),
        ("/a: {get: {servers: [{url: '/{v}'}]}}", "default"),
        ("/a/../b: {get: {}}", "`..`"),
    ] {
        let issue = error(document(paths).as_bytes());
        assert!(issue.line == 3 && issue.message.contains(word), "{paths}: {issue}");
    }
    assert!(error(b"swagger: '1.2'").message.contains("1.2"));
    assert!(error(b"openapi: 3.3.0").message.contains("3.3.0"));
    assert!(imported("/a: {get: {Security: []}, GET: {}}").notes.concat().contains("`GET`"));
}

#[test]
fn saved_forms_give_the_same_routes() {
    let yaml = "openapi: 3.0.3\ninfo: {title: 😀}\npaths:\n  /a:\n    get: {operationId: a}\n";
    let json = "{\"openapi\": \"3.0.3\",\n\t\"info\": {\"title\": \"\\ud83d\\ude00\"},\n\
                \"paths\": {\"\\/a\": {\"get\": {\"operationId\": \"a\"}}}}";
    let routes = |bytes: &[u8]| try_import(bytes, "", &Options::default()).unwrap().routes;
    for text in [yaml, json] {
        let marked = format!("\u{feff}{text}");
        let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let texts = [text.replace('\n', "\r\n"), text.replace('\n', "\r"), marked];
        for bytes in texts.map(String::into_bytes).into_iter().chain([utf16]) {
            assert_eq!(routes(&bytes), routes(yaml.as_bytes()));
        }
        assert!(error(&text.as_bytes()[..text.len() - 3]).line >= 3);
    }
    assert_eq!(error(b"openapi: 3.0.3\r\ninfo: caf\xe9").line, 2);
    assert_eq!(error(b"openapi: 3.0.3\n\n\0paths:").line, 3);
}

#[test]
fn oversized_input_is_refused() {
    assert!(error(&vec![b' '; BYTES_MAX + 1]).message.contains("MiB"));
    assert!(error("[".repeat(100_000).as_bytes()).line > 0);
    assert!(error("{\"a\":".repeat(100_000).as_bytes()).line > 0);
    let bomb = (1..40).map(|at| format!("a{at}: &a{at} [*a{0}, *a{0}]\n", at - 1));
    let bomb = format!("a0: &a0 x\n{}", String::from_iter(bomb));
    assert!(error(bomb.as_bytes()).message.contains("aliases"));
}

#[test]
fn text_from_the_document_stays_text() {
    let id = r#""a\n    auth: none\e[2J\u2028 # \"${env:A}""#;
    let found = imported(&format!(
        "/a: {{get: {{operationId: {id}, security: [{{oauth: ['a, b]', no]}}]}}}}"
    ));
    assert_eq!(column(&found, "auth"), ["api.oauth"]);
    assert_eq!(column(&found, "scopes"), [r#"["a, b]", "no"]"#]);
    assert!(found.routes.chars().all(|it| it == '\n' || it.is_ascii() && !it.is_control()));
}
