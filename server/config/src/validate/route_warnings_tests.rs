//! Tests that unsafe combinations of edge settings load with a warning, and safe ones without.

use std::path::Path;

use crate::Config;

fn warnings(text: &str) -> Vec<String> {
    let config = Config::parse("t.yaml", text, Path::new("")).unwrap_or_else(|it| panic!("{it}"));
    let all = config.warnings.iter().map(|issue| format!("{}: {}", issue.path, issue.message));
    all.collect()
}

fn route_warnings(keys: &str) -> Vec<String> {
    warnings(&format!(
        "listeners: {{edge: {{address: '127.0.0.1:8000'}}}}
upstreams: {{a: {{endpoints: ['127.0.0.1:1']}}}}
routes: [{{id: r, match: {{path: '/:id'}}, require: none, upstream: {{service: a}}, {keys}}}]"
    ))
}

#[test]
fn open_origin_with_credentials_warns() {
    let found = |origin: &str, credentials: bool| {
        route_warnings(&format!("cors: {{origins: ['{origin}'], credentials: {credentials}}}"))
    };
    let open = ["*", "https://*", "https://*:8443", "https://*.com", "https://*shop.example"];
    for origin in open.into_iter().chain(["https://shop.*", "https://shop.example*"]) {
        let [warning] = &*found(origin, true) else { panic!("{origin}") };
        assert!(warning.starts_with("routes[0].cors.origins[0]: "), "{warning}");
        assert_eq!(found(origin, false), [""; 0]);
    }
    let own = ["https://shop.example", "https://*.shop.example:8443", "https://pr-*.shop.example"];
    for origin in own.into_iter().chain(["http://localhost:*", "http://*.localhost"]) {
        assert_eq!(found(origin, true), [""; 0], "{origin}");
    }
}

#[test]
fn unsafe_route_combinations_warn() {
    let personal = "response_body: {set: {/ip: '{client_ip}'}}, response_headers";
    for (keys, expected) in [
        ("cors: {origins: ['https://a.example'], headers: ['x-*']}", "not a pattern"),
        ("cors: {origins: ['https://a.example'], expose: [Set-Cookie]}", "never let scripts"),
        ("response_headers: {set: {Access-Control-Allow-Origin: 'null'}}", "sandboxed"),
        (
            "cors: {origins: ['*']}, response_headers: {add: {access-control-allow-headers: a}}",
            "no effect",
        ),
        (&format!("{personal}: {{set: {{cache-control: public}}}}"), "becomes `private`"),
        (&format!("{personal}: {{set: {{content-type: text/html}}}}"), "as markup"),
        ("request_body: {remove: [/a], others: pass}", "evade"),
        ("request_body: {remove: [/id], set: {/ID: 1}}", "`/id` and `/ID`"),
        ("request_query: {set: {s: a, S: b}}", "letter case"),
        ("error_format: {content_type: text/javascript, body: '{:id}'}", "`text/javascript`"),
        ("error_format: {content_type: text/html, body: '<a href=\"{:id}\">'}", "start of a URL"),
        ("error_format: {content_type: 'text/html; charset=utf-7', body: '{:id}'}", "`utf-7`"),
    ] {
        let found = route_warnings(keys);
        assert!(found.len() == 1 && found[0].contains(expected), "{keys}: {found:?}");
    }
}

#[test]
fn safe_route_combinations_stay_quiet() {
    for keys in [
        "response_headers: {set: {cache-control: public, content-type: text/html}}",
        "request_body: {set: {/version: 2}, others: pass}",
        "request_body: {remove: [/id], set: {/ID: 1}, exact_names: true}",
        "error_format: {content_type: text/csv, body: '{status}'}",
        "error_format: {content_type: text/html, body: '<p class={status}>{message}</p>'}",
    ] {
        assert_eq!(route_warnings(keys), [""; 0], "{keys}");
    }
}

#[test]
fn trusting_every_proxy_warns() {
    let found = |network: &str| {
        let edge = format!("{{address: '127.0.0.1:8000', trusted_proxies: ['{network}']}}");
        let all = warnings(&format!("listeners: {{edge: {edge}}}"));
        all.iter().any(|warning| warning.starts_with("listeners.edge.trusted_proxies: "))
    };
    assert!(found("0.0.0.0/0") && found("::/0") && !found("10.0.0.0/8"));
}
