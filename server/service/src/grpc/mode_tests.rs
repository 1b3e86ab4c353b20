//! The modes of a call, quota groups and extra headers. The expected values follow `rls.proto` and
//! the source of envoyproxy/ratelimit at commit f69b44c.

use serde_json::{Value, json};
use tollgate_config::ResponseOptions;
use tollgate_core::limit::HeaderStyle;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_proto::json::{parse_request, write_response};
use tollgate_proto::ratelimit::{ExtraHeaders, HeaderNames};
use tollgate_proto::rls::HeaderValue;
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::decide::testing::{LedgerKind, on_both};

/// 37 seconds before the end of a minute.
const NOW: Wall = Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND);
const OK: WireCode = WireCode::Ok;
const OVER: WireCode = WireCode::OverLimit;

const RULES: &str = "
descriptors:
  - {key: five, rate_limit: {unit: minute, requests_per_unit: 5}}
  - {key: ten, rate_limit: {unit: minute, requests_per_unit: 10}}
  - {key: daily, rate_limit: {unit: day, requests_per_unit: 50}}
  - {key: zero, rate_limit: {unit: minute, requests_per_unit: 0}}
  - {key: shadow, shadow_mode: true, rate_limit: {unit: minute, requests_per_unit: 1}}
  - key: backend_name
    quota_mode: true
    metadata: {shared: true}
    rate_limit: {unit: day, requests_per_unit: 10}
    descriptors:
      - {key: tenant, quota_mode: true, rate_limit: {unit: minute, requests_per_unit: 2}}
";

fn service_with(kind: LedgerKind, options: ResponseOptions) -> RateLimit {
    let plain = format!("domain: plain{RULES}");
    let atomic = format!("domain: atomic\natomic: true{RULES}");
    testing::service(kind, [("plain.yaml", &*plain), ("atomic.yaml", &*atomic)], options, NOW)
}

fn service(kind: LedgerKind) -> RateLimit {
    service_with(kind, ResponseOptions { dynamic_metadata: true, ..ResponseOptions::default() })
}

/// A descriptor with entries such as `backend_name=a,tenant=t`.
fn hits(entries: &str, hits: u64) -> Value {
    let entry = |entry: &str| {
        let (key, value) = entry.split_once('=').unwrap_or((entry, ""));
        json!({"key": key, "value": value})
    };
    json!({"entries": entries.split(',').map(entry).collect::<Vec<_>>(), "hitsAddend": hits})
}

fn try_call(service: &RateLimit, request: &Value) -> Result<RateLimitResponse, CallError> {
    let message = parse_request(request.to_string().as_bytes()).unwrap();
    service.answer(&message, CallInfo::default()).block_on()
}

fn call(service: &RateLimit, domain: &str, mode: &str, descriptors: &[Value]) -> RateLimitResponse {
    let request = json!({"domain": domain, "quotaMode": mode, "descriptors": descriptors});
    let response = try_call(service, &request).unwrap();
    assert_eq!(response.quota_mode().name(), mode);
    response
}

fn left(response: &RateLimitResponse) -> (WireCode, Vec<u32>) {
    (response.overall_code(), response.statuses.iter().map(|it| it.limit_remaining).collect())
}

fn metadata(response: &RateLimitResponse) -> Value {
    let written: Value = serde_json::from_slice(&write_response(response).unwrap()).unwrap();
    written["dynamicMetadata"].clone()
}

fn lines(headers: &[HeaderValue]) -> Vec<String> {
    headers.iter().map(|it| format!("{}: {}", it.key, it.value)).collect()
}

fn check_judges_and_spends_nothing(kind: LedgerKind) {
    let service = service(kind);
    for domain in ["plain", "atomic"] {
        let five = |mode, count| left(&call(&service, domain, mode, &[hits("five", count)]));
        assert_eq!(five("CHECK", 5), (OK, vec![5]));
        assert_eq!(five("CHECK", 6), (OVER, vec![5]));
        assert_eq!(five("CHECK_AND_CONSUME", 3), (OK, vec![2]));
        assert_eq!(five("CHECK", 3), (OVER, vec![2]));
        assert_eq!(five("DEFAULT", 2), (OK, vec![0]));
        assert_eq!(five("CHECK", 0), (OK, vec![0]));
        assert_eq!(five("CHECK", 1), (OVER, vec![0]));
    }
}

fn consume_spends_every_limit_even_beyond_it(kind: LedgerKind) {
    let service = service(kind);
    for domain in ["plain", "atomic"] {
        let both = [hits("five", 7), hits("ten", 7)];
        assert_eq!(left(&call(&service, domain, "CONSUME", &both)), (OVER, vec![0, 3]));
        let mut refund = hits("five", 3);
        refund["isNegativeHits"] = true.into();
        assert_eq!(left(&call(&service, domain, "CONSUME", &[refund])), (OK, vec![1]));
        let rest = [hits("five", 1), hits("ten", 0)];
        assert_eq!(left(&call(&service, domain, "CONSUME", &rest)), (OK, vec![0, 3]));
        assert_eq!(left(&call(&service, domain, "CONSUME", &[hits("five", 0)])), (OK, vec![0]));
    }
}

fn invalid_modes_get_the_errors_of_the_reference(kind: LedgerKind) {
    let service = service(kind);
    let mut refund = hits("five", 1);
    refund["isNegativeHits"] = true.into();
    for (mode, message) in [
        (4, "unsupported quota mode: 4"),
        (2, "is_negative_hits is not supported in CHECK quota mode"),
    ] {
        let request = json!({"domain": "plain", "quota_mode": mode, "descriptors": [refund]});
        let error = try_call(&service, &request).unwrap_err();
        let status = service.deny_unless_outage(error, mode).unwrap_err();
        assert_eq!((status.code(), status.message()), (tonic::Code::Unknown, message));
    }
}

fn limit_of_zero_denies_in_every_mode_and_counts_nothing(kind: LedgerKind) {
    let service = service(kind);
    for mode in ["DEFAULT", "CHECK", "CONSUME"] {
        for count in [0, 3] {
            assert_eq!(left(&call(&service, "plain", mode, &[hits("zero", count)])).0, OVER);
        }
    }
    let mut raised = hits("zero", 1);
    raised["limit"] = json!({"requestsPerUnit": 4, "unit": "MINUTE"});
    assert_eq!(left(&call(&service, "plain", "DEFAULT", &[raised])), (OK, vec![3]));
}

fn shadow_limit_says_that_it_is_over(kind: LedgerKind) {
    let service = service(kind);
    for expected in [false, true] {
        let response = call(&service, "plain", "DEFAULT", &[hits("shadow", 1)]);
        assert_eq!(response.overall_code(), OK);
        assert_eq!(response.statuses[0].shadow_over_limit, expected);
    }
}

fn one_exceeded_limit_exhausts_its_model(kind: LedgerKind) {
    let service = service(kind);
    let model = |name| json!({"backend_name": name, "model_name_override": ""});
    let a = [hits("backend_name=a", 3), hits("backend_name=a,tenant=t", 3)];
    let response = call(&service, "plain", "CHECK", &a);
    assert_eq!(response.overall_code(), OVER);
    assert_eq!(metadata(&response)["passedBackends"], json!([]));
    assert_eq!(metadata(&response)["metadata"], Value::Null);

    let b = [hits("backend_name=b", 1), hits("backend_name=b,tenant=t", 1)];
    let response = call(&service, "plain", "CHECK", &[a, b].concat());
    assert_eq!(response.overall_code(), OK);
    assert_eq!(metadata(&response)["passedBackends"], json!([model("b")]));
    assert_eq!(metadata(&response)["metadata"], json!({"shared": true}));

    let response = call(&service, "plain", "CHECK", &[hits("five", 1)]);
    assert_eq!(metadata(&response)["passedBackends"], Value::Null);
}

fn exhausted_model_spends_nothing_in_an_atomic_domain(kind: LedgerKind) {
    let service = service(kind);
    let a = [hits("backend_name=a", 3), hits("backend_name=a,tenant=t", 3)];
    assert_eq!(call(&service, "atomic", "DEFAULT", &a).overall_code(), OVER);
    assert_eq!(left(&call(&service, "atomic", "CHECK", &a)), (OVER, vec![10, 2]));
}

fn override_keeps_the_quota_mode_of_its_rule(kind: LedgerKind) {
    let mut lowered = hits("backend_name=a", 2);
    lowered["limit"] = json!({"requestsPerUnit": 1, "unit": "WEEK"});
    let response = call(&service(kind), "plain", "DEFAULT", &[lowered, hits("backend_name=b", 2)]);
    assert_eq!(left(&response), (OK, vec![0, 8]));
    assert_eq!(metadata(&response)["descriptors"][0]["limit"], "requests_per_unit:1 unit:WEEK");
}

fn denial_waits_for_the_first_whole_model(kind: LedgerKind) {
    let options = ResponseOptions { headers: HeaderStyle::RateLimit, ..ResponseOptions::default() };
    let service = service_with(kind, options);
    let a = [hits("backend_name=a", 10), hits("backend_name=a,tenant=t", 2)];
    let b = [hits("backend_name=b", 1), hits("backend_name=b,tenant=t", 2)];
    let both = [a.clone(), b].concat();
    call(&service, "plain", "CONSUME", &both);
    let wait = |descriptors: &[Value]| {
        lines(&call(&service, "plain", "CHECK", descriptors).response_headers_to_add).pop().unwrap()
    };
    assert_eq!(wait(&both), "Retry-After: 37");
    assert_eq!(wait(&a), "Retry-After: 6397");
}

fn extra_headers_describe_the_closest_limits(kind: LedgerKind) {
    let names = HeaderNames { remaining: "X-Left".into(), ..HeaderNames::default() };
    let extra_headers = ExtraHeaders { per_unit: true, request: Some(names) };
    let service =
        service_with(kind, ResponseOptions { extra_headers, ..ResponseOptions::default() });
    let all = [hits("daily", 51), hits("five", 1), hits("ten", 11), hits("daily=other", 60)];
    let response = call(&service, "plain", "CHECK", &all);
    assert_eq!(
        lines(&response.response_headers_to_add),
        [
            "RateLimit-Limit-Days: 50",
            "RateLimit-Remaining-Days: 50",
            "RateLimit-Limit-Minutes: 10",
            "RateLimit-Remaining-Minutes: 10",
        ]
    );
    assert_eq!(lines(&response.request_headers_to_add)[..2], ["RateLimit-Limit: 10", "X-Left: 10"]);
    let response = call(&service, "plain", "DEFAULT", &[hits("daily", 1), hits("five", 1)]);
    assert_eq!(
        lines(&response.request_headers_to_add),
        ["RateLimit-Limit: 5", "X-Left: 4", "RateLimit-Reset: 37"]
    );
}

fn statistics_omit_checks_and_can_lose_their_dots(kind: LedgerKind) {
    for (sanitizes_metric_dots, name) in [(false, "plain.a.b_c.d"), (true, "plain.a_b_c_d")] {
        let options = ResponseOptions { sanitizes_metric_dots, ..ResponseOptions::default() };
        let service = service_with(kind, options);
        let mut dotted = hits("a.b=c.d", 3);
        dotted["limit"] = json!({"requestsPerUnit": 9, "unit": "DAY"});
        for mode in ["CHECK", "CONSUME"] {
            call(&service, "plain", mode, &[dotted.clone()]);
        }
        let all = service.decider.statistics().limits.all();
        let totals: Vec<_> = all.iter().map(|it| (&*it.name, it.counters.read().total)).collect();
        assert_eq!(totals, [(name, 3)]);
    }
}

on_both! {
    statistics_omit_checks_and_can_lose_their_dots,
    check_judges_and_spends_nothing,
    consume_spends_every_limit_even_beyond_it,
    invalid_modes_get_the_errors_of_the_reference,
    limit_of_zero_denies_in_every_mode_and_counts_nothing,
    shadow_limit_says_that_it_is_over,
    one_exceeded_limit_exhausts_its_model,
    exhausted_model_spends_nothing_in_an_atomic_domain,
    override_keeps_the_quota_mode_of_its_rule,
    denial_waits_for_the_first_whole_model,
    extra_headers_describe_the_closest_limits,
}
