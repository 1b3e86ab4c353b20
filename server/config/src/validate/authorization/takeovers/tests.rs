//! Tests which pairs of routes are refused, and that the advice repairs them.

use crate::validate::testing::{assert_issues, errors_in, parse_in};

const STATED: &str = "path_suffixes: false, form_methods: false";

/// The errors of a file whose routes are separated by `|`, and public unless they say otherwise.
#[track_caller]
fn assert_errors(settings: &str, routes: &str, expected: &[&str]) {
    let mut text = format!(
        "authorization: {{{settings}}}
providers: {{keys: {{api_key: {{}}}}}}
requirements: {{optional: {{any: [keys], allow_missing: true}}}}
limits: {{rate: {{by: [ip], rate: 1/s}}, slots: {{by: [ip], concurrent: 1}}}}
upstreams:
  app: {{endpoints: ['127.0.0.1:1']}}
  alias: {{endpoints: ['http://localhost:1']}}
  web: {{endpoints: ['127.0.0.1:2']}}
route_defaults: {{auth: none}}
routes:\n"
    );
    for (id, route) in ('a'..).zip(routes.split(" | ")) {
        text.push_str(&format!("- {{id: {id}, {route}}}\n"));
    }
    println!("{routes}");
    assert_issues(&errors_in(&text), expected);
}

#[test]
fn ordinary_layouts_need_no_lines() {
    for routes in [
        "auth: keys | match: {path: /health} | match: {path: /login} | match: {path: /docs/*}",
        "auth: keys, limits: [rate] | match: {path: /health, methods: [GET]}, direct_response: {}",
        "auth: deny | match: {hosts: [a.example]} | match: {hosts: [b.example]}, auth: keys",
        "match: {path: /admin/*}, auth: keys, upstream: app | match: {hosts: [a.example]}, upstream: web",
        "match: {path: /api/*}, auth: keys, upstream: app | upstream: web",
        "match: {path: /orders, methods: [POST]}, auth: keys",
        "match: {path: /api/*}, auth: optional | match: {hosts: [a.example]}, auth: keys",
        "match: {path: '/docs/:page'} | match: {path: '/:org/team'}, auth: keys",
    ] {
        assert_errors("", routes, &[]);
    }
}

#[test]
fn advice_drops_no_other_guard() {
    let routes = "match: {path: /admin/*}, auth: keys | match: {methods: [POST]}, limits: [rate]";
    assert_errors(
        STATED,
        routes,
        &["routes[1].priority: `rate`, give route `a` the guards of route `b`; if"],
    );
    let repaired = routes.replace("auth: keys", "auth: keys, limits: [rate]");
    assert_errors(STATED, &repaired, &[]);
}

#[test]
fn rewrite_reaches_no_guarded_path() {
    let admin = "match: {path: /admin/*}, auth: keys, upstream: app";
    let strip = "match: {path: /v1/*}, upstream: {service: app, path: /*}";
    let refused = ["routes[1].upstream.path: `auth`, `priority: 1` to route `b`"];
    assert_errors(STATED, &format!("{admin} | {strip}"), &refused);
    for routes in [
        format!("{admin} | {strip}, priority: 1"),
        format!("{admin} | {strip}, auth: keys"),
        format!("{admin} | {strip} | match: {{path: /v1/admin/*}}, auth: deny"),
        format!("{admin} | {}", strip.replace("service: app", "service: web")),
        format!("{admin} | {}", strip.replace("path: /*", "path: /static/*")),
        format!("auth: deny | {strip}"),
    ] {
        assert_errors(STATED, &routes, &[]);
    }
}

#[test]
fn empty_condition_widens_no_route() {
    for key in ["client_ips", "methods", "hosts"] {
        let routes = format!("auth: keys | match: {{path: /reports/*, {key}: []}}");
        assert_errors(STATED, &routes, &[&format!("routes[1].match.{key}")]);
    }
}

#[test]
fn crossing_route_needs_a_priority() {
    let host = "match: {hosts: [a.example]}";
    for (taker, guarded, guard) in [
        (host, "match: {path: /admin/*}, auth: keys", "`auth`"),
        (host, "match: {path: /admin/*}, allow_from: [10.0.0.0/8]", "`allow_from`"),
        (host, "match: {path: /admin/*}, allow: 'request.path != \"/\"'", "`allow`"),
        (host, "match: {path: /admin/*}, limits: [rate]", "`rate`"),
        (host, "match: {path: /admin/*}, limits: [slots]", "`slots`"),
        (host, "match: {path: /a}, upstream: app, request_query: {remove: [a]}", "`request_query`"),
        (host, "match: {path: /a}, direct_response: {status: 404}", "denial"),
        (
            "match: {hosts: [a.example]}, upstream: alias",
            "match: {path: /a}, auth: keys, upstream: app",
            "`auth`",
        ),
        ("match: {hosts: [a.example], path: '/:page'}", "match: {path: /a}, auth: keys", "`auth`"),
        ("match: {path: /static/*}", "match: {path: '~.*/[.]git/.*'}, auth: deny", "denial"),
        ("match: {path: '~.*[.]css'}", "match: {path: '~/admin/.*'}, auth: keys", "`auth`"),
        ("match: {path: '/:page'}", "match: {path: /admin/*}, auth: keys", "`auth`"),
        ("match: {path: /posts/*}", "match: {methods: [DELETE]}, auth: keys", "`auth`"),
        ("match: {methods: [GET, PUT]}", "match: {methods: [PUT, POST]}, auth: keys", "`auth`"),
        ("match: {path: /posts/*}", "match: {query: {debug: '*'}}, auth: deny", "denial"),
        ("match: {path: /posts/*}", "match: {client_ips: [192.0.2.0/24]}, auth: deny", "denial"),
        ("match: {query: {a: b}}", "match: {query: {c: d}}, auth: keys", "`auth`"),
    ] {
        let expected =
            format!("routes[1].priority: {guard}, `priority: 1` to route `a`, route `b`");
        assert_errors(STATED, &format!("{taker} | {guarded}"), &[&expected]);
        assert_errors(STATED, &format!("{taker}, priority: 1 | {guarded}"), &[]);
        assert_errors(STATED, &format!("{taker} | {guarded}, priority: 1"), &[]);
    }
}

#[test]
fn route_that_loses_nothing_is_valid() {
    for routes in [
        "match: {hosts: [a.example]}, limits: [{name: rate, cost: 2}] | match: {path: /a}, limits: [rate]",
        "match: {hosts: [a.example]}, redirect: {host: b.example} | match: {path: /a}, auth: keys",
        "match: {hosts: [a.example]} | match: {hosts: [b.example], path: /a}, auth: keys",
        "match: {hosts: [a.example]} | match: {path: /a/*}, auth: keys | match: {hosts: [a.example], path: /a/*}, auth: deny",
        "match: {path: /login, methods: [GET, POST]} | match: {methods: [POST, PUT]}, auth: keys",
        "match: {path: /health} | match: {path: '~.*/[.]git/.*'}, auth: deny",
        "match: {query: {do: list}} | match: {query: {do: drop}}, auth: keys",
        "match: {query: {do: list}} | auth: deny",
        "match: {client_ips: [10.0.0.0/8]} | auth: keys",
        "match: {headers: {mcp-name: list}} | auth: keys",
    ] {
        assert_errors(STATED, routes, &[]);
    }
}

#[test]
fn client_cannot_choose_a_laxer_route() {
    for condition in ["headers: {x-beta: '1'}", "cookies: {beta: '1'}", "query: {beta: '1'}"] {
        let routes = format!("limits: [rate] | match: {{{condition}}}");
        assert_errors(STATED, &routes, &["routes[0].priority: `rate`, `priority: 1` to route `b`"]);
        assert_errors(STATED, &format!("{routes}, limits: [rate]"), &[]);
        assert_errors(STATED, &format!("{routes}, priority: 1"), &[]);
    }
}

#[test]
fn advice_keeps_the_exceptions_in_front() {
    let routes = "match: {path: /a/*} | match: {methods: [DELETE]}, auth: keys | \
                  match: {path: /cart, methods: [DELETE]} | match: {path: /a/b}, auth: deny";
    assert_errors(STATED, routes, &["routes[1].priority: routes `b`, `c`, routes `a`, `d`"]);
}

#[test]
fn guard_that_never_applies_is_refused() {
    for (keys, expected) in [
        ("match: {path: '~/api/.*/admin'}", &["routes[1].match.path: `a`, `priority: 1`"][..]),
        ("match: {path: '~/api/.*/admin'}, priority: 1", &[]),
        ("match: {path: /api/admin}, priority: -1", &["routes[1].match.path: `a`"]),
        ("match: {path: '~[.]php'}", &["routes[1].match.path"]),
        ("match: {path: /b}, allow_from: []", &["routes[1].allow_from"]),
        ("match: {path: /b}, allow: ''", &["routes[1].allow"]),
    ] {
        assert_errors(STATED, &format!("match: {{path: /api/*}} | auth: deny, {keys}"), expected);
    }
    for (keys, expected) in [
        ("auth: none, match: {path: '~/api/.*/admin'}", "routes[1].match.path: priority"),
        ("auth: deny, match: {path: /api/*, headers: {mcp-name: a}}", "routes[1].match.headers"),
    ] {
        let text = format!(
            "authorization: {{{STATED}}}\nroutes:\n\
             - {{id: api, match: {{path: /api/*}}, auth: none}}\n- {{id: b, {keys}}}"
        );
        assert_issues(&parse_in(&text, "".as_ref()).unwrap().warnings, &[expected]);
    }
}

#[test]
fn file_states_how_upstreams_read_requests() {
    let suffixes = "authorization.path_suffixes: `path_suffixes: true`, `path_suffixes: false`";
    let forms = "authorization.form_methods: `form_methods: true`, `form_methods: false`";
    for (routes, expected) in [
        ("auth: none | match: {path: /admin/*}, auth: keys", suffixes),
        ("auth: none | match: {path: '/users/:id(int)'}, limits: [rate]", suffixes),
        ("auth: none | match: {path: '~/admin/.*'}, auth: deny", suffixes),
        ("auth: none | match: {path: '/posts/:id', methods: [DELETE]}, auth: keys", forms),
        ("auth: keys | match: {path: /posts/*, methods: [GET, POST]}", forms),
        ("allow: \"request.method != 'DELETE'\"", forms),
    ] {
        assert_errors("", routes, &[expected]);
        assert_errors(STATED, routes, &[]);
        assert_errors(&STATED.replace("false", "true"), routes, &[]);
    }
    let export = "auth: none | match: {path: /export.csv}, auth: keys";
    assert_errors("path_suffixes: true", export, &["routes[1].match: `/export`"]);
    assert_errors("path_suffixes: true", &format!("{export} | match: {{path: /export}}"), &[]);
}

#[test]
fn head_cannot_skip_a_slot() {
    let get = "auth: none | match: {path: /a, methods: [GET]}";
    assert_errors(
        STATED,
        &format!("{get}, limits: [slots]"),
        &["routes[1].match.methods: `slots`"],
    );
    assert_errors(STATED, &format!("{get}, limits: [rate], auth: keys"), &[]);
    let head = "match: {path: /a, methods: [HEAD]}";
    assert_errors(STATED, &format!("{get}, limits: [slots] | {head}"), &[]);
}

#[test]
fn encoded_slash_cannot_pass_a_guard() {
    for (taker, guarded, expected) in [
        ("'/s/:page'}", "/s/*", &["routes[0].allow_path_forms: `priority: 1`"][..]),
        ("'/s/:page'}", "/s/a/b/*", &["routes[0].allow_path_forms"]),
        ("'/s/:page'}, priority: 1", "/s/*", &[]),
        ("'/s/:page'}", "/t/*", &[]),
        ("/s/page}", "/s/*", &[]),
    ] {
        let routes = format!(
            "match: {{path: {taker}, allow_path_forms: [encoded_slash] | \
             match: {{path: {guarded}}}, auth: deny"
        );
        assert_errors(STATED, &routes, expected);
    }
}

#[test]
fn other_errors_hide_no_takeover() {
    let routes = "match: {hosts: [a.example]} | match: {path: /a}, auth: keys | \
                  match: {path: /a} | match: {path: /b}, auth: nobody";
    assert_errors(STATED, routes, &["routes[1].priority", "routes[2]", "routes[3].auth"]);
}
