//! Test vectors derived from the reference service's rules, one per test.

use tollgate_config::ResponseOptions;
use tollgate_core::decision::Modes;
use tollgate_core::limit::HeaderStyle;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_proto::json::parse_request;
use tollgate_proto::rls::RateLimitResponse;
use tollgate_proto::rls::rate_limit_response::Code;
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::CallInfo;
use crate::decide::testing::{LedgerKind, on_both};

const NOW: Wall = Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND);
const OK: Code = Code::Ok;
const OVER: Code = Code::OverLimit;

const YAML: &str = "
domain: d
descriptors:
  - {key: two, rate_limit: {unit: minute, requests_per_unit: 2}}
  - {key: ten, rate_limit: {unit: minute, requests_per_unit: 10}}
  - {key: zero, rate_limit: {unit: minute, requests_per_unit: 0}}
  - {key: one, rate_limit: {unit: minute, requests_per_unit: 1}}
  - {key: k, value: files/*, share_threshold: true, rate_limit: {unit: minute, requests_per_unit: 3}}
  - {key: qa, quota_mode: true, rate_limit: {unit: minute, requests_per_unit: 1}}
  - {key: qb, quota_mode: true, rate_limit: {unit: minute, requests_per_unit: 1}}
  - {key: a, rate_limit: {unit: minute, requests_per_unit: 5, name: a}}
  - {key: b, rate_limit: {unit: minute, requests_per_unit: 5, name: b, replaces: [{name: a}]}}
  - {key: u, rate_limit: {unlimited: true, replaces: [{name: a}]}}
  - {key: shadow, shadow_mode: true, rate_limit: {unit: minute, requests_per_unit: 1}}
";

fn service(kind: LedgerKind, options: ResponseOptions) -> RateLimit {
    testing::service(kind, [("d.yaml", YAML)], options, NOW)
}

fn plain(kind: LedgerKind) -> RateLimit {
    service(kind, ResponseOptions::default())
}

/// Asks in domain `d`; `descriptors` as JSON.
fn check(service: &RateLimit, descriptors: &str) -> RateLimitResponse {
    check_in(service, "d", descriptors)
}

fn check_in(service: &RateLimit, domain: &str, descriptors: &str) -> RateLimitResponse {
    let text = format!(r#"{{"domain":"{domain}","descriptors":[{descriptors}]}}"#);
    service
        .answer(&parse_request(text.as_bytes()).unwrap(), CallInfo::default())
        .block_on()
        .unwrap()
}

/// A descriptor of one entry, with its own number of hits if there is one.
fn one(key: &str, value: &str, hits: Option<u32>) -> String {
    let hits = hits.map(|hits| format!(r#","hitsAddend":{hits}"#)).unwrap_or_default();
    format!(r#"{{"entries":[{{"key":"{key}","value":"{value}"}}]{hits}}}"#)
}

fn codes(response: &RateLimitResponse) -> (Code, Vec<(Code, u32)>) {
    let status = |status: &tollgate_proto::rls::rate_limit_response::DescriptorStatus| {
        (status.code(), status.limit_remaining)
    };
    (response.overall_code(), response.statuses.iter().map(status).collect())
}

fn hits_count_down_to_denial(kind: LedgerKind) {
    let service = plain(kind);
    let hit = || codes(&check(&service, &one("two", "", Some(1)))).1[0];
    assert_eq!([hit(), hit(), hit()], [(OK, 1), (OK, 0), (OVER, 0)]);
}

fn oversized_addend_is_still_counted(kind: LedgerKind) {
    let service = plain(kind);
    assert_eq!(codes(&check(&service, &one("ten", "", Some(15)))).1, [(OVER, 0)]);
    assert_eq!(codes(&check(&service, &one("ten", "", Some(1)))).1, [(OVER, 0)], "it stays at 15");
}

fn zero_hits_spend_nothing(kind: LedgerKind) {
    let service = plain(kind);
    let hits = [(9, OK, 1), (0, OK, 1), (1, OK, 0), (0, OK, 0), (1, OVER, 0), (0, OVER, 0)];
    for (hits, code, remaining) in hits {
        let response = codes(&check(&service, &one("ten", "", Some(hits))));
        assert_eq!(response.1, [(code, remaining)]);
    }
}

fn zero_limit_denies_every_hit(kind: LedgerKind) {
    let service = plain(kind);
    assert_eq!(codes(&check(&service, &one("zero", "", Some(0)))).0, OVER);
    assert_eq!(codes(&check(&service, &one("zero", "", Some(1)))).0, OVER);
}

fn reset_is_time_to_window_end(kind: LedgerKind) {
    let response = check(&plain(kind), &one("two", "", None));
    assert_eq!(response.statuses[0].duration_until_reset.as_ref().unwrap().seconds, 37);
}

fn shared_wildcard_uses_one_bucket(kind: LedgerKind) {
    let service = plain(kind);
    let hit = |value| codes(&check(&service, &one("k", value, None))).1[0];
    assert_eq!([hit("files/a"), hit("files/b"), hit("files/a")], [(OK, 2), (OK, 1), (OK, 0)]);
    assert_eq!(hit("files/c"), (OVER, 0));
}

fn override_needs_a_known_domain(kind: LedgerKind) {
    let service = plain(kind);
    let with_override = r#"{"entries":[{"key":"nowhere","value":"x"}],
        "limit":{"requestsPerUnit":5,"unit":"MINUTE"}}"#;
    for remaining in [4, 3, 2, 1, 0] {
        let response = check(&service, with_override);
        assert_eq!(codes(&response), (OK, vec![(OK, remaining)]));
        let limit = response.statuses[0].current_limit.as_ref().unwrap();
        assert_eq!((limit.requests_per_unit, limit.name.as_str()), (5, ""));
    }
    assert_eq!(codes(&check(&service, with_override)).0, OVER);
    let unknown = check_in(&service, "elsewhere", with_override);
    assert_eq!((codes(&unknown).0, &unknown.statuses[0].current_limit), (OK, &None));
}

fn quota_descriptors_deny_only_together(kind: LedgerKind) {
    let service = plain(kind);
    let (a, b) = (one("qa", "", None), one("qb", "", None));
    assert_eq!(codes(&check(&service, &a)).0, OK);
    assert_eq!(codes(&check(&service, &format!("{a},{b}"))).0, OK, "one is over, one is not");
    assert_eq!(codes(&check(&service, &format!("{a},{b}"))).0, OVER, "both are over");
    let with_normal = format!("{a},{}", one("ten", "", None));
    assert_eq!(codes(&check(&service, &with_normal)).0, OVER, "all quota descriptors are over");
}

fn quota_mode_ignores_unmatched(kind: LedgerKind) {
    let both = format!("{},{}", one("qa", "", None), one("nowhere", "", None));
    for quota in [false, true] {
        let modes = Modes { quota, ..Modes::default() };
        let service = service(kind, ResponseOptions { modes, ..ResponseOptions::default() });
        assert_eq!(codes(&check(&service, &both)).0, OK);
        assert_eq!(codes(&check(&service, &both)).0, OVER);
    }
}

fn replaced_limit_is_not_counted(kind: LedgerKind) {
    let service = plain(kind);
    let response = check(&service, &format!("{},{}", one("a", "", None), one("b", "", None)));
    assert_eq!(response.statuses[0].current_limit, None);
    assert_eq!(codes(&response).1, [(OK, 0), (OK, 4)]);
    assert_eq!(codes(&check(&service, &one("a", "", None))).1, [(OK, 4)], "a was not counted");
}

fn unlimited_rule_can_replace_limits(kind: LedgerKind) {
    let response = check(&plain(kind), &format!("{},{}", one("u", "", None), one("a", "", None)));
    assert_eq!(codes(&response).1, [(OK, u32::MAX), (OK, 0)]);
    assert!(response.statuses.iter().all(|status| status.current_limit.is_none()));
}

fn shadow_rule_over_limit_passes(kind: LedgerKind) {
    let service = plain(kind);
    check(&service, &one("shadow", "", None));
    let response = check(&service, &one("shadow", "", None));
    assert_eq!(codes(&response), (OK, vec![(OK, 0)]));
    assert!(response.statuses[0].current_limit.is_some());
}

fn global_shadow_over_limit_passes(kind: LedgerKind) {
    let modes = Modes { shadow: true, ..Modes::default() };
    let headers = HeaderStyle::RateLimit;
    let service = service(kind, ResponseOptions { modes, headers, ..ResponseOptions::default() });
    check(&service, &one("one", "", None));
    let response = check(&service, &one("one", "", None));
    assert_eq!(codes(&response), (OK, vec![(OVER, 0)]));
    assert_eq!(response.response_headers_to_add[1].value, "0");
}

fn headers_describe_the_last_denial(kind: LedgerKind) {
    let service = service(
        kind,
        ResponseOptions { headers: HeaderStyle::RateLimit, ..ResponseOptions::default() },
    );
    check(&service, &one("one", "x", Some(1)));
    let all = [
        one("ten", "", Some(7)),
        one("two", "", Some(1)),
        one("zero", "", None),
        one("one", "x", None),
    ];
    let response = check(&service, &all.join(","));
    assert_eq!(response.response_headers_to_add[0].value, "1");
}

fn duplicates_are_counted_in_order(kind: LedgerKind) {
    let twice = format!("{},{}", one("one", "", None), one("one", "", None));
    assert_eq!(codes(&check(&plain(kind), &twice)), (OVER, vec![(OK, 0), (OVER, 0)]));
}

on_both! {
    hits_count_down_to_denial,
    oversized_addend_is_still_counted,
    zero_hits_spend_nothing,
    zero_limit_denies_every_hit,
    reset_is_time_to_window_end,
    shared_wildcard_uses_one_bucket,
    override_needs_a_known_domain,
    quota_descriptors_deny_only_together,
    quota_mode_ignores_unmatched,
    replaced_limit_is_not_counted,
    unlimited_rule_can_replace_limits,
    shadow_rule_over_limit_passes,
    global_shadow_over_limit_passes,
    headers_describe_the_last_denial,
    duplicates_are_counted_in_order,
}
