//! The messages of Envoy's rate-limit service, version 3.
//!
//! The request and the response are declared here, because `envoy-types` 0.8 lacks their
//! `quota_mode`. They follow `envoy/service/ratelimit/v3/rls.proto` of 4 December 2026.

pub use envoy_types::pb::envoy::config::core::v3::HeaderValue;
pub use envoy_types::pb::envoy::extensions::common::ratelimit::v3::{
    RateLimitDescriptor, rate_limit_descriptor,
};
pub use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response;
pub use envoy_types::pb::google::protobuf::{
    Duration, ListValue, Struct, UInt32Value, UInt64Value, Value, value,
};

/// The request of `ShouldRateLimit`.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct RateLimitRequest {
    /// The scope in which the descriptors are looked up.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// The descriptors.
    #[prost(message, repeated, tag = "2")]
    pub descriptors: Vec<RateLimitDescriptor>,
    /// The hits of each descriptor without its own number. Zero means one.
    #[prost(uint32, tag = "3")]
    pub hits_addend: u32,
    /// What the call does with its hits.
    #[prost(enumeration = "QuotaMode", tag = "4")]
    pub quota_mode: i32,
}

/// The response of `ShouldRateLimit`, without the fields that Tollgate never sets.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct RateLimitResponse {
    /// The verdict.
    #[prost(enumeration = "rate_limit_response::Code", tag = "1")]
    pub overall_code: i32,
    /// One status for each descriptor.
    #[prost(message, repeated, tag = "2")]
    pub statuses: Vec<rate_limit_response::DescriptorStatus>,
    /// Headers for the client.
    #[prost(message, repeated, tag = "3")]
    pub response_headers_to_add: Vec<HeaderValue>,
    /// Headers for the upstream.
    #[prost(message, repeated, tag = "4")]
    pub request_headers_to_add: Vec<HeaderValue>,
    /// Metadata for later filters.
    #[prost(message, optional, tag = "6")]
    pub dynamic_metadata: Option<Struct>,
    /// The request's mode. Envoy takes a response with another mode for an error.
    #[prost(enumeration = "QuotaMode", tag = "8")]
    pub quota_mode: i32,
}

/// The values of `quota_mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum QuotaMode {
    /// The same as [`Self::CheckAndConsume`].
    Default = 0,
    /// Judges the hits and spends them.
    CheckAndConsume = 1,
    /// Judges the hits and spends nothing.
    Check = 2,
    /// Spends the hits even beyond the limit.
    Consume = 3,
}

impl QuotaMode {
    /// Every mode.
    pub const ALL: [Self; 4] = [Self::Default, Self::CheckAndConsume, Self::Check, Self::Consume];

    /// The name in `rls.proto` and in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Default => "DEFAULT",
            Self::CheckAndConsume => "CHECK_AND_CONSUME",
            Self::Check => "CHECK",
            Self::Consume => "CONSUME",
        }
    }
}
