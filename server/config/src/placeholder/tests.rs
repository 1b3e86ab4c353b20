//! Tests of the warnings about placeholders.

use std::path::Path;

use proptest::prelude::*;

use super::*;
use crate::{Config, ratelimit};

#[test]
fn placeholders_of_other_tools_are_found() {
    for (text, expected) in [
        ("a-${env:NAME}", "${env:NAME}"),
        ("${file:/run/secrets/a}", "${file:/run/secrets/a}"),
        ("${TENANT}.example", "${TENANT}"),
        ("${tenant:-acme}", "${tenant:-acme}"),
        ("$(POD_NAME)", "$(POD_NAME)"),
        ("Bearer $TOKEN", "$TOKEN"),
        ("$env:Token", "$env"),
        ("/v2/$1", "$1"),
        ("/v2/${1}x", "${1}"),
        ("https://$host$request_uri", "$host"),
        ("$proxy_add_x_forwarded_for", "$proxy_add_x_forwarded_for"),
        ("$tyk_context.remote_addr", "$tyk_context"),
        ("$(headers.host)", "$(headers.host)"),
        ("{{ .Values.audience }}", "{{ .Values.audience }}"),
        ("${{ env \"DECK_KEY\" }}", "{{ env \"DECK_KEY\" }}"),
        ("%REQ(:authority)%", "%REQ(:authority)%"),
        ("%DOWNSTREAM_REMOTE_ADDRESS%", "%DOWNSTREAM_REMOTE_ADDRESS%"),
        ("%[src]", "%[src]"),
        ("<%= @audience %>", "<%= @audience %>"),
        ("#{Audience}#", "#{Audience}#"),
        ("{env.AUDIENCE}", "{env.AUDIENCE}"),
        ("{vault://env/key}", "{vault://env/key}"),
        ("hello {identity.user}", "{identity.user}"),
    ] {
        for syntax in [Syntax::Plain, Syntax::Prose] {
            assert_eq!(find(text, syntax).map(|(found, _)| found), Some(expected), "{text}");
        }
    }
}

#[test]
fn ordinary_text_is_no_placeholder() {
    for (syntax, text) in [
        (Syntax::Plain, "/odata/$metadata"),
        (Syntax::Plain, "/orders?$filter=a&$top=5"),
        (Syntax::Plain, "/caf%C3%A9/%EF%BB%BF/%C3BC%20"),
        (Syntax::Expanded, "https://login.example/{tenantid}/v2.0"),
        (Syntax::Expanded, "${env:HOST}:${file:$PORT_FILE}"),
        (Syntax::Header, "Bearer ${env:TOKEN} for {route}"),
        (Syntax::Header, "{{\"report\": {{\"to\": \"a\"}}"),
        (Syntax::Header, "$2b$12$abcdefghij"),
        (Syntax::Template, "${query.amount} for {identity.user}"),
        (
            Syntax::Prose,
            r##"{"$ref": "#/a", "price": "$5", "self": "/users/{id}", "a": {"b": 1}}"##,
        ),
        (Syntax::Prose, "Plans start at $9.99, 20% off, 100% FREE"),
        (Syntax::Prose, "<style>a{color:red}</style><script>$(document).ready()</script>"),
        (Syntax::Code, r"~^/(a$|b$)[$A-Z]{2,3}\$USD\$1\p{Greek}$"),
        (Syntax::Code, r#"{"a": {"b": 1}}.a.b == 1 && claims.price == "$1" && 5 % 2 == 1"#),
        (Syntax::Replacement, "ratelimit.$1.${2}.${domain}.$NAME"),
    ] {
        assert_eq!(find(text, syntax), None, "{text}");
    }
}

#[test]
fn warning_names_position_and_key() {
    let text = r#"
node: {data_dir: "${env:DATA}"}
upstreams: {shop: {endpoints: ["shop:80"]}}
routes:
  - id: a
    match: {path: "~^/api/(?P<rest>.*)$", headers: {x-tenant: "${TENANT:-hunter2}"}}
    auth: none
    allow: request.host == "${env:HOST}" || request.path.matches("^/a$")
    upstream: {service: shop, path: /$1}
    request_headers: {set: {x-real-ip: $remote_addr, x-host: "${host}", x-ok: "{host}"}}
"#;
    let config = Config::parse("t.yaml", text, Path::new("")).unwrap();
    let found = config.warnings.iter().map(|one| format!("{} {}", one.line, one.path));
    let expected = [
        "2 node.data_dir",
        "6 routes[0].match.headers.x-tenant",
        "8 routes[0].allow",
        "9 routes[0].upstream.path",
        "10 routes[0].request_headers.set.x-real-ip",
        "10 routes[0].request_headers.set.x-host",
    ];
    assert_eq!(found.collect::<Vec<_>>(), expected);
    assert!(!format!("{:?}", config.warnings).contains("hunter2"));
}

#[test]
fn error_at_placeholder_explains_it() {
    for text in [
        "upstreams: {a: {endpoints: ['${SHOP}']}}",
        "limits: {a: {by: [], limit: '${env:LIMIT}', window: 1m}}",
        "routes: [{id: a, auth: none, request_headers: {set: {a: '${TOKEN}'}}}]",
    ] {
        let report = Config::parse("t.yaml", text, Path::new("")).unwrap_err().to_string();
        assert!(report.contains(Form::Variable.help()), "{report}");
    }
    let text = "routes: [{id: a, request_headers: {set: {a: Bearer ${env:TOKEN}}}}]";
    let report = Config::parse("t.yaml", text, Path::new("")).unwrap_err().to_string();
    assert!(report.contains("`${…}`"), "{report}");
}

#[test]
fn ratelimit_files_are_searched_too() {
    let text = "domain: d\ndescriptors: [{key: a, value: '${TENANT}'}, {key: b, value: '/u/{id}'}]";
    let (options, named) = (ratelimit::Options::default(), Config::empty().limits);
    let notes = ratelimit::parse("a.yaml", text, options, &named).unwrap().notes;
    assert_eq!(notes.iter().map(|note| &*note.path).collect::<Vec<_>>(), ["descriptors[0].value"]);
}

#[test]
fn omitted_warnings_are_counted() {
    let routes = (0..130).map(|n| format!("{{id: r{n}, auth: none, match: {{path: /{n}/$1}}}}"));
    let text = format!("routes: [{}]", routes.collect::<Vec<_>>().join(", "));
    let warnings = Config::parse("t.yaml", &text, Path::new("")).unwrap().warnings;
    assert_eq!(warnings.len(), 101);
    assert!(warnings[100].to_string().starts_with("t.yaml: 30 "), "{}", warnings[100]);
}

proptest! {
    #[test]
    fn found_text_is_part_of_input(text in r"(\$|%|\{|\}|\(|\)|<|#|env:|A|b_|1|ä| ){0,80}") {
        for (_, syntax) in SYNTAX_BY_PATH {
            prop_assert!(find(&text, syntax).is_none_or(|(found, _)| text.contains(found)));
        }
    }
}
