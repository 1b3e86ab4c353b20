//! The messages of Envoy's rate-limit service, version 3.

pub use envoy_types::pb::envoy::config::core::v3::HeaderValue;
pub use envoy_types::pb::envoy::extensions::common::ratelimit::v3::{
    RateLimitDescriptor, rate_limit_descriptor,
};
pub use envoy_types::pb::envoy::service::ratelimit::v3::{
    RateLimitRequest, RateLimitResponse, rate_limit_response, rate_limit_service_server,
};
pub use envoy_types::pb::envoy::r#type::v3::RateLimitUnit;
pub use envoy_types::pb::google::protobuf::{
    Duration, ListValue, Struct, UInt32Value, UInt64Value, Value, value,
};
