//! Tests that unsafe combinations of edge settings load with a warning, and safe ones without.

use std::path::Path;

use crate::validate::testing::{assert_issues, parse_in};
use crate::{Config, Issue};

fn warnings(text: &str) -> Vec<Issue> {
    let config = Config::parse("t.yaml", text, Path::new("")).unwrap_or_else(|it| panic!("{it}"));
    config.warnings
}

fn route_warnings(keys: &str) -> Vec<Issue> {
    warnings(&format!(
        "listeners: {{edge: {{address: '127.0.0.1:8000'}}}}
upstreams: {{a: {{endpoints: ['127.0.0.1:1']}}}}
routes: [{{id: r, match: {{path: '/:id'}}, auth: none, upstream: {{service: a}}, {keys}}}]"
    ))
}

#[test]
fn edit_that_denies_behind_a_proxy_warns() {
    let edge = "edge: {address: '127.0.0.1:8000'}";
    let proxy = "http: {forward_auth: {proxies: [127.0.0.1]}}";
    for (listener, action, count) in
        [(proxy, "upstream: a", 1), ("", "", 1), ("", "upstream: a", 0), (edge, "upstream: a", 0)]
    {
        let found = warnings(&format!(
            "listeners: {{{listener}}}
upstreams: {{a: {{endpoints: ['127.0.0.1:1']}}}}
routes: [{{id: r, auth: none, response_headers: {{remove: [server]}}, {action}}}]"
        ));
        let denials = found.iter().filter(|it| it.message.contains("denies every request"));
        assert_eq!(denials.count(), count, "{listener} {action}: {found:?}");
    }
}

#[test]
fn open_origin_with_credentials_warns() {
    let found = |origin: &str, credentials: bool| {
        route_warnings(&format!("cors: {{origins: ['{origin}'], credentials: {credentials}}}"))
    };
    let open = ["*", "https://*", "https://*:8443", "https://*.com", "https://*shop.example"];
    for origin in open.into_iter().chain(["https://shop.*", "https://shop.example*"]) {
        let [warning] = &*found(origin, true) else { panic!("{origin}") };
        assert_eq!(warning.path, "routes[0].cors.origins[0]");
        assert_eq!(found(origin, false), []);
    }
    let own = ["https://shop.example", "https://*.shop.example:8443", "https://pr-*.shop.example"];
    for origin in own.into_iter().chain(["http://localhost:*", "http://*.localhost"]) {
        assert_eq!(found(origin, true), [], "{origin}");
    }
}

#[test]
fn unsafe_route_combinations_warn() {
    let personal = "response_body: {set: {/ip: '{client_ip}'}}, response_headers";
    for (keys, expected) in [
        ("cors: {origins: ['https://a.example'], headers: ['x-*']}", "cors.headers[0]: `x-*`"),
        ("cors: {origins: ['https://a.example'], expose: [Set-Cookie]}", "cors.expose[0]"),
        (
            "response_headers: {set: {Access-Control-Allow-Origin: 'null'}}",
            "response_headers.set.Access-Control-Allow-Origin: null",
        ),
        (
            "cors: {origins: ['*']}, response_headers: {add: {access-control-allow-headers: a}}",
            "response_headers.add.access-control-allow-headers: `cors`",
        ),
        (
            &format!("{personal}: {{set: {{cache-control: public}}}}"),
            "response_headers.set.cache-control: `private`",
        ),
        (
            &format!("{personal}: {{set: {{content-type: text/html}}}}"),
            "response_headers.set.content-type",
        ),
        ("request_body: {remove: [/a], on_non_json: pass}", "request_body.on_non_json"),
        ("request_body: {remove: [/id], set: {/ID: 1}}", "request_body: `/id`, `/ID`"),
        ("request_query: {set: {s: a, S: b}}", "request_query: `s`, `S`"),
        (
            "error_format: {content_type: text/javascript, body: '{:id}'}",
            "error_format: `text/javascript`",
        ),
        (
            "error_format: {content_type: text/html, body: '<a href=\"{:id}\">'}",
            "error_format: URL",
        ),
        (
            "error_format: {content_type: 'text/html; charset=utf-7', body: '{:id}'}",
            "error_format: `utf-7`",
        ),
    ] {
        assert_issues(&route_warnings(keys), &[format!("routes[0].{expected}")]);
    }
}

#[test]
fn safe_route_combinations_stay_quiet() {
    for keys in [
        "response_headers: {set: {cache-control: public, content-type: text/html}}",
        "request_body: {set: {/version: 2}, on_non_json: pass}",
        "request_body: {remove: [/id], set: {/ID: 1}, exact_names: true}",
        "error_format: {content_type: text/csv, body: '{status}'}",
        "error_format: {content_type: text/html, body: '<p class={status}>{message}</p>'}",
    ] {
        assert_eq!(route_warnings(keys), [], "{keys}");
    }
}

#[test]
fn trusting_every_proxy_warns() {
    let found = |network: &str| {
        let edge = format!(
            "{{address: '127.0.0.1:8000', trusted_proxies: ['{network}'], \
             client_address_from: forwarded}}"
        );
        let all = warnings(&format!("listeners: {{edge: {edge}}}"));
        all.iter().any(|warning| warning.path == "listeners.edge.trusted_proxies")
    };
    assert!(found("0.0.0.0/0") && found("::/0") && !found("10.0.0.0/8"));
}

#[test]
fn settings_that_defeat_each_other_are_reported() {
    let sticky = "{endpoints: ['127.0.0.1:1'], sticky_cookie: {name: c}}";
    let issuer = |keys| {
        format!(
            "providers: {{p: {{introspection: {{client: {{id: a, secret: '${{env:PATH}}'}}, audiences: [a], {keys}}}}}}}"
        )
    };
    let compose = |keys| {
        let legs =
            format!("[{{name: p, service: a, path: /}}, {{name: q, service: a, path: /, {keys}}}]");
        format!(
            "upstreams: {{a: {sticky}}}\nroutes: [{{id: r, auth: none, compose: {{requests: {legs}}}}}]"
        )
    };
    let nodes = "listeners: {edge: {address: ':1', decision_service: n}}
upstreams: {n: {endpoints: ['127.0.0.1:2'], protocol: http2, timeout: 2s}}\n";
    let acme = "tls: {acme: {hosts: [a.example], accept_terms: true, challenges: [http-01]}}";
    let removing =
        "routes: [{id: r, auth: none, upstream: a, response_headers: {remove: [Set-Cookie]}}]";
    for (text, path) in [
        (format!("upstreams: {{a: {sticky}, b: {sticky}}}"), "upstreams.b.sticky_cookie.name"),
        (
            format!("upstreams: {{a: {}}}", sticky.replace(": c", ": __Host-c, path: /a")),
            "upstreams.a.sticky_cookie.name",
        ),
        (format!("upstreams: {{a: {sticky}}}\n{removing}"), "routes[0].response_headers"),
        (
            format!("listeners: {{edge: {{address: ':1', {acme}}}}}"),
            "listeners.edge.tls.acme.challenges",
        ),
        (
            format!(
                "listeners: {{edge: {{address: ':1', additional_addresses: [{{address: ':2', {}}}]}}}}",
                acme.replace("challenges: [http-01]", "profile: '${env:PATH}'")
            ),
            "listeners.edge.additional_addresses[0].tls.acme.profile",
        ),
        (
            format!("listeners: {{edge: {{address: ':1', {acme}}}}}")
                .replace("challenges: [http-01]", "email: 'a@b.example?subject=c'"),
            "listeners.edge.tls.acme.email",
        ),
        (
            format!(
                "upstreams: {{a: {sticky}}}\nroutes: [{{id: r, auth: none, upstream: a, response_status: {{403: 401}}}}]"
            ),
            "routes[0].response_status",
        ),
        (nodes.to_owned() + &issuer("issuer: 'https://a.example'"), "upstreams.n.timeout"),
        (issuer("issuer: 'https://a.example/introspect'"), "providers.p.introspection.issuer"),
        (
            issuer("issuer: 'https://a.example', from: [{header: authorization, scheme: Basic}]"),
            "providers.p.introspection.from",
        ),
        (compose("copy_headers: [x-*]"), "routes[0].compose.requests[1].copy_headers[0]"),
        (
            compose("join: {local: /a, foreign: /b}, target: /posts/*/q"),
            "routes[0].compose.requests[1].target",
        ),
    ] {
        let found = parse_in(&text, Path::new("")).map_or_else(|errors| errors, |it| it.warnings);
        assert!(found.iter().any(|issue| issue.path == path), "{text}: {found:?}");
    }
}

#[test]
fn doubtful_providers_are_reported() {
    let opaque =
        "issuer: 'https://a.example', client: {id: a, secret: '${env:PATH}'}, clients: [a]";
    let local = "audiences: [a], algorithms: [HS256], keys: {secret: '${env:PATH}'}";
    for (kind, common, doubtful, sound, key) in [
        ("introspection", opaque, "", "required_claims: [jti]", "clients"),
        ("certificate", "user: full", "trust: [a, /CN=a]", "trust: [a, CN=a]", "trust[1]"),
        ("certificate", "trust: [a]", "from: forward_auth", "", "from"),
        ("jwt", local, "issuer: null", "", "issuer"),
        ("jwt", local, "issuer: ''", "", "issuer"),
    ] {
        for (keys, is_reported) in [(doubtful, true), (sound, false)] {
            let text = format!("providers: {{p: {{{kind}: {{{common}, {keys}}}}}}}");
            let found = parse_in(&text, Path::new("")).map_or_else(|all| all, |it| it.warnings);
            let path = format!("providers.p.{kind}.{key}");
            assert_eq!(found.iter().any(|it| it.path == path), is_reported, "{text}: {found:?}");
        }
    }
}

#[test]
fn only_default_size_applies_to_messages() {
    for (keys, bytes, is_per_message) in [
        ("service: grpc", 10 << 20, true),
        ("service: grpc, max_body_size: 10MiB", 10 << 20, false),
        ("service: grpc, max_body_size: 10MiB", 10 << 20, false),
        ("service: grpc, fallback: {service: web}", 10 << 20, false),
        ("service: web, max_body_size: off", u64::MAX, false),
        ("service: web, max_body_size: false", u64::MAX, false),
    ] {
        let text = format!(
            "upstreams: {{grpc: {{endpoints: ['a:1'], protocol: http2}}, web: {{endpoints: ['a:2']}}}}
routes: [{{id: a, auth: none, upstream: {{{keys}}}}}]"
        );
        let table = &parse_in(&text, Path::new("")).unwrap().authorization.table;
        let found = table.routes.iter().flat_map(|(_, route)| route.action.forwards()).next();
        let found = found.map(|forward| (forward.body_bytes_max, forward.is_bound_per_message));
        assert_eq!(found, Some((bytes, is_per_message)), "{keys}");
    }
    let buffered = route_warnings("request_body: {remove: [/a], max_body_size: off}");
    assert_issues(&buffered, &["routes[0].request_body.max_body_size: 16MiB"]);
}
