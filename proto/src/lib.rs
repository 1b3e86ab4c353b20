//! Wire formats: protobuf types, their JSON form, and the only code that turns them into the core's
//! types and back.
//!
//! The decision API's types are generated from `proto/tollgate/v1`; Envoy's come from
//! `envoy-types` (feature `envoy`). They stop here and in the thin adapters of server and
//! client, so that the core never learns the wire.

#[cfg(feature = "cluster")]
pub mod agent;
#[cfg(feature = "envoy")]
pub mod authorization;
mod bounds;
#[cfg(feature = "cluster")]
pub mod edge;
#[cfg(feature = "envoy")]
pub mod ext_proc;
pub mod grpc;
#[cfg(feature = "envoy")]
pub mod json;
pub mod large;
pub mod limit_headers;
#[cfg(feature = "cluster")]
pub mod log;
#[cfg(feature = "envoy")]
mod message;
#[cfg(feature = "cluster")]
pub mod peer;
mod protobuf;
#[cfg(feature = "envoy")]
pub mod ratelimit;
#[cfg(feature = "cluster")]
pub mod records;
#[cfg(feature = "envoy")]
pub mod rls;
pub mod v1;
#[cfg(feature = "envoy")]
pub mod xds;

pub use bounds::RequestBounds;
pub use protobuf::Encoder;
