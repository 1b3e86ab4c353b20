//! The same question in each peer's protocol: one hit for one of many clients, under a limit that
//! is never reached.
//!
//! The messages have only the fields that the bench uses.

use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use prost::Message;

use crate::cluster::round::{LIMIT, clients};
use crate::load::bodies::Bodies;
use crate::load::method::Method;

const HOUR_SECONDS: i32 = 3_600;

/// The limit for envoyproxy/ratelimit, which then gets the very same messages.
pub(super) fn ratelimit_limits() -> String {
    format!(
        "domain: tollgate
descriptors:
  - key: limit
    value: hourly
    descriptors:
      - {{key: client, rate_limit: {{unit: hour, requests_per_unit: {LIMIT}}}}}
"
    )
}

#[derive(Message)]
struct ThrottleRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(int32, tag = "2")]
    max_burst: i32,
    #[prost(int32, tag = "3")]
    count_per_period: i32,
    #[prost(int32, tag = "4")]
    period: i32,
    #[prost(int32, tag = "5")]
    quantity: i32,
}

#[derive(Message)]
struct ThrottleResponse {
    #[prost(bool, tag = "1")]
    allowed: bool,
}

pub(super) const THROTTLE: Method = Method {
    path: "/throttlecrab.RateLimiter/Throttle",
    code: |message| {
        Ok(if ThrottleResponse::decode(message)?.allowed { Code::Ok } else { Code::OverLimit })
    },
};

pub(super) fn throttle_requests() -> Bodies {
    Bodies::encode(clients().map(|key| ThrottleRequest {
        key,
        max_burst: LIMIT,
        count_per_period: LIMIT,
        period: HOUR_SECONDS,
        quantity: 1,
    }))
}

#[derive(Message)]
struct GetRateLimitsReq {
    #[prost(message, repeated, tag = "1")]
    requests: Vec<RateLimitReq>,
}

#[derive(Message)]
struct RateLimitReq {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    unique_key: String,
    #[prost(int32, tag = "3")]
    hits: i32,
    #[prost(int32, tag = "4")]
    limit: i32,
    #[prost(int32, tag = "5")]
    duration_millis: i32,
}

#[derive(Message)]
struct GetRateLimitsResp {
    #[prost(message, repeated, tag = "1")]
    responses: Vec<RateLimitResp>,
}

#[derive(Message)]
struct RateLimitResp {
    #[prost(bool, tag = "1")]
    is_over_limit: bool,
    #[prost(string, tag = "5")]
    error: String,
}

/// Gubernator reports a failure inside a successful response.
pub(super) const GET_RATE_LIMITS: Method = Method {
    path: "/pb.gubernator.V1/GetRateLimits",
    code: |message| {
        Ok(match &*GetRateLimitsResp::decode(message)?.responses {
            [one] if one.error.is_empty() && one.is_over_limit => Code::OverLimit,
            [one] if one.error.is_empty() => Code::Ok,
            _ => Code::Unknown,
        })
    },
};

pub(super) fn gubernator_requests() -> Bodies {
    Bodies::encode(clients().map(|unique_key| {
        let (name, duration_millis) = ("hourly".to_owned(), HOUR_SECONDS * 1_000);
        let request = RateLimitReq { name, unique_key, hits: 1, limit: LIMIT, duration_millis };
        GetRateLimitsReq { requests: vec![request] }
    }))
}
