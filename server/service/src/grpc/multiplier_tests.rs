//! `unit_multiplier` in overrides and responses.

use prost::Message as _;
use serde_json::{Value, json};
use tollgate_config::ResponseOptions;
use tollgate_core::time::Wall;
use tollgate_proto::json::{parse_request, write_response};

use super::*;
use crate::decide::testing::LedgerKind;

const FILE: &str = "domain: d
descriptors: [{key: k, rate_limit: {unit: minute, unit_multiplier: 5, requests_per_unit: 60}}]";

fn service(kind: LedgerKind, unit_multiplier: UnitMultiplier) -> RateLimit {
    let options = ResponseOptions { unit_multiplier, ..ResponseOptions::default() };
    testing::service(kind, [("d.yaml", FILE)], options, Wall::default())
}

fn request(limit: &Value) -> RateLimitRequest {
    let descriptor = json!({"entries": [{"key": "k", "value": "v"}], "limit": limit});
    let request = json!({"domain": "d", "descriptors": [descriptor]});
    parse_request(request.to_string().as_bytes()).unwrap()
}

fn first_status(response: &RateLimitResponse) -> Value {
    let response: Value = serde_json::from_slice(&write_response(response).unwrap()).unwrap();
    response["statuses"][0].clone()
}

#[tokio::test]
async fn older_envoy_gets_no_multiplier() {
    let (envoy, google) = (("x-envoy-internal", "true"), ("user-agent", "grpc-c++/1.60.0"));
    let other = ("user-agent", "grpc-go/1.60.0");
    for (setting, (name, value), has_multiplier) in [
        (UnitMultiplier::Auto, other, true),
        (UnitMultiplier::Auto, envoy, false),
        (UnitMultiplier::Auto, google, false),
        (UnitMultiplier::Always, envoy, true),
        (UnitMultiplier::Never, other, false),
    ] {
        let (service, request) = (service(LedgerKind::Local, setting), request(&Value::Null));
        let headers = HeaderMap::from_iter([(name.parse().unwrap(), value.parse().unwrap())]);
        let owned = service.answer_caller(&request, CallInfo::default(), &headers).await.unwrap();
        let (message, mut encoded) = (request.encode_to_vec(), Vec::new());
        let answer = service.answer_encoded(&message, CallInfo::default(), &headers, &mut encoded);
        answer.await.unwrap().unwrap();
        let expected = match has_multiplier {
            true => json!({"requestsPerUnit": 60, "unit": "MINUTE", "unitMultiplier": 5}),
            false => json!({"requestsPerUnit": 60}),
        };
        for response in [owned, RateLimitResponse::decode(&*encoded).unwrap()] {
            assert_eq!(first_status(&response)["currentLimit"], expected, "{setting:?} {value}");
        }
    }
}

#[tokio::test]
async fn overrides_share_counters_by_window() {
    let envoy = HeaderMap::from_iter([("x-envoy-a".parse().unwrap(), 1.into())]);
    for kind in [LedgerKind::Local, LedgerKind::Replicated] {
        let service = service(kind, UnitMultiplier::Auto);
        for (unit, multiplier, remaining, reset, reported) in [
            ("MINUTE", None, 8, "60s", None),
            ("MINUTE", Some(2), 8, "120s", Some(2)),
            ("MINUTE", Some(3), 8, "180s", Some(3)),
            ("SECOND", Some(120), 7, "120s", Some(2)),
            ("SECOND", Some(60), 7, "60s", None),
        ] {
            let limit = json!({"requestsPerUnit": 9, "unit": unit, "unitMultiplier": multiplier});
            let response =
                service.answer_caller(&request(&limit), CallInfo::default(), &envoy).await;
            let status = first_status(&response.unwrap());
            assert_eq!(status["limitRemaining"], remaining, "{limit}");
            assert_eq!(status["durationUntilReset"], reset, "{limit}");
            assert_eq!(status["currentLimit"]["unitMultiplier"], json!(reported), "{limit}");
        }
    }
}
