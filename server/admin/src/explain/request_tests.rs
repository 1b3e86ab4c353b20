//! Compares `explain` with the decision that follows it, over random configurations and requests.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use serde_json::json;
use tollgate_config::IssueSettings;
use tollgate_core::limit::headers::RATE_LIMIT;
use tollgate_core::time::{Clock as _, ManualClock, Wall};
use tollgate_registry::{KeySpec, Registry};
use tollgate_service::authorize::{AuthzResult, AuthzService, SharedAuthState, testing};
use tollgate_telemetry::activity::Api;
use tollgate_testing::block_on::BlockOn as _;

use super::*;

/// A limit by one of these keys.
fn any_limit(by: &'static [&'static str]) -> impl Strategy<Value = String> {
    let algorithm = select(&["fixed_window", "sliding_window", "token_bucket"]);
    let more = select(&["", "", ", shadow: true", ", penalty: {max: 1m}"]);
    (select(by), 0..6_u32, algorithm, more).prop_map(|(by, hits, algorithm, more)| {
        format!("{{by: [{by}], rate: {hits}/10s, algorithm: {algorithm}{more}}}")
    })
}

fn any_file() -> impl Strategy<Value = String> {
    let (early, late) = (&["", "ip", "method"], &["", "ip", "client", "route", "tier"]);
    let limits = [any_limit(early), any_limit(early), any_limit(late), any_limit(late)];
    let early = || subsequence(&["a", "b"], 0..=2).prop_map(|names| names.join(", "));
    let late = || subsequence(&["a", "c", "d"], 0..=3).prop_map(|names| names.join(", "));
    let modes = (prop::bool::weighted(0.15), any::<bool>());
    (limits, [early(), early()], [late(), late()], modes).prop_map(
        |([a, b, c, d], [before, failed], [open, keyed], (shadow, quota))| {
            // A route cannot list a limit of `authorization.limits`.
            let is_on_route = open.contains('a') || keyed.contains('a');
            let before = if is_on_route { before.trim_start_matches(['a', ',', ' ']) } else { &before };
            format!(
                "ratelimit: {{shadow_mode: {shadow}, quota_mode: {quota}}}
limits: {{a: {a}, b: {b}, c: {c}, d: {d}}}
tiers: {{pro: {{c: 7/10s, d: 1/10s}}}}
providers: {{keys: {{api_key: {{}}}}}}
authorization:
  form_methods: false
  limits: [{before}]
  failed_limits: [{failed}]
  api_keys: {{invalid_key_rate: 3/1m}}
routes:
  - {{id: open, match: {{path: /open}}, auth: none, limits: [{open}]}}
  - {{id: keyed, match: {{path: /keyed}}, auth: keys, limits: [{keyed}], allow: \"request.method == 'GET'\"}}
  - {{id: closed, match: {{path: /closed}}, auth: deny}}"
            )
        },
    )
}

/// Path, method, which key, address, and the pause before it in milliseconds.
type Step = (&'static str, &'static str, usize, &'static str, u64);

fn any_step() -> impl Strategy<Value = Step> {
    let paths =
        select(&["/open", "/open", "/keyed", "/keyed", "/keyed", "/closed", "/none", "/%2f"]);
    let addresses = select(&["192.0.2.1", "192.0.2.2"]);
    (paths, select(&["GET", "GET", "POST"]), 0..4_usize, addresses, select(&[0, 0, 0, 700, 6_000]))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn explain_agrees_with_the_decision(file in any_file(), steps in prop::collection::vec(any_step(), 40)) {
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000_000_000_000)));
        let (registry, decider) = (Registry::in_memory(Arc::clone(&clock) as _), testing::decider(Arc::clone(&clock) as _));
        let create = |client: &str, tier: Option<&str>| {
            let spec = KeySpec { client: client.into(), tier: tier.map(Into::into), ..KeySpec::default() };
            registry.create_key(&issuing(&file), spec, clock.wall()).block_on().unwrap().text
        };
        let keys = [create("acme", None), create("bolt", Some("pro")), "not-a-key-0123456789".to_owned()];
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        testing::load(&decider, &SharedAuthState::new(registry, runtime.handle().clone()), &file);
        let authorize = AuthzService::new(Arc::clone(&decider), Api::ExtAuthz);
        for (target, method, key, address, pause) in steps {
            clock.advance(Duration::from_millis(pause));
            let key = keys.get(key);
            let headers: Vec<_> = key.iter().map(|key| json!({"name": "x-api-key", "value": key})).collect();
            let input = json!({"url": format!("http://a{target}"), "method": method, "headers": headers, "client_ip": address});
            let explained = explain(&decider, serde_json::from_value(input).unwrap()).now_or_never().unwrap().unwrap();
            let headers = Headers::by_line(key.iter().map(|key| ("x-api-key", key.as_bytes())).collect());
            let (scheme, host, source) = ("http", "a", address.parse().ok());
            let request = AuthRequest { method, scheme, host, target, headers, source, ..AuthRequest::default() };
            let compare = |result: AuthzResult<'_>| compare(&explained, &result);
            authorize.check_with(&decider.snapshot(), &request, None, compare).now_or_never().unwrap();
        }
    }
}

#[test]
fn possible_wait_is_mentioned() {
    for (keys, is_mentioned) in [
        ("concurrent: 0, wait: 2s", true),
        ("concurrent: 1, wait: 2s", false),
        ("concurrent: 0", false),
    ] {
        let decider = testing::decider(Arc::new(ManualClock::default()));
        let file = format!(
            "limits: {{slots: {{{keys}}}}}
routes: [{{id: a, auth: none, limits: [slots], direct_response: {{body: ok}}}}]"
        );
        testing::load(&decider, &SharedAuthState::none(), &file);
        let input = serde_json::from_value(json!({"url": "http://a/"})).unwrap();
        let omissions = explain(&decider, input).block_on().unwrap().omissions;
        assert_eq!(omissions.iter().any(|it| it.contains("2s")), is_mentioned, "{omissions:?}");
    }
}

fn issuing(file: &str) -> IssueSettings {
    let config = tollgate_config::Config::parse("t.yaml", file, "".as_ref()).unwrap();
    config.authorization.issuing.clone()
}

fn compare(explained: &ExplainedRequest, result: &AuthzResult<'_>) {
    let denied = result.verdict.outcome.as_ref().err();
    let decided = (denied.map_or(200, |it| it.kind.status()), denied.map(|it| it.reason));
    assert_eq!((explained.status, explained.reason.as_deref()), decided, "{explained:?}");
    let lists = result.headers.iter().filter(|(name, _)| *name == RATE_LIMIT);
    for item in lists.flat_map(|(_, list)| list.split(", ")) {
        let mut counters = explained.counters.iter();
        let counter = counters.rfind(|one| item.starts_with(&format!("\"{}\";", one.limit)));
        let left = counter.map(|counter| format!("r={}", counter.remaining));
        let is_equal = item.split(';').any(|one| Some(one) == left.as_deref());
        assert!(denied.is_some() || is_equal, "{item}: {counter:?}");
    }
}
