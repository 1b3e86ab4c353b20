//! Runs small files of tests, whose expectations are the assertions.

use tollgate_config::Config;

use super::*;

fn config(text: &str) -> Rc<OfflineConfig> {
    let upstreams = "node: {data_dir: data}
listeners: {edge: {address: ':8000'}}
upstreams: {shop: {endpoints: ['127.0.0.1:1']}, spare: {endpoints: ['127.0.0.1:2']}}";
    let config = Config::parse("tollgate.yaml", &format!("{upstreams}{text}"), Path::new(""));
    OfflineConfig::new(config.unwrap()).unwrap()
}

/// Each failure as `LINE: MESSAGE`.
fn failures(file: &str, tests: &str) -> Vec<String> {
    let suite = Suite::parse(&config(file), "t.yaml", tests).unwrap();
    let failures = suite.run("", &mut BTreeSet::new()).into_iter().flat_map(|it| it.failures);
    failures.map(|it| format!("{}: {}", it.line, it.message)).collect()
}

fn assert_passes(file: &str, steps: &str) {
    assert_eq!(failures(file, &format!("- name: t\n  steps:{steps}")), [""; 0]);
}

const PROVIDERS: &str = "
providers:
  keys: {api_key: {}}
  staff: {api_key: {from: [{header: x-staff}]}}
  corp: {jwt: {issuer: 'https://idp.test', audiences: [api], claims: {tier: [plan], client_prefix: ''}}}
tiers: {pro: {plan: 3/min}}
limits: {plan: {by: [client], rate: 1/min}, org: {by: ['claim:org'], rate: 1/min}}
authorization: {path_suffixes: false}
routes:
  - {id: api, auth: keys, limits: [plan], upstream: shop}
  - {id: staff, match: {path: /staff}, auth: staff, upstream: shop}
  - {id: jwt, match: {path: /jwt}, auth: corp, scopes: [read], limits: [plan, org], upstream: shop}
";

#[test]
fn assumed_callers_meet_the_routes_rules() {
    assert_passes(
        PROVIDERS,
        "
  - {request: /, expect: {status: 401, reason: nothing_shown, upstream: none}}
  - {request: /, headers: {x-api-key: wrong}, repeat: 200, expect: denied}
  - {request: /staff, as: {client: a, provider: keys}, expect: 401}
  - {request: /staff, as: {client: a}, expect: 200}
  - {request: /jwt, as: {claims: {sub: ann}}, expect: {status: 403, reason: scope}}
  - request: /jwt
    as: {claims: {sub: ann, scope: read write, plan: pro, org: x}}
    expect: {remaining: {plan: 2, org: 0}, upstream: {headers: {x-user-id: ann}}}
  - {request: /jwt, as: {claims: {sub: bob, scope: read, org: x}}, expect: {limit: org}}
  - {request: /jwt, as: {claims: {sub: eve, scope: read, plan: {}}}, expect: 401}
  - {request: /, as: {client: b, limits: {plan: 9/min}}, expect: {remaining: {plan: 8}}}
  - {clients: {c: {tier: pro}}, request: /, as: {client: c}, expect: {remaining: {plan: 2}}}
  - {clients: {c: {status: suspended}}, request: /, as: {client: c}, expect: 403}",
    );
}

#[test]
fn each_credential_meets_its_own_provider() {
    let file = "
providers:
  keys: {api_key: {}}
  corp: {jwt: {issuer: 'https://idp.test', audiences: [api], claims: {user_prefix: 'corp:', client_prefix: 'corp:'}}}
  other: {jwt: {issuer: 'https://other.test', audiences: [api], claims: {client_prefix: ''}}}
requirements: {both: {all: [keys, corp]}, either: {any: [corp, other]}}
authorization: {path_suffixes: false, revoked: [{issuer: 'https://idp.test', id: stolen}]}
routes:
  - {id: both, auth: both, upstream: shop}
  - {id: keys, match: {path: /keys}, auth: keys, upstream: shop}
  - {id: jwt, match: {path: /jwt}, auth: either, upstream: shop}
";
    assert_passes_everywhere(
        file,
        "
  - {request: /, as: {client: a}, expect: 401}
  - {request: /, as: {user: ann}, expect: 401}
  - request: /
    as: [{client: a}, {user: ann}]
    expect: {upstream: {headers: {x-client-id: a, x-user-id: 'corp:ann'}}}
  - {request: /keys, as: {claims: {sub: ann}}, expect: 401}
  - {request: /jwt, as: {key: k}, expect: 401}
  - request: /jwt
    as: {claims: {iss: 'https://other.test', sub: ann}}
    expect: {upstream: {headers: {x-user-id: ann}}}
  - {request: /jwt, as: {claims: {iss: 'https://nobody.test'}}, expect: 401}
  - {request: /jwt, as: {claims: {aud: web}}, expect: 401}
  - {request: /jwt, as: {claims: {exp: 1}}, expect: 401}
  - {request: /jwt, as: {claims: {jti: stolen}}, expect: denied}",
    );
}

#[test]
fn each_test_has_fresh_counters() {
    let test = |name| {
        format!("- {{name: {name}, steps: [{{request: /, as: {{client: a}}, expect: 200}}]}}\n")
    };
    assert_eq!(failures(PROVIDERS, &(test("a") + &test("b"))), [""; 0]);
}

#[test]
fn failure_names_line_and_difference() {
    let tests = "- name: t
  steps:
    - request: /
      as: {client: a}
      repeat: 3
      expect:
        route: api
        verdict: allowed
        headers: {retry-after: null}
    - {request: /, expect: 200}";
    let expected = [
        "8: verdict: expected allowed, found denied: 429 from the limit `plan` (request 2 of 3)",
        "9: headers.retry-after: expected no such header, found `60` (request 2 of 3)",
    ];
    assert_eq!(failures(PROVIDERS, tests), expected);
}

#[test]
fn every_expectation_can_fail() {
    for expected in [
        "denied",
        "204",
        "{reason: limit}",
        "{route: none}",
        "{limit: plan}",
        "{remaining: {plan: 1}}",
        "{remaining: {org: 0}}",
        "{charge: {plan: 0}}",
        "{delay: 1s}",
        "{headers: {x-absent: '*'}}",
        "{body: text}",
        "{body: {a: 2}}",
        "{upstream: none}",
        "{upstream: spare}",
        "{upstream: {method: PUT}}",
        "{upstream: {path: /other}}",
        "{upstream: {headers: {x-client-id: null}}}",
        "{upstream: {body: sent}}",
    ] {
        let step = format!(
            "{{request: /, as: {{client: a}}, upstream: {{body: {{a: 1}}}}, expect: {expected}}}"
        );
        assert_eq!(
            failures(PROVIDERS, &format!("- {{name: t, steps: [{step}]}}")).len(),
            1,
            "{expected}"
        );
    }
}

#[test]
fn input_without_effect_is_refused() {
    for (step, path) in [
        ("{request: /}", "steps"),
        ("{request: /, expect: {}}", "steps[0].expect"),
        ("{request: /, expect: {status: 200, limit: }}", "steps[0].expect.limit"),
        ("{request: /, expect: {charge: {pan: 0}}}", "steps[0].expect.charge.pan"),
        ("{request: /, expect: 200, repeat: 0}", "steps[0].repeat"),
        ("{request: /, expect: 200, repeat: 999999}", "steps"),
        ("{request: /, expect: 200, as: {provider: key}}", "steps[0].as.provider"),
        ("{request: /, expect: 200, as: {limits: {org: 1/min}}}", "steps[0].as.limits.org"),
        ("{request: /, expect: 200, upstreams: {shp: 500}}", "steps[0].upstreams.shp"),
        ("{request: /, expect: 200, at: 2020-01-01}", "steps[0].at"),
        ("{request: /, expect: 200, from: here}", "steps[0].from"),
        ("{request: GET orders, expect: 200}", "steps[0].request"),
        ("{request: /, expect: 200, as: {}}", "steps[0].as"),
        ("{request: /, expect: 200, as: [{key: k, claims: {}}]}", "steps[0].as[0]"),
        ("{request: /, expect: 200, clients: {a: {tier: gold}}}", "steps[0].clients.a.tier"),
        ("{request: /, expect: 200, headers: {expect: x}}", "steps[0].headers.expect"),
        ("{check: {domain: absent}, expect: 200}", "steps[0].check.domain"),
        ("{after: 1s, expect: 200}", "steps[0].expect"),
        ("{check: {}, as: {user: a}, expect: 200}", "steps[0].as"),
    ] {
        let text = format!("- {{name: t, steps: [{step}]}}");
        let report = Suite::parse(&config(PROVIDERS), "t.yaml", &text).err().expect(step);
        assert_eq!(report.issues()[0].path, format!("[0].{path}"), "{step}");
    }
}

#[test]
fn edge_builds_the_real_response() {
    let file = "
limits: {closed: {limit: 0, window: 1h}}
routes:
  - id: api
    match: {path: /v1/*, methods: [GET, HEAD, POST]}
    priority: 1
    auth: none
    cors: {origins: ['https://app.test']}
    response_headers: {set: {x-frame-options: DENY}}
    upstream: {service: shop, path: /*, fallback: {service: spare}}
  - {id: closed, match: {path: /closed}, auth: none, limits: [closed], upstream: shop,
     error_format: {body: {code: '{error}'}}}
";
    assert_passes(
        file,
        "
  - request: POST /v1//a?b=1
    body: {n: 1}
    upstream: {status: 201, body: done}
    expect: {status: 201, body: done, headers: {x-frame-options: DENY},
             upstream: {name: shop, path: '/a?b=1', body: {n: 1}}}
  - request: OPTIONS /v1/a
    headers: {origin: 'https://app.test', access-control-request-method: GET}
    expect: {verdict: allowed, status: 204, route: api, upstream: none}
  - request: HEAD /v1/a
    upstream: {body: text}
    expect: {body: '', headers: {content-length: 4}, upstream: {headers: {x-forwarded-proto: http}}}
  - {request: PUT /v1/a, expect: {verdict: denied, status: 405, route: none}}
  - {request: /v1/a, upstreams: {shop: unreachable}, expect: {status: 200, upstream: spare}}
  - {request: /v1/a, upstream: timeout, expect: {verdict: allowed, status: 504}}
  - {request: /closed, expect: {body: {code: rate_limited, message: null}}}",
    );
}

/// The same steps hold at the edge and behind another proxy.
fn assert_passes_everywhere(file: &str, steps: &str) {
    assert_passes(file, steps);
    assert_passes(&file.replace(", upstream: shop", ""), steps);
}

#[test]
fn charges_follow_the_response() {
    let file = "
providers: {keys: {api_key: {}}}
limits:
  calls: {by: [client], limit: 2, window: month, metered: true}
  credits: {by: [client], limit: 0, window: never}
  tokens: {by: [client], limit: 1000, window: 1h}
authorization: {path_suffixes: false}
routes:
  - {id: api, auth: keys, limits: [{name: calls, else: credits}], upstream: shop}
  - {id: chat, match: {path: /chat}, auth: keys,
     limits: [{name: tokens, cost: usage.total, usage: openai_chat, reserve: 100}], upstream: shop}
";
    assert_passes_everywhere(
        file,
        "
  - {request: /, as: &a {client: a}, upstream: unreachable, expect: {status: 502, charge: {calls: 0}}}
  - {request: /, as: *a, upstream: 500, repeat: 2, expect: {charge: {calls: 1, credits: 0}}}
  - {request: /, as: *a, expect: {status: 429, charge: {calls: 0}}}
  - {clients: {a: {credits: {credits: 1}}}, request: /, as: *a, expect: {charge: {credits: 1}}}
  - {at: '2026-01-31T23:59:59Z', request: /, as: *a, expect: denied}
  - {after: 1s, request: /, as: *a, expect: {charge: {calls: 1}}}
  - request: POST /chat
    as: *a
    upstream: {body: {usage: {prompt_tokens: 7, completion_tokens: 5}}}
    takes: 2h
    expect: {remaining: {tokens: 900}, charge: {tokens: 12}}
  - {request: POST /chat, as: *a, upstream: 500, expect: {charge: {tokens: 0}}}",
    );
}

#[test]
fn slots_and_queues_use_the_clock() {
    let file = "
limits:
  one: {concurrent: 1}
  serial: {concurrent: 1, wait: 3s}
  paced: {rate: 10/s, burst: 1, wait: 200ms}
authorization: {path_suffixes: false}
routes:
  - {id: one, auth: none, limits: [one], upstream: shop}
  - {id: serial, match: {path: /serial}, auth: none, limits: [serial], upstream: shop}
  - {id: paced, match: {path: /paced}, auth: none, limits: [paced], upstream: shop}
";
    assert_passes_everywhere(
        file,
        "
  - {request: /, repeat: 3, expect: allowed}
  - {request: /, takes: 3h, expect: allowed}
  - {after: 179m, request: /, expect: {limit: one}}
  - {after: 1m, request: /, expect: allowed}
  - {request: /serial, takes: 2s, expect: {delay: 0s}}
  - {request: /serial, takes: 2s, expect: {verdict: allowed, delay: 2s}}
  - {request: /serial, expect: {limit: serial, delay: 3s}}
  - {request: /paced, repeat: 2, expect: allowed}
  - {request: /paced, expect: {delay: 200ms}}
  - {request: /paced, expect: {limit: paced}}",
    );
}

#[test]
fn junit_keeps_names_as_text() {
    let failures = vec![Failure { line: 3, message: "found <b>\u{1}".into() }];
    let xml =
        junit(&[TestResult { name: "a \"&\"".into(), file: "t.yaml".into(), line: 1, failures }]);
    assert!(xml.contains(r#"<testsuite name="t.yaml" tests="1" failures="1""#), "{xml}");
    assert!(xml.contains(r#"name="a &#34;&#38;&#34;""#), "{xml}");
    assert!(xml.contains("t.yaml:3: found &#60;b&#62;\u{fffd}\n"), "{xml}");
}
