//! Fuzzes decision API JSON bodies, one per line, handled as by the http listener.

use std::time::Duration;

use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::Value;
use tollgate_service::decision_api::json::Json;
use tollgate_service::http::FullResponse;

use crate::fixture::message_bytes_max;
use crate::native_fixture::{NativeFixture, poll_once};

/// Calls of one input.
const CALLS_MAX: usize = 64;

/// Placeholder for the newest reservation's unguessable id.
const NEWEST: &str = "RESERVATION";

/// By the line's first digit.
const PATHS: [&str; 10] = [
    "/v1/check",
    "/v1/check/batch",
    "/v1/peek",
    "/v1/reserve",
    "/v1/commit",
    "/v1/cancel",
    "/v1/refund",
    "/v1/reset",
    "",
    "/v1/extend",
];

/// Panics if a response is not JSON, is a 500, or is an error without code and message; or if spent
/// and held hits exceed a limit. A line begins with the digit of its path; one that begins with `8`
/// lets as many seconds pass as it has bytes.
pub fn native_json(data: &[u8]) {
    if data.len() > message_bytes_max() {
        return;
    }
    let fixture = NativeFixture::new();
    let mut newest = String::new();
    for line in data.split(|byte| *byte == b'\n').take(CALLS_MAX) {
        let Some((first, body)) = line.split_first() else { continue };
        match PATHS.get(usize::from(first.wrapping_sub(b'0'))).filter(|path| !path.is_empty()) {
            Some(path) => {
                let body = with_reservation(body, &newest);
                let response =
                    poll_once(Json(&fixture.native).post(path, &HeaderMap::new(), &body)).flatten();
                assert!(response.is_some(), "no {path}");
                let parsed = response.map(parse_response).unwrap_or_default();
                if let Some(name) = parsed["reservation"].as_str().filter(|name| !name.is_empty()) {
                    name.clone_into(&mut newest);
                }
            }
            None => fixture.advance(Duration::from_secs(body.len() as u64)),
        }
        fixture.assert_limits();
    }
}

fn with_reservation(body: &[u8], newest: &str) -> Vec<u8> {
    match std::str::from_utf8(body) {
        Ok(text) => text.replace(NEWEST, newest).into_bytes(),
        Err(_) => body.to_vec(),
    }
}

pub(crate) fn parse_response(response: FullResponse) -> Value {
    let (head, body) = response.into_parts();
    let body = poll_once(body.collect()).and_then(Result::ok);
    let body = body.map(|body| body.to_bytes()).unwrap_or_default();
    let read: Value = serde_json::from_slice(&body).unwrap_or_default();
    assert!(read.is_object(), "{} {body:?}", head.status);
    let is_decision = matches!(head.status, StatusCode::OK | StatusCode::TOO_MANY_REQUESTS);
    assert_ne!(head.status, StatusCode::INTERNAL_SERVER_ERROR, "{read}");
    assert!(is_decision || read["error"].is_string() && read["message"].is_string(), "{read}");
    read
}
