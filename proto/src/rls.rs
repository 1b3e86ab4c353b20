//! The messages of Envoy's rate-limit service, version 3.
//!
//! `envoy-types` predates the `unit_multiplier` of Envoy 1.40, so the messages that contain it are
//! declared here. Response fields that Tollgate never sets are left out.

pub use envoy_types::pb::envoy::config::core::v3::HeaderValue;
pub use envoy_types::pb::envoy::r#type::v3::RateLimitUnit;
pub use envoy_types::pb::google::protobuf::{
    Duration, ListValue, Struct, UInt64Value, Value, value,
};

/// `envoy.service.ratelimit.v3.RateLimitRequest`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RateLimitRequest {
    /// The scope in which descriptors are looked up.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// The descriptors to count.
    #[prost(message, repeated, tag = "2")]
    pub descriptors: Vec<RateLimitDescriptor>,
    /// Hits for each descriptor without its own number. Zero means one.
    #[prost(uint32, tag = "3")]
    pub hits_addend: u32,
}

/// `envoy.extensions.common.ratelimit.v3.RateLimitDescriptor`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RateLimitDescriptor {
    /// The entries, outermost first.
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<rate_limit_descriptor::Entry>,
    /// A limit that replaces the configured one.
    #[prost(message, optional, tag = "2")]
    pub limit: Option<rate_limit_descriptor::RateLimitOverride>,
    /// The descriptor's own number of hits.
    #[prost(message, optional, tag = "3")]
    pub hits_addend: Option<UInt64Value>,
    /// Whether the hits are a refund.
    #[prost(bool, tag = "4")]
    pub is_negative_hits: bool,
}

/// The messages nested in [`RateLimitDescriptor`].
pub mod rate_limit_descriptor {
    pub use envoy_types::pb::envoy::extensions::common::ratelimit::v3::rate_limit_descriptor::Entry;

    /// A limit that the caller supplies.
    #[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
    pub struct RateLimitOverride {
        /// Hits allowed in each window.
        #[prost(uint32, tag = "1")]
        pub requests_per_unit: u32,
        /// The number of a [`RateLimitUnit`](super::RateLimitUnit).
        #[prost(int32, tag = "2")]
        pub unit: i32,
        /// Units in each window, as a `UInt32Value`; one if absent.
        #[prost(message, optional, tag = "3")]
        pub unit_multiplier: Option<u32>,
    }
}

/// `envoy.service.ratelimit.v3.RateLimitResponse`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RateLimitResponse {
    /// The decision for the whole request.
    #[prost(enumeration = "rate_limit_response::Code", tag = "1")]
    pub overall_code: i32,
    /// One status for each descriptor.
    #[prost(message, repeated, tag = "2")]
    pub statuses: Vec<rate_limit_response::DescriptorStatus>,
    /// Headers for the proxy's response to its client.
    #[prost(message, repeated, tag = "3")]
    pub response_headers_to_add: Vec<HeaderValue>,
    /// Metadata for the proxy's later filters.
    #[prost(message, optional, tag = "6")]
    pub dynamic_metadata: Option<Struct>,
}

/// The messages nested in [`RateLimitResponse`].
pub mod rate_limit_response {
    pub use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::{
        Code, rate_limit,
    };

    /// The decision for one descriptor.
    #[derive(Clone, PartialEq, Eq, prost::Message)]
    pub struct DescriptorStatus {
        /// Whether the descriptor is over its limit.
        #[prost(enumeration = "Code", tag = "1")]
        pub code: i32,
        /// The limit that matched, if one did.
        #[prost(message, optional, tag = "2")]
        pub current_limit: Option<RateLimit>,
        /// Hits that remain in the window.
        #[prost(uint32, tag = "3")]
        pub limit_remaining: u32,
        /// The time until the window ends.
        #[prost(message, optional, tag = "4")]
        pub duration_until_reset: Option<super::Duration>,
    }

    /// A limit that matched.
    #[derive(Clone, PartialEq, Eq, prost::Message)]
    pub struct RateLimit {
        /// Hits allowed in each window.
        #[prost(uint32, tag = "1")]
        pub requests_per_unit: u32,
        /// The unit of the window.
        #[prost(enumeration = "rate_limit::Unit", tag = "2")]
        pub unit: i32,
        /// The limit's configured name.
        #[prost(string, tag = "3")]
        pub name: String,
        /// Units in each window, as a `UInt32Value`; one if absent.
        #[prost(message, optional, tag = "4")]
        pub unit_multiplier: Option<u32>,
    }
}
