//! Generates connection managers with a `jwt_authn` filter. Their routes answer 200 themselves.

use serde_json::{Value, json};
use tollgate_tests::seed::Seed;

use super::calls::PROVIDERS;
use super::{one_in, pick};

const FILTER: &str = "envoy.filters.http.jwt_authn";
const REQUIREMENT_NAMES: [&str; 2] = ["first", "second"];

fn type_url(name: &str) -> String {
    format!("type.googleapis.com/envoy.{name}")
}

pub(super) fn manager(seed: &mut Seed, keys: &[String]) -> Value {
    let mut filter = json!({
        "@type": type_url("extensions.filters.http.jwt_authn.v3.JwtAuthentication"),
        "bypass_cors_preflight": one_in(seed, 4),
    });
    for (name, keys) in PROVIDERS.iter().zip(keys) {
        filter["providers"][name] = provider(seed, name, keys);
    }
    for name in REQUIREMENT_NAMES {
        filter["requirement_map"][name] = requirement(seed, 2);
    }
    let mut rules: Vec<_> = (0..seed.below(5)).map(|_| rule(seed)).collect();
    if one_in(seed, 2) {
        rules.push(json!({"match": {"prefix": "/"}, "requires": requirement(seed, 1)}));
    }
    filter["rules"] = rules.into();
    let has_settings = one_in(seed, 3);
    let mut routes = json!({"virtual_hosts": [{
        "name": "all", "domains": ["*"], "routes": [route(&json!({"prefix": "/"}))],
    }]});
    if has_settings {
        routes = route_config(seed);
    }
    let strips_hosts = one_in(seed, 2);
    json!({
        "@type": type_url(
            "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"
        ),
        "stat_prefix": "test",
        "strip_any_host_port": strips_hosts,
        "strip_trailing_host_dot": strips_hosts,
        "route_config": routes,
        "http_filters": [
            {"name": FILTER, "typed_config": filter, "disabled": has_settings && one_in(seed, 6)},
            {
                "name": "envoy.filters.http.router",
                "typed_config": {"@type": type_url("extensions.filters.http.router.v3.Router")},
            },
        ],
    })
}

fn provider(seed: &mut Seed, name: &str, keys: &str) -> Value {
    let mut provider = json!({
        "issuer": name,
        "audiences": ["api"],
        "local_jwks": {"inline_string": keys},
        "forward": one_in(seed, 2),
    });
    if !one_in(seed, 3) {
        match name {
            "r" => provider["from_cookies"] = json!([name]),
            _ => provider["from_headers"] = json!([{"name": format!("x-{name}")}]),
        }
    }
    match seed.below(20) {
        0 => provider["audiences"] = json!([]),
        1 => provider["issuer"] = json!(""),
        2 => provider["subjects"] = pick(seed, &[json!({"exact": "ann"}), json!({"suffix": "n"})]),
        3 => provider["max_lifetime"] = json!("72000s"),
        4 | 5 => provider["require_expiration"] = json!(true),
        6 | 7 => {
            provider["claim_to_headers"] = json!([{"header_name": "x-s", "claim_name": "sub"}]);
        }
        _ => {}
    }
    provider
}

fn requirement(seed: &mut Seed, depth: usize) -> Value {
    let name = pick(seed, &PROVIDERS);
    let (key, mut members) = match seed.below(if depth == 0 { 10 } else { 17 }) {
        0..8 => return json!({"provider_name": name}),
        8 | 9 => {
            let audiences = [pick(seed, &["admin", "api"])];
            return json!({"provider_and_audiences": {"provider_name": name, "audiences": audiences}});
        }
        10 => return tolerance(seed),
        11..15 => ("requires_any", vec![requirement(seed, depth - 1)]),
        // Another provider, or else most of these could not be converted.
        _ => ("requires_all", vec![json!({"provider_name": "r"})]),
    };
    if one_in(seed, 3) {
        members.push(tolerance(seed));
    }
    if members.len() == 1 || one_in(seed, 2) {
        let mut member = requirement(seed, depth - 1);
        if key == "requires_all" && member["provider_name"] == "r" {
            member["provider_name"] = "p".into();
        }
        members.push(member);
    }
    json!({key: {"requirements": members}})
}

fn tolerance(seed: &mut Seed) -> Value {
    match seed.below(6) {
        0 => json!({}),
        1 | 2 => json!({"allow_missing_or_failed": {}}),
        _ => json!({"allow_missing": {}}),
    }
}

fn rule(seed: &mut Seed) -> Value {
    let mut rule = json!({"match": route_match(seed)});
    match seed.below(6) {
        0 | 1 => {}
        2 => rule["requirement_name"] = pick(seed, &REQUIREMENT_NAMES).into(),
        _ => rule["requires"] = requirement(seed, 2),
    }
    rule
}

fn route_match(seed: &mut Seed) -> Value {
    let regexes =
        ["/a/[0-9]+", "/(a|b)/.*", r".*\.json", "/ab?", "^/b(/.*)?$", r"/a/\w", "/.+", "^/a.*$"];
    let templates = ["/a/*", "/a/**", "/{x}/{y=b/*}", "/b/{name}.json"];
    let mut conditions = match seed.below(12) {
        0..5 => json!({"prefix": pick(seed, &["/", "/a", "/a/", "/a/b", "/b/"])}),
        5..8 => json!({"path": pick(seed, &["/", "/a", "/a/", "/a/b", "/b", "/a.json"])}),
        8 => json!({"path_separated_prefix": pick(seed, &["/a", "/a/b", "/b"])}),
        9 | 10 => json!({"safe_regex": {"regex": pick(seed, &regexes)}}),
        _ => json!({"path_match_policy": {"name": "template", "typed_config": {
            "@type": type_url("extensions.path.match.uri_template.v3.UriTemplateMatchConfig"),
            "path_template": pick(seed, &templates),
        }}}),
    };
    if one_in(seed, 8) {
        conditions["case_sensitive"] = false.into();
    }
    let count = pick(seed, &[0, 0, 0, 0, 1, 1, 1, 2]);
    conditions["headers"] = (0..count).map(|_| header_matcher(seed)).collect();
    if one_in(seed, 6) {
        let mut parameter = json!({"name": "k"});
        if one_in(seed, 4) {
            parameter["present_match"] = (!one_in(seed, 3)).into();
        } else {
            parameter["string_match"] = string_matcher(seed);
        }
        conditions["query_parameters"] = json!([parameter]);
    }
    if one_in(seed, 30) {
        conditions["grpc"] = json!({});
    }
    conditions
}

fn header_matcher(seed: &mut Seed) -> Value {
    let mut matcher = match seed.below(16) {
        0..5 => {
            let method = pick(seed, &["GET", "POST", "OPTIONS"]);
            json!({"name": ":method", "string_match": {"exact": method}})
        }
        5 => json!({"name": ":method", "string_match": {"safe_regex": {"regex": "GET|DELETE"}}}),
        6 => json!({"name": ":authority", "string_match": {"exact": "one.example"}}),
        7 => json!({"name": ":path", "string_match": {"prefix": "/a/"}}),
        8 => json!({"name": "x-h", "range_match": {"start": 0, "end": 5}}),
        9 | 10 => json!({"name": "x-h", "present_match": one_in(seed, 2)}),
        11 => json!({"name": "x-h", "prefix_match": "v"}),
        _ => json!({"name": "x-h", "string_match": string_matcher(seed)}),
    };
    matcher["invert_match"] = one_in(seed, 4).into();
    matcher["treat_missing_header_as_empty"] = one_in(seed, 8).into();
    matcher
}

fn string_matcher(seed: &mut Seed) -> Value {
    match seed.below(7) {
        0 => json!({"prefix": "v"}),
        1 => json!({"suffix": "w"}),
        2 => json!({"contains": "w"}),
        3 => json!({"safe_regex": {"regex": pick(seed, &["[v-w]+", "v.*", "w?"])}}),
        4 => json!({"exact": "v", "ignore_case": true}),
        _ => json!({"exact": pick(seed, &["v", "w", ""])}),
    }
}

fn route(conditions: &Value) -> Value {
    json!({"match": conditions, "direct_response": {"status": 200}})
}

fn route_config(seed: &mut Seed) -> Value {
    let layouts: [&[&[&str]]; 6] = [
        &[&["*"]],
        &[&["*"]],
        &[&["one.example", "one.example:81"], &["two.example", "other.test"]],
        &[&["*"], &["one.example"]],
        &[&["*.example"], &["*.two.example", "one.example"], &["*"]],
        &[&["one.example"], &["one.example:81", "other.*"]],
    ];
    let mut virtual_hosts = Vec::new();
    for (index, domains) in pick(seed, &layouts).iter().enumerate() {
        let mut routes: Vec<_> = (0..seed.below(4)).map(|_| route(&route_match(seed))).collect();
        if !one_in(seed, 4) {
            routes.push(route(&json!({"prefix": "/"})));
        }
        for route in &mut routes {
            if one_in(seed, 2) {
                add_setting(seed, route);
            }
        }
        let mut host =
            json!({"name": format!("host{index}"), "domains": domains, "routes": routes});
        if one_in(seed, 4) {
            add_setting(seed, &mut host);
        }
        virtual_hosts.push(host);
    }
    let mut config = json!({"virtual_hosts": virtual_hosts});
    // Without any setting, the import would not follow the routes, and so not their 404.
    if one_in(seed, 8) || !config.to_string().contains(FILTER) {
        add_setting(seed, &mut config);
    }
    config
}

fn add_setting(seed: &mut Seed, owner: &mut Value) {
    let mut setting = json!({
        "@type": type_url("extensions.filters.http.jwt_authn.v3.PerRouteConfig"),
    });
    if one_in(seed, 3) {
        setting["disabled"] = true.into();
    } else {
        setting["requirement_name"] = pick(seed, &REQUIREMENT_NAMES).into();
    }
    let wrapper = type_url("config.route.v3.FilterConfig");
    owner["typed_per_filter_config"][FILTER] = match seed.below(10) {
        0 => json!({"@type": wrapper, "disabled": true}),
        1 => json!({"@type": wrapper, "config": {}}),
        2 => json!({"@type": wrapper, "config": setting}),
        _ => setting,
    };
}
