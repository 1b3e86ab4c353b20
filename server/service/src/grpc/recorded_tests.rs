//! Compares our responses with recordings of the reference service: codes, limits, remaining hits,
//! headers (except the time-dependent reset) and dynamic metadata.
//!
//! The recordings are of its commit f2fb157. `mode_tests.rs` covers what it has changed since.

use serde::Deserialize;
use serde_json::Value as Json;
use tollgate_config::ResponseOptions;
use tollgate_core::limit::HeaderStyle;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_proto::rls::value::Kind;
use tollgate_proto::rls::{RateLimitResponse, Struct, Value};
use tollgate_testing::block_on::BlockOn as _;
use tollgate_testing::test_vectors;

use super::*;
use crate::CallInfo;
use crate::decide::testing::{LedgerKind, on_both};

#[derive(Deserialize)]
struct Case {
    file: String,
    yaml: String,
    requests: Vec<Json>,
    answers: Vec<Json>,
}

/// A window is never near its end while the cases run.
const NOON: Wall =
    Wall::from_nanos((1_700_000_000 - 1_700_000_000 % 86_400 + 43_201) * NANOS_PER_SECOND);

/// The reset depends on the time, and `Retry-After` is the one header that we add. Another name
/// here would hide a difference from the reference.
const UNCOMPARED_HEADERS: [&str; 2] = ["ratelimit-reset", "retry-after"];

fn service(kind: LedgerKind, cases: &[Case]) -> RateLimit {
    let answers = ResponseOptions {
        headers: HeaderStyle::RateLimit,
        dynamic_metadata: true,
        ..ResponseOptions::default()
    };
    let files = cases.iter().map(|case| (case.file.as_str(), case.yaml.as_str()));
    testing::service(kind, files, answers, NOON)
}

/// An answer in the recording's own form.
fn recorded_form(response: &RateLimitResponse) -> Json {
    let status = |status: &tollgate_proto::rls::rate_limit_response::DescriptorStatus| {
        let mut json = serde_json::json!({
            "code": status.code, "remaining": status.limit_remaining,
        });
        if let Some(limit) = &status.current_limit {
            json["limit"] = serde_json::json!([limit.requests_per_unit, limit.unit, limit.name]);
            json["reset_ok"] = (status.duration_until_reset.is_some()).into();
        }
        json
    };
    let headers: Vec<_> = response
        .response_headers_to_add
        .iter()
        .map(|header| (header.key.to_lowercase(), header.value.clone()))
        .filter(|(key, _)| !UNCOMPARED_HEADERS.contains(&&**key))
        .collect();
    serde_json::json!({
        "overall": response.overall_code,
        "statuses": response.statuses.iter().map(status).collect::<Vec<_>>(),
        "headers": headers,
        "metadata": response.dynamic_metadata.as_ref().map(|metadata| {
            let mut metadata = object(metadata);
            // The reference has no `deniedBy`, and got `passedBackends` later.
            if let Some(fields) = metadata.as_object_mut() {
                fields.remove("deniedBy");
                fields.remove("passedBackends");
            }
            metadata
        }),
    })
}

fn object(object: &Struct) -> Json {
    object.fields.iter().map(|(name, value)| (name.clone(), json(value))).collect()
}

fn json(value: &Value) -> Json {
    match &value.kind {
        Some(Kind::BoolValue(value)) => (*value).into(),
        Some(Kind::NumberValue(value)) => (*value).into(),
        Some(Kind::StringValue(value)) => value.clone().into(),
        Some(Kind::ListValue(list)) => list.values.iter().map(json).collect(),
        Some(Kind::StructValue(inner)) => object(inner),
        _ => Json::Null,
    }
}

/// Whether the reference may answer otherwise today: it now denies zero hits for a limit of zero,
/// and combines a descriptor that is over with the others of its quota group.
fn follows_later_rules(request: &RateLimitRequest, response: &RateLimitResponse) -> bool {
    let peeks_at_zero = request.descriptors.iter().zip(&response.statuses).any(|(sent, status)| {
        sent.hits_addend.is_some_and(|it| it.value == 0)
            && status.current_limit.as_ref().is_some_and(|it| it.requests_per_unit == 0)
    });
    let metadata = response.dynamic_metadata.as_ref();
    let has_groups = metadata.is_some_and(|it| it.fields.contains_key("passedBackends"));
    let has_over = response.statuses.iter().any(|it| it.code() == WireCode::OverLimit);
    peeks_at_zero || has_groups && has_over && response.statuses.len() > 1
}

fn responses_match_the_reference_recordings(kind: LedgerKind) {
    let Some(dir) = test_vectors::dir("ratelimit-recorded", "recorded answers") else {
        return;
    };
    let text = std::fs::read_to_string(dir.join("cases.jsonl")).unwrap();
    // The unit of an override had no name for a week yet.
    let text = text.replace("unit:7", "unit:WEEK");
    let cases: Vec<Case> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let service = service(kind, &cases);
    let (mut equal, mut different) = (0, Vec::new());
    for case in &cases {
        for (index, (request, recorded)) in case.requests.iter().zip(&case.answers).enumerate() {
            let message =
                tollgate_proto::json::parse_request(request.to_string().as_bytes()).unwrap();
            let response = service.answer(&message, CallInfo::default()).block_on().unwrap();
            if follows_later_rules(&message, &response) {
                continue;
            }
            let ours = recorded_form(&response);
            if ours == *recorded {
                equal += 1;
            } else {
                different
                    .push(format!("{} #{index}\n  {request}\n  {recorded}\n  {ours}", case.file));
            }
        }
    }
    assert!(different.is_empty(), "{} differ:\n{}", different.len(), different.join("\n"));
    assert_eq!(equal, 899);
}

on_both! {
    responses_match_the_reference_recordings,
}
