//! Tests of the versions of the specification, and of the forms of `servers`.

use super::tests::{column, document, imported, try_import};
use super::{Imported, Options};

const SWAGGER: &str = "
swagger: '2.0'
host: shop.example:8443
basePath: /v1/
schemes: [http, https]
security: [{user: []}]
paths:
  /a: {get: {}, put: {schemes: [http], security: [{key: []}, {oauth: [write]}]}}
securityDefinitions:
  user: {type: basic}
  key: {type: apiKey, in: query, name: key}
  oauth: {type: oauth2, flow: implicit}
";

fn import(text: &str) -> Imported {
    try_import(text.as_bytes(), "", &Options::default()).unwrap()
}

/// The flags that the guesses of an import name.
fn guessed_flags(imported: &Imported) -> String {
    let guesses = imported.notes.iter().filter(|note| note.starts_with("guessed"));
    let guesses = guesses.map(String::as_str).collect::<String>();
    let flags = ["--base-path", "--upstream"].into_iter().filter(|flag| guesses.contains(flag));
    flags.collect::<Vec<_>>().join(" ")
}

#[test]
fn swagger_gives_servers_and_schemes() {
    let found = import(SWAGGER);
    assert_eq!(column(&found, "match.path"), ["/v1/a", "/v1/a"]);
    assert_eq!(column(&found, "auth"), ["api.user", "api.key.or.api.oauth"]);
    for endpoints in ["[https://shop.example:8443]", "[http://shop.example:8443]"] {
        assert!(found.routes.contains(endpoints), "{}", found.routes);
    }
    assert!(found.main_sections.contains("scheme: Basic"), "{}", found.main_sections);
    assert!(!found.notes.concat().contains("skipped"), "{:?}", found.notes);
    assert_eq!(guessed_flags(&found), "");

    let found = import(&SWAGGER.replace("schemes: [http, https]", ""));
    assert_eq!(guessed_flags(&found), "--upstream");
    let found = import(&SWAGGER.replace("host: shop.example:8443", ""));
    assert_eq!(column(&found, "match.path"), ["/v1/a", "/v1/a"]);
    assert_eq!(column(&found, "upstream"), ["-", "-"]);
}

#[test]
fn google_extensions_give_the_provider() {
    let with = |keys: &str| {
        let scheme = format!("user: {{type: oauth2, x-google-issuer: {keys}}}");
        import(&SWAGGER.replace("user: {type: basic}", &scheme))
    };
    for (keys, expected) in [
        ("'https://accounts.google.com'", r#"tenants: [], audiences: [https://shop.example:8443]"#),
        ("'https://a.example', x-google-audiences: 'a, b'", "audiences: [a, b]"),
        (
            "a@b.example, x-google-jwks_uri: \
             'https://www.googleapis.com/robot/v1/metadata/x509/a@b'",
            r#"{url: "https://www.googleapis.com/service_accounts/v1/jwk/a@b"}"#,
        ),
        (
            "'https://a.example', x-google-jwt-locations: \
             [{header: a, value_prefix: 'B '}, {query: c}]",
            "from: [{header: a, scheme: B}, {query: c}]",
        ),
    ] {
        let found = with(keys);
        assert!(found.main_sections.contains(expected), "{}", found.main_sections);
        assert!(found.shortfalls.is_empty(), "{keys}");
    }
    for keys in [
        "'https://a.example', x-google-jwks_uri: 'https://a.example/${env:SECRET}'",
        "'https://a.example', x-google-jwt-locations: [{header: a, value_prefix: 'b-'}]",
    ] {
        let found = with(keys);
        assert_eq!(column(&found, "auth")[0], "deny", "{keys}");
        assert_eq!(found.shortfalls.len(), 1, "{keys}");
    }
}

#[test]
fn further_methods_get_their_routes() {
    let paths = "/a: {query: {security: [{key: []}]}, additionalOperations: {PURGE: {}}}";
    let found = import(&document(paths).replace("3.1.0", "3.2.1"));
    assert_eq!(column(&found, "match.methods"), ["[QUERY]", "[PURGE]"]);
    assert_eq!(column(&found, "auth"), ["api.key", "deny"]);

    let found = imported("/a: {x-amazon-apigateway-any-method: {security: [{key: []}]}, put: {}}");
    assert_eq!(column(&found, "auth")[..3], ["api.key", "deny", "api.key"]);
    assert_eq!(found.operations, 7);
}

#[test]
fn uris_name_schemes_and_files() {
    let own = "$self: https://apis.example/shop/main";
    let with = |name: &str| {
        let paths = format!("/a: {{get: {{security: [{{'{name}': []}}]}}}}\n{own}");
        try_import(document(&paths).replace("3.1.0", "3.2.0").as_bytes(), "", &Options::default())
    };
    for (name, auth) in [
        ("key", "api.key"),
        ("#/components/securitySchemes/key", "api.key"),
        ("main#/components/securitySchemes/key", "api.key"),
        ("https://apis.example/shop/main#/components/securitySchemes/Admin", "api.admin"),
        ("./keys.yaml#/own", "api.keys-yaml-own"),
        ("https://apis.example/shop/keys.yaml#/own", "api.keys-yaml-own"),
    ] {
        assert_eq!(column(&with(name).unwrap(), "auth"), [auth], "{name}");
    }
    for name in ["other", "https://other.example/shop/keys.yaml#/own"] {
        assert!(with(name).unwrap_err().issues()[0].message.contains("not declared"), "{name}");
    }
}

#[test]
fn every_form_of_servers_is_read() {
    let version = "variables: {v: {default: v2, enum: [v1, v2]}";
    for (servers, path, endpoint, guesses) in [
        ("", "/a", "", ""),
        ("{url: /}", "/a", "", ""),
        ("{url: /v1//x/}", "/v1/x/a", "", ""),
        ("{url: v1}", "/v1/a", "", "--base-path"),
        ("{url: v1.0/x}", "/v1.0/x/a", "", "--base-path"),
        ("{url: .}", "/a", "", "--base-path"),
        ("{url: ../x/../v1}", "/v1/a", "", "--base-path"),
        ("{url: a.example/v1}", "/v1/a", "", "--base-path"),
        ("{url: //a.example/v1}", "/v1/a", "https://a.example", "--upstream"),
        ("{url: 'WSS://a.example'}", "/a", "https://a.example", ""),
        ("{url: 'http://[::1]:80/v1'}", "/v1/a", "http://[::1]:80", ""),
        ("{url: '{all}', variables: {all: {default: 'http://a/v1'}}}", "/v1/a", "http://a", ""),
        ("{url: '/{v}', variables: {v: {default: v2}}}", "/v2/a", "", "--base-path"),
        (&*format!("{{url: 'http://a/{{v}}', {version}}}}}"), "[/v2/a, /v1/a]", "http://a", ""),
        (&*format!("{{url: 'http://{{v}}.a/x', {version}}}}}"), "/x/a", "http://v2.a", ""),
        (
            &*format!("{{url: '/{{t}}-{{v}}', {version}, t: {{enum: [x, z]}}}}}}"),
            "[/x-v2/a, /z-v2/a, /x-v1/a, /z-v1/a]",
            "",
            "",
        ),
        ("{url: 'https://a/v1'}, {url: 'http://A/v2'}", "[/v1/a, /v2/a]", "https://a", ""),
        ("{url: 'https://a/v1'}, {url: 'https://b/v1'}", "/v1/a", "https://a", "--upstream"),
        ("{url: 'http://a/v1'}, {url: 'http://b'}", "/v1/a", "http://a", "--base-path --upstream"),
    ] {
        // `$self` names the document, and says nothing of where the API is.
        let keys = format!("servers: [{servers}]\n$self: https://docs.example/apis/shop");
        let found = imported(&format!("/a: {{get: {{}}}}\n{keys}"));
        assert_eq!(column(&found, "match.path"), [path], "{servers}");
        assert_eq!(found.routes.contains("endpoints"), !endpoint.is_empty(), "{servers}");
        assert!(found.routes.contains(endpoint), "{servers}: {}", found.routes);
        if !servers.contains("{all}") {
            assert_eq!(guessed_flags(&found), guesses, "{servers}");
        }
    }
}

#[test]
fn limits_cover_an_added_base_path() {
    let with = |servers: &str| document(&format!("/a: {{get: {{}}}}\nservers: [{servers}]"));
    let file = import(&with("{url: /v1}")).routes.replace("auth:", "limits: [plan]\n    auth:");
    let both = with("{url: /v1}, {url: /v2}");
    let found = try_import(both.as_bytes(), &file, &Options::default()).unwrap();
    assert_eq!(column(&found, "match.path"), ["[/v1/a, /v2/a]"]);
    assert_eq!(column(&found, "limits"), ["[plan]"]);
    let again = try_import(both.as_bytes(), &found.routes, &Options::default()).unwrap();
    assert_eq!(again.routes, found.routes);
}
