//! Wire formats: protobuf types, their JSON form, and the only code that turns them into the core's
//! types and back.
//!
//! The native API's types are generated from `proto/tollgate/v1`; Envoy's come generated from
//! `envoy-types` (feature `envoy`). They stop here and in the thin adapters of server and client,
//! so that the core never learns the wire.

#[cfg(feature = "cluster")]
pub mod agent;
mod bounds;
#[cfg(feature = "cluster")]
pub mod edge;
#[cfg(feature = "envoy")]
pub mod json;
#[cfg(feature = "cluster")]
pub mod log;
#[cfg(feature = "cluster")]
pub mod peer;
#[cfg(feature = "envoy")]
pub mod ratelimit;
#[cfg(feature = "cluster")]
pub mod records;
pub mod v1;
#[cfg(feature = "envoy")]
pub mod xds;

pub use bounds::Bounds;

/// Envoy's rate-limit service, version 3, as generated.
#[cfg(feature = "envoy")]
pub mod rls {
    pub use envoy_types::pb::envoy::config::core::v3::HeaderValue;
    pub use envoy_types::pb::envoy::extensions::common::ratelimit::v3::{
        RateLimitDescriptor, rate_limit_descriptor,
    };
    pub use envoy_types::pb::envoy::service::ratelimit::v3::{
        RateLimitRequest, RateLimitResponse, rate_limit_response, rate_limit_service_server,
    };
    pub use envoy_types::pb::envoy::r#type::v3::RateLimitUnit;
    pub use envoy_types::pb::google::protobuf::{
        Duration, ListValue, Struct, UInt64Value, Value, value,
    };
}

/// Envoy's external authorization, version 3, as generated.
#[cfg(feature = "envoy")]
pub mod authorization {
    pub use envoy_types::pb::envoy::config::core::v3::address::Address;
    pub use envoy_types::pb::envoy::config::core::v3::header_value_option::HeaderAppendAction;
    pub use envoy_types::pb::envoy::config::core::v3::{
        Address as AddressOf, HeaderMap, HeaderValue, HeaderValueOption, SocketAddress,
    };
    pub use envoy_types::pb::envoy::service::auth::v3::attribute_context::HttpRequest as HttpAttributes;
    pub use envoy_types::pb::envoy::service::auth::v3::attribute_context::{Peer, Request};
    pub use envoy_types::pb::envoy::service::auth::v3::check_response::HttpResponse;
    pub use envoy_types::pb::envoy::service::auth::v3::{
        AttributeContext, CheckRequest, CheckResponse, DeniedHttpResponse, OkHttpResponse,
        attribute_context, authorization_client, authorization_server,
    };
    pub use envoy_types::pb::envoy::r#type::v3::HttpStatus;
    pub use envoy_types::pb::google::protobuf::value::Kind as ValueKind;
    pub use envoy_types::pb::google::protobuf::{BoolValue, Struct, Value};
    pub use envoy_types::pb::google::rpc::Status;
}
